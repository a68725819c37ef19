//! The whole test: starts a set, sends hostile requests while replicas restart, waits until the set is whole, compares
//! the replicas, restarts all and compares again.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::{RemotingCommand, request_code};
use raftmq_testbed::TestbedError;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::generator::{RequestGenerator, Server};
use super::remoting::{AnswerCounts, Attack, attack};
use super::replica_state::{self, ReplicaState};
use super::request_body;
use super::{grpc, peer_port, unauthorized};
use crate::checker::replicas::AllowedDifferences;
use crate::checker::verdict::Valid;
use crate::checker::{panics, replicas};
use raftmq_testbed::faults::{FaultyCluster, FaultyClusterOptions};
use raftmq_testbed::system::blocking;
use raftmq_verify::settings::Settings;

/// Longest time until the set is whole, after the attack and after the last restart.
const WHOLE_LIMIT: Duration = Duration::from_secs(120);
/// Longest time for a process to stop. It forwards for its clients for 30 s.
const STOP_LIMIT: Duration = Duration::from_secs(60);
/// After this time the memory of closed connections and gone clients must be free.
const SETTLE: Duration = Duration::from_secs(12);
/// How often the set is stopped at most, until its stores are equal.
const STOPS: u32 = 3;
/// Clients of the gRPC API.
const GRPC_CLIENTS: u64 = 32;
/// How often the attack is checked.
const LOOK: Duration = Duration::from_millis(500);
/// How often changed settings are reset. Otherwise a setting could lock out the attack itself.
const RESTORE: Duration = Duration::from_secs(5);
/// How often progress is printed.
const TELL: Duration = Duration::from_secs(10);
/// A replica whose resident memory has grown by more than this has a leak, MiB.
const MEMORY_LIMIT_MIB: u64 = 256;
/// Distance of a broker's second client port below its first, and of its replication port above it.
const SECOND_PORT: u16 = 2;
const PEER_PORT: u16 = 1;

/// Options of the test.
pub struct HostilePlan {
    pub seed: u64,
    /// Most requests.
    pub requests: u64,
    /// Longest time of the attack.
    pub limit: Duration,
    pub connections: usize,
    /// Restarts of replicas during the attack.
    pub restarts: u32,
    /// Keeps the stores of a valid run, too.
    pub keep: bool,
    /// The set requires users. The requests come from no user, or from one without any permission, so none may have an
    /// effect.
    pub outsider: bool,
}

/// The result of the test.
#[derive(Debug, Default)]
pub struct HostileOutcome {
    pub requests: u64,
    pub connections: u64,
    /// How many request codes were answered.
    pub codes: usize,
    /// Right requests that succeeded.
    pub succeeded: u64,
    /// Processes that ended by themselves or panicked.
    pub died: usize,
    /// Logs, queues, metadata and answers are the same on all replicas.
    pub identical: bool,
    /// Replicas that came back after the last restart with the same answers.
    pub restarted: usize,
    pub replicas: usize,
    pub memory_growth_mib: u64,
    /// With required users: how many requests were refused.
    pub refused: Option<u64>,
    /// Everything that is wrong.
    pub findings: Vec<String>,
}

impl HostileOutcome {
    pub fn valid(&self) -> Valid {
        let did_something = self.refused.unwrap_or(self.succeeded) > 0;
        match self.findings.is_empty() && did_something {
            true => Valid::True,
            false => Valid::False,
        }
    }
}

impl std::fmt::Display for HostileOutcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "enemy: requests={} connections={} codes={} succeeded={} refused={} died={} identical={} restarted={}/{} memory_growth_mib={} valid={}",
            self.requests,
            self.connections,
            self.codes,
            self.succeeded,
            self.refused.unwrap_or(0),
            self.died,
            self.identical,
            self.restarted,
            self.replicas,
            self.memory_growth_mib,
            self.valid() == Valid::True
        )
    }
}

