//! RaftMQ's own requests about the replicas of a set: RAFT_STATUS, RAFT_TRANSFER_LEADER, RAFT_ADD_REPLICA,
//! RAFT_REMOVE_REPLICA and RAFT_FINALIZE_UPGRADE (7001 to 7005). Any replica accepts them. The leader makes the
//! changes. RAFT_DRAIN (7008) is about the replica that gets it.

use std::sync::Arc;
use std::time::Duration;

use raftmq_broker_core::set::BrokerSet;
use raftmq_broker_core::set::write::evidence::{LocalState, MemberChange};
use raftmq_broker_core::task::boxed;
use raftmq_raft::{ChangeError, Member, ReplicaRole, ReplicaStatus, SetStatus, WitnessStatus};
use raftmq_remoting::body::{RaftReplica, RaftRole, RaftStatus, RaftWitness};
use raftmq_remoting::header::{
    RaftAddReplicaRequestHeader, RaftDrainRequestHeader, RaftRemoveReplicaRequestHeader,
    RaftTransferLeaderRequestHeader, extra,
};
use tokio::sync::Semaphore;

use super::call::Call;
use super::response;
use super::{Door, forward};
use crate::services::waiting_room::NO_LEADER;

/// The longest time for a change.
const CHANGE_TIME: Duration = Duration::from_secs(20);
/// How often a change may start again at the next leader. The change itself can move the leadership.
const MAX_MOVES: u8 = 2;
/// The surveys that a process runs at once for clients. Each may read parts of other logs and of the bucket. The
/// promotion of a standby needs one for each set that a process can hold.
static SURVEYS: Semaphore = Semaphore::const_new(32);

/// RAFT_STATUS: the set as this replica sees it.
pub fn status(door: &Arc<Door>, call: Call, local: LocalState) {
    if call.cmd.ext.contains(extra::SURVEY) {
        return survey(door, call, local);
    }
    let shared = door.clone();
    door.set.runtime.spawn(boxed(async move {
        // The cache limits the calls to the other replicas, however many requests come.
        let set = shared.set.status.get(&shared.set).await;
        call.found(local, &shape_of(&shared.set, &set));
    }));
}

/// Responds with the survey of the set, as this replica finds it.
fn survey(door: &Arc<Door>, call: Call, local: LocalState) {
    let Ok(slot) = SURVEYS.try_acquire() else {
        return call.error(response::SYSTEM_BUSY, "too many surveys run: try again");
    };
    let door = door.clone();
    door.set.runtime.clone().spawn(boxed(async move {
        match door.set.survey(door.routes.registered().await).await {
            Ok(survey) => call.found(local, &survey),
            Err(error) => call.error(response::SYSTEM_ERROR, error.to_string()),
        }
        drop(slot);
    }));
}

/// RAFT_TRANSFER_LEADER.
pub fn transfer(door: &Arc<Door>, call: Call) {
    if let Some(cluster_id) = call.cmd.ext.get(extra::SUCCESSOR_OF) {
        let cluster_id = cluster_id.to_owned();
        return promote_slave(door, call, cluster_id);
    }
    match call.cmd.header::<RaftTransferLeaderRequestHeader>() {
        Ok(header) => {
            let to = Some(header.replica).filter(|name| !name.is_empty());
            execute(door, call, MemberChange::Transfer(to))
        }
        Err(e) => call.bad_header(e),
    }
}

/// Makes this slave or standby the master of a successor set. The response has the old set: the replica starts again after it.
fn promote_slave(door: &Arc<Door>, call: Call, cluster_id: String) {
    let (set, routes) = (door.set.clone(), door.routes.clone());
    let accepts_loss = call.cmd.ext.get(extra::ACCEPT_DATA_LOSS) == Some("true");
    door.set.runtime.spawn(boxed(async move {
        let registered = routes.registered().await;
        match set.promote_slave_among(registered, &cluster_id, accepts_loss).await {
            Ok(confirmed) => {
                tracing::warn!(client = %call.client, "an administrator promotes this slave without its master");
                let status = match set.config().standby {
                    // The whole status would wait for the lost site once more.
                    true => RaftStatus { set: set.config().name.clone(), cluster_id, ..RaftStatus::default() },
                    false => {
                        let status = set.status.get(&set).await;
                        shape_of(&set, &status)
                    }
                };
                call.found(confirmed, &status);
                set.promoted.notify_one();
            }
            Err(error) => call.error(response::SYSTEM_ERROR, error.to_string()),
        }
    }));
}

