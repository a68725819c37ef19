//! The operator of a run with members. While the faults go on, it starts empty standbys, wipes disks, removes members, adds
//! voters, and keeps a voter down until it is evicted. In a pair it also swaps the roles, and promotes the slave.
//!
//! It keeps to what the manual allows: it destroys no disk while that may cost the majority or an acknowledged message. It never
//! waits for a fault to end for any other reason.

use std::collections::BTreeSet;
use std::time::Duration;

use raftmq_raft::rescue::replaced_ancestors;
use raftmq_raft::{ChangeError, FlushMode};

use super::{Check, World};
use crate::sim::MemberCounts;
use crate::sim::change::Change;
use crate::sim::faults::Undo;
use crate::sim::host::{HostAction, ReplicaView, SetOptions};
use crate::sim::membership::{Membership, MembershipModel};
use crate::sim::random::SimRandom;

/// A run with members has one set.
pub(super) const SET: usize = 0;
/// Pause between two attempts to finish a promotion or to heal, ms.
const RETRY_EVERY: u64 = 200;
/// The leader counts a member as silent after this time, ms.
const SILENT: u64 = 3_000;

/// The master of a pair is off, and its slave has not started a new generation yet.
struct Promotion {
    master: usize,
    slave: usize,
    cluster_id: String,
}

/// See the module's text.
pub(super) struct Operator {
    pub random: SimRandom,
    next_step: u64,
    /// Runs with members have fewer faults by this factor, because a leader changes nothing in its first seconds.
    pub calm: u64,
    /// By host: the node id under which its directory has run.
    pub ids: Vec<Option<u64>>,
    /// Node ids whose directory is destroyed or given up.
    lost: BTreeSet<u64>,
    /// The request without a response, and its host.
    pub request: Option<(usize, Change)>,
    /// The incarnations of witnesses whose directory is destroyed.
    pub lost_witnesses: BTreeSet<String>,
    pub had_single_copy: bool,
    promotion: Option<Promotion>,
    /// The cluster ids that promotions have replaced, the newest first.
    replaced: Vec<String>,
    was_settled: bool,
    pub counts: MemberCounts,
}

impl Operator {
    /// Draws the layout, and changes `common` for it. `replicas` is 0 if the seed chooses.
    pub fn new(seed: u64, replicas: usize, common: &mut SetOptions) -> Self {
        let mut random = SimRandom::new(seed, 0x3e3be5);
        if replicas == 0 && !common.has_standby && random.permille(400) {
            common.replicas = 2;
        }
        if common.has_witness {
            common.replicas = 2;
        }
        common.is_pair = common.replicas == 2 && !common.has_witness;
        common.epoch_ms = crate::sim::host::JUMPING_EPOCH_MS;
        if common.is_pair {
            // Only then can a master lose committed entries.
            if random.permille(500) {
                common.flush = FlushMode::Async;
            }
        } else if common.has_witness {
            common.standbys = usize::from(random.permille(400));
            if random.permille(500) {
                common.flush = FlushMode::Async;
            }
        } else {
            common.standbys = if random.permille(300) { 2 } else { 1 };
            common.standbys += usize::from(common.has_standby);
            if random.permille(600) {
                common.policy.voters = common.replicas;
            }
            let evict_after = Duration::from_millis(random.within(SILENT, SILENT + 1_000));
            common.policy.evict_after = random.permille(500).then_some(evict_after);
        }
        Self {
            next_step: 0,
            calm: random.within(1, 5),
            random,
            ids: vec![None; common.hosts()],
            lost: BTreeSet::new(),
            request: None,
            lost_witnesses: BTreeSet::new(),
            had_single_copy: false,
            promotion: None,
            replaced: Vec::new(),
            was_settled: true,
            counts: MemberCounts::default(),
        }
    }

    /// Notes the end of a process.
    pub fn crashed(&mut self, host: usize) {
        self.request.take_if(|(asked, _)| *asked == host);
    }

    fn host_of(&self, id: u64) -> Option<usize> {
        self.ids.iter().position(|own| *own == Some(id))
    }

    /// A member whose directory is gone.
    pub fn lost_member(&self, members: &MembershipModel) -> Option<u64> {
        let mut ids = members.possible().flat_map(|one| one.nodes.keys());
        ids.find(|id| self.lost.contains(id)).copied()
    }
}

impl World {
    pub(super) fn members(&self) -> &MembershipModel {
        &self.sets[SET].oracle.log.members
    }

    pub(super) fn look(&self, host: usize) -> Option<&ReplicaView> {
        self.sets[SET].looks[host].as_ref()
    }

    /// Runs a step of the operator, if the run has one.
    fn with_operator(&mut self, step: impl FnOnce(&mut Self, &mut Operator) -> Check) -> Check {
        let Some(mut operator) = self.operator.take() else {
            return Ok(());
        };
        let done = step(self, &mut operator);
        self.operator = Some(operator);
        done
    }

