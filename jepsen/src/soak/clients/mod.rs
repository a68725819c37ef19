//! The applications of a soak. They use the remoting protocol, and report to the ledger.

mod consumers;
mod producers;
mod transactions;
mod visitors;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_client::{MessageQueue, Producer, ProducerConfig, PullConsumer};
use raftmq_remoting::{ClientOptions, RemotingClient, RemotingCommand};
use raftmq_testbed::TestbedError;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::cluster::{CLUSTER, Cluster, RECOVERY_LIMIT};
use super::ledger::Ledger;
use super::message::{Group, Kind, LANES, PRODUCERS, QUEUES};
use super::options::Options;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The cluster, the options and the connections that all clients share.
pub(super) struct Load {
    cluster: Arc<Cluster>,
    options: Options,
    ledger: Arc<Mutex<Ledger>>,
    began: Instant,
    /// No new message is sent, and the late group catches up.
    is_ending: AtomicBool,
    /// The sets with the addresses of their masters, for requests that `raftmq_client` does not have.
    masters: Mutex<Vec<(String, String)>>,
    /// The connections for these requests.
    remoting: RemotingClient,
}

/// Dropping it stops all clients.
pub(super) struct Clients {
    load: Arc<Load>,
    /// These end with the load.
    senders: JoinSet<()>,
    receivers: JoinSet<()>,
}

impl Clients {
    /// Creates topics and groups in a healthy cluster, and starts the load.
    pub async fn start(
        cluster: Arc<Cluster>,
        options: Options,
        ledger: Arc<Mutex<Ledger>>,
    ) -> Result<Self, TestbedError> {
        for group in Group::ALL {
            cluster
                .mqadmin(&format!("updateSubGroup -c {CLUSTER} -g {}", group.name()))
                .await?;
        }
        let mut queues = Vec::new();
        for kind in Kind::ALL {
            queues.extend(create_topic(&cluster, kind.topic()).await?);
        }
        let access = cluster.machines.access();
        let checks = Arc::new(transactions::checks(access.credentials()));
        let load = Arc::new(Load {
            masters: Mutex::new(cluster.admin.masters(CLUSTER).await?),
            remoting: access.remoting(ClientOptions::default(), Some(checks)),
            cluster,
            options,
            ledger,
            began: Instant::now(),
            is_ending: AtomicBool::new(false),
        });
        let (mut senders, mut receivers) = (JoinSet::new(), JoinSet::new());
        let (producer, config) = (load.producer("producers")?, &load.cluster.client_config);
        for (number, queue) in (0..PRODUCERS).zip(&queues) {
            senders.spawn(producers::run(
                load.clone(),
                producer.clone(),
                number,
                queue.clone(),
            ));
        }
        for group in [Group::Live, Group::Late] {
            let consumer = Arc::new(PullConsumer::new(config.clone(), group.name())?);
            for queue in &queues {
                receivers.spawn(consumers::pull(
                    load.clone(),
                    consumer.clone(),
                    group,
                    queue.clone(),
                ));
            }
        }
        for kind in Kind::ALL
            .into_iter()
            .filter(|kind| Group::Pop.consumes(*kind))
        {
            for (set, _) in load.masters() {
                receivers.spawn(consumers::pop(load.clone(), kind, set));
            }
        }
        senders.spawn(visitors::topics_and_groups(load.clone()));
        senders.spawn(visitors::connections(load.clone()));
        receivers.spawn(transactions::stay_registered(load.clone()));
        receivers.spawn(load.clone().follow_masters());
        Ok(Self {
            load,
            senders,
            receivers,
        })
    }

    /// Ends the load, and waits until the sends under way are acknowledged.
    pub async fn stop_sending(&mut self) -> Result<(), TestbedError> {
        self.load.is_ending.store(true, Ordering::Relaxed);
        while let Some(ended) = self
            .senders
            .join_next()
            .await
            .or_else(|| self.receivers.try_join_next())
        {
            ended.map_err(|error| TestbedError::Failed(format!("a client failed: {error}")))?;
        }
        Ok(())
    }
}

