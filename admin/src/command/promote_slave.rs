//! `electMaster` in a pair whose master does not answer: the slave becomes the master of a new set.

use std::time::{Duration, Instant};

use anyhow::{anyhow, bail};
use raftmq_client::Admin;
use raftmq_remoting::body::{RaftReplica, RaftStatus};
use raftmq_remoting::printable;
use raftmq_remoting::survey::{Step, Survey};

use super::promotion_drill::damage_refusal;
use crate::{output, sets};

/// Longest wait until the slave serves. It has to close its store and to open it twice.
const RESTART: Duration = Duration::from_secs(120);
/// Longest wait after that until the name servers have it.
const REGISTRATION: Duration = Duration::from_secs(10);
const LOOK: Duration = Duration::from_millis(200);

/// The operator's answers on the command line.
#[derive(clap::Args)]
pub struct Consent {
    /// Does not ask for confirmation before promoting a slave whose master is unreachable
    #[arg(short = 'y', long = "yes")]
    yes: bool,
    /// Promotes the slave even if another replica has more messages, or if its log lacks unexpired messages
    #[arg(long = "accept-data-loss")]
    accepts_loss: bool,
}

/// Prints the slave's survey, asks, promotes the slave, and returns the new set when it serves.
///
/// # Errors
/// The survey speaks against it, the operator does not confirm, the slave refuses, or it does not serve in time.
pub async fn run(
    admin: &Admin,
    addrs: &[String],
    set: &RaftStatus,
    slave: &RaftReplica,
    consent: &Consent,
) -> anyhow::Result<RaftStatus> {
    let Some(addr) = find(admin, addrs, set, slave).await else {
        bail!("nothing was changed: {} does not answer", slave.name);
    };
    let survey = admin.survey(addr, &[]).await;
    let survey = survey.map_err(|e| anyhow!("nothing was changed: {}", sets::told(&e)))?;
    eprint!("{}", printable::lines(&survey.report()));
    // The slave checks its survey again.
    if let Some(why) = refusal(admin, addr, &survey, consent.accepts_loss).await {
        bail!("nothing was changed: {why}");
    }
    eprint!("{}", survey.consequences());
    output::confirm(&format!("Promote {}?", slave.name), consent.yes)?;
    let promoted = admin.promote_slave_with(addr, &set.cluster_id, consent.accepts_loss);
    let promoted = promoted.await;
    promoted.map_err(|e| anyhow!("{}", sets::told(&e)))?;
    let successor = until_serving(admin, addr, &set.cluster_id).await?;
    if let Some(step) = raftmq_client::admin::health::how_to_accept_one_copy(&successor) {
        eprintln!("{}", raftmq_remoting::printable::lines(&step));
    }
    Ok(successor)
}

/// Explains why the slave or standby at `addr`, whose survey this is, must not be promoted.
pub async fn refusal(
    admin: &Admin,
    addr: &str,
    survey: &Survey,
    accepts_loss: bool,
) -> Option<String> {
    let damage = match admin.runtime_info(addr).await {
        Ok(figures) => damage_refusal(&figures, accepts_loss),
        Err(_) if accepts_loss => None,
        Err(error) => Some(format!(
            "{addr} has not reported whether its log is damaged: {error}. Try again"
        )),
    };
    survey.refusal(Step::Promote, accepts_loss).or(damage)
}

/// Waits until the promoted replica at `addr` leads the successor of the set `old_id`, and returns that.
///
/// # Errors
/// It does not serve in time.
pub async fn until_serving(admin: &Admin, addr: &str, old_id: &str) -> anyhow::Result<RaftStatus> {
    let began = Instant::now();
    let successor = loop {
        match admin.raft_status(addr).await {
            Ok(now) if now.cluster_id != old_id && is_master(&now, addr) => break now,
            _ if began.elapsed() < RESTART => tokio::time::sleep(LOOK).await,
            _ => bail!("{addr} is promoted and does not serve yet: see its log"),
        }
    };
    // The next command of a script needs the route.
    let began = Instant::now();
    while began.elapsed() < REGISTRATION && !is_registered(admin, &successor.set, addr).await {
        tokio::time::sleep(LOOK).await;
    }
    Ok(successor)
}

/// Where the slave answers. If it has moved since its master has gone, only the name servers have its address.
async fn find<'a>(
    admin: &Admin,
    registered: &'a [String],
    set: &RaftStatus,
    slave: &'a RaftReplica,
) -> Option<&'a str> {
    let is_slave =
        |there: RaftStatus| there.cluster_id == set.cluster_id && there.answered_by == slave.name;
    for addr in [&slave.client_addr].into_iter().chain(registered) {
        if admin.raft_status(addr).await.is_ok_and(is_slave) {
            return Some(addr);
        }
    }
    None
}

/// A successor notes its own address a moment after its election.
fn is_master(set: &RaftStatus, addr: &str) -> bool {
    let mut replicas = set.replicas.iter();
    replicas.any(|one| one.node_id == set.leader_id && one.client_addr == addr)
}

async fn is_registered(admin: &Admin, set: &str, addr: &str) -> bool {
    let Ok(info) = admin.cluster_info().await else {
        // No name server answers, or none is given: there is nothing to wait for.
        return true;
    };
    let brokers = info.broker_addr_table.get(set);
    brokers.is_some_and(|set| {
        set.broker_addrs
            .get(&0)
            .is_some_and(|master| master == addr)
    })
}