    /// Runs after the turns of all hosts: notes node ids, and takes the response to the request.
    pub(super) fn watch_members(&mut self) -> Check {
        self.with_operator(|world, operator| {
            for (host, known) in operator.ids.iter_mut().enumerate() {
                let id = world.look(host).and_then(|look| look.node_id);
                if let Some(id) = id.filter(|id| *known != Some(*id)) {
                    *known = Some(id);
                    world.sets[SET].oracle.log.members.runs_as(id);
                }
            }
            world.watch_single_copy(operator);
            let is_settled = world.members().is_settled();
            if operator.was_settled && !is_settled && operator.random.permille(400) {
                // A change takes milliseconds, so chance alone would seldom interrupt one.
                world.next_fault = world.now + operator.random.below(12);
            }
            operator.was_settled = is_settled;
            let Some((host, change)) = operator.request else {
                return Ok(());
            };
            let Some(result) = world.hosts[host].changed() else {
                return Ok(());
            };
            operator.request = None;
            world.responded(operator, (host, change), result)
        })
    }

    fn responded(
        &mut self,
        operator: &mut Operator,
        (host, change): (usize, Change),
        result: Result<(), ChangeError>,
    ) -> Check {
        tracing::info!(ms = self.now, ?change, ?result, "response");
        self.digest.add(&[self.now, u64::from(result.is_ok())]);
        match (change, result) {
            (Change::Remove { id, .. }, Ok(())) if !self.members().was_removed(id) => {
                return Err(format!("the removal of {id} succeeded, and it is a member"));
            }
            (Change::Remove { .. }, Ok(())) => operator.counts.removals += 1,
            (Change::PromoteSlave, Ok(())) => {
                self.crash(host, false);
                if operator.random.permille(400) {
                    let fs = &self.hosts[host].fs;
                    fs.kill_after(fs.ops() + operator.random.below(120));
                }
                self.later(1, Undo::Start(host));
            }
            _ => {}
        }
        Ok(())
    }

    /// Takes the next step when it is time.
    pub(super) fn operate(&mut self) -> Check {
        self.with_operator(|world, operator| {
            if world.now < operator.next_step || operator.request.is_some() {
                return Ok(());
            }
            operator.next_step = world.now + RETRY_EVERY;
            if operator.promotion.is_some() {
                return world.finish_promotion(operator);
            }
            let host = operator.random.below(world.hosts.len() as u64) as usize;
            if world.step_on(operator, host) {
                world.digest.add(&[world.now, host as u64, 0x09e2a7e]);
                operator.next_step += operator.random.below(2_500);
            }
            Ok(())
        })
    }

    /// Does something to a host. Returns false if the drawn step does not fit.
    fn step_on(&mut self, operator: &mut Operator, host: usize) -> bool {
        if self.common.witness() == Some(host) {
            return self.wipe_witness(operator, host);
        }
        if self.common.standby() == Some(host) && operator.random.permille(600) {
            self.disturb_standby_link(operator, host);
            return true;
        }
        let (id, members) = (operator.ids[host], self.members());
        let Some(id) = id.filter(|id| !members.was_removed(*id)) else {
            let joins = id.is_some() || self.sets[SET].off[host];
            if id.is_some() && operator.random.permille(500) {
                // A removed replica may run for a while, and be restarted.
                return false;
            }
            if joins {
                self.wipe(operator, host, 1);
            }
            return joins;
        };
        if self.sets[SET].off[host] {
            return false;
        }
        let (is_pair, votes) = (self.common.is_pair, members.committed.votes(id));
        let force = operator.random.permille(500);
        match (operator.random.below(10), self.common.policy.evict_after) {
            (0..3, _) if self.may_lose_disk(operator, host) => match is_pair && votes {
                true => self.begin_promotion(operator, host),
                false => {
                    let down = operator.random.within(1, 2_000);
                    self.wipe(operator, host, down);
                }
            },
            // With a witness, a removal may leave one replica, whose failing fsync would lose committed entries.
            (3..5, _) if self.common.has_witness && self.failing.contains(&true) => return false,
            (3..5, _) if !is_pair || !votes && force => {
                let id = match operator.lost_member(members) {
                    Some(lost) => lost,
                    None if !votes || self.has_three_voters() => id,
                    None if self.common.has_witness && force => id,
                    None => return false,
                };
                return self.ask_leader(operator, Change::Remove { id, force });
            }
            (5..7, _) if !votes && is_pair && self.may_lose_disk(operator, host) => {
                return self.ask_leader(operator, Change::Swap(id));
            }
            (5..7, _) if !votes && !is_pair => {
                return self.ask_leader(operator, Change::AddVoter(id));
            }
            (7, Some(evict_after)) if votes && !self.has_member_off(operator) => {
                self.switch_off(host);
                let length = evict_after.as_millis() as u64 + operator.random.below(3_000);
                self.later(length, Undo::SwitchOn(host));
            }
            _ => return false,
        }
        true
    }

