//! In a run with a witness, these rules limit the operator to faults that need no recovery, and check the set at the end.

use super::World;
use super::members::Operator;
use crate::sim::change::Change;
use crate::sim::faults::Undo;
use crate::sim::membership::Membership;

impl World {
    /// The sync state set of this host, if it leads under its lease.
    fn recorded_at(&self, host: usize) -> Option<&[u64]> {
        let look = self.look(host).filter(|l| l.serving && !self.paused[host]);
        look?.sync_state_set.as_deref()
    }

    fn recorded(&self) -> Option<&[u64]> {
        (0..self.hosts.len()).find_map(|host| self.recorded_at(host))
    }

    fn has_lost_witness(&self, operator: &Operator) -> bool {
        let mut witnesses = self.members().possible().filter_map(Membership::witness);
        witnesses.any(|node| operator.lost_witnesses.contains(&node.incarnation))
    }

    /// Counts the times with a single copy. A fault soon after the beginning of one finds the most.
    pub(super) fn watch_single_copy(&mut self, operator: &mut Operator) {
        let is_single = self.recorded().is_some_and(|ids| ids.len() == 1);
        if is_single && !operator.had_single_copy {
            operator.counts.single_copies += 1;
            if operator.random.permille(300) {
                self.next_fault = self.now + operator.random.below(300);
            }
        }
        operator.had_single_copy = is_single;
    }

    /// Gives the witness an empty disk. Returns false if a replica's disk is lost, too.
    pub(super) fn wipe_witness(&mut self, operator: &mut Operator, host: usize) -> bool {
        let may = operator.lost_member(self.members()).is_none() && operator.random.permille(300);
        let Some(witness) = self.hosts[host].witness().filter(|_| may) else {
            return false;
        };
        tracing::info!(ms = self.now, host, "empty disk");
        operator.lost_witnesses.insert(witness.incarnation());
        operator.counts.witness_wipes += 1;
        self.crash(host, false);
        self.hosts[host].wipe(operator.random.next());
        self.later(operator.random.within(1, 2_000), Undo::Start(host));
        true
    }

    /// The only listed replica may lose power while the other one is down: it has fsynced what it has committed.
    pub(super) fn may_lose_tail_with_witness(&self, operator: &Operator, victim: usize) -> bool {
        let is_removing = matches!(operator.request, Some((_, Change::Remove { .. })));
        let has_two = !is_removing && self.members().possible().all(|one| one.voters() >= 2);
        let is_alone = self.recorded_at(victim).is_some_and(|ids| ids.len() == 1);
        self.common.witness() == Some(victim)
            || has_two && (is_alone || self.others_are_whole(operator, victim))
    }

    /// Whether the witness and another replica can go on without this host's disk.
    pub(super) fn witness_knows_other_copy(&self, operator: &Operator, victim: usize) -> bool {
        let is_other = |id: &u64| operator.ids[victim] != Some(*id);
        self.recorded().is_some_and(|ids| ids.iter().any(is_other))
            && self.members().is_settled()
            && !self.has_lost_witness(operator)
            && self.others_are_whole(operator, victim)
    }

    /// At the end, two replicas have a witness that lists both, and three have none.
    pub(super) fn has_right_witness(&self, operator: &Operator) -> bool {
        let members = &self.members().committed;
        match self.common.has_witness && members.replicas().count() == 2 {
            true => {
                self.recorded().is_some_and(|ids| ids.len() == 2)
                    && !self.has_lost_witness(operator)
            }
            false => members.witness().is_none(),
        }
    }
}
