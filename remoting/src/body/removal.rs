//! The bodies of the requests with which `mqadmin removeSet` retires a set.

use std::collections::BTreeMap;

use super::{named, shapes};

named! {
    /// The reason why messages still need their set.
    #[non_exhaustive]
    pub enum BacklogKind {
        #[default]
        Lag = "lag",
        /// No group has an offset for the topic.
        Unread = "unread",
        Retries = "retries",
        DeadLetters = "deadLetters",
        Timers = "timers",
        OpenTransactions = "openTransactions",
    }
}

shapes! {
    /// The remaining sets store this record of a removed one. It is the body of RECORD_REMOVED_SET and STOP_REMOVED_SET.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct RemovedSet {
        name: String,
        /// It is empty if no replica has responded.
        cluster_id: String,
        /// Milliseconds since the epoch. The set that stores the record replaces 0 by its own time.
        removed_ms: i64,
        /// The directory of each replica, by its client address.
        directories: BTreeMap<String, String>,
        /// The URL below which its objects are.
        objects: Option<String>,
    }

    /// The response of one replica to the question `removal`.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct RemovalState {
        directory: String,
        /// The URL below which the objects of its set are.
        objects: Option<String>,
        takes_sends: bool,
        /// The other sets that were removed from its cluster.
        removed: Vec<RemovedSet>,
    }

    /// A row of the response to the question `backlog`.
    #[derive(Default)]
    #[non_exhaustive]
    pub struct Backlog {
        kind: BacklogKind,
        topic: Option<String>,
        group: Option<String>,
        messages: i64,
    }
}
