//! The commands for RocketMQ's controller: `getControllerMetaData`, `getSyncStateSet`, `electMaster` and `cleanBrokerMetadata`.
//! A set knows it by itself, and no controller is asked.

use std::collections::BTreeMap;

use anyhow::{Context, bail};
use raftmq_client::Admin;
use raftmq_client::admin::members::leader;
use raftmq_remoting::body::{RaftReplica, RaftStatus, RaftWitness};

use super::promote_slave;
use super::replicas::question_before_removing;
use crate::brokers::{self, Brokers};
use crate::{output, sets};

#[derive(clap::Args)]
pub struct MetaDataArgs {
    /// This option is accepted for compatibility and ignored, because the sets are found through the name servers
    #[arg(short = 'a', long = "controllerAddress", value_name = "ADDR")]
    controller: Option<String>,
}

#[derive(clap::Args)]
pub struct SyncArgs {
    /// This option is accepted for compatibility and ignored, because there is no controller
    #[arg(short = 'a', long = "controllerAddress", value_name = "ADDR")]
    controller: Option<String>,
    #[command(flatten)]
    brokers: Brokers,
}

#[derive(clap::Args)]
pub struct ElectArgs {
    /// This option is accepted for compatibility and ignored, because there is no controller
    #[arg(short = 'a', long = "controllerAddress", value_name = "ADDR")]
    controller: Option<String>,
    /// Id of the next master, as getSyncStateSet shows it
    #[arg(short = 'b', long = "brokerId", value_name = "ID")]
    id: i64,
    /// Its broker set; also -bn
    #[arg(long = "brokerName", alias = "bn", value_name = "SET")]
    set: String,
    /// The cluster of the set
    #[arg(short = 'c', long = "clusterName", value_name = "CLUSTER")]
    cluster: Option<String>,
    #[command(flatten)]
    consent: promote_slave::Consent,
}

#[derive(clap::Args)]
pub struct CleanArgs {
    /// This option is accepted for compatibility and ignored, because there is no controller
    #[arg(short = 'a', long = "controllerAddress", value_name = "ADDR")]
    controller: Option<String>,
    /// Ids of the replicas, as getSyncStateSet shows them, separated by ';'
    #[arg(
        short = 'b',
        long = "brokerControllerIdsToClean",
        value_name = "IDS",
        value_delimiter = ';',
        required = true
    )]
    ids: Vec<i64>,
    /// Their broker set; also -bn
    #[arg(long = "brokerName", alias = "bn", value_name = "SET")]
    set: String,
    /// This option is accepted for compatibility and ignored, because the name of the set is enough
    #[arg(short = 'c', long = "clusterName", value_name = "CLUSTER")]
    cluster: Option<String>,
    /// Also removes replicas that are reachable
    #[arg(short = 'l', long = "cleanLivingBroker")]
    living: bool,
    /// Does not ask for confirmation
    #[arg(short = 'y', long = "yes")]
    yes: bool,
}

/// Controllers form no group here, so each set is shown as a group that its witness leads.
///
/// # Errors
/// No set has a witness. Or a set or its witness does not respond; the others are printed first.
pub async fn meta_data(admin: &Admin) -> anyhow::Result<()> {
    let (mut witnesses, mut silent) = (BTreeMap::new(), Vec::new());
    for set in sets::of_cluster(&admin.cluster_info().await?, None)? {
        let ask = async |addr: &str| admin.raft_status(addr).await;
        match sets::status(&set.addrs, ask)
            .await
            .map(|status| status.witness)
        {
            Ok(Some(witness)) if !witness.reachable => silent.push(format!(
                "{}: the witness at {} cannot vote: {}",
                set.name, witness.addr, witness.error
            )),
            Ok(witness) => witnesses.extend(witness.map(|witness| (set.name, witness))),
            Err(e) => silent.push(format!("{}: {e:#}", set.name)),
        }
    }
    if witnesses.is_empty() && silent.is_empty() {
        bail!(
            "no set uses a controller, which takes exactly two replicas: `mqadmin raftStatus` shows the leader and the voters"
        );
    }
    let group = |(set, witness): (&String, &RaftWitness)| {
        let addr = &witness.addr;
        format!(
            "\n#ControllerGroup\t{set}\n#ControllerLeaderId\twitness\n#ControllerLeaderAddress\t{addr}\n#Peer:\twitness:{addr}\n"
        )
    };
    output::show(&witnesses, |all| all.iter().map(group).collect())?;
    sets::none_failed(&silent)
}

/// # Errors
/// A set does not answer; the others are printed first.
pub async fn sync_state(admin: &Admin, args: &SyncArgs) -> anyhow::Result<()> {
    let mut silent = Vec::new();
    for set in args.brokers.sets(admin).await? {
        let ask = async |addr: &str| admin.raft_status(addr).await;
        match sets::status(&set.addrs, ask).await {
            Ok(status) => output::show(&status, render)?,
            Err(e) => silent.push(format!("{}: {e:#}", set.name)),
        }
    }
    sets::none_failed(&silent)
}