/// Runs the test. Errors of the servers are in the outcome.
///
/// # Errors
/// The set does not start, or a file cannot be read or written.
pub async fn run(
    plan: &HostilePlan,
    options: FaultyClusterOptions,
) -> Result<HostileOutcome, TestbedError> {
    let dir = options.dir.clone();
    let cluster = FaultyCluster::start(options).await?;
    let mut outcome = HostileOutcome {
        replicas: cluster.replicas(),
        ..HostileOutcome::default()
    };
    sleep(Duration::from_secs(3)).await;
    let mut before = Vec::new();
    for replica in 0..cluster.replicas() {
        before.push(cluster.resident_bytes(replica).await.unwrap_or(0));
    }
    let mut shared = shared(plan.seed, plan.requests, plan.connections, &cluster);
    let had = match plan.outsider {
        true => Some(unauthorized::begin(&cluster, &mut shared).await?),
        false => None,
    };
    let shared = Arc::new(shared);
    let attacked = under_attack(plan, &cluster, &shared, &mut before).await;
    outcome.requests = shared.tally.requests.load(Ordering::Relaxed);
    outcome.connections = shared.tally.connections.load(Ordering::Relaxed);
    outcome.codes = shared.tally.codes();
    outcome.succeeded = shared.tally.succeeded.load(Ordering::Relaxed);
    write_tally(&dir, &shared.tally)?;
    if let Some(had) = had {
        let (refused, findings) = unauthorized::judge(&cluster, &had, &shared.tally).await;
        outcome.refused = Some(refused);
        outcome.findings.extend(findings);
    }
    match attacked {
        Ok(()) => afterwards(&cluster, &before, &mut outcome).await?,
        Err(error) => {
            outcome.died += 1;
            outcome.findings.push(format!("during the attack: {error}"));
            let kept = keep_recent(&dir, &shared)?;
            println!("the newest requests are in {}", kept.display());
            cluster.stop().await;
        }
    }
    panicked(&cluster, &mut outcome);
    if outcome.valid() == Valid::True && !plan.keep {
        for replica in 0..cluster.replicas() {
            let store = cluster.store_dir(replica);
            blocking(move || std::fs::remove_dir_all(&store).map_err(TestbedError::io(&store)))
                .await?;
        }
    }
    Ok(outcome)
}

/// An attack on a running set, with at most this many requests.
pub fn shared(seed: u64, requests: u64, connections: usize, cluster: &FaultyCluster) -> Attack {
    let mut addrs = cluster.addrs();
    let second = addrs
        .iter()
        .filter_map(|a| moved(a, |port| port.checked_sub(SECOND_PORT)));
    let second: Vec<_> = second.collect();
    addrs.extend(second);
    Attack {
        brokers: RequestGenerator::new(seed, Server::Broker),
        namesrv: RequestGenerator::new(seed, Server::Namesrv),
        addrs,
        namesrv_addr: cluster.namesrv_addr(),
        next: AtomicU64::new(0),
        end: requests,
        stop: AtomicBool::new(false),
        tally: AnswerCounts::default(),
        recent: (0..connections)
            .map(|_| Mutex::new(VecDeque::new()))
            .collect(),
    }
}

/// The replication ports.
pub fn peer_ports(cluster: &FaultyCluster) -> Vec<String> {
    let addrs = cluster.addrs();
    let ports = addrs
        .iter()
        .filter_map(|a| moved(a, |p| p.checked_add(PEER_PORT)));
    ports.collect()
}

/// The address with another port.
fn moved(addr: &str, port: impl Fn(u16) -> Option<u16>) -> Option<String> {
    let (host, was) = addr.rsplit_once(':')?;
    Some(format!("{host}:{}", port(was.parse().ok()?)?))
}

/// Sends all requests. Fails when a process has died.
async fn under_attack(
    plan: &HostilePlan,
    cluster: &FaultyCluster,
    shared: &Arc<Attack>,
    before: &mut [u64],
) -> Result<(), TestbedError> {
    let mut tasks = JoinSet::new();
    for number in 0..plan.connections {
        tasks.spawn(attack(shared.clone(), number));
    }
    let peers = peer_ports(cluster);
    for number in 0..2 {
        tasks.spawn(peer_port::attack(
            shared.clone(),
            peers.clone(),
            cluster.set().to_owned(),
            plan.seed ^ number,
        ));
    }
    for number in 0..GRPC_CLIENTS {
        tasks.spawn(grpc::attack(shared.clone(), plan.seed ^ number));
    }
    let began = Instant::now();
    let (mut restored, mut told) = (began, began);
    let mut restarts = 0;
    let mut result = Ok(());
    while !tasks.is_empty() && result.is_ok() && began.elapsed() < plan.limit {
        tokio::select! {
            _ = tasks.join_next() => {}
            () = sleep(LOOK) => {}
        }
        result = cluster.check_processes().await;
        if restored.elapsed() > RESTORE {
            restored = Instant::now();
            restore(cluster).await;
        }
        let done = shared.tally.requests.load(Ordering::Relaxed);
        if told.elapsed() > TELL {
            told = Instant::now();
            let each = done as f64 / began.elapsed().as_secs_f64();
            println!(
                "{done} requests, {each:.0} a second, {} connections",
                shared.tally.connections.load(Ordering::Relaxed)
            );
        }
        let part = (done as f64 / plan.requests as f64)
            .max(began.elapsed().as_secs_f64() / plan.limit.as_secs_f64());
        let due = f64::from(restarts + 1) / f64::from(plan.restarts + 1);
        if result.is_ok() && restarts < plan.restarts && part >= due {
            // The first replica is never restarted, so its memory is measured over the whole attack.
            let replica = 1 + restarts as usize % (cluster.replicas() - 1).max(1);
            result = restart(cluster, replica, restarts.is_multiple_of(2), before).await;
            restarts += 1;
        }
    }
    shared.stop.store(true, Ordering::Relaxed);
    tasks.join_all().await;
    result.and(cluster.check_processes().await)
}

