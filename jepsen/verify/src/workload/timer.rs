//! Messages with a due time of their own (timers). Their senders recall one in five shortly before it is due.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE;
use parking_lot::Mutex;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::header::RecallMessageRequestHeader;
use raftmq_remoting::{RemotingCommand, request_code, response_code};
use tokio::task::JoinSet;

use super::client::{ClientContext, ClientThread};
use super::log::Reader;
use super::requests::{Delivery, WriteOutcome};
use super::{MessageSource, value};
use crate::value::Value;

/// Settings of the brokers: timers up to a year ahead, which can be recalled.
pub const BROKER: [(&str, &str); 2] = [
    ("timerMaxDelaySec", "31622400"),
    ("recallMessageEnable", "true"),
];
/// Timers are due after a time in this range, ms.
const DELAYS_MS: (i64, i64) = (1_000, LONGEST_MS);
/// The longest of these times, ms.
pub const LONGEST_MS: i64 = 10_000;
/// Recalled timers are recalled so long before they are due, ms. An outage may use up most of it.
const RECALL_BEFORE_MS: i64 = 2_000;
/// Pause of a thread that has nothing to recall.
const IDLE: Duration = Duration::from_millis(20);
/// The topic of timers that wait during the whole run.
pub const PENDING_TOPIC: &str = "jepsen-pending";
/// Pending timers are due after a time in this range, ms: an hour to a year.
const PENDING_MS: (i64, i64) = (3_600_000, 31_536_000_000);
/// Pending timers that are sent at a time.
const PENDING_IN_FLIGHT: u32 = 256;
/// Pause after a pending timer could not be sent.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Whether its sender recalls a timer.
fn is_recalled(message: u64) -> bool {
    value::number(message) % 5 == 3
}

/// Stored timers that are to be recalled, by due time.
#[derive(Default)]
pub struct PendingRecalls(Mutex<BTreeSet<(i64, u64)>>);

impl PendingRecalls {
    /// The next timer that is due before this time.
    fn before(&self, due_ms: i64) -> Option<(i64, u64)> {
        let mut all = self.0.lock();
        let first = *all.first()?;
        (first.0 < due_ms).then(|| all.pop_first()).flatten()
    }
}

/// Of four threads two send, one recalls, one reads.
pub async fn run(mut thread: ClientThread, recalls: Arc<PendingRecalls>) {
    match thread.number % 4 {
        0 | 1 => send(thread, &recalls).await,
        // Brokers refuse recalls by default.
        2 if thread.shared.settings.external.is_none() => recall(thread, &recalls).await,
        _ => Reader::default().run(&mut thread, 0).await,
    }
}

async fn send(mut thread: ClientThread, recalls: &PendingRecalls) {
    let mut source = MessageSource::of(&thread);
    while let Some((queue, message)) = source.next(&mut thread).await {
        let range = usize::try_from(DELAYS_MS.1 - DELAYS_MS.0).unwrap_or(0);
        let delay_ms = DELAYS_MS.0 + thread.random.below(range) as i64;
        let due_ms = machine_ms() + delay_ms;
        let sent = thread.send(queue, message, Delivery::At(due_ms)).await;
        if sent == WriteOutcome::Done && is_recalled(message) {
            recalls.0.lock().insert((due_ms, message));
        }
    }
}

/// Tries to recall each timer until the broker says that it did, or the timer is due.
async fn recall(mut thread: ClientThread, recalls: &PendingRecalls) {
    loop {
        match recalls.before(machine_ms() + RECALL_BEFORE_MS) {
            Some((due_ms, message)) => {
                while machine_ms() < due_ms
                    && thread.recall(message, due_ms).await != WriteOutcome::Done
                {}
            }
            None if thread.shared.is_stopped() && recalls.0.lock().is_empty() => return,
            None => tokio::time::sleep(IDLE).await,
        }
    }
}

impl ClientThread {
    /// Recalls a timer that was sent with its number as unique id.
    async fn recall(&mut self, message: u64, due_ms: i64) -> WriteOutcome {
        let via = self.via();
        let about = Value {
            v: Some(message),
            via: Some(via),
            ..Value::default()
        };
        let (topic, set) = (self.queue(0).topic, self.shared.place.set());
        let handle = format!("v1 {topic} {set} {due_ms} {message:032X}");
        let header = RecallMessageRequestHeader {
            producer_group: Some(self.group().to_owned()),
            topic,
            recall_handle: URL_SAFE.encode(handle),
        };
        let cmd = RemotingCommand::request_with(request_code::RECALL_MESSAGE, &header);
        self.begin("recall", &about);
        let answer = self.ask(via, cmd, &[response_code::SUCCESS]).await;
        self.written("recall", answer.map(drop)).await
    }
}

/// Sends this many timers that wait during the whole run. They are not in the history.
pub async fn fill(shared: &Arc<ClientContext>, count: u32) {
    /// Coprime with any count, so that neighbours in the log are not neighbours in time.
    const STEP: i64 = 982_451_653;
    let next = Arc::new(AtomicU32::new(0));
    let first = machine_ms() + PENDING_MS.0;
    let apart = (PENDING_MS.1 - PENDING_MS.0) / i64::from(count.max(1));
    let mut tasks = JoinSet::new();
    for number in 0..PENDING_IN_FLIGHT {
        let (thread, next) = (shared.thread(number), next.clone());
        tasks.spawn(async move {
            loop {
                let nth = next.fetch_add(1, Ordering::Relaxed);
                if nth >= count {
                    return;
                }
                let due_ms = first + i64::from(nth) * STEP % i64::from(count) * apart;
                while !thread.send_pending(u64::from(nth), due_ms).await {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        });
    }
    tasks.join_all().await;
}

impl ClientThread {
    async fn send_pending(&self, message: u64, due_ms: i64) -> bool {
        // The last queue of the history.
        let queue = self.shared.settings.queues;
        let cmd = self.timer_request(queue, message, due_ms);
        let answer = self.ask(self.shared.master(), cmd, self.stored()).await;
        answer.is_ok()
    }
}
