//! The members of broadcasting groups ([`crate::set::broadcast`]).
//!
//! Each member pops under its own name ([`raftmq_store::group_member`]), so its offsets and messages in flight are applied state,
//! like a group's. It has no retry topic: an unacknowledged message is read from its queue again, as for an ordered pop.
//!
//! The leader removes a member that has been absent for the group's expiry time. It measures that time itself, so a new leader
//! begins again, and a wrong clock removes nobody. In a full group, the member that has been absent longest gives way to a new one.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

use raftmq_store::group_member::{group_of, is_member};
use raftmq_store::pops::PopId;
use raftmq_store::{AppliedState, Command};

use super::Pops;
use super::returning_members::ExpiredMembers;
use crate::failure::{Failure, Reason, Refusal};
use crate::set::{BrokerSet, broadcast, group_starts};

/// Members of one group, and of all groups. Those that are being removed do not count.
const MAX_IN_GROUP: usize = 1_000;
const MAX_MEMBERS: usize = 10_000;
/// A member gives way after this absence. Until then it may be reconnecting, for example to a new leader.
const GIVES_WAY_AFTER: Duration = Duration::from_secs(30);
/// A group counts as full for so long after it has refused a member.
const FULL_FOR: Duration = Duration::from_secs(60);
/// Members that one round removes, and commands in one entry.
const MAX_REMOVED: usize = 256;
const MAX_COMMANDS: usize = 1_024;

struct Member {
    seen: Instant,
    /// The last round of upkeep has not found it, and it has sent no request since.
    is_absent: bool,
    /// Its client has announced its shutdown, and its id will not come back.
    has_terminated: bool,
    /// Its removal is proposed. A pop now would find no offsets, and read its queues from their start.
    is_being_removed: bool,
}

impl Member {
    fn new() -> Self {
        Self {
            seen: Instant::now(),
            is_absent: false,
            has_terminated: false,
            is_being_removed: false,
        }
    }
}

/// The members of each group, by name.
type Groups = HashMap<String, HashMap<String, Member>>;

/// The members in one term.
#[derive(Default)]
pub(super) struct Members {
    /// None: they are not read from applied state yet.
    groups: Option<Groups>,
    expired: ExpiredMembers,
    /// When each full group has last refused a member. They all exist, which bounds them.
    refusals: HashMap<String, Instant>,
}

/// Has the member removed that has been absent longest. False: none has been absent long enough.
fn give_way<'a>(members: impl Iterator<Item = &'a mut Member>, now: Instant) -> bool {
    let dead = members
        .filter(|one| one.is_absent && !one.is_being_removed && now - one.seen >= GIVES_WAY_AFTER);
    let longest = dead.min_by_key(|one| one.seen);
    longest.map(|one| one.is_being_removed = true).is_some()
}

/// Makes room for a new member of a group, at the cost of that group if possible. False: there is none.
fn make_room(groups: &mut Groups, group: &str, now: Instant) -> bool {
    let staying = |members: &HashMap<String, Member>| {
        members.values().filter(|one| !one.is_being_removed).count()
    };
    let all: usize = groups.values().map(HashMap::len).sum();
    // Removals may fall behind.
    if all >= 2 * MAX_MEMBERS {
        return false;
    }
    let is_group_full = groups.get(group).map_or(0, staying) >= MAX_IN_GROUP;
    let is_set_full =
        all >= MAX_MEMBERS && groups.values().map(staying).sum::<usize>() >= MAX_MEMBERS;
    if !is_group_full && !is_set_full {
        return true;
    }
    let own = groups.get_mut(group).into_iter();
    give_way(own.flat_map(HashMap::values_mut), now)
        || !is_group_full && give_way(groups.values_mut().flat_map(HashMap::values_mut), now)
}

fn stored(set: &BrokerSet) -> Groups {
    let mut groups = Groups::new();
    let started = group_starts::of_members(set).map(|(name, _)| name);
    for name in started.chain(set.state().members_with_offsets()) {
        let members = groups.entry(group_of(&name).to_owned()).or_default();
        members.insert(name, Member::new());
    }
    groups
}

impl Pops {
    /// Runs `work` on the members. None: this replica does not lead.
    fn with_members<T>(&self, work: impl FnOnce(&mut Groups, u64) -> T) -> Option<T> {
        let role = Some(self.set.replica.role()).filter(|role| role.serving)?;
        let mut members = self.members.lock();
        let groups = &mut members.enter(role.term)?.groups;
        let groups = groups.get_or_insert_with(|| stored(&self.set));
        Some(work(groups, role.term))
    }

