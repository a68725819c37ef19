//! Copies to a new broker set from those that exist: settings, users, policies, consumer groups, consume modes and
//! topics.
//!
//! Topics come last. Clients use the set as soon as it has their topic, and then need the rest.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_client::Admin;
use raftmq_client::admin::changes::{consumer_groups, most_common};
use raftmq_client::admin::removal;
use raftmq_client::admin::shell::quoted;
use raftmq_remoting::body::{SetMessageRequestModeRequestBody, TopicConfig};
use raftmq_remoting::names::{
    SYSTEM_TOPIC_PREFIX, SYSTEM_TOPICS, is_client_group, is_dlq_topic, is_retry_topic,
    is_system_group,
};
use raftmq_remoting::response_code;

use super::set_settings;
use crate::brokers;
use crate::command::access::tables;
use crate::output;
use crate::sets::{self, BrokerSet, told};
use crate::words::counted;

/// Topics by name.
type Topics = BTreeMap<String, TopicConfig>;

/// Fills the set `name`, whose leader is at `to`.
///
/// # Errors
/// Another set does not answer, or the new one refuses something.
pub async fn run(admin: &Admin, cluster: &str, name: &str, to: &str) -> anyhow::Result<()> {
    let mut others = sets::of_cluster(&brokers::cluster_info(admin).await?, Some(cluster))?;
    others.retain(|set| set.name != name);
    if others.is_empty() {
        return output::print(&format!(
            "{cluster} has no other set: {name} has no topics\n"
        ));
    }
    for record in removal::removed_sets(admin, &others).await.values() {
        brokers::complete(
            &removal::record(admin, &[BrokerSet::alone(to)], record)
                .await
                .failed,
        )?;
    }
    copy_settings(admin, &others, name, to).await?;
    copy_access(admin, &others, name, to).await?;
    copy_groups(admin, &others, to).await?;
    copy_consume_modes(admin, &others, to).await?;

    let asked = brokers::ask_each(&others, async |addr| admin.topics_at(addr).await).await;
    asked.complete()?;
    let mut present = BTreeSet::from_iter(admin.topics_at(to).await?.into_keys());
    // A new leader may not have created its system topics yet.
    present.extend(admin.system_topics_at(to).await?);
    let topics = asked.found.into_iter().map(|answer| answer.found).collect();
    let names: BTreeSet<_> = others.iter().map(|set| &set.name[..]).collect();
    let (ordered, rest): (Vec<_>, Vec<_>) = on_all(topics)
        .into_values()
        .filter(|topic| is_of_users(topic, &names) && !present.contains(&topic.topic_name))
        .partition(keeps_order);
    let (with_window, free): (Vec<_>, Vec<_>) = rest
        .into_iter()
        .partition(|topic| loses_selector_order(topic, others.len()));
    let mut refused = Vec::new();
    for topic in &free {
        let (groups, failures) = consumer_groups(admin, &others, &topic.topic_name).await;
        brokers::complete(&failures)?;
        match admin.create_consumed_topic_at(to, topic, &groups).await {
            Ok(()) => {}
            Err(e) if e.code() == Some(response_code::ILLEGAL_OPERATION) => {
                refused.push(topic.topic_name.as_str());
            }
            Err(e) => anyhow::bail!("{}: {}", topic.topic_name, told(&e)),
        }
    }
    output::print(&format!(
        "{name} has {} of the other sets\n{}{}{}",
        counted(free.len() - refused.len(), "topic"),
        about_ordered(&ordered, name, to),
        about_windows(&with_window, name, to),
        about_refused(&refused, name)
    ))
}

/// Gives the set the run-time settings that most other sets have, unless it has changed them itself.
async fn copy_settings(
    admin: &Admin,
    others: &[BrokerSet],
    name: &str,
    to: &str,
) -> anyhow::Result<()> {
    let asked = brokers::ask_each(others, async |addr| set_settings::at(admin, addr).await).await;
    asked.complete()?;
    let sets: Vec<_> = asked.found.iter().flat_map(|set| &set.found).collect();
    let present = set_settings::at(admin, to).await?.unwrap_or_default();
    for usual in set_settings::usual(&sets) {
        let (key, value) = (usual.key, usual.value);
        if usual.changed == 0 || present.get(key).is_some_and(|own| own.is_changed) {
            continue;
        }
        if 2 * usual.sets <= sets.len() {
            let command = set_settings::command(name, key, value);
            output::print(&format!(
                "{key} is not copied, because the other sets differ. To choose a value: {command}\n"
            ))?;
            continue;
        }
        match admin.update_broker_config(to, &[(key, value)]).await {
            Ok(()) => output::print(&format!("{name} has {key}={value}\n"))?,
            // For example, it needs more replicas than this set has.
            Err(e) if e.code() == Some(response_code::INVALID_PARAMETER) => {
                output::print(&format!("{key}={value} is not copied: {}\n", told(&e)))?;
            }
            Err(e) => anyhow::bail!("{key}={value}: {}", told(&e)),
        }
    }
    Ok(())
}