    pub(super) fn has_three_voters(&self) -> bool {
        self.members().possible().all(|one| one.voters() >= 3)
    }

    fn has_member_off(&self, operator: &Operator) -> bool {
        let ids = self.members().committed.nodes.keys();
        let mut hosts = ids.filter_map(|id| operator.host_of(*id));
        hosts.any(|host| self.sets[SET].off[host])
    }

    fn ask_leader(&mut self, operator: &mut Operator, change: Change) -> bool {
        let leader = self.sets[SET].leading();
        leader.inspect(|leader| self.ask_host(operator, *leader, change));
        leader.is_some()
    }

    fn ask_host(&mut self, operator: &mut Operator, host: usize, change: Change) {
        tracing::info!(ms = self.now, host, ?change, "request");
        operator.request = Some((host, change));
        self.sets[SET].acts[host].push(HostAction::Change(change));
    }

    /// Whether every member except this host's runs, and is sure of its log. A pair also needs both of its members.
    pub(super) fn others_are_whole(&self, operator: &Operator, victim: usize) -> bool {
        // An fsync that is going to fail takes the end of the log with it.
        let is_whole = |host: usize| {
            !self.failing[host] && self.look(host).is_some_and(|l| l.restriction.is_none())
        };
        let is_there = |id: u64| {
            operator
                .host_of(id)
                .is_some_and(|h| h == victim || is_whole(h))
        };
        let has_all = |one: &Membership| {
            one.replicas().all(is_there) && (!self.common.is_pair || one.nodes.len() == 2)
        };
        operator.promotion.is_none() && self.members().possible().all(has_all)
    }

    /// Whether a power cut with `ASYNC_FLUSH` can cost no acknowledged message. None without an operator.
    pub(super) fn may_lose_tail(&self, victim: usize) -> Option<bool> {
        let operator = self.operator.as_ref()?;
        Some(match self.common.has_witness {
            true => self.may_lose_tail_with_witness(operator, victim),
            false => self.others_are_whole(operator, victim),
        })
    }

    fn may_lose_disk(&self, operator: &Operator, victim: usize) -> bool {
        let members = self.members();
        if self.common.is_pair {
            // A new slave has the earlier messages when it has applied its own join.
            let knows_pair = |host| self.look(host).is_some_and(|look| look.is_in_pair);
            return members.is_settled()
                && self.others_are_whole(operator, victim)
                && (0..self.hosts.len()).all(knows_pair);
        }
        (self.has_three_voters() || self.witness_knows_other_copy(operator, victim))
            && operator.lost_member(members).is_none()
            && (self.common.flush == FlushMode::Sync || self.others_are_whole(operator, victim))
    }

    fn switch_off(&mut self, host: usize) {
        tracing::info!(ms = self.now, host, "switched off");
        if self.hosts[host].is_up() {
            self.crash(host, false);
        }
        self.sets[SET].off[host] = true;
    }

    pub(super) fn switch_on(&mut self, host: usize) -> Check {
        self.sets[SET].off[host] = false;
        self.start(host)
    }

    /// Gives a host an empty disk, and starts it after `down` ms.
    fn wipe(&mut self, operator: &mut Operator, host: usize, down: u64) {
        self.switch_off(host);
        if let Some(id) = operator.ids[host].take() {
            operator.lost.insert(id);
            operator.counts.wipes += 1;
        }
        tracing::info!(ms = self.now, host, "empty disk");
        self.hosts[host].wipe(operator.random.next());
        self.stale[host] = false;
        self.sets[SET].off[host] = false;
        self.later(down, Undo::Start(host));
    }

    fn begin_promotion(&mut self, operator: &mut Operator, master: usize) {
        let cluster_id = self.hosts[master].replica(SET).and_then(|r| r.cluster_id());
        operator.promotion = Some(Promotion {
            master,
            slave: 1 - master,
            cluster_id: cluster_id.unwrap_or_default(),
        });
        self.switch_off(master);
        self.sets[SET].oracle.expect_loss();
    }

    /// Repeats the request until the slave runs with a new cluster id.
    fn finish_promotion(&mut self, operator: &mut Operator) -> Check {
        let Some(promotion) = operator.promotion.take() else {
            return Ok(());
        };
        let slave = self
            .look(promotion.slave)
            .and(self.hosts[promotion.slave].replica(SET));
        match slave.and_then(|slave| slave.cluster_id()) {
            Some(new) if new != promotion.cluster_id => {
                operator.replaced.insert(0, promotion.cluster_id);
                operator.counts.promotions += 1;
                // The old master comes back without clients until it is wiped, and must not disturb its successor.
                if operator.random.permille(500) {
                    self.start_process(promotion.master)?;
                }
                return Ok(());
            }
            Some(_) => self.ask_host(operator, promotion.slave, Change::PromoteSlave),
            None => {}
        }
        operator.promotion = Some(promotion);
        Ok(())
    }