/// RAFT_ADD_REPLICA.
pub fn add(door: &Arc<Door>, call: Call) {
    if call.cmd.ext.contains(extra::CONFIRM_MOVE) {
        return confirm_move(door, call);
    }
    match call.cmd.header::<RaftAddReplicaRequestHeader>() {
        Ok(header) => execute(door, call, MemberChange::Add(header.replica)),
        Err(e) => call.bad_header(e),
    }
}

/// Tells the set that its replicas at the old addresses are gone for good.
fn confirm_move(door: &Arc<Door>, call: Call) {
    if !door.set.leads() {
        return forward::to_leader_within(door, call, CHANGE_TIME);
    }
    // A call without a lease starts again. After the change, that would count as the operator's second command.
    let lease = match door.set.lease() {
        Ok(lease) => lease,
        Err(failure) => return door.failed(call, failure),
    };
    // A repeated command must not delete messages that the operator has not heard of.
    let may_delete = call.cmd.ext.get(extra::CONFIRM_MOVE) == Some("acceptDataLoss");
    let door = door.clone();
    door.set.runtime.clone().spawn(boxed(async move {
        let confirmed = async {
            let stored = door.set.tiered.store_paused_end().await;
            stored.map_err(|error| ChangeError::Unknown(error.to_string()))?;
            let had_rival = door.set.tiered.has_rival();
            let had_moved = door.set.replica.confirm_move().await?;
            // The backup starts now and may find a rival at once. Nobody has reported that one yet.
            if !had_rival {
                return Ok(Some(had_moved));
            }
            if !may_delete {
                return Ok(None);
            }
            let confirmed = door.set.tiered.confirm_move(had_moved).await;
            confirmed.map(Some).map_err(|error| ChangeError::Unknown(error.to_string()))
        };
        match confirmed.await {
            Ok(None) => call.error(
                response::SYSTEM_ERROR,
                "another set with the same cluster id has written in the bucket. Going on deletes its messages there, and needs \
                 --accept-data-loss"
                    .to_owned(),
            ),
            Ok(Some(had_moved)) => {
                tracing::info!(client = %call.client, had_moved, "an administrator confirms the set's addresses");
                call.found(lease, &had_moved);
            }
            Err(ChangeError::NotLeader(_) | ChangeError::NoLeader) => call.refuse(NO_LEADER),
            Err(error) => call.error(response::SYSTEM_ERROR, error.to_string()),
        }
    }));
}

/// RAFT_REMOVE_REPLICA.
pub fn remove(door: &Arc<Door>, call: Call) {
    match call.cmd.header::<RaftRemoveReplicaRequestHeader>() {
        Ok(header) => {
            let change = match call.cmd.ext.get(extra::ACCEPT_DATA_LOSS) {
                Some("true") => MemberChange::RemoveWithLoss(header.replica, header.force),
                _ => MemberChange::Remove(header.replica, header.force),
            };
            execute(door, call, change)
        }
        Err(e) => call.bad_header(e),
    }
}

/// RAFT_FINALIZE_UPGRADE.
pub fn finalize(door: &Arc<Door>, call: Call) {
    execute(door, call, MemberChange::Finalize);
}

/// RAFT_DRAIN.
pub fn drain(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: RaftDrainRequestHeader = header!(call);
    let door = door.clone();
    door.set.runtime.clone().spawn(boxed(async move {
        let replica = &door.set.replica;
        replica.give_up_leading(!header.undo);
        let (client, undo) = (call.client, header.undo);
        tracing::info!(%client, undo, "an administrator empties this process of leadership");
        if !header.undo && door.set.leads() {
            match replica.transfer_leader(None).await {
                Ok(_) | Err(ChangeError::NotLeader(_) | ChangeError::NoLeader) => {}
                Err(error) => return call.error(response::SYSTEM_ERROR, error.to_string()),
            }
        }
        let set = replica.set_status().await;
        call.found(local, &shape_of(&door.set, &set));
    }));
}

