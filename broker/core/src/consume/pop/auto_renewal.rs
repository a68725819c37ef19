//! Clients that keep their messages while they are connected (gRPC's automatic renewal).
//!
//! Such a client does not renew the invisible time. Its messages are marked with its id when it pops them. The leader does not
//! give them to other consumers while the client is connected to the set, for
//! [`MAX_KEPT_MS`](raftmq_store::pops::MAX_KEPT_MS) at most. A new leader first gives clients time to connect.
//!
//! A client that announces its shutdown gives its messages back, so that a deployment does not wait for their invisible time.
//!
//! A connected client may lack messages: the answer was lost with a leader or a connection. Then the client has connected
//! again. So messages that it popped shortly before a connection come back when their invisible time is over. The same holds
//! for pops that were answered with an error before the log had them. For an ordered pop that time starts again with a disconnection,
//! with each leader and with each acknowledgement, because a second delivery beside a consumer that still works would break the order.
//!
//! A response can also be too late while the connection stays open. So the leader looks for signs of a timeout
//! ([`super::last_responses`]). For a client that may show none, a cancelled call counts as a new connection.
//!
//! After this replica's start or a long time without a leader, all earlier pops are doubtful. The connection came long after the
//! lost response, and a restored set has also lost acknowledgements.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_store::group_member::{group_of, is_member};
use raftmq_store::pops::{InFlight, MAX_KEPT_MS, PopId, Popped, RenewingClient};

use super::Pops;
use super::delivery::RENEWED_MS;
use crate::clients::Clients;

/// How long a client may be disconnected: two of its heartbeats.
const GRACE: Duration = Duration::from_secs(20);
/// How often connections are checked.
const PERIOD: Duration = Duration::from_secs(1);
/// How long before a connection an answer may have been lost, ms, beyond the invisible time. Together they exceed the 80 s after
/// which a silent connection is closed, and [`GRACE`], after which its client keeps nothing.
const DOUBT_MS: i64 = 45_000;
/// How long after a connection messages of lost answers are searched, ms. Their invisible time ends long before.
const DOUBTED_MS: i64 = 300_000;

/// Pops of lost answers that are remembered. When there are more, the oldest ones stay with their clients.
const MAX_LOST: usize = 10_000;
/// Clients that have announced their shutdown within [`GRACE`]. The messages of further ones wait for their invisible time.
const MAX_TERMINATED: usize = 10_000;
/// Messages of such clients that are given back at a time.
const MAX_GIVEN_BACK: usize = 4_096;

/// See the module's text.
pub struct AutoRenewals {
    clients: Arc<Clients>,
    state: Mutex<ClientConnections>,
    /// When clients announced their shutdown. They are remembered, because a poll that was still open may take further messages.
    terminated: Mutex<HashMap<RenewingClient, Instant>>,
}

#[derive(Default)]
struct ClientConnections {
    /// When connections were checked last.
    checked: Option<Instant>,
    /// Clients that are not connected, and since when.
    missed: HashMap<RenewingClient, Instant>,
    /// Connected clients, and since when, ms since 1970.
    opened: HashMap<RenewingClient, i64>,
    /// Pops that were answered with an error or after their call had ended, and may be in the log nevertheless.
    lost: VecDeque<PopId>,
    /// Doubtful ordered pops: the term, and the disconnection or the last acknowledgement in it, ms since 1970.
    progress: HashMap<PopId, (u64, i64)>,
    /// When this replica first heard a leader after its start or after more than [`GRACE`] without one, ms since 1970.
    outage_end_ms: Option<i64>,
    leaderless_since: Option<Instant>,
}

