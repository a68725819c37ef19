//! Shows which consumer groups lose messages to retention or to a short disk.
//!
//! After each deletion every replica compares the offsets that its queues no longer have with the progress of the groups
//! ([`deleted`]), whatever the cause was. It keeps the result in memory for a day ([`Losses`]), so the next leader knows it, too. A
//! replica that lacks messages which another one has cannot tell what the set has deleted, and compares later. `mqadmin check` asks
//! all replicas for that, and for the backlogs that are deleted next ([`risks`]).

mod deleted;
mod risks;

use std::sync::Arc;
use std::time::{Duration, Instant};

use ahash::HashMap;
use raftmq_remoting::body::{ConsumerLoss, MessageModel, UnconsumedReport};
use raftmq_remoting::names::{is_client_group, is_system_group};
use raftmq_remoting::offset_jump::count_at_least;
use raftmq_store::group_member::group_of;
use raftmq_store::{DeletionCount, OffsetCommit};

use super::Retention;
use crate::clients::Clients;
use crate::clients::memberships::Member;
use crate::clients::overview::GroupOnline;
use crate::consume::offsets::of_group;
pub(super) use crate::set::losses::Losses;
use crate::set::read::lookup::Lookup;
use crate::set::{BrokerSet, blocking, broadcast};
use deleted::{Deleted, QueueStarts};

/// The time between two checks whether anything was deleted. A check reads two counters.
const POLL: Duration = Duration::from_millis(500);
/// The queues follow the log within this time, unless the disk is too full for that.
const FOLLOW: Duration = Duration::from_secs(2);
/// The queues are also compared after this time without a deletion, so that jumps of their offsets are known before they are trimmed.
const QUIET: Duration = Duration::from_secs(30);
/// One comparison looks at so many unacknowledged pops.
const MAX_POPS: usize = 100_000;
/// One comparison logs so many losses.
const MAX_LOGGED: usize = 20;

/// The queues at one moment.
struct Sample {
    taken: Instant,
    progress: Progress,
    /// An import begins its queues where the other broker's queues begin, which deletes nothing.
    is_importing: bool,
    queues: QueueStarts,
}

/// The deletions so far, and the position in the log at which the queues are taken to begin.
type Progress = (DeletionCount, u64);

/// `behind` is the time since which the queues have not followed the log. Consumers pass the deleted messages meanwhile, so a
/// long wait for the queues would miss their losses.
fn progress(set: &BrokerSet, behind: &mut Option<Instant>) -> Progress {
    let count = set.state().deletion_count();
    let (queues, log) = (set.replica.queues_start(), set.replica.local_start());
    *behind = (queues < log).then(|| behind.unwrap_or_else(Instant::now));
    let is_late = behind.is_some_and(|since| since.elapsed() >= FOLLOW);
    (count, if is_late { log } else { queues })
}

/// Whether this replica's queues begin where those of the set begin.
fn knows_queues(set: &BrokerSet) -> bool {
    set.replica.has_caught_up() && !set.replica.lacks_messages()
}

/// Counts the losses; for the life of the set.
pub async fn run(retention: Arc<Retention>, clients: Arc<Clients>) {
    let set = &retention.set;
    let mut last: Option<Sample> = None;
    let mut behind = None;
    let mut changed = (progress(set, &mut behind), Instant::now());
    loop {
        tokio::time::sleep(POLL).await;
        let now = progress(set, &mut behind);
        if now != changed.0 {
            changed = (now, Instant::now());
        }
        let is_settled = changed.1.elapsed() >= QUIET;
        let is_due = |last: &Sample| last.progress != now || last.taken.elapsed() >= QUIET;
        let is_due = last.as_ref().is_none_or(is_due);
        if is_due && knows_queues(set) {
            let (retention, clients, before) = (retention.clone(), clients.clone(), last.take());
            let compared = blocking(move || compare(&retention, &clients, before, now));
            last = compared.await.flatten();
        }
        if is_due && is_settled {
            set.state().forget_deletion(now.0);
        }
    }
}

/// Counts the losses since the sample `before`, and returns the sample for the next comparison.
fn compare(
    retention: &Retention,
    clients: &Clients,
    before: Option<Sample>,
    progress: Progress,
) -> Option<Sample> {
    let set = &retention.set;
    let (taken, is_importing) = (Instant::now(), set.state().is_importing());
    let Some(queues) = QueueStarts::of(set, progress.1) else {
        return before;
    };
    let sample = Sample {
        taken,
        progress,
        is_importing,
        queues,
    };
    if !knows_queues(set) {
        return before;
    }
    // This ends old losses, also if nobody asks for them.
    retention.recent_losses();
    let installed = set.state().deletion_count().installed_snapshots;
    let is_comparable =
        |one: &Sample| one.progress.0.installed_snapshots == installed && !one.is_importing;
    if let Some(before) = before.filter(|before| is_comparable(before) && is_comparable(&sample)) {
        let deleted = sample.queues.deleted_since(&before.queues);
        if !deleted.is_empty() {
            count_losses(retention, clients, &deleted);
        }
    }
    Some(sample)
}

