//! Typed command headers: RocketMQ's `CommandCustomHeader` classes.
//!
//! Each header is declared once with [`headers!`](crate::headers): wire name, type and whether the field is required. The
//! wire name is the Java field name. Numbers and booleans travel as text; an absent optional field is not written.

mod admin;
mod attach;
mod client;
mod consumer_admin;
mod field;
mod namesrv;
mod offset;
mod pop;
mod process;
mod pull;
mod raft;
mod send;
mod transaction;

pub use admin::*;
pub use attach::*;
pub use client::*;
pub use consumer_admin::*;
pub use field::Field;
pub use namesrv::*;
pub use offset::*;
pub use pop::*;
pub use process::*;
pub use pull::*;
pub use raft::*;
pub use send::*;
pub use transaction::*;

use crate::ext::ExtFields;

/// A name server's knowledge of a set, beyond the members that it lists.
pub mod set_memory {
    pub const NONE: &str = "none";
    /// The set had several members at its last registration.
    pub const REPLICATED: &str = "replicated";
    /// A set of this name is registered in another cluster.
    pub const OTHER_CLUSTER: &str = "otherCluster";
    /// DELETE_KV_CONFIG with this namespace and a set's name erases [`REPLICATED`], and the ids that were replaced under that name.
    /// GET_KVLIST_BY_NAMESPACE lists the names, each with its cluster or [`UNKNOWN_CLUSTER`].
    pub const NAMESPACE: &str = "REPLICATED_SETS";
    /// An operator has removed the set: its name is a key in the KV namespace [`REMOVED_NAMESPACE`].
    pub const REMOVED: &str = "removed";
    pub const REMOVED_NAMESPACE: &str = "REMOVED_SETS";
    /// The set is one of RocketMQ, or an older name server has stored its name.
    pub const UNKNOWN_CLUSTER: &str = "true";
}

