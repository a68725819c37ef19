//! `moveReplica`: another process gets a replica of a set, and then the old replica leaves.
//!
//! Every step finds out whether it is done already. So the command can be run again after an interruption.

use std::time::Duration;

use anyhow::{anyhow, bail};
use raftmq_client::Admin;
use raftmq_client::admin::members::named;
use raftmq_remoting::body::{ProcessStatus, RaftReplica, RaftStatus};
use raftmq_remoting::header::RemoveBrokerRequestHeader;
use raftmq_remoting::response_code;

use super::add_set::process_at;
use crate::brokers;
use crate::output;
use crate::progress::{self, Found};
use crate::sets::{self, told};

/// Longest time without progress while the new replica copies the log.
const PATIENCE: Duration = Duration::from_secs(120);
/// Longest time until the set has removed the old replica.
const LEAVES: Duration = Duration::from_secs(30);
/// Longest time until the old replica knows that it was removed.
const HEARS_OF_REMOVAL: Duration = Duration::from_secs(30);
/// A process says so of a replica that it does not stop.
const STILL_MEMBER: &str = "is still a member";
/// A learner with a larger lag is not made a voter, ms.
const SMALL_LAG_MS: i64 = 1000;

#[derive(clap::Args)]
pub struct Args {
    /// Name of the broker set
    #[arg(long = "set", value_name = "SET")]
    set: String,
    /// A client address of the source process; if that process is down, its address for this set
    #[arg(long = "from", value_name = "ADDR")]
    from: String,
    /// A client address of the destination process
    #[arg(long = "to", value_name = "ADDR")]
    to: String,
    /// Does not ask for confirmation if two replicas would share a rack
    #[arg(short = 'y', long = "yes")]
    yes: bool,
}

/// # Errors
/// A process or the set refuses, or the copy makes no progress. Finished steps are not undone.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let set = &args.set;
    let to = process_at(admin, &args.to).await?;
    let from = process_at(admin, &args.from).await.ok();
    let before = status(admin, set).await?;
    let old = match &from {
        Some(process) if process.name == to.name => bail!("both addresses lead to {}", to.name),
        Some(process) => named(&before, &process.name),
        None => before.replicas.iter().find(|r| r.client_addr == args.from),
    };
    let mut involved = old.into_iter().chain(named(&before, &to.name));
    if let Some(standby) = involved.find(|r| r.standby && !r.voter) {
        bail!(
            "{} is a standby, which never votes: to replace its machine, stop it and start the new one with --standby",
            standby.name
        );
    }
    let holds = |process: &ProcessStatus| process.sets.iter().any(|r| r.set == *set);
    let new = &to.name;
    if old.is_none() && !from.as_ref().is_some_and(holds) {
        return match named(&before, new) {
            Some(replica) if replica.voter => {
                output::print(&format!("{new} has the replica of {set} already\n"))
            }
            _ => bail!("{} has no replica of {set}", args.from),
        };
    }
    if !holds(&to) {
        if let Some(question) = question(&before, old, &to) {
            output::confirm(&question, args.yes)?;
        }
        let added = admin.add_broker_at(&args.to, settings(&before, &to)?).await;
        added.map_err(|e| anyhow!("{new}: {}", told(&e)))?;
    }
    progress::until(PATIENCE, async || promote(admin, set, new).await).await?;
    output::print(&format!("{new} is a voter of {set}\n"))?;
    if let Some(old) = old {
        progress::until(LEAVES, async || remove(admin, set, old.node_id).await).await?;
        output::print(&format!("{} is removed from {set}\n", old.name))?;
    }
    let Some(from) = from.filter(holds) else {
        return output::print(
            "Its process does not answer: it serves nothing more when it comes back\n",
        );
    };
    if from.sets.len() == 1 {
        return output::print(&format!("{} holds no other set: stop it\n", from.name));
    }
    let header = RemoveBrokerRequestHeader {
        broker_cluster_name: from.cluster.clone(),
        broker_name: set.clone(),
        broker_id: old.map_or(0, |old| old.broker_id),
    };
    let addr = port_that_stays(&from, set).unwrap_or(&args.from);
    // The old replica hears a little later that it is removed, and is not stopped before.
    let stop = async || match admin.remove_broker_at(addr, &header).await {
        Ok(()) => Ok(Found::Done(())),
        Err(e) => Ok(Found::Missing(match told(&e) {
            why if why.contains(STILL_MEMBER) => {
                format!(
                    "{} has not heard yet that its replica is removed",
                    from.name
                )
            }
            why => format!("{} does not stop its replica yet: {why}", from.name),
        })),
    };
    progress::until(HEARS_OF_REMOVAL, stop).await?;
    output::print(&format!("{} has no replica of {set} any more\n", from.name))
}

async fn status(admin: &Admin, set: &str) -> anyhow::Result<RaftStatus> {
    let addrs = brokers::at(admin, set).await?.addrs;
    sets::status(&addrs, async |addr| admin.raft_status(addr).await).await
}

/// A replica that would fail together with the new one.
fn question(set: &RaftStatus, old: Option<&RaftReplica>, to: &ProcessStatus) -> Option<String> {
    let stays = |r: &&RaftReplica| Some(r.node_id) != old.map(|old| old.node_id);
    let mut stay = set.replicas.iter().filter(stays);
    let near = stay.find(|r| !r.rack.is_empty() && r.rack == to.rack)?;
    Some(format!(
        "{} and {} are in the rack {}, and fail together with it. Move the replica all the same?",
        near.name, to.name, to.rack
    ))
}

