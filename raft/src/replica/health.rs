//! The health of the set's machines, as this replica knows it. Nothing here calls a peer or the disk.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use raftmq_proto::raft::Symptom;
use raftmq_store::recent_times::RecentTimes;

use crate::environment::clock;
use crate::health::describe;
use crate::members::health_checks::disk_hangs;
use crate::members::leader_policy::{self, TransferMotive};
use crate::members::log_ranges::{self, MemberLog};
use crate::options::Member;
use crate::replica::Replica;

impl Replica {
    /// Whether a sick or often failing machine loses its leaderships and clients. It is reported in any case.
    pub fn set_avoids_sick_machines(&self, avoids: bool) {
        self.shared.eligibility.health.set_acts(avoids);
    }

    /// The broker calls this each second from its client threads. After the first call, a pause of 5 s counts as a hang.
    pub fn note_client_threads_run(&self) {
        let health = &self.shared.eligibility.health;
        *health.client_threads_ran.lock() = Some(clock::now());
        // A write of the metadata can hang on the very thread that examines this process.
        if disk_hangs(&self.shared) {
            let mut report = health.own_report();
            report.set_symptom(Symptom::DiskHangs);
            health.set_own_report(report);
        }
    }

    /// Returns the voter that the leader has found sick, and this replica if it hangs, each with the reason.
    pub fn sick_members(&self) -> Vec<(Member, &'static str)> {
        let (health, role) = (&self.shared.eligibility.health, self.role());
        let own = Some((role.me.node_id, health.own_report().symptom()))
            .filter(|(_, symptom)| *symptom != Symptom::None);
        let known = [own, health.sick()];
        let with_reason = |member: &Member| {
            let (_, symptom) = known
                .iter()
                .flatten()
                .find(|(id, _)| *id == member.node_id)?;
            Some((member.clone(), describe(*symptom)))
        };
        role.members.iter().filter_map(with_reason).collect()
    }

    /// Returns the node ids of two voters that cannot reach each other, although a third one reaches both. Only a leader knows them.
    pub fn cut_link(&self) -> Option<[u64; 2]> {
        self.shared
            .eligibility
            .health
            .cut_link
            .lock()
            .map(|cut| cut.ends)
    }

    /// Returns how long the latest fsyncs of the log took.
    pub fn fsync_times(&self) -> RecentTimes {
        self.shared.store.log.fsync_times()
    }

    /// Returns the round trips of the latest heartbeats to each member, with its client address. Only a leader sends heartbeats.
    pub fn round_trips(&self) -> Vec<(String, RecentTimes)> {
        let (health, role) = (&self.shared.eligibility.health, self.role());
        let of_member = |member: &Member| {
            let times = health.round_trips(member.node_id)?;
            Some((member.client_addr.clone(), times))
        };
        role.members.iter().filter_map(of_member).collect()
    }

    /// Whether a call of this process to its disk has not returned for seconds.
    pub fn has_hanging_disk(&self) -> bool {
        self.shared.eligibility.health.own_report().symptom() == Symptom::DiskHangs
    }

    /// Returns the client addresses of the followers that are sick or drained, or do not respond to the leader.
    pub fn avoided_addrs(&self) -> Vec<String> {
        let (role, mut ids) = (self.role(), self.shared.eligibility.health.avoided());
        // A deposed leader whose disk hangs cannot store the next term, so its role never changes.
        let leader = role
            .leader
            .as_ref()
            .filter(|_| !role.leads() || self.is_serving());
        ids.retain(|id| leader.is_none_or(|leader| leader.node_id != *id));
        if role.leads() && leader.is_none() && role.voters.len() > 1 && self.has_hanging_disk() {
            ids.extend([role.me.node_id]);
        }
        // A replica with a new directory has the address of its former self.
        let is_avoided = |addr: &&String| {
            role.members
                .iter()
                .all(|one| one.client_addr != **addr || ids.contains(&one.node_id))
        };
        role.members
            .iter()
            .map(|one| &one.client_addr)
            .filter(is_avoided)
            .cloned()
            .collect()
    }

    /// Whether this replica is sick and no longer leads, so that its clients should leave.
    pub fn is_avoided_as_sick(&self) -> bool {
        let avoided = self.avoided_addrs();
        let me = self.role().me.node_id;
        self.sick_members()
            .iter()
            .any(|(member, _)| member.node_id == me && avoided.contains(&member.client_addr))
    }

    /// Returns the age of this leader's oldest uncommitted entry. A follower has none.
    pub fn uncommitted_age(&self) -> Duration {
        let Some((raft, _)) = self.shared.core.get() else {
            return Duration::ZERO;
        };
        let committed = raft.metrics().borrow_watched().local_committed;
        self.shared
            .lag
            .age_after(committed.map_or(0, |id| id.index))
    }

    /// Returns the number of messages that this replica has acknowledged since its start, and that a later leader has replaced.
    pub fn lost_async_messages(&self) -> u64 {
        self.shared.proposer.async_backlog.lost_messages()
    }

    /// Returns those of the `others` that should lead instead of this replica, the best first.
    pub fn successors<'a>(
        &self,
        others: &'a [MemberLog],
        motive: TransferMotive,
    ) -> Vec<&'a MemberLog> {
        leader_policy::successors(&log_ranges::as_leader(&self.shared), others, motive)
    }
}
