//! The paths under which modules were released before they moved. `testbed/workspace/tests/released_paths.rs` imports all of them.

pub use raftmq_broker_core::{access, filter, message};

pub use crate::replica as process;

pub mod door {
    pub use raftmq_broker_console as console;
    pub use raftmq_broker_core::forward::{routes, siblings};

    pub use crate::listener::{entrance, external_ports};
    pub use crate::services::Services;
    pub use crate::{grpc, http, remoting};
}

pub mod set {
    pub use raftmq_broker_core::set::duplicates::{first_copy, home_sets};
    pub use raftmq_broker_core::set::read::{cold_reads, expiring, lookup};
    pub use raftmq_broker_core::set::registration::{
        external, find_set, member_name_servers, name_claim, name_servers, register, successor,
    };
    pub use raftmq_broker_core::set::topics::{
        consume_modes, creation, fifo_sets, system_topics, topic_sets,
    };
    pub use raftmq_broker_core::set::write::{disk, drain, evidence};
    pub use raftmq_broker_core::set::*;
}