fn count_losses(retention: &Retention, clients: &Clients, deleted: &Deleted) {
    let (set, state) = (&*retention.set, retention.set.state());
    let mut in_flight: HashMap<(String, String, i32), Vec<i64>> = HashMap::default();
    for (id, pop) in (state.popped()).list(|_, topic| deleted.contains_key(topic), MAX_POPS) {
        let offsets = in_flight.entry((id.group, id.topic, id.queue_id));
        offsets.or_default().extend(pop.offsets(id.start));
    }
    let groups = Groups::of(retention, clients);
    let mut found: HashMap<(String, String), (i64, Activity)> = HashMap::default();
    for queue in groups.queues() {
        let (group, topic, id) = (&queue.group, &queue.topic, queue.queue_id);
        let Some(gone) = deleted.get(topic.as_str()).and_then(|all| all.get(&id)) else {
            continue;
        };
        let origin = set.popped_topic(group, topic);
        // A group reads its POP retry topic from the start, and may not have an offset there yet.
        let offset = state.offset_at_deletion(group, topic, id);
        let Some(offset) = offset.or((origin != topic).then_some(0)) else {
            continue;
        };
        let popped = in_flight.get(&(group.clone(), topic.clone(), id));
        let popped = popped.into_iter().flatten();
        let popped = popped.filter(|at| **at < offset && gone.contains(**at));
        let messages = gone
            .count_from(offset)
            .saturating_add(popped.count() as i64);
        let activity = groups.activity(group, origin, offset, gone.first_before);
        if messages > 0 && activity != Activity::Abandoned {
            let key = (group.clone(), origin.to_owned());
            let sum = found.entry(key).or_insert((0, activity));
            *sum = (sum.0.saturating_add(messages), sum.1.max(activity));
        }
    }
    // A broadcasting group counts with the member that has lost most.
    let mut by_group: HashMap<(String, String), (i64, Activity)> = HashMap::default();
    for ((name, topic), loss) in found {
        let most = by_group
            .entry((group_of(&name).to_owned(), topic))
            .or_insert(loss);
        *most = loss.max(*most);
    }
    for (nth, ((group, topic), (messages, activity))) in by_group.into_iter().enumerate() {
        if nth < MAX_LOGGED {
            tracing::warn!(
                group,
                topic,
                messages,
                "messages were deleted before this group had consumed them"
            );
        }
        let (losses, is_active) = (&retention.losses, activity == Activity::Active);
        losses.add((group, topic), messages, is_active, groups.now_ms);
    }
}

/// Whether a group still consumes a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Activity {
    /// It has lost messages a day ago or earlier, has not moved past them, and has no consumer. Its losses do not count.
    Abandoned,
    /// As `Abandoned`, but within that day.
    Stopped,
    /// It has a consumer, or has lost nothing since it last consumed.
    Active,
}

/// The groups of applications at one moment.
struct Groups<'a> {
    retention: &'a Retention,
    online: HashMap<String, GroupOnline>,
    /// The connected members of broadcasting groups.
    members: HashMap<String, Member>,
    now_ms: i64,
}

impl<'a> Groups<'a> {
    fn of(retention: &'a Retention, clients: &Clients) -> Self {
        let (online, mut members) = (clients.groups_online(), HashMap::default());
        for group in online
            .keys()
            .filter(|group| retention.set.broadcasts(group))
        {
            for member in clients.members(group) {
                members.insert(broadcast::member_name(group, &member.client_id), member);
            }
        }
        Self {
            retention,
            online,
            members,
            now_ms: retention.set.now_ms(),
        }
    }

    /// Returns their present offsets, and those of the members of broadcasting groups. Other broadcasting consumers keep their
    /// own, so the shared offsets of such a group mean nothing.
    fn queues(&self) -> impl Iterator<Item = OffsetCommit> {
        let set = &self.retention.set;
        let counts = move |name: &str| {
            let is_shared = match self.online.get(name) {
                Some(online) => online.model != MessageModel::Broadcasting,
                None => !set.broadcasts(name),
            };
            !is_system_group(name) && !is_client_group(name) && is_shared
        };
        let groups = set.state().groups().into_iter();
        let groups = groups.filter(move |group| counts(&group.group_name));
        let mut members = set.state().members_with_offsets();
        members.retain(|name| set.broadcasts(group_of(name)));
        let of_members = members
            .into_iter()
            .flat_map(|name| set.state().offsets_of(&name));
        groups
            .flat_map(|group| of_group(set, &group.group_name))
            .chain(of_members.filter(|one| !self.has_left(one)))
    }

    /// Whether a connected member consumes a topic no longer. It keeps its offsets there.
    fn has_left(&self, queue: &OffsetCommit) -> bool {
        let member = self.members.get(&queue.group);
        member.is_some_and(|member| !member.may_consume(&queue.topic))
    }

    /// Judges a group, or a member of it, that is at `offset` in a queue which begins at `first`.
    fn activity(&self, name: &str, topic: &str, offset: i64, first: i64) -> Activity {
        let group = group_of(name);
        let subscribes = |online: &GroupOnline| online.topics.iter().any(|own| own == topic);
        if count_at_least(offset..first) == 0 || self.online.get(group).is_some_and(subscribes) {
            return Activity::Active;
        }
        match self.retention.losses.was_active(group, topic, self.now_ms) {
            true => Activity::Stopped,
            false => Activity::Abandoned,
        }
    }
}

impl Retention {
    /// Returns the losses of the last day, the largest first. Those of deleted groups and topics are forgotten.
    pub fn recent_losses(&self) -> Vec<ConsumerLoss> {
        let state = self.set.state();
        let exists =
            |group: &str, topic: &str| state.group(group).is_some() && state.topic(topic).is_some();
        self.losses.recent(self.set.now_ms(), exists)
    }

    /// Returns the losses and the backlogs at risk. It reads files, so async threads must not call it.
    pub fn unconsumed(&self, clients: &Clients, lookup: &Lookup) -> UnconsumedReport {
        let mut losses = self.recent_losses();
        let mut risks = risks::find(&Groups::of(self, clients), lookup);
        losses.truncate(UnconsumedReport::MAX_ROWS);
        risks.truncate(UnconsumedReport::MAX_ROWS);
        UnconsumedReport { losses, risks }
    }
}
