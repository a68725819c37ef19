//! The common part of all sub-commands: they start a cluster and a prober of its first set, perhaps a load or a Java client,
//! and count lost messages at the end.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_testbed::load::MessageTally;
use raftmq_testbed::load::prober::{ProbeAck, Prober, Regressions};
use raftmq_testbed::load::tally::run_number;
use raftmq_testbed::load::traffic::SteadyProducer;
use raftmq_testbed::netns::NetworkNamespaces;
use raftmq_testbed::random::Random;
use raftmq_testbed::{Cluster, TestbedError};
use serde_json::{Value, json};

use crate::clusters::{self, READY_LIMIT, Running, WHOLE_LIMIT, bin_dir, script};
use crate::load::{BODY, Book, ClosedLoop, half_of_maximum, late, traffic};
use crate::sender::{Destination, SenderKind, SenderProcess};
use crate::{ExperimentArgs, Load, Peer};

/// Longest time until messages in flight are acknowledged, and until acknowledged messages are consumed.
const DRAIN_LIMIT: Duration = Duration::from_secs(120);
/// Interval of checks while waiting.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The clients that a sub-command needs besides the prober.
#[derive(Clone, Default)]
pub struct ExperimentClients {
    /// A Java client that reads its routes at this interval.
    pub java_poll: Option<Duration>,
    /// A [`ClosedLoop`].
    pub closed_loop: bool,
    /// Probes the last set instead of the first one. A process opens it later.
    pub last_set: bool,
    /// The cluster's network; None: loopback.
    pub namespaces: Option<Arc<NetworkNamespaces>>,
}

/// See the module's text.
pub struct Experiment {
    pub cluster: Cluster,
    /// The set whose replicas fail.
    pub set: String,
    pub prober: Prober,
    pub java: Option<SenderProcess>,
    pub closed: Option<ClosedLoop>,
    /// The open loop, unless the cluster is idle.
    pub load: Option<(SteadyProducer, Arc<MessageTally>)>,
    /// Messages a second of the load, 0 when idle.
    rate: u32,
    books: Vec<Book>,
    pub random: Random,
    seed: u64,
    _temporary: Option<tempfile::TempDir>,
}

impl Experiment {
    /// Starts everything.
    ///
    /// # Errors
    /// Something cannot be started, or does not serve in time.
    pub async fn start(
        args: &ExperimentArgs,
        clients: &ExperimentClients,
    ) -> Result<Self, TestbedError> {
        if args.peer == Peer::JavaMaster && !args.controller {
            let why = "only `machine` and `kill --controller` know masters with slaves";
            return Err(TestbedError::Failed(why.to_owned()));
        }
        let Running {
            cluster,
            set,
            dir,
            temporary,
        } = clusters::start(args, clients.namespaces.clone()).await?;
        let last = cluster.sets().pop().filter(|_| clients.last_set);
        let set = last.unwrap_or(set);
        let is_java = args.peer != Peer::Raftmq;
        let load = match (args.load, clients.java_poll.is_some() || is_java) {
            (Some(load), _) => load,
            (None, true) => Load::Idle,
            (None, false) => Load::Half,
        };
        let rate = match (load, args.rate) {
            (Load::Idle, _) => 0,
            (Load::Half, Some(rate)) => rate,
            (Load::Half, None) => half_of_maximum(&bin_dir(args)?, &cluster, is_java).await?,
        };

        let seed = args.seed.unwrap_or_else(run_number);
        let topic = "FailoverProbe";
        let tally = Arc::new(MessageTally::new(run_number(), 0));
        let mut books = vec![Book::open(&cluster, topic, tally.clone()).await?];
        let replicas = cluster.brokers.iter().filter(|broker| broker.set == set);
        let addrs: Vec<_> = replicas.map(|b| b.addr.clone()).collect();
        let prober = Prober::start(&addrs, &set, topic, tally);
        let (mut load, mut closed, mut java) = (None, None, None);
        if rate > 0 {
            let topic = "FailoverLoad";
            let tally = Arc::new(MessageTally::new(run_number(), BODY));
            books.push(Book::open(&cluster, topic, tally.clone()).await?);
            let sender =
                SteadyProducer::start(&traffic(&cluster, topic, rate), tally.clone()).await?;
            load = Some((sender, tally));
        }
        if clients.closed_loop {
            let topic = "FailoverClosed";
            let tally = Arc::new(MessageTally::new(run_number(), BODY));
            books.push(Book::open(&cluster, topic, tally.clone()).await?);
            closed = Some(ClosedLoop::start(&cluster, topic, tally).await?);
        }
        if let Some(poll) = clients.java_poll {
            let topic = "FailoverJava";
            let tally = Arc::new(MessageTally::new(run_number(), 0));
            books.push(Book::open(&cluster, topic, tally.clone()).await?);
            let script = script(args, "sender")?;
            let to = Destination {
                namesrv: &cluster.namesrv_addr(),
                endpoints: "",
                topic,
                poll,
            };
            let mut sender =
                SenderProcess::start(SenderKind::Java, &script, &dir, &to, Some(tally))?;
            sender.wait_sending(&cluster.sets(), READY_LIMIT).await?;
            java = Some(sender);
        }
        Ok(Self {
            cluster,
            set,
            prober,
            java,
            closed,
            load,
            rate,
            books,
            random: Random::new(seed),
            seed,
            _temporary: temporary,
        })
    }

