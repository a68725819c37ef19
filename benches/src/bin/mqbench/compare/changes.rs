//! Everything that a comparison changes in the cluster, and undoes: `ackQuorum` and one topic.
//!
//! A change is noted before it is requested, because a request that fails or is cancelled may still take effect.

use std::time::{Duration, Instant};

use raftmq_client::ClientError;
use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::{RemotingCommand, request_code, response_code};
use raftmq_testbed::TestbedError;
use tokio::time::sleep;

use super::cluster::{ACK_QUORUM, Cluster, PATIENCE, RETRY_PAUSE, Set, failed};
use super::level::Level;
use crate::{Args, topics};

/// A send of an interrupted load may arrive after the topic's deletion, and create it again.
const LATE_SENDS: Duration = Duration::from_millis(500);

pub struct Changes<'a> {
    args: &'a Args,
    cluster: &'a Cluster,
    has_topic: bool,
    /// The value of `ackQuorum` that may be in force, for each set that was changed.
    values: Vec<Option<Level>>,
}

/// The `ackQuorum` that a set needs for a level, if that is not its own. The leader's level needs only `WAIT=false`.
fn needed(set: &Set, level: Level) -> Option<Level> {
    (level != Level::Leader && level != set.level).then_some(level)
}

impl<'a> Changes<'a> {
    /// # Errors
    /// The topic exists. It may have somebody's messages, or belong to a comparison that runs. A change could not be undone.
    pub async fn new(args: &'a Args, cluster: &'a Cluster) -> Result<Self, TestbedError> {
        let mut with_slaves = cluster.sets.iter().filter(|set| set.has_slaves);
        let levels = &args.compare.levels;
        if let Some(set) = with_slaves.find(|set| levels.iter().any(|l| needed(set, *l).is_some()))
        {
            return Err(failed(format!(
                "{} has slaves, which could keep a changed ackQuorum. Its level is {}: give --levels only that one and leader",
                set.name,
                set.level.name()
            )));
        }
        let topic = &args.topic;
        match cluster.admin.topic_route(topic).await {
            Err(ClientError::NoRoute { .. }) => Ok(Self {
                args,
                cluster,
                has_topic: false,
                values: vec![None; cluster.sets.len()],
            }),
            Err(error) => Err(error.into()),
            Ok(_) => Err(failed(format!(
                "the topic {topic} exists, so another comparison may be running. If one was killed, run the \
                 commands that it printed: they undo its change of ackQuorum and delete its topic"
            ))),
        }
    }

    /// The effects on other clients, and the commands that undo all changes.
    pub fn announcement(&self) -> String {
        let (namesrv, mut effects, mut commands) = (&self.args.namesrv, String::new(), Vec::new());
        for set in &self.cluster.sets {
            let levels = self.args.compare.levels.iter();
            let levels = Vec::from_iter(levels.filter_map(|level| needed(set, *level)));
            for level in [Level::Majority, Level::All] {
                let effect = match level {
                    _ if !levels.contains(&level) => continue,
                    _ if level < set.level => {
                        "WEAKER than now: they get SEND_OK before every replica has their message"
                    }
                    Level::All => {
                        "they wait for every replica, and get SLAVE_NOT_AVAILABLE while one is late"
                    }
                    _ => "they wait for a majority of the replicas",
                };
                let (set, level) = (&set.name, level.name());
                effects += &format!("  {set}: ackQuorum={level}; {effect}\n");
            }
            if !levels.is_empty() {
                let (set, value) = (&set.name, &set.undo_value);
                commands.push(format!(
                    "mqadmin updateBrokerConfig -n '{namesrv}' -b {set} -k {ACK_QUORUM} -v '{value}'"
                ));
            }
        }
        let (cluster, topic) = (&self.cluster.name, &self.args.topic);
        commands.push(format!(
            "mqadmin deleteTopic -n '{namesrv}' -c {cluster} -t {topic}"
        ));
        if !effects.is_empty() {
            effects.insert_str(0, "For a part of the time this applies to all producers:\n");
        }
        format!(
            "{effects}Everything is put back at the end, also after Ctrl-C. If mqbench is killed, run:\n  {}",
            commands.join("\n  ")
        )
    }

