//! `removeSet`: drains a broker set, and stops its replicas permanently. It deletes no file and no object.
//!
//! The removal is final when one other set has stored its record. A later run finds that record, and only finishes the removal.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, anyhow, bail, ensure};
use raftmq_client::admin::removal;
use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{RaftStatus, RemovedSet};
use raftmq_remoting::header::set_memory::{NAMESPACE, REMOVED_NAMESPACE, UNKNOWN_CLUSTER};
use raftmq_remoting::response_code;

use super::add_set::process_at;
use super::drain_set::Drain;
use crate::progress::{self, Found};
use crate::sets::{self, BrokerSet, told};
use crate::{brokers, output};

/// The longest wait for a replica to stop.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
#[command(
    after_help = "The command does not wait for consumers. Repeat it until its exit status is 0."
)]
pub struct Args {
    /// Name of the set; it cannot be used again in this cluster
    #[arg(value_name = "NAME")]
    name: String,
    /// Removes the set although messages wait there, only it has a topic, or all its replicas are down
    #[arg(long = "accept-data-loss")]
    accepts_loss: bool,
    /// Shows what stands in the way; changes nothing
    #[arg(long)]
    dry_run: bool,
    /// Does not ask for confirmation
    #[arg(short = 'y', long = "yes")]
    yes: bool,
}

/// # Errors
/// The removal is refused or incomplete. The text says what to do next.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let name = &args.name;
    let cluster = cluster_of(admin, name).await?;
    let all = brokers::whole_cluster(admin, &cluster).await?.into_iter();
    let (own, others): (Vec<_>, Vec<_>) = all.partition(|set| set.name == *name);
    let addrs = Vec::from_iter(own.into_iter().flat_map(|set| set.addrs));
    let running = Vec::from_iter(others.iter().filter(|set| !set.addrs.is_empty()).cloned());
    ensure!(
        !running.is_empty(),
        "{name} is the last running set of {cluster}: stop its processes instead"
    );
    let status = sets::status(&addrs, async |addr| admin.raft_status(addr).await).await;
    // A set that was created later under this name has to be drained, too.
    let is_same = |record: &RemovedSet| match &status {
        Ok(status) => status.cluster_id == record.cluster_id || status.leader_id == 0,
        Err(_) => true,
    };
    let record = match removal::removed_sets(admin, &running)
        .await
        .remove(name)
        .filter(is_same)
    {
        Some(record) => record,
        None => match addrs.is_empty() {
            true => give_up(args)?,
            false => drain(admin, args, &status?, &running).await?,
        },
    };
    match args.dry_run {
        true => output::print(&format!("{name} can be removed. Nothing was changed\n")),
        false => finish(admin, &cluster, &record, &addrs, &others).await,
    }
}

/// The cluster of a set that is registered, wholly down, or removed already.
async fn cluster_of(admin: &Admin, name: &str) -> anyhow::Result<String> {
    let info = brokers::cluster_info(admin).await?;
    if let Some(set) = info.broker_addr_table.get(name) {
        return Ok(set.cluster.clone());
    }
    for cluster in info.cluster_addr_table.keys() {
        let sets = sets::of_cluster(&info, Some(cluster))?;
        if removal::removed_sets(admin, &sets).await.contains_key(name) {
            return Ok(cluster.clone());
        }
    }
    let remembered = removal::missing_sets(admin, None, &[]).await.remove(name);
    let cluster = remembered.with_context(|| format!("there is no set {name}"))?;
    match Vec::from_iter(info.cluster_addr_table.keys())[..] {
        _ if cluster != UNKNOWN_CLUSTER => Ok(cluster),
        [only] => Ok(only.clone()),
        _ => bail!("the cluster of {name} is unknown: start one of its brokers"),
    }
}

/// Returns the record of a set that is wholly down.
fn give_up(args: &Args) -> anyhow::Result<RemovedSet> {
    let name = &args.name;
    ensure!(
        args.accepts_loss,
        "no broker of {name} is registered, so its messages cannot be counted: start the set, or add --accept-data-loss"
    );
    output::confirm(
        &format!("Remove {name} permanently, with all messages that wait there?"),
        args.yes || args.dry_run,
    )?;
    let mut record = RemovedSet::default();
    record.name.clone_from(name);
    Ok(record)
}