    /// Whether this host's directory was removed from the set. It may then end, and refuse to start.
    pub(super) fn is_removed(&self, host: usize) -> bool {
        let id = self.operator.as_ref().and_then(|o| o.ids[host]);
        id.is_some_and(|id| self.members().was_removed(id))
    }

    /// Whether a power cut of this host may take committed entries with it.
    pub(super) fn commits_alone(&self, host: usize) -> bool {
        let id = self.operator.as_ref().and_then(|o| o.ids[host]);
        let votes = |id| self.members().possible().any(|one| one.votes(id));
        self.common.is_pair && self.common.flush == FlushMode::Async && id.is_some_and(votes)
    }

    /// After the faults: brings back every host that has run, with an empty disk if it was removed. The leader does the rest,
    /// except for adding voters without `raftReplicas`.
    pub(super) fn restore_members(&mut self) -> Check {
        self.with_operator(|world, operator| {
            if !world.now.is_multiple_of(RETRY_EVERY) || operator.request.is_some() {
                return Ok(());
            }
            if operator.promotion.is_some() {
                return world.finish_promotion(operator);
            }
            for host in 0..world.hosts.len() {
                match operator.ids[host] {
                    Some(id) if world.members().was_removed(id) => world.wipe(operator, host, 1),
                    Some(_) => world.switch_on(host)?,
                    None => {}
                }
            }
            let members = &world.members().committed;
            let lacks_voters = !world.common.is_pair && members.voters() < world.common.replicas;
            let can_vote = |id: &&u64| !members.votes(**id) && !operator.lost.contains(id);
            let candidates = members.nodes.iter().filter(|(_, node)| !node.standby);
            let learner = candidates.map(|(id, _)| id).find(can_vote).copied();
            if let Some(id) = learner.filter(|_| lacks_voters && world.common.policy.voters == 0) {
                world.ask_leader(operator, Change::AddVoter(id));
            }
            Ok(())
        })
    }

    /// Why the membership has not healed; None when it has.
    pub(super) fn members_unwell(&self) -> Option<String> {
        let (operator, members) = (self.operator.as_ref()?, self.members());
        let running = (0..self.hosts.len()).filter(|host| !self.sets[SET].off[*host]);
        let running: BTreeSet<_> = running.map(|host| operator.ids[host]).collect();
        let Membership { configs, nodes } = &members.committed;
        let voters = members.committed.voters();
        let has_voters = match self.common.is_pair {
            true => voters == 1 && nodes.len() == 2,
            false => voters >= self.common.replicas && self.has_right_witness(operator),
        };
        let is_done = operator.request.is_none() && operator.promotion.is_none();
        let are_equal = running
            .iter()
            .copied()
            .eq(members.committed.replicas().map(Some));
        (!(is_done && members.is_settled() && has_voters && are_equal)).then(|| {
            let ids = nodes.keys();
            format!("the members are {ids:?}, the voters {configs:?}, and {running:?} run")
        })
    }

    /// At the end: every replica knows the sets that promotions have replaced.
    pub(super) fn check_generations(&self) -> Check {
        let Some(operator) = &self.operator else {
            return Ok(());
        };
        for (host, machine) in self.hosts.iter().enumerate() {
            let Some(replica) = machine.replica(SET) else {
                continue;
            };
            let known = replaced_ancestors(replica.state());
            let known: Vec<String> = known.into_iter().map(|one| one.cluster_id).collect();
            // A promotion that is killed just before its end is repeated, which adds a generation that never served.
            let served = known.iter().filter(|id| operator.replaced.contains(id));
            if !served.eq(&operator.replaced) {
                return Err(format!(
                    "n{host} knows the ancestors {known:?}, promotions have replaced {:?}",
                    operator.replaced
                ));
            }
        }
        Ok(())
    }

    /// Returns the counts of this run.
    pub(super) fn member_counts(&self) -> MemberCounts {
        let Some(operator) = &self.operator else {
            return MemberCounts::default();
        };
        let (oracle, members) = (&self.sets[SET].oracle, self.members());
        let (swaps, evictions) = match self.common.is_pair {
            true => (members.demotions, 0),
            false => (0, members.demotions),
        };
        MemberCounts {
            voter_changes: members.voter_changes,
            evictions,
            swaps,
            lost_tails: oracle.lost_tails(),
            pending_ended: oracle.log.pending.ended.len() as u64,
            ..operator.counts
        }
    }
}
