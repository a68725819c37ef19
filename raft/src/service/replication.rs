//! Appends the entries that a leader sends.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::{Stream, StreamExt};
use openraft::raft::{AppendEntriesRequest, AppendResult, VoteRequest};
use raftmq_proto::raft as pb;
use raftmq_store::commitlog::CommitLog;
use tonic::Status;

use crate::agreed_time::AgreedTime;
use crate::environment::clock;
use crate::log::Raft;
use crate::log::types::{LogId, TypeConfig, Vote, log_id};
use crate::log::vote::decode_vote;
use crate::service::own_copy;
use crate::shared::Shared;
use crate::wire::{self, AppendStream};

/// A follower applies a committed entry later by up to this time.
const DELAY: Duration = Duration::from_millis(2);

type Append = AppendEntriesRequest<TypeConfig>;

/// Appends what a leader sends, and answers in the order of the requests. The stream ends at the first damaged request; the
/// leader opens another one.
pub fn replicate(
    shared: &Arc<Shared>,
    raft: &Raft,
    requests: impl Stream<Item = Result<pb::AppendRequest, Status>> + Send + 'static,
) -> AppendStream {
    let (eligibility, log) = (shared.eligibility.clone(), shared.store.log.clone());
    let (time, own_time) = (shared.time.clone(), shared.time.clone());
    let (own_log, leaders_term) = (log.clone(), Arc::new(AtomicU64::new(0)));
    let term = leaders_term.clone();
    let (lag, promise) = (shared.lag.clone(), shared.promise.clone());
    let replica = Arc::downgrade(shared);
    let mut commits = CommitBatches::default();
    let had_entries = Arc::new(AtomicBool::new(false));
    let is_no_heartbeat = had_entries.clone();
    let requests = requests.scan(0, move |checked, mut item| {
        let run = item.as_mut().ok().and_then(|request| request.run.take());
        let verdict = item.as_mut().ok().and_then(|request| request.health.take());
        let agreed_ms = item.as_ref().ok().and_then(|request| request.agreed_ms);
        let leader_jumps = item.as_ref().is_ok_and(|request| request.jump_pending);
        let request = item.and_then(wire::append_from).and_then(|request| {
            // All requests of a stream come from one leader: each term is checked once.
            if request.vote.leader_id.term != *checked {
                wire::check_jump(voted_term(&log)?, &request.vote)?;
                *checked = request.vote.leader_id.term;
                term.store(*checked, Ordering::Release);
            }
            let is_first = !had_entries.fetch_or(!request.entries.is_empty(), Ordering::Relaxed);
            if let Some(replica) = replica.upgrade() {
                own_copy::check_entries(&replica, &request, is_first, || voted_term(&log))?;
            }
            Ok(request)
        });
        if let Ok(request) = &request {
            eligibility.note_leader(&request.vote, request.leader_commit.as_ref(), leader_jumps);
            let commit = request.leader_commit.map_or(0, |id| id.index);
            lag.note_leader_commit(request.vote.leader_id.term, commit);
            time.told(agreed_ms);
            if let Some(verdict) = verdict {
                eligibility
                    .health
                    .note_heartbeat(request.vote.leader_id.term, &verdict);
            }
            if let Some(run) = run {
                promise.note_run(request.vote.leader_id.term, run);
            }
        }
        let request = request.map(|request| commits.gather(request, clock::now()));
        let ended = |status| tracing::debug!(%status, "a replication stream ends");
        std::future::ready(request.map_err(ended).ok())
    });
    let (log, limit) = (own_log.clone(), shared.options.election_min);
    let results = raft.stream_append(requests).map(move |result| {
        // openraft confirms a heartbeat although earlier entries are not stored. But a leader counts a member that responds as one
        // that can write: for its lease, for changes of the membership, and for retention.
        let confirms_heartbeat =
            matches!(result, Ok(Ok(_))) && !is_no_heartbeat.load(Ordering::Relaxed);
        match confirms_heartbeat && log.progress().is_blocked(log.end(), limit) {
            true => Err("this replica cannot write its log".to_owned()),
            false => result.map_err(|fatal| fatal.to_string()),
        }
    });
    responses(results, own_log, leaders_term, own_time)
}

/// Lets a follower apply several entries at once. Most requests have a new commit. Applying its entries
/// would delay the answer, for which a sender waits.
#[derive(Default)]
struct CommitBatches {
    /// The last commit that openraft was given, and when.
    passed: Option<(Option<LogId>, Instant)>,
}

impl CommitBatches {
    /// Holds the commit of a request back for up to [`DELAY`], if the request has an entry that is not committed: then a later
    /// request has a newer commit.
    fn gather(&mut self, mut request: Append, now: Instant) -> Append {
        let more_follows = request.entries.last().map(|entry| entry.log_id) > request.leader_commit;
        match self.passed {
            Some((commit, at)) if more_follows && now < at + DELAY => {
                request.leader_commit = request.leader_commit.min(commit);
            }
            _ => self.passed = Some((request.leader_commit, now)),
        }
        request
    }
}

