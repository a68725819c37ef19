//! `drainMachine`: every set hands over what a process leads, so that it can be stopped without a pause for clients.

use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use raftmq_client::Admin;
use raftmq_client::admin::members::{
    Quorum, drain_refusal, is_needed_for_majority, named, needed_sick_voter, sets_of_process,
};
use raftmq_remoting::body::{ProcessStatus, ReplicaOfProcess};

use super::add_set::process_at;
use super::rebalance::leaders_view;
use crate::output;
use crate::progress::{self, Found};
use crate::sets::{BrokerSet, told};

/// Longest time until the leaders know that a process may lead again.
const HEARS_OF_IT: Duration = Duration::from_secs(10);
const HEARS_PEERS: Duration = Duration::from_secs(2);

#[derive(clap::Args)]
pub struct Args {
    /// Any client address of the process
    #[arg(short = 'b', long = "brokerAddr", value_name = "ADDR")]
    addr: String,
    /// Ends the drain, so that the process can lead sets again
    #[arg(long)]
    undo: bool,
}

/// # Errors
/// A set has no other replica that can lead: then nothing is changed. Or a set does not hand over; the others are done first.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let process = process_at(admin, &args.addr).await?;
    let (running, stopped): (Vec<_>, Vec<_>) =
        process.sets.iter().partition(|set| set.stopped.is_empty());
    for set in stopped {
        output::print(&format!("{}: does not run: {}\n", set.set, set.stopped))?;
    }
    if !args.undo {
        let sets = sets_of_process(admin, &process).await?;
        if let Some(refusal) = drain_refusal(&sets, &process.name) {
            bail!(refusal);
        }
    }
    let mut failures = Vec::new();
    for replica in &running {
        let began = Instant::now();
        match admin.drain_replica(&replica.client_addr, args.undo).await {
            Ok(after) if args.undo => output::print(&format!(
                "{}: {} leads; {} may lead again\n",
                after.set, after.leader_name, process.name
            ))?,
            Ok(after) => output::print(&format!(
                "{}: {} leads after {} ms\n",
                after.set,
                after.leader_name,
                began.elapsed().as_millis()
            ))?,
            Err(e) => failures.push(format!("{}: {}", replica.set, told(&e))),
        }
    }
    if !failures.is_empty() {
        bail!(
            "{}\nRepeat the command: {} may still lead these sets",
            failures.join("\n"),
            process.name
        );
    }
    if args.undo {
        for replica in &running {
            let is_known = async || leader_knows(admin, &process.name, replica).await;
            progress::until(HEARS_OF_IT, is_known).await?;
        }
    }
    for replica in running.iter().filter(|_| !args.undo) {
        check_peers(admin, &process.name, replica)
            .await
            .with_context(|| format!("{} leads no set. Do not stop it yet", process.name))?;
    }
    output::print(&last_line(&process, args))
}

/// Fails if a set needs this process because a peer is sick or down, or if that is unknown.
async fn check_peers(admin: &Admin, name: &str, replica: &ReplicaOfProcess) -> anyhow::Result<()> {
    let set = &replica.set;
    // A new leader may not have heard every voter yet.
    let until = Instant::now() + HEARS_PEERS;
    loop {
        let status = admin.raft_status(&replica.client_addr).await?;
        if let Some(sick) = needed_sick_voter(admin, &status, name).await? {
            bail!("{set} would depend on {sick}, which is sick");
        }
        if !is_needed_for_majority(&status, name) {
            return Ok(());
        }
        if Instant::now() >= until {
            let quorum = Quorum::of(&status, None);
            bail!(
                "{set} would lose its majority, because only {} of {} voters are reachable",
                quorum.reachable,
                quorum.voters
            );
        }
        tokio::time::sleep(HEARS_PEERS / 10).await;
    }
}

/// Whether the leader of a set knows that the replica may lead again. It asks the others from time to time, and `rebalance`
/// goes by what it knows.
async fn leader_knows(
    admin: &Admin,
    name: &str,
    replica: &ReplicaOfProcess,
) -> anyhow::Result<Found<()>> {
    let status = leaders_view(admin, &BrokerSet::alone(&replica.client_addr)).await?;
    Ok(match named(&status, name).is_some_and(|own| own.drained) {
        true => Found::Missing(format!(
            "{}: its leader has not heard of it yet",
            replica.set
        )),
        false => Found::Done(()),
    })
}

fn last_line(process: &ProcessStatus, args: &Args) -> String {
    let name = &process.name;
    match args.undo {
        true => {
            format!("{name} becomes the leader of its preferred sets again, one after the other.\n")
        }
        false => format!(
            "{name} leads no set and can be stopped. It leads again after its next start, or after \
             `mqadmin drainMachine -b {} --undo`.\n",
            args.addr
        ),
    }
}
