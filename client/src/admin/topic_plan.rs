//! Prepares a change of a topic from the settings that it has in all sets. `mqadmin` and the console share these rules.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_remoting::body::{DUPLICATE_WINDOW, TopicConfig};

use super::changes::{Change, most_common};
use super::transport::BrokerSet;

/// Brokers refuse these attributes for an existing topic, even with their present value.
const FIXED_ATTRIBUTES: [&str; 2] = ["queue.type", "cleanup.policy"];
/// Brokers refuse to delete one of these that is absent.
const DELETABLE_ATTRIBUTES: [&str; 3] = [DUPLICATE_WINDOW, "message.type", "reserve.time"];

/// The settings of a topic by the name of each set that has it.
pub type BySet = BTreeMap<String, TopicConfig>;

/// The settings from which a further set starts: those of most sets, and among equally many those of the first.
pub fn template(existing: &BySet) -> Option<&TopicConfig> {
    most_common(existing.values())
}

/// Whether a topic takes messages with a message group.
pub fn has_message_groups(topic: &TopicConfig) -> bool {
    let kind = topic.attributes.get("message.type");
    kind.is_some_and(|kind| kind == "FIFO" || kind == "MIXED")
}

/// The names of the sets to which these changes spread an ordered topic, which moves keys. None: there are none.
pub fn spreads_order(existing: &BySet, changes: &[Change<TopicConfig>]) -> Option<String> {
    let is_ordered = existing
        .values()
        .any(|topic| topic.order || has_message_groups(topic));
    let new = changes.iter().filter(|change| change.before.is_none());
    let names = Vec::from_iter(new.map(|change| change.set.name.as_str()));
    (is_ordered && !names.is_empty()).then(|| names.join(", "))
}

/// Whether `duplicate.window` overrides the queues that producers choose in more sets than before.
pub fn window_moves_keys(before: &BySet, after: &BySet) -> bool {
    let count = |sets: &BySet| sets.values().filter(|one| one.has_home_sets()).count();
    count(after) > count(before).max(1)
}

/// Finds two sets that each have a member on a host where the other has none. Such sets pass no messages to each other.
pub fn on_different_hosts(sets: &[BrokerSet]) -> Option<(&str, &str)> {
    fn hosts(set: &BrokerSet) -> BTreeSet<&str> {
        let addrs = set.addrs.iter();
        addrs
            .filter_map(|addr| Some(addr.rsplit_once(':')?.0))
            .collect()
    }
    let has_more = |one, other| !hosts(one).is_subset(&hosts(other));
    sets.iter().find_map(|one| {
        let other = sets
            .iter()
            .find(|other| has_more(one, other) && has_more(other, one))?;
        Some((one.name.as_str(), other.name.as_str()))
    })
}

/// Adapts changes like `+key=value,-key` to one set, so that a command that has reached it can be repeated. A
/// set that gets the topic also gets the other attributes of `after`. Mistakes stay in the text, for the broker to refuse.
pub(super) fn attributes_for(text: &str, one: &Change<TopicConfig>) -> String {
    let parts = || {
        text.split(',')
            .map(str::trim)
            .filter(|part| !part.is_empty())
    };
    let present = |key: &str| one.before.as_ref()?.attributes.get(key);
    let is_done = |part: &&str| match part.strip_prefix('+').and_then(|pair| pair.split_once('=')) {
        Some((key, value)) => {
            FIXED_ATTRIBUTES.contains(&key) && present(key).is_some_and(|old| old == value)
        }
        None => part
            .strip_prefix('-')
            .is_some_and(|key| present(key).is_none() && DELETABLE_ATTRIBUTES.contains(&key)),
    };
    let mut needed = Vec::from_iter(parts().filter(|part| !is_done(part)).map(str::to_owned));
    if one.before.is_none() {
        for (key, value) in &one.after.attributes {
            let key = key.trim_start_matches('+');
            if !parts()
                .any(|part| part.trim_start_matches(['+', '-']).split('=').next() == Some(key))
            {
                needed.push(format!("+{key}={value}"));
            }
        }
    }
    needed.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_further_set_starts_from_the_majority() {
        let with = |perm| TopicConfig {
            perm,
            ..TopicConfig::default()
        };
        let sets = [("a", 4), ("b", 6), ("c", 6)].map(|(set, perm)| (set.to_owned(), with(perm)));
        assert_eq!(template(&sets.into()), Some(&with(6)));
    }

    #[test]
    fn a_missing_member_does_not_count_as_another_placement() {
        let sets = ["abc", "ab", "bcd"].map(|hosts| BrokerSet {
            name: hosts.to_owned(),
            addrs: hosts.chars().map(|host| format!("{host}:1")).collect(),
        });
        assert_eq!(on_different_hosts(&sets[..2]), None);
        assert_eq!(on_different_hosts(&sets), Some(("abc", "bcd")));
    }
}
