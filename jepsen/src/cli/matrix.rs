//! The command `matrix`: runs every kind of fault with every workload that it can affect, in all modes that promise
//! something about it.

use std::fmt::Write;
use std::path::PathBuf;

use clap::Args;
use raftmq_testbed::TestbedError;

use super::campaign::{self, RunInputs, RunResult};
use crate::checker::verdict::Valid;

/// Workload, faults, further arguments.
type Config = (&'static str, &'static str, &'static str);

/// Servers, name of the configuration, result.
type Row = (String, String, RunResult);

/// All configurations.
#[rustfmt::skip]
pub const CONFIGS: [Config; 89] = [
    // Processes.
    ("log", "kill:leader", ""),
    ("log", "kill:minority,kill:majority,kill:all", "--flush async"),
    ("log", "restart:leader,isolate-leader", "--overlap"),
    ("log", "restart:leader", "--sets 3 --queues 6"),
    ("max-offset", "restart:leader,reset", "--ack async --overlap"),
    ("log", "restart-storm", "--flush async"),
    ("log", "pause:leader,pause:majority", ""),
    ("log", "stop:leader,transfer", ""),
    ("log", "kill:leader,partition-halves,pause:leader", "--overlap"),
    ("log", "kill:majority,partition-ring", "--replicas 5"),
    ("log", "kill:leader", "--rate 0 --concurrency 64 -- mappedFileSizeCommitLog=4194304"),
    // Networks.
    ("log", "partition-halves,partition-leader", ""),
    ("log", "isolate-leader,one-way", ""),
    ("log", "bridge,partition-ring", "--replicas 5"),
    ("log", "flapping,one-way", "--flush async"),
    ("log", "delay,loss", ""),
    ("log", "reset,duplicate,reorder", ""),
    ("log", "throttle,kill:leader", "--overlap"),
    // A master with slaves.
    ("log", "kill:leader,kill:follower,kill:all,pause:leader,pause:follower,swap-master", "--slaves 1 --flush async"),
    ("log", "isolate-leader,partition-leader,one-way,wipe-rejoin:follower", "--slaves 1 --flush async"),
    ("log", "power:leader,power:follower,power-leader-fast", "--slaves 1 --flush async"),
    ("log", "power:all,power:leader", "--slaves 1"),
    ("log", "lose-master,depose-master", "--slaves 1 --flush async"),
    ("log", "kill:leader,kill:all,isolate-leader,swap-master", "--slaves 1 --ack async --flush async"),
    ("log", "kill:leader,pause:leader,isolate-leader,partition-halves", "--slaves 2 --flush async"),
    ("log", "power:leader,power:follower,wipe-rejoin:leader,wipe-rejoin:follower", "--slaves 2 --flush async"),
    // Power.
    ("log", "power:all", ""),
    ("log", "power:leader,power:majority", ""),
    ("log", "power-leader-fast", ""),
    ("log", "power-leader-fast", "--flush async"),
    ("log", "part-kill", ""),
    ("log", "part-kill", "--flush async"),
    ("log", "pause-kill", ""),
    ("log", "pause-kill", "--flush async"),
    ("log", "power:all,power:majority", "--flush async"),
    // Disks and files.
    ("log", "disk-full", ""),
    // The log needs an old part that can be deleted when the disk is full.
    ("log", "disk-taken", "--interval 12 --rate 0 --concurrency 64"),
    ("log", "disk-hang,disk-slow", ""),
    ("log", "fsync-error", ""),
    ("log", "bitflip:segment,bitflip:sparse-index,bitflip:marks,bitflip:snapshot", ""),
    ("log", "bitflip:queue,bitflip:key-index,bitflip:metadata", ""),
    ("log", "bitflip:segment,truncate:segment,old-copy:segment", "--replicas 5"),
    ("log", "truncate:segment,truncate:sparse-index,truncate:marks,truncate:snapshot", ""),
    ("log", "truncate:queue,truncate:key-index,truncate:metadata", ""),
    ("log", "old-copy:segment,old-copy:queue,old-copy:key-index", ""),
    ("log", "old-copy:metadata,old-copy:snapshot", ""),
    ("log", "trim-past", ""),
    // Clocks, members, names.
    ("log", "clock-jump,clock-skew,clock-strobe", ""),
    ("log", "clock-days", ""),
    ("log", "grow-shrink", ""),
    ("log", "wipe-rejoin,wipe-two", ""),
    ("log", "transfer,transfer-dead,namesrv-kill", "--overlap"),
    ("log", "namesrv-kill", ""),
    ("log", "hostile-clients,kill:leader", "--overlap"),
    ("log", "restart-beside-isolated-leader", ""),
    // Acknowledgement levels.
    ("log", "kill:leader,isolate-leader", "--ack async"),
    ("log", "kill:leader,pause:follower", "--ack all"),
    // Several sets in each process.
    ("log", "kill:leader,partition-leader", "--sets 3 --queues 6"),
    ("log", "power:all,power:leader", "--sets 3 --queues 6"),
    ("log", "set-disk,drain", "--sets 3 --queues 6"),
    ("ordered", "transfer,kill:leader", "--sets 3 --queues 6 --overlap"),
    // A tiered store.
    ("log", "bucket-down,bucket-hang,bucket-slow,kill:leader,pause:leader", "--sets 3 --queues 6 --overlap"),
    ("log", "bucket-errors,bucket-wrong-bytes,bucket-drop-writes,bucket-lose,kill:leader", "--sets 3 --queues 6 --overlap"),
    ("log", "bucket-errors,wipe-rejoin,transfer", "--overlap"),
    // Other workloads.
    ("duplicates", "kill:leader,partition-leader,transfer", ""),
    ("duplicates", "kill:leader,restart:leader,pause:leader,isolate-leader", "--sets 3 --queues 6"),
    ("ordered", "kill:leader,partition-halves", ""),
    ("ordered", "transfer,reset", "--overlap"),
    ("register", "partition-halves,isolate-leader", ""),
    ("register", "kill:leader,pause:leader,clock-strobe", ""),
    ("max-offset", "isolate-leader,pause:leader", ""),
    ("max-offset", "kill:leader,transfer", "--ack async"),
    ("resume", "kill:leader,transfer", ""),
    ("resume", "partition-leader,power:all", ""),
    ("delay", "kill:leader,power:leader", ""),
    ("delay", "clock-jump,partition-halves", ""),
    ("timer", "kill:leader,power:leader", ""),
    ("timer", "partition-leader,transfer,pause:leader", ""),
    // One consumer reads all messages that come again.
    ("retry", "kill:leader,partition-leader", "--rate 200"),
    ("pop", "kill:leader,partition-leader", ""),
    ("pop", "pause:leader,transfer,power:leader", ""),
    ("pop-fifo", "kill:leader,partition-leader", ""),
    ("transaction", "kill:leader,partition-leader", ""),
    ("transaction", "power:leader,pause:leader,transfer", ""),
    // Two replicas and a witness, which runs in the name server.
    ("log", "kill:leader,kill:follower,pause:leader,namesrv-kill", "--witness --flush async"),
    ("log", "partition-leader,power:leader,power:follower,power:all", "--witness"),
    // Three replicas and a standby. In the last run a voter is away for long enough to be evicted.
    ("log", "kill:leader,pause:follower,power:all", "--standby"),
    ("log", "isolate-leader,delay,throttle", "--standby"),
    ("log", "kill:leader,kill:follower", "--standby --hold 12 -- replicaEvictAfterMs=5000"),
];

#[derive(Args)]
pub struct MatrixArgs {
    /// Length of the time with faults in each run, seconds.
    #[arg(long, default_value_t = 180)]
    seconds: u64,

    #[arg(long, default_value_t = 1)]
    seed: u64,

    /// Further arguments of every test. They override none of its own. For maximum load: --more="--rate 0 --concurrency
    /// 64".
    #[arg(long, default_value = "", allow_hyphen_values = true)]
    more: String,

    /// Directory of all runs. A run that is there already, with the same arguments and the same broker, is not
    /// repeated.
    #[arg(long)]
    dir: PathBuf,

    /// Runs only configurations whose name contains one of these texts.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,

    /// Servers: raftmq, java-dledger, java-master. With several, each configuration runs on all of them.
    #[arg(long, value_delimiter = ',', default_value = "raftmq")]
    servers: Vec<String>,
}

/// `log_kill-leader_flush-async`
fn name((workload, faults, more): &Config) -> String {
    // Settings of the brokers are not part of the name.
    let more = more.split(" -- ").next().unwrap_or_default();
    let text = format!("{workload}_{faults}_{}", more.replace("--", ""));
    let plain = |c: char| {
        if c.is_ascii_alphanumeric() || c == '_' {
            c
        } else {
            '-'
        }
    };
    text.chars()
        .map(plain)
        .collect::<String>()
        .trim_end_matches('_')
        .to_owned()
}

/// Does the missing runs and writes `summary.md` after each.
pub async fn run(args: &MatrixArgs) -> Result<Valid, TestbedError> {
    std::fs::create_dir_all(&args.dir).map_err(TestbedError::io(&args.dir))?;
    let (mut worst, go) = (Valid::True, campaign::has_go());
    let mut rows: Vec<Row> = Vec::new();
    let wanted = |name: &str| args.only.is_empty() || args.only.iter().any(|o| name.contains(o));
    for (number, config) in (0..).zip(&CONFIGS) {
        let name = name(config);
        if !wanted(&name) {
            continue;
        }
        for servers in &args.servers {
            let dir = match args.servers.len() {
                1 => args.dir.join(&name),
                _ => args.dir.join(servers).join(&name),
            };
            let words = words(config, servers, args, args.seed + number, go);
            let done = match campaign::earlier(&dir, &RunInputs::from(&words)?) {
                Some(done) => done,
                None => {
                    println!("== {servers} {name}");
                    campaign::test(&words, &dir).await?
                }
            };
            worst = worst.max(done.valid);
            rows.push((servers.clone(), name.clone(), done));
            let summary = args.dir.join("summary.md");
            std::fs::write(&summary, table(&rows)).map_err(TestbedError::io(summary))?;
        }
    }
    println!("{}", table(&rows));
    Ok(worst)
}

fn words(
    (workload, faults, more): &Config,
    servers: &str,
    args: &MatrixArgs,
    seed: u64,
    go: bool,
) -> Vec<String> {
    // Where Go is installed, porcupine has to confirm registers. The queues of a long run may exceed its memory limit.
    let confirms = go && *workload == "register";
    let opinion = if confirms { "--require-porcupine" } else { "" };
    let (seconds, others) = (args.seconds, &args.more);
    // When an argument is given twice, the last one counts.
    let line = format!(
        "--workload {workload} --nemesis {faults} --seconds {seconds} --seed {seed} --servers {servers} {opinion} {others} {more}"
    );
    line.split_whitespace().map(str::to_owned).collect()
}

fn table(rows: &[Row]) -> String {
    let mut text = String::from(
        "| servers | run | valid | acknowledged | lost | unknown, stored | first ack after the last fault, ms | after the slowest, ms | findings |\n\
         |---|---|---|---|---|---|---|---|---|\n",
    );
    for (servers, name, done) in rows {
        let valid = match done.valid {
            Valid::True => "yes",
            Valid::Unknown => "undecided",
            Valid::False => "**no**",
        };
        let recovery = done.results.get("recovery");
        let told = |field: &str| {
            let ms = recovery.and_then(|r| r.get(field)).filter(|v| !v.is_null());
            ms.map_or("–".to_owned(), ToString::to_string)
        };
        // Writing to a String cannot fail.
        let _ = writeln!(
            text,
            "| {servers} | {name} | {valid} | {} | {} | {} | {} | {} | {} |",
            done.count("acknowledged-count"),
            done.count("lost-count"),
            done.count("recovered-count"),
            told("first-ack-ms"),
            told("slowest-ms"),
            done.findings().join(", ")
        );
    }
    let sum = |field: &str| {
        rows.iter()
            .map(|(_, _, done)| done.count(field))
            .sum::<u64>()
    };
    let valid = rows.iter().filter(|(_, _, done)| done.valid == Valid::True);
    let _ = writeln!(
        text,
        "| | {} runs | {} | {} | {} | {} | | | |",
        rows.len(),
        valid.count(),
        sum("acknowledged-count"),
        sum("lost-count"),
        sum("recovered-count")
    );
    text
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::nemesis::catalogue;
    use raftmq_verify::workload::Workload;

    #[test]
    fn every_fault_and_workload_is_in_the_matrix() {
        let names: BTreeSet<_> = CONFIGS.iter().map(name).collect();
        assert_eq!(names.len(), CONFIGS.len(), "two have one name");
        for (_, workload, _) in Workload::ALL {
            assert!(CONFIGS.iter().any(|c| c.0 == workload), "{workload}");
        }
        let faults: BTreeSet<_> = CONFIGS.iter().flat_map(|c| c.1.split(',')).collect();
        // A fault without an option chooses a kind of file at random and may miss one. So all kinds must be named.
        for fault in catalogue()
            .iter()
            .filter(|f| f.options.contains(&"segment"))
        {
            for kind in fault.options {
                let name = format!("{}:{kind}", fault.name);
                assert!(faults.contains(name.as_str()), "{name}");
            }
        }
        // Upgrades need an older release, which benches/upgrade builds.
        for fault in catalogue().iter().filter(|f| !f.needs.old_release) {
            let is = |wanted: &&str| wanted.split(':').next() == Some(fault.name);
            assert!(faults.iter().any(is), "{}", fault.name);
        }
        for fault in &faults {
            let (name, option) = fault.split_once(':').unwrap_or((fault, ""));
            let known = catalogue().iter().find(|f| f.name == name);
            let known = known.unwrap_or_else(|| panic!("there is no fault {fault}"));
            assert!(
                option.is_empty() || known.options.contains(&option),
                "{fault}"
            );
        }
    }
}
