//! The state of a set for operators and metrics: every member tells its own state, and the leader how far the others
//! are.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;
use raftmq_proto::raft as pb;

use crate::log::Raft;
use crate::members::in_sync::left_out;
use crate::members::voter_count::wanted;
use crate::members::witness::{self, WitnessStatus};
use crate::members::{log_ranges, notes, promises};
use crate::options::{AckLevel, Member};
use crate::shared::Shared;
use crate::wire;
use crate::wire::compatibility::Compatibility;
use crate::wire::dial::ask_status;

/// Longest wait for a member's answer.
const ANSWER: Duration = Duration::from_millis(500);
/// A shorter silence of a standby is the time between two heartbeats.
const STANDBY_SILENT_MS: u64 = 1_000;
/// Settings that are accepted from a member, and bytes of each.
const MAX_SETTINGS: usize = 32;
const MAX_SETTING: usize = 128;

/// The present role of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaRole {
    /// The leader.
    Leader,
    /// A voter that follows.
    Follower,
    /// A voter that knows no leader.
    Candidate,
    /// It has no vote.
    Learner,
    /// It does not answer.
    Unreachable,
}

/// The state of one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// The member.
    pub member: Member,
    /// Its role.
    pub role: ReplicaRole,
    /// Whether it votes.
    pub voter: bool,
    /// Whether it keeps up: sends with `ackQuorum=all` wait for it.
    pub in_sync: bool,
    /// Its term.
    pub term: u64,
    /// Index of its last entry. `None`, here and below: it does not answer.
    pub last: Option<u64>,
    /// Index of the last entry that it knows to be committed.
    pub committed: Option<u64>,
    /// Index of the last entry that it has applied.
    pub applied: Option<u64>,
    /// Byte position behind its last entry.
    pub last_position: Option<u64>,
    /// Byte position behind the last applied one.
    pub applied_position: Option<u64>,
    /// Messages behind the leader; `None` without a leader.
    pub lag_messages: Option<u64>,
    /// Milliseconds behind the leader.
    pub lag_ms: Option<u64>,
    /// Milliseconds since its last answer to the leader.
    pub last_contact_ms: Option<u64>,
    /// Why it may neither vote nor lead. If it does not answer, this is the reason for which it has stopped.
    pub restriction: Option<String>,
    /// The set's version that it has applied.
    pub set_version: Option<u32>,
    /// The newest set version that its program knows.
    pub newest_version: Option<u32>,
    /// `rack`; empty: not set, or it does not answer.
    pub rack: String,
    /// An operator empties its process of leadership.
    pub gives_up_leading: bool,
    /// Byte position at which its log begins.
    pub log_start: Option<u64>,
    /// Its log begins after messages that the set keeps, and they have not expired.
    pub lacks_messages: bool,
    /// The set has access control and its file does not, so it serves no client by itself.
    pub lacks_access_control: bool,
    /// Its [`Policy::settings`](crate::Policy::settings); empty if it does not answer.
    pub settings: BTreeMap<String, String>,
}

/// The state of a set, as one replica sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetStatus {
    /// Random id of the set; empty before its founding.
    pub cluster_id: String,
    /// The highest term in the answers.
    pub term: u64,
    /// The leader of that term.
    pub leader: Option<Member>,
    /// All members.
    pub replicas: Vec<ReplicaStatus>,
    /// The highest version of the set that a member has applied.
    pub set_version: u32,
    /// Number of voters that the set should have; 0: the present number.
    pub wanted_voters: usize,
    /// The settings that hold for all replicas, whatever their files say.
    pub promised: BTreeMap<String, String>,
    /// A send is acknowledged only with a second copy, even if the set has one member.
    pub needs_second_copy: bool,
    /// The set, or one from which it was made, has had a slave.
    pub had_slave: bool,
    /// The witness, if the set has one.
    pub witness: Option<WitnessStatus>,
    /// The address of the witness in this replica's settings.
    pub configured_witness: Option<String>,
}

