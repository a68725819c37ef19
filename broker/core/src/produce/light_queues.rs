//! RocketMQ's light message queues do not exist here. With `enableLmq=true` their producers expect a delivery, so they get a refusal.

use raftmq_remoting::message::batch::BatchItem;
use raftmq_remoting::message::properties;

use crate::failure::{Reason, Refusal};
use crate::names;
use crate::set::BrokerSet;

/// The property with the light queues of a message.
const MULTI_DISPATCH: &str = "INNER_MULTI_DISPATCH";

/// Refuses a message whose properties name a light queue.
pub fn refuse(set: &BrokerSet, topic: &str, sent: &[u8]) -> Result<(), Refusal> {
    // A message that a consumer sends back keeps its properties, and RocketMQ does not dispatch it again.
    if !set.config().light_queues || names::is_retry_topic(topic) || names::is_dlq_topic(topic) {
        return Ok(());
    }
    let names_one =
        |(name, value): (&str, &str)| name == MULTI_DISPATCH && !value.trim().is_empty();
    match properties::iter(sent).any(names_one) {
        true => Err(Refusal::new(
            Reason::IllegalMessage,
            "this broker has no light message queues (enableLmq): send the message without INNER_MULTI_DISPATCH",
        )),
        false => Ok(()),
    }
}

/// Refuses a batch with such a message.
pub fn refuse_any(set: &BrokerSet, topic: &str, items: &[BatchItem]) -> Result<(), Refusal> {
    let mut items = items.iter();
    match set.config().light_queues {
        true => items.try_for_each(|item| refuse(set, topic, &item.properties)),
        false => Ok(()),
    }
}
