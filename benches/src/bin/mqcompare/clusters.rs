//! Keeps the compared clusters side by side, each in its own directory, and loads one at a time.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use raftmq_testbed::TestbedError;
use raftmq_testbed::proc_stat::{ProcessUsage, cpu_of_threads};
use serde_json::Value;

use super::case::{Case, Conditions, System, Topology};
use super::driver::Driver;
use super::servers::{LOOK_EVERY, Paths, Running, TOPIC, words};
use super::works::Work;

/// Additional time for a load: electing, creating topics, opening connections.
const ASIDE: Duration = Duration::from_secs(60);
/// A cluster with more data than this is ended, and starts with an empty directory for its next turn. RocketMQ may keep
/// more while the disk has room, because a new JVM must be warmed up first.
const MOST_KEPT: u64 = 2 << 30;
const MOST_KEPT_JAVA: u64 = 20 << 30;
/// A start in namespaces takes seconds, and several modes fill one cluster.
const MOST_KEPT_IN_NAMESPACES: u64 = 6 << 30;
const LEAST_FREE: u64 = 20 << 30;
/// Kafka and NATS have deleted a load's messages when they store less than this.
const EMPTY: u64 = 64 << 20;
const DELETE_LIMIT: Duration = Duration::from_secs(30);
/// A cluster whose start has failed so often is not started again.
const MOST_FAILED_STARTS: u32 = 2;
/// Bytes of a body in a load that only warms. A JVM compiles by the number of calls, so the disk need not fill.
pub const REHEARSAL_BODY: u32 = 128;
/// The loads that warm a driver and its servers: requests in flight, messages in a request, seconds.
const DRIVER_REHEARSALS: [(u32, u32, u64); 4] = [(64, 1, 4), (1024, 1, 3), (64, 256, 2), (1, 1, 4)];

/// The loads after a JVM's first one, until its rate has stopped rising.
const WARMING_SECONDS: u64 = 3;
const MAX_WARMING_LOADS: usize = 60;
/// JVMs are still cold while their compilers take more of their CPU time. The rate alone can stall long before its peak.
const MAX_COMPILER_SHARE: f64 = 0.05;

/// Whether one of the last two rates is more than 5 % above all before them, or there are too few.
fn is_rising(rates: &[f64]) -> bool {
    let (earlier, last) = rates.split_at(rates.len().saturating_sub(2));
    let best = earlier.iter().copied().reduce(f64::max);
    best.is_none_or(|best| last.iter().any(|rate| *rate > best * 1.05))
}

/// The length of the load before a cluster's first measurement, seconds.
#[derive(Clone, Copy)]
pub struct FirstLoads {
    pub own: u64,
    pub rocketmq: u64,
    pub kafka: u64,
}

/// One run of mqbench or of a driver.
#[derive(Clone)]
pub struct Load {
    pub size: u32,
    pub in_flight: u32,
    pub batch: u32,
    /// Further flags of mqbench. Drivers have none.
    pub flags: String,
    /// The time before the measured one.
    pub lead_in: Duration,
    pub seconds: u64,
}

impl Load {
    pub fn sends(size: u32, in_flight: u32, seconds: u64) -> Self {
        Self {
            size,
            in_flight,
            batch: 1,
            flags: String::new(),
            lead_in: Duration::ZERO,
            seconds,
        }
    }

    /// Half a second saves minutes in a run of short loads, and it is enough where nothing is compiled at run time.
    pub fn with_lead_in(mut self, case: Case) -> Self {
        let brief = self.seconds < 5 && case.system() == System::RaftMq && case.driver().is_none();
        self.lead_in = Duration::from_millis(if brief { 500 } else { 1000 });
        self
    }

    pub fn of(work: &Work, seconds: u64) -> Self {
        Self {
            batch: work.batch,
            flags: work.flags.to_owned(),
            ..Self::sends(work.size, work.in_flight, seconds)
        }
    }
}

/// The running clusters. All have the same conditions.
pub struct RunningCases<'a> {
    paths: &'a Paths,
    first_loads: FirstLoads,
    conditions: Conditions,
    running: BTreeMap<Case, Running>,
    /// A driver outlives the restarts of its cluster, so that it stays warm.
    drivers: BTreeMap<Case, Driver>,
    /// The clusters that have had their first load.
    warmed: BTreeSet<Case>,
    /// The preparations that each cluster has had since its start.
    prepared: BTreeSet<(Case, &'static str)>,
    /// The number of failed starts, and the last reason.
    failed_starts: BTreeMap<Case, (u32, String)>,
}

impl<'a> RunningCases<'a> {
    pub fn new(paths: &'a Paths, first_loads: FirstLoads) -> Self {
        Self {
            paths,
            first_loads,
            conditions: Conditions::default(),
            running: BTreeMap::new(),
            drivers: BTreeMap::new(),
            warmed: BTreeSet::new(),
            prepared: BTreeSet::new(),
            failed_starts: BTreeMap::new(),
        }
    }

