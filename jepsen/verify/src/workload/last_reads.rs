//! The final reads: all queues, whole, from every replica that serves reads itself.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use super::client::{ClientContext, ClientThread};
use super::requests::PollKind;
use super::value;
use crate::settings::{ExternalRun, ServerKind};

/// Time for other work in progress after the last message is due.
pub const GRACE: Duration = Duration::from_secs(3);
/// Longest time for all final reads.
const LIMIT: Duration = Duration::from_secs(120);
/// A queue is at its end when this many polls in a row return nothing. A follower asks the master, which may have just
/// changed.
const ENDS: usize = 2;
/// An external run begins its final read again at most this often.
const MAX_INTERRUPTIONS: usize = 5;
/// Pause of an external run before it looks for missing messages again.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// Reads everything. The error names the queues that could not be read.
pub async fn all(shared: &Arc<ClientContext>) -> Result<(), String> {
    let replicas: Vec<u8> = match shared.settings.servers {
        ServerKind::Raftmq => (0..).take(shared.place.addrs.len()).collect(),
        // Apache's slaves may serve outdated data.
        ServerKind::JavaDledger | ServerKind::JavaMaster => vec![shared.master()],
    };
    let deadline = Instant::now() + LIMIT;
    let mut reads = JoinSet::new();
    for (number, replica) in (shared.settings.concurrency.max(super::MIN_THREADS)..).zip(replicas) {
        let thread = shared.thread(number);
        reads.spawn(replica_queues(thread, replica, deadline));
    }
    let mut missing = Vec::new();
    while let Some(read) = reads.join_next().await {
        missing.extend(read.map_err(|e| e.to_string())?);
    }
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!(
        "could not be read to the end: {}",
        missing.join(", ")
    ))
}

async fn replica_queues(mut thread: ClientThread, replica: u8, deadline: Instant) -> Vec<String> {
    let mut missing = Vec::new();
    let queues = (0..).take(thread.shared.queues.len());
    let shared = thread.shared.clone();
    for queue in queues.filter(|queue| shared.holds(replica, *queue)) {
        if !whole(&mut thread, queue, replica, deadline).await {
            missing.push(format!("queue {queue} of replica {replica}"));
        }
    }
    missing
}

async fn whole(thread: &mut ClientThread, queue: u32, replica: u8, deadline: Instant) -> bool {
    let (mut at, mut ends) = (0, 0);
    while Instant::now() < deadline {
        let Some(polled) = thread.poll(queue, replica, at, PollKind::Final).await else {
            continue;
        };
        if !polled.messages.is_empty() || polled.next != at {
            (at, ends) = (polled.next, 0);
        } else {
            ends += 1;
            if ends == ENDS {
                return true;
            }
        }
    }
    false
}

/// The final read of an external run: the master's queues, until they have every acknowledged message or the time to settle has
/// passed. After a failure or a change of the master it begins again, because the log may be another one.
pub async fn from_master(shared: &Arc<ClientContext>, run: &ExternalRun) -> Result<(), String> {
    let mut thread = shared.thread(shared.settings.concurrency.max(super::MIN_THREADS));
    let (limit, wait) = (
        Duration::from_millis(run.settle_ms),
        Duration::from_millis(run.wait_ms),
    );
    let (mut served, mut interruptions) = (None, 0);
    loop {
        thread.change_process();
        let before = served;
        if settle(&mut thread, limit, &mut served).await.is_some() {
            return Ok(());
        }
        // A set that merely changes its master during a long wait for missing messages is not down.
        interruptions += usize::from(served != before);
        let is_down = served.is_none_or(|at| at.elapsed() > wait);
        if shared.has_waited_enough() && (is_down || interruptions > MAX_INTERRUPTIONS) {
            return Err("its queues could not be read at the end".to_owned());
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

/// Sets `served` to the time at which all queues were last read to their ends.
async fn settle(
    thread: &mut ClientThread,
    limit: Duration,
    served: &mut Option<Instant>,
) -> Option<()> {
    let shared = thread.shared.clone();
    let (master, began) = (shared.master(), Instant::now());
    let mut missing: HashSet<u64> = shared.expected_deliveries();
    let mut positions = vec![0; shared.queues.len()];
    loop {
        let is_last_pass = began.elapsed() > limit;
        for (queue, at) in (0..).zip(&mut positions) {
            loop {
                let polled = thread.poll(queue, master, *at, PollKind::Final).await?;
                for message in &polled.messages {
                    missing.remove(&value::of_body(&message.body).unwrap_or(value::INVENTED));
                }
                if std::mem::replace(at, polled.next) == polled.next {
                    break;
                }
                // A broker whose offsets go round in circles must not keep the run from ending.
                if polled.messages.is_empty()
                    && shared.has_waited_enough()
                    && began.elapsed() > limit
                {
                    return None;
                }
            }
        }
        *served = Some(Instant::now());
        if shared.master() != master {
            return None;
        }
        if missing.is_empty() || is_last_pass {
            return Some(());
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}
