//! The filters of one group for one topic.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{RESERVATION, RoundFilters};
use crate::consume::account::{Account, Seat};
use crate::filter::{Expression, MessageFilter, TagFilter};

/// A pop tests each message that it passes against all of these. While a group has more, its pops pass no message.
pub(super) const MAX_IN_GROUP: usize = 32;
/// The latest [`MemberFilter::receivers`] that are kept.
const MAX_RECEIVERS: usize = 64;
/// The skipped messages of a departed filter are counted for so long, and then until the group has passed that filter's backlog.
/// Counting for ever would report every intended change of a filter for ever.
const COUNTED_AT_LEAST: Duration = Duration::from_secs(600);
const COUNTED_AT_MOST: Duration = Duration::from_secs(86_400);

/// Stands for the filters without room in a stored list. It is invalid, so older releases ignore it.
pub(super) fn overflow_mark() -> Expression {
    Expression::new("SQL92", "?")
}

struct MemberFilter {
    expression: Expression,
    filter: MessageFilter,
    present_until: Instant,
    /// Its last pop from all queues. None: it has made none, or now pops from single queues.
    popped_all: Option<Instant>,
    /// The hashed ids of connected clients that state no subscription, and have last received with this filter.
    receivers: Vec<u64>,
    /// The ends of the topic's queues at its departure.
    backlog_ends: Option<Vec<i64>>,
    _seat: Seat,
}

impl MemberFilter {
    fn is_present(&self, now: Instant) -> bool {
        now < self.present_until || !self.receivers.is_empty()
    }
}

pub(super) fn is_recent(at: Instant, now: Instant) -> bool {
    now < at + RESERVATION
}

/// A pop has stopped at a message for another member.
pub(super) struct Wait {
    pub offset: i64,
    pub filter: MessageFilter,
    pub at: Instant,
}

pub(super) struct Group {
    account: Arc<Account>,
    filters: Vec<MemberFilter>,
    /// Until then the group has filters for which there is no room.
    overflows_until: Instant,
    popped_single_queue: Option<Instant>,
    pub popped: Instant,
    /// The expressions that the log has, or is about to have.
    pub stored: Vec<Expression>,
    /// The same for [`Self::known`].
    pub stored_known: Vec<Expression>,
    /// By topic, which may be a retry topic, and queue.
    pub waits: HashMap<(String, i32), Wait>,
}

impl Group {
    pub fn new(account: Arc<Account>, now: Instant) -> Self {
        Self {
            account,
            filters: Vec::new(),
            overflows_until: now,
            popped_single_queue: None,
            popped: now,
            stored: Vec::new(),
            stored_known: Vec::new(),
            waits: HashMap::new(),
        }
    }

    fn find(&mut self, expression: &Expression) -> Option<&mut MemberFilter> {
        (self.filters.iter_mut()).find(|one| one.expression == *expression)
    }

    /// None: there is no room.
    fn find_or_add(&mut self, expression: &Expression, now: Instant) -> Option<&mut MemberFilter> {
        if self.find(expression).is_none() {
            if self.filters.len() >= MAX_IN_GROUP {
                let departed = self.filters.iter().position(|one| !one.is_present(now))?;
                self.filters.remove(departed);
            }
            self.filters.push(MemberFilter {
                _seat: self.account.seat(expression.filter_bytes())?,
                filter: expression.filter().ok()?,
                expression: expression.clone(),
                present_until: now,
                popped_all: None,
                receivers: Vec::new(),
                backlog_ends: None,
            });
        }
        self.find(expression)
    }

