//! `updateSubGroup`: creates a consumer group, or changes some settings of an existing one. A set that lacks the group starts from
//! its settings in the other sets.

use std::collections::BTreeMap;

use raftmq_client::Admin;
use raftmq_client::admin::changes::{self, Change};
pub use raftmq_client::admin::{BROADCAST, broadcasts};
use raftmq_remoting::body::{GroupRetryPolicy, SubscriptionGroupConfig};

use super::config::described;
use crate::brokers::{self, Brokers};
use crate::sets::{self, BrokerSet};
use crate::words::counted;
use crate::{lag, output};

/// The attributes of a group.
const ATTRIBUTES: [&str; 3] = ["priority.factor", BROADCAST.0, "broadcast.expiry"];

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    brokers: Brokers,
    #[arg(short = 'g', long = "groupName", value_name = "GROUP")]
    group: String,
    /// Whether the group may consume
    #[arg(short = 's', long = "consumeEnable", value_name = "true|false")]
    consume: Option<bool>,
    /// Has no effect, as in RocketMQ. To start with the oldest message, use resetOffsetByTime -s 0
    #[arg(short = 'm', long = "consumeFromMinEnable", value_name = "true|false")]
    from_min: Option<bool>,
    /// Whether broadcasting is allowed
    #[arg(
        short = 'd',
        long = "consumeBroadcastEnable",
        value_name = "true|false"
    )]
    broadcast: Option<bool>,
    /// Whether the group consumes in FIFO order
    #[arg(short = 'o', long = "consumeMessageOrderly", value_name = "true|false")]
    orderly: Option<bool>,
    /// Number of queues of the group's retry topic. With 0, a message that a consumer sends back is dropped: it gets no
    /// retry and no dead letter, as in RocketMQ
    #[arg(short = 'q', long = "retryQueueNums", value_name = "N")]
    retry_queues: Option<i32>,
    /// Retries after the first attempt, before a message goes to the dead letter queue
    #[arg(short = 'r', long = "retryMaxTimes", value_name = "N")]
    retry_times: Option<i32>,
    /// Retry backoff, as JSON: {"type":"CUSTOMIZED","customizedRetryPolicy":{"next":[1000,5000]}} or
    /// {"type":"EXPONENTIAL","exponentialRetryPolicy":{"initial":5000,"max":7200000,"multiplier":2}}
    #[arg(short = 'p', long = "groupRetryPolicy", value_name = "JSON", value_parser = retry_policy)]
    retry_policy: Option<GroupRetryPolicy>,
    /// Id of the broker to consume from
    #[arg(short = 'i', long = "brokerId", value_name = "ID")]
    broker_id: Option<i64>,
    /// Id of the broker for consumers with a large lag
    #[arg(short = 'w', long = "whichBrokerWhenConsumeSlowly", value_name = "ID")]
    broker_when_slow: Option<i64>,
    /// Whether consumers are notified when others join or leave
    #[arg(
        short = 'a',
        long = "notifyConsumerIdsChanged",
        value_name = "true|false"
    )]
    notify: Option<bool>,
    /// Attributes: +name=value sets one, -name deletes one; several with commas
    #[arg(long, value_name = "CHANGES", allow_hyphen_values = true, value_parser = attributes)]
    attributes: Option<Attributes>,
}

/// By name, with the sign before it.
type Attributes = BTreeMap<String, String>;

fn retry_policy(text: &str) -> Result<GroupRetryPolicy, String> {
    serde_json::from_str(text).map_err(|e| e.to_string())
}

fn attributes(text: &str) -> Result<Attributes, String> {
    let change = |change: &str| match (change.trim().split_once('='), change.trim()) {
        (Some((name, value)), _) if name.starts_with('+') => {
            Ok((name.to_owned(), value.to_owned()))
        }
        (None, name) if name.starts_with('-') => Ok((name.to_owned(), String::new())),
        _ => Err(format!("{change:?} is neither +name=value nor -name")),
    };
    text.split(',').map(change).collect()
}