/// Resets settings that requests have changed. Without a leader this is skipped until the next time.
pub async fn restore(cluster: &FaultyCluster) {
    if let Some(leader) = cluster.leader().await {
        let request = RemotingCommand::request(request_code::UPDATE_BROKER_CONFIG);
        let request = request.with_body(request_body::restore());
        let addrs = cluster.addrs();
        let _ = cluster.admin().call(&addrs[leader], request).await;
    }
}

/// Kills a replica, or stops it in order, and starts it again.
async fn restart(
    cluster: &FaultyCluster,
    replica: usize,
    kill: bool,
    before: &mut [u64],
) -> Result<(), TestbedError> {
    if replica >= cluster.replicas() {
        return Ok(());
    }
    if kill {
        cluster.kill(&[replica]).await?;
    } else {
        cluster.ask_to_stop(&[replica]).await?;
        let ended = cluster.wait_ended(replica, STOP_LIMIT).await?;
        match ended {
            Some(ended) if ended.code == Some(0) => {}
            Some(ended) => {
                return Err(TestbedError::Failed(format!(
                    "n{replica} was asked to stop: {}",
                    ended.last_output
                )));
            }
            None => {
                return Err(TestbedError::Failed(format!(
                    "n{replica} was asked to stop and has not, within {STOP_LIMIT:?}"
                )));
            }
        }
    }
    sleep(Duration::from_secs(1)).await;
    cluster.start_replicas(&[replica]).await?;
    sleep(Duration::from_secs(3)).await;
    before[replica] = cluster.resident_bytes(replica).await.unwrap_or(0);
    Ok(())
}

/// The checks after the attack.
async fn afterwards(
    cluster: &FaultyCluster,
    before: &[u64],
    outcome: &mut HostileOutcome,
) -> Result<(), TestbedError> {
    restore(cluster).await;
    if let Err(error) = cluster.wait_whole(WHOLE_LIMIT).await {
        outcome
            .findings
            .push(format!("the set is not whole after the attack: {error}"));
    }
    sleep(SETTLE).await;
    for (replica, before) in before.iter().enumerate() {
        let now = cluster.resident_bytes(replica).await.unwrap_or(0);
        let grown = now.saturating_sub(*before) >> 20;
        outcome.memory_growth_mib = outcome.memory_growth_mib.max(grown);
        if grown > MEMORY_LIMIT_MIB {
            outcome
                .findings
                .push(format!("n{replica} has grown by {grown} MiB"));
        }
    }
    let said = same_answers(cluster, outcome).await;
    let mut differences = stopped_stores(cluster).await?;
    // A replica may have stopped before it got the last entry, for example of a delayed message. A real difference
    // remains after a restart.
    for _ in 1..STOPS {
        if differences.is_empty() {
            break;
        }
        cluster.start_namesrv().await?;
        cluster
            .start_replicas(&(0..cluster.replicas()).collect::<Vec<_>>())
            .await?;
        if let Err(error) = cluster.wait_whole(WHOLE_LIMIT).await {
            differences.push(format!("the set is not whole again: {error}"));
            break;
        }
        differences = stopped_stores(cluster).await?;
    }
    outcome.identical = said.is_some() && differences.is_empty();
    outcome.findings.extend(differences);
    again(cluster, said, outcome).await
}

