//! The topics and groups of a load. An existing one may belong to an application, so it changes only on request. More
//! masters are a change too: they move ordered keys to other queues.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{DUPLICATE_WINDOW, SubscriptionGroupConfig, TopicConfig};
use raftmq_testbed::TestbedError;

/// Requests in flight.
const AT_ONCE: usize = 16;

/// These options decide how a load tool creates or updates its topics.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct TopicOptions {
    /// Queues of a new topic on each master.
    pub queues: i32,
    /// An existing topic gets these queues too, on every master.
    pub update: bool,
    /// The attribute `duplicate.window` in seconds, also for an existing topic.
    pub duplicate_window: Option<u32>,
}

/// The addresses of the masters of all clusters.
///
/// # Errors
/// There is none.
pub async fn masters(admin: &Admin) -> Result<Vec<String>, TestbedError> {
    let sets = admin.cluster_info().await?.broker_addr_table.into_values();
    let masters = Vec::from_iter(sets.filter_map(|mut set| set.broker_addrs.remove(&0)));
    match masters.is_empty() {
        true => Err(TestbedError::Failed(
            "no broker is registered as a master".to_owned(),
        )),
        false => Ok(masters),
    }
}

/// Creates the topics that no master has. Returns a note for the user if an existing one differs from the options.
///
/// # Errors
/// A server refuses, or does not respond.
pub async fn topics(
    admin: &Admin,
    names: &[String],
    options: TopicOptions,
) -> Result<Option<String>, TestbedError> {
    let masters = masters(admin).await?;
    let routes = stream::iter(names).map(async |name| match admin.topic_route(name).await {
        Err(ClientError::NoRoute { .. }) => Ok((name, Vec::new())),
        route => route.map(|route| (name, route.queue_datas)),
    });
    let mut routes: Vec<_> = routes.buffered(AT_ONCE).try_collect().await?;
    let differing = routes.iter().find(|(_, sets)| {
        (1..masters.len()).contains(&sets.len())
            || sets
                .iter()
                .any(|set| set.write_queue_nums != options.queues)
    });
    let note = differing.filter(|_| !options.update).map(|(name, _)| {
        let queues = options.queues;
        format!("the topic {name} exists and keeps its queues; --update-topic would give it {queues} on every master")
    });
    let changes_existing = options.update || options.duplicate_window.is_some();
    routes.retain(|(_, sets)| sets.is_empty() || changes_existing);
    // So a load on existing topics needs no administrator.
    if routes.is_empty() {
        return Ok(note);
    }
    // A name server may not know a topic yet. RocketMQ 4 has no request for a single one.
    let mut tables = BTreeMap::new();
    for addr in &masters {
        tables.insert(addr, admin.topics_at(addr).await?);
    }
    let mut requests = Vec::new();
    for (name, sets) in routes {
        let existing = tables.values().find_map(|table| table.get(name));
        let sets_queues = options.update || existing.is_none() && sets.is_empty();
        for (addr, table) in &tables {
            let mut config = match table.get(name) {
                // A broker keeps the attributes that a request omits, and refuses some that it repeats.
                Some(own) if changes_existing => TopicConfig {
                    attributes: BTreeMap::new(),
                    ..own.clone()
                },
                None if sets_queues => existing.cloned().unwrap_or_default(),
                _ => continue,
            };
            config.topic_name.clone_from(name);
            if sets_queues {
                (config.read_queue_nums, config.write_queue_nums) =
                    (options.queues, options.queues);
            }
            if let Some(seconds) = options.duplicate_window {
                config
                    .attributes
                    .insert(DUPLICATE_WINDOW.to_owned(), seconds.to_string());
            }
            requests.push(async move { admin.create_topic_at(addr, &config).await });
        }
    }
    stream::iter(requests)
        .buffered(AT_ONCE)
        .try_collect::<()>()
        .await?;
    Ok(note)
}

/// Creates a group that no master has. Returns whether the group has consumed the topic before.
///
/// # Errors
/// As [`topics`].
pub async fn group(admin: &Admin, name: &str, topic: &str) -> Result<bool, TestbedError> {
    let (masters, mut exists) = (masters(admin).await?, false);
    for addr in &masters {
        if admin.groups_at(addr).await?.contains_key(name) {
            exists = true;
            if admin.groups_of_topic_at(addr, topic).await?.contains(name) {
                return Ok(true);
            }
        }
    }
    if !exists {
        let config = SubscriptionGroupConfig {
            group_name: name.to_owned(),
            ..SubscriptionGroupConfig::default()
        };
        for addr in &masters {
            admin.create_group_at(addr, &config).await?;
        }
    }
    Ok(false)
}
