//! `addSet`: founds a further broker set on processes that run, and gives it the topics that all other sets have.
//!
//! Every step finds out whether it is done already. So the command can be run again after a failure.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, bail};
use futures_util::future::join_all;
use raftmq_client::Admin;
use raftmq_client::admin::{members, removal};
use raftmq_remoting::body::{ClusterInfo, ProcessStatus, RaftStatus};
use raftmq_remoting::response_code;

use super::fill_set;
use crate::output;
use crate::progress::{self, Found};
use crate::sets::{self, listed, told};

/// Longest time without progress until a process responds, or the new set has a leader.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
pub struct Args {
    /// Name of the new set
    #[arg(value_name = "NAME")]
    name: String,
    /// The client address of each process that gets a replica, comma-separated
    #[arg(
        long = "on",
        value_name = "ADDR,ADDR,ADDR",
        value_delimiter = ',',
        required = true
    )]
    on: Vec<String>,
    /// Does not ask for confirmation if two replicas share a rack, or if the number of replicas is even
    #[arg(short = 'y', long = "yes")]
    yes: bool,
    /// Creates the set without its messages, although the name servers remember a set of this name whose members are down
    #[arg(long = "accept-data-loss")]
    accepts_loss: bool,
}

/// # Errors
/// The name belongs to another set, the processes do not fit, one of them refuses, or the set gets no leader. The text says what is done already.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let name = &args.name;
    let mut processes = Vec::new();
    for addr in &args.on {
        processes.push(process_at(admin, addr).await?);
    }
    let known = admin.cluster_info().await?;
    check(name, &processes, &known)?;
    let others = sets::of_cluster(&known, Some(&processes[0].cluster)).unwrap_or_default();
    if removal::removed_sets(admin, &others)
        .await
        .contains_key(name)
    {
        bail!("{name} was removed from the cluster: choose another name");
    }
    // A set that is registered and has passed the check is only continued.
    let is_new = !known.broker_addr_table.contains_key(name);
    let may_create = args.accepts_loss || !is_new;
    if !may_create && admin.remembered_sets().await?.contains(name) {
        bail!(
            "the name servers remember a set {name}, and none of its members is registered: start one of them, or choose another \
             name. If all their data is permanently lost, add --accept-data-loss"
        );
    }
    if let Some(question) = question(name, &processes) {
        output::confirm(&question, args.yes)?;
    }
    let statuses = (others.iter().filter(|set| set.name != *name))
        .map(|set| sets::status(&set.addrs, async |addr| admin.raft_status(addr).await));
    let statuses = Vec::from_iter(join_all(statuses).await.into_iter().flatten());
    if let Some(warning) = rollback_warning(name, &statuses) {
        eprintln!("mqadmin: {warning}");
    }
    for (addr, process) in args.on.iter().zip(&processes) {
        let settings = settings(name, process, &processes);
        let add = admin.add_broker_accepting_loss(addr, settings, args.accepts_loss);
        if process.sets.iter().any(|r| r.set == *name) {
            if args.accepts_loss {
                // It may be waiting for this flag. Otherwise it refuses the request.
                let _ = add.await;
            }
            output::print(&format!(
                "{} has a replica of {name} already\n",
                process.name
            ))?;
            continue;
        }
        let added = add.await;
        added.map_err(|e| anyhow::anyhow!("{}: {}", process.name, told(&e)))?;
        output::print(&format!("{} has a replica of {name}\n", process.name))?;
    }
    let leader = progress::until(PATIENCE, async || leader(admin, args).await).await;
    let hint = match may_create {
        true => "",
        false => {
            " (if a broker logs a record of an earlier set whose data is lost, add --accept-data-loss)"
        }
    };
    let (leader, addr) = leader.with_context(|| format!("{name} has no leader yet{hint}"))?;
    output::print(&format!("{leader} leads {name}\n"))?;
    if is_new {
        let version = progress::until(PATIENCE, async || version(admin, name, &addr).await);
        version.await?;
    }
    fill_set::run(admin, &processes[0].cluster, name, &addr).await
}

/// The process behind a client port.
///
/// # Errors
/// It does not answer.
pub async fn process_at(admin: &Admin, addr: &str) -> anyhow::Result<ProcessStatus> {
    let look = async || match admin.process_status(addr).await {
        Ok(process) => Ok(Found::Done(process)),
        // A new machine cannot check a password until it has copied the log.
        Err(e) if e.code() == Some(response_code::SERVICE_NOT_AVAILABLE) => {
            Ok(Found::Missing(format!("{addr}: {}", told(&e))))
        }
        Err(e) => bail!("{addr}: {}", told(&e)),
    };
    progress::until(PATIENCE, look).await
}