/// Whether this replica leads, or has heard from a leader lately. openraft still names a leader that has died.
pub fn hears_leader(shared: &Shared) -> bool {
    let leads = shared.role.borrow().leads();
    let lately = shared.options.election_max * 2;
    leads || shared.eligibility.has_heard_leader(lately)
}

/// The state of this replica. `caller` is the node id of the replica that asks.
pub fn own_status(shared: &Shared, raft: &Raft, caller: u64) -> pb::StandingResponse {
    let log = &shared.store.log;
    let (last, role) = (log.bounds().1, shared.role.borrow().clone());
    let eligibility = &shared.eligibility;
    let (committed, own) = {
        let metrics = raft.metrics();
        let seen = metrics.borrow_watched();
        (seen.local_committed, seen.id)
    };
    let applied = shared.applied.applied();
    // Node ids rise, and a removal is final: a lower id that is missing in the applied membership was removed.
    let caller_removed = caller != 0
        && shared
            .applied
            .member(caller)
            .is_some_and(|(ever, is_member)| caller <= ever && !is_member);
    let progress = shared.lag.progress(raft, own);
    let millis = |time: Duration| time.as_millis() as u64;
    let follower = |(id, progress): (&u64, &crate::log::lag::FollowerProgress)| pb::Follower {
        node_id: *id,
        matched: progress.matched,
        lag_messages: progress.lag_messages,
        lag_ms: millis(progress.lag).max(noted_lag_ms(shared, *id, progress.matched).unwrap_or(0)),
        last_contact_ms: progress.contact.map(millis),
    };
    let heard = hears_leader(shared);
    let leader = role
        .leader
        .as_ref()
        .filter(|_| heard)
        .map_or(0, |l| l.node_id);
    let member = role.members.iter().find(|m| m.node_id == caller);
    let settings = shared.policy.read().settings.clone();
    pb::StandingResponse {
        last: last.map(|id| pb::LogId {
            term: id.term,
            index: id.index,
        }),
        waits: eligibility.is_quarantined(),
        has_leader: heard,
        voters: role.voters.clone(),
        term: role.term,
        leader,
        serving: role.serving && shared.lease.is_valid(),
        committed: committed.as_ref().map(wire::id_to),
        applied: applied.map(|a| pb::LogId {
            term: a.term,
            index: a.index,
        }),
        last_position: log.end(),
        applied_position: applied.map_or(0, |a| a.position),
        restriction: super::standby::why_stalled(shared)
            .or_else(|| eligibility.why_not_lead())
            .unwrap_or_default(),
        followers: progress.iter().map(follower).collect(),
        caller_removed,
        about: Some(shared.compatibility.message()),
        set_version: shared.store.state.set_version(),
        log_start: Some(log.start()),
        short_of_space: shared.log_space.is_short.load(Ordering::Relaxed),
        lacks_next_segment: log.progress().no_space(),
        disk_full: shared.is_disk_full(),
        no_pending_before: shared.log_space.no_pending_before.load(Ordering::Relaxed),
        wanted_log_start: shared.log_space.wanted_start.load(Ordering::Relaxed),
        fetches: log_ranges::fetches(shared),
        not_now: String::new(),
        tiered_store_report: shared.log_space.tiered_store_report.lock().clone(),
        cannot_upload: shared.log_space.cannot_upload.load(Ordering::Relaxed),
        gives_up_leading: eligibility.gives_up_leading(),
        rack: shared.policy.read().rack.clone(),
        caller_addr: member.map_or_else(String::new, |m| m.peer_addr.clone()),
        settings: settings.into_iter().collect(),
        lacks_access_control: promises::lacks_access_control(shared),
        lacks_messages: log_ranges::lacks_unexpired_messages(shared),
        secret_files: super::secret_comments::own_files(shared),
        health: Some(eligibility.health.own_report()),
    }
}

