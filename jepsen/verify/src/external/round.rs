//! One round: all workloads run at once on new topics, beside the user's faults. Then each history is judged.

use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join_all};
use raftmq_remoting::response_code::NO_PERMISSION;
use raftmq_testbed::TestbedError;
use tokio::time::sleep;

use super::faults::Schedule;
use super::plan::Part;
use super::tally::{Judged, Tally};
use super::{Check, failed, routes, say};
use crate::checker::{self, Evidence};
use crate::history::HistoryRecorder;
use crate::ops::{OpOutcome, Ops};
use crate::settings::{ClientProtocol, Settings};
use crate::workload::Clients;
use crate::workload::client::ClientContext;

const HISTORY: &str = "history.jsonl";
/// The load goes on for this time after the last fault, so that its pause is measured whole.
const AFTER_FAULT: Duration = Duration::from_secs(3);
const COPY_TOPICS: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// A part in one round.
struct Running<'a> {
    part: &'a Part,
    settings: Settings,
    dir: PathBuf,
    clients: Clients,
}

pub struct Round<'a> {
    pub check: &'a Check,
    pub number: u32,
    pub length: Duration,
}

impl Round<'_> {
    /// The directory of its histories.
    pub fn dir(&self) -> PathBuf {
        self.check
            .args
            .dir
            .join(format!("{}-{}", self.check.id, self.number))
    }

    /// # Errors
    /// The topics cannot be created, a file cannot be written, or the user does not wait for the verdict.
    pub async fn run(
        &self,
        parts: &[Part],
        schedule: Option<&mut Schedule>,
        tally: &mut Tally,
    ) -> Result<(), TestbedError> {
        let check = self.check;
        let settings = tokio::select! {
            created = self.create(parts) => created?,
            () = check.signals(1) => return Ok(()),
        };
        let mut all = Vec::new();
        for (part, settings) in parts.iter().zip(settings) {
            all.push(self.start(part, settings).await?);
        }
        let contexts = Vec::from_iter(
            all.iter()
                .map(|one| (one.part.set, one.clients.context().clone())),
        );
        let earlier_faults = tally.fault_count;
        let load = tokio::select! {
            load = self.load(&mut all, schedule, tally) => load?,
            () = self.pass_masters(&contexts) => unreachable!("it never returns"),
        };
        let mut acknowledgements = vec![Vec::new(); check.cluster.sets.len()];
        // Their tasks must not write to the histories any more.
        let ended = Vec::from_iter(all.into_iter().map(|one| (one.part, one.settings, one.dir)));
        for ((part, mut settings, dir), (_, context)) in ended.into_iter().zip(&contexts) {
            // Even the weakest mode loses nothing while nothing fails.
            let mut of_set = contexts.iter().filter(|(set, _)| *set == part.set);
            let has_failed = tally.fault_count > earlier_faults
                || of_set.any(|(_, context)| context.has_seen_failure());
            if let Some(run) = &mut settings.external {
                run.acked_may_be_lost &= has_failed;
                run.committed_may_be_lost &= has_failed;
            }
            context
                .recorder
                .flush()
                .map_err(TestbedError::io(dir.join(HISTORY)))?;
            let (ops, results) = tokio::task::block_in_place(|| judge(&dir, &settings))?;
            let sends = ops
                .sends
                .iter()
                .filter(|send| send.outcome == OpOutcome::Ok);
            acknowledgements[part.set]
                .extend(sends.map(|send| Duration::from_nanos(send.span.completed)));
            tally.add(&Judged {
                set: &check.cluster.sets[part.set].name,
                title: &part.title,
                topic: settings.name(),
                addrs: &context.addrs(),
                history: &dir.join(HISTORY),
                ops: &ops,
                results: &results,
            });
        }
        for (set, times) in check.cluster.sets.iter().zip(acknowledgements) {
            tally.add_pauses(&set.name, load.clone(), times);
        }
        if tally.fault_count > earlier_faults && !tally.has_problem() {
            self.wait_for_replicas(tally).await;
        }
        Ok(())
    }

    /// A heal command may succeed although its broker does not start.
    async fn wait_for_replicas(&self, tally: &mut Tally) {
        let check = self.check;
        let deadline = Instant::now() + Duration::from_secs(check.args.wait.into());
        while let Some(set) = check.routes.degraded_set(&check.cluster).await {
            if Instant::now() > deadline || *check.signal_count.borrow() > 1 {
                return tally.set_undecided(format!(
                    "A replica of {set} has not come back after the last fault"
                ));
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// RocketMQ's slaves copy their master's topics only from time to time. One that takes over before has no queues to read.
    async fn wait_for_copies(&self, set: usize, topic: &str) {
        let (check, deadline) = (self.check, Instant::now() + COPY_TOPICS);
        for addr in check.routes.addrs(set).iter().skip(1) {
            let has_topic = async || {
                check
                    .admin
                    .topics_at(addr)
                    .await
                    .is_ok_and(|all| all.contains_key(topic))
            };
            while Instant::now() < deadline && !has_topic().await {
                sleep(2 * RETRY_PAUSE).await;
            }
        }
    }

    /// Creates all topics and groups, and returns each part's settings with their name.
    async fn create(&self, parts: &[Part]) -> Result<Vec<Settings>, TestbedError> {
        let check = self.check;
        let deadline = Instant::now() + Duration::from_secs(check.args.wait.into());
        // The parts of one set take turns, because a broker registers all its topics after each change.
        let of_set = async |parts: &[Part]| {
            let mut all: Vec<Settings> = Vec::new();
            for part in parts {
                let protocol = if part.settings.door == ClientProtocol::Grpc {
                    "grpc-"
                } else {
                    ""
                };
                let name = format!(
                    "{}-{}-{protocol}{}",
                    self.number, part.set, part.settings.workload
                );
                let settings = check.named(&part.settings, &name);
                while let Err(error) = part
                    .workload
                    .create(&check.admin, &check.place(part.set), &settings)
                    .await
                {
                    let is_refused = matches!(&error, TestbedError::Client(error) if error.code() == Some(NO_PERMISSION));
                    if is_refused || Instant::now() > deadline {
                        return Err(failed(format!(
                            "the topic {} cannot be created: {error}",
                            settings.name()
                        )));
                    }
                    sleep(RETRY_PAUSE).await;
                }
                all.push(settings);
            }
            if let Some((part, settings)) = parts.last().zip(all.last())
                && check.cluster.sets[part.set].raft.is_none()
            {
                self.wait_for_copies(part.set, settings.name()).await;
            }
            Ok(all)
        };
        Ok(
            try_join_all(parts.chunk_by(|a, b| a.set == b.set).map(of_set))
                .await?
                .concat(),
        )
    }

    async fn start<'a>(
        &self,
        part: &'a Part,
        settings: Settings,
    ) -> Result<Running<'a>, TestbedError> {
        let (check, dir) = (self.check, self.dir().join(settings.name()));
        std::fs::create_dir_all(&dir).map_err(TestbedError::io(&dir))?;
        let file = File::create(dir.join(HISTORY)).map_err(TestbedError::io(dir.join(HISTORY)))?;
        let recorder = Arc::new(HistoryRecorder::since(check.began, Box::new(file)));
        let place = check.place(part.set);
        let clients = Clients::start_with_access(
            part.workload,
            place,
            &settings,
            recorder,
            check.access.clone(),
        )
        .await?;
        Ok(Running {
            part,
            settings,
            dir,
            clients,
        })
    }

    async fn pass_masters(&self, contexts: &[(usize, Arc<ClientContext>)]) {
        loop {
            for (set, context) in contexts {
                context.set_master(&self.check.routes.addrs(*set)[0]);
            }
            sleep(routes::INTERVAL / 4).await;
        }
    }

    /// Runs the clients and the faults, and does the final reads. Returns the time in which the clients were sending.
    async fn load(
        &self,
        all: &mut [Running<'_>],
        schedule: Option<&mut Schedule>,
        tally: &mut Tally,
    ) -> Result<std::ops::Range<Duration>, TestbedError> {
        let check = self.check;
        let (began, stop) = (Instant::now(), Arc::new(AtomicBool::new(false)));
        say(&format!(
            "{:7.1} s  sending for {} s",
            check.began.elapsed().as_secs_f64(),
            self.length.as_secs()
        ));
        let send = async {
            tokio::select! {
                () = sleep(self.length) => {}
                () = check.signals(1) => {}
            }
            stop.store(true, Ordering::Release);
            all.iter().for_each(|one| one.clients.context().stop());
            began.duration_since(check.began)..check.began.elapsed()
        };
        let faults = async {
            if let Some(schedule) = schedule {
                self.cause_faults(schedule, began + self.length, &stop, tally)
                    .await;
            }
        };
        let (sending, ()) = tokio::join!(send, faults);
        say(&format!(
            "{:7.1} s  reading everything",
            check.began.elapsed().as_secs_f64()
        ));
        let reads = join_all(all.iter_mut().map(async |one| {
            one.clients.stop().await;
            one.settings.not_whole = one.clients.read_all().await.err();
        }));
        tokio::select! {
            _ = reads => Ok(sending),
            () = check.signals(2) => Err(failed("a second signal ended the final reads")),
        }
    }

    /// Returns when `stop` is set or a command has failed, and never during a fault.
    async fn cause_faults(
        &self,
        schedule: &mut Schedule,
        end: Instant,
        stop: &Arc<AtomicBool>,
        tally: &mut Tally,
    ) {
        let check = self.check;
        let is_stopped = || stop.load(Ordering::Acquire);
        while !tally.has_failed_fault {
            let step = schedule.draw();
            // A second fault beside the remains of the first could break a promise that covers one.
            let mut due = None;
            while !is_stopped() {
                if check.routes.degraded_set(&check.cluster).await.is_none()
                    && Instant::now() >= *due.get_or_insert(Instant::now() + step.interval)
                {
                    break;
                }
                sleep(RETRY_PAUSE / 2).await;
            }
            if is_stopped() || Instant::now() + step.hold + AFTER_FAULT > end {
                return;
            }
            let (label, from) = (step.label(), check.began.elapsed());
            let (log, began, stop) = (check.fault_log.clone(), check.began, stop.clone());
            let result = tokio::task::spawn_blocking(move || step.run(&log, began, &stop)).await;
            let result = result.unwrap_or_else(|error| Err(error.to_string()));
            if let Err(why) = &result {
                say(why);
            }
            tally.add_fault(label, from..check.began.elapsed(), result);
        }
    }
}

/// Leaves the files with which `raftmq-jepsen check` can judge the history again.
fn judge(dir: &Path, settings: &Settings) -> Result<(Ops, serde_json::Value), TestbedError> {
    let path = dir.join(HISTORY);
    let file = File::open(&path).map_err(TestbedError::io(&path))?;
    let mut ops = Ops::read(BufReader::new(file))
        .map_err(|error| failed(format!("{}: {error}", path.display())))?;
    checker::prepare(&mut ops, settings);
    let results = checker::check(&Evidence {
        ops: &ops,
        settings,
        logs: &[],
        replicas: None,
        porcupine: Err("mqverify does not run it"),
        porcupine_required: false,
    });
    for (name, content) in [
        ("run.json", &serde_json::json!(settings)),
        ("results.json", &results),
    ] {
        std::fs::write(dir.join(name), format!("{content:#}\n"))
            .map_err(TestbedError::io(dir.join(name)))?;
    }
    Ok((ops, results))
}