/// Gives the set the users and policies that at least half of the other sets have. A user of fewer sets may be left from an incomplete deletion.
async fn copy_access(
    admin: &Admin,
    others: &[BrokerSet],
    name: &str,
    to: &str,
) -> anyhow::Result<()> {
    let mut responses = brokers::ask_each(others, async |addr| tables::at(admin, addr).await).await;
    // RocketMQ's brokers without ACL 2.0 respond with these codes.
    let no_users = [
        response_code::REQUEST_CODE_NOT_SUPPORTED,
        response_code::SYSTEM_ERROR,
    ]
    .map(Some);
    if !responses.found.is_empty() {
        responses
            .failures
            .retain(|(_, error)| !no_users.contains(&error.code()));
    }
    responses.complete()?;
    let (sets, present) = (&responses.found, tables::at(admin, to).await?.users);
    let config = admin.broker_config(to).await?;
    let authenticates = config
        .get("authenticationEnabled")
        .is_some_and(|on| on == "true");
    for user in BTreeSet::from_iter(sets.iter().flat_map(|set| set.found.users.keys())) {
        let versions = Vec::from_iter(
            sets.iter()
                .map(|set| (set.found.users.get(user), set.found.policies.get(user))),
        );
        let having = versions.iter().filter(|(info, _)| info.is_some());
        let is_usual = 2 * having.clone().count() >= sets.len();
        let Some(usual @ (Some(info), policies)) = most_common(having).filter(|_| is_usual) else {
            eprintln!("mqadmin: the user {user} is not copied, because most sets lack it");
            continue;
        };
        let from = sets[versions.iter().position(|one| one == usual).unwrap_or(0)].addr;
        match (&info.password, present.contains_key(user)) {
            // Clients would be refused as soon as the set has their topics.
            (None, _) if authenticates => anyhow::bail!(
                "{from} returns the password of {user} to super users only: repeat the command as one"
            ),
            (None, false) => {
                eprintln!(
                    "mqadmin: the user {user} is not copied, because brokers return no password while authentication is off. Before you turn \
                     it on, run `mqadmin createUser -b {name} -u {user} -p PASSWORD`, and repeat this command for the policies"
                );
                continue;
            }
            (_, true) => admin.update_user_at(to, info).await?,
            (_, false) => admin.create_user_at(to, info).await?,
        }
        output::print(&format!(
            "copy user of {user} from {from} to {to} success.\n"
        ))?;
        if let Some(policies) = policies {
            admin.put_policies_at(to, policies).await?;
            output::print(&format!(
                "copy acl of User:{user} from {from} to {to} success.\n"
            ))?;
        }
    }
    Ok(())
}

/// Gives the set every consume mode that another set has and it has not.
async fn copy_consume_modes(admin: &Admin, others: &[BrokerSet], to: &str) -> anyhow::Result<()> {
    let ask = async |addr: &str| match admin.consume_modes_at(addr).await {
        // RocketMQ 4 has no modes.
        Err(e) if e.code() == Some(response_code::REQUEST_CODE_NOT_SUPPORTED) => Ok(Vec::new()),
        modes => modes,
    };
    let asked = brokers::ask_each(others, &ask).await;
    asked.complete()?;
    let key =
        |mode: &SetMessageRequestModeRequestBody| (mode.consumer_group.clone(), mode.topic.clone());
    let mut present: BTreeSet<_> = ask(to).await?.iter().map(key).collect();
    let mut versions: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for mode in asked.found.iter().flat_map(|answer| &answer.found) {
        versions.entry(key(mode)).or_default().push(mode);
    }
    for mode in versions.into_values().filter_map(most_common) {
        if present.insert(key(mode)) {
            let set = admin.set_consume_mode_at(to, mode).await;
            set.map_err(|e| anyhow::anyhow!("{}: {}", mode.consumer_group, told(&e)))?;
        }
    }
    Ok(())
}

/// Gives the set every consumer group that another set has and it has not.
async fn copy_groups(admin: &Admin, others: &[BrokerSet], to: &str) -> anyhow::Result<()> {
    let asked = brokers::ask_each(others, async |addr| admin.groups_at(addr).await).await;
    asked.complete()?;
    let present = admin.groups_at(to).await?;
    for (name, group) in usual(&Vec::from_iter(
        asked.found.into_iter().map(|answer| answer.found),
    )) {
        if is_system_group(&name) || is_client_group(&name) || present.contains_key(&name) {
            continue;
        }
        let made = admin.create_group_at(to, &group).await;
        made.map_err(|e| anyhow::anyhow!("{name}: {}", told(&e)))?;
    }
    Ok(())
}

/// Every topic or group of these sets, with its most common settings.
fn usual<T: Clone + PartialEq>(sets: &[BTreeMap<String, T>]) -> BTreeMap<String, T> {
    let names = BTreeSet::from_iter(sets.iter().flat_map(BTreeMap::keys));
    let with_settings = |name: &String| {
        Some((
            name.clone(),
            most_common(sets.iter().filter_map(|set| set.get(name)))?.clone(),
        ))
    };
    names.into_iter().filter_map(with_settings).collect()
}

