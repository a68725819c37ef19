//! `mqverify` checks a running cluster through its client ports.
//!
//! It reads the [`cluster`], and shows its [`plan`] and the user's [`faults`]. Each [`round`] has new topics and is judged by
//! itself, which bounds the memory of a long run. The [`tally`] adds the rounds up, and [`cleanup`] deletes their topics.

mod args;
mod cleanup;
mod cluster;
mod faults;
mod plan;
mod round;
mod routes;
mod tally;

use std::fs::File;
use std::io::Write;
use std::panic::AssertUnwindSafe;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Parser;
use futures_util::FutureExt;
use raftmq_client::{Admin, ClientConfig, ClientError};
use raftmq_remoting::printable;
use raftmq_testbed::TestbedError;
use raftmq_testbed::access::ClientAccess;
use raftmq_testbed::stop::StopSignal;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use self::args::{Args, Promise};
use self::cleanup::RunId;
use self::cluster::{BrokerSet, Cluster};
use self::faults::{FaultFile, Schedule};
use self::plan::Plan;
use self::round::Round;
use self::routes::Routes;
use self::tally::Tally;
use crate::checker::verdict::Valid;
use crate::report::RunFacts;
use crate::settings::Settings;
use crate::workload::client::ClusterAddrs;
use crate::workload::clock_difference_ms;

const UNDECIDED: u8 = 2;
const REPORT: &str = "report.html";
const RESULTS: &str = "results.json";

/// What the rounds of a run share.
struct Check {
    args: Args,
    id: RunId,
    admin: Arc<Admin>,
    access: ClientAccess,
    cluster: Cluster,
    routes: Routes,
    began: Instant,
    fault_log: Arc<File>,
    /// The number of signals so far.
    signal_count: watch::Receiver<u32>,
}

fn failed(why: impl Into<String>) -> TestbedError {
    TestbedError::Failed(why.into())
}

/// A closed terminal must not end the run before it has healed its fault.
fn say(text: &str) {
    let _ = writeln!(std::io::stdout(), "{}", printable::lines(text));
}

/// Runs the command, and returns 0 if the promise held, 1 if it was broken, and otherwise 2.
pub fn main() -> ExitCode {
    let args = Args::parse();
    let is_clean_up = args.clean_up.is_some();
    let runtime = tokio::runtime::Runtime::new().map_err(TestbedError::io("the runtime"));
    match runtime.and_then(|runtime| runtime.block_on(run_and_explain(args))) {
        Ok(Valid::True) => ExitCode::SUCCESS,
        Ok(Valid::False) => ExitCode::FAILURE,
        Ok(Valid::Unknown) => ExitCode::from(UNDECIDED),
        Err(error) => {
            printable::to_stderr(&format!("mqverify: {error}"));
            if !is_clean_up {
                say(&Tally::default().result_line(0));
            }
            ExitCode::from(UNDECIDED)
        }
    }
}

async fn run_and_explain(args: Args) -> Result<Valid, TestbedError> {
    let admin = Arc::new(Admin::new(&args.namesrv)?);
    match run(args, admin.clone()).await {
        Err(error) => Err(failed(with_remedy(&admin, &error).await)),
        valid => valid,
    }
}

/// A refused user or certificate must not look like an outage.
async fn with_remedy(admin: &Admin, error: &TestbedError) -> String {
    let text = error.to_string();
    match admin.refusal(&text).await {
        Some(remedy) => format!("{text}\n{remedy}"),
        None => text,
    }
}

