//! The request that ends a transaction.

use crate::access::Rights;

/// A producer's decision about its half message.
#[derive(Clone)]
pub struct TransactionEnd {
    /// The check immunity time is compared with this moment, so a wait for the disk makes no end late.
    pub arrived: std::time::Instant,
    /// False: roll it back.
    pub commit: bool,
    pub producer_group: String,
    /// The position of the half message, as its producer knows it.
    pub position: i64,
    /// Its offset in its queue then.
    pub queue_offset: i64,
    pub unique_id: String,
    /// It answers a check.
    pub from_check: bool,
    /// The rights of its user.
    pub rights: Rights,
}