/// The status while this replica belongs to no set.
pub fn without_set(shared: &Shared) -> SetStatus {
    let identity = shared.identity.lock();
    let membership = identity.membership.as_ref();
    SetStatus {
        cluster_id: membership.map(|m| m.cluster_id.clone()).unwrap_or_default(),
        term: shared.role.borrow().term,
        leader: None,
        replicas: Vec::new(),
        set_version: shared.store.state.set_version(),
        wanted_voters: wanted(shared),
        promised: BTreeMap::new(),
        needs_second_copy: false,
        had_slave: false,
        witness: None,
        configured_witness: None,
    }
}

fn settings_of(answer: &pb::StandingResponse) -> BTreeMap<String, String> {
    let all = answer.settings.iter();
    let short = all.filter(|(key, value)| key.len() + value.len() <= MAX_SETTING);
    let accepted = short.take(MAX_SETTINGS);
    (accepted.map(|(key, value)| (key.clone(), value.clone()))).collect()
}

/// This replica as a member. After a restore the membership has no address of it for a second, and empty replicas that look
/// for the set have to find it already.
pub fn with_own_peer_addr(shared: &Shared, me: &Member) -> Member {
    let mut me = me.clone();
    if me.peer_addr.is_empty() {
        me.peer_addr.clone_from(&shared.options.peer_advertise);
    }
    me
}

fn noted_lag_ms(shared: &Shared, node_id: u64, matched: u64) -> Option<u64> {
    let since = notes::of(shared, node_id)?.behind_since_ms?;
    let is_behind = matched < shared.store.log.bounds().1?.index;
    u64::try_from(shared.time.now_ms().saturating_sub(since))
        .ok()
        .filter(|_| is_behind)
}

/// An idle set has no lag. So the silence of a standby counts as its lag, too.
fn standby_lag_ms(standby: &pb::Follower) -> u64 {
    let silence = standby
        .last_contact_ms
        .filter(|ms| *ms >= STANDBY_SILENT_MS);
    standby.lag_ms.max(silence.unwrap_or(0))
}

