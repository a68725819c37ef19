//! Resets of consumer offsets by an administrator. Only the leader does them.
//!
//! With `useServerSideResetOffset` a command stores the new offsets and marks the queues, whether or not a consumer is online.
//! While a queue is marked, commits of its consumer are older than the reset, and apply drops them. The consumer's next pull,
//! at any leader, sends it to the new offset. A command removes the mark when the consumer pulls there, or has ignored
//! several such responses. So a consumer whose response is lost finds the mark, and is sent there once more.
//!
//! Messages that block an ordered queue and lie before the new offset are given up ([`super::pop::blocked_queues`]).
//!
//! Without that setting the consumers get the new offsets ([`Notice::ResetOffsets`]), and commit them. They cannot free a
//! blocked queue, so the broker still does that reset.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use raftmq_raft::Boundary;
use raftmq_remoting::version;
use raftmq_store::OffsetCommit;
use tokio::sync::oneshot;

use super::pop::blocked_queues::blocking_pops;
use super::pull::Pulls;
use super::skipped_retries::SkippedRetries;
use crate::clients::line::{Notice, OffsetReset};
use crate::clients::{Clients, Consumer};
use crate::failure::{Failure, Reason, Refusal};
use crate::set::BrokerSet;
use crate::set::read::expiring;
use crate::set::write::evidence::Confirmed;
use crate::task::boxed;

/// The queues that one reset searches at the same time.
const SEARCHES: usize = 16;

/// From this client version on a broker may reset offsets and ask for them (V3_0_7_SNAPSHOT).
const OFFSETS_SINCE: i32 = 28;

/// A reset as an administrator asks for it.
#[derive(Clone)]
pub struct ResetRequest {
    pub group: String,
    pub topic: String,
    /// One queue; None, or a negative one: all of them.
    pub queue_id: Option<i32>,
    /// The new offset of one queue; None or -1: the offset at `timestamp`.
    pub offset: Option<i64>,
    /// ms since 1970; negative: the end of the queue.
    pub timestamp: i64,
    /// Offsets may also go forwards, when consumers reset them themselves.
    pub force: bool,
    /// The administrator reads the form of C++ clients.
    pub for_c: bool,
}

/// Queues and their new offsets.
pub type NewOffsets = Vec<(i32, i64)>;

/// Resets a group's offsets. `done` may run on another thread.
pub fn reset<F>(pulls: &Arc<Pulls>, asked: ResetRequest, deadline: Instant, done: F)
where
    F: FnOnce(Result<(Confirmed, NewOffsets), Failure>) + Send + 'static,
{
    let set = pulls.set.clone();
    let lease = match set.lease() {
        Ok(lease) => lease,
        Err(failure) => return done(Err(failure)),
    };
    let is_blocked = |id| !blocking_pops(&set, &asked.group, (&asked.topic, id)).is_empty();
    let may_skip = asked.force || asked.offset.is_some_and(|offset| offset >= 0);
    let server_side = set.config().server_side_reset
        || set.broadcasts(&asked.group)
        || may_skip && set.read_queues(&asked.topic).any(is_blocked);
    let shared = pulls.clone();
    let work = move |done: F| async move {
        match server_side {
            true => done(store(&shared, &asked, deadline).await),
            false => {
                let targets = tell(&shared.set, &shared.clients, &asked).await;
                done(targets.map(|targets| (lease, targets)));
            }
        }
    };
    // New offsets are compared with those that were committed last.
    pulls.offsets.after_commits(deadline, move |committed| {
        if let Err(failure) = committed {
            return done(Err(failure));
        }
        set.runtime.spawn(boxed(work(done)));
    });
}

fn refused<T>(reason: Reason, remark: String) -> Result<T, Failure> {
    Err(Refusal::new(reason, remark).into())
}

async fn store(
    pulls: &Arc<Pulls>,
    asked: &ResetRequest,
    deadline: Instant,
) -> Result<(Confirmed, NewOffsets), Failure> {
    let targets = prepare(&pulls.set, asked, deadline).await?;
    let mut commits = Vec::new();
    for group in pulls.set.names_to_reset(&asked.group, &asked.topic) {
        commits.extend(targets.iter().map(|&(queue_id, offset)| OffsetCommit {
            group: group.clone(),
            topic: asked.topic.clone(),
            queue_id,
            offset,
        }));
    }
    if commits.is_empty() {
        let remark = format!(
            "the group {} broadcasts, and has no member in {}: a new member always starts at the end",
            asked.group, asked.topic
        );
        return refused(Reason::Other, remark);
    }
    tracing::info!(topic = %asked.topic, group = %asked.group, ?targets, "consumer offsets are reset");
    let (done, stored) = oneshot::channel();
    (pulls.offsets).assign(commits, true, deadline, |result| drop(done.send(result)));
    let confirmed = stored.await.unwrap_or(Err(Failure::NotMaster))?;
    let (group, topic) = (&asked.group, &asked.topic);
    // Their next answer sends them to the new offset.
    for (queue_id, _) in &targets {
        pulls.wake_for_reset(group, topic, *queue_id);
    }
    // Only now, because a free queue would go on at its old offset.
    pulls
        .pops
        .free_queues(group, topic, &targets, deadline)
        .await?;
    Ok((confirmed, targets))
}

