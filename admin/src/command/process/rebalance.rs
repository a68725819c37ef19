//! `rebalance`: brings each set's leadership to the replica that should have it.
//!
//! Leaders do this by themselves, once that replica has been healthy for half a minute. The command does not wait so long.

use anyhow::anyhow;
use raftmq_client::Admin;
use raftmq_client::admin::members;
use raftmq_remoting::body::RaftStatus;
use serde::Serialize;

use crate::brokers;
use crate::output;
use crate::sets::{self, BrokerSet, told};
use crate::table;

#[derive(clap::Args)]
pub struct Args {
    /// All sets of this cluster; of all clusters without -c and -b
    #[arg(
        short = 'c',
        long = "clusterName",
        value_name = "CLUSTER",
        conflicts_with = "broker"
    )]
    cluster: Option<String>,
    /// This broker set
    #[arg(short = 'b', long = "brokerName", value_name = "SET")]
    broker: Option<String>,
    /// Shows what would happen and why; changes nothing
    #[arg(long = "dry-run")]
    dry_run: bool,
}

/// What happens next with the leadership of a set.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Plan {
    set: String,
    leader: String,
    /// Empty: the leadership stays.
    next_leader: String,
    why: String,
}

/// # Errors
/// A set does not answer, or its leader does not hand over; the others are done first.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let sets = brokers::chosen(admin, args.broker.as_deref(), args.cluster.as_deref()).await?;
    let (mut plans, mut failures) = (Vec::new(), Vec::new());
    for set in &sets {
        match leaders_view(admin, set).await {
            Ok(status) => plans.push(Plan::of(&status)),
            Err(e) => failures.push(format!("{}: {e:#}", set.name)),
        }
    }
    output::show(&plans, |plans| render(plans))?;
    if !args.dry_run {
        for set in &sets {
            if let Err(e) = hand_over(admin, set).await {
                failures.push(format!("{}: {e:#}", set.name));
            }
        }
    }
    failures.dedup();
    sets::none_failed(&failures)
}

/// Lets the next leader lead, if there is one. The hand-overs of other sets have taken their time, so the set is asked again.
async fn hand_over(admin: &Admin, set: &BrokerSet) -> anyhow::Result<()> {
    let next = Plan::of(&leaders_view(admin, set).await?).next_leader;
    if next.is_empty() {
        return Ok(());
    }
    let change = async |addr: &str| admin.transfer_leader(addr, &next).await;
    let after = sets::change(&set.addrs, change).await?;
    match output::is_json() {
        true => Ok(()),
        false => output::print(&format!("{} leads {}.\n", after.leader_name, set.name)),
    }
}

/// The state of a set as its leader sees it: the others do not know what it does next.
pub async fn leaders_view(admin: &Admin, set: &BrokerSet) -> anyhow::Result<RaftStatus> {
    let status = sets::status(&set.addrs, async |addr| admin.raft_status(addr).await).await?;
    match members::leader(&status) {
        Some(leader) if leader.name != status.answered_by => {
            let view = admin.raft_status(&leader.client_addr).await;
            view.map_err(|e| anyhow!("{}", told(&e)))
        }
        _ => Ok(status),
    }
}

impl Plan {
    fn of(set: &RaftStatus) -> Self {
        let next = members::named(set, &set.next_leader);
        let obstacle = next.and_then(members::obstacle);
        Self {
            set: set.set.clone(),
            leader: set.leader_name.clone(),
            next_leader: match obstacle {
                Some(_) => String::new(),
                None => set.next_leader.clone(),
            },
            why: match (obstacle, &set.next_leader_why[..]) {
                _ if set.leader_id == 0 => "the set has no leader".to_owned(),
                (Some(obstacle), _) => format!("the leadership waits: {obstacle}"),
                (None, "") => "its leader has not looked at this yet".to_owned(),
                (None, why) => why.to_owned(),
            },
        }
    }
}

fn render(plans: &[Plan]) -> String {
    let known = |name: &str| match name {
        "" => "-".to_owned(),
        name => name.to_owned(),
    };
    let row = |plan: &Plan| {
        [
            plan.set.clone(),
            known(&plan.leader),
            known(&plan.next_leader),
            plan.why.clone(),
        ]
    };
    let rows: Vec<_> = plans.iter().map(row).collect();
    table::render(["#Set", "#Leader", "#Next", "#Why"], &rows)
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::RaftReplica;

    use super::*;

    #[test]
    fn a_drained_replica_does_not_get_the_leadership() {
        let drained = RaftReplica {
            name: "n1".into(),
            reachable: true,
            voter: true,
            drained: true,
            ..Default::default()
        };
        let plan = Plan::of(&RaftStatus {
            leader_id: 1,
            next_leader: "n1".into(),
            replicas: vec![drained],
            ..Default::default()
        });
        let said = (&plan.next_leader[..], &plan.why[..]);
        assert_eq!(said, ("", "the leadership waits: n1 is drained"));
    }

    #[test]
    fn a_plan_is_a_line_for_each_set() {
        let plan = |set: &str, leader_id, next: &str, why: &str| {
            Plan::of(&RaftStatus {
                set: set.into(),
                leader_id,
                leader_name: if leader_id == 0 { "" } else { "n0" }.into(),
                next_leader: next.into(),
                next_leader_why: why.into(),
                ..Default::default()
            })
        };
        assert_eq!(
            render(&[
                plan("broker-a", 1, "", "n0 should lead, and does"),
                plan("broker-b", 1, "n1", "n1 gets the leadership in 12 s"),
                plan("broker-c", 0, "", ""),
            ]),
            "#Set      #Leader  #Next  #Why\n\
             broker-a  n0       -      n0 should lead, and does\n\
             broker-b  n0       n1     n1 gets the leadership in 12 s\n\
             broker-c  -        -      the set has no leader\n"
        );
    }
}