/// The topics that every set has, with their most common settings.
fn on_all(sets: Vec<Topics>) -> Topics {
    let mut all = usual(&sets);
    all.retain(|name, _| sets.iter().all(|topics| topics.contains_key(name)));
    all
}

/// Brokers make all other topics by themselves, also one with the name of their set.
pub fn is_of_users(topic: &TopicConfig, sets: &BTreeSet<&str>) -> bool {
    let name = &topic.topic_name[..];
    !is_retry_topic(name)
        && !is_dlq_topic(name)
        && !SYSTEM_TOPICS.contains(&name)
        && !name.starts_with(SYSTEM_TOPIC_PREFIX)
        && !sets.contains(name)
}

/// Whether a further queue would mix up the order of messages.
pub fn keeps_order(topic: &TopicConfig) -> bool {
    let kind = topic.attributes.get("message.type");
    topic.order || kind.is_some_and(|kind| kind == "FIFO" || kind == "MIXED")
}

/// Whether one more set ends the order of queue selectors on a topic of so many `sets`. From the second set on, the id of a
/// message chooses its queue.
pub fn loses_selector_order(topic: &TopicConfig, sets: usize) -> bool {
    sets == 1 && topic.has_home_sets()
}

fn about_refused(topics: &[&str], name: &str) -> String {
    if topics.is_empty() {
        return String::new();
    }
    format!(
        "Not on {name}, because it cannot share duplicate.window with sets that run in other processes: {}\n",
        topics.join(", ")
    )
}

fn about_windows(topics: &[TopicConfig], name: &str, addr: &str) -> String {
    let Some(first) = topics.first() else {
        return String::new();
    };
    let names: Vec<_> = topics.iter().map(|t| &t.topic_name[..]).collect();
    format!(
        "Not on {name}, because with duplicate.window queue selectors keep their order only on a single set: {}\n\
         To spread one whose producers need no order: {}\n",
        names.join(", "),
        create_command(addr, first)
    )
}

fn about_ordered(topics: &[TopicConfig], name: &str, addr: &str) -> String {
    let Some(first) = topics.first() else {
        return String::new();
    };
    let names: Vec<_> = topics.iter().map(|t| &t.topic_name[..]).collect();
    format!(
        "Not on {name}, because their messages have an order: {}\n\
         To spread one: {}\n\
         At that moment the order is not kept: messages of one key go to another queue, while older ones wait in the old \
         one.\n",
        names.join(", "),
        create_command(addr, first)
    )
}

/// The command that creates a topic like this one at a broker or set.
pub fn create_command(place: &str, topic: &TopicConfig) -> String {
    let mut command = format!(
        "mqadmin updateTopic -b {place} -t {} -r {} -w {}",
        quoted(&topic.topic_name),
        topic.read_queue_nums,
        topic.write_queue_nums
    );
    if topic.perm != TopicConfig::default().perm {
        command.push_str(&format!(" -p {}", topic.perm));
    }
    if topic.order {
        command.push_str(" -o true");
    }
    let attributes = topic.attributes.iter();
    let attributes: Vec<_> = attributes.map(|(k, v)| format!("+{k}={v}")).collect();
    if !attributes.is_empty() {
        command.push_str(&format!(" -a {}", quoted(&attributes.join(","))));
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(name: &str) -> TopicConfig {
        TopicConfig {
            topic_name: name.into(),
            ..Default::default()
        }
    }

    #[test]
    fn only_topics_of_all_sets_are_taken() {
        let set = |names: &[&str]| -> Topics {
            let topics = names.iter().map(|name| ((*name).to_owned(), topic(name)));
            topics.collect()
        };
        let names = |sets| on_all(sets).into_keys().collect::<Vec<_>>().join(" ");
        assert_eq!(names(vec![set(&["a", "b"]), set(&["b", "c"])]), "b");
        assert_eq!(names(vec![set(&["a", "b"])]), "a b");
        assert_eq!(names(vec![]), "");
    }

    #[test]
    fn topics_of_brokers_and_groups_are_left_out() {
        let sets = BTreeSet::from(["broker-a"]);
        let taken = |name| is_of_users(&topic(name), &sets);
        assert!(taken("orders"));
        for own in [
            "%RETRY%g",
            "%DLQ%g",
            "TBW102",
            "rmq_sys_REVIVE_LOG_C",
            "broker-a",
        ] {
            assert!(!taken(own), "{own}");
        }
    }

    #[test]
    fn ordered_topics_stay_and_are_named() {
        let mut fifo = topic("payments");
        fifo.attributes.insert("message.type".into(), "FIFO".into());
        let mut ordered = topic("orders");
        ordered.order = true;
        assert!(keeps_order(&fifo) && keeps_order(&ordered) && !keeps_order(&topic("logs")));
        let told = about_ordered(&[fifo, ordered], "broker-d", "h:1");
        assert!(
            told.starts_with(
                "Not on broker-d, because their messages have an order: payments, orders\n\
                 To spread one: mqadmin updateTopic -b h:1 -t payments -r 16 -w 16 -a +message.type=FIFO\n"
            ),
            "{told}"
        );
        assert_eq!(about_ordered(&[], "broker-d", "h:1"), "");
    }
}