/// The responses for the leader of a term.
///
/// After a vote in a later term, nothing is confirmed any more. openraft takes a saved vote for a sign that everything of
/// earlier terms is saved, too. But on a full disk votes are saved ahead of entries that wait for room, so this replica may
/// not have the entries that openraft confirms.
fn responses<E: Display + 'static>(
    results: impl Stream<Item = Result<AppendResult<TypeConfig>, E>> + Send + 'static,
    log: CommitLog,
    term: Arc<AtomicU64>,
    time: Arc<AgreedTime>,
) -> AppendStream {
    Box::pin(results.map(move |result| {
        let unavailable = |error: E| Status::unavailable(error.to_string());
        let response = result.map(wire::result_to).map_err(unavailable)?;
        let confirms = matches!(
            response.result,
            Some(pb::append_response::Result::Matched(_))
        );
        if confirms && voted_term(&log)? > term.load(Ordering::Acquire) {
            return Err(Status::unavailable("voted in a later term"));
        }
        Ok(pb::AppendResponse {
            clock_ms: Some(time.machine_ms()),
            ..response
        })
    }))
}

/// Makes this slave refuse the entries of `master` up to `term`. Some may still be on their way. If they arrived after the master has
/// read this log, the master would write others in their place.
///
/// # Errors
/// No set can have this term, or the core has ended.
pub async fn end_term(shared: &Shared, master: u64, term: u64) -> Result<(), Status> {
    let Some((raft, _)) = shared.core.get().filter(|(_, own)| own.from != master) else {
        return Ok(());
    };
    wire::check_bounds(term, 0)?;
    let vote = Vote::new(term + 1, master);
    wire::check_jump(voted_term(&shared.store.log)?, &vote)?;
    // The core compares logs first. Only a later term, or the promise to another leader, may make it refuse.
    let request = VoteRequest::new(vote, Some(log_id(term + 1, 0)));
    let voted = raft.vote(request).await;
    voted
        .map(drop)
        .map_err(|e| Status::unavailable(e.to_string()))
}

/// The term in which this replica voted last; 0 when it never did.
///
/// # Errors
/// The vote is damaged.
pub fn voted_term(log: &CommitLog) -> Result<u64, Status> {
    let vote = log.vote().map(|bytes| decode_vote(&bytes)).transpose();
    let vote = vote.map_err(|e| Status::internal(e.to_string()))?;
    Ok(vote.map_or(0, |vote| vote.leader_id.term))
}

#[cfg(test)]
mod tests {
    use raftmq_store::commitlog::{Drive, FlushPolicy, LogOptions};
    use raftmq_store::testing::{KvDisk, SimFs};
    use raftmq_store::{Env, Store};

    use super::*;
    use crate::environment::Environment;
    use crate::log::types::{EntryBody, LeaderId, LogEntry};
    use crate::log::vote::encode_vote;

    #[test]
    fn a_commit_is_held_back_only_for_a_moment_and_only_while_another_one_follows() {
        let (mut commits, began) = (CommitBatches::default(), Instant::now());
        let mut passed = |entry: Option<u64>, commit, at| {
            let blank = |index| LogEntry {
                log_id: log_id(1, index),
                body: EntryBody::Blank,
            };
            let request = Append {
                vote: Vote::new_committed(1, 2),
                prev_log_id: None,
                entries: entry.map(blank).into_iter().collect(),
                leader_commit: Some(log_id(1, commit)),
            };
            commits.gather(request, at).leader_commit.map(|id| id.index)
        };
        assert_eq!(passed(Some(2), 1, began), Some(1));
        assert_eq!(passed(Some(3), 2, began + DELAY / 2), Some(1));
        let later = began + DELAY;
        assert_eq!(passed(Some(4), 3, later), Some(3));
        assert_eq!(passed(Some(5), 5, later), Some(5), "no request may follow");
        assert_eq!(passed(Some(6), 5, later), Some(5));
        assert_eq!(passed(None, 6, later), Some(6), "a commit alone");
    }

    #[tokio::test]
    async fn after_a_later_vote_nothing_is_confirmed_to_an_earlier_leader() {
        let disk = Arc::new(KvDisk::default());
        let env = Env {
            fs: Arc::new(SimFs::new(1)),
            open_kv: Arc::new(move |_| disk.open()),
        };
        let mut options = LogOptions::new(1 << 20, FlushPolicy::Async);
        options.drive = Drive::Caller;
        let store = Store::open_on(&env, "/store".as_ref(), &options).expect("opens");
        let vote = |term| {
            let vote = Vote {
                leader_id: LeaderId { term, voted_for: 2 },
                committed: false,
            };
            store.log.save_vote(encode_vote(&vote), Box::new(|_| {}));
            store.log.step();
        };
        let time = Arc::new(AgreedTime::new(&Environment::real(), None));
        let answer = async |term| {
            let matched: Result<_, String> = Ok(Ok(Some(log_id(term, 9))));
            let results = futures_util::stream::iter([matched]);
            let term = Arc::new(AtomicU64::new(term));
            let mut answers = responses(results, store.log.clone(), term, time.clone());
            answers.next().await.expect("an answer")
        };
        vote(5);
        assert!(answer(5).await.is_ok());
        vote(6);
        let refused = answer(5).await.expect_err("it may not have the entry");
        assert_eq!(refused.code(), tonic::Code::Unavailable);
        assert!(answer(6).await.is_ok());
    }
}
