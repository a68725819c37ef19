//! The state of expiry and deletion, for operators. Counters count the work of this process while it leads.

/// The state of the task that hides expired messages and drops their objects.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExpiryStatus {
    /// Rounds that have ended.
    pub rounds: u64,
    /// How often a queue was searched for expired messages.
    pub examined_queues: u64,
    /// How often the first offset of a queue was raised.
    pub raised_queues: u64,
    /// Data objects that were taken out of the manifest.
    pub dropped_objects: u64,
    /// Rounds with an error.
    pub failures: u64,
    /// The error of the last round. It is `None` after a round without one, and on a replica that does not lead.
    pub error: Option<String>,
    /// The voters and slaves that have not reported their retention settings. Meanwhile no time gets shorter, and nothing
    /// expires in a set that has never agreed on the times.
    pub silent_replicas: Vec<String>,
    /// The replicas do not have the same retention settings. The longest times count.
    pub settings_differ: bool,
}

/// The state of the task that deletes dropped objects and finds orphans.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeletionStatus {
    /// Rounds that have ended.
    pub rounds: u64,
    /// Objects that were deleted from the bucket.
    pub deleted_objects: u64,
    /// Objects that the manifest did not list, and that were dropped because they had expired or were never committed.
    pub orphans: u64,
    /// Dropped objects that were left in the bucket, because they lie under a former cluster id that nobody has adopted.
    pub left_objects: u64,
    /// Dropped objects that wait for their deletion now.
    pub waiting_objects: u64,
    /// Rounds with an error.
    pub failures: u64,
    /// The error of the last round. It is `None` after a round without one, and on a replica that does not lead.
    pub error: Option<String>,
}