fn execute(door: &Arc<Door>, mut call: Call, change: MemberChange) {
    if !door.set.leads() {
        return forward::to_leader_within(door, call, CHANGE_TIME);
    }
    let door = door.clone();
    door.set.runtime.clone().spawn(boxed(async move {
        match door.set.change_members(&change).await {
            Ok(confirmed) => {
                let set = door.set.replica.set_status().await;
                call.found(confirmed, &shape_of(&door.set, &set));
            }
            // Nothing has changed yet. The new leader makes the change.
            Err(ChangeError::NotLeader(_))
                if call.restarts < MAX_MOVES && call.hop_term.is_none() =>
            {
                call.restarts += 1;
                forward::to_leader_within(&door, call, CHANGE_TIME);
            }
            Err(ChangeError::NotLeader(_) | ChangeError::NoLeader) => {
                call.refuse(NO_LEADER);
            }
            Err(error) => call.error(response::SYSTEM_ERROR, error.to_string()),
        }
    }));
}

/// The set's status as the body of an answer.
fn shape_of(broker: &BrokerSet, status: &SetStatus) -> RaftStatus {
    let config = broker.config();
    let ids = |which: fn(&ReplicaStatus) -> bool| {
        let chosen = status.replicas.iter().filter(|r| which(r));
        chosen.map(|r| r.member.node_id).collect()
    };
    let leader = status.leader.as_ref();
    let next = broker.replica.next_hand_over();
    RaftStatus {
        set: config.name.clone(),
        cluster: config.cluster.clone(),
        cluster_id: status.cluster_id.clone(),
        term: status.term,
        leader_id: leader.map_or(0, |l| l.node_id),
        leader_name: leader.map_or(String::new(), |l| l.name.clone()),
        answered_by: broker.replica.role().me.name.clone(),
        voters: ids(|r| r.voter),
        in_sync: ids(|r| r.in_sync),
        replicas: status.replicas.iter().map(shape).collect(),
        set_version: status.set_version,
        wanted_voters: status.wanted_voters as u32,
        next_leader: next.to.map(|to| to.name).unwrap_or_default(),
        next_leader_why: next.why,
        promised: status.promised.clone(),
        needs_second_copy: status.needs_second_copy,
        had_slave: status.had_slave,
        witness: status.witness.as_ref().map(shape_of_witness),
        configured_witness: status.configured_witness.clone(),
    }
}

fn shape_of_witness(witness: &WitnessStatus) -> RaftWitness {
    let recorded = witness.sync_state_set.clone();
    RaftWitness {
        node_id: witness.node.node_id,
        addr: witness.node.addr.clone(),
        reachable: recorded.is_ok(),
        error: recorded.clone().err().unwrap_or_default(),
        sync_state_set: recorded.unwrap_or_default(),
        has_leader: witness.has_leader,
    }
}

fn shape(replica: &ReplicaStatus) -> RaftReplica {
    let Member {
        node_id,
        broker_id,
        name,
        client_addr,
        peer_addr,
        slave,
        standby,
    } = replica.member.clone();
    let known = |value: Option<u64>| value.map_or(-1, |v| i64::try_from(v).unwrap_or(i64::MAX));
    RaftReplica {
        node_id,
        name,
        broker_id: known(Some(broker_id)),
        client_addr,
        peer_addr,
        role: match replica.role {
            ReplicaRole::Leader => RaftRole::Leader,
            ReplicaRole::Follower => RaftRole::Follower,
            ReplicaRole::Candidate => RaftRole::Candidate,
            ReplicaRole::Learner => RaftRole::Learner,
            ReplicaRole::Unreachable => RaftRole::Unreachable,
        },
        reachable: replica.role != ReplicaRole::Unreachable,
        voter: replica.voter,
        in_sync: replica.in_sync,
        term: replica.term,
        last_index: known(replica.last),
        committed_index: known(replica.committed),
        applied_index: known(replica.applied),
        last_position: known(replica.last_position),
        applied_position: known(replica.applied_position),
        lag_messages: known(replica.lag_messages),
        lag_ms: known(replica.lag_ms),
        last_contact_ms: known(replica.last_contact_ms),
        restriction: replica.restriction.clone().unwrap_or_default(),
        set_version: replica.set_version.map_or(-1, i64::from),
        newest_version: replica.newest_version.map_or(-1, i64::from),
        rack: replica.rack.clone(),
        drained: replica.gives_up_leading,
        slave,
        standby,
        log_start: known(replica.log_start),
        lacks_oldest_messages: replica.lacks_messages,
        lacks_access_control: replica.lacks_access_control,
        settings: replica.settings.clone(),
    }
}
