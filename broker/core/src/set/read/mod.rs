//! Reads of stored messages: where an offset lies, and how it is read from the disk, the bucket or another member.

pub(crate) mod caught_up;
pub mod cold_reads;
pub mod entries;
pub mod expiring;
pub(crate) mod gaps;
pub mod lookup;
pub(crate) mod member_reads;
pub(crate) mod scan;
pub(crate) mod timed_reads;