    /// The cluster and its clients, in words.
    pub fn describe(&self) -> String {
        let load = match self.rate {
            0 => "idle".to_owned(),
            rate => format!("{rate} messages of {BODY} bytes a second"),
        };
        format!(
            "{load}; seed {}; load average {}",
            self.seed,
            load_average()
        )
    }

    /// The same for a file.
    pub fn facts(&self) -> Value {
        json!({
            "sets": self.cluster.sets().len(),
            "rate": self.rate,
            "seed": self.seed,
            "load_average": load_average(),
        })
    }

    /// Waits until the set is whole, and then for a random time up to `most`, so that faults do not coincide with a
    /// timer.
    ///
    /// # Errors
    /// This takes too long, or a process has ended by itself.
    pub async fn settle(&mut self, most: Duration) -> Result<(), TestbedError> {
        self.wait_whole().await?;
        let pause = self.random.between(Duration::ZERO, most);
        tokio::time::sleep(pause).await;
        Ok(())
    }

    /// The index of the set's master in [`Cluster::brokers`].
    ///
    /// # Errors
    /// The name server knows no master.
    pub async fn master(&self) -> Result<usize, TestbedError> {
        let master = self.cluster.master(&self.set).await?;
        let found = master.as_deref().and_then(|m| self.cluster.broker_at(m));
        found.ok_or_else(|| TestbedError::Failed(format!("{} has no master", self.set)))
    }

    /// `broker-a-n1`, and `n1` for requests.
    pub fn name(&self, replica: usize) -> (String, String) {
        let broker = self.cluster.brokers.get(replica);
        let name = broker.map_or(String::new(), |b| b.process.name().to_owned());
        let short = name.rsplit('-').next().unwrap_or_default().to_owned();
        (name, short)
    }

    /// Waits until every replica is up to date and the prober is connected to all of them.
    ///
    /// # Errors
    /// This takes too long.
    pub async fn wait_whole(&mut self) -> Result<(), TestbedError> {
        self.cluster.wait_whole(&self.set, WHOLE_LIMIT).await?;
        let deadline = Instant::now() + WHOLE_LIMIT;
        while !self.prober.connected() {
            late(deadline, WHOLE_LIMIT, "not every replica takes connections")?;
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    /// Waits for the acknowledgement that [`Prober::look_after`] looks for.
    ///
    /// # Errors
    /// None comes within `limit`.
    pub async fn first_ack(&self, limit: Duration) -> Result<ProbeAck, TestbedError> {
        let deadline = Instant::now() + limit;
        loop {
            if let Some(ack) = self.prober.first() {
                return Ok(ack);
            }
            late(deadline, limit, "no replica takes a message")?;
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// The longest time between two acknowledgements of the open loop since [`Self::forget_gaps`]; None when idle.
    pub fn load_gap(&self) -> Option<Duration> {
        self.load.as_ref().map(|(_, tally)| tally.longest_gap())
    }

    /// Acknowledged messages of the open loop.
    pub fn acked(&self) -> u64 {
        self.load.as_ref().map_or(0, |(_, t)| t.counts().acked)
    }

    /// Restarts the measurement of all gaps.
    pub fn forget_gaps(&self) {
        self.prober.forget_gap();
        if let Some((_, tally)) = &self.load {
            tally.forget_gap();
        }
        if let Some(closed) = &self.closed {
            closed.forget_gap();
        }
    }

    /// Failed sends of both loops; every try counts.
    pub fn failed(&self) -> u64 {
        self.load.as_ref().map_or(0, |(sender, _)| sender.failed())
            + self.closed.as_ref().map_or(0, ClosedLoop::failed)
    }

    /// Stops sending, waits until all acknowledged messages are consumed, and stops the rest.
    ///
    /// # Errors
    /// The output of the Java client cannot be read.
    pub async fn finish(mut self) -> Result<Totals, TestbedError> {
        if let Some((load, _)) = self.load.take() {
            load.finish(DRAIN_LIMIT).await;
        }
        if let Some(closed) = self.closed.take() {
            closed.finish().await;
        }
        let back = self.prober.regressions();
        drop(self.prober);
        if let Some(java) = self.java.take() {
            java.finish()?;
        }
        let deadline = Instant::now() + DRAIN_LIMIT;
        let lost = |books: &[Book]| books.iter().map(|b| b.tally.counts().lost).sum::<u64>();
        while lost(&self.books) > 0 && Instant::now() < deadline {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        let totals = Totals {
            acked: self.books.iter().map(|b| b.tally.counts().acked).sum(),
            lost: lost(&self.books),
            back,
        };
        for book in self.books {
            book.consumer.shutdown().await;
        }
        self.cluster.stop();
        Ok(totals)
    }
}

/// The counts at the end.
pub struct Totals {
    pub acked: u64,
    pub lost: u64,
    pub back: Regressions,
}

/// The load average of the last minute.
fn load_average() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split(' ').next().unwrap_or_default().to_owned()
}
