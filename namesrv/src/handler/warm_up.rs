//! Requests for routes and lists while sets from before the start have not registered again. Their answers would be incomplete.
//!
//! The form of "not yet" follows from what RocketMQ's clients do:
//!
//! - Any error can fail a client that is just starting. Brokers are back within about a second, so requests are first held, for less than
//!   the 3 s that a Java client waits.
//! - Later they get SYSTEM_ERROR, with which Java and Go clients keep their routes. A connection that closes without a response would make
//!   the Java client throw, and the Go client wait for its timeout.
//! - The Go client takes the next name server for each request. The Java client does so only when its connection has closed. So the
//!   connection is closed a moment after the error: late enough that the client's immediate request for the default topic is refused
//!   here, too. From another name server that route would be taken for the topic's own.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use ahash::AHashMap;
use parking_lot::Mutex;
use raftmq_remoting::codes::NAME_SERVER_NOT_READY;
use raftmq_remoting::{Handler, Request, request_code as code};

use super::{NamesrvHandler, Refused, refusal};

/// For so long after the start requests are held.
const HOLD: Duration = Duration::from_secs(2);
/// Requests that are held. Further ones are refused.
const MAX_HELD: usize = 4096;
/// Time from the first refusal on a connection until it is closed.
const CLOSE_AFTER: Duration = Duration::from_millis(500);
/// Time between two checks of held requests and refused connections.
const CHECK_EVERY: Duration = Duration::from_millis(20);
/// Sets that a refusal names.
const MAX_NAMED: usize = 8;

/// Requests whose answers depend on all sets. GET_BROKER_MEMBER_GROUP is about one, and replicas need it to find their set.
const ABOUT_ALL_SETS: &[i32] = &[
    code::GET_ROUTEINFO_BY_TOPIC,
    code::GET_BROKER_CLUSTER_INFO,
    code::GET_ALL_TOPIC_LIST_FROM_NAMESERVER,
    code::GET_TOPICS_BY_CLUSTER,
    code::GET_SYSTEM_TOPIC_LIST_FROM_NS,
    code::GET_UNIT_TOPIC_LIST,
    code::GET_HAS_UNIT_SUB_TOPIC_LIST,
    code::GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST,
];

/// See the module's text.
#[derive(Default)]
pub struct WarmUp {
    is_over: AtomicBool,
    waiting: Mutex<Waiting>,
}

#[derive(Default)]
struct Waiting {
    held: Vec<Request>,
    /// When each connection was refused first. It stays for [`CLOSE_AFTER`].
    refused: AHashMap<u64, Instant>,
}

impl NamesrvHandler {
    /// Returns the request if it can be answered now. Otherwise it is held or refused.
    pub(super) fn unless_warming_up(&self, request: Request) -> Option<Request> {
        if self.warm_up.is_over.load(Ordering::Relaxed)
            || !ABOUT_ALL_SETS.contains(&request.cmd.code)
        {
            return Some(request);
        }
        // Taken before the sets are read, so that no request is held after the last release.
        let mut waiting = self.warm_up.waiting.lock();
        let now = Instant::now();
        let mut awaited = self.known_sets.awaited(now);
        if awaited.is_empty() {
            return Some(request);
        }
        if now < self.started + HOLD && waiting.held.len() < MAX_HELD {
            waiting.held.push(request);
            return None;
        }
        waiting.refused.entry(request.channel.id()).or_insert(now);
        drop(waiting);
        awaited.truncate(MAX_NAMED);
        let remark = format!(
            "{NAME_SERVER_NOT_READY}: it has just started and waits for {} to register",
            awaited.join(", ")
        );
        request.reply(refusal(Refused::system_error(remark)));
        None
    }

    /// Releases held requests and closes refused connections, until no set is awaited.
    pub async fn warm_up(self: Arc<Self>) {
        let sets = self.known_sets.awaited(Instant::now());
        if !sets.is_empty() {
            tracing::info!(
                ?sets,
                "routes are given when these sets have registered again"
            );
        }
        loop {
            let now = Instant::now();
            let is_over = self.known_sets.awaited(now).is_empty();
            if is_over || now >= self.started + HOLD {
                let held = std::mem::take(&mut self.warm_up.waiting.lock().held);
                held.into_iter().for_each(|request| self.handle(request));
            }
            if is_over {
                break;
            }
            self.close_refused(now);
            tokio::time::sleep(CHECK_EVERY).await;
        }
        self.warm_up.is_over.store(true, Ordering::Relaxed);
        if !sets.is_empty() {
            let missing: Vec<_> = sets
                .iter()
                .filter(|set| !self.routes.has_set(set))
                .collect();
            tracing::info!(?missing, "the name server is ready");
        }
    }

    fn close_refused(&self, now: Instant) {
        let due: Vec<_> = {
            let mut waiting = self.warm_up.waiting.lock();
            waiting
                .refused
                .extract_if(|_, at| now >= *at + CLOSE_AFTER)
                .collect()
        };
        for (id, _) in due {
            let why = "the name server is not ready, and the client should ask another one";
            self.disconnect_client(id, why);
        }
    }
}
