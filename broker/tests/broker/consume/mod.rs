//! Pulls, POP, retries, and the offsets of groups.

pub mod changing_members;
mod dead_letters;
pub mod lag;
mod locks;
mod long_polling;
pub mod member_filters;
mod member_reads;
mod offsets;
pub mod pop;
mod pop_before_commit;
pub mod pop_overlap;
mod pulls;
mod resets;
pub mod retries;
mod retry_owners;
mod skips;
pub mod successors;