    /// Gives a cluster the machine: pauses all others, and starts or continues this one until it is warm and healthy.
    ///
    /// # Errors
    /// It does not start or recover, or its first load fails.
    pub async fn activate(&mut self, case: Case) -> Result<(), TestbedError> {
        let shared = self.runs_on(case);
        self.start_or_resume(shared).await?;
        if shared != case && case.is_java() && self.first_time(shared, case.name()) {
            // Another mode takes paths that the JVM has not compiled yet.
            self.get(case)?.adjust(case, Duration::ZERO).await?;
            self.load_until_steady(case).await?;
            self.write_back()?;
        }
        self.get(case)?
            .adjust(case, self.conditions.peer_delay)
            .await
    }

    fn runs_on(&self, case: Case) -> Case {
        case.runs_on(self.conditions.topology)
    }

    async fn start_or_resume(&mut self, case: Case) -> Result<(), TestbedError> {
        let others = self.running.iter_mut().filter(|(other, _)| **other != case);
        others.for_each(|(_, running)| running.pause());
        self.write_back()?;
        if let Some(running) = self.running.get_mut(&case) {
            return running.resume().await;
        }
        if let Some((MOST_FAILED_STARTS.., why)) = self.failed_starts.get(&case) {
            return Err(TestbedError::Failed(why.clone()));
        }
        self.start(case).await.inspect_err(|e| {
            self.end(case);
            let (count, why) = self.failed_starts.entry(case).or_default();
            (*count, *why) = (*count + 1, e.to_string());
        })
    }

    async fn start(&mut self, case: Case) -> Result<(), TestbedError> {
        let (running, _) = Running::start(self.paths, case, self.conditions).await?;
        // A JVM compiles by the number of calls, so it warms up sooner without a delay.
        running.adjust(case, Duration::ZERO).await?;
        self.running.insert(case, running);
        // After a restart, the lead-in of the next load is enough unless there is a new JVM.
        let new_driver = case.driver().is_some() && !self.drivers.contains_key(&case);
        if self.warmed.insert(case) || case.is_java() || new_driver {
            self.warm(case).await?;
            self.write_back()?;
        }
        Ok(())
    }

    /// At first memory and files are new, and a JVM has not compiled its code.
    async fn warm(&mut self, case: Case) -> Result<(), TestbedError> {
        let FirstLoads {
            own,
            rocketmq,
            kafka,
        } = self.first_loads;
        match case {
            Case::Kafka => self.rehearse_driver(case, kafka).await?,
            Case::Raftmq3JavaClient => self.rehearse_driver(case, kafka.div_ceil(3)).await?,
            _ => {
                let seconds = if case.is_java() { rocketmq } else { own };
                self.load(case, &Load::sends(REHEARSAL_BODY, 64, seconds))
                    .await?;
            }
        }
        match case.is_java() {
            true => self.load_until_steady(case).await,
            false => Ok(()),
        }
    }

    /// Runs each kind of load in turn, for `left` seconds in all.
    async fn rehearse_driver(&mut self, case: Case, mut left: u64) -> Result<(), TestbedError> {
        for (in_flight, batch, seconds) in DRIVER_REHEARSALS.into_iter().cycle() {
            if left == 0 {
                break;
            }
            let load = Load {
                batch,
                ..Load::sends(REHEARSAL_BODY, in_flight, seconds.min(left))
            };
            self.load(case, &load).await?;
            left -= load.seconds;
        }
        Ok(())
    }

    /// How long a JVM compiles depends on the machine, so no fixed time is enough.
    async fn load_until_steady(&mut self, case: Case) -> Result<(), TestbedError> {
        let pids = self.get(case)?.pids();
        let cpu = || {
            let compilers = pids.iter().map(|pid| cpu_of_threads(*pid, "CompilerThre"));
            [compilers.sum(), ProcessUsage::of_all(&pids).cpu].map(|time| time.as_secs_f64())
        };
        let (mut rates, mut compiler_share) = (Vec::new(), 1.0);
        while (is_rising(&rates) || compiler_share > MAX_COMPILER_SHARE)
            && rates.len() < MAX_WARMING_LOADS
        {
            let before = cpu();
            let load = Load::sends(REHEARSAL_BODY, 64, WARMING_SECONDS);
            let report = self.load(case, &load).await?;
            let (rate, after) = (report["messages_per_second"].as_f64().unwrap_or(0.0), cpu());
            rates.push(rate);
            compiler_share = (after[0] - before[0]) / (after[1] - before[1]);
            eprintln!(
                "mqcompare: {} warms up: {rate:.0} sends/s, {:.0} % of its CPU time compiles",
                case.name(),
                compiler_share * 100.0
            );
        }
        let flag = match case {
            Case::Kafka => "--kafka-first-load",
            _ => "--first-load",
        };
        match is_rising(&rates) {
            true => Err(TestbedError::Failed(format!(
                "the rate of {} is still rising: raise {flag}",
                case.name()
            ))),
            false => Ok(()),
        }
    }