/// # Errors
/// A set refuses or cannot be reached; the others have the group.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let sets = args.brokers.sets(admin).await?;
    let known = brokers::ask_each(&sets, async |addr| admin.groups_at(addr).await).await;
    let mut present = Vec::from_iter(
        known
            .found
            .iter()
            .filter_map(|one| one.found.get(&args.group).cloned()),
    );
    if let ([set], [], None) = (&sets[..], &present[..], args.brokers.cluster()) {
        present = in_other_sets(admin, set, &args.group).await;
    }
    let usual = changes::most_common(&present);
    let mut changes = Vec::from_iter(known.found.iter().map(|one| {
        let before = one.found.get(&args.group).cloned();
        let mut after = args.change(before.clone().or_else(|| usual.cloned()));
        // A new group has no attribute that a change could delete.
        for (name, value) in usual
            .iter()
            .filter(|_| before.is_none())
            .flat_map(|usual| &usual.attributes)
        {
            if after.attributes.remove(&format!("-{name}")).is_none() {
                after
                    .attributes
                    .entry(format!("+{name}"))
                    .or_insert_with(|| value.clone());
            }
        }
        // A broker refuses to delete an absent attribute, so the command could not be repeated.
        for name in ATTRIBUTES {
            if !(before.as_ref()).is_some_and(|old| old.attributes.contains_key(name)) {
                after.attributes.remove(&format!("-{name}"));
            }
        }
        Change {
            set: one.set.clone(),
            before,
            after,
        }
    }));
    warn_of_backlog(admin, &changes).await;
    let responses = changes::put_group(admin, &changes).await;
    brokers::print_accepted(&responses, |addr| {
        format!("create subscription group to {addr} success.")
    })?;
    changes.retain(|change| {
        responses
            .accepted
            .iter()
            .any(|one| one.name == change.set.name)
    });
    output::print_different(changes.iter().map(|change| described(&change.after)))?;
    brokers::complete(&[known.failures, responses.failed].concat())
}

/// Warns if a group with a lag begins to broadcast, because later members start at the end.
async fn warn_of_backlog(admin: &Admin, changes: &[Change<SubscriptionGroupConfig>]) {
    let (key, mut backlog) = (format!("+{}", BROADCAST.0), 0i64);
    for Change { set, before, after } in changes {
        if before.as_ref().is_some_and(|before| !broadcasts(before))
            && after
                .attributes
                .get(&key)
                .is_some_and(|mode| mode == BROADCAST.1)
        {
            let query =
                async |addr: &str| admin.consume_stats_at(addr, &after.group_name, None).await;
            let stats = sets::reach(&set.addrs, query).await;
            backlog = backlog.saturating_add(stats.map_or(0, |(_, stats)| lag::of_queues(&stats)));
        }
    }
    if let Some(change) = changes.first().filter(|_| backlog > 0) {
        eprintln!(
            "mqadmin: only consumers that run or start within a minute get the {} that {} has not consumed, and none gets its pending retries",
            counted(backlog, "message"),
            change.after.group_name
        );
    }
}

/// The group's settings in the other sets of a set's cluster, as far as they respond. `-b ADDR` works without a name server.
async fn in_other_sets(
    admin: &Admin,
    own: &BrokerSet,
    group: &str,
) -> Vec<SubscriptionGroupConfig> {
    let all = admin
        .cluster_info()
        .await
        .unwrap_or_default()
        .broker_addr_table
        .into_values();
    let (own, mut others): (Vec<_>, Vec<_>) = all.partition(|set| {
        set.broker_addrs
            .values()
            .any(|addr| own.addrs.contains(addr))
    });
    others.retain(|set| own.iter().any(|own| own.cluster == set.cluster));
    let others = Vec::from_iter(others.into_iter().map(BrokerSet::from));
    let known = brokers::ask_each(&others, async |addr| admin.groups_at(addr).await).await;
    known
        .found
        .into_iter()
        .filter_map(|mut one| one.found.remove(group))
        .collect()
}

impl Args {
    fn change(&self, known: Option<SubscriptionGroupConfig>) -> SubscriptionGroupConfig {
        let mut config = known.unwrap_or_else(|| SubscriptionGroupConfig {
            group_name: self.group.clone(),
            // As RocketMQ's tool creates them; other groups may do both.
            consume_broadcast_enable: false,
            consume_from_min_enable: false,
            ..SubscriptionGroupConfig::default()
        });
        set(&mut config.consume_enable, self.consume);
        set(&mut config.consume_from_min_enable, self.from_min);
        set(&mut config.consume_broadcast_enable, self.broadcast);
        set(&mut config.consume_message_orderly, self.orderly);
        set(&mut config.retry_queue_nums, self.retry_queues);
        set(&mut config.retry_max_times, self.retry_times);
        set(&mut config.group_retry_policy, self.retry_policy.clone());
        set(&mut config.broker_id, self.broker_id);
        set(
            &mut config.which_broker_when_consume_slowly,
            self.broker_when_slow,
        );
        set(&mut config.notify_consumer_ids_changed_enable, self.notify);
        // The request has only the changed attributes.
        config.attributes = self.attributes.clone().unwrap_or_default();
        config
    }
}

fn set<T>(field: &mut T, wanted: Option<T>) {
    if let Some(wanted) = wanted {
        *field = wanted;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_set_and_deleted() {
        let read = attributes("+a=b, -c").unwrap();
        let read: Vec<_> = read.iter().map(|(k, v)| (&k[..], &v[..])).collect();
        assert_eq!(read, [("+a", "b"), ("-c", "")]);
        for wrong in ["", "a=b", "+a", "-a=b", "+a=b,,"] {
            assert!(attributes(wrong).is_err(), "{wrong}");
        }
    }
}
