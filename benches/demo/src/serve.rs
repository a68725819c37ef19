//! `--serve`: a cluster in the foreground.
//!
//! It continues when a broker ends, because tests kill brokers. SIGUSR1 starts brokers that have ended.

use std::time::Duration;

use raftmq_testbed::process::ServerProcess;
use raftmq_testbed::programs::CONSOLE_PORT;
use raftmq_testbed::stop::StopSignal;
use raftmq_testbed::{Cluster, ClusterOptions, TestbedError};
use tokio::signal::unix::{SignalKind, signal};

/// Longest time until every set has a leader. It includes the recovery of a store of many gigabytes.
const READY_LIMIT: Duration = Duration::from_secs(120);
/// Interval of checks for processes that have ended.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Runs until `stop`.
///
/// # Errors
/// The cluster does not start, or the name server has ended.
pub async fn serve(options: ClusterOptions, stop: &mut StopSignal) -> Result<(), TestbedError> {
    let mut again = signal(SignalKind::user_defined1()).map_err(TestbedError::io("SIGUSR1"))?;
    let logs = options.dir.join("logs");
    let console = console(&options);
    let cluster = Cluster::start(options)?;
    tokio::select! {
        ready = cluster.wait_ready(READY_LIMIT) => ready?,
        () = stop.received() => return Ok(()),
    }
    tell(&cluster, &console);
    println!("# Logs: {}", logs.display());
    let mut told = vec![false; cluster.processes().count()];
    loop {
        tokio::select! {
            () = stop.received() => break,
            _ = again.recv() => {
                cluster.processes().try_for_each(ServerProcess::restart)?;
                tell_pids(&cluster);
            }
            () = tokio::time::sleep(LOOK_EVERY) => {}
        }
        cluster.namesrv.check()?;
        for (process, told) in cluster.processes().zip(&mut told) {
            let ended = process.ended().is_some();
            if ended && !*told {
                eprintln!(
                    "mqdemo: {} ended; SIGUSR1 to {} starts it again",
                    process.name(),
                    std::process::id()
                );
            }
            *told = ended;
        }
    }
    cluster.stop();
    Ok(())
}

/// Where the first broker has its console; empty: it has none.
fn console(options: &ClusterOptions) -> String {
    let chosen = |key: &str| {
        let mut settings = options.settings.iter();
        settings
            .find(|(k, _)| k == key)
            .map(|(_, value)| value.clone())
    };
    let port = chosen("consolePort");
    let port = port.unwrap_or_else(|| (options.port_base + CONSOLE_PORT).to_string());
    let host = chosen("consoleHost").unwrap_or_else(|| "127.0.0.1".to_owned());
    let scheme = match host.starts_with("127.") {
        true => "http",
        false => "https",
    };
    match port.as_str() {
        "0" => String::new(),
        port => format!("{scheme}://{host}:{port}"),
    }
}

fn tell(cluster: &Cluster, console: &str) {
    let namesrv = cluster.namesrv_addr();
    let sets: Vec<_> = cluster
        .sets()
        .into_iter()
        .map(|set| {
            let addrs: Vec<_> = cluster
                .brokers
                .iter()
                .filter(|b| b.set == set)
                .map(|b| b.addr.as_str())
                .collect();
            format!("{set}:{}", addrs.join(","))
        })
        .collect();
    let name = raftmq_testbed::cluster::CLUSTER_NAME;
    // Every client port serves gRPC, too.
    let grpc = &cluster.brokers[0].addr;
    println!(
        "READY NAMESRV_ADDR={namesrv} CLUSTER={name} BROKERS={} GRPC={grpc} CONSOLE={console}",
        sets.join(";")
    );
    tell_pids(cluster);
    println!("# A Java client or RocketMQ's own tools, from the RocketMQ distribution:");
    println!("#   export NAMESRV_ADDR={namesrv}");
    println!("#   sh bin/mqadmin clusterList");
    println!("#   sh bin/tools.sh org.apache.rocketmq.example.quickstart.Producer");
    println!("#   or in your own program: producer.setNamesrvAddr(\"{namesrv}\");");
    println!("#   a gRPC client of RocketMQ 5: endpoints {grpc}");
    if !console.is_empty() {
        println!("# The console: {console}");
    }
    println!("# Ctrl-C ends the cluster.");
}

/// Prints `PIDS namesrv=… broker-a-n0=…`, or `… node-0=…`, for tests that measure or kill a process.
fn tell_pids(cluster: &Cluster) {
    let processes = std::iter::once(&cluster.namesrv).chain(cluster.processes());
    let pids: Vec<_> = processes
        .filter_map(|p| Some(format!("{}={}", p.name(), p.pid()?)))
        .collect();
    println!("PIDS {}", pids.join(" "));
}