/// Asks all members for their state. Takes as long as the slowest answer, half a second at most.
pub async fn of_set(shared: &Shared) -> SetStatus {
    let role = shared.role.borrow().clone();
    let Some((raft, call)) = shared.core.get() else {
        return without_set(shared);
    };
    let asked = role.members.iter().map(|member| async {
        if member.node_id == call.from {
            return Some(own_status(shared, raft, call.from));
        }
        ask_status(
            &shared.environment.net,
            &member.peer_addr,
            member.node_id,
            call,
            ANSWER,
        )
        .await
        .ok()
    });
    let (answers, witness) = tokio::join!(join_all(asked), witness::status(shared, call, &role));
    let recorded = witness
        .as_ref()
        .and_then(|w| w.sync_state_set.as_ref().ok());
    let leads = |a: &pb::StandingResponse, m: &Member| a.leader == m.node_id;
    let leading = answers
        .iter()
        .zip(&role.members)
        .filter_map(|(answer, member)| {
            Some((answer.as_ref().filter(|a| leads(a, member))?, member))
        })
        .max_by_key(|(answer, _)| answer.term);
    let term = answers
        .iter()
        .flatten()
        .map(|a| a.term)
        .max()
        .unwrap_or(role.term);
    let versions = answers.iter().flatten().map(|a| a.set_version);
    let set_version = versions.max().unwrap_or(0);
    let policy = shared.policy.read().clone();
    let (copies, left_out) = (role.layout().copies(), left_out(&shared.store.state));
    let guarantees = promises::guarantees(shared, &policy);
    let waits_for_all = role.layout().send_rule(guarantees).level == AckLevel::All;
    let replicas = answers.iter().zip(&role.members).map(|(answer, member)| {
        let id = member.node_id;
        let voter = role.voters.contains(&id);
        let is_leader = leading.is_some_and(|(_, leader)| leader.node_id == id);
        let seen = leading.and_then(|(a, _)| a.followers.iter().find(|f| f.node_id == id));
        let timely = policy.in_sync_timeout.as_millis() as u64;
        let keeps_up = seen
            .is_some_and(|f| f.lag_ms < timely && f.last_contact_ms.is_some_and(|ms| ms < timely));
        let of_leader = |value: fn(&pb::Follower) -> u64| match is_leader {
            true => Some(0),
            false => seen.map(value),
        };
        let answer = answer.as_ref();
        let about = answer.map(|a| Compatibility::told(a.about.clone()));
        let conflict = about.as_ref().and_then(|about| {
            let own = &shared.compatibility;
            own.conflict(&role.me.name, (&member.name, about), set_version)
        });
        let index = |id: &Option<pb::LogId>| Some(id.as_ref().map_or(0, |id| id.index));
        ReplicaStatus {
            role: match answer {
                None => ReplicaRole::Unreachable,
                Some(_) if is_leader => ReplicaRole::Leader,
                Some(_) if !voter => ReplicaRole::Learner,
                Some(a) if !a.has_leader => ReplicaRole::Candidate,
                Some(_) => ReplicaRole::Follower,
            },
            voter,
            in_sync: copies.contains(id)
                && match (recorded, waits_for_all) {
                    (Some(ids), _) => {
                        is_leader || ids.contains(&id) && (keeps_up || leading.is_none())
                    }
                    (None, true) => leading.is_some() && !left_out.contains(&id),
                    (None, false) => is_leader || keeps_up,
                },
            term: answer.map_or(0, |a| a.term),
            last: answer.and_then(|a| index(&a.last)),
            committed: answer.and_then(|a| index(&a.committed)),
            applied: answer.and_then(|a| index(&a.applied)),
            last_position: answer.map(|a| a.last_position),
            applied_position: answer.map(|a| a.applied_position),
            lag_messages: of_leader(|f| f.lag_messages),
            lag_ms: match role.is_standby(member) {
                true => seen.map(standby_lag_ms),
                false => of_leader(|f| f.lag_ms),
            },
            last_contact_ms: match is_leader {
                true => Some(0),
                false => seen.and_then(|f| f.last_contact_ms),
            },
            restriction: answer
                .map(|a| a.restriction.clone())
                .or_else(|| Some(notes::of(shared, id)?.stopped?.1))
                .filter(|r| !r.is_empty())
                .or(conflict),
            set_version: answer.map(|a| a.set_version),
            newest_version: about.map(|about| about.newest),
            rack: answer.map(|a| a.rack.clone()).unwrap_or_default(),
            gives_up_leading: answer.is_some_and(|a| a.gives_up_leading),
            log_start: answer.and_then(|a| a.log_start),
            lacks_messages: answer.is_some_and(|a| a.lacks_messages),
            lacks_access_control: answer.is_some_and(|a| a.lacks_access_control),
            settings: answer.map(settings_of).unwrap_or_default(),
            member: match id == call.from {
                // No leader has noted a new address, and other replicas have to find this one.
                true if leading.is_none() => Member {
                    peer_addr: shared.told_peer_addr.lock().clone(),
                    ..member.clone()
                },
                true => with_own_peer_addr(shared, member),
                false => member.clone(),
            },
        }
    });
    SetStatus {
        cluster_id: call.cluster_id.clone(),
        term,
        leader: leading.map(|(_, leader)| leader.clone()),
        replicas: replicas.collect(),
        set_version,
        wanted_voters: wanted(shared),
        promised: promises::promised(&shared.store.state)
            .into_iter()
            .chain(promises::inherited_ack(&policy, &shared.store.state))
            .collect(),
        needs_second_copy: guarantees.ack != AckLevel::Leader && guarantees.needs_second_copy,
        had_slave: promises::had_slave(&shared.store.state),
        witness: witness.clone(),
        configured_witness: super::controllers::configured(
            &policy,
            witness.as_ref().map(|one| &one.node),
        ),
    }
}