/// # Errors
/// Two addresses lead to one process, the processes are of different clusters, or the set exists elsewhere.
fn check(name: &str, processes: &[ProcessStatus], known: &ClusterInfo) -> anyhow::Result<()> {
    let mut names = BTreeMap::new();
    for process in processes {
        if names.insert(&process.name, &process.peer_addr).is_some() {
            bail!(
                "two of the processes are called {}: each needs a raftSelfId of its own",
                process.name
            );
        }
        if process.peer_addr.is_empty() {
            bail!("{} belongs to no set yet", process.name);
        }
        let is_standby = process.sets.iter().any(|replica| {
            let standbys = known.standbys.get(&replica.set);
            standbys.is_some_and(|addrs| addrs.contains(&replica.client_addr))
        });
        if is_standby && processes.len() > 1 {
            bail!(
                "{} is a standby: leave it out, because it copies the new set by itself",
                process.name
            );
        }
        let first = &processes[0];
        if process.cluster != first.cluster {
            bail!(
                "{} belongs to the cluster {}, and {} to {}",
                first.name,
                first.cluster,
                process.name,
                process.cluster
            );
        }
    }
    let held = processes
        .iter()
        .any(|p| p.sets.iter().any(|r| r.set == name));
    match known.broker_addr_table.get(name) {
        Some(set) if !held => {
            let addrs: Vec<_> = set.broker_addrs.values().map(String::as_str).collect();
            bail!(
                "there is a set {name} already, at {}: choose another name",
                listed(&addrs)
            )
        }
        _ => Ok(()),
    }
}

/// Warnings for the operator before the set exists.
fn question(name: &str, processes: &[ProcessStatus]) -> Option<String> {
    let mut doubts = Vec::new();
    for (i, process) in processes.iter().enumerate() {
        let mut before = processes[..i].iter();
        let in_rack = |other: &&ProcessStatus| other.rack == process.rack;
        if let Some(other) = before.find(in_rack).filter(|_| !process.rack.is_empty()) {
            doubts.push(format!(
                "{} and {} are in the rack {}, and fail together with it.",
                other.name, process.name, process.rack
            ));
        }
    }
    let replicas = processes.len();
    if replicas.is_multiple_of(2) {
        doubts.push(format!(
            "{replicas} replicas survive no more failures than {}.",
            replicas - 1
        ));
    }
    match doubts.is_empty() {
        true => None,
        false => Some(format!("{} Make {name} all the same?", doubts.join(" "))),
    }
}

/// Warns if the other sets can still return to an older release, because the new one cannot.
fn rollback_warning(name: &str, others: &[RaftStatus]) -> Option<String> {
    // A set that has just been created has version 0 for a moment.
    let mut others = others.iter().filter(|set| set.set_version > 0);
    let (set, version) = others.find_map(|set| Some((&set.set, members::newer_version(set)?)))?;
    Some(format!(
        "the upgrade of {set} is not finalized, and {name} begins with version {version}: you can then roll back only after \
         removeSet {name}."
    ))
}

/// The settings in which the new set differs from the others of one process.
fn settings(name: &str, process: &ProcessStatus, processes: &[ProcessStatus]) -> String {
    let peers: Vec<_> = processes
        .iter()
        .map(|p| format!("{}-{}", p.name, p.peer_addr))
        .collect();
    format!(
        "brokerName={name}\nraftSelfId={}\nraftPeers={}\n",
        process.name,
        peers.join(";")
    )
}

/// The leader's name and address.
async fn leader(admin: &Admin, args: &Args) -> anyhow::Result<Found<(String, String)>> {
    let mut missing = Vec::new();
    for addr in &args.on {
        let process = process_at(admin, addr).await?;
        let Some(replica) = process.sets.iter().find(|r| r.set == args.name) else {
            bail!("{} has no replica of {} any more", process.name, args.name);
        };
        if !replica.stopped.is_empty() {
            missing.push(format!("{}: {}", process.name, replica.stopped));
            continue;
        }
        match admin.raft_status(&replica.client_addr).await {
            Ok(status) if status.leader_id != 0 => {
                let leader = members::leader(&status);
                let addr = leader.map_or(&replica.client_addr, |leader| &leader.client_addr);
                return Ok(Found::Done((status.leader_name.clone(), addr.clone())));
            }
            Ok(_) => missing.push(format!("{} waits for the others", process.name)),
            Err(e) => missing.push(format!("{}: {}", process.name, told(&e))),
        }
    }
    Ok(Found::Missing(missing.join("; ")))
}