    /// Creates the topic, and waits until its route has every set.
    ///
    /// # Errors
    /// A set refuses it, or does not register it.
    pub async fn create_topic(&mut self) -> Result<(), TestbedError> {
        let (admin, topic) = (&self.cluster.admin, &self.args.topic);
        let config = TopicConfig {
            topic_name: topic.clone(),
            read_queue_nums: self.args.queues,
            write_queue_nums: self.args.queues,
            ..TopicConfig::default()
        };
        self.check_route_deletion().await?;
        self.has_topic = true;
        admin.create_topic(&self.cluster.name, &config).await?;
        retry(async || {
            match topics::masters(admin, topic).await?.len() >= self.cluster.sets.len() {
                true => Ok(()),
                false => Err(failed(format!("the route of {topic} lacks a set"))),
            }
        })
        .await
    }

    /// A protected name server accepts changes from one user only. The topic has no route yet, so this deletes nothing.
    async fn check_route_deletion(&self) -> Result<(), TestbedError> {
        let admin = &self.cluster.admin;
        for addr in admin.name_servers() {
            let request = RemotingCommand::request(request_code::DELETE_TOPIC_IN_NAMESRV)
                .with_ext("topic", &self.args.topic);
            if let Err(error) = admin.call(addr, request).await
                && error.code() == Some(response_code::NO_PERMISSION)
            {
                return Err(failed(format!(
                    "the topic could not be deleted afterwards: {error}. Put that user into RAFTMQ_CREDENTIALS"
                )));
            }
        }
        Ok(())
    }

    /// Gives each set the `ackQuorum` that a level needs.
    ///
    /// # Errors
    /// A set does not accept the change.
    pub async fn prepare(&mut self, level: Level) -> Result<(), TestbedError> {
        for (number, set) in self.cluster.sets.iter().enumerate() {
            self.change(number, needed(set, level)).await?;
        }
        Ok(())
    }

    /// Gives each set its own level back.
    ///
    /// # Errors
    /// A set does not accept the change.
    pub async fn pause(&mut self) -> Result<(), TestbedError> {
        self.prepare(Level::Leader).await
    }

    async fn change(&mut self, number: usize, to: Option<Level>) -> Result<(), TestbedError> {
        let (admin, set) = (&self.cluster.admin, &self.cluster.sets[number]);
        if self.values[number] == to {
            return Ok(());
        }
        self.values[number] = to.or(self.values[number]);
        let change = [(ACK_QUORUM, to.map_or(&*set.undo_value, |to| to.name()))];
        let update = async |addr: &str| admin.update_broker_config(addr, &change).await;
        retry(async || set.at_any_replica(&update).await).await?;
        self.values[number] = to;
        Ok(())
    }

    /// Undoes as much as it can.
    ///
    /// # Errors
    /// Names each change that is left.
    pub async fn undo(&mut self) -> Result<(), TestbedError> {
        let (cluster, topic, mut left) = (self.cluster, &self.args.topic, Vec::new());
        for (number, set) in cluster.sets.iter().enumerate() {
            if let Err(error) = self.change(number, None).await {
                left.push(format!("ackQuorum of {} ({error})", set.name));
            }
        }
        let delete = async || {
            cluster.admin.delete_topic(&cluster.name, topic).await?;
            sleep(LATE_SENDS).await;
            match cluster.admin.topic_route(topic).await {
                Err(ClientError::NoRoute { .. }) => Ok(()),
                Err(error) => Err(error.into()),
                Ok(_) => Err(failed("it still has a route")),
            }
        };
        if self.has_topic
            && let Err(error) = retry(delete).await
        {
            left.push(format!("the topic {topic} ({error})"));
        }
        match left.is_empty() {
            true => Ok(()),
            false => Err(failed(format!(
                "NOT put back: {}. Run the commands that were printed at the start",
                left.join("; ")
            ))),
        }
    }
}

async fn retry(request: impl AsyncFn() -> Result<(), TestbedError>) -> Result<(), TestbedError> {
    let began = Instant::now();
    loop {
        match request().await {
            Err(_) if began.elapsed() < PATIENCE => sleep(RETRY_PAUSE).await,
            result => return result,
        }
    }
}
