//! Requests and answers of one replication stream. Each request gets one answer, in the same order. So it is known for
//! every answer when its request was sent, and the leader's lease begins then.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{Stream, StreamExt};
use openraft::LogIdOptionExt;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, ConflictHint};
use parking_lot::Mutex;
use raftmq_proto::raft as pb;
use raftmq_store::sabotage::{self, Sabotage};
use tokio::sync::{Semaphore, watch};
use tonic::Status;

use crate::environment::clock;
use crate::log::log_reader::MAX_READ_BYTES;
use crate::log::types::{TypeConfig, Vote};
use crate::log::window::memory_limit;
use crate::wire;
use crate::wire::AppendStream;
use crate::wire::member_client::{Error, MemberClient, unreachable};
use crate::wire::pace::{Pace, Pacing};

/// A request counts as at least this many bytes, which bounds the number of requests in flight.
const MIN_REQUEST_BYTES: usize = 4 << 10;
/// A replication stream that answers nothing for so long, with requests in flight, is replaced.
const STALL: Duration = Duration::from_secs(5);

/// A request that is not answered yet.
struct Unanswered {
    vote: Vote,
    sent: Instant,
    /// Index of its last entry.
    last: Option<u64>,
    /// The permits that it holds.
    permits: usize,
}

/// What both halves of a stream share.
struct Window {
    /// Permits for further bytes. Closed when the requests end, or the answers are dropped.
    permits: Semaphore,
    /// Oldest first.
    unanswered: Mutex<VecDeque<Unanswered>>,
    /// See [`super::pace`].
    is_spare: watch::Sender<bool>,
}

/// The answers of a stream.
pub struct StreamAnswers(Arc<Window>);

impl Drop for StreamAnswers {
    fn drop(&mut self) {
        self.0.permits.close();
    }
}

/// Splits a stream into requests and answers. At most [`memory_limit`] bytes are in flight, because the follower holds them in memory
/// until they are written. Below that limit, TCP follows bandwidth times delay.
pub fn halves<S>(
    input: S,
    pacing: &Pacing,
) -> (
    impl Stream<Item = pb::AppendRequest> + use<S>,
    StreamAnswers,
)
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let shared = Arc::new(Window {
        permits: Semaphore::new(memory_limit(&pacing.log)),
        unanswered: Mutex::default(),
        is_spare: watch::Sender::new(false),
    });
    let answers = StreamAnswers(shared.clone());
    let pace = Pace::new(pacing.appended.clone(), shared.is_spare.subscribe());
    let requests = futures_util::stream::unfold((input, shared, pace), |state| async move {
        let (mut input, shared, mut pace) = state;
        // The size of the next request is unknown, and openraft should build it as late as possible.
        let room = shared.permits.acquire_many(MAX_READ_BYTES as u32).await;
        drop(room.ok()?);
        pace.ready().await;
        if shared.permits.is_closed() {
            // The next stream continues.
            return None;
        }
        let Some(request) = input.next().await else {
            shared.permits.close();
            return None;
        };
        let last = request.entries.last().map(|entry| entry.log_id.index);
        let vote = request.vote;
        let request = wire::append_to(request);
        let bytes: usize = request.entries.iter().map(|entry| entry.len()).sum();
        let mut unanswered = shared.unanswered.lock();
        unanswered.push_back(Unanswered {
            vote,
            sent: clock::now(),
            last,
            permits: shared.permits.forget_permits(bytes.max(MIN_REQUEST_BYTES)),
        });
        pace.sent(last, bytes, unanswered.len(), unanswered[0].sent);
        drop(unanswered);
        Some((request, (input, shared, pace)))
    });
    (requests, answers)
}

