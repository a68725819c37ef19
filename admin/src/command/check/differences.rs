//! Sets of one cluster that differ in topics, consumer groups or run-time settings.
//!
//! Operators make sets differ on purpose, so a difference is reported as OK, with the command that removes it. Only what
//! a set lacks when it was added and never filled is a warning: all topics, or a setting that protects messages. So are
//! different [`retentions`] in a bucket, and different types of a topic or group.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_client::admin::shell::quoted;
use raftmq_client::admin::topic_plan;
use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{ClusterInfo, SubscriptionGroupConfig, TopicConfig};
use raftmq_remoting::names::{is_client_group, is_system_group};

use super::retentions::{self, SetRetention};
use super::{Finding, Level};
use crate::command::group::update::{BROADCAST, broadcasts};
use crate::command::process::fill_set::{
    create_command, is_of_users, keeps_order, loses_selector_order,
};
use crate::command::process::set_settings::{self, Settings};
use crate::command::topic::split;
use crate::sets::{BrokerSet, told};
use crate::status_line;
use crate::words::{counted, named};

/// Settings that decide when a message is acknowledged or deleted.
const PROTECT_MESSAGES: &[&str] = &[
    "ackQuorum",
    "allAckInSyncStateSet",
    "brokerRole",
    "cleanFileForciblyEnable",
    "fileReservedTime",
    "minInSyncReplicas",
];

/// The topics, groups and settings of one set that are compared. Topics and groups of the system are left out.
#[derive(Clone, Default)]
struct Contents {
    name: String,
    /// Client addresses of its replicas.
    addrs: Vec<String>,
    topics: BTreeMap<String, TopicConfig>,
    groups: BTreeMap<String, SubscriptionGroupConfig>,
    settings: Settings,
    has_bucket: bool,
}

impl Contents {
    fn set(&self) -> BrokerSet {
        let (name, addrs) = (self.name.clone(), self.addrs.clone());
        BrokerSet { name, addrs }
    }
}

/// Asks the leaders, which are named with their sets.
pub async fn look(
    admin: &Admin,
    info: &ClusterInfo,
    leaders: &[(String, String)],
    with_bucket: &[&str],
) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (cluster, names) in &info.cluster_addr_table {
        let leaders = leaders.iter().filter(|(set, _)| names.contains(set));
        let count = leaders.clone().count();
        if count < 2 {
            continue;
        }
        let mut sets = Vec::new();
        for (done, (set, addr)) in leaders.clone().enumerate() {
            status_line::reading("topics and groups", cluster, done, count);
            match contents(admin, info, set, addr).await {
                Ok(contents) => sets.push(Contents {
                    has_bucket: with_bucket.contains(&set.as_str()),
                    ..contents
                }),
                // Other findings say whether the set is healthy.
                Err(e) => {
                    let text = format!("{set} is not compared with the other sets: {}", told(&e));
                    findings.push(Finding::new(Level::Ok, "sets", text));
                }
            }
        }
        findings.extend(judge(cluster, &sets));
        findings.extend(split_topics(admin, &sets).await);
        findings.extend(super::access::look(admin, cluster, leaders).await);
    }
    findings
}

/// It is only advice, because producers that all choose the set in the same way keep their order.
async fn split_topics(admin: &Admin, sets: &[Contents]) -> Option<Finding> {
    let mut topics = BTreeMap::<&str, Vec<BrokerSet>>::new();
    for set in sets {
        for topic in set.topics.values().filter(|topic| split::is_spread(topic)) {
            topics.entry(&topic.topic_name).or_default().push(set.set());
        }
    }
    let advice = split::advice(admin, &Vec::from_iter(topics)).await?;
    Some(Finding::new(Level::Note, "topics", advice))
}

async fn contents(
    admin: &Admin,
    info: &ClusterInfo,
    name: &str,
    addr: &str,
) -> Result<Contents, ClientError> {
    let set_names = info.broker_addr_table.keys().map(String::as_str).collect();
    let system = admin.system_topics_at(addr).await?;
    let mut topics = admin.topics_at(addr).await?;
    topics.retain(|name, topic| is_of_users(topic, &set_names) && !system.contains(name));
    let mut groups = admin.groups_at(addr).await?;
    groups.retain(|name, _| !is_system_group(name) && !is_client_group(name));
    let brokers = info.broker_addr_table.get(name).into_iter();
    let addrs = brokers.flat_map(|set| set.broker_addrs.values().cloned());
    Ok(Contents {
        name: name.to_owned(),
        addrs: addrs.collect(),
        topics,
        groups,
        settings: set_settings::at(admin, addr).await?.unwrap_or_default(),
        has_bucket: false,
    })
}

