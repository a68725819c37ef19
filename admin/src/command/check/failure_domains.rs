//! Finds the failures that a set does not survive although its votes suggest it. These checks need DNS or further requests, so
//! [`health`] cannot make them.

use futures_util::future::join_all;
use raftmq_client::Admin;
use raftmq_client::admin::health::{self, Finding, Level, SetState};
use raftmq_client::admin::members;
use raftmq_remoting::body::RaftStatus;
use raftmq_remoting::machine::Machine;
use raftmq_remoting::settings_text::addresses;

pub async fn look(admin: &Admin, sets: &[RaftStatus]) -> Vec<Finding> {
    let of_set = async |set| {
        let mut all = Vec::from_iter(critical_machine(set).await);
        all.extend(shared_address(admin, set).await);
        all.extend(unlike_rocketmq(admin, set).await.unwrap_or_default());
        all
    };
    join_all(sets.iter().map(of_set)).await.concat()
}

/// Repeats [`health::critical_machine`] with one spelling for each machine, unless that has reported the set already.
async fn critical_machine(set: &RaftStatus) -> Option<Finding> {
    if health::critical_machine(set).is_some() {
        return None;
    }
    let mut set = set.clone();
    let replicas = set.replicas.iter_mut().map(|one| &mut one.peer_addr);
    let mut addrs = Vec::from_iter(replicas.chain(set.witness.as_mut().map(|one| &mut one.addr)));
    let machines = join_all(addrs.iter().map(|addr| Machine::at(addr))).await;
    for (nth, machine) in machines.iter().enumerate() {
        if let Some(first) = machines[..nth].iter().position(|one| one.is_same(machine)) {
            *addrs[nth] = addrs[first].clone();
        }
    }
    let state = SetState {
        status: &set,
        stores: Default::default(),
    };
    let mut all = health::judge(&[state]).into_iter();
    all.find(|finding| finding.code == "criticalMachine")
}

/// Asks each replica, because a load balancer may lead each of them to another controller.
async fn shared_address(admin: &Admin, set: &RaftStatus) -> Option<Finding> {
    let addr = &set.witness.as_ref().filter(|one| one.reachable)?.addr;
    let voters = set.replicas.iter().filter(|one| one.voter && one.reachable);
    let infos = join_all(voters.map(|one| admin.runtime_info(&one.client_addr))).await;
    let mut infos = infos.into_iter().flatten();
    infos.find(|info| info.contains_key("witnessAddressIsShared"))?;
    let text = format!(
        "{name}: several controllers respond at {addr}, and only one is the witness, so the loss of one machine may stop writes. \
         Name one on a third machine by its own address: `mqadmin updateBrokerConfig -b {name} -k raftWitness -v HOST:PORT`",
        name = set.set
    );
    Some(Finding::new(Level::Warn, "machines", text))
}

/// Names the failures that RocketMQ's controller mode survives with the same files. They are advice, because the set is healthy.
async fn unlike_rocketmq(admin: &Admin, set: &RaftStatus) -> Option<Vec<Finding>> {
    let leader = members::leader(set).filter(|_| set.configured_witness.is_some())?;
    let config = admin.broker_config(&leader.client_addr).await.ok()?;
    config
        .get("enableControllerMode")
        .filter(|is_on| *is_on == "true")?;
    let (name, mut all) = (&set.set, Vec::new());
    match &set.witness {
        Some(witness) if addresses(config.get("controllerAddr")?).len() > 1 => all.push(format!(
            "only the controller at {} votes: writes stop if it and a replica are down together",
            witness.addr
        )),
        None if set.voters.len() > 2 => all.push(format!(
            "no controller votes: writes need a majority of the {} voting replicas",
            set.voters.len()
        )),
        _ => {}
    }
    if set.witness.is_some()
        && set.needs_second_copy
        && !leader.settings.contains_key("inSyncReplicas")
    {
        all.push(format!(
            "inSyncReplicas=2 still applies: no send gets SEND_OK while a replica is down. To end that: \
             `mqadmin updateBrokerConfig -b {name} -k inSyncReplicas -v 1`"
        ));
    }
    let note = |text| {
        Finding::new(
            Level::Note,
            "failover",
            format!("{name}: unlike in RocketMQ, {text}"),
        )
    };
    Some(all.into_iter().map(note).collect())
}
