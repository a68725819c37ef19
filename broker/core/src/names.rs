//! Names of topics and groups that depend on a broker's settings, and the names that clients give themselves.

use std::collections::BTreeMap;

use raftmq_remoting::message::perm::{INHERIT, READ, WRITE};
use raftmq_remoting::names::{
    self, BENCHMARK_TOPIC, NameError, OFFSET_MOVED_TOPIC, OP_HALF_TOPIC, REVIVE_TOPIC_PREFIX,
    SYNC_MEMBER_TOPIC_PREFIX, SYSTEM_TOPIC_PREFIX, SYSTEM_TOPICS,
};
pub use raftmq_remoting::names::{
    AUDIT_TOPIC, AUTO_CREATE_TOPIC, CHECK_MAX_TIME_TOPIC, DLQ_PREFIX, HALF_TOPIC,
    MAX_NEW_GROUP_LENGTH, MAX_TOPIC_LENGTH, RETRY_PREFIX, SCHEDULE_TOPIC, SELF_TEST_TOPIC,
    SYSTEM_GROUPS, TIMER_TOPIC, dlq_topic, is_dlq_topic, is_retry_topic, is_send_forbidden,
    is_system_group, retry_topic,
};
use raftmq_store::storable;

use crate::config::Config;

/// Whether clients may use this name for a group.
pub fn is_group_name(name: &str) -> bool {
    names::check_group(name).is_ok()
}

/// Longest group, and other short name, that the broker stores for a client, in bytes.
pub const MAX_TEXT: usize = 255;
/// Longest client id, in bytes. Some frameworks put the list of all name servers into it. A pop stores it in the log.
pub const MAX_CLIENT_ID: usize = storable::MAX_NAME_LEN;
/// Longest topic that a client may name, in bytes. A retry topic is longer than its group.
pub const MAX_NAMED_TOPIC: usize = storable::MAX_TOPIC_LEN;

/// Whether the broker stores this text as a name. RocketMQ has no rules for client ids and producer groups. In practice they
/// have no control characters.
pub fn is_text(text: &str, longest: usize) -> bool {
    text.len() <= longest && !text.bytes().any(|b| b.is_ascii_control())
}

/// As [`is_text`]. The error is the remark for the client.
pub fn check_text(what: &str, text: &str, longest: usize) -> Result<(), String> {
    match is_text(text, longest) {
        true => Ok(()),
        false => Err(format!(
            "the {what} is longer than {longest} bytes or has control characters"
        )),
    }
}

/// Why a name cannot be a topic, in RocketMQ's words.
pub fn check_topic(name: &str) -> Result<(), &'static str> {
    names::check_topic(name).map_err(|error| match error {
        NameError::Blank(_) => "The specified topic is blank.",
        NameError::Characters { .. } => {
            "The specified topic contains illegal characters, allowing only ^[%|a-zA-Z0-9_-]+$"
        }
        NameError::TooLong { .. } => "The specified topic is longer than topic max length.",
    })
}

/// Topics that belong to the broker and cannot be created, changed or deleted by an administrator.
pub fn is_system_topic(config: &Config, topic: &str) -> bool {
    has_system_name(topic)
        || topic == config.cluster
        || topic == config.name
        || topic == config.trace_topic_name
        || is_reply_topic(config, topic)
}

/// Whether a topic is a system topic with any settings.
pub(crate) fn has_system_name(topic: &str) -> bool {
    SYSTEM_TOPICS.contains(&topic) || topic.starts_with(SYSTEM_TOPIC_PREFIX)
}

/// Whether this is the topic for replies in the cluster.
pub fn is_reply_topic(config: &Config, topic: &str) -> bool {
    topic.strip_suffix("_REPLY_TOPIC") == Some(&config.cluster)
}

/// The topics from which a pop takes messages of one topic: that itself, and those of messages that were not
/// acknowledged in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PopTopic {
    /// The topic itself.
    Own,
    /// `%RETRY%group_topic`
    RetryV1,
    /// `%RETRY%group+topic`. No other group and topic have the same name.
    RetryV2,
}

impl PopTopic {
    pub const ALL: [Self; 3] = [Self::Own, Self::RetryV1, Self::RetryV2];

