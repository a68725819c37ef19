//! Sends: what is stored, and what is refused.

mod batch_queues;
pub mod batches;
pub mod duplicates;
mod replies;
mod sends;
mod sent_on;
mod unstorable;
