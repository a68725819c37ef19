//! One run: starts a cluster, its faults and its clients, and judges the result. The run's directory gets
//! `history.jsonl`, `history.edn`, `run.json` (settings and observations), `replicas.json` (the comparison of the
//! replicas' files), `results.json`, `report.html` and `logs/`.

use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_testbed::TestbedError;
use raftmq_testbed::programs::Servers;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::watch;

use crate::checker::replicas::AllowedDifferences;
use crate::checker::{self, Evidence, recovery, register, replicas};
use crate::nemesis::{self, FaultPlan, catalogue};
use crate::run_dir::{self, RunDirLock};
use raftmq_testbed::faults::production::ProductionOptions;
use raftmq_testbed::faults::{FaultyCluster, FaultyClusterOptions, OwnDisks};
use raftmq_verify::edn;
use raftmq_verify::history::{EventKind, HistoryRecorder};
use raftmq_verify::ops::Ops;
use raftmq_verify::report::{Report, RunFacts};
use raftmq_verify::settings::{AckLevel, FlushMode, ServerKind, Settings};
use raftmq_verify::workload::client::ClusterAddrs;
use raftmq_verify::workload::{Clients, Workload, timer, transaction};

/// The variable that tells a sabotaged broker which promise to break.
const SABOTAGE: &str = "RAFTMQ_SABOTAGE";
/// Clients work for this time before the first fault.
const WARM_UP: Duration = Duration::from_secs(2);
/// Clients work for the recovery limit and this time after the last fault.
const AFTERWARDS: Duration = Duration::from_secs(2);
/// Longest time until all replicas are up to date.
const WHOLE_LIMIT: Duration = Duration::from_secs(90);
/// Settings of brokers with a bucket. A segment leaves the disk as soon as it is uploaded.
const WITH_BUCKET: [(&str, &str); 3] = [
    ("tieredStoreLocalLogBytes", "1"),
    ("tieredStoreUploadInterval", "250"),
    ("cleanResourceInterval", "1000"),
];
/// The cluster's directory below the run's. It is removed unless the run is invalid.
const CLUSTER: &str = "cluster";

/// Options of a run that are not part of its settings.
#[derive(Clone, Debug)]
pub struct RunOptions {
    /// The run's directory.
    pub dir: PathBuf,
    /// RaftMQ's programs.
    pub bin_dir: PathBuf,
    /// Directory of an older broker that every replica begins with.
    pub old_bin_dir: Option<PathBuf>,
    /// The folder `benches` of the sources, for Java servers.
    pub scripts: PathBuf,
    /// Time from the end of a fault to the next one.
    pub interval: Duration,
    /// Length of a fault.
    pub hold: Duration,
    /// Two faults may overlap.
    pub overlap: bool,
    /// Further settings of the brokers.
    pub broker_settings: Vec<(String, String)>,
    /// Keeps the servers' data even if the run is valid.
    pub keep: bool,
    /// How the history is judged.
    pub judge: JudgeOptions,
}

/// How a history is judged.
#[derive(Clone, Debug)]
pub struct JudgeOptions {
    /// The Go module of porcupine, which checks registers and queues a second time.
    pub porcupine: PathBuf,
    /// Porcupine checks the queues, too. Without its answer the run is undecided.
    pub porcupine_required: bool,
}

/// What the command line adds to a run. `run.json` has it beside the settings, except in older runs.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Invocation {
    pub production: bool,
    pub facts: RunFacts,
    /// Sentences for the report.
    pub notes: Vec<String>,
    /// From the user's file. The settings that the run needs take precedence.
    #[serde(skip)]
    pub file_settings: Vec<(String, String)>,
}

/// The content of `run.json`.
#[derive(Serialize, Deserialize)]
struct StoredRun {
    #[serde(flatten)]
    settings: Settings,
    #[serde(flatten)]
    invocation: Invocation,
}

/// Does a run and judges it. A failed run is in the results, not an error.
///
/// # Errors
/// The directory cannot be written.
pub async fn test(settings: &Settings, options: &RunOptions) -> Result<Value, TestbedError> {
    Ok(test_on(settings, options, Invocation::default()).await?.0)
}