    /// Name of the topic in which a group finds messages of `topic`.
    pub fn topic(self, group: &str, topic: &str) -> String {
        match self {
            Self::Own => topic.to_owned(),
            Self::RetryV1 => format!("{RETRY_PREFIX}{group}_{topic}"),
            Self::RetryV2 => format!("{RETRY_PREFIX}{group}+{topic}"),
        }
    }
}

/// Topics the master creates when it first serves, with their queues and permission.
pub fn topics_at_start(config: &Config) -> BTreeMap<String, (i32, i32)> {
    const RW: i32 = READ | WRITE;
    const RWX: i32 = READ | WRITE | INHERIT;
    let mut topics = BTreeMap::new();
    let mut put =
        |name: &str, queues: i32, perm: i32| topics.insert(name.to_owned(), (queues, perm));
    put(SELF_TEST_TOPIC, 1, RW);
    if config.auto_create_topic {
        put(AUTO_CREATE_TOPIC, config.default_topic_queues, RWX);
    }
    put(BENCHMARK_TOPIC, 1024, RW);
    put(
        &config.cluster,
        16,
        if config.cluster_topic { RWX } else { INHERIT },
    );
    put(
        &config.name,
        1,
        if config.broker_topic { RWX } else { INHERIT },
    );
    put(OFFSET_MOVED_TOPIC, 1, RW);
    // A queue for each level, at least RocketMQ's 18.
    put(SCHEDULE_TOPIC, config.delay_levels.max().max(18), RW);
    if config.trace_topic {
        put(&config.trace_topic_name, 1, RW);
    }
    if config.audit_topic {
        put(AUDIT_TOPIC, 1, READ);
    }
    put(&format!("{}_REPLY_TOPIC", config.cluster), 1, RW);
    put(
        &format!("{REVIVE_TOPIC_PREFIX}{}", config.cluster),
        config.revive_queues,
        RW,
    );
    put(
        &format!("{SYNC_MEMBER_TOPIC_PREFIX}{}", config.name),
        1,
        INHERIT,
    );
    put(HALF_TOPIC, 1, RW);
    put(OP_HALF_TOPIC, 1, RW);
    if config.timer_wheel {
        put(TIMER_TOPIC, 1, RW);
    }
    topics
}

/// The answer to GET_SYSTEM_TOPIC_LIST_FROM_BROKER: all reserved names, also of topics that do not exist.
pub fn system_topics(config: &Config) -> Vec<String> {
    let mut all: Vec<String> = SYSTEM_TOPICS.iter().map(|s| (*s).to_owned()).collect();
    all.extend(topics_at_start(config).into_keys());
    all.sort();
    all.dedup();
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_refused_in_rocketmqs_words() {
        let refused = |name: &str| check_topic(name).unwrap_err();
        assert!(refused("").contains("blank") && refused("  ").contains("blank"));
        assert!(refused("a b").contains("illegal characters"));
        assert!(refused(&"t".repeat(128)).contains("longer"));
        assert!(check_topic("a-b_c%d|9").is_ok());
    }

    #[test]
    fn topics_of_a_group_can_be_stored() {
        let group = "g".repeat(names::MAX_GROUP_LENGTH);
        for topic in [retry_topic(&group), dlq_topic(&group)] {
            let storable = raftmq_store::storable::topic(&topic, raftmq_store::version::NEWEST);
            assert!(storable.is_ok(), "{storable:?}");
        }
    }

    #[test]
    fn template_exists_only_with_auto_creation() {
        let mut config = Config::default();
        assert!(topics_at_start(&config).contains_key(AUTO_CREATE_TOPIC));
        config.auto_create_topic = false;
        assert!(!topics_at_start(&config).contains_key(AUTO_CREATE_TOPIC));
        assert!(
            is_system_topic(&config, AUTO_CREATE_TOPIC),
            "reserved all the same"
        );
    }

    #[test]
    fn system_topics_are_recognised() {
        let config = Config::default();
        for topic in system_topics(&config) {
            assert!(is_system_topic(&config, &topic), "{topic}");
        }
        assert!(!is_system_topic(&config, "orders"));
    }
}
