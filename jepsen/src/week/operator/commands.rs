//! The operations that consist of commands alone. Each can be repeated after an interruption.

use std::time::{Duration, Instant};

use raftmq_client::MessageQueue;
use raftmq_remoting::body::{TieredStatus, TopicConfig};
use tokio::time::sleep;

use super::{ADDED_SET, Operator, QUEUES, SETTINGS, TRAFFIC, claims, update_topic};
use crate::week::clients::BULK_TOPIC;
use crate::week::cluster::{CLUSTER, POLL, RECOVERY_LIMIT, StepError};
use crate::week::history::Topic;
use crate::week::plan::{FOUNDERS, Step};

/// With three sets, more queue files than a login shell lets a process open.
const MANY_QUEUES: i32 = 400;
/// More than a set registers as a whole after each change.
const MANY_TOPICS: usize = 520;
/// More than the end of a log that a broker keeps in memory, so that slow consumers read the new queues from the disk.
const BURST_BYTES: usize = 70 << 20;
/// How long the other machines get to start a recovered set that came from `addSet`.
const ADDED_SET_LIMIT: Duration = Duration::from_secs(20);

impl Operator<'_> {
    pub(super) async fn command(&self, step: Step, machine: usize) -> Result<(), StepError> {
        let cluster = self.cluster;
        let set = self.sets[machine % self.sets.len()];
        match step {
            Step::AddSet => {
                self.add_set().await?;
                sleep(TRAFFIC).await;
                self.send_bulk(ADDED_SET, BURST_BYTES).await
            }
            Step::MoveSets => self.move_sets(machine).await,
            Step::MoreQueues => {
                let updates = Topic::UNORDERED.map(|topic| update_topic(topic.name(), 2 * QUEUES));
                self.run_each(updates).await?;
                sleep(TRAFFIC).await;
                self.send_bulk(set, BURST_BYTES).await
            }
            Step::FewerQueues => {
                let update =
                    |topic: Topic| format!("updateTopic -c {CLUSTER} -t {} -w 1", topic.name());
                self.run_each(Topic::UNORDERED.map(update)).await
            }
            Step::ManyQueues => self.many_queues().await,
            Step::ChangeSettings => {
                let update =
                    |(key, value)| format!("updateBrokerConfig -c {CLUSTER} -k {key} -v {value}");
                self.run_each(SETTINGS.map(update)).await
            }
            Step::RecreateTopic => {
                // An interrupted run may have left no topic to delete.
                let create = update_topic(BULK_TOPIC, 1);
                let delete = format!("deleteTopic -c {CLUSTER} -t {BULK_TOPIC} -y");
                self.run_each([create.clone(), delete, create]).await
            }
            Step::Rewind => {
                let reset = |group| format!("resetOffsetByTime -g {group} -t plain -s 1 -y");
                self.run_each(["push", "slow-pop"].map(reset)).await
            }
            Step::TransferLeader => self.run_each([format!("transferLeader -b {set}")]).await,
            Step::Drain => {
                let drain = format!("drainMachine -b {}", cluster.client_addr(machine).await?);
                let undo = format!("{drain} --undo");
                // Beside a dead or sick peer the command fails, and the machine stays drained.
                let drained = self.run_each([drain]).await;
                drained.and(self.run_each([undo, "rebalance".to_owned()]).await)
            }
            Step::Swap => match cluster.first_replica(machine).await?.0 {
                // An interrupted command has done it.
                0 => Ok(()),
                id => {
                    self.run_each([format!("electMaster --brokerName {set} -b {id}")])
                        .await
                }
            },
            Step::FreeBucket if !cluster.has_option("mqadmin", "freeBucket", "-y").await? => Ok(()),
            Step::FreeBucket => self.run_each([format!("freeBucket -b {set} -y")]).await,
            Step::VerifyBucket if !cluster.has_option("mqstore", "restore", "--verify").await? => {
                Ok(())
            }
            Step::VerifyBucket => {
                let url = cluster.settings.lock().bucket_url();
                let ids = self.newest_backups().await?;
                let mut args = vec!["restore", &url, "--verify"];
                args.extend(ids.values().flat_map(|id| ["--cluster-id", id]));
                cluster.mqstore(&args).await?.required().map(drop)
            }
            Step::Adopt => self.adopt().await,
            _ => unreachable!("{step} is no command"),
        }
    }

    async fn run_each(&self, commands: impl IntoIterator<Item = String>) -> Result<(), StepError> {
        for command in commands {
            self.cluster.mqadmin(&command).await?;
        }
        Ok(())
    }

    /// The manual: if the other machines do not start a set that came from addSet, run that command again.
    pub(super) async fn start_added_set_again(&self) -> Result<(), StepError> {
        match claims::wait_until_healthy(self.cluster, &self.model, &self.sets, ADDED_SET_LIMIT)
            .await
        {
            Err(StepError::Product(_)) => self.add_set().await.map(drop),
            waited => waited,
        }
    }

    pub(super) async fn start_fourth_machine(&self) -> Result<(), StepError> {
        self.cluster.start(FOUNDERS)?;
        sleep(TRAFFIC).await;
        match self.model.is_degraded() {
            true => Ok(()),
            false => self.wait_until_healthy().await,
        }
    }

    async fn move_sets(&self, first: usize) -> Result<(), StepError> {
        let to = self.cluster.client_addr(FOUNDERS).await?;
        for (set, from) in [("broker-a", first), ("broker-b", (first + 1) % FOUNDERS)] {
            let from = self.cluster.client_addr(from).await?;
            self.run_each([format!("moveReplica --set {set} --from {from} --to {to}")])
                .await?;
        }
        Ok(())
    }

    async fn many_queues(&self) -> Result<(), StepError> {
        let topic = "wide";
        self.run_each([update_topic(topic, MANY_QUEUES)]).await?;
        for set in &self.sets {
            for id in 0..MANY_QUEUES {
                let queue = MessageQueue::new(topic, *set, id);
                let sent = self.clients.send_unchecked(&queue, 1).await;
                sent.map_err(StepError::Product)?;
            }
        }
        Ok(())
    }

    pub(super) async fn many_topics(&self) -> Result<(), StepError> {
        let topics = Vec::from_iter((0..MANY_TOPICS).map(|number| TopicConfig {
            topic_name: format!("quiet-{number}"),
            read_queue_nums: 1,
            write_queue_nums: 1,
            ..TopicConfig::default()
        }));
        let cluster = self.cluster;
        cluster.action(&format!("create {MANY_TOPICS} topics in each set"));
        let create = cluster.look_up(async |admin| {
            for (_, addr) in admin.masters(CLUSTER).await? {
                admin.put_topics_at(&addr, topics.clone()).await?;
            }
            Ok(())
        });
        create.await
    }

    /// Sets what the leaders offer. They offer nothing until they have listed the bucket.
    async fn adopt(&self) -> Result<(), StepError> {
        let began = Instant::now();
        loop {
            let leaders = self.bucket_status().await?.into_iter();
            let offers = leaders.map(|(_, status)| status.adoptable);
            let pairs = Vec::from_iter(offers.filter(|pairs| !pairs.is_empty()));
            if pairs.len() == self.sets.len() {
                let pairs = pairs.join(",");
                let update =
                    format!("updateBrokerConfig -c {CLUSTER} -k tieredStoreAdopt -v {pairs}");
                return self.run_each([update]).await;
            } else if began.elapsed() > RECOVERY_LIMIT / 4 {
                // A set that never had a backup has nothing to adopt.
                self.cluster.action("not every set offers an adoption");
                return Ok(());
            }
            sleep(POLL).await;
        }
    }

    /// The address of each leader, and the lines `tieredStore…` of its `brokerStatus`.
    pub(super) async fn bucket_status(&self) -> Result<Vec<(String, TieredStatus)>, StepError> {
        let read = self.cluster.look_up(async |admin| {
            let mut all = Vec::new();
            for (_, addr) in admin.masters(CLUSTER).await? {
                let status = TieredStatus::from_table(&admin.runtime_info(&addr).await?);
                all.push((addr, status.unwrap_or_default()));
            }
            Ok(all)
        });
        read.await
    }
}

impl<C> Operator<'_, C> {
    /// Returns the output of the command.
    pub(super) async fn add_set(&self) -> Result<String, StepError> {
        let mut on = Vec::new();
        for machine in 0..FOUNDERS {
            on.push(self.cluster.client_addr(machine).await?);
        }
        self.cluster
            .mqadmin(&format!("addSet {ADDED_SET} --on {}", on.join(",")))
            .await
    }
}