/// Extension fields that may come with any request.
pub mod extra {
    /// In AUTHORIZE_NAMESRV_CHANGE: the client's address, and the common name of its certificate.
    pub const CLIENT_IP: &str = "clientIp";
    pub const CLIENT_COMMON_NAME: &str = "clientCommonName";
    /// The verdict in its response. Without this field, the broker could not decide.
    pub const IS_ALLOWED: &str = "isAllowed";
    /// The response refuses a change because its age is unknown. A caller that still waits should send it again.
    pub const MAY_BE_STALE: &str = "__RAFTMQ_MAY_BE_STALE";
    /// Broker name the client believes it talks to.
    pub const BROKER_NAME: &str = "bname";
    pub const NAMESPACE: &str = "ns";
    pub const ZONE_NAME: &str = "__ZONE_NAME";
    pub const ZONE_MODE: &str = "__ZONE_MODE";
    /// REGISTER_BROKER of a RaftMQ broker: its `registerNameServerPeriod`, ms.
    pub const REGISTER_PERIOD: &str = "__RAFTMQ_PERIOD_MS";
    /// REGISTER_BROKER has only the topics that changed since the last one on its connection. In the response: the next one may.
    pub const PARTIAL_TOPICS: &str = "__RAFTMQ_PARTIAL_TOPICS";
    /// The response to REGISTER_BROKER has it while no set of the broker's cluster has write permission.
    pub const READ_ONLY_CLUSTER: &str = "__RAFTMQ_READ_ONLY_CLUSTER";
    /// The response to REGISTER_BROKER says when the name server's certificate file expires, in seconds since 1970.
    pub const CERTIFICATE_EXPIRY: &str = "__RAFTMQ_CERTIFICATE_EXPIRY";
    /// REGISTER_BROKER with [`PARTIAL_TOPICS`]: the topics that were deleted, separated by commas.
    pub const DELETED_TOPICS: &str = "__RAFTMQ_DELETED_TOPICS";
    /// REGISTER_BROKER of a leader: the sets that were last removed from its cluster, separated by commas.
    pub const REMOVED_SETS: &str = "__RAFTMQ_REMOVED_SETS";
    /// REGISTER_BROKER comes from a standby at a second site, to which routes do not lead clients.
    pub const STANDBY: &str = "__RAFTMQ_STANDBY";
    /// The response that refuses a REGISTER_BROKER because another set has the name: the address of one of its brokers.
    pub const NAME_HELD_BY: &str = "__RAFTMQ_NAME_HELD_BY";
    /// The ids of sets that an operator has replaced, separated by commas. REGISTER_BROKER has those that its set replaces. The
    /// response to GET_BROKER_MEMBER_GROUP has all that the name server remembers for the name.
    pub const REPLACED_SETS: &str = "__RAFTMQ_REPLACED_SETS";
    /// UNREGISTER_BROKER with [`REPLACED_SETS`] and [`NAME_HELD_BY`] reports that the broker's own set was replaced. The response that
    /// refuses another member for that reason has the address of the reporting broker in this field.
    pub const REPORTED_BY: &str = "__RAFTMQ_REPORTED_BY";
    /// In REGISTER_BROKER: this name server has said that the broker's set was replaced, and an acceptance would end that fence.
    pub const FENCED: &str = "__RAFTMQ_FENCED";
    /// In the response to a leader's REGISTER_BROKER: an operator has given up the set's successor, so the queue offsets must jump.
    /// In the request: they have jumped.
    pub const WAS_REPLACED: &str = "__RAFTMQ_WAS_REPLACED";
    /// The response to GET_BROKER_MEMBER_GROUP has the id of the registered set, with or without a master.
    pub const REGISTERED_SET: &str = "__RAFTMQ_REGISTERED_SET";
    /// REGISTER_BROKER of a set with an `externalAddress`: an [`crate::body::ExternalPort`] as JSON.
    pub const EXTERNAL_PORT: &str = "__RAFTMQ_EXTERNAL_PORT";
    /// GET_ROUTEINFO_BY_TOPIC: the route must have the brokers' own addresses. The value says who asks: `admin` or `broker`.
    pub const OWN_ADDRESSES: &str = "__RAFTMQ_OWN_ADDRESSES";
    /// GET_ROUTEINFO_BY_TOPIC with [`OWN_ADDRESSES`]: a broker passes the route on to a remoting client.
    pub const FOR_CLIENT: &str = "__RAFTMQ_FOR_CLIENT";
    /// In GET_BROKER_MEMBER_GROUP, the address of a broker that wants to create the set. The response names the one that may.
    pub const CREATOR: &str = "__RAFTMQ_CREATOR";
    /// The response to GET_BROKER_MEMBER_GROUP of a name server that remembers sets: a value of [`super::set_memory`].
    pub const SET_MEMORY: &str = "__RAFTMQ_SET_MEMORY";
    /// The response to GET_BROKER_MEMBER_GROUP: how long ago the name server last heard from the master, ms.
    pub const MASTER_SILENT_MS: &str = "__RAFTMQ_MASTER_SILENT_MS";
    /// The response with a route: the name server does not hear the master of this set, so another one may have a better route.
    /// With GET_BROKER_CLUSTER_INFO it is `*`, and means that the name server's machine is sick.
    pub const STALE_SET: &str = "__RAFTMQ_STALE_SET";
    /// RAFT_TRANSFER_LEADER to the slave of a pair without its master: it becomes the successor of the set with this id.
    pub const SUCCESSOR_OF: &str = "__RAFTMQ_SUCCESSOR_OF";
    /// With [`SUCCESSOR_OF`] and the value `true`: the slave is promoted although its survey shows a loss. With
    /// RAFT_REMOVE_REPLICA: the replica is removed although it has the only copy of some messages.
    pub const ACCEPT_DATA_LOSS: &str = "__RAFTMQ_ACCEPT_DATA_LOSS";
    /// RAFT_ADD_REPLICA without a replica: an operator confirms that the set has moved. The body says whether it had.
    pub const CONFIRM_MOVE: &str = "__RAFTMQ_CONFIRM_MOVE";
    /// REGISTER_BROKER of a set that has moved: its old addresses, with commas. A master of the same set there keeps the name.
    pub const FORMER_ADDRS: &str = "__RAFTMQ_FORMER_ADDRS";
    /// RAFT_STATUS responds with a [`crate::survey::Survey`].
    pub const SURVEY: &str = "__RAFTMQ_SURVEY";
    pub const ACCESS_KEY: &str = "AccessKey";
    pub const SIGNATURE: &str = "Signature";
    pub const SECURITY_TOKEN: &str = "SecurityToken";
    /// QUERY_MESSAGE: look the key up as a unique id.
    pub const UNIQUE_KEY_QUERY: &str = "_UNIQUE_KEY_QUERY";
    /// QUERY_MESSAGE of 5.5: the kind of the key. `T` is a tag; `K`, or no such field, is a key.
    pub const INDEX_TYPE: &str = "indexType";
    /// Send responses carry the two; Java clients read them without a null check.
    pub const MSG_REGION: &str = "MSG_REGION";
    pub const TRACE_ON: &str = "TRACE_ON";
    /// The response to a send that another set than the asked one has stored: the name of that set.
    pub const HOME_SET: &str = "homeSet";
    /// GET_CONSUME_STATS with this field gives a group's real offsets, not those from which tools compute its lag.
    pub const REAL_OFFSETS: &str = "realOffsets";
    /// Heartbeat responses.
    pub const IS_SUPPORT_HEART_BEAT_V2: &str = "IS_SUPPORT_HEART_BEAT_V2";
    pub const IS_SUB_CHANGE: &str = "IS_SUB_CHANGE";
}

