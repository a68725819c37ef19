//! The steps of the protocol, and the weaker forms of its rules.

use super::Scenario;
use super::state::{
    Entry, Leader, MAX_ENTRIES, MAX_WRITES, NEW_W, Nodes, REPLICAS, Role, State, WITNESSES,
    Witness, Write, bit,
};

/// A rule that is left out. The search must find a violation for each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Weakness {
    /// The witness votes for a replica that it does not list.
    VoteForAnybody,
    /// The leader acknowledges for the witness before that has confirmed the write.
    AcknowledgeUnconfirmed,
    /// The leader lists the follower before it stops acknowledging.
    ListBeforeStop,
    /// The witness takes a late write of the same term.
    NoSequence,
    /// The witness takes a write of an earlier term.
    NoTermCheck,
    /// The leader lists a follower that has no entry of its term.
    NoEntryOfTerm,
    /// A witness that has lost its directory keeps its identity.
    WipedKeepsIdentity,
    /// The leader acknowledges an entry before it has fsynced it.
    AcknowledgeUnsynced,
    /// The only listed replica fsyncs only what it acknowledges, and not what it commits with the follower.
    SyncOnlyAcknowledged,
    /// The leader's own acknowledgements renew its lease.
    LeaseFromOwnAcknowledgement,
    /// A restarted witness forgets its promise.
    ForgetPromise,
}

/// One step. The numbers are replicas, the acting one first.
#[derive(Debug, Clone, Copy)]
pub enum Step {
    Campaign(usize),
    Vote(usize, usize),
    WitnessVote(usize),
    AppendMessage(usize),
    ChangeMembers(usize),
    Fsync(usize),
    Replicate(usize, usize),
    ListAlone(usize),
    StopAcknowledging(usize),
    ListAll(usize),
    Acknowledge(usize),
    /// The number is the write's place.
    Deliver(usize),
    EndSyncFlush(usize),
    /// With true, the page cache is lost.
    PowerCut(usize, bool),
    WipeWitness,
    WitnessHeartbeat(usize),
    EndPromise(usize),
    EndWitnessPromise,
    RestartWitness,
}

/// All steps that a scenario may take in some state.
pub fn all(scenario: &Scenario) -> Vec<Step> {
    let replicas = || (0..REPLICAS).filter(|n| scenario.replicas() & bit(*n) != 0);
    let mut steps = Vec::from_iter((0..MAX_WRITES).map(Step::Deliver));
    steps.push(Step::WipeWitness);
    for n in replicas() {
        steps.extend([
            Step::Campaign(n),
            Step::WitnessVote(n),
            Step::AppendMessage(n),
            Step::ChangeMembers(n),
            Step::Fsync(n),
            Step::ListAlone(n),
            Step::StopAcknowledging(n),
            Step::ListAll(n),
            Step::Acknowledge(n),
            Step::EndSyncFlush(n),
            Step::PowerCut(n, true),
            Step::PowerCut(n, false),
        ]);
        for other in replicas().filter(|other| *other != n) {
            steps.extend([Step::Vote(n, other), Step::Replicate(n, other)]);
        }
        if scenario.has_lease {
            steps.extend([Step::WitnessHeartbeat(n), Step::EndPromise(n)]);
        }
    }
    if scenario.has_lease {
        steps.extend([Step::EndWitnessPromise, Step::RestartWitness]);
    }
    steps
}

/// A state while a step changes it. Each method returns `None` if the step is not possible.
pub struct Transition<'a> {
    pub state: State,
    pub scenario: &'a Scenario,
    pub weakness: Option<Weakness>,
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

fn spend(left: &mut u8) -> Option<()> {
    left.checked_sub(1).map(|rest| *left = rest)
}

