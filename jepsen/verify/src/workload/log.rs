//! Workloads that send to queues and read them.

use std::collections::HashMap;
use std::time::Duration;

use super::client::ClientThread;
use super::requests::{DELAYS, Delivery, PollKind, WriteOutcome};
use super::{MessageSource, RateLimit, value};

/// Pause of a reader that found few messages.
const LITTLE: Duration = Duration::from_millis(10);
/// A poll with fewer messages found few.
const FEW: usize = 32;
/// Threads from this number on only send, because each reader reads everything.
const ALL_PARTS: u32 = 24;
/// A reader goes back to an earlier offset once in about this many polls.
const BACK: usize = 200;
/// The same with a bucket, where the earlier offsets are the cold ones.
const BACK_TO_COLD: usize = 20;

/// Half of the threads send, a quarter reads messages, a quarter also reads ends of queues.
pub async fn mixed(mut thread: ClientThread) {
    match thread.number % 4 {
        _ if thread.number >= ALL_PARTS => send(thread, None).await,
        0 | 1 => send(thread, None).await,
        2 => Reader::default().run(&mut thread, 0).await,
        _ => Reader::default().run(&mut thread, 2).await,
    }
}

/// A quarter of the threads sends. The others read ends of queues, and sometimes messages.
pub async fn ends(mut thread: ClientThread) {
    match thread.number % 4 {
        0 => send(thread, None).await,
        _ => Reader::default().run(&mut thread, 8).await,
    }
}

/// Half of the threads send with random delay levels, the others read.
pub async fn delayed(mut thread: ClientThread) {
    match thread.number % 2 {
        0 => send(thread, Some(&DELAYS)).await,
        _ => Reader::default().run(&mut thread, 0).await,
    }
}

async fn send(mut thread: ClientThread, delays: Option<&[(u32, u32)]>) {
    let mut outgoing = MessageSource::of(&thread);
    while let Some((queue, message)) = outgoing.next(&mut thread).await {
        let level = delays.and_then(|d| thread.random.choose(d).copied());
        let delivery = level.map_or(Delivery::Now, |(level, ms)| Delivery::Level { level, ms });
        thread.send(queue, message, delivery).await;
    }
}

/// One thread a queue sends, and repeats each message until it is acknowledged. The other threads read.
pub async fn ordered(mut thread: ClientThread) {
    let (queue, queues) = (thread.number, thread.shared.settings.queues);
    if queue >= queues.min(thread.shared.settings.concurrency / 2).max(1) {
        return Reader::default().run(&mut thread, 0).await;
    }
    let mut pace = RateLimit::of(&thread);
    for number in 0.. {
        let message = value::of(thread.number, number);
        loop {
            if thread.shared.is_stopped() {
                return;
            }
            pace.wait().await;
            if thread.send(queue, message, Delivery::Now).await == WriteOutcome::Done {
                break;
            }
        }
    }
}

/// Reads all queues in turn, and mostly continues where it was.
#[derive(Default)]
pub struct Reader {
    /// By queue: the next offset, and the process that read there.
    at: HashMap<u32, (i64, u32)>,
}

impl Reader {
    /// Before each poll it reads `ends` ends of queues.
    pub async fn run(&mut self, thread: &mut ClientThread, ends: usize) {
        let queues = thread.shared.settings.queues.max(1);
        let mut pace = RateLimit::of(thread);
        // Each reader begins with another queue.
        for turn in thread.number.. {
            if thread.shared.is_stopped() {
                break;
            }
            pace.wait().await;
            for _ in 0..ends {
                let queue = thread.any_queue();
                thread.max_offset(queue).await;
            }
            if !self.poll(thread, turn % queues).await {
                tokio::time::sleep(LITTLE).await;
            }
        }
    }

    /// Returns whether it found many messages.
    async fn poll(&mut self, thread: &mut ClientThread, queue: u32) -> bool {
        let (mut from, mut shape) = match self.at.get(&queue) {
            Some((at, process)) if *process == thread.process => (*at, PollKind::Continue),
            Some((at, _)) => (*at, PollKind::Seek),
            None => (0, PollKind::Seek),
        };
        let back = match thread.shared.settings.bucket {
            true => BACK_TO_COLD,
            false => BACK,
        };
        if thread.random.below(back) == 0 {
            let all = usize::try_from(from).unwrap_or(0);
            from = i64::try_from(thread.random.below(all + 1)).unwrap_or(0);
            shape = PollKind::Seek;
        }
        let via = thread.via_of(thread.queue(queue).set);
        let Some(polled) = thread.poll(queue, via, from, shape).await else {
            return false;
        };
        self.at.insert(queue, (polled.next, thread.process));
        polled.count >= FEW
    }
}
