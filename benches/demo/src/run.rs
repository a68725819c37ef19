//! A demonstration in progress: its cluster, what became of the messages, and what the terminal shows of them.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_testbed::cluster::own_bin_dir;
use raftmq_testbed::load::MessageTally;
use raftmq_testbed::process::ServerProcess;
use raftmq_testbed::{Cluster, TestbedError};

use crate::course::Course;
use crate::show::{Screen, grouped};

/// Body of a message, bytes.
pub const BODY: usize = 1024;
/// Queues of the topic on each set.
pub const QUEUES: i32 = 8;
/// Time from the start to a leader.
pub const READY_LIMIT: Duration = Duration::from_secs(60);
/// Longest wait until all messages are acknowledged, and until all acknowledged ones are consumed.
pub const DRAIN_LIMIT: Duration = Duration::from_secs(60);
/// Longest wait for another leader.
const ELECTION_LIMIT: Duration = Duration::from_secs(30);
/// Longest wait until a killed broker is up to date.
const RETURN_LIMIT: Duration = Duration::from_secs(30);
/// How often progress is shown.
pub const LOOK_EVERY: Duration = Duration::from_millis(100);

/// See the module's text.
pub struct Run {
    pub screen: Screen,
    pub cluster: Cluster,
    pub tally: Arc<MessageTally>,
    pub course: Course,
    /// What the brokers do now: `broker-a-n0 leads`.
    pub state: String,
    started: Instant,
}

impl Run {
    /// The load has just begun.
    pub fn new(screen: Screen, cluster: Cluster, tally: Arc<MessageTally>, state: String) -> Self {
        Self {
            screen,
            cluster,
            tally,
            course: Course::new(),
            state,
            started: Instant::now(),
        }
    }

    /// Waits until the set has another master than `old`.
    pub async fn wait_new_master(&mut self, set: &str, old: &str) -> Result<String, TestbedError> {
        let Self {
            screen,
            cluster,
            tally,
            started,
            course,
            state,
        } = self;
        let elected = cluster.wait_new_master(set, old, ELECTION_LIMIT);
        tokio::pin!(elected);
        loop {
            tokio::select! {
                new = &mut elected => return new,
                () = tokio::time::sleep(LOOK_EVERY) => show(screen, tally, *started, course, state),
            }
        }
    }

    /// Waits until all replicas of a set are registered.
    pub async fn wait_for_return(&mut self, set: &str) -> Result<(), TestbedError> {
        let all = self.cluster.brokers.iter().filter(|b| b.set == set).count();
        let deadline = Instant::now() + RETURN_LIMIT;
        while self.cluster.registered(set).await.unwrap_or(0) < all {
            if Instant::now() >= deadline {
                let what = "the broker that was killed did not register again".to_owned();
                return Err(TestbedError::Timeout {
                    what,
                    seconds: RETURN_LIMIT.as_secs(),
                });
            }
            self.watch(LOOK_EVERY).await?;
        }
        Ok(())
    }

    /// Waits, and shows the progress meanwhile.
    pub async fn watch(&mut self, time: Duration) -> Result<(), TestbedError> {
        let until = Instant::now() + time;
        while Instant::now() < until {
            self.cluster.check_processes()?;
            self.show();
            tokio::time::sleep(LOOK_EVERY.min(until.saturating_duration_since(Instant::now())))
                .await;
        }
        Ok(())
    }

    /// Waits until all acknowledged messages are consumed.
    pub async fn drain(&mut self) {
        let deadline = Instant::now() + DRAIN_LIMIT;
        while self.tally.counts().lost > 0 && Instant::now() < deadline {
            self.show();
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    pub fn show(&mut self) {
        show(
            &self.screen,
            &self.tally,
            self.started,
            &mut self.course,
            &self.state,
        );
    }

    /// Suggests three commands to try, for the running cluster if it stays. One of them kills `victim`, `which` says why
    /// that one.
    pub async fn try_next(&self, stays: bool, victim: &ServerProcess, which: &str) {
        let screen = &self.screen;
        screen.line("");
        if !stays {
            screen.line("Try next:");
            screen.line("  ./quickstart --stay              the same, and the cluster stays for you to break");
            screen.line("  ./quickstart --serve             a cluster for your own clients, Java, Go, Python, …");
            screen.line("  ./quickstart --svg failover.svg  the run as a picture");
            return;
        }
        let (bin, names) = (programs(), self.cluster.namesrv_addr());
        let pid = victim.pid().unwrap_or_default();
        screen.line("The cluster stays until Ctrl-C. In another terminal:");
        screen.line(&format!("  {bin}/mqadmin -n {names} raftStatus -i 1      who leads, how far the others are behind"));
        screen.line(&format!("  kill -9 {pid}      {which}"));
        screen.line(&format!(
            "  {bin}/mqadmin -n {names} check      is all well?"
        ));
        std::future::pending().await
    }

    pub fn say(&self, text: &str) {
        self.screen.line(&format!(
            "{:6.1} s  {text}",
            self.started.elapsed().as_secs_f64()
        ));
    }
}

/// The process that leads a set, and its client address.
///
/// # Errors
/// The name server knows no master of the set.
pub async fn leader(cluster: &Cluster, set: &str) -> Result<(ServerProcess, String), TestbedError> {
    let master = cluster.master(set).await?.unwrap_or_default();
    match cluster.broker_at(&master) {
        Some(broker) => Ok((cluster.brokers[broker].process.clone(), master)),
        None => Err(TestbedError::Failed(format!(
            "the master {master:?} of {set} is not one of this cluster's brokers"
        ))),
    }
}

/// The directory of the programs, as a user would type it.
fn programs() -> String {
    let dir = own_bin_dir().unwrap_or_default();
    let here = std::env::current_dir().unwrap_or_default();
    dir.strip_prefix(&here)
        .map_or(dir.as_path(), Path::new)
        .display()
        .to_string()
}

/// Shows the current step and the last seconds.
fn show(screen: &Screen, tally: &MessageTally, started: Instant, course: &mut Course, state: &str) {
    course.look(tally);
    let counts = tally.counts();
    let [acked, slowest] = course.bars();
    screen.progress(&[
        &format!(
            "{:6.1} s  {state}  acknowledged {}  consumed {}",
            started.elapsed().as_secs_f64(),
            grouped(counts.acked),
            grouped(counts.consumed),
        ),
        &format!("  acknowledged  {acked}"),
        &format!("  the slowest   {slowest}"),
    ]);
}