fn judge(cluster: &str, sets: &[Contents]) -> Vec<Finding> {
    let with_bucket = sets.iter().filter(|set| set.has_bucket);
    let with_bucket = Vec::from_iter(with_bucket.map(|set| SetRetention {
        name: &set.name,
        settings: &set.settings,
        topics: &set.topics,
    }));
    let mut findings = retentions::of_sets(&with_bucket);
    // The line about the usual value could advise to shorten the retention that the warning advises to lengthen.
    let reported = (!findings.is_empty()).then_some(retentions::BUCKET_TIME);
    findings.extend(settings(sets, reported));
    findings.extend(retentions::of_topics(&with_bucket));
    for set in sets {
        findings.extend(missing_topics(set, sets));
        findings.extend(missing_groups(set, sets));
    }
    findings.extend(different_types(cluster, sets));
    let topics = unequal(sets.iter().map(|set| &set.topics));
    let groups = unequal(sets.iter().map(|set| &set.groups));
    for (names, check, noun, command, flag) in [
        (topics, "topics", "topic", "updateTopic", "-t"),
        (groups, "groups", "consumer group", "updateSubGroup", "-g"),
    ] {
        findings.extend(names.first().map(|first| {
            let first = quoted(first);
            let text = format!(
                "the sets have different settings for {}. To make one equal: mqadmin {command} -c {cluster} {flag} {first} \
                 with the wanted options",
                named(&names, noun)
            );
            Finding::new(Level::Ok, check, text)
        }));
    }
    if findings.is_empty() && sets.len() > 1 {
        let text = format!(
            "{} of {cluster} have the same topics, consumer groups and run-time settings",
            counted(sets.len(), "set")
        );
        findings.push(Finding::new(Level::Ok, "sets", text));
    }
    findings
}

/// With these differences, sends fail, or messages lose their order or miss members, in some sets.
fn different_types(cluster: &str, sets: &[Contents]) -> Vec<Finding> {
    let topics = Vec::from_iter(sets.iter().map(|set| {
        BTreeMap::from_iter(set.topics.iter().map(|(name, topic)| {
            let kind = topic
                .attributes
                .get("message.type")
                .map_or("NORMAL", String::as_str);
            (
                name.clone(),
                format!("-a +message.type={kind} -o {}", topic.order),
            )
        }))
    }));
    let groups = Vec::from_iter(sets.iter().map(|set| {
        let groups = set.groups.iter();
        BTreeMap::from_iter(groups.map(|(name, group)| {
            let mode = match broadcasts(group) {
                true => format!(" --attributes +{}={}", BROADCAST.0, BROADCAST.1),
                false => String::new(),
            };
            (
                name.clone(),
                format!("-o {}{mode}", group.consume_message_orderly),
            )
        }))
    }));
    let mut findings = Vec::new();
    for (tables, check, noun, command) in [
        (topics, "topics", "topic", "updateTopic -t"),
        (groups, "groups", "consumer group", "updateSubGroup -g"),
    ] {
        let names = unequal(tables.iter());
        let Some(first) = names.first() else {
            continue;
        };
        let each = sets.iter().zip(&tables);
        let each = each
            .filter_map(|(set, table)| Some(format!("{} has {}", set.name, table.get(*first)?)));
        let first = quoted(first);
        let text = format!(
            "the sets of {cluster} have different types for {}: for {first}, {}. To correct one: mqadmin {command} {first} -b SET with the \
             wanted options",
            named(&names, noun),
            Vec::from_iter(each).join(", ")
        );
        findings.push(Finding::new(Level::Warn, check, text));
    }
    findings
}

/// The names that have different values in these tables.
fn unequal<'a, T: PartialEq + 'a>(
    tables: impl Iterator<Item = &'a BTreeMap<String, T>>,
) -> Vec<&'a str> {
    let (mut first, mut names) = (BTreeMap::new(), BTreeSet::new());
    for (name, value) in tables.flatten() {
        if *first.entry(name).or_insert(value) != value {
            names.insert(name.as_str());
        }
    }
    Vec::from_iter(names)
}

/// The command that copies what the other sets have in common, and all consumer groups.
fn fill_command(set: &Contents) -> String {
    format!("mqadmin addSet {} --on {}", set.name, set.addrs.join(","))
}

