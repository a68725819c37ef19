//! The steps of a week. An operation follows the manual (`docs/operations.md`, `docs/recovery.md`), and runs each command
//! once. After each step the cluster must become healthy by itself.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_client::{ClientError, MessageQueue};
use raftmq_testbed::machines::Machines;
use raftmq_testbed::system::blocking;
use tokio::time::sleep;

use super::checker::Messages;
use super::clients::Clients;
use super::cluster::{Cluster, POLL, RECOVERY_LIMIT, SEGMENT_MIB, StepError, name_servers};
use super::history::{Event, GROUPS, History, Protocol, Topic, workloads};
use super::plan::{FOUNDERS, PlannedStep, Step};

/// Queues of a topic in each set, at first.
const QUEUES: i32 = 2;
/// With three sets, more queue files than a login shell lets a process open.
const MANY_QUEUES: i32 = 400;
/// The topic of a batch job, which no group consumes.
const BULK_TOPIC: &str = "bulk";
/// More than the end of a log that a broker keeps in memory. A group without an offset skips what is older.
const BURST_MIB: usize = 70;
const ADDED_SET: &str = "broker-d";
const SETTINGS: [(&str, &str); 2] = [
    ("fileReservedTime", "720"),
    ("enablePropertyFilter", "true"),
];

/// How long a machine is away.
const DOWNTIME: Duration = Duration::from_secs(3);
/// Enough for clients to read new routes, and to use each queue.
const TRAFFIC: Duration = Duration::from_secs(5);
/// Between the limits for deleting unexpired messages and for refusing new ones.
const FULL_PERCENT: u64 = 88;
/// Three rounds of `cleanResourceInterval`: the first ones only copy pending messages out of the way.
const FULL_TIME: Duration = Duration::from_secs(32);
/// Longer than an election timeout.
const DNS_DELAY: Duration = Duration::from_millis(700);
/// How long a stopping broker may forward requests, and how long it may take after the second SIGTERM.
const DRAIN_TIME: Duration = Duration::from_secs(4);
const STOP_LIMIT: Duration = Duration::from_secs(30);
/// How long the other machines get to start a restored set that came from `addSet`.
const ADDED_SET_LIMIT: Duration = Duration::from_secs(20);
/// How long groups get to receive everything in the end: three rounds of `transactionCheckInterval`.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(100);

impl From<ClientError> for StepError {
    fn from(error: ClientError) -> Self {
        Self::Product(format!("a client cannot start: {error}"))
    }
}

pub struct Operator<'a> {
    cluster: &'a mut Cluster,
    clients: Clients,
    history: Arc<History>,
    has_changed_settings: bool,
}

impl<'a> Operator<'a> {
    /// Starts the cluster, makes topics and groups, and starts the consumers.
    pub async fn found(cluster: &'a mut Cluster, history: Arc<History>) -> Result<Self, StepError> {
        cluster.start_all()?;
        cluster.wait_until_healthy(RECOVERY_LIMIT).await?;
        cluster.mqadmin(&update_topic(BULK_TOPIC, 1)).await?;
        for topic in Topic::ALL {
            let message_type = match topic {
                Topic::Plain => "NORMAL",
                Topic::Fifo => "FIFO",
                Topic::Delayed => "DELAY",
                Topic::Transactional => "TRANSACTION",
            };
            let update = update_topic(topic.name(), QUEUES);
            let update = format!("{update} -a +message.type={message_type}");
            cluster.mqadmin(&update).await?;
        }
        for group in GROUPS {
            let in_order = group.protocol == Protocol::Grpc && group.topics == [Topic::Fifo];
            let name = group.name;
            let update = format!("updateSubGroup -c DefaultCluster -g {name} -o {in_order}");
            cluster.mqadmin(&update).await?;
        }
        let hosts: Vec<_> = (0..FOUNDERS).map(Machines::name).collect();
        Ok(Self {
            clients: Clients::start(&hosts, name_servers(&hosts), history.clone()).await?,
            cluster,
            history,
            has_changed_settings: false,
        })
    }

