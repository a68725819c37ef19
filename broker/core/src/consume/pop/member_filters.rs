//! The filters with which the members of a group have popped a topic lately.
//!
//! The members share the group's offsets, and their filters differ during a rollout. So a pop stops at a message that only
//! another member wants, instead of moving the offset over it. Only the leader's memory has these filters.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ahash::RandomState;
use parking_lot::Mutex;

use super::proposed::GroupTopic;
use crate::consume::account::{Account, Seat};
use crate::filter::MessageFilter;

/// How long a filter counts after its last round. A waiting pop is in a round every few seconds.
const RESERVATION: Duration = Duration::from_secs(30);
/// Filters of one group and topic. Further ones reserve no messages.
const MAX_IN_GROUP: usize = 8;
/// Filters of all groups, and the bytes of their expressions.
const MAX_FILTERS: usize = 50_000;
const MAX_BYTES: usize = 16 << 20;

struct RecentFilter {
    filter: MessageFilter,
    seen: Instant,
    _seat: Seat,
}

#[derive(Default)]
struct Group {
    filters: Vec<RecentFilter>,
}

impl Group {
    /// Forgets old filters. Returns whether any are left.
    fn expire(&mut self, now: Instant) -> bool {
        self.filters.retain(|one| now < one.seen + RESERVATION);
        !self.filters.is_empty()
    }
}

struct Table {
    groups: HashMap<GroupTopic, Group, RandomState>,
    swept: Instant,
}

/// See the module's text.
pub struct MemberFilters {
    table: Mutex<Table>,
    account: Arc<Account>,
}

impl Default for MemberFilters {
    fn default() -> Self {
        Self {
            table: Mutex::new(Table {
                groups: HashMap::default(),
                swept: Instant::now(),
            }),
            account: Account::new(MAX_FILTERS, MAX_BYTES),
        }
    }
}

impl MemberFilters {
    /// Notes the filters of a round, each with its bytes. Returns the group's recent filters if they differ, and otherwise none.
    pub fn note<'a>(
        &self,
        of: &GroupTopic,
        filters: impl IntoIterator<Item = (&'a MessageFilter, usize)>,
        now: Instant,
    ) -> Vec<MessageFilter> {
        let mut table = self.table.lock();
        if now >= table.swept + RESERVATION {
            table.swept = now;
            table.groups.retain(|_, group| group.expire(now));
        }
        let group = table.groups.entry(of.clone()).or_default();
        for (filter, bytes) in filters {
            if let Some(known) = group.filters.iter_mut().find(|one| one.filter == *filter) {
                known.seen = now;
            } else if group.filters.len() < MAX_IN_GROUP
                && let Some(seat) = self.account.seat(bytes)
            {
                group.filters.push(RecentFilter {
                    filter: filter.clone(),
                    seen: now,
                    _seat: seat,
                });
            }
        }
        if !group.expire(now) {
            table.groups.remove(of);
            return Vec::new();
        }
        if group.filters.len() == 1 {
            return Vec::new();
        }
        group.filters.iter().map(|one| one.filter.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_reserves_messages_only_while_its_member_pops() {
        let (all, start) = (MemberFilters::default(), Instant::now());
        let of: GroupTopic = ("G".into(), "T".into());
        let at = |seconds: u64| start + Duration::from_secs(seconds);
        let note = |tag: &str, seconds: u64| {
            let filter = MessageFilter::new("TAG", Some(tag)).unwrap();
            all.note(&of, [(&filter, 1)], at(seconds)).len()
        };
        assert_eq!([note("a", 0), note("a", 1), note("b", 2)], [0, 0, 2]);
        assert_eq!([note("a", 20), note("b", 20)], [2, 2]);
        assert_eq!([note("a", 49), note("a", 50)], [2, 0]);
        assert_eq!(all.account.len(), 1);
    }
}