/// The settings of the new replica: which replicas it can ask to be taken in.
///
/// # Errors
/// Another replica has its name.
fn settings(set: &RaftStatus, to: &ProcessStatus) -> anyhow::Result<String> {
    if named(set, &to.name).is_some() {
        bail!(
            "{} has a replica {} already: give the process another raftSelfId",
            set.set,
            to.name
        );
    }
    let members = set.replicas.iter().map(|r| (&r.name, &r.peer_addr));
    let peers: Vec<_> = members
        .chain([(&to.name, &to.peer_addr)])
        .map(|(name, addr)| format!("{name}-{addr}"))
        .collect();
    Ok(format!(
        "brokerName={}\nraftSelfId={}\nraftPeers={}\n",
        set.set,
        to.name,
        peers.join(";")
    ))
}

/// Makes the new replica a voter once it has caught up.
async fn promote(admin: &Admin, set: &str, new: &str) -> anyhow::Result<Found<()>> {
    let missing = |what: String| Ok(Found::Missing(what));
    let status = match status(admin, set).await {
        Ok(status) => status,
        Err(e) => return missing(format!("{e:#}")),
    };
    let Some(replica) = named(&status, new) else {
        return missing(format!("{new} is not taken into {set} yet"));
    };
    if replica.voter {
        return Ok(Found::Done(()));
    }
    if !(0..SMALL_LAG_MS).contains(&replica.lag_ms) {
        return missing(match replica.lag_messages {
            -1 => format!("{new} copies the log"),
            behind => format!("{new} copies the log: {behind} messages behind"),
        });
    }
    let id = replica.node_id.to_string();
    let addrs = brokers::at(admin, set).await?.addrs;
    match sets::change(&addrs, async |addr| admin.add_replica(addr, &id).await).await {
        Ok(_) => Ok(Found::Done(())),
        Err(e) => missing(format!("{e:#}")),
    }
}

/// Removes the old replica. If that is the leader, it hands over first, and the set may have no leader for a moment.
async fn remove(admin: &Admin, set: &str, node_id: u64) -> anyhow::Result<Found<()>> {
    let replicas = status(admin, set).await?.replicas;
    if replicas.iter().all(|replica| replica.node_id != node_id) {
        return Ok(Found::Done(()));
    }
    let (id, addrs) = (node_id.to_string(), brokers::at(admin, set).await?.addrs);
    let send = async |addr: &str| admin.remove_replica(addr, &id, false).await;
    match sets::reach(&addrs, send).await {
        Ok(_) => Ok(Found::Done(())),
        Err(e) if e.code() == Some(response_code::SERVICE_NOT_AVAILABLE) => {
            Ok(Found::Missing(told(&e)))
        }
        Err(e) => bail!("{}", told(&e)),
    }
}

/// The client port of another set of a process. The port of `set` closes with its replica, maybe before the response is sent.
fn port_that_stays<'a>(process: &'a ProcessStatus, set: &str) -> Option<&'a str> {
    let mut others = process.sets.iter().filter(|replica| replica.set != set);
    let running = others.find(|replica| !replica.client_addr.is_empty());
    running.map(|replica| replica.client_addr.as_str())
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::ReplicaOfProcess;

    use super::*;

    fn set() -> RaftStatus {
        let replica = |(node_id, rack): (u64, &str)| RaftReplica {
            node_id,
            name: format!("n{node_id}"),
            peer_addr: format!("h{node_id}:1"),
            rack: rack.into(),
            ..Default::default()
        };
        RaftStatus {
            set: "a".into(),
            replicas: [(0, "r0"), (1, "r1")].map(replica).into(),
            ..Default::default()
        }
    }

    fn process(name: &str, rack: &str) -> ProcessStatus {
        ProcessStatus {
            name: name.into(),
            rack: rack.into(),
            peer_addr: "new:1".into(),
            ..Default::default()
        }
    }

    #[test]
    fn the_new_replica_knows_the_others() {
        assert_eq!(
            settings(&set(), &process("n9", "")).unwrap(),
            "brokerName=a\nraftSelfId=n9\nraftPeers=n0-h0:1;n1-h1:1;n9-new:1\n"
        );
        let refused = settings(&set(), &process("n1", "")).unwrap_err();
        assert_eq!(
            refused.to_string(),
            "a has a replica n1 already: give the process another raftSelfId"
        );
    }

    #[test]
    fn the_old_replica_is_stopped_through_the_port_of_another_set() {
        let replica = |(set, addr): (&str, &str)| ReplicaOfProcess {
            set: set.into(),
            client_addr: addr.into(),
            ..Default::default()
        };
        let process = ProcessStatus {
            sets: [("a", "h:1"), ("b", ""), ("c", "h:3")].map(replica).into(),
            ..Default::default()
        };
        assert_eq!(port_that_stays(&process, "a"), Some("h:3"));
        assert_eq!(port_that_stays(&process, "c"), Some("h:1"));
    }

    #[test]
    fn only_the_racks_of_those_that_stay_count() {
        let set = set();
        let asked = |rack| question(&set, Some(&set.replicas[0]), &process("n9", rack)).is_some();
        assert!(asked("r1") && !asked("r0") && !asked(""));
    }
}