    /// Starts the producers, and waits until each group has received from every topic and set. Before that they are new
    /// groups, which may skip messages.
    pub async fn warm_up(&mut self) -> Result<(), StepError> {
        let began = Instant::now();
        // A new push consumer begins at the end of a queue, so it would skip a message that is stored while it starts.
        let queues = Topic::ALL.len() * self.cluster.sets.len() * QUEUES as usize;
        while !self.clients.push_consumers_have(queues) {
            if began.elapsed() > RECOVERY_LIMIT {
                let why = "the push consumers do not get all queues".to_owned();
                return Err(StepError::Product(why));
            }
            sleep(POLL / 10).await;
        }
        self.clients.start_producers();
        loop {
            sleep(POLL).await;
            let mut idle = BTreeSet::new();
            for (group, set) in GROUPS
                .iter()
                .flat_map(|g| self.cluster.sets.iter().map(move |s| (g, *s)))
            {
                idle.extend(
                    group
                        .topics
                        .iter()
                        .map(|topic| (group.name, topic.name(), set)),
                );
            }
            self.history.read(|all| {
                for entry in all {
                    if let Event::Received {
                        group, topic, set, ..
                    } = &entry.event
                    {
                        idle.retain(|one| *one != (*group, topic.as_str(), set.as_str()));
                    }
                }
            });
            if idle.is_empty() {
                return Ok(());
            } else if began.elapsed() > RECOVERY_LIMIT {
                return Err(StepError::Product(format!(
                    "nothing is received of {idle:?}"
                )));
            }
        }
    }

    /// Does a step while the slow groups are stopped.
    pub async fn step(&mut self, planned: PlannedStep) -> Result<(), StepError> {
        let PlannedStep { step, machine, .. } = planned;
        self.clients.run_groups(|group| !group.slow).await?;
        self.cluster.note(&format!("== {step}, machine {machine}"));
        self.history.add(Event::StepBegan { step, machine });
        match step {
            Step::Kill | Step::Wipe | Step::NewAddress | Step::Replace => {
                self.lose_machine(step, machine).await?;
            }
            Step::KillAll => self.restart_all().await?,
            Step::FillDisk => self.fill_disk(machine).await?,
            Step::SlowDns => {
                self.cluster.machines.delay_dns(DNS_DELAY);
                self.restart_all().await?;
            }
            Step::AddSet => self.add_set().await?,
            Step::MoveSets => self.move_sets(machine).await?,
            Step::MoreQueues => self.more_queues(machine).await?,
            Step::ManyQueues => self.many_queues().await?,
            Step::ChangeSettings => self.change_settings().await?,
            Step::RollingRestart => self.rolling_restart(machine).await?,
            Step::BackupRestore => self.backup_and_restore(machine).await?,
        }
        self.settle().await?;
        self.cluster.machines.delay_dns(Duration::ZERO);
        self.history.add(Event::StepDone { step });
        if planned.slow_groups_work {
            self.clients.run_groups(|_| true).await?;
            sleep(POLL * 2).await;
        }
        Ok(())
    }