    /// Writes all dirty pages, so that no load pays for the one before it.
    ///
    /// # Errors
    /// The disk fails.
    pub fn write_back(&self) -> Result<(), TestbedError> {
        let dir = std::fs::File::open(&self.paths.work);
        let synced = dir.and_then(|dir| Ok(rustix::fs::syncfs(dir)?));
        synced.map_err(TestbedError::io(&self.paths.work))
    }

    /// Whether the cluster still lacks this preparation. It counts as done from now on.
    pub fn first_time(&mut self, case: Case, preparation: &'static str) -> bool {
        self.prepared.insert((case, preparation))
    }

    /// Loads the active cluster. Returns the report.
    ///
    /// # Errors
    /// The load fails or takes too long, or a server ends.
    pub async fn load(&mut self, case: Case, load: &Load) -> Result<Value, TestbedError> {
        let running = self.get(case)?;
        let pids: Vec<_> = running.pids().iter().map(u32::to_string).collect();
        let (addr, pids) = (running.addr.clone(), pids.join(","));
        let environment = running.environment();
        let Load {
            size,
            in_flight,
            batch,
            flags,
            lead_in,
            seconds,
        } = load;
        let limit = Duration::from_secs(*seconds) + *lead_in + ASIDE;
        let report = if let Some(program) = case.driver() {
            let driver = match self.drivers.entry(case) {
                Entry::Occupied(driver) => driver.into_mut(),
                Entry::Vacant(place) => place.insert(Driver::start(self.paths, program)?),
            };
            let (lead_in, ms) = (lead_in.as_millis(), seconds * 1000);
            let request =
                format!("{addr} {pids} {TOPIC} {size} {in_flight} {batch} {lead_in} {ms}");
            let report = driver.load(&request, limit).await;
            if report.is_err() {
                self.drivers.remove(&case);
            }
            report
        } else {
            let target = if case == Case::Bare {
                "--raw-addr"
            } else {
                "-n"
            };
            let mut args = words(&format!(
                "{target} {addr} --json --pids {pids} -s {size} -w {in_flight} --send-batch {batch} --seconds {seconds} --warm-up {} {flags}",
                lead_in.as_secs_f64()
            ));
            // mqbench accepts this option only once.
            if !args.iter().any(|arg| arg == "-t") {
                args.extend(["-t", TOPIC].map(str::to_owned));
            }
            self.paths.tool("mqbench", &args, &environment, limit).await
        };
        // The figures of a cluster that has lost a replica would look better than they are.
        self.get(case)?.check()?;
        report
    }

    /// # Errors
    /// The cluster does not run.
    pub fn get(&self, case: Case) -> Result<&Running, TestbedError> {
        let missing = || TestbedError::Failed(format!("{} does not run", case.name()));
        self.running.get(&self.runs_on(case)).ok_or_else(missing)
    }

    /// Frees the disk after a load. Deleted files need no write-back either.
    pub async fn make_room(&mut self, case: Case) {
        let Ok(running) = self.get(case) else {
            return;
        };
        if matches!(case.system(), System::Kafka | System::Nats) {
            // The driver has deleted the topic, and the servers remove its files in the background.
            let deadline = Instant::now() + DELETE_LIMIT;
            while running.stored_bytes() > EMPTY && Instant::now() < deadline {
                tokio::time::sleep(LOOK_EVERY * 4).await;
            }
        }
        let free =
            rustix::fs::statvfs(&self.paths.work).map_or(0, |disk| disk.f_bavail * disk.f_frsize);
        let most = match case.system() {
            System::RocketMq if free >= LEAST_FREE => MOST_KEPT_JAVA,
            _ if self.conditions.topology != Topology::Loopback => MOST_KEPT_IN_NAMESPACES,
            _ => MOST_KEPT,
        };
        if running.stored_bytes() > most {
            self.end(case);
        }
    }

    /// Kills a cluster and removes its data.
    pub fn end(&mut self, case: Case) {
        let case = self.runs_on(case);
        self.running.remove(&case);
        self.prepared.retain(|(of, _)| *of != case);
    }

    /// Ends all clusters that are not needed any more, or cannot change to these conditions.
    pub fn keep_only(&mut self, conditions: Conditions, needed: &BTreeSet<Case>) {
        for case in Case::ALL {
            let is_needed = needed
                .iter()
                .any(|other| self.runs_on(*other) == self.runs_on(case));
            if !self.conditions.can_change_to(conditions) || !is_needed {
                self.end(case);
                self.drivers.remove(&case);
            }
        }
        self.conditions = conditions;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jvm_is_warm_when_two_loads_bring_no_gain() {
        assert!(is_rising(&[]) && is_rising(&[100.0, 100.0]));
        assert!(is_rising(&[100.0, 120.0, 90.0]));
        assert!(is_rising(&[100.0, 90.0, 120.0]));
        assert!(!is_rising(&[100.0, 120.0, 90.0, 124.0]));
    }
}
