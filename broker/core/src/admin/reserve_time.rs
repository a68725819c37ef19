//! The effect of a change of a topic on its `reserve.time`. The rules of retention are in [`raftmq_tiered::retention`].

use raftmq_remoting::body::TopicConfig;
use raftmq_store::Command;
use raftmq_tiered::retention::{self, RESERVE_TIME};

use super::attributes;
use crate::set::BrokerSet;

/// Returns the command that goes with a change of a topic. `changes` is the request's text of attribute changes, if it has one.
pub fn with_change(set: &BrokerSet, after: &TopicConfig, changes: &str) -> Option<Command> {
    let topic = &after.topic_name;
    if !is_set(set.state().topic(topic).as_deref(), after, changes) {
        return None;
    }
    let value = after.attributes.get(RESERVE_TIME);
    retention::note_reserve_time(set.state(), topic, value.map(String::as_str))
}

/// Whether a request sets or removes the attribute on purpose. A tool that writes back what it has read does not: it sends
/// the attributes as a map, or repeats other attributes unchanged, too.
fn is_set(before: Option<&TopicConfig>, after: &TopicConfig, changes: &str) -> bool {
    let Some(before) = before else {
        return true;
    };
    let is_unchanged = |key: &str| before.attributes.get(key) == after.attributes.get(key);
    let named = attributes::keys(changes);
    let repeated = named.iter().filter(|key| is_unchanged(key));
    !is_unchanged(RESERVE_TIME) || repeated.eq([RESERVE_TIME])
}

/// Returns the warning for a request that has changed these topics, if one of them has a `reserve.time` without effect.
pub fn warning(set: &BrokerSet, topics: &[String]) -> Option<String> {
    let asks = |topic: &&String| {
        let config = set.state().topic(topic);
        config.is_some_and(|config| retention::reserve_time(&config).is_some())
    };
    let topic = topics.iter().find(asks)?;
    if set.state().tiered_store_url().is_some() {
        return None;
    }
    Some(format!(
        "{RESERVE_TIME} of the topic {topic} has no effect: the set is not attached to a tiered store (tieredStoreUrl), so it \
         keeps all messages for fileReservedTime"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writing_the_attributes_back_does_not_set_the_reserve_time() {
        let topic = |hours: &str, kind: &str| TopicConfig {
            attributes: [(RESERVE_TIME, hours), ("message.type", kind)]
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
            ..TopicConfig::default()
        };
        let (before, both) = (topic("1", "NORMAL"), "+message.type=NORMAL,+reserve.time=1");
        assert!(is_set(None, &before, ""));
        assert!(is_set(Some(&before), &before, "+reserve.time=1"));
        assert!(is_set(Some(&before), &topic("2", "NORMAL"), ""));
        assert!(!is_set(Some(&before), &before, ""));
        assert!(!is_set(Some(&before), &before, both));
        let fifo = topic("1", "FIFO");
        assert!(!is_set(Some(&before), &fifo, "+message.type=FIFO"));
    }
}