fn render(set: &RaftStatus) -> String {
    let in_sync = set.replicas.iter().filter(|r| r.in_sync);
    let mut text = format!(
        "\n#brokerName\t{}\n#MasterBrokerId\t{}\n#MasterAddr\t{}\n#MasterEpoch\t{}\n#SyncStateSetEpoch\t{}\n\
         #SyncStateSetNums\t{}\n",
        set.set,
        leader(set).map_or(-1, |leader| leader.broker_id),
        leader(set).map_or("", |leader| &leader.client_addr),
        set.term,
        set.term,
        in_sync.count()
    );
    let (good, late): (Vec<_>, Vec<_>) = set.replicas.iter().partition(|r| r.in_sync);
    for (heading, replicas) in [("InSyncReplica", good), ("NotInSyncReplica", late)] {
        for replica in replicas {
            text.push_str(&format!(
                "\n{heading}:\tReplicaIdentity{{brokerName='{}', brokerId={}, brokerAddress='{}', alive={}}}\n",
                set.set, replica.broker_id, replica.client_addr, replica.reachable
            ));
        }
    }
    text
}

/// # Errors
/// The set has no such replica, or refuses.
pub async fn elect(admin: &Admin, args: &ElectArgs) -> anyhow::Result<()> {
    let set = brokers::at(admin, &args.set).await?;
    let ask = async |addr: &str| admin.raft_status(addr).await;
    let mut before = sets::status(&set.addrs, &ask).await?;
    // Without a leader, the replica that has answered may be stale, and know nothing of the wanted one.
    for addr in &set.addrs {
        if before.leader_id != 0 || with_id(&before, args.id).is_ok_and(|next| next.reachable) {
            break;
        }
        if let Ok(status) = ask(addr).await
            && with_id(&status, args.id).is_ok()
        {
            before = status;
        }
    }
    let next = with_id(&before, args.id)?;
    let id = next.node_id.to_string();
    let change = async |addr: &str| admin.transfer_leader(addr, &id).await;
    let after = match before.is_pair() && before.leader_id == 0 && !next.voter {
        true => promote_slave::run(admin, &set.addrs, &before, next, &args.consent).await?,
        false => sets::change(&set.addrs, change).await?,
    };
    output::show(&after, |after| {
        let cluster = args.cluster.as_ref().unwrap_or(&after.cluster);
        elected(after, cluster)
    })
}

fn with_id(set: &RaftStatus, id: i64) -> anyhow::Result<&RaftReplica> {
    let mut replicas = set.replicas.iter();
    let found = replicas.find(|r| r.broker_id == id);
    found.with_context(|| format!("{} has no replica with the id {id}", set.set))
}

/// Removes lost replicas from their set. At a terminal it asks before. Scripts are not asked.
///
/// # Errors
/// The set has no such replica, one of them can be reached, or the set refuses. Those before it are removed.
pub async fn clean(admin: &Admin, args: &CleanArgs) -> anyhow::Result<()> {
    let set = brokers::at(admin, &args.set).await?;
    for id in &args.ids {
        let ask = async |addr: &str| admin.raft_status(addr).await;
        let status = sets::status(&set.addrs, ask).await?;
        let replica = with_id(&status, *id)?;
        if replica.reachable && !args.living {
            bail!(
                "{} of {} is reachable: -l removes it anyway",
                replica.name,
                set.name
            );
        }
        let question = question_before_removing(&status, replica)?;
        output::confirm(&question, args.yes || !output::can_ask())?;
        let id = replica.node_id.to_string();
        let remove = async |addr: &str| admin.remove_replica(addr, &id, false).await;
        sets::change(&set.addrs, remove).await?;
    }
    output::print(&format!(
        "clear broker {} metadata from controller success! \n",
        set.name
    ))
}

fn elected(set: &RaftStatus, cluster: &str) -> String {
    let mut text = format!(
        "\n#ClusterName\t{cluster}\n#BrokerName\t{}\n#BrokerMasterAddr\t{}\n#MasterEpoch\t{}\n#SyncStateSetEpoch\t{}\n",
        set.set,
        leader(set).map_or("", |leader| &leader.client_addr),
        set.term,
        set.term
    );
    for replica in &set.replicas {
        let id = match replica.node_id == set.leader_id {
            true => 0,
            false => replica.broker_id,
        };
        text.push_str(&format!("\t#Broker\t{id}\t{}\n", replica.client_addr));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_stand_as_a_controller_shows_them() {
        let replica = |node_id, in_sync| RaftReplica {
            node_id,
            broker_id: i64::try_from(node_id).unwrap() + 1,
            client_addr: format!("n{node_id}:1"),
            reachable: true,
            in_sync,
            ..Default::default()
        };
        let set = RaftStatus {
            set: "broker-a".into(),
            term: 7,
            leader_id: 1,
            replicas: vec![replica(0, false), replica(1, true)],
            ..Default::default()
        };
        let text = render(&set);
        assert!(
            text.contains("\n#MasterBrokerId\t2\n#MasterAddr\tn1:1\n#MasterEpoch\t7\n"),
            "{text}"
        );
        assert!(
            text.contains(
                "\nNotInSyncReplica:\tReplicaIdentity{brokerName='broker-a', brokerId=1, "
            ),
            "{text}"
        );
        assert!(elected(&set, "C").ends_with("\t#Broker\t1\tn0:1\n\t#Broker\t0\tn1:1\n"));
    }
}