impl StreamAnswers {
    /// The results of the requests for openraft. `term` is the term of this leader, and `promise` the length of
    /// the promise that the follower gives with each answer.
    pub fn follow(
        self,
        client: &mut MemberClient,
        term: u64,
        promise: Option<Duration>,
        responses: AppendStream,
    ) -> impl Stream<Item = Result<AppendResult<TypeConfig>, Error>> + Send {
        let state = Some((self, client, responses));
        futures_util::stream::unfold(state, move |state| async move {
            let (answers, client, mut responses) = state?;
            let answer = answers.next(&mut responses).await?;
            match answer.and_then(|answer| wire::result_for(term, answer)) {
                Ok(result) => {
                    let instead = answers.take(client, promise, &result).await;
                    let goes_on = result.is_ok() && instead.is_none();
                    let state = goes_on.then_some((answers, client, responses));
                    Some((Ok(instead.unwrap_or(result)), state))
                }
                Err(status) => Some((Err(unreachable(&status)), None)),
            }
        })
    }

    async fn next(
        &self,
        responses: &mut AppendStream,
    ) -> Option<Result<pb::AppendResponse, Status>> {
        loop {
            let is_idle = || self.0.unanswered.lock().is_empty();
            let was_idle = is_idle();
            match tokio::time::timeout(STALL, responses.next()).await {
                Ok(next) => return next,
                // openraft reads a stream to its end, and a frozen follower would never end it.
                Err(_) if self.0.permits.is_closed() && is_idle() => return None,
                // There was no request for so long.
                Err(_) if was_idle => {}
                Err(_) => return Some(Err(Status::deadline_exceeded("no response to entries"))),
            }
        }
    }

    /// Notes the request of an answer as acknowledged. If the follower needs entries that are damaged here or that the
    /// tiered store has, it may get a later snapshot. Then the returned result replaces the answer, and the next stream
    /// begins behind the snapshot.
    async fn take(
        &self,
        client: &mut MemberClient,
        promise: Option<Duration>,
        result: &AppendResult<TypeConfig>,
    ) -> Option<AppendResult<TypeConfig>> {
        let asked = self.0.unanswered.lock().pop_front()?;
        self.0.permits.add_permits(asked.permits);
        if !matches!(result, Err(AppendError::HigherVote(_))) {
            let term = asked.vote.leader_id.term;
            let lease = &client.network.lease;
            let latest = || self.0.unanswered.lock().back().map(|request| request.sent);
            let guessed = sabotage::on(Sabotage::GuessAnswered).then(latest).flatten();
            lease.note_answer(term, client.target, guessed.unwrap_or(asked.sent), promise);
        }
        if let Err(AppendError::Conflict { log_id, hint }) = result {
            let lacked = hint
                .as_ref()
                .map_or(log_id.index, |hint| hint.log_ids.last().next_index());
            if client.heartbeats || !client.network.later_snapshots.is_uploaded(lacked) {
                return None;
            }
            let conflict = |hint| {
                Err(AppendError::Conflict {
                    log_id: *log_id,
                    hint,
                })
            };
            return Some(match client.beyond_uploads(asked.vote).await {
                // Without the hint the search takes several steps, and each one tries the snapshot again.
                None => conflict(None),
                Some(Ok(last)) if last < *log_id => conflict(Some(ConflictHint::new(vec![last]))),
                // openraft asserts that a follower confirms no more than was sent. It may then send entries of the snapshot in vain.
                Some(Ok(_)) if cfg!(debug_assertions) => Ok(Some(*log_id)),
                Some(sent) => sent.map(Some).map_err(AppendError::HigherVote),
            });
        }
        if let Some(last) = asked.last {
            let now = client.network.pacing.is_spare(last);
            let changes = |is_spare: &mut bool| std::mem::replace(is_spare, now) != now;
            self.0.is_spare.send_if_modified(changes);
            return None;
        }
        let has = result.as_ref().ok()?;
        let next = has.map_or(0, |id| id.index + 1);
        let beyond = client.beyond_damage(asked.vote, next).await?;
        Some(beyond.map(Some).map_err(AppendError::HigherVote))
    }
}