impl Transition<'_> {
    pub fn take(mut self, step: Step) -> Option<State> {
        match step {
            Step::Campaign(n) => self.campaign(n),
            Step::Vote(voter, candidate) => self.vote(voter, candidate),
            Step::WitnessVote(candidate) => self.witness_vote(candidate),
            Step::AppendMessage(n) => self.append_message(n),
            Step::ChangeMembers(n) => self.change_members(n),
            Step::Fsync(n) => self.leader(n).map(drop).map(|()| self.fsync(n)),
            Step::Replicate(leader, follower) => self.replicate(leader, follower),
            Step::ListAlone(n) => self.list_alone(n),
            Step::StopAcknowledging(n) => self.stop_acknowledging(n),
            Step::ListAll(n) => self.list_all(n),
            Step::Acknowledge(n) => self.acknowledge(n),
            Step::Deliver(place) => self.deliver(place),
            Step::EndSyncFlush(n) => self.end_sync_flush(n),
            Step::PowerCut(n, loses) => self.power_cut(n, loses),
            Step::WipeWitness => self.wipe_witness(),
            Step::WitnessHeartbeat(n) => self.witness_heartbeat(n),
            Step::EndPromise(n) => self.end_promise(bit(n)),
            Step::EndWitnessPromise => self.end_promise(self.state.witness.id),
            Step::RestartWitness => require(self.is(Weakness::ForgetPromise))
                .map(|()| self.state.witness.has_promised = false),
        }?;
        (0..REPLICAS).for_each(|n| self.commit(n));
        Some(self.state)
    }

    fn is(&self, weakness: Weakness) -> bool {
        self.weakness == Some(weakness)
    }

    fn leader(&mut self, n: usize) -> Option<&mut Leader> {
        match &mut self.state.replicas[n].role {
            Role::Leader(leader) => Some(leader),
            _ => None,
        }
    }

    fn voters(&self, n: usize) -> Nodes {
        self.state.replicas[n].log.last().all_voters()
    }

    /// Whether no voting replica has a longer log. Then quarantined replicas take part in its election.
    fn has_most_complete_log(&self, n: usize) -> bool {
        let replicas = &self.state.replicas;
        let mut voters = (0..REPLICAS).filter(|other| self.voters(n) & bit(*other) != 0);
        let has_leader = replicas.iter().any(|r| matches!(r.role, Role::Leader(_)));
        !has_leader && voters.all(|other| replicas[other].log.end() <= replicas[n].log.end())
    }

    /// A leader that campaigns stands for one that was killed and restarted.
    fn campaign(&mut self, n: usize) -> Option<()> {
        let own = self.state.replicas[n];
        require(self.voters(n) & bit(n) != 0 && own.term < self.scenario.terms)?;
        require(!own.has_promised && (!own.is_quarantined || self.has_most_complete_log(n)))?;
        let own = &mut self.state.replicas[n];
        (own.term, own.voted_for, own.role) = (own.term + 1, bit(n), Role::Candidate(0));
        self.count_vote(n, bit(n))
    }

    fn vote(&mut self, n: usize, candidate: usize) -> Option<()> {
        let (voter, asks) = (self.state.replicas[n], self.state.replicas[candidate]);
        require(voter.term < asks.term && voter.log.end() <= asks.log.end())?;
        require(!voter.has_promised)?;
        require(!voter.is_quarantined || self.has_most_complete_log(candidate))?;
        self.state.replicas[candidate].jump_pending |= voter.jump_pending;
        let voter = &mut self.state.replicas[n];
        (voter.term, voter.voted_for, voter.role) = (asks.term, bit(candidate), Role::Follower);
        self.count_vote(candidate, bit(n))
    }

    fn witness_vote(&mut self, candidate: usize) -> Option<()> {
        let (witness, term) = (self.state.witness, self.state.replicas[candidate].term);
        require(witness.term < term && !witness.has_promised)?;
        require(witness.in_sync & bit(candidate) != 0 || self.is(Weakness::VoteForAnybody))?;
        (self.state.witness.term, self.state.witness.voted_for) = (term, bit(candidate));
        self.count_vote(candidate, witness.id)
    }

    fn count_vote(&mut self, n: usize, voter: Nodes) -> Option<()> {
        require(self.voters(n) & voter != 0)?;
        let own = &mut self.state.replicas[n];
        let Role::Candidate(votes) = &mut own.role else {
            return None;
        };
        *votes |= voter;
        let last = own.log.last();
        if last.is_quorum(*votes) {
            (own.role, own.is_quarantined) = (Role::Leader(Leader::default()), false);
            self.append(n, last.voters)?;
        }
        Some(())
    }

    fn append(&mut self, n: usize, voters: [Nodes; 2]) -> Option<()> {
        self.leader(n)?;
        let own = &mut self.state.replicas[n];
        require(usize::from(own.log.len) < MAX_ENTRIES)?;
        let (term, is_change) = (own.term, voters != own.log.last().voters);
        own.log.push(Entry { term, voters });
        // A membership is fsynced in every flush mode. Without power cuts, a separate fsync would only multiply the states.
        if is_change || self.scenario.budget.power_cuts == 0 {
            self.fsync(n);
        }
        Some(())
    }

    fn append_message(&mut self, n: usize) -> Option<()> {
        spend(&mut self.state.left.messages)?;
        self.append(n, self.state.replicas[n].log.last().voters)
    }

    /// Begins the scenario's next change, or finishes a joint membership.
    fn change_members(&mut self, n: usize) -> Option<()> {
        let (committed, own) = (self.leader(n)?.committed, self.state.replicas[n]);
        let [old, new] = own.log.last().voters;
        require(committed > 0 && own.log.at(committed).voters == [old, new])?;
        let mut later = self.scenario.voters.iter().skip_while(|one| **one != new);
        let next = match old == new {
            true => [new, *later.nth(1)?],
            false => [new, new],
        };
        // A leader adds only the witness that it has reached.
        require(next[1] & !new & WITNESSES & !self.state.witness.id == 0)?;
        self.append(n, next)
    }

    fn fsync(&mut self, n: usize) {
        self.state.replicas[n].durable = self.state.replicas[n].log.len;
    }

    /// Sends the next entry, or a heartbeat if the follower has all.
    fn replicate(&mut self, n: usize, to: usize) -> Option<()> {
        let (committed, from) = (self.leader(n)?.committed, self.state.replicas[n]);
        let (has_lease, may_cut) = (self.scenario.has_lease, self.scenario.budget.power_cuts > 0);
        let follower = &mut self.state.replicas[to];
        require(follower.term <= from.term)?;
        (follower.term, follower.voted_for, follower.role) = (from.term, bit(n), Role::Follower);
        follower.jump_pending |= from.jump_pending;
        follower.has_promised = has_lease;
        let mut matched = follower.log.common(&from.log);
        if matched < from.log.len {
            follower.log.truncate(matched);
            follower.durable = follower.durable.min(matched);
            matched += 1;
            let entry = from.log.at(matched);
            if follower.syncs || !may_cut || entry.voters != follower.log.last().voters {
                follower.durable = matched;
            }
            follower.log.push(entry);
        }
        if committed > 0 && matched >= committed && !from.jump_pending {
            (follower.is_quarantined, follower.jump_pending) = (false, false);
        }
        let leader = self.leader(n)?;
        leader.matched[to] = matched;
        leader.promises |= if has_lease { bit(to) } else { 0 };
        Some(())
    }

    fn list_alone(&mut self, n: usize) -> Option<()> {
        require(self.leader(n)?.permit == 0)?;
        self.fsync(n);
        self.state.replicas[n].syncs |= self.scenario.budget.power_cuts > 0;
        if self.is(Weakness::AcknowledgeUnconfirmed) {
            self.leader(n)?.permit = self.voters(n) & WITNESSES;
        }
        self.write(n, bit(n))
    }

    fn stop_acknowledging(&mut self, n: usize) -> Option<()> {
        let leader = self.leader(n)?;
        (leader.permit, leader.is_writing) = (0, false);
        Some(())
    }

    fn list_all(&mut self, n: usize) -> Option<()> {
        let (leader, own) = (*self.leader(n)?, self.state.replicas[n]);
        require(leader.permit == 0 || self.is(Weakness::ListBeforeStop))?;
        let voters = self.voters(n) & !WITNESSES;
        let is_of_term = |index: u8| index > 0 && own.log.at(index).term == own.term;
        let has_enough = |matched: u8| {
            matched >= leader.acknowledged.0
                && (is_of_term(matched) || self.is(Weakness::NoEntryOfTerm))
        };
        let mut followers = (0..REPLICAS).filter(|other| *other != n && voters & bit(*other) != 0);
        require(followers.all(|other| has_enough(leader.matched[other])))?;
        self.write(n, voters)
    }

    fn write(&mut self, n: usize, in_sync: Nodes) -> Option<()> {
        let (to, term) = (self.voters(n) & WITNESSES, self.state.replicas[n].term);
        require(to != 0)?;
        spend(&mut self.state.left.writes)?;
        let leader = self.leader(n)?;
        (leader.sequence, leader.is_writing) = (leader.sequence + 1, true);
        let write = Write {
            term,
            sequence: leader.sequence,
            from: n as u8,
            to,
            in_sync,
        };
        let writes = &mut self.state.writes;
        *writes.iter_mut().find(|place| place.is_none())? = Some(write);
        writes.sort_unstable();
        Some(())
    }

    /// The response arrives at once. A later one would only let the leader do less.
    fn deliver(&mut self, place: usize) -> Option<()> {
        let write = self.state.writes[place].take()?;
        self.state.writes.sort_unstable();
        let (witness, number) = (self.state.witness, (write.term, write.sequence));
        let is_late = write.term < witness.term && !self.is(Weakness::NoTermCheck)
            || number <= witness.written && !self.is(Weakness::NoSequence);
        if is_late || write.to != witness.id {
            return Some(());
        }
        let n = usize::from(write.from);
        self.state.witness = Witness {
            term: witness.term.max(write.term),
            voted_for: bit(n),
            in_sync: write.in_sync,
            written: number,
            ..witness
        };
        let term = self.state.replicas[n].term;
        let leader = self.leader(n);
        if let Some(leader) = leader.filter(|l| l.is_writing && (term, l.sequence) == number) {
            let is_alone = write.in_sync == bit(n);
            (leader.is_writing, leader.permit) = (false, if is_alone { write.to } else { 0 });
            self.state.replicas[n].syncs &= is_alone || self.scenario.sync_flush;
        }
        Some(())
    }

    fn acknowledge(&mut self, n: usize) -> Option<()> {
        let own = self.state.replicas[n];
        let index = match self.is(Weakness::AcknowledgeUnsynced) {
            true => own.log.len,
            false => own.durable,
        };
        let renews = self.is(Weakness::LeaseFromOwnAcknowledgement);
        let leader = self.leader(n).filter(|leader| leader.permit != 0)?;
        leader.acknowledged = (index, leader.permit);
        leader.promises |= if renews { leader.permit } else { 0 };
        Some(())
    }

    fn commit(&mut self, n: usize) {
        let own = self.state.replicas[n];
        let Role::Leader(mut leader) = own.role else {
            return;
        };
        leader.matched[n] = match own.syncs && !self.is(Weakness::SyncOnlyAcknowledged) {
            true => own.durable,
            false => own.log.len,
        };
        let holders = |index: u8| {
            let replicas = (0..REPLICAS).filter(|other| leader.matched[*other] >= index);
            let witness = Some(leader.acknowledged).filter(|(last, _)| *last >= index);
            replicas.map(bit).sum::<Nodes>() | witness.map_or(0, |(_, id)| id)
        };
        let is_committed = |index: &u8| {
            own.log.at(*index).term == own.term && own.log.last().is_quorum(holders(*index))
        };
        let Some(index) = (leader.committed + 1..=own.log.len).rfind(is_committed) else {
            return;
        };
        let state = &mut self.state;
        if let Role::Leader(leader) = &mut state.replicas[n].role {
            leader.committed = index;
        }
        state.has_conflict |= state.committed.common(&own.log) < index.min(state.committed.len);
        for next in state.committed.len + 1..=index {
            state.committed_in[usize::from(next) - 1] = own.term;
            state.committed.push(own.log.at(next));
        }
    }

    fn end_sync_flush(&mut self, n: usize) -> Option<()> {
        require(self.leader(n).is_none())?;
        self.state.replicas[n].syncs = self.scenario.sync_flush;
        Some(())
    }

    fn power_cut(&mut self, n: usize, loses_page_cache: bool) -> Option<()> {
        spend(&mut self.state.left.power_cuts)?;
        let own = &mut self.state.replicas[n];
        if loses_page_cache {
            own.log.truncate(own.durable);
        }
        if !own.syncs {
            (own.is_quarantined, own.jump_pending) = (true, true);
            self.state.lost_power |= bit(n);
        }
        (own.role, own.durable, own.syncs) =
            (Role::Follower, own.log.len, self.scenario.sync_flush);
        Some(())
    }

    fn wipe_witness(&mut self) -> Option<()> {
        spend(&mut self.state.left.wipes)?;
        let id = match self.is(Weakness::WipedKeepsIdentity) {
            true => self.state.witness.id,
            false => NEW_W,
        };
        self.state.witness = Witness {
            id,
            ..Witness::default()
        };
        Some(())
    }

    fn witness_heartbeat(&mut self, n: usize) -> Option<()> {
        let (id, term) = (self.state.witness.id, self.state.replicas[n].term);
        require(term >= self.state.witness.term && self.voters(n) & id != 0)?;
        self.leader(n)?.promises |= id;
        let witness = &mut self.state.witness;
        (witness.term, witness.voted_for, witness.has_promised) = (term, bit(n), true);
        Some(())
    }

    /// A lease is shorter than the promise on which it rests, so it has ended by then.
    fn end_promise(&mut self, voter: Nodes) -> Option<()> {
        self.state.witness.has_promised &= voter & WITNESSES == 0;
        for n in 0..REPLICAS {
            self.state.replicas[n].has_promised &= voter != bit(n);
            if let Some(leader) = self.leader(n) {
                leader.promises &= !voter;
            }
        }
        Some(())
    }
}
