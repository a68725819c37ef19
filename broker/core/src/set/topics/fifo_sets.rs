//! The sets over which a FIFO topic spreads its message groups. [`super::topic_sets`] says how they are stored.

use std::sync::Arc;

use raftmq_remoting::body::TopicConfig;
use raftmq_store::Command;

use super::topic_sets::{Spread, TopicSets};
use crate::set::BrokerSet;

/// Spreads the messages of a topic by their message group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ByGroup;

impl Spread for ByGroup {
    const NAMESPACE: &'static str = "fifoSets";
    const KEEPS_SHARE: bool = true;

    fn applies(topic: &TopicConfig) -> bool {
        let message_type = topic.attributes.get("message.type");
        message_type.is_some_and(|name| name == "FIFO" || name == "MIXED")
    }

    fn takes_share(_: &TopicConfig) -> bool {
        true
    }
}

/// The record that a set stores with a topic that takes message groups.
pub type FifoSets = TopicSets<ByGroup>;

/// See [`TopicSets::with_change`].
pub fn with_change(set: &BrokerSet, config: &TopicConfig) -> Option<Command> {
    FifoSets::with_change(set, config)
}

/// See [`TopicSets::forget`].
pub fn forget(set: &BrokerSet, topic: &str) -> Option<Command> {
    FifoSets::forget(set, topic)
}

/// See [`TopicSets::updates`].
pub fn updates<'a>(
    set: &'a BrokerSet,
    siblings: &'a [Arc<BrokerSet>],
    complete: bool,
) -> impl Iterator<Item = Command> + 'a {
    FifoSets::updates(set, siblings, complete)
}
