//! The part of `removeSet` that can be undone: it stops the sends to a set, and counts the messages that still need it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use raftmq_client::Admin;
use raftmq_client::admin::changes::{self, consumer_groups};
use raftmq_remoting::body::{Backlog, BacklogKind, TopicConfig};
use raftmq_remoting::message::perm;

use super::fill_set::{create_command, is_of_users, keeps_order};
use super::set_settings;
use crate::progress::{self, Found};
use crate::sets::{self, BrokerSet};
use crate::{brokers, output, table};

const PERMISSION: &str = "brokerPermission";
const REFUSE_SENDS: &str = "refuseSendsWhenReadOnly";
/// A read-only set still accepts the sends of producers with an old route, but for less than this time.
const OLD_ROUTES: Duration = Duration::from_secs(90);

/// A set that has a leader, and the other sets of its cluster.
pub struct Drain<'a> {
    pub admin: &'a Admin,
    pub set: &'a BrokerSet,
    pub others: &'a [BrokerSet],
    pub cluster: &'a str,
    pub accepts_loss: bool,
}

impl Drain<'_> {
    async fn topics(&self) -> anyhow::Result<Vec<TopicConfig>> {
        let read = async |addr: &str| {
            tokio::try_join!(
                self.admin.topics_at(addr),
                self.admin.system_topics_at(addr)
            )
        };
        let (_, (topics, system)) = sets::reach(&self.set.addrs, read).await?;
        let own = BTreeSet::from([self.set.name.as_str()]);
        let topics = topics.into_values();
        Ok(topics
            .filter(|topic| is_of_users(topic, &own) && !system.contains(&topic.topic_name))
            .collect())
    }

    /// # Errors
    /// The other sets cannot take over the sends, or would break their order.
    pub async fn check_topics(&self) -> anyhow::Result<()> {
        let (admin, name, topics) = (self.admin, &self.set.name, self.topics().await?);
        let names = |topics: &[&TopicConfig]| {
            Vec::from_iter(topics.iter().map(|topic| topic.topic_name.as_str())).join(", ")
        };
        let has_keys = |topic: &&TopicConfig| {
            keeps_order(topic) && (perm::is_writable(topic.perm) || topic.write_queue_nums > 0)
        };
        let ordered = Vec::from_iter(topics.iter().filter(has_keys));
        if !ordered.is_empty() {
            bail!(
                "{name} has an ordered topic, whose keys would move while their older messages wait: {}\n{}",
                names(&ordered),
                self.ordered_steps()
            );
        }
        let read =
            async |addr: &str| tokio::try_join!(admin.broker_config(addr), admin.topics_at(addr));
        let mut open = brokers::ask_each(self.others, read).await;
        open.complete()?;
        let is_writable = |value: &String| value.parse().is_ok_and(perm::is_writable);
        open.found
            .retain(|one| one.found.0.get(PERMISSION).is_some_and(is_writable));
        let first = open
            .found
            .first()
            .with_context(|| format!("no other set of {} accepts sends", self.cluster))?;
        let takes_sends =
            |topic: &TopicConfig| perm::is_writable(topic.perm) && topic.write_queue_nums > 0;
        let only_here = Vec::from_iter(topics.iter().filter(|topic| {
            let mut copies = open
                .found
                .iter()
                .filter_map(|one| one.found.1.get(&topic.topic_name));
            !copies.any(|copy| takes_sends(copy) || !takes_sends(topic))
        }));
        if let Some(topic) = only_here.first() {
            let problem = format!("only {name} serves these topics: {}", names(&only_here));
            // An ordered topic is closed here by now, and its copy must not be.
            let mut copy = TopicConfig::clone(topic);
            if copy.write_queue_nums == 0 {
                (copy.write_queue_nums, copy.perm) =
                    (copy.read_queue_nums, copy.perm | perm::WRITE);
            }
            let command = create_command(&first.set.name, &copy);
            ensure!(
                self.accepts_loss,
                "{problem}\nDelete them, add --accept-data-loss, or create each in another set: {command}"
            );
            eprintln!("mqadmin: {problem}");
        }
        Ok(())
    }

    fn ordered_steps(&self) -> String {
        let (name, cluster) = (&self.set.name, self.cluster);
        [
            "These steps keep the order of a topic. Its sends are refused from step 2 to step 5:".to_owned(),
            "  1. For each set that has it: mqadmin updateTopic -b SET -t TOPIC -o true".to_owned(),
            format!("  2. mqadmin updateTopicPerm -c {cluster} -t TOPIC -p 4"),
            "  3. Wait until mqadmin consumerProgress shows no lag for its groups.".to_owned(),
            format!("  4. mqadmin updateTopic -b {name} -t TOPIC -w 0"),
            "  5. After 30 s, for each other set that has it: mqadmin updateTopic -b SET -t TOPIC -p 6".to_owned(),
        ]
        .join("\n")
    }

    /// The commands that open the set again.
    fn undo(&self) -> String {
        [(PERMISSION, "6"), (REFUSE_SENDS, "false")]
            .map(|(key, value)| set_settings::command(&self.set.name, key, value))
            .join(" && ")
    }

    pub async fn stop_sends(&self) -> anyhow::Result<()> {
        let set = std::slice::from_ref(self.set);
        let responses = changes::update_settings(
            self.admin,
            set,
            &[(PERMISSION, "4"), (REFUSE_SENDS, "true")],
        )?
        .await;
        brokers::complete(&responses.failed)?;
        output::print(&format!(
            "{} is read-only. To undo that: {}\n",
            self.set.name,
            self.undo()
        ))
    }

    /// Waits until every replica would refuse a send, because any of them may become the leader.
    pub async fn wait_for_producers(&self) -> anyhow::Result<()> {
        let refuses = async || {
            for addr in &self.set.addrs {
                if self.admin.removal_state_at(addr).await?.takes_sends {
                    return Ok(Found::Missing(
                        "producers with an old route may still send".to_owned(),
                    ));
                }
            }
            Ok(Found::Done(()))
        };
        progress::until(OLD_ROUTES, refuses).await
    }

    /// The groups that consume each of the set's topics in the other sets.
    async fn other_consumers(&self) -> anyhow::Result<BTreeMap<String, BTreeSet<String>>> {
        let known =
            brokers::ask_each(self.others, async |addr| self.admin.groups_at(addr).await).await;
        known.complete()?;
        let exists = |group: &String| known.found.iter().any(|one| one.found.contains_key(group));
        let mut consumers = BTreeMap::new();
        for topic in self.topics().await? {
            let (groups, failures) =
                consumer_groups(self.admin, self.others, &topic.topic_name).await;
            brokers::complete(&failures)?;
            consumers.insert(
                topic.topic_name,
                groups.into_iter().filter(exists).collect(),
            );
        }
        Ok(consumers)
    }

    /// Prints the messages that wait, if there are any.
    ///
    /// # Errors
    /// There are some, and their loss is not accepted.
    pub async fn check_backlog(&self) -> anyhow::Result<()> {
        let consumers = self.other_consumers().await?;
        let count = async |addr: &str| self.admin.backlog_at(addr, &consumers).await;
        let (_, mut rows) = sets::reach(&self.set.addrs, &count).await?;
        if rows.is_empty() {
            // A message that was sent back during the count has left its queue, and is a timer now.
            (_, rows) = sets::reach(&self.set.addrs, &count).await?;
        }
        if rows.is_empty() {
            return Ok(());
        }
        output::show(&rows, |rows| render(rows))?;
        ensure!(
            self.accepts_loss,
            "this backlog still waits in {}. Repeat the command when it is gone, or add --accept-data-loss",
            self.set.name
        );
        Ok(())
    }
}

fn render(rows: &[Backlog]) -> String {
    let cells = Vec::from_iter(rows.iter().map(|row| {
        let [topic, group] =
            [&row.topic, &row.group].map(|name| name.as_deref().unwrap_or("-").to_owned());
        [row.kind.to_string(), topic, group, row.messages.to_string()]
    }));
    let mut text = table::render(["#Waiting", "#Topic", "#Group", "#Messages"], &cells);
    for (kind, note) in [
        (
            BacklogKind::Unread,
            "No group has an offset for unread messages. Broadcasting consumers may have read them.\n",
        ),
        (
            BacklogKind::DeadLetters,
            "Dead letters count until a group consumes their topic, or that topic is deleted.\n",
        ),
    ] {
        text.extend(rows.iter().any(|row| row.kind == kind).then_some(note));
    }
    text
}