impl ClientConnections {
    fn check(&mut self, clients: &Clients, popped: &Popped, now_ms: i64) {
        let now = Instant::now();
        let before = std::mem::take(self);
        self.checked = Some(now);
        (self.outage_end_ms, self.leaderless_since) =
            (before.outage_end_ms, before.leaderless_since);
        self.progress = before.progress;
        self.progress.retain(|id, _| popped.get(id).is_some());
        self.lost = before.lost;
        let oldest = now_ms - DOUBTED_MS;
        self.lost
            .retain(|id| id.pop_time > oldest || popped.get(id).is_some());
        for client in popped.renewing_clients() {
            match clients.consumer(group_of(&client.group), &client.client) {
                Some(connected) => drop(self.opened.insert(client, connected.line.opened_ms())),
                None => {
                    let since = before.missed.get(&client).copied().unwrap_or(now);
                    self.missed.insert(client, since);
                }
            }
        }
    }

    fn is_gone(&self, client: &RenewingClient) -> bool {
        let since = self.missed.get(client);
        since.is_some_and(|since| since.elapsed() >= GRACE)
    }

    /// Whether the client may lack the messages that it popped then. Only its last connection is known, so the doubt must last
    /// through later ones, until the invisible time is over.
    fn is_doubtful(&self, client: &RenewingClient, pop_time: i64, visible_at: i64) -> bool {
        let opened = self.opened.get(client);
        let precedes_outage = Some(pop_time) < self.outage_end_ms;
        opened.is_some_and(|opened| {
            pop_time <= *opened && (precedes_outage || visible_at >= opened - DOUBT_MS)
        })
    }
}

impl AutoRenewals {
    pub fn new(clients: Arc<Clients>) -> Self {
        Self {
            clients,
            state: Mutex::default(),
            terminated: Mutex::default(),
        }
    }

    pub fn note_termination(&self, group: &str, client_id: &str) {
        let (group, client) = (group.to_owned(), client_id.to_owned());
        let mut terminated = self.terminated.lock();
        if terminated.len() < MAX_TERMINATED {
            terminated.insert(RenewingClient { group, client }, Instant::now());
        }
    }

    /// Messages that come back because their client does not keep them.
    pub fn left(&self, popped: &Popped, now_ms: i64, limit: usize) -> Vec<(PopId, InFlight)> {
        let mut state = self.state.lock();
        let is_due = state.checked.is_none_or(|at| at.elapsed() >= PERIOD);
        if is_due {
            state.check(&self.clients, popped, now_ms);
        }
        let lost = state.lost.iter();
        let lost = lost.filter_map(|id| popped.left_of(id, now_ms));
        let mut left: Vec<_> = lost.take(limit).collect();
        for client in state.missed.keys().filter(|client| state.is_gone(client)) {
            left.extend(popped.left_by(client, now_ms, limit.saturating_sub(left.len())));
        }
        let is_new = |opened: i64| is_due && now_ms - opened < DOUBTED_MS;
        for (client, _) in state.opened.iter().filter(|(_, opened)| is_new(**opened)) {
            // All its messages are checked: a limit could hide those that it lacks.
            let all = popped.left_by(client, now_ms, usize::MAX).into_iter();
            left.extend(
                all.filter(|(id, one)| state.is_doubtful(client, id.pop_time, one.visible_at)),
            );
        }
        left.truncate(limit);
        left
    }
}

impl Pops {
    /// Whether a client keeps the messages of a pop. `is_ordered` describes the request that would get them.
    pub(super) fn is_kept(&self, id: &PopId, one: &InFlight, is_ordered: bool) -> bool {
        let Some(client) = &one.renewed_for else {
            return false;
        };
        let client = RenewingClient {
            group: id.group.clone(),
            client: client.clone(),
        };
        let (mut state, now_ms) = (self.auto_renewals.state.lock(), self.set.now_ms());
        let is_over = now_ms >= id.pop_time.saturating_add(MAX_KEPT_MS);
        if is_over || state.is_gone(&client) {
            return false;
        }
        let is_lost = state.lost.contains(id);
        // A broadcasting member's pops are always stored as ordered ones.
        if one.order.is_none() || is_member(&id.group) && !is_ordered {
            return !is_lost && !state.is_doubtful(&client, id.pop_time, one.visible_at);
        }
        let until = one.visible_at.saturating_add(RENEWED_MS);
        // A repeat keeps the pop time, and starts the invisible time again.
        let last_response = id.pop_time.max(one.visible_at.saturating_sub(RENEWED_MS));
        // Another request of the same attempt may have brought the client the messages of a lost response.
        let is_doubtful = is_lost || state.is_doubtful(&client, last_response, until);
        if !is_doubtful && !state.missed.contains_key(&client) {
            return true;
        }
        let term = self.set.replica.role().term;
        let progress = state.progress.entry(id.clone()).or_insert((term, now_ms));
        if progress.0 != term {
            *progress = (term, now_ms);
        }
        !is_doubtful || now_ms - progress.1 < RENEWED_MS
    }