/// As [`test`], and also returns the report.
pub(crate) async fn test_on(
    settings: &Settings,
    options: &RunOptions,
    invocation: Invocation,
) -> Result<(Value, Report), TestbedError> {
    let dir = &options.dir;
    let cluster = dir.join(CLUSTER);
    let _lock = RunDirLock::acquire(dir)?;
    run_dir::clear(&cluster, dir.join("history.jsonl").exists())?;
    let mut settings = settings.clone();
    for old in ["replicas.json", "results.json"] {
        // From an earlier run in this directory.
        let _ = std::fs::remove_file(dir.join(old));
    }
    if let Err(error) = play(&mut settings, options, &invocation).await {
        settings.harness_failure.get_or_insert(error.to_string());
    }
    let stored = StoredRun {
        settings,
        invocation,
    };
    write_json(&dir.join("run.json"), &stored)?;
    if let Err(error) = copy_logs(&cluster.join("logs"), &dir.join("logs")) {
        eprintln!("the servers' logs are not kept: {error}");
    }
    let (results, report) = judge_and_report(dir, &options.judge)?;
    if !options.keep && results.get("valid?") != Some(&Value::Bool(false)) {
        // Nothing needs it any more, so an error does not matter.
        let _ = std::fs::remove_dir_all(&cluster);
    }
    Ok((results, report))
}

async fn play(
    settings: &mut Settings,
    options: &RunOptions,
    invocation: &Invocation,
) -> Result<(), TestbedError> {
    let production = invocation.production;
    let workload = Workload::named(&settings.workload).ok_or_else(|| {
        TestbedError::Failed(format!("there is no workload {}", settings.workload))
    })?;
    let path = options.dir.join("history.jsonl");
    let file = File::create(&path).map_err(TestbedError::io(&path))?;
    let mut cluster = cluster_options(settings, options)?;
    let mut of_file = invocation.file_settings.clone();
    of_file.retain(|(key, _)| cluster.settings.iter().all(|(own, _)| own != key));
    cluster.settings.extend(of_file);
    let cluster = Arc::new(match production {
        true => ProductionOptions::for_fault_test(cluster).start().await?,
        false => FaultyCluster::start(cluster).await?,
    });
    let mut of_clients = settings.clone();
    if production && workload.uses_one_set(settings.door) {
        of_clients.sets = 1;
    }
    let sets = of_clients.sets.max(1);
    let recorder = Arc::new(HistoryRecorder::new(Box::new(file)));
    let place = ClusterAddrs {
        namesrv: cluster.namesrv_addr(),
        sets: cluster.sets()[..sets].to_vec(),
        addrs: (0..sets)
            .flat_map(|set| cluster.addrs_of(set).to_vec())
            .collect(),
    };
    let mut clients = Clients::start_with_access(
        workload,
        place,
        &of_clients,
        recorder.clone(),
        cluster.access(),
    )
    .await?;
    let done = phases(settings, options, &cluster, &recorder, &mut clients).await;
    cluster.stop().await;
    recorder.flush().map_err(TestbedError::io(&path))?;
    if done.is_ok() && settings.servers == ServerKind::Raftmq && settings.not_whole.is_none() {
        let stores = |set| -> Vec<_> {
            (0..settings.replicas)
                .map(|replica| cluster.store_dir_of(set, replica))
                .collect()
        };
        let sets: Vec<_> = cluster.sets();
        let sets: Vec<_> = sets.into_iter().zip((0..).map(stores)).collect();
        let allowed = AllowedDifferences {
            unflushed_lost: settings.committed_may_be_lost(),
            ..AllowedDifferences::NOTHING
        };
        // The worst set's verdict.
        let check = move || {
            let verdicts = sets.iter().map(|(set, stores)| {
                let verdict = replicas::check(stores, allowed);
                verdict.with("set", set)
            });
            let worst = verdicts.max_by_key(|verdict| verdict.valid);
            worst.map(|verdict| verdict.json()).unwrap_or_default()
        };
        let verdict = tokio::task::spawn_blocking(check).await;
        let verdict = verdict
            .unwrap_or_else(|e| serde_json::json!({"valid?": "unknown", "why": e.to_string()}));
        write_json(&options.dir.join("replicas.json"), &verdict)?;
    }
    done
}

