//! When this replica campaigns.
//!
//! A follower promises its leader to elect nobody else for `electionTimeoutMaxMs` after each request. It campaigns when
//! that promise ends, or earlier when the leader's run has provably ended ([`super::former_leader`]). After a start the
//! promise is the one that it may have given before.
//!
//! A campaign begins with a pre-vote, which changes nothing. It is repeated, because the promises of the voters end at
//! slightly different times. Two candidates at once would split the votes, so the voters have an order ([`Order`]): a
//! shorter log is refused anyway, and among equal logs a voter refuses those after it for a moment ([`goes_first`]).
//!
//! All this decides only who asks when. The votes keep the set safe. If no leader comes of it, openraft's random timer
//! goes on. That timer is off until the promise has ended.

use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::Instant as _;
use openraft::type_config::alias::InstantOf;
use raftmq_remoting::layout::majority_of;
use tokio::time::{sleep, sleep_until};

use crate::eligibility::LastEntry;
use crate::environment::clock;
use crate::log::Raft;
use crate::log::role::Role;
use crate::log::types::{TypeConfig, Vote};
use crate::members::{former_leader, leader_policy};
use crate::options::Policy;
use crate::shared::Shared;
use crate::wire::Call;
use crate::wire::pace::DELAY;

/// Shortest pause between two pre-votes. The pauses grow to one heartbeat interval.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
/// Stalls of this process that postpone one campaign. A machine that is always late has to campaign, too.
const MAX_STALLS: u32 = 3;
/// A leader ends its term with a vote for this node id.
pub(super) const NOBODY: u64 = 0;

/// The core's vote, and when a leader or a candidate last renewed it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Contact {
    vote: Vote,
    at: Option<InstantOf<TypeConfig>>,
}

/// `None`: the core has ended.
pub async fn last_contact(raft: &Raft) -> Option<Contact> {
    let contact = raft.with_raft_state(|state| Contact {
        vote: *state.vote_ref(),
        at: state.vote_last_modified(),
    });
    contact.await.ok()
}

/// The order in which voters with equal logs campaign ([`leader_policy::election_order`]).
struct Order {
    /// Node ids.
    voters: Vec<u64>,
    /// The first one should lead.
    has_preferred: bool,
}

impl Order {
    fn new(policy: &Policy, role: &Role, on_probation: &[u64]) -> Self {
        Self {
            voters: leader_policy::election_order(policy, role, on_probation),
            has_preferred: leader_policy::preferred(policy, role, None).is_ok(),
        }
    }

    fn of(shared: &Shared) -> Self {
        let role = shared.role.borrow().clone();
        let on_probation = Vec::from_iter(shared.eligibility.health.probations().into_keys());
        Self::new(&shared.policy.read(), &role, &on_probation)
    }

    fn place(&self, node_id: u64) -> Option<usize> {
        self.voters.iter().position(|voter| *voter == node_id)
    }

    /// How many voters get a head start on `me`. None does if `me` needs all their votes: they refuse by themselves.
    fn ahead_of(&self, me: u64, former_leader: Option<u64>) -> u32 {
        let others = self.voters.iter().filter(|v| Some(**v) != former_leader);
        match others.clone().count() > majority_of(self.voters.len()) {
            true => others.take_while(|voter| **voter != me).count() as u32,
            false => 0,
        }
    }
}

/// Whether this replica refuses the pre-vote of a candidate because it campaigns itself, and comes first. It does so
/// for a moment only: it may be unable to win.
pub fn goes_first(shared: &Shared, candidate: u64, candidates_last: LastEntry) -> bool {
    let is_recent = |end| clock::since(end) < shared.options.election_min;
    let (order, me) = (Order::of(shared), shared.role.borrow().me.node_id);
    let places = order.place(me).zip(order.place(candidate));
    shared.promise.end().is_some_and(is_recent)
        && may_campaign(shared)
        && places.is_some_and(|(own, other)| own < other)
        && candidates_last <= shared.eligibility.last_entry()
}

fn may_campaign(shared: &Shared) -> bool {
    shared.eligibility.may_campaign() && !shared.role.borrow().removed
}

/// Switches openraft's election timer. Each switch wakes the core.
fn set_timer(raft: &Raft, is_on: bool) {
    if raft.runtime_config().is_elect_enabled() != is_on {
        raft.runtime_config().elect(is_on);
    }
}

/// Runs for the life of the replica. `at_start` is the contact before any other replica could reach the core.
pub async fn run(shared: Arc<Shared>, raft: Raft, call: Call, at_start: Option<Contact>) {
    loop {
        until_silence(&shared, &raft).await;
        let Some(contact) = last_contact(&raft).await else {
            return;
        };
        let campaign = Campaign {
            shared: &shared,
            raft: &raft,
            call: &call,
            contact,
        };
        tokio::select! {
            biased;
            () = campaign.until_next_contact() => {}
            () = campaign.run(Some(contact) == at_start) => {}
        }
    }
}

/// Waits while this replica leads or hears its leader. That costs the core nothing.
async fn until_silence(shared: &Shared, raft: &Raft) {
    let mut role = shared.role.subscribe();
    loop {
        let Ok(term) = role.wait_for(|role| !role.leads()).await.map(|r| r.term) else {
            return;
        };
        let Some(silent_from) = former_leader::heard_until(shared, term) else {
            return;
        };
        set_timer(raft, false);
        sleep_until(silent_from.into()).await;
    }
}

/// The time from a silence to the next contact.
struct Campaign<'a> {
    shared: &'a Shared,
    raft: &'a Raft,
    call: &'a Call,
    /// The last one before the silence.
    contact: Contact,
}