fn missing_topics(set: &Contents, sets: &[Contents]) -> Option<Finding> {
    let others = sets.iter().filter(|other| other.name != set.name);
    let missing: BTreeMap<&str, &TopicConfig> = others
        .clone()
        .flat_map(|other| {
            // Brokers refuse to spread a topic over such sets.
            let is_apart =
                topic_plan::on_different_hosts(&[set, other].map(Contents::set)).is_some();
            (other.topics.iter()).filter(move |(_, topic)| !(is_apart && split::is_spread(topic)))
        })
        .filter(|(name, _)| !set.topics.contains_key(*name))
        .map(|(name, topic)| (name.as_str(), topic))
        .collect();
    let first = missing.values().next()?;
    let is_common = |topic: &&TopicConfig| {
        let has = |other: &Contents| other.topics.contains_key(&topic.topic_name);
        !keeps_order(topic) && others.clone().all(has)
    };
    // With two sets, what "all others" have may be on one set on purpose.
    if set.topics.is_empty() && sets.len() > 2 && missing.values().any(is_common) {
        let text = format!(
            "{} has none of the topics that all other sets have. To copy them: {}",
            set.name,
            fill_command(set)
        );
        return Some(Finding::new(Level::Warn, "topics", text));
    }
    let has_first = |other: &&Contents| other.topics.contains_key(&first.topic_name);
    let when = match keeps_order(first) {
        true => " while its queues are empty",
        false if loses_selector_order(first, others.filter(has_first).count()) => {
            ", unless its producers use queue selectors,"
        }
        false => "",
    };
    let text = format!(
        "{} lacks {} of other sets. If that is not intended, add one{when} with: {}",
        set.name,
        named(&Vec::from_iter(missing.keys().copied()), "topic"),
        create_command(&set.name, first)
    );
    Some(Finding::new(Level::Ok, "topics", text))
}

fn missing_groups(set: &Contents, sets: &[Contents]) -> Option<Finding> {
    let all = sets.iter().flat_map(|other| other.groups.keys());
    let missing = all.filter(|name| !set.groups.contains_key(*name));
    let missing = Vec::from_iter(BTreeSet::from_iter(missing.map(String::as_str)));
    let first = quoted(missing.first()?);
    let text = format!(
        "{name} lacks {} of other sets. If that is not intended, add one with: mqadmin updateSubGroup -b {name} -g {first}",
        named(&missing, "consumer group"),
        name = set.name,
    );
    Some(Finding::new(Level::Ok, "groups", text))
}