/// The faults, the time to recover, and the final reads.
async fn phases(
    settings: &mut Settings,
    options: &RunOptions,
    cluster: &Arc<FaultyCluster>,
    recorder: &Arc<HistoryRecorder>,
    clients: &mut Clients,
) -> Result<(), TestbedError> {
    tokio::time::sleep(WARM_UP).await;
    if settings.bucket {
        clients.wait_for_cold_messages().await?;
    }
    if settings.sabotage.is_some() {
        // A sabotaged set may lose messages, but not its members: those are synced first.
        for replica in 0..settings.replicas {
            let store = cluster.store_dir(replica);
            let synced = File::open(&store).and_then(|s| Ok(rustix::fs::syncfs(s)?));
            synced.map_err(TestbedError::io(store))?;
        }
    }
    let (stop, stopped) = watch::channel(false);
    let plan = FaultPlan {
        seed: settings.seed,
        faults: settings.faults.clone(),
        interval: options.interval,
        hold: options.hold,
        overlap: options.overlap,
    };
    if settings.faults.is_empty() {
        tokio::time::sleep(Duration::from_secs(settings.seconds)).await;
    } else {
        let driven = tokio::spawn(nemesis::drive(
            cluster.clone(),
            plan,
            recorder.clone(),
            stopped,
        ));
        tokio::time::sleep(Duration::from_secs(settings.seconds)).await;
        // This fails only when the faults have ended already.
        let _ = stop.send(true);
        let driven = driven.await;
        let summary =
            driven.map_err(|e| TestbedError::Failed(format!("the nemesis failed: {e}")))??;
        let counts = summary.counts.iter();
        settings.happened = counts
            .map(|(name, c)| (name.clone(), c.took_place.into()))
            .collect();
        settings.problems = summary.problems;
        if let Some(failure) = summary.failures.first() {
            settings.harness_failure = Some(failure.clone());
        }
    }
    recorder.nemesis(EventKind::Info, recovery::HEALED, &[], "");
    let healed = Instant::now();
    let limit = Duration::from_millis(settings.recovery_limit_ms);
    let whole = cluster.wait_whole(WHOLE_LIMIT).await;
    settings.whole_ms = u64::try_from(healed.elapsed().as_millis()).ok();
    if let Err(error) = whole {
        settings.whole_ms = None;
        settings.not_whole = Some(error.to_string());
    }
    tokio::time::sleep((limit + AFTERWARDS).saturating_sub(healed.elapsed())).await;
    for replica in 0..settings.replicas {
        let bytes = cluster.resident_bytes(replica).await;
        settings.resident_mib.push(bytes.unwrap_or(0) >> 20);
    }
    clients.stop().await;
    recorder.nemesis(EventKind::Info, recovery::STOPPED, &[], "");
    // A set that was not whole under load will not become whole without it.
    if settings.not_whole.is_none()
        && let Err(error) = cluster.wait_whole(WHOLE_LIMIT).await
    {
        settings.not_whole = Some(error.to_string());
    }
    if let Err(missing) = clients.read_all().await {
        settings.not_whole.get_or_insert(missing);
    }
    settings.cold_reads = clients.cold_reads();
    Ok(())
}

