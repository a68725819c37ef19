//! A set's topics: their creation, their queues, and the other sets that have them.

pub mod consume_modes;
pub mod creation;
pub(crate) mod deleted_topics;
pub(crate) mod deletions;
pub(crate) mod fewer_queues;
pub mod fifo_sets;
pub mod new_queues;
pub(crate) mod retry_topics;
pub mod system_topics;
pub mod topic_sets;
