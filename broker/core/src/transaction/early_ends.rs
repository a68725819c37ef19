//! Commits and rollbacks that arrive before their half message is applied, which an asynchronous send allows.
//!
//! They wait in one queue, and later ones wait behind them, so that a producer's messages keep their order.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_raft::ProposeError;

use crate::failure::Failure;
use crate::set::BrokerSet;
use crate::task::boxed;

/// Pause between two checks whether a half message is applied. Waiting for an empty entry would take a whole round trip.
const APPLY_CHECK: Duration = Duration::from_millis(1);
/// Further ends are refused. Their transactions are checked later.
const MAX_WAITING: usize = 65_536;

struct EarlyEnd {
    position: i64,
    /// The last entry at its arrival. A position beyond the log waits only for that.
    last_index: Option<u64>,
    deadline: Instant,
    resume: Box<dyn FnOnce(Result<(), Failure>) + Send>,
}

impl EarlyEnd {
    async fn wait(self, set: &BrokerSet) {
        let result = loop {
            let applied = set.replica.applied().map(|mark| mark.index);
            if is_applied(set, self.position) || applied >= self.last_index {
                break Ok(());
            } else if !set.leads() {
                break Err(Failure::NotMaster);
            } else if Instant::now() >= self.deadline {
                break Err(ProposeError::Late.into());
            }
            tokio::time::sleep(APPLY_CHECK).await;
        };
        (self.resume)(result);
    }
}

fn is_applied(set: &BrokerSet, position: i64) -> bool {
    position < set.replica.applied_position() as i64
}

/// The queue exists while a task works through it.
#[derive(Default)]
pub struct EarlyEnds(Mutex<Option<VecDeque<EarlyEnd>>>);

impl EarlyEnds {
    /// Calls `resume` once: usually at once, and otherwise when the half message at `position` is applied.
    pub fn when_applied(
        self: &Arc<Self>,
        set: &Arc<BrokerSet>,
        position: i64,
        deadline: Instant,
        resume: impl FnOnce(Result<(), Failure>) + Send + 'static,
    ) {
        let mut queue = self.0.lock();
        let at_once = match &*queue {
            None => is_applied(set, position).then_some(Ok(())),
            Some(all) => (all.len() >= MAX_WAITING).then(|| Err(ProposeError::Busy.into())),
        };
        if let Some(result) = at_once {
            drop(queue);
            return resume(result);
        }
        if queue.is_none() {
            let (ends, shared) = (self.clone(), set.clone());
            set.runtime.spawn(boxed(async move {
                while let Some(end) = ends.next() {
                    end.wait(&shared).await;
                    tokio::task::consume_budget().await;
                }
            }));
        }
        queue.get_or_insert_default().push_back(EarlyEnd {
            position,
            last_index: set.replica.log().bounds().1.map(|entry| entry.index),
            deadline,
            resume: Box::new(resume),
        });
    }

    fn next(&self) -> Option<EarlyEnd> {
        let mut queue = self.0.lock();
        queue.take_if(|all| all.is_empty());
        queue.as_mut()?.pop_front()
    }
}