fn cluster_options(
    settings: &Settings,
    options: &RunOptions,
) -> Result<FaultyClusterOptions, TestbedError> {
    let servers = match settings.servers {
        ServerKind::Raftmq => Servers::RaftMq(options.bin_dir.clone()),
        ServerKind::JavaDledger => Servers::JavaDledger(java(options)?),
        ServerKind::JavaMaster => Servers::JavaMaster(java(options)?),
    };
    let faults = catalogue().iter().filter(|fault| {
        let name = |wanted: &String| wanted.split(':').next() == Some(fault.name);
        settings.faults.iter().any(name)
    });
    let needs: Vec<_> = faults.map(|f| f.needs).collect();
    let mut broker = vec![
        (
            "flushDiskType",
            match settings.flush {
                FlushMode::Sync => "SYNC_FLUSH",
                FlushMode::Async => "ASYNC_FLUSH",
            },
        ),
        ("slaveReadEnable", "true"),
    ];
    if settings.servers == ServerKind::Raftmq {
        // A stopped leader forwards requests for clients with old routes. Here those clients are gone by then.
        broker.push(("drainTimeout", "2000"));
        broker.push(match settings.ack {
            AckLevel::Sync => ("brokerRole", "SYNC_MASTER"),
            AckLevel::Async => ("brokerRole", "ASYNC_MASTER"),
            AckLevel::All => ("ackQuorum", "all"),
        });
    }
    if settings.bucket {
        broker.extend(WITH_BUCKET);
    } else if settings.trims {
        broker.push(("cleanResourceInterval", "1000"));
    }
    // `disk-taken` expects a broker to make room on a disk that stays full. Otherwise no message may be missing.
    let is_taken = settings.faults.iter().any(|f| f.starts_with("disk-taken"));
    broker.push((
        "cleanFileForciblyEnable",
        if is_taken { "true" } else { "false" },
    ));
    let majority = (settings.replicas / 2 + 1).to_string();
    if settings.servers == ServerKind::JavaMaster {
        // As many as a majority of RaftMQ's replicas: the master and one of two slaves.
        broker.push(("inSyncReplicas", &majority));
    }
    if settings.workload == "transaction" {
        broker.extend(transaction::BROKER);
    }
    if settings.workload == "timer" {
        broker.extend(timer::BROKER);
    }
    let broker = broker
        .into_iter()
        .map(|(k, v)| (k.to_owned(), v.to_owned()));
    let disks = match needs.iter().any(|n| n.disks) {
        _ if needs.iter().any(|n| n.set_disks) => OwnDisks::LastSet,
        true => OwnDisks::Processes,
        false => OwnDisks::Nobody,
    };
    Ok(FaultyClusterOptions {
        sets: settings.sets.max(1),
        replicas: settings.replicas,
        master_and_slaves: settings.slaves > 0,
        witness: settings.witness,
        standby: settings.standby,
        network: needs.iter().any(|n| n.network),
        disks,
        clocks: needs.iter().any(|n| n.clocks),
        bucket: settings.bucket,
        seed: settings.seed,
        env: settings
            .sabotage
            .iter()
            .map(|sabotage| (SABOTAGE.to_owned(), sabotage.clone()))
            .collect(),
        settings: broker
            .chain(options.broker_settings.iter().cloned())
            .collect(),
        old_bin_dir: options.old_bin_dir.clone(),
        ..FaultyClusterOptions::new(servers, options.dir.join(CLUSTER))
    })
}

fn java(options: &RunOptions) -> Result<PathBuf, TestbedError> {
    let run = options.scripts.join("java-peer").join("run");
    std::path::absolute(&run).map_err(TestbedError::io(run))
}

/// Judges the run in `dir`, also a second time, and writes results, report and EDN.
///
/// # Errors
/// A file is missing or cannot be written. An unreadable history is in the results, not an error.
pub fn judge(dir: &Path, how: &JudgeOptions) -> Result<Value, TestbedError> {
    Ok(judge_and_report(dir, how)?.0)
}

