//! The bodies of registrations. The whole topic table is encoded once for all name servers, on a thread that may block.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raftmq_remoting::body::{DataVersion, RegisterBrokerBody, TopicConfig};
use raftmq_remoting::message::body_crc;
use raftmq_remoting::version::V5_0_0;
use tokio::sync::Mutex;

use crate::set::{BrokerSet, blocking};

/// Bytes of a registration beyond which it is deflated. Some ten thousand topics would not fit into a frame.
const MAX_PLAIN: usize = 1 << 20;
/// No topic takes fewer bytes in JSON.
const MIN_TOPIC_BYTES: usize = 128;

/// All that the body with the whole table depends on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct TableState {
    /// With the term, so that a new leader's table wins.
    pub version: DataVersion,
    /// A restricted permission of the broker is registered with each topic.
    pub permission: Option<i32>,
}

impl TableState {
    /// It is read before the topics, so that a topic added in between makes the next registration differ.
    pub fn of(set: &BrokerSet, term: u64) -> Self {
        Self {
            version: DataVersion {
                state_version: term as i64,
                ..set.state().topic_version()
            },
            permission: (!(set.writable() && set.readable())).then(|| set.config().permission),
        }
    }
}

#[derive(Clone)]
pub struct Body {
    pub bytes: Bytes,
    pub is_compressed: bool,
    pub crc: u32,
}

impl Body {
    pub fn empty(state: TableState) -> Self {
        Self::of(state, BTreeMap::new())
    }

    pub fn of(state: TableState, mut topics: BTreeMap<String, TopicConfig>) -> Self {
        if let Some(permission) = state.permission {
            topics
                .values_mut()
                .for_each(|topic| topic.perm &= permission);
        }
        let may_be_plain = topics.len() <= MAX_PLAIN / MIN_TOPIC_BYTES;
        let mut body = RegisterBrokerBody::default();
        body.topic_config_serialize_wrapper.data_version = state.version;
        body.topic_config_serialize_wrapper.topic_config_table = topics;
        let plain = may_be_plain.then(|| body.encode());
        let plain = plain.filter(|plain| plain.len() <= MAX_PLAIN);
        let is_compressed = plain.is_none();
        let bytes = plain.unwrap_or_else(|| body.encode_compressed(V5_0_0));
        Self {
            crc: body_crc(&bytes),
            bytes,
            is_compressed,
        }
    }
}

/// The last body with the whole table.
#[derive(Default)]
pub struct WholeTable(Mutex<Option<(TableState, Body)>>);

impl WholeTable {
    /// None: the runtime stops.
    pub async fn body(&self, set: &Arc<BrokerSet>, state: TableState) -> Option<Body> {
        let mut last = self.0.lock().await;
        if last.as_ref().is_none_or(|(encoded, _)| *encoded != state) {
            let set = set.clone();
            let encode = move || Body::of(state, set.topic_table().topic_config_table);
            *last = Some((state, blocking(encode).await?));
        }
        last.as_ref().map(|(_, body)| body.clone())
    }
}