impl Campaign<'_> {
    async fn is_silent(&self) -> bool {
        last_contact(self.raft).await == Some(self.contact)
    }

    async fn until_next_contact(&self) {
        loop {
            sleep(self.shared.options.heartbeat).await;
            let leads = self.shared.role.borrow().leads();
            if leads || !self.is_silent().await {
                return;
            }
        }
    }

    /// `is_start`: there was no contact since the start.
    async fn run(&self, is_start: bool) {
        let (options, vote) = (&self.shared.options, self.contact.vote);
        let (me, voted_for) = (self.call.from, vote.leader_id.voted_for);
        let step = options.heartbeat / 4;
        let lost_leader = *self.shared.eligibility.health.lost_leader.lock();
        if is_start && vote.leader_id.term > 0 && !self.shared.eligibility.is_only_voter() {
            let quiet_end = self.shared.no_votes_before.get().copied();
            self.listen_until(quiet_end.unwrap_or_else(clock::now))
                .await;
            let order = Order::of(self.shared);
            // Machines do not start at the same moment.
            if order.has_preferred && order.place(me) != Some(0) {
                sleep(options.election_min).await;
            }
            self.ask_for_votes(step * order.ahead_of(me, None)).await;
        } else if vote.committed && voted_for != me {
            let silence = self.contact.at.map_or(Duration::MAX, |at| at.elapsed());
            // The spare follower gets its last request a little later.
            let end = clock::now() + options.election_max.saturating_sub(silence) + DELAY;
            tokio::select! {
                biased;
                () = self.listen_until(end) => {}
                () = former_leader::until_ended(self.shared, self.raft, self.call, vote) => {}
            }
            *self.shared.eligibility.health.lost_leader.lock() = Some((voted_for, clock::now()));
            let ahead = Order::of(self.shared).ahead_of(me, Some(voted_for));
            self.ask_for_votes(step * ahead).await;
        } else if let Some((former, at)) = lost_leader
            && voted_for == NOBODY
            && clock::since(at) < options.election_max
        {
            // The leader has ended its term, and its response to the pre-vote has interrupted the campaign. openraft's timer would
            // wait for seconds, because it has seen that leader's longer log.
            let ahead = Order::of(self.shared).ahead_of(me, Some(former));
            self.ask_for_votes(step * ahead).await;
        }
        loop {
            set_timer(self.raft, may_campaign(self.shared));
            sleep(options.heartbeat).await;
        }
    }

    /// Waits for the end of the promise. A process that was stalled may have unread heartbeats, so it listens for two
    /// more intervals after a stall.
    async fn listen_until(&self, end: Instant) {
        set_timer(self.raft, false);
        let heartbeat = self.shared.options.heartbeat;
        let (mut end, mut stalls) = (end.max(clock::now() + heartbeat * 2), 0);
        while clock::now() < end {
            self.shared.promise.set_end(end);
            let wake = end.min(clock::now() + heartbeat);
            sleep_until(wake.into()).await;
            if clock::since(wake) > heartbeat && stalls < MAX_STALLS {
                stalls += 1;
                end = end.max(clock::now() + heartbeat * 2);
            }
        }
    }

    /// Begins pre-votes after `delay`, for one election timeout or until the next contact.
    async fn ask_for_votes(&self, delay: Duration) {
        let options = &self.shared.options;
        self.shared.promise.set_end(clock::now());
        sleep(delay).await;
        let began = clock::now();
        // Once this replica is a candidate or has voted, another pre-vote would disturb that election.
        while clock::since(began) < options.election_max && self.is_silent().await {
            if may_campaign(self.shared) && self.raft.trigger().elect(true).await.is_err() {
                return;
            }
            sleep(clock::since(began).max(FIRST_PAUSE).min(options.heartbeat)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Member;

    /// Node ids 1, 2, … with these names. The last one is a learner.
    fn order(names: &[&str], preferred: Option<&str>, rank: Option<usize>) -> Order {
        let member = |(node_id, name): (u64, &&str)| Member {
            node_id,
            name: (*name).to_owned(),
            ..Member::default()
        };
        let role = Role {
            members: (1..).zip(names).map(member).collect(),
            voters: (1..names.len() as u64).collect(),
            ..Role::default()
        };
        let policy = Policy {
            preferred_leader: preferred.map(str::to_owned),
            rank,
            ..Policy::default()
        };
        Order::new(&policy, &role, &[])
    }

    #[test]
    fn the_order_begins_with_the_voter_that_should_lead() {
        let of = |preferred, rank| {
            let order = order(&["n0", "n2", "n1", "n3"], preferred, rank);
            (order.voters, order.has_preferred)
        };
        assert_eq!(of(None, None), (vec![1, 3, 2], false));
        assert_eq!(of(None, Some(4)), (vec![3, 2, 1], true));
        assert_eq!(of(Some("n2"), Some(4)), (vec![2, 1, 3], true));
        assert_eq!(of(Some("n3"), Some(4)), (vec![1, 3, 2], false));
    }

    #[test]
    fn a_voter_waits_for_others_only_if_it_could_win_without_them() {
        let three = order(&["a", "b", "c", "learner"], None, None);
        assert_eq!([2, 3].map(|me| three.ahead_of(me, Some(1))), [0, 0]);
        assert_eq!([1, 2, 3].map(|me| three.ahead_of(me, None)), [0, 1, 2]);
        let five = order(&["a", "b", "c", "d", "e", "learner"], None, None);
        let ahead = [1, 3, 4, 5].map(|me| five.ahead_of(me, Some(2)));
        assert_eq!(ahead, [0, 1, 2, 3]);
    }
}