/// Returns the topic's queues, once a name server has them all.
async fn create_topic(cluster: &Cluster, topic: &str) -> Result<Vec<MessageQueue>, TestbedError> {
    cluster
        .mqadmin(&format!(
            "updateTopic -c {CLUSTER} -t {topic} -r {QUEUES} -w {QUEUES}"
        ))
        .await?;
    let began = Instant::now();
    while began.elapsed() < RECOVERY_LIMIT {
        match cluster.admin.queues(topic).await {
            Ok(queues) if queues.len() == LANES => return Ok(queues),
            _ => sleep(RETRY_PAUSE).await,
        }
    }
    Err(TestbedError::Failed(format!(
        "the route of {topic} lacks queues"
    )))
}

impl Load {
    fn is_ending(&self) -> bool {
        self.is_ending.load(Ordering::Relaxed)
    }

    fn producer(&self, group: &str) -> Result<Producer, TestbedError> {
        let client = self.cluster.client_config.clone();
        let defaults = ProducerConfig::new(&client.namesrv_addrs, group);
        Ok(Producer::new(ProducerConfig { client, ..defaults })?)
    }

    /// Waits for the next multiple of `period`. Clients that act together share log entries and wake-ups, which saves most of the CPU.
    async fn next_tick(&self, period: Duration) {
        let ticks = self.began.elapsed().div_duration_f64(period).floor() + 1.0;
        sleep_until(self.began + period.mul_f64(ticks)).await;
    }

    async fn pause_after_failure(&self) {
        self.ledger.lock().totals.failed_requests += 1;
        sleep(RETRY_PAUSE).await;
    }

    /// Repeats a request until it succeeds. One that fails for much longer than a fault lasts is an anomaly.
    async fn retry<T, E: ToString, F: Future<Output = Result<T, E>>>(
        &self,
        what: &str,
        request: impl Fn() -> F,
    ) -> Option<T> {
        let began = Instant::now();
        loop {
            let error = match request().await {
                Ok(response) => return Some(response),
                Err(error) => error.to_string(),
            };
            if began.elapsed() > self.options.fault_length() + RECOVERY_LIMIT {
                self.ledger
                    .lock()
                    .anomaly("unavailable", 1, format!("{what}: {error}"));
                return None;
            }
            self.pause_after_failure().await;
        }
    }

    fn masters(&self) -> Vec<(String, String)> {
        self.masters.lock().clone()
    }

    fn master(&self, set: &str) -> String {
        let masters = self.masters.lock();
        let found = masters.iter().find(|(name, _)| name == set);
        found.map(|(_, addr)| addr.clone()).unwrap_or_default()
    }

    async fn follow_masters(self: Arc<Self>) {
        loop {
            self.next_tick(self.cluster.client_config.poll_name_server_interval)
                .await;
            let found = self
                .cluster
                .admin
                .masters(CLUSTER)
                .await
                .unwrap_or_default();
            for known in self.masters.lock().iter_mut() {
                if let Some(new) = found.iter().find(|(set, _)| *set == known.0) {
                    known.clone_from(new);
                }
            }
        }
    }

    /// Sends a request to the master of a set. Any other response code than one of `accepted` is an error.
    async fn call(
        &self,
        set: &str,
        request: RemotingCommand,
        accepted: &[i32],
    ) -> Result<RemotingCommand, String> {
        let request = request.with_ext(raftmq_remoting::header::extra::BROKER_NAME, set);
        match self
            .remoting
            .invoke(&self.master(set), request, REQUEST_TIMEOUT)
            .await
        {
            Ok(response) if accepted.contains(&response.code) => Ok(response),
            Ok(response) => Err(format!("code {}: {:?}", response.code, response.remark)),
            Err(error) => Err(error.to_string()),
        }
    }
}