/// Returns the record of a running set, if nothing needs that set any more.
async fn drain(
    admin: &Admin,
    args: &Args,
    status: &RaftStatus,
    others: &[BrokerSet],
) -> anyhow::Result<RemovedSet> {
    let name = &args.name;
    ensure!(
        status.leader_id != 0,
        "nothing was changed: {name} has no leader, so its messages cannot be counted"
    );
    if let Some(witness) = status.witness.as_ref().filter(|witness| !witness.reachable) {
        bail!(
            "nothing was changed: start the witness at {} first",
            witness.addr
        );
    }
    let (mut record, mut ending) = (RemovedSet::default(), Vec::new());
    (record.name, record.cluster_id) = (name.clone(), status.cluster_id.clone());
    for replica in &status.replicas {
        let (member, addr) = (&replica.name, &replica.client_addr);
        let state = admin.removal_state_at(addr).await.map_err(|error| {
            anyhow!("nothing was changed: {member} of {name} does not respond ({}). Start it, or run mqadmin removeReplica -b {name} -r {member}", told(&error))
        })?;
        record.directories.insert(addr.clone(), state.directory);
        record.objects = record.objects.take().or(state.objects);
        if process_at(admin, addr).await?.sets.len() == 1 {
            ending.push(addr.as_str());
        }
    }
    let set = BrokerSet {
        name: name.clone(),
        addrs: record.directories.keys().cloned().collect(),
    };
    let drain = Drain {
        admin,
        set: &set,
        others,
        cluster: &status.cluster,
        accepts_loss: args.accepts_loss,
    };
    drain.check_topics().await.context("nothing was changed")?;
    eprintln!(
        "mqadmin: remoting producers with a queue selector will move their keys, so newer messages of a key may overtake older ones"
    );
    eprintln!(
        "mqadmin: these ports will close, so no client may have one as its endpoint: {}",
        set.addrs.join(", ")
    );
    if !ending.is_empty() {
        eprintln!(
            "mqadmin: these processes hold no other set, and will end together with any name server in them: {}",
            ending.join(", ")
        );
    }
    if args.dry_run {
        return drain.check_backlog().await.map(|()| record);
    }
    if args.accepts_loss && !args.yes {
        drain.check_backlog().await?;
    }
    let condition = if args.accepts_loss {
        "with all messages that wait"
    } else {
        "if no message waits"
    };
    output::confirm(
        &format!("Stop the sends to {name}, and remove it permanently {condition} there?"),
        args.yes,
    )?;
    drain.stop_sends().await?;
    if !args.accepts_loss {
        drain.check_backlog().await?;
    }
    drain.wait_for_producers().await?;
    // Another operator may have closed the other sets, or created a topic, in the meantime.
    drain.check_topics().await?;
    drain.check_backlog().await?;
    Ok(record)
}

/// Stores the record in the other sets, and stops the replicas.
async fn finish(
    admin: &Admin,
    cluster: &str,
    record: &RemovedSet,
    registered: &[String],
    others: &[BrokerSet],
) -> anyhow::Result<()> {
    let name = &record.name;
    let recorded = removal::record(admin, others, record).await;
    if recorded.accepted.is_empty() {
        return brokers::complete(&recorded.failed)
            .context("no other set has confirmed the removal; repeat the command");
    }
    // An empty broker whose settings name only this set has no other source for the removal.
    if let Err(error) = admin.put_kv_config(REMOVED_NAMESPACE, name, cluster).await {
        eprintln!("mqadmin: a name server may let an empty broker create {name} again: {error}");
    }
    let addrs = BTreeSet::from_iter(record.directories.keys().chain(registered));
    let stopped = async || {
        let mut left = Vec::new();
        for addr in &addrs {
            match admin.stop_removed_at(addr, record).await {
                Err(ClientError::NotSent { .. }) => {}
                // The address belongs to another set by now.
                Err(error) if error.code() == Some(response_code::INVALID_PARAMETER) => {}
                Err(error) if error.code().is_some() => {
                    left.push(format!("{addr}: {}", told(&error)))
                }
                _ => left.push(format!("{addr} stops")),
            }
        }
        if left.is_empty()
            && admin
                .cluster_info()
                .await?
                .broker_addr_table
                .contains_key(name)
        {
            left.push(format!("{name} is still registered"));
        }
        Ok(match left.is_empty() {
            true => Found::Done(()),
            false => Found::Missing(left.join("; ")),
        })
    };
    progress::until(PATIENCE, stopped)
        .await
        .context("the removal is final, but not complete; repeat the command")?;
    if let Err(error) = admin.delete_kv_config(NAMESPACE, name).await {
        eprintln!("mqadmin: a name server may still remember {name}: {error}");
    }
    output::print(&format!(
        "{name} is removed. None of its data was deleted\n"
    ))?;
    for (addr, directory) in &record.directories {
        // The first set of a process may lie directly in the store, around the directories of the others.
        let note = match directory.ends_with(&format!("/sets/{name}")) {
            true => "",
            false => {
                " (keep sets, sets.json, namesrv and set-removed in it: the process needs them)"
            }
        };
        output::print(&format!("directory at {addr}: {directory}{note}\n"))?;
    }
    if let Some(objects) = &record.objects {
        output::print(&format!("objects, which no longer expire: {objects}\n"))?;
    }
    brokers::complete(&recorded.failed)
        .context("these sets lack the record of the removal; repeat the command when they are back")
}