async fn run(args: Args, admin: Arc<Admin>) -> Result<Valid, TestbedError> {
    if let Some(id) = &args.clean_up {
        let cluster = cluster::cluster_name(&admin, &args).await?;
        let brokers = admin.brokers(&cluster).await?;
        let sets = Vec::from_iter(brokers.iter().map(|(set, ..)| set.as_str()));
        id.clean_up(&admin, &cluster, &sets).await?;
        say(&format!(
            "No registered set has a topic or group of {id} now."
        ));
        return Ok(Valid::True);
    }
    let file = args.faults.as_deref().map(FaultFile::read).transpose()?;
    let mut access = ClientAccess::default();
    access.user = ClientConfig::tool_user()?;
    access.tls = admin.config().tls;
    let cluster = Cluster::read(&admin, &access, &args).await?;
    let (id, seed) = (RunId::random(), args.seed.unwrap_or_else(any_seed));
    let mut plan = Plan::new(&cluster, &args, seed)?;
    let addrs = || cluster.sets.iter().flat_map(|set| &set.addrs);
    let schedule = file
        .map(|file| Schedule::new(file, addrs(), &args, seed))
        .transpose()?;
    let (version, mode) = (
        cluster.describe(|set| set.version.clone()),
        cluster.describe(BrokerSet::mode),
    );
    let promise = cluster.describe(|set| plan::promise(set, &args));

    say(&format!(
        "{} is {version}: {}, in the mode {mode}.",
        cluster.name,
        cluster.layout()
    ));
    say(&format!(
        "Promised: {promise}\nThis is the run {id} with seed {seed}.\n{}",
        plan.announcement()
    ));
    plan.left_out.iter().for_each(|sentence| say(sentence));
    say(&schedule
        .as_ref()
        .map_or("It causes no faults.".to_owned(), Schedule::announcement));
    if !args.yes && !is_confirmed() {
        return Err(failed("nothing was changed; -y confirms"));
    }

    let facts = RunFacts::now(version, cluster.layout(), mode, seed);
    let check = Check::new(args, id, admin, access, cluster)?;
    let mut tally = Tally::default();
    // After a panic the topics are still deleted, and the exit status is not that of a verdict.
    let rounds = AssertUnwindSafe(check.run_rounds(&mut plan, schedule, &mut tally)).catch_unwind();
    let ended = tokio::select! {
        ended = rounds => ended.unwrap_or_else(|_| Err(failed("it panicked"))),
        () = check.routes.follow(&check.cluster) => unreachable!("it never returns"),
    };
    if let Err(error) = ended {
        tally.set_undecided(format!(
            "mqverify could not go on: {}",
            with_remedy(&check.admin, &error).await
        ));
    }
    tally.notes.extend(plan.left_out);
    check.finish(tally, facts, promise).await
}

fn any_seed() -> u64 {
    uuid::Uuid::new_v4().as_fields().0.into()
}

fn is_confirmed() -> bool {
    say("Start? [y/N]");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).is_ok() && matches!(answer.trim(), "y" | "Y" | "yes")
}