fn settings(sets: &[Contents], except: Option<&str>) -> Vec<Finding> {
    let all: Vec<_> = sets.iter().map(|set| &set.settings).collect();
    let mut findings = Vec::new();
    let all_usual = set_settings::usual(&all).into_iter();
    for usual in all_usual.filter(|usual| Some(usual.key) != except) {
        let key = usual.key;
        for set in sets {
            let Some(own) = set.settings.get(key).filter(|own| own.value != usual.value) else {
                continue;
            };
            let was_left_out = !own.is_changed && sets.len() > 2 && usual.changed + 1 == sets.len();
            let level = match was_left_out && PROTECT_MESSAGES.contains(&key) {
                true => Level::Warn,
                false => Level::Ok,
            };
            let text = format!(
                "{} has {key}={}, and {} {key}={}. If that is not intended: {}",
                set.name,
                own.value,
                counted(usual.sets, "other set"),
                usual.value,
                set_settings::command(&set.name, key, usual.value)
            );
            findings.push(Finding::new(level, "settings", text));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::check::render;
    use crate::command::process::set_settings::Setting;

    /// `hours` is its `fileReservedTime`; None: that of the file.
    fn set(name: &str, topics: &[&str], hours: Option<u32>) -> Contents {
        let topic = |name: &&str| {
            let topic = TopicConfig {
                topic_name: (*name).to_owned(),
                ..Default::default()
            };
            ((*name).to_owned(), topic)
        };
        let setting = Setting {
            value: hours.unwrap_or(72).to_string(),
            is_changed: hours.is_some(),
        };
        Contents {
            name: name.to_owned(),
            addrs: vec!["h:1".to_owned(), "i:1".to_owned()],
            topics: topics.iter().map(topic).collect(),
            settings: [("fileReservedTime".to_owned(), setting)].into(),
            ..Default::default()
        }
    }

    #[test]
    fn a_set_that_was_never_filled_is_a_warning() {
        let (a, b) = (set("a", &["t"], Some(720)), set("b", &["t"], Some(720)));
        assert_eq!(
            render(&judge("C", &[a.clone(), b.clone()])),
            "OK    2 sets of C have the same topics, consumer groups and run-time settings\n"
        );
        assert_eq!(
            render(&judge("C", &[a, b, set("c", &[], None)])),
            "WARN  c has fileReservedTime=72, and 2 other sets fileReservedTime=720. If that is not intended: \
             mqadmin updateBrokerConfig -b c -k fileReservedTime -v 720\n\
             WARN  c has none of the topics that all other sets have. To copy them: mqadmin addSet c --on h:1,i:1\n"
        );
    }

    #[test]
    fn a_fifo_topic_is_not_missing_in_a_set_of_other_machines() {
        let (mut a, mut b) = (set("a", &["t"], None), set("b", &[], None));
        let topic = a.topics.get_mut("t").unwrap();
        topic
            .attributes
            .insert("message.type".into(), "FIFO".into());
        assert!(missing_topics(&b, &[a.clone(), b.clone()]).is_some());
        b.addrs[0] = "j:1".to_owned();
        assert!(missing_topics(&b, &[a, b.clone()]).is_none());
    }

    #[test]
    fn an_advised_command_quotes_a_name() {
        let sets = [set("a", &["t", "b|id"], None), set("b", &["t"], None)];
        let advice = missing_topics(&sets[1], &sets).unwrap().text;
        assert!(advice.contains(" -t 'b|id' "), "{advice}");
    }

    /// `hours` is the `tieredStoreFileReservedTime` in its file.
    fn with_bucket(name: &str, hours: &str, reserve_time: Option<&str>) -> Contents {
        let mut set = set(name, &["t"], None);
        let setting = Setting {
            value: hours.to_owned(),
            is_changed: false,
        };
        set.settings.insert(retentions::BUCKET_TIME.into(), setting);
        let attribute = reserve_time.map(|hours| ("reserve.time".to_owned(), hours.to_owned()));
        let topic = set.topics.get_mut("t").unwrap();
        topic.attributes.extend(attribute);
        Contents {
            has_bucket: true,
            ..set
        }
    }

    #[test]
    fn different_retentions_in_a_bucket_are_a_warning_that_lengthens_the_shorter_one() {
        let warnings = |a, b| {
            let mut findings = judge("C", &[a, b]);
            findings.retain(Finding::is_wrong);
            render(&findings)
        };
        assert_eq!(
            warnings(with_bucket("a", "72", None), with_bucket("b", "720", None)),
            "WARN  the sets have different retentions: a keeps messages for 72 hours, and b for 720 hours. To keep them as long: \
             mqadmin updateBrokerConfig -b a -k tieredStoreFileReservedTime -v 720\n"
        );
        assert_eq!(
            warnings(
                with_bucket("a", "72", Some("720")),
                with_bucket("b", "72", Some("-1"))
            ),
            "WARN  the sets have different retentions: b keeps the topic t for 72 hours, and a for 720 hours. To keep them as long: \
             mqadmin updateTopic -b b -t t -a +reserve.time=720\n"
        );
        let for_ever = warnings(with_bucket("a", "-1", None), with_bucket("b", "720", None));
        assert!(for_ever.contains("b keeps messages for 720 hours, and a for ever"));
        // The bucket keeps messages for `fileReservedTime` at least.
        let equal = warnings(
            with_bucket("a", "1", Some("72")),
            with_bucket("b", "72", None),
        );
        assert_eq!(equal, "");
        let without = Contents {
            has_bucket: false,
            ..with_bucket("b", "72", None)
        };
        assert_eq!(warnings(with_bucket("a", "720", Some("9")), without), "");
    }

    #[test]
    fn differences_that_may_be_intended_are_no_warning() {
        let mut fewer_queues = set("c", &["t"], Some(72));
        fewer_queues
            .topics
            .values_mut()
            .for_each(|topic| topic.write_queue_nums = 1);
        fewer_queues.groups.insert("g".into(), Default::default());
        let of_all = || set("a", &["t"], Some(720));
        let clusters = [
            vec![of_all(), set("b", &[], None)],
            vec![of_all(), set("b", &[], None), set("c", &[], None)],
            vec![
                of_all(),
                set("b", &["t"], Some(720)),
                set("c", &["own"], Some(1)),
            ],
            vec![of_all(), set("b", &["t"], Some(720)), fewer_queues],
        ];
        let reports = clusters.map(|sets| render(&judge("C", &sets)));
        for (report, expected) in [
            (0, "b lacks 1 topic (t) of other sets"),
            (0, "mqadmin updateTopic -b b -t t -r 16 -w 16\n"),
            (1, "-b a -k fileReservedTime -v 72\n"),
            (2, "a lacks 1 topic (own)"),
            (3, "mqadmin updateSubGroup -b a -g g\n"),
            (3, "different settings for 1 topic (t)"),
        ] {
            assert!(reports[report].contains(expected), "{}", reports[report]);
        }
        assert!(!reports.concat().contains("WARN"), "{reports:?}");
    }
}