    /// Runs `work` on the members that have expired. None: a later term has begun.
    pub(super) fn with_expired_members<T>(
        &self,
        work: impl FnOnce(&mut ExpiredMembers) -> T,
    ) -> Option<T> {
        let term = self.set.replica.role().term;
        Some(work(&mut self.members.lock().enter(term)?.expired))
    }

    /// The groups that have lately refused a member.
    pub(super) fn full_groups(&self) -> Vec<String> {
        let mut members = self.members.lock();
        let refusals = &mut members.latest_mut().refusals;
        refusals.retain(|_, at| at.elapsed() < FULL_FOR);
        refusals.keys().cloned().collect()
    }

    /// Notes and logs that a group has no room, and returns the remark for its client.
    fn note_full(&self, group: &str) -> String {
        let remark = format!(
            "{group} takes no further member: a broadcasting group has at most {MAX_IN_GROUP}, and a broker set \
             {MAX_MEMBERS}. A dead one gives way after {} s",
            GIVES_WAY_AFTER.as_secs()
        );
        let mut members = self.members.lock();
        let refusals = &mut members.latest_mut().refusals;
        refusals.retain(|_, at| at.elapsed() < FULL_FOR);
        if refusals.insert(group.to_owned(), Instant::now()).is_none() {
            tracing::warn!("{remark}");
        }
        remark
    }

    /// Notes a request of a member, and adds a new one. The name of a group is always admitted.
    pub(super) fn admit(&self, name: &str) -> Result<(), Failure> {
        if !is_member(name) {
            return Ok(());
        }
        let group = group_of(name);
        let refused = |reason, remark: String| Err(Refusal::new(reason, remark).into());
        if !self.set.broadcasts(group) {
            return refused(Reason::Other, format!("{group} does not broadcast"));
        }
        let admit = |groups: &mut Groups, _| {
            if let Some(member) = groups.get_mut(group).and_then(|all| all.get_mut(name)) {
                (member.seen, member.is_absent) = (Instant::now(), false);
                return Some(match member.is_being_removed {
                    true => refused(Reason::Busy, "the position has just expired".to_owned()),
                    false => Ok(()),
                });
            }
            make_room(groups, group, Instant::now()).then(|| {
                let members = groups.entry(group.to_owned()).or_default();
                members.insert(name.to_owned(), Member::new());
                Ok(())
            })
        };
        let outcome = self.with_members(admit).ok_or(Failure::NotMaster)?;
        outcome.unwrap_or_else(|| refused(Reason::Other, self.note_full(group)))
    }

    /// Notes that a client has announced its shutdown, so that neither its messages nor its position wait for a timeout.
    pub fn note_termination(&self, group: &str, client_id: &str) {
        self.auto_renewals.note_termination(group, client_id);
        let name = broadcast::member_name(group, client_id);
        self.with_members(|groups, _| {
            if let Some(member) = groups.get_mut(group).and_then(|all| all.get_mut(&name)) {
                member.has_terminated = true;
            }
        });
    }

    /// Has the members of these groups removed, because the groups were deleted with their offsets.
    pub(crate) fn remove_members_of(&self, deleted: &[String]) {
        self.with_members(|groups, _| {
            for group in deleted {
                let members = groups
                    .get_mut(group)
                    .into_iter()
                    .flat_map(HashMap::values_mut);
                members.for_each(|member| member.is_being_removed = true);
            }
        });
    }

    /// Whether a member's push consumer has this message. Such a client changes an invisible time only to report a failure.
    pub fn is_pushed_to_member(&self, id: &PopId) -> bool {
        is_member(&id.group) && (self.in_flight(id)).is_some_and(|one| one.renewed_for.is_some())
    }

    /// The members of a group that have a client, or a pop that waits.
    fn present(&self, group: &str, members: &HashMap<String, Member>) -> HashSet<String> {
        let clients = match self.set.broadcasts(group) {
            true => self.clients.client_ids(group),
            false => Vec::new(),
        };
        let names = clients.iter().map(|id| broadcast::member_name(group, id));
        let mut present: HashSet<String> = names.collect();
        let is_waiting = |name: &String| {
            let topics = self.set.state().offsets_of(name).into_iter();
            let mut topics = topics.filter(|one| one.queue_id == 0);
            topics.any(|one| self.waiting.count(name, &one.topic.into()) > 0)
        };
        let absent = members.keys().filter(|name| !present.contains(*name));
        let waiting = Vec::from_iter(absent.filter(|name| is_waiting(name)).cloned());
        present.extend(waiting);
        present
    }

