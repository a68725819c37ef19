//! A rolling upgrade from an older release under load, with `kill -9` at each step, and the way back.
//!
//! One replica after the other comes back with the new program. After each, the leader is killed and comes back as it was. The
//! set refuses to raise its version while one replica is old. Then all replicas go back to the old program and forward again, and
//! the version is raised. From then on a replica with the old program may not take part. When both releases know the same
//! versions, there is nothing to raise, and the last part is left out.
//!
//! While the programs are mixed, a leader of each release changes the members, on the way there and on the way back.

use std::time::{Duration, Instant};

use raftmq_remoting::body::RaftStatus;
use raftmq_testbed::TestbedError;
use raftmq_testbed::faults::release::Release;

use super::context::{FaultContext, FaultOutcome, FaultRun};
use raftmq_verify::history::EventKind;

/// Longest time until the set is whole, or has another leader, after a step.
const STEP_LIMIT: Duration = Duration::from_secs(90);
/// How long a replica with the old program is watched after the raise.
const WATCH_OLD: Duration = Duration::from_secs(6);
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The orders in which three replicas can be upgraded, as options of the fault.
pub const ORDERS: &[&str] = &["012", "210", "102", "120", "021", "201"];

/// One upgrade, there and back and there. A set that is upgraded cannot repeat it.
pub async fn rolling(
    context: &FaultContext,
    fault: &FaultRun,
) -> Result<FaultOutcome, TestbedError> {
    let replicas = context.cluster.replicas();
    let digits = fault.option.unwrap_or(ORDERS[0]).bytes();
    let order: Vec<usize> = digits.map(|digit| usize::from(digit - b'0')).collect();
    if replicas != order.len() {
        let why = format!("an upgrade needs {} replicas", order.len());
        return Err(TestbedError::Failed(why));
    }
    if !context.cluster.begins_old() {
        let why = "the set was upgraded before";
        return Ok(FaultOutcome::DidNotHappen(why.to_owned()));
    }
    let upgrade = Upgrade {
        context,
        fault,
        founded_with: status(context).await?.set_version,
    };
    context.begin(fault, &order, "one replica after the other becomes new");
    let last = order[replicas - 1];
    for replica in &order {
        upgrade.replace(*replica, Release::New).await?;
        upgrade.restart_leader().await?;
        if *replica != last {
            upgrade.expect_refusal(last).await?;
            upgrade.change_members(&order, *replica).await?;
        }
    }
    upgrade.expect_version(upgrade.founded_with).await?;
    upgrade.note(&order, "all become old again");
    for replica in &order {
        upgrade.replace(*replica, Release::Old).await?;
        upgrade.restart_leader().await?;
        if *replica != last {
            upgrade.change_members(&order, *replica).await?;
        }
    }
    upgrade.note(&order, "all become new again");
    for replica in &order {
        upgrade.replace(*replica, Release::New).await?;
    }
    let replicas = status(context).await?.replicas;
    let newest = replicas.iter().map(|replica| replica.newest_version).max();
    if newest <= Some(i64::from(upgrade.founded_with)) {
        context.heal(fault, &order, "both releases know the same versions");
        return Ok(FaultOutcome::TookPlace);
    }
    upgrade.note(&order, "the version is raised");
    let leader = upgrade.leader().await?;
    let addr = &context.cluster.addrs()[leader];
    let after = context.cluster.admin().finalize_upgrade(addr).await?;
    if after.set_version <= upgrade.founded_with {
        context.problem("the version was not raised although all replicas are new");
    }
    upgrade.restart_leader().await?;
    upgrade.expect_version(after.set_version).await?;
    upgrade.keep_out(order[1]).await?;
    upgrade.replace(order[1], Release::New).await?;
    context.heal(fault, &order, "");
    Ok(FaultOutcome::TookPlace)
}