/// A new set gets its version shortly after its first election. Until then it cannot store every group and topic.
async fn version(admin: &Admin, name: &str, leader: &str) -> anyhow::Result<Found<()>> {
    Ok(match admin.raft_status(leader).await {
        Ok(status) if status.set_version > 0 => Found::Done(()),
        Ok(_) => Found::Missing(format!("{name} has no version yet")),
        Err(e) => Found::Missing(format!("{leader}: {}", told(&e))),
    })
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::{BrokerData, RaftReplica, ReplicaOfProcess};

    use super::*;

    fn process(name: &str, rack: &str) -> ProcessStatus {
        ProcessStatus {
            name: name.into(),
            cluster: "C".into(),
            rack: rack.into(),
            peer_addr: format!("{name}.lan:10912"),
            ..Default::default()
        }
    }

    #[test]
    fn all_founders_get_the_same_list_of_peers() {
        let processes = [process("n0", ""), process("n1", "")];
        assert_eq!(
            settings("d", &processes[1], &processes),
            "brokerName=d\nraftSelfId=n1\nraftPeers=n0-n0.lan:10912;n1-n1.lan:10912\n"
        );
    }

    #[test]
    fn processes_that_do_not_fit_are_refused() {
        let none = ClusterInfo::default();
        let refused = |processes: &[ProcessStatus], known: &ClusterInfo| {
            check("d", processes, known).unwrap_err().to_string()
        };
        let (n0, mut n1) = (process("n0", ""), process("n1", ""));
        assert!(check("d", &[n0.clone(), n1.clone()], &none).is_ok());
        assert_eq!(
            refused(&[n0.clone(), n0.clone()], &none),
            "two of the processes are called n0: each needs a raftSelfId of its own"
        );
        let mut known = ClusterInfo::default();
        let set = BrokerData {
            broker_addrs: [(0, "x:1".to_owned())].into(),
            ..Default::default()
        };
        known.broker_addr_table.insert("d".into(), set);
        assert_eq!(
            refused(&[n0.clone(), n1.clone()], &known),
            "there is a set d already, at x:1: choose another name"
        );
        n1.sets.push(ReplicaOfProcess {
            set: "d".into(),
            ..Default::default()
        });
        assert!(
            check("d", &[n0.clone(), n1.clone()], &known).is_ok(),
            "it is continued"
        );
        n1.cluster = "D".into();
        assert_eq!(
            refused(&[n0, n1], &none),
            "n0 belongs to the cluster C, and n1 to D"
        );
    }

    #[test]
    fn a_set_that_would_prevent_a_rollback_is_announced() {
        let warning = |set_version, known: [u32; 2]| {
            let replica = |version: u32| RaftReplica {
                newest_version: version.into(),
                reachable: true,
                ..Default::default()
            };
            let set = RaftStatus {
                set: "a".into(),
                set_version,
                replicas: known.map(replica).into(),
                ..Default::default()
            };
            rollback_warning("d", &[set])
        };
        assert!(
            warning(9, [12, 12])
                .unwrap()
                .contains("d begins with version 12")
        );
        assert_eq!([warning(9, [9, 12]), warning(12, [12, 12])], [None, None]);
    }

    #[test]
    fn a_shared_rack_is_asked_about() {
        let racks = |racks: [&str; 3]| {
            let mut number = 0;
            question(
                "d",
                &racks.map(|rack| {
                    number += 1;
                    process(&format!("n{number}"), rack)
                }),
            )
        };
        assert_eq!(racks(["", "", ""]), None);
        assert_eq!(racks(["a", "b", "c"]), None);
        assert_eq!(
            racks(["a", "b", "a"]).as_deref(),
            Some("n1 and n3 are in the rack a, and fail together with it. Make d all the same?")
        );
        let two = question("d", &[process("n0", ""), process("n1", "")]);
        assert_eq!(
            two.as_deref(),
            Some("2 replicas survive no more failures than 1. Make d all the same?")
        );
    }
}