    /// Marks the members whose time is over, and returns them.
    fn expire(&self, groups: &mut Groups) -> HashSet<String> {
        /// A pop that has just begun may not be waiting yet.
        const AFTER_TERMINATION: Duration = Duration::from_secs(5);
        let (now, mut expired) = (Instant::now(), HashSet::new());
        for (group, members) in groups {
            let expiry = broadcast::expiry(self.set.state().group(group).as_deref());
            let present = self.present(group, members);
            for (name, member) in members {
                let limit = match member.has_terminated {
                    true => AFTER_TERMINATION,
                    false => expiry,
                };
                member.is_absent = !present.contains(name);
                let is_over = member.is_absent && now - member.seen >= limit;
                if !member.is_absent {
                    member.seen = now;
                }
                if (is_over || member.is_being_removed) && expired.len() < MAX_REMOVED {
                    member.is_being_removed = true;
                    expired.insert(name.clone());
                }
            }
        }
        expired
    }

    /// Removes the members whose time is over. Returns the number of members.
    pub(super) async fn remove_expired_members(&self) -> usize {
        let expire = |groups: &mut Groups, term| {
            let count = groups.values().map(HashMap::len).sum();
            (self.expire(groups), count, term)
        };
        let (expired, count, term) = self.with_members(expire).unwrap_or_default();
        if expired.is_empty() {
            return count;
        }
        self.with_expired_members(|all| {
            expired
                .iter()
                .for_each(|name| all.remember(&self.set, name))
        });
        let starts = group_starts::of_members(&self.set);
        let starts = starts.filter_map(|(name, remove)| expired.contains(&name).then_some(remove));
        let deletions = expired.iter().flat_map(|name| deletion(&self.set, name));
        let mut are_removed = true;
        for commands in Vec::from_iter(deletions.chain(starts)).chunks(MAX_COMMANDS) {
            let entry = self.set.entry(term, Vec::new(), commands.to_vec());
            are_removed &= matches!(self.set.proposed(entry).await, Some(Ok(_)));
        }
        // After a failure they stay marked, because the entry may still be applied. The next round proposes it again.
        if are_removed
            && let Some(all) = self.members.lock().enter(term)
            && let Some(groups) = &mut all.groups
        {
            all.expired.forget_old(&self.set);
            groups.retain(|_, members| {
                members.retain(|name, _| !expired.contains(name));
                !members.is_empty()
            });
        }
        count
    }
}

/// The commands that delete a member's offsets and pops. The record of that deletion would displace those of real groups.
fn deletion(set: &BrokerSet, name: &str) -> [Command; 3] {
    [
        group_starts::store_expiry(name, set.now_ms()),
        Command::DeleteGroup {
            group: name.to_owned(),
            clean_offset: true,
            now_ms: set.now_ms(),
        },
        Command::DeleteKv {
            namespace: AppliedState::GROUP_DELETIONS.to_owned(),
            key: name.to_owned(),
        },
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Groups of so many present members. In each, the member `n` was last seen `n` ms after `start`.
    fn groups(count: usize, size: usize, start: Instant) -> Groups {
        let member = |n: usize| {
            let seen = start + Duration::from_millis(n as u64);
            (
                n.to_string(),
                Member {
                    seen,
                    ..Member::new()
                },
            )
        };
        (0..count)
            .map(|group| (format!("g{group}"), (0..size).map(member).collect()))
            .collect()
    }

    fn member<'a>(groups: &'a mut Groups, group: &str, name: &str) -> &'a mut Member {
        groups.get_mut(group).unwrap().get_mut(name).unwrap()
    }

    #[test]
    fn only_the_longest_absent_member_of_a_full_group_gives_way() {
        let start = Instant::now();
        let (mut all, later) = (groups(2, MAX_IN_GROUP, start), start + 2 * GIVES_WAY_AFTER);
        member(&mut all, "g1", "0").is_absent = true;
        assert!(!make_room(&mut all, "g0", later), "its own are present");
        for name in ["7", "5"] {
            member(&mut all, "g0", name).is_absent = true;
        }
        assert!(!make_room(&mut all, "g0", start + GIVES_WAY_AFTER));
        assert!(make_room(&mut all, "g0", later));
        let removed = ["5", "7"].map(|name| member(&mut all, "g0", name).is_being_removed);
        assert_eq!(removed, [true, false]);
    }

    #[test]
    fn in_a_full_set_a_dead_member_of_another_group_gives_way() {
        let start = Instant::now();
        let (mut all, later) = (
            groups(20, MAX_MEMBERS / 20, start),
            start + 2 * GIVES_WAY_AFTER,
        );
        assert!(!make_room(&mut all, "new", later));
        member(&mut all, "g3", "0").is_absent = true;
        assert!(make_room(&mut all, "new", later));
        assert!(member(&mut all, "g3", "0").is_being_removed);
    }
}
