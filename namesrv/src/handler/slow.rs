//! Requests that keep a processor busy: registrations with many topics, and lists of everything.
//!
//! Only one of them runs at a time, so requests for routes always find a processor. [`MAX_WAITING`] of each kind may wait. Further ones are told
//! that the system is busy. The kinds wait apart, so requests for lists do not keep a broker from registering. The requests of one connection
//! stay in their order: later ones wait, those of other connections do not.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::FairMutex;
use raftmq_remoting::unread::Unread;
use raftmq_remoting::{RemotingCommand, request_code as code};
use tokio::runtime::{Handle, RuntimeFlavor};

/// Requests of one kind that may wait, each on a thread of its own.
const MAX_WAITING: usize = 64;
/// While clients have not read so many bytes of answers, no list is made.
const UNREAD_BYTES: usize = 32 << 20;
/// Time between two checks whether clients have read their answers.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Longest wait for that.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// Longest body that is read at once, in bytes. A deflated body may hold a thousand times as much.
const SHORT: usize = 1024;

/// The part of a request that takes long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlowPart {
    /// Reading its body.
    Body,
    /// Writing its answer.
    Answer,
}

/// The part of a request that may take long. None: the request is quick.
pub fn slow_part(cmd: &RemotingCommand) -> Option<SlowPart> {
    match cmd.code {
        code::GET_ALL_TOPIC_LIST_FROM_NAMESERVER
        | code::GET_TOPICS_BY_CLUSTER
        | code::GET_SYSTEM_TOPIC_LIST_FROM_NS
        | code::GET_UNIT_TOPIC_LIST
        | code::GET_HAS_UNIT_SUB_TOPIC_LIST
        | code::GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST
        | code::GET_KVLIST_BY_NAMESPACE
        | code::GET_BROKER_CLUSTER_INFO => Some(SlowPart::Answer),
        _ => (cmd.body.len() > SHORT).then_some(SlowPart::Body),
    }
}

/// The queue of these requests.
#[derive(Default)]
pub struct SlowRequests {
    /// Fair, so that no request is overtaken.
    running: FairMutex<()>,
    bodies: AtomicUsize,
    answers: AtomicUsize,
    unread: Unread,
}

impl SlowRequests {
    /// Makes an answer when no other slow request runs. None: too many requests wait, or clients do not read their answers.
    pub fn run(
        &self,
        part: SlowPart,
        work: impl FnOnce() -> RemotingCommand,
    ) -> Option<RemotingCommand> {
        let room = || part == SlowPart::Body || self.unread.bytes() < UNREAD_BYTES;
        let waiting = self.waiting(part);
        let before = waiting.fetch_add(1, Ordering::Relaxed);
        let done = (before < MAX_WAITING).then(|| {
            blocking(|| {
                let end = Instant::now() + MAX_WAIT;
                while !room() && Instant::now() < end {
                    std::thread::sleep(CHECK_INTERVAL);
                }
                let _turn = self.running.lock();
                room().then(|| {
                    let mut answer = work();
                    self.unread.count(&mut answer);
                    answer
                })
            })
        });
        waiting.fetch_sub(1, Ordering::Relaxed);
        done.flatten()
    }

    /// The number of waiting requests of this kind.
    fn waiting(&self, part: SlowPart) -> &AtomicUsize {
        match part {
            SlowPart::Body => &self.bodies,
            SlowPart::Answer => &self.answers,
        }
    }
}

/// Runs blocking work. Other tasks of this thread continue on another one if the runtime has several.
fn blocking<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|handle| handle.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(work),
        _ => work(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use parking_lot::Mutex;

    use super::*;

    fn answer() -> RemotingCommand {
        RemotingCommand::response(0)
    }

    #[test]
    fn one_at_a_time_and_not_too_many_behind_it() {
        let requests = Arc::new(SlowRequests::default());
        let (go, gate) = mpsc::channel::<()>();
        let gate = Arc::new(Mutex::new(gate));
        let behind: Vec<_> = (0..MAX_WAITING)
            .map(|_| {
                let (requests, gate) = (requests.clone(), gate.clone());
                let wait = move || {
                    gate.lock().recv().expect("told to go on");
                    answer()
                };
                std::thread::spawn(move || requests.run(SlowPart::Answer, wait).is_some())
            })
            .collect();
        while requests.waiting(SlowPart::Answer).load(Ordering::Relaxed) < MAX_WAITING {
            std::thread::yield_now();
        }
        assert!(requests.run(SlowPart::Answer, answer).is_none());
        (0..MAX_WAITING).for_each(|_| go.send(()).expect("they wait"));
        let all = behind
            .into_iter()
            .all(|thread| matches!(thread.join(), Ok(true)));
        assert!(all && requests.run(SlowPart::Answer, answer).is_some());
    }

    #[test]
    fn nothing_more_while_nobody_reads() {
        let requests = SlowRequests::default();
        let large = requests.run(SlowPart::Answer, || {
            answer().with_body(vec![0; UNREAD_BYTES])
        });
        assert!(large.is_some() && requests.run(SlowPart::Answer, answer).is_none());
        assert!(requests.run(SlowPart::Body, answer).is_some());
        drop(large);
        assert!(requests.run(SlowPart::Answer, answer).is_some());
    }
}