/// Returns the new offsets of the queues. A skip to the end of the whole topic first gives up the group's retries.
async fn prepare(
    set: &Arc<BrokerSet>,
    asked: &ResetRequest,
    deadline: Instant,
) -> Result<NewOffsets, Failure> {
    let targets = targets(set, asked).await?;
    if asked.timestamp < 0 && asked.queue_id.is_none_or(|id| id < 0) {
        let names = set.names_to_reset(&asked.group, &asked.topic).into_iter();
        let all = Vec::from_iter(names.map(|name| SkippedRetries::of(set, &name, &asked.topic)));
        let messages: i64 = all.iter().map(|retries| retries.messages).sum();
        try_join_all(all.into_iter().map(|retries| retries.commit(set, deadline))).await?;
        if messages > 0 {
            tracing::info!(topic = %asked.topic, group = %asked.group, messages, "unacknowledged messages are skipped");
        }
    }
    Ok(targets)
}

/// The new offsets of the queues.
async fn targets(set: &Arc<BrokerSet>, asked: &ResetRequest) -> Result<NewOffsets, Failure> {
    let (topic, group) = (&asked.topic, &asked.group);
    let Some(config) = set.state().topic(topic) else {
        let remark = format!("Topic {topic} does not exist");
        return refused(Reason::NoTopic, remark);
    };
    if !set.has_group(group) {
        let remark = format!("Group {group} does not exist");
        return refused(Reason::NoGroup, remark);
    }
    let queues = match asked.queue_id {
        Some(queue_id) if queue_id >= 0 => queue_id..queue_id.saturating_add(1),
        _ => 0..config.read_queue_nums,
    };
    if queues.is_empty() || queues.start >= config.read_queue_nums.max(config.write_queue_nums) {
        return refused(Reason::Other, "No queues to reset.".to_owned());
    }
    let wanted = asked.offset.filter(|offset| *offset != -1);
    match (asked.queue_id, wanted) {
        (Some(queue_id), Some(offset)) if queue_id >= 0 => {
            let (min, max) = set.queue_range(topic, queue_id);
            if offset < min || offset > max + 1 {
                let remark =
                    format!("Target offset {offset} not in consume queue range [{min}-{max}]");
                return refused(Reason::Other, remark);
            }
            Ok(vec![(queue_id, offset)])
        }
        _ => all_at_time(set, topic, queues, asked.timestamp).await,
    }
}

/// As [`at_time`], for several queues. Each may need some requests to the tiered store.
async fn all_at_time(
    set: &Arc<BrokerSet>,
    topic: &str,
    queues: Range<i32>,
    time: i64,
) -> Result<NewOffsets, Failure> {
    let search = |id| async move { Ok((id, at_time(set, topic, id, time).await?)) };
    let searches = stream::iter(queues).map(search);
    searches.buffered(SEARCHES).try_collect().await
}

/// The first offset stored at a time or later; for a negative time the end of the queue.
async fn at_time(
    set: &Arc<BrokerSet>,
    topic: &str,
    queue_id: i32,
    time: i64,
) -> Result<i64, Failure> {
    let Some((_, max)) = set.replica.queue_range(topic, queue_id) else {
        return Ok(0);
    };
    if time < 0 {
        return Ok(max);
    }
    expiring::search_offset(set, topic, queue_id, time, Boundary::Lower).await
}

/// Sends the new offsets to the consumers, which reset themselves.
async fn tell(
    set: &Arc<BrokerSet>,
    clients: &Clients,
    asked: &ResetRequest,
) -> Result<NewOffsets, Failure> {
    let targets = consumed_targets(set, asked).await?;
    let consumers = clients.consumers(&asked.group);
    if consumers.is_empty() {
        let remark = format!(
            "Consumer not online, so can not reset offset, Group: {} Topic: {} Timestamp: {}",
            asked.group, asked.topic, asked.timestamp
        );
        return refused(Reason::ConsumerOffline, remark);
    }
    if let Some(remark) = too_old(&consumers) {
        return refused(Reason::Other, remark);
    }
    let notice = Notice::ResetOffsets(OffsetReset {
        broker_name: set.config().name.clone(),
        group: asked.group.clone(),
        topic: asked.topic.clone(),
        timestamp: asked.timestamp,
        offsets: targets.clone(),
        for_c: asked.for_c,
    });
    consumers.iter().for_each(|one| one.line.tell(&notice));
    clients.tell_unnamed(&asked.group, &notice);
    Ok(targets)
}

/// Why a group's clients can neither tell nor change their offsets; None: they can.
pub fn too_old(consumers: &[Consumer]) -> Option<String> {
    let old = consumers.iter().find(|c| c.version < OFFSETS_SINCE)?;
    let name = version::describe(old.version);
    Some(format!(
        "the client does not support this feature. version={name}"
    ))
}

/// The new offsets for consumers that reset themselves. Without `force` an offset only goes back.
async fn consumed_targets(
    set: &Arc<BrokerSet>,
    asked: &ResetRequest,
) -> Result<NewOffsets, Failure> {
    let (topic, group) = (&asked.topic, &asked.group);
    let Some(config) = set.state().topic(topic) else {
        let remark =
            format!("[reset-offset] reset offset failed, no topic in this broker. topic={topic}");
        return refused(Reason::NoTopic, remark);
    };
    let mut targets = Vec::new();
    let queues = 0..config.write_queue_nums;
    for (queue_id, found) in all_at_time(set, topic, queues, asked.timestamp).await? {
        let Some(consumed) = set.state().offset(group, topic, queue_id) else {
            let remark = format!("THe consumer group <{group}> not exist");
            return refused(Reason::Other, remark);
        };
        let target = match asked.force {
            true => found,
            false => found.min(consumed),
        };
        targets.push((queue_id, target));
    }
    Ok(targets)
}