/// As [`judge`], and also returns the report.
pub(crate) fn judge_and_report(
    dir: &Path,
    how: &JudgeOptions,
) -> Result<(Value, Report), TestbedError> {
    let StoredRun {
        settings,
        invocation,
    } = read_json(&dir.join("run.json"))?;
    let path = dir.join("history.jsonl");
    let (mut ops, unreadable) = match read_ops(&path) {
        Ok(ops) => (ops, None),
        Err(why) => (Ops::default(), Some(why)),
    };
    checker::prepare(&mut ops, &settings);
    let program = dir.join("porcupine");
    let built = match ops.registers.is_empty() && !how.porcupine_required {
        true => Err("no registers".to_owned()),
        false => register::build_porcupine(&how.porcupine, &program),
    };
    let logs = logs(&dir.join("logs"));
    let mut results = checker::check(&Evidence {
        ops: &ops,
        settings: &settings,
        logs: &logs,
        replicas: read_json(&dir.join("replicas.json")).ok(),
        porcupine: built
            .as_ref()
            .map(|()| program.as_path())
            .map_err(String::as_str),
        porcupine_required: how.porcupine_required,
    });
    // The program is large and built quickly.
    let _ = std::fs::remove_file(&program);
    if let (Some(why), Some(all)) = (unreadable, results.as_object_mut()) {
        all.insert("valid?".to_owned(), Value::from("unknown"));
        all.insert("why".to_owned(), Value::from(why));
    }
    // The harness may have caused whatever the checkers report.
    if settings.harness_failure.is_some() {
        results["valid?"] = Value::from("unknown");
    }
    write_json(&dir.join("results.json"), &results)?;
    let mut report = Report::of_fault_test(&ops, &settings, &results, invocation.facts);
    report.notes.extend(invocation.notes);
    let page = dir.join("report.html");
    std::fs::write(&page, report.html()).map_err(TestbedError::io(page))?;
    let out = dir.join("history.edn");
    if let Ok(history) = File::open(&path) {
        let file = File::create(&out).map_err(TestbedError::io(&out))?;
        if let Err(error) = edn::export(BufReader::new(history), file) {
            eprintln!("{}: {error}", out.display());
        }
    }
    Ok((results, report))
}

fn read_ops(path: &Path) -> Result<Ops, String> {
    let file = File::open(path).map_err(|e| format!("{}: {e}", path.display()))?;
    Ops::read(BufReader::with_capacity(1 << 20, file)).map_err(|e| e.to_string())
}

fn logs(dir: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut logs: Vec<_> = files.map(|f| f.path()).filter(|p| p.is_file()).collect();
    logs.sort();
    logs
}

fn copy_logs(from: &Path, to: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(to)?;
    for log in logs(to) {
        std::fs::remove_file(log)?;
    }
    for log in logs(from) {
        if let Some(name) = log.file_name() {
            std::fs::copy(&log, to.join(name))?;
        }
    }
    Ok(())
}

fn read_json<T: serde::de::DeserializeOwned>(path: &Path) -> Result<T, TestbedError> {
    let file = File::open(path).map_err(TestbedError::io(path))?;
    serde_json::from_reader(BufReader::new(file))
        .map_err(|e| TestbedError::Failed(format!("{}: {e}", path.display())))
}

fn write_json(path: &Path, value: &impl serde::Serialize) -> Result<(), TestbedError> {
    let text = serde_json::to_vec_pretty(value)
        .map_err(|e| TestbedError::Failed(format!("{}: {e}", path.display())))?;
    std::fs::write(path, text).map_err(TestbedError::io(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_of_the_harness_makes_a_stored_run_undecided() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("history.jsonl"), "").unwrap();
        let how = JudgeOptions {
            porcupine: PathBuf::new(),
            porcupine_required: false,
        };
        let judged = |failure: Option<&str>| {
            // As an older release has stored it, without the facts.
            let run = serde_json::json!({"workload": "log", "replicas": 3, "problems": ["not whole"], "harness-failure": failure});
            write_json(&dir.path().join("run.json"), &run).unwrap();
            judge_and_report(dir.path(), &how).unwrap()
        };
        assert_eq!(judged(None).0["valid?"], false);
        let (results, report) = judged(Some("cannot mount"));
        assert_eq!(results["valid?"], "unknown");
        let text = report.sentences().join("\n");
        for part in [
            "The harness failed: cannot mount",
            "Unconfirmed: ",
            "one set of 3 replicas",
        ] {
            assert!(text.contains(part), "{text}");
        }
    }
}
