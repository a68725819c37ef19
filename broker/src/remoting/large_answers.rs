//! Limits requests whose answers are much larger than they are, like a list of all topics.
//!
//! [`AT_ONCE`] of each [`DiskUse`] run at a time, on blocking threads and not on a connection's task. [`WAITING`] more wait for
//! their turn. None starts while clients have not read [`UNREAD_BYTES`] of earlier answers. All others are refused
//! (SYSTEM_BUSY). Sends and pulls are not affected.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use raftmq_broker_core::set::read::cold_reads::hold_permit;
use raftmq_broker_core::task::boxed;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::unread::Unread;
use tokio::sync::{Semaphore, oneshot};

/// Requests that run at a time.
const AT_ONCE: usize = 2;
/// Requests that no longer count as running, because they hang.
const MAX_HANGING: usize = 8;
/// Requests that wait for their turn. Each is small.
const WAITING: usize = 1_024;
/// Bytes of answers that clients have not read yet.
pub const UNREAD_BYTES: usize = 32 << 20;
/// How often a request checks whether clients have read enough.
const LOOK: Duration = Duration::from_millis(20);
/// How long it waits for that.
const PATIENCE: Duration = Duration::from_secs(2);

/// The stored messages that a request reads. Each kind has its own permits, so that hanging reads hold up no other kind.
#[derive(Clone, Copy)]
pub enum DiskUse {
    None,
    /// It reads a few messages at known offsets, mostly for their store times.
    Statistics,
    /// It reads wherever a key, a time or the caller leads it.
    Search,
}

/// See the module's text.
#[derive(Default)]
pub struct LargeAnswers {
    by_disk_use: [Permits; 3],
    unread: Unread,
}

struct Permits {
    running: Arc<Semaphore>,
    hanging: Arc<Semaphore>,
    waiting: AtomicUsize,
}

impl Default for Permits {
    fn default() -> Self {
        Self {
            running: Arc::new(Semaphore::new(AT_ONCE)),
            hanging: Arc::new(Semaphore::new(MAX_HANGING)),
            waiting: AtomicUsize::new(0),
        }
    }
}

/// The right to run one such request, until it is answered.
pub struct Ticket {
    /// Dropping it releases the permit.
    running: Option<oneshot::Sender<()>>,
    unread: Unread,
}

impl Ticket {
    /// Lets the next request run, because this one waits for the bucket.
    pub fn give_way(&mut self) {
        self.running.take();
    }

    /// Counts the answer's body as unread until it is written to the client.
    pub fn count(&self, answer: &mut RemotingCommand) {
        self.unread.count(answer);
    }
}

impl LargeAnswers {
    /// Bytes of answers that clients have not read yet.
    pub fn unread(&self) -> usize {
        self.unread.bytes()
    }

    /// Whether one more request may wait. It calls [`Self::turn`] then.
    pub fn may_wait(&self, kind: DiskUse) -> bool {
        let more = |waiting| (waiting < WAITING).then_some(waiting + 1);
        self.by_disk_use[kind as usize]
            .waiting
            .try_update(Ordering::Relaxed, Ordering::Relaxed, more)
            .is_ok()
    }

    /// Waits for the request's turn. None: it takes too long, or clients do not read earlier answers.
    pub async fn turn(&self, kind: DiskUse, longest: Duration) -> Option<Ticket> {
        let ticket = self.enter(kind, longest).await;
        self.by_disk_use[kind as usize]
            .waiting
            .fetch_sub(1, Ordering::Relaxed);
        ticket
    }

    async fn enter(&self, kind: DiskUse, longest: Duration) -> Option<Ticket> {
        let permits = &self.by_disk_use[kind as usize];
        let running = tokio::time::timeout(longest, permits.running.clone().acquire_owned());
        let running = running.await.ok()?.ok()?;
        let room = async {
            while self.unread() >= UNREAD_BYTES {
                tokio::time::sleep(LOOK).await;
            }
        };
        tokio::time::timeout(PATIENCE, room).await.ok()?;
        let (release, released) = oneshot::channel();
        tokio::spawn(boxed(hold_permit(
            running,
            permits.hanging.clone(),
            released,
        )));
        Some(Ticket {
            running: Some(release),
            unread: self.unread.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn hanging_searches_hold_up_no_other_kind() {
        let (all, mut hanging) = (LargeAnswers::default(), Vec::new());
        while let Some(ticket) = all.enter(DiskUse::Search, LONG).await {
            hanging.push(ticket);
        }
        assert_eq!(hanging.len(), AT_ONCE + MAX_HANGING);
        while all.may_wait(DiskUse::Search) {}
        for kind in [DiskUse::None, DiskUse::Statistics] {
            assert!(all.may_wait(kind) && all.turn(kind, LONG).await.is_some());
        }
    }

    #[tokio::test]
    async fn a_few_at_a_time_and_none_while_nobody_reads() {
        let lane = LargeAnswers::default();
        let first = lane.enter(DiskUse::None, LONG).await.expect("a place");
        let _second = lane.enter(DiskUse::None, LONG).await.expect("another");
        let third =
            tokio::time::timeout(Duration::from_millis(100), lane.enter(DiskUse::None, LONG)).await;
        assert!(third.is_err(), "it waits");
        let mut answer = RemotingCommand::response(0).with_body(vec![7; UNREAD_BYTES]);
        first.count(&mut answer);
        drop(first);
        assert_eq!(lane.unread(), UNREAD_BYTES);
        assert!(
            lane.enter(DiskUse::None, LONG).await.is_none(),
            "nobody reads the first"
        );
        assert_eq!(answer.body.len(), UNREAD_BYTES);
        drop(answer);
        assert_eq!(lane.unread(), 0);
        assert!(lane.enter(DiskUse::None, LONG).await.is_some());
    }
}
