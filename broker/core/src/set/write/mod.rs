//! The end of the write path: proposals to the log with the evidence for their responses, and what stops them.

pub mod disk;
pub mod drain;
pub(crate) mod entry_room;
pub mod evidence;
mod read_only;