    /// Stops the producers, and gives all groups the time to receive what they lack. The checker names the rest.
    pub async fn catch_up(&mut self) -> Result<(), StepError> {
        self.cluster.note("== the groups catch up");
        self.cluster.machines.delay_dns(Duration::ZERO);
        let _paused = self.clients.pause_producers().await;
        self.clients.run_groups(|_| true).await?;
        let began = Instant::now();
        let is_complete = |all: &[_]| Messages::of(all).missing(&GROUPS).is_empty();
        while !self.history.read(is_complete) && began.elapsed() < CATCH_UP_LIMIT {
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Waits until the cluster is healthy and takes messages of every producer. All sets must have the changed settings.
    async fn settle(&self) -> Result<(), StepError> {
        self.cluster.wait_until_healthy(RECOVERY_LIMIT).await?;
        if self.has_changed_settings {
            for set in &self.cluster.sets {
                self.verify_settings(set).await?;
            }
        }
        let (from, began) = (self.history.read(<[_]>::len), Instant::now());
        loop {
            sleep(POLL).await;
            let served = self
                .history
                .read(|all| Messages::of(&all[from..]).workloads());
            match workloads().find(|workload| !served.contains(workload)) {
                None => return Ok(()),
                Some(workload) if began.elapsed() > RECOVERY_LIMIT => {
                    let why = format!("check has no warning, but the sends of {workload:?} fail");
                    return Err(StepError::Product(why));
                }
                Some(_) => {}
            }
        }
    }

    async fn lose_machine(&mut self, step: Step, machine: usize) -> Result<(), StepError> {
        self.cluster.kill(machine);
        if matches!(step, Step::Wipe | Step::Replace) {
            self.cluster.wipe(machine)?;
        }
        if matches!(step, Step::NewAddress | Step::Replace) {
            self.cluster.machines.change_address(machine)?;
        }
        sleep(DOWNTIME).await;
        Ok(self.cluster.start(machine)?)
    }

    async fn restart_all(&mut self) -> Result<(), StepError> {
        self.cluster.kill_all();
        sleep(POLL).await;
        Ok(self.cluster.start_all()?)
    }

    async fn fill_disk(&self, machine: usize) -> Result<(), StepError> {
        // Only whole segments are deleted, so the slow groups' backlog has to lie in older ones.
        sleep(TRAFFIC).await;
        for set in &self.cluster.sets {
            self.send_bulk(set, 3 * SEGMENT_MIB).await?;
        }
        let disk = self.cluster.machines.disk(machine);
        self.cluster.note("the disk is filled");
        disk.fill_to(FULL_PERCENT)?;
        sleep(FULL_TIME).await;
        self.cluster.note("the disk is freed");
        Ok(blocking(move || disk.free()).await?)
    }

    async fn add_set(&mut self) -> Result<(), StepError> {
        self.run_add_set().await?;
        self.cluster.sets.push(ADDED_SET);
        sleep(TRAFFIC).await;
        self.send_bulk(ADDED_SET, BURST_MIB).await
    }

    async fn run_add_set(&self) -> Result<(), StepError> {
        let mut on = Vec::new();
        for machine in 0..FOUNDERS {
            on.push(self.cluster.client_addr(machine).await?);
        }
        let add = format!("addSet {ADDED_SET} --on {}", on.join(","));
        self.cluster.mqadmin(&add).await.map(drop)
    }

    async fn move_sets(&mut self, first: usize) -> Result<(), StepError> {
        self.cluster.size += 1;
        self.cluster.start(FOUNDERS)?;
        sleep(TRAFFIC).await;
        self.cluster.wait_until_healthy(RECOVERY_LIMIT).await?;
        let to = self.cluster.client_addr(FOUNDERS).await?;
        for (set, from) in [("broker-a", first), ("broker-b", (first + 1) % FOUNDERS)] {
            let from = self.cluster.client_addr(from).await?;
            let command = format!("moveReplica --set {set} --from {from} --to {to}");
            self.cluster.mqadmin(&command).await?;
        }
        Ok(())
    }

    async fn more_queues(&self, busy_set: usize) -> Result<(), StepError> {
        for topic in Topic::UNORDERED {
            let update = update_topic(topic.name(), 2 * QUEUES);
            self.cluster.mqadmin(&update).await?;
        }
        sleep(TRAFFIC).await;
        self.send_bulk(self.cluster.sets[busy_set], BURST_MIB).await
    }

    async fn many_queues(&self) -> Result<(), StepError> {
        let topic = "wide";
        let update = update_topic(topic, MANY_QUEUES);
        self.cluster.mqadmin(&update).await?;
        for set in &self.cluster.sets {
            for id in 0..MANY_QUEUES {
                let queue = MessageQueue::new(topic, *set, id);
                let sent = self.clients.send_unchecked(&queue, 1).await;
                sent.map_err(StepError::Product)?;
            }
        }
        Ok(())
    }

    async fn send_bulk(&self, set: &str, mib: usize) -> Result<(), StepError> {
        let queue = MessageQueue::new(BULK_TOPIC, set, 0);
        for _ in 0..mib {
            let sent = self.clients.send_unchecked(&queue, 1 << 20).await;
            sent.map_err(StepError::Product)?;
        }
        Ok(())
    }

    async fn change_settings(&mut self) -> Result<(), StepError> {
        for (key, value) in SETTINGS {
            let update = format!("updateBrokerConfig -c DefaultCluster -k {key} -v {value}");
            self.cluster.mqadmin(&update).await?;
        }
        self.has_changed_settings = true;
        Ok(())
    }

    async fn verify_settings(&self, set: &str) -> Result<(), StepError> {
        let get = format!("getBrokerConfig -b {set}");
        let shown = self.cluster.mqadmin(&get).await?.replace(' ', "");
        for (key, value) in SETTINGS {
            let wanted = format!("{key}={value}");
            if !shown.lines().any(|line| line == wanted) {
                return Err(StepError::Product(format!("{set} does not have {wanted}")));
            }
        }
        Ok(())
    }

    async fn rolling_restart(&mut self, first: usize) -> Result<(), StepError> {
        let size = self.cluster.size;
        for machine in (first..first + size).map(|n| n % size) {
            // A second SIGTERM ends the wait of `drainTimeout`. These clients have new routes long before.
            if !self.stop(machine, DRAIN_TIME).await? && !self.stop(machine, STOP_LIMIT).await? {
                let why = format!("machine {machine} does not stop after two SIGTERMs");
                return Err(StepError::Product(why));
            }
            self.cluster.start(machine)?;
            self.cluster.wait_until_healthy(RECOVERY_LIMIT).await?;
        }
        Ok(())
    }

    /// Sends a SIGTERM. Returns whether the broker has ended within `limit`.
    async fn stop(&self, machine: usize, limit: Duration) -> Result<bool, StepError> {
        let Some(process) = self.cluster.machines.process(machine) else {
            return Ok(true);
        };
        self.cluster.note(&format!("machine {machine}: SIGTERM"));
        process.ask_to_stop();
        let began = Instant::now();
        while process.ended().is_none() && began.elapsed() < limit {
            sleep(POLL / 10).await;
        }
        match process.ended() {
            Some(status) if !status.success() => Err(StepError::Product(format!(
                "machine {machine} ended after SIGTERM with {status}"
            ))),
            ended => Ok(ended.is_some()),
        }
    }

    /// A restore may lose what was sent after the backup. Producers pause for that time, so nothing has to be excused.
    async fn backup_and_restore(&mut self, machine: usize) -> Result<(), StepError> {
        // The slow groups get a backlog, which only the backup will have.
        sleep(TRAFFIC).await;
        let _paused = self.clients.pause_producers().await;
        let backup = format!("{}/backup", self.cluster.dir.display());
        let (size, secret) = (self.cluster.size, self.cluster.secret());
        for source in (machine..machine + size).map(|n| self.cluster.peer_addr(n % size)) {
            let args = ["backup", &source, &backup, "--peer-secret-file", &secret];
            let output = self.cluster.run("mqstore", &args).await?;
            if !output.contains("lacks these sets of the cluster") {
                break;
            }
        }
        self.cluster.kill_all();
        (0..size).try_for_each(|machine| self.cluster.wipe(machine))?;
        let (store, id) = (self.cluster.store(machine), format!("n{machine}"));
        let store = store.to_string_lossy();
        let args = [
            "restore",
            &backup,
            &store,
            "--raft-self-id",
            &id,
            "--replace",
        ];
        self.cluster.run("mqstore", &args).await?;
        self.cluster.start_all()?;
        // The manual: if the other machines do not start a set that came from addSet, run that command again.
        if self.cluster.sets.contains(&ADDED_SET)
            && (self.cluster.wait_until_healthy(ADDED_SET_LIMIT).await).is_err()
        {
            self.run_add_set().await?;
        }
        self.cluster.wait_until_healthy(RECOVERY_LIMIT).await?;
        Ok(self.clients.run_groups(|group| !group.slow).await?)
    }
}

fn update_topic(topic: &str, queues: i32) -> String {
    format!("updateTopic -c DefaultCluster -t {topic} -r {queues} -w {queues}")
}
