//! The process, with one set or several.

mod external_address;
mod sets;
pub mod several_sets;
mod start;
mod witness;