    /// Notes that members have these filters, and counts them as present for `time`.
    pub fn renew<'a>(
        &mut self,
        expressions: impl Iterator<Item = &'a Expression>,
        now: Instant,
        time: Duration,
    ) {
        let (mut without_room, mut overflows) = (None, false);
        for expression in expressions {
            match self.find_or_add(expression, now) {
                Some(one) => {
                    one.present_until = one.present_until.max(now + time);
                    one.backlog_ends = None;
                }
                None => {
                    let first = *without_room.get_or_insert(expression);
                    overflows |= first != expression || *expression == overflow_mark();
                }
            }
        }
        // A group's only filter needs no room, so that full tables do not stop groups whose members agree.
        if overflows || without_room.is_some() && self.filters.iter().any(|one| one.is_present(now))
        {
            self.overflows_until = self.overflows_until.max(now + time);
        }
    }

    /// Notes how a member with a known filter pops. A negative `queue_id` stands for all queues.
    pub fn note_pop(&mut self, expression: &Expression, queue_id: i32, now: Instant) {
        self.popped = now;
        if queue_id >= 0 {
            self.popped_single_queue = Some(now);
        }
        if let Some(one) = self.find(expression) {
            one.popped_all = match queue_id {
                ..0 => Some(now),
                _ => one.popped_all.filter(|at| is_recent(*at, now)),
            };
        }
    }

    /// Keeps a filter present while this client is connected, in place of the client's earlier one.
    pub fn note_receiver(&mut self, expression: &Expression, client: u64, now: Instant) {
        self.retain_receivers(|known| known != client, now);
        if let Some(one) = self.find_or_add(expression, now) {
            one.receivers.truncate(MAX_RECEIVERS - 1);
            one.receivers.insert(0, client);
        }
    }

    pub fn has_receivers(&self) -> bool {
        self.filters.iter().any(|one| !one.receivers.is_empty())
    }

    pub fn retain_receivers(&mut self, keep: impl Fn(u64) -> bool, now: Instant) {
        let with_receivers = (self.filters.iter_mut()).filter(|one| !one.receivers.is_empty());
        for one in with_receivers {
            one.present_until = one.present_until.max(now + RESERVATION);
            one.receivers.retain(|client| keep(*client));
        }
    }

    fn reserves(&self, one: &MemberFilter, now: Instant) -> bool {
        // A member that reads only some queues would never come for a message in the others.
        let assigns_queues = (self.popped_single_queue).is_some_and(|at| is_recent(at, now));
        one.is_present(now) && (one.popped_all.is_some() || !assigns_queues)
    }

    /// Whether a pop has to respect or count the messages of another filter.
    pub fn has_several(&self, now: Instant) -> bool {
        self.filters.len() > 1 || now < self.overflows_until
    }

    /// The expressions of present and departed members.
    pub fn known(&self) -> impl Iterator<Item = &Expression> {
        self.filters.iter().map(|one| &one.expression)
    }

    /// The expressions that reserve messages if they differ, and otherwise none.
    pub fn differing(&self, now: Instant) -> Vec<Expression> {
        if !self.has_several(now) {
            return Vec::new();
        }
        let reserving = self.filters.iter().filter(|one| self.reserves(one, now));
        let mut all = Vec::from_iter(reserving.map(|one| one.expression.clone()));
        if now < self.overflows_until {
            all.push(overflow_mark());
        } else if all.len() == 1 {
            all.clear();
        }
        all
    }

    pub fn for_round(&self, now: Instant) -> RoundFilters {
        let mut round = RoundFilters::default();
        if !self.has_several(now) {
            return round;
        }
        for one in &self.filters {
            match self.reserves(one, now) {
                true => round.reserving.push(one.filter.clone()),
                false => round.departed.push(one.filter.clone()),
            }
        }
        if now < self.overflows_until {
            round.reserving.push(MessageFilter::Tags(TagFilter::All));
        }
        round
    }

    /// None: the filter stands for those without room.
    pub fn expression_of(&self, filter: &MessageFilter) -> Option<&Expression> {
        let one = self.filters.iter().find(|one| one.filter == *filter)?;
        Some(&one.expression)
    }

    /// Forgets the departed filters whose messages are no longer counted.
    pub fn forget_departed(
        &mut self,
        queue_ends: impl Fn() -> Vec<i64>,
        has_passed: impl Fn(&[i64]) -> bool,
        now: Instant,
    ) {
        self.filters.retain_mut(|one| {
            if one.is_present(now) {
                return true;
            }
            let ends = one.backlog_ends.get_or_insert_with(&queue_ends);
            let absence = now - one.present_until;
            absence < COUNTED_AT_LEAST || absence < COUNTED_AT_MOST && !has_passed(ends)
        });
    }
}

#[cfg(test)]
mod tests;