impl Check {
    /// From here on, only SIGKILL and SIGQUIT end the program before it has healed its fault and deleted its topics.
    fn new(
        args: Args,
        id: RunId,
        admin: Arc<Admin>,
        access: ClientAccess,
        cluster: Cluster,
    ) -> Result<Self, TestbedError> {
        std::fs::create_dir_all(&args.dir).map_err(TestbedError::io(&args.dir))?;
        for earlier in [REPORT, RESULTS] {
            // If it cannot be removed, writing the new one reports why.
            let _ = std::fs::remove_file(args.dir.join(earlier));
        }
        let log = args.dir.join("faults.log");
        let fault_log = Arc::new(File::create(&log).map_err(TestbedError::io(log))?);
        let (mut stop, (count, signal_count)) = (StopSignal::new()?, watch::channel(0));
        let mut hang_up = signal(SignalKind::hangup()).map_err(TestbedError::io("SIGHUP"))?;
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    () = stop.received() => {}
                    _ = hang_up.recv() => {}
                }
                count.send_modify(|count| *count += 1);
                say(
                    "Stopping. A second signal skips the final reads, but not the healing and the clean-up.",
                );
            }
        });
        let began = Instant::now();
        Ok(Self {
            routes: Routes::new(admin.config(), &cluster, began)?,
            args,
            id,
            admin,
            access,
            cluster,
            began,
            fault_log,
            signal_count,
        })
    }

    /// Waits until this many signals have arrived.
    async fn signals(&self, count: u32) {
        // The sender lives as long as the runtime.
        let _ = self
            .signal_count
            .clone()
            .wait_for(|now| *now >= count)
            .await;
    }

    fn place(&self, set: usize) -> ClusterAddrs {
        ClusterAddrs {
            namesrv: self.args.namesrv.clone(),
            sets: vec![self.cluster.sets[set].name.clone()],
            addrs: self.routes.addrs(set),
        }
    }

    /// The same settings with a topic and a group of this run.
    fn named(&self, settings: &Settings, name: &str) -> Settings {
        let mut settings = settings.clone();
        if let Some(run) = &mut settings.external {
            run.name = format!("{}-{name}", self.id);
        }
        settings
    }

    async fn run_rounds(
        &self,
        plan: &mut Plan,
        mut schedule: Option<Schedule>,
        tally: &mut Tally,
    ) -> Result<(), TestbedError> {
        for (index, set) in self.cluster.sets.iter().enumerate() {
            let first = plan.parts.iter().find(|part| part.set == index);
            let Some(settings) =
                first.map(|part| self.named(&part.settings, &format!("probe-{index}")))
            else {
                continue;
            };
            let difference = clock_difference_ms(
                &self.admin,
                self.place(index),
                &settings,
                self.access.clone(),
            )
            .await;
            let difference =
                difference.map_err(|error| failed(format!("{}: {error}", set.name)))?;
            plan.allow_for_clock(index, &set.name, difference);
        }
        // Rounds of equal length leave no last one that is too short to judge.
        let rounds = self.args.seconds.div_ceil(plan.round_seconds);
        let length = Duration::from_secs(self.args.seconds.into()) / rounds;
        for number in 1..=rounds {
            let round = Round {
                check: self,
                number,
                length,
            };
            round.run(&plan.parts, schedule.as_mut(), tally).await?;
            if *self.signal_count.borrow() > 0 {
                tally.set_undecided("A signal ended the run early".to_owned());
            }
            if tally.has_problem() {
                return Ok(());
            }
            if number < rounds {
                // The next clean-up also deletes what this one leaves.
                let _ = self.clean_up().await;
                std::fs::remove_dir_all(round.dir()).map_err(TestbedError::io(round.dir()))?;
            }
        }
        if schedule.is_some() && tally.fault_count == 0 {
            tally.set_undecided(
                "No fault took place, because the run was too short or a replica was missing"
                    .to_owned(),
            );
        }
        Ok(())
    }

    async fn clean_up(&self) -> Result<(), ClientError> {
        let sets = Vec::from_iter(self.cluster.sets.iter().map(|set| set.name.as_str()));
        self.id
            .clean_up(&self.admin, &self.cluster.name, &sets)
            .await
    }

    /// Deletes the topics unless they are evidence, and writes the report.
    async fn finish(
        &self,
        mut tally: Tally,
        facts: RunFacts,
        promise: String,
    ) -> Result<Valid, TestbedError> {
        let command = format!("mqverify --clean-up {} -n '{}'", self.id, self.args.namesrv);
        let command = match &self.args.cluster {
            Some(cluster) => format!("{command} -c {cluster}"),
            None => command,
        };
        let is_broken = tally.valid() == Valid::False;
        let is_async_flush =
            |set: &BrokerSet| set.flush_mode() == "ASYNC_FLUSH" && set.promise() == Promise::Sync;
        if is_broken && self.cluster.sets.iter().any(is_async_flush) {
            tally.notes.push("mqverify cannot see power cuts. If a majority lost power at once, ASYNC_FLUSH allows a loss.".to_owned());
        }
        tally.notes.push(match is_broken {
            true => format!("The topics are kept as evidence. Delete them with `{command}`."),
            false => match self.clean_up().await {
                Ok(()) => "Its topics and groups are deleted.".to_owned(),
                Err(error) => format!(
                    "Its topics could not be deleted ({error}). Do that later with `{command}`."
                ),
            },
        });
        let routes = self.routes.seen();
        let report = tally.report(
            format!("mqverify: {}", self.cluster.name),
            facts,
            promise,
            &routes,
        );
        say(&format!("\n{}", report.sentences().join("\n")));
        for (name, content) in [
            (RESULTS, format!("{:#}\n", report.raw)),
            (REPORT, report.html()),
        ] {
            let path = self.args.dir.join(name);
            match std::fs::write(&path, content) {
                Ok(()) if name == REPORT => say(&format!("Report: {}", path.display())),
                Ok(()) => {}
                Err(error) => {
                    printable::to_stderr(&format!("mqverify: {}: {error}", path.display()));
                    tally.set_undecided(error.to_string());
                }
            }
        }
        say(&tally.result_line(routes.change_count));
        Ok(tally.valid())
    }
}