    /// Notes whether the set has a leader. Every replica calls this periodically, because it may be the next one.
    pub(super) fn watch_for_outage(&self) {
        let (has_leader, now_ms) = (self.set.replica.hears_leader(), self.set.now_ms());
        let mut state = self.auto_renewals.state.lock();
        if !has_leader {
            state.leaderless_since.get_or_insert_with(Instant::now);
            return;
        }
        let was_long = state
            .leaderless_since
            .take()
            .is_some_and(|since| since.elapsed() > GRACE);
        if was_long || state.outage_end_ms.is_none() {
            state.outage_end_ms = Some(now_ms);
        }
    }

    /// Makes the messages of clients that have shut down visible. One that has failed keeps the time of its retry.
    pub(super) fn give_back_for_terminated(self: &Arc<Self>) {
        let mut terminated = self.auto_renewals.terminated.lock();
        terminated.retain(|client, at| {
            let connected = self.clients.consumer(&client.group, &client.client);
            at.elapsed() < GRACE && connected.is_none()
        });
        if terminated.is_empty() {
            return;
        }
        let groups: HashSet<&str> = terminated.keys().map(|one| one.group.as_str()).collect();
        let popped = self.set.state().popped();
        let pops = popped.list(|group, _| groups.contains(group), usize::MAX);
        let mut messages = Vec::new();
        for (id, one) in &pops {
            let (group, client) = (id.group.clone(), one.renewed_for.clone());
            if client
                .is_some_and(|client| terminated.contains_key(&RenewingClient { group, client }))
            {
                let kept = one.offsets(0).filter(|place| one.later(*place).is_none());
                messages.extend(kept.map(|place| (id, id.start.saturating_add(place))));
            }
        }
        drop(terminated);
        for (id, offset) in messages.into_iter().take(MAX_GIVEN_BACK) {
            self.give_back(id.clone(), offset);
        }
    }

    /// Notes that a client has an ordered pop: it works on it, or gets it once more.
    pub(super) fn note_progress(&self, id: &PopId) {
        let mut state = self.auto_renewals.state.lock();
        state.lost.retain(|lost| lost != id);
        if let Some((_, at)) = state.progress.get_mut(id) {
            *at = self.set.now_ms();
        }
    }

    /// Notes pops whose response no consumer got. The log may have them.
    pub(super) fn lose(&self, pops: impl Iterator<Item = PopId>) {
        let lost = &mut self.auto_renewals.state.lock().lost;
        lost.extend(pops);
        let over = lost.len().saturating_sub(MAX_LOST);
        lost.drain(..over);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_may_lack_messages_that_it_popped_shortly_before_a_connection() {
        let client = RenewingClient {
            group: "G".to_owned(),
            client: "c".to_owned(),
        };
        let state = ClientConnections {
            opened: [(client.clone(), 100_000)].into(),
            ..ClientConnections::default()
        };
        let doubtful = |pop_time| state.is_doubtful(&client, pop_time, pop_time);
        assert!(doubtful(99_000) && doubtful(55_000));
        assert!(!doubtful(54_999) && !doubtful(100_001));
        // The response was lost at 50 s, and the client has connected twice since.
        assert!(state.is_doubtful(&client, 50_000, 110_000));
        assert!(!state.is_gone(&client));
    }
}