/// Why a typed header cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    #[error("the required field <{0}> is missing")]
    Missing(&'static str),
    #[error("the field <{field}> is not {wanted}: {value:?}")]
    Mistyped {
        field: &'static str,
        wanted: &'static str,
        value: String,
    },
}

/// A typed view of a command's extension fields.
pub trait Header: Sized {
    /// Wire name of every field and whether it is required.
    const FIELDS: &'static [(&'static str, bool)];

    /// # Errors
    /// A required field is missing or a field does not parse; the error names it.
    fn decode(ext: &ExtFields) -> Result<Self, HeaderError>;

    /// Sets the fields in `ext`; absent optional ones are left out.
    fn encode(&self, ext: &mut ExtFields);
}

/// Declares typed headers: `field: Type = "wireName" required,`. A field that is not `required` is `Option`, or takes its
/// type's default when absent.
#[macro_export]
macro_rules! headers {
    ($(
        $(#[$meta:meta])*
        $vis:vis struct $name:ident {
            $($(#[$field_meta:meta])* $field:ident: $ty:ty = $wire:literal $($required:ident)?),* $(,)?
        }
    )*) => {$(
        $(#[$meta])*
        #[derive(Clone, Debug, Default, PartialEq)]
        $vis struct $name {
            $($(#[$field_meta])* pub $field: $ty,)*
        }

        impl $crate::header::Header for $name {
            const FIELDS: &'static [(&'static str, bool)] = &[$(($wire, $crate::required!($($required)?))),*];

            fn decode(ext: &$crate::ext::ExtFields) -> Result<Self, $crate::header::HeaderError> {
                let fields = $crate::ext::FieldsReader::new(ext);
                let _ = &fields;
                Ok(Self {
                    $($field: <$ty as $crate::header::Field>::read(&fields, const { $crate::ext::Name::new($wire) }, $crate::required!($($required)?))?,)*
                })
            }

            fn encode(&self, ext: &mut $crate::ext::ExtFields) {
                let _ = &ext;
                $($crate::header::Field::write(&self.$field, ext, $wire);)*
            }
        }
    )*};
}

/// `required` as a boolean.
#[doc(hidden)]
#[macro_export]
macro_rules! required {
    () => {
        false
    };
    (required) => {
        true
    };
}