/// Stops the set and returns the differences in logs, queues and metadata.
async fn stopped_stores(cluster: &FaultyCluster) -> Result<Vec<String>, TestbedError> {
    let may = AllowedDifferences {
        stopped_ms: machine_ms(),
        ..AllowedDifferences::NOTHING
    };
    cluster.stop().await;
    let stores: Vec<PathBuf> = (0..cluster.replicas())
        .map(|r| cluster.store_dir(r))
        .collect();
    let (verdict, states) = blocking(move || {
        let verdict = replicas::check(&stores, may);
        let states: Result<Vec<_>, _> = stores.into_iter().map(replica_state::metadata).collect();
        Ok((verdict, states))
    })
    .await?;
    let mut differences = Vec::new();
    if verdict.valid != Valid::True {
        differences.push(format!("logs or queues differ: {}", verdict.json()));
    }
    match states {
        Ok(states) if states.windows(2).all(|two| two[0] == two[1]) => {}
        Ok(states) => differences.push(format!("metadata differs: {states:?}")),
        Err(error) => differences.push(format!("metadata cannot be read: {error}")),
    }
    Ok(differences)
}

/// The state that all replicas report. Followers get some time to catch up.
async fn same_answers(
    cluster: &FaultyCluster,
    outcome: &mut HostileOutcome,
) -> Option<ReplicaState> {
    let mut difference = String::new();
    for _ in 0..30 {
        let mut all = Vec::new();
        for addr in cluster.addrs() {
            match ReplicaState::of(cluster.admin(), &addr).await {
                Ok(answers) => all.push(answers),
                Err(error) => difference = format!("{addr}: {error}"),
            }
        }
        if all.len() == cluster.replicas() {
            match all.windows(2).find_map(|two| two[0].difference(&two[1])) {
                None => return all.pop(),
                Some(found) => difference = found,
            }
        }
        sleep(Duration::from_secs(1)).await;
    }
    outcome
        .findings
        .push(format!("replicas answer differently: {difference}"));
    None
}

/// Starts all replicas again. Each must report the same state as before.
async fn again(
    cluster: &FaultyCluster,
    said: Option<ReplicaState>,
    outcome: &mut HostileOutcome,
) -> Result<(), TestbedError> {
    let all: Vec<usize> = (0..cluster.replicas()).collect();
    cluster.start_namesrv().await?;
    cluster.start_replicas(&all).await?;
    if let Err(error) = cluster.wait_whole(WHOLE_LIMIT).await {
        outcome
            .findings
            .push(format!("not every replica comes back: {error}"));
    }
    for addr in cluster.addrs() {
        match ReplicaState::of(cluster.admin(), &addr).await {
            Ok(now) => match said.as_ref().and_then(|said| said.changed(now)) {
                None => outcome.restarted += 1,
                Some(found) => outcome.findings.push(format!(
                    "{addr} says another thing after its restart: {found}"
                )),
            },
            Err(error) => outcome
                .findings
                .push(format!("{addr} does not answer after its restart: {error}")),
        }
    }
    if let Err(error) = cluster.check_processes().await {
        outcome.died += 1;
        outcome
            .findings
            .push(format!("after the last start: {error}"));
    }
    cluster.stop().await;
    Ok(())
}

fn panicked(cluster: &FaultyCluster, outcome: &mut HostileOutcome) {
    let logs: Vec<PathBuf> = (0..cluster.replicas())
        .map(|r| cluster.log_file(r))
        .collect();
    let namesrv = cluster.options().dir.join("logs").join("namesrv.log");
    let all: Vec<_> = logs.into_iter().chain([namesrv]).collect();
    let verdict = panics::check(&all, &Settings::default());
    if verdict.valid != Valid::True {
        outcome.died = outcome.died.max(1);
        outcome
            .findings
            .push(format!("words of a process that died: {}", verdict.json()));
    }
}

/// Writes `answers.tsv`: request code, response code, count.
fn write_tally(dir: &Path, tally: &AnswerCounts) -> Result<(), TestbedError> {
    let answers = tally.answers.lock();
    let lines = answers
        .iter()
        .map(|((code, answer), count)| format!("{code}\t{answer}\t{count}\n"));
    let path = dir.join("answers.tsv");
    std::fs::write(&path, lines.collect::<String>()).map_err(TestbedError::io(path))
}

/// Writes the last requests of every connection to a file each. Returns their directory.
fn keep_recent(dir: &Path, shared: &Attack) -> Result<PathBuf, TestbedError> {
    let place = dir.join("recent");
    std::fs::create_dir_all(&place).map_err(TestbedError::io(&place))?;
    for (number, recent) in shared.recent.iter().enumerate() {
        let mut bytes = Vec::new();
        for request in recent.lock().iter() {
            bytes.extend_from_slice(&(request.len() as u32).to_be_bytes());
            bytes.extend_from_slice(request);
        }
        let path = place.join(format!("{number}.requests"));
        std::fs::write(&path, bytes).map_err(TestbedError::io(path))?;
    }
    Ok(place)
}