/// The set as its leader sees it.
async fn status(context: &FaultContext) -> Result<RaftStatus, TestbedError> {
    let deadline = Instant::now() + STEP_LIMIT;
    loop {
        if let Some((_, status)) = context.cluster.leader_status().await {
            return Ok(status);
        }
        if Instant::now() >= deadline {
            return Err(timeout("the set has no leader".to_owned()));
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

fn timeout(what: String) -> TestbedError {
    TestbedError::Timeout {
        what,
        seconds: STEP_LIMIT.as_secs(),
    }
}

struct Upgrade<'a> {
    context: &'a FaultContext,
    fault: &'a FaultRun,
    /// The set's version before the upgrade: the newest that the old release knows.
    founded_with: u32,
}

impl Upgrade<'_> {
    fn note(&self, replicas: &[usize], what: &str) {
        let name = format!("then-{}", self.fault.name);
        self.context.note(EventKind::Info, &name, replicas, what);
    }

    /// The replica that leads.
    async fn leader(&self) -> Result<usize, TestbedError> {
        let deadline = Instant::now() + STEP_LIMIT;
        loop {
            if let Some((leader, _)) = self.context.cluster.elected_leader().await {
                return Ok(leader);
            }
            if Instant::now() >= deadline {
                return Err(timeout("the set has no leader".to_owned()));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Kills a replica and starts it with another program.
    async fn replace(&self, replica: usize, release: Release) -> Result<(), TestbedError> {
        self.note(&[replica], &format!("becomes {release:?}"));
        let cluster = &self.context.cluster;
        cluster.kill(&[replica]).await?;
        cluster.set_release(replica, release).await?;
        cluster.start_replicas(&[replica]).await?;
        cluster.wait_whole(STEP_LIMIT).await
    }

    /// Kills the leader, waits for another one, and starts it again with its program.
    async fn restart_leader(&self) -> Result<(), TestbedError> {
        let (cluster, leader) = (&self.context.cluster, self.leader().await?);
        self.note(&[leader], "leads and is killed");
        cluster.kill(&[leader]).await?;
        let deadline = Instant::now() + STEP_LIMIT;
        while self.leader().await? == leader {
            if Instant::now() >= deadline {
                return Err(timeout(format!("n{leader} is dead and still the leader")));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        cluster.start_replicas(&[leader]).await?;
        cluster.wait_whole(STEP_LIMIT).await
    }

    /// The replica that alone runs its release gets the leadership, removes a voter and adds it again with an empty store. Then it is
    /// killed, so that the other release has to lead with its memberships.
    async fn change_members(&self, order: &[usize], replaced: usize) -> Result<(), TestbedError> {
        let cluster = &self.context.cluster;
        let leader = if replaced == order[0] {
            order[0]
        } else {
            order[2]
        };
        let deadline = Instant::now() + STEP_LIMIT;
        while self.leader().await? != leader {
            let transferred = cluster.transfer(0, leader).await;
            if Instant::now() >= deadline {
                return Err(timeout(format!("n{leader} does not lead: {transferred:?}")));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        let member = order[1];
        self.note(&[member], "is removed and joins again");
        cluster.shrink(member).await?;
        cluster.settle_members().await?;
        self.restart_leader().await
    }

    async fn expect_version(&self, version: u32) -> Result<(), TestbedError> {
        let status = status(self.context).await?;
        let mut replicas = status.replicas.iter();
        let all = replicas.all(|replica| replica.set_version == i64::from(version));
        if status.set_version != version || !all {
            let what = format!("the set should have version {version}: {status:?}");
            self.context.problem(&what);
        }
        Ok(())
    }

    /// The set must refuse a raise while replica `old` is old. A new leader names that replica; an old one knows no raise, or
    /// has nothing to raise.
    async fn expect_refusal(&self, old: usize) -> Result<(), TestbedError> {
        let status = status(self.context).await?;
        let mut replicas = status.replicas.iter();
        let newer = i64::from(self.founded_with) + 1;
        let is_new = replicas.any(|r| r.name == status.leader_name && r.newest_version >= newer);
        let leader = self.leader().await?;
        let addr = &self.context.cluster.addrs()[leader];
        match self.context.cluster.admin().finalize_upgrade(addr).await {
            Ok(after) if after.set_version <= self.founded_with => {}
            Ok(_) => {
                let what = format!("the version was raised although n{old} is old");
                self.context.problem(&what);
            }
            Err(error) if is_new && !error.to_string().contains(&format!("n{old}")) => {
                let what = format!("the refusal of a raise does not name n{old}: {error}");
                self.context.problem(&what);
            }
            Err(_) => {}
        }
        Ok(())
    }

    /// After the raise a replica with the old program must neither lead nor follow; the others take writes.
    async fn keep_out(&self, replica: usize) -> Result<(), TestbedError> {
        self.note(&[replica], "becomes Old after the raise");
        let (context, cluster) = (self.context, &self.context.cluster);
        cluster.kill(&[replica]).await?;
        cluster.set_release(replica, Release::Old).await?;
        cluster.start_replicas(&[replica]).await?;
        let (deadline, before) = (Instant::now() + WATCH_OLD, context.acknowledged());
        while Instant::now() < deadline {
            if let Some((leader, _)) = cluster.elected_leader().await
                && leader == replica
            {
                context.problem(&format!("n{replica} leads with the old program"));
                break;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        // It may have ended by itself. If it runs, it gets no entries.
        let own = cluster.log_end(replica).await;
        let set = cluster.log_end(self.leader().await?).await;
        if own.is_some() && own >= set {
            context.problem(&format!("n{replica} follows with the old program"));
        }
        if context.acknowledged() == before {
            context.problem("the other replicas take no writes");
        }
        Ok(())
    }
}
