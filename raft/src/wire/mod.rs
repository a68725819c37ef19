//! Calls to other replicas: openraft's types as protobuf, and the metadata that names caller and target.

pub mod address_book;
pub mod compatibility;
pub mod decoders;
pub mod dial;
pub mod entries;
pub mod framing;
pub mod later_snapshot;
pub mod member_client;
pub mod network;
pub mod pace;
pub mod replication;
pub mod vote_connections;
pub mod witness;

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::Stream;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, ConflictHint};
use prost::Message;
use raftmq_proto::raft as pb;
use raftmq_store::commitlog::format::check_entry;
use raftmq_store::commitlog::tail::RawEntry;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Request, Status};

use crate::log::types::{EntryBody, LeaderId, LogEntry, LogId, TypeConfig, Vote, log_id};
use crate::wire::compatibility::Compatibility;

/// Entries in one replication request; the limit in bytes binds first.
pub const MAX_REQUEST_ENTRIES: u64 = 4096;

/// Log ids that are accepted in the hint of a conflict. openraft sends up to eight.
const MAX_HINT_IDS: usize = 64;

/// A follower's answers, in the order of the requests.
pub type AppendStream = Pin<Box<dyn Stream<Item = Result<pb::AppendResponse, Status>> + Send>>;

pub fn vote_to(vote: &Vote) -> pb::Vote {
    pb::Vote {
        term: vote.leader_id.term,
        node_id: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

pub fn vote_from(vote: Option<pb::Vote>) -> Result<Vote, Status> {
    let vote = vote.ok_or_else(|| Status::invalid_argument("no vote"))?;
    check_bounds(vote.term, 0)?;
    Ok(Vote {
        leader_id: LeaderId {
            term: vote.term,
            voted_for: vote.node_id,
        },
        committed: vote.committed,
    })
}

pub fn id_to(id: &LogId) -> pb::LogId {
    pb::LogId {
        term: id.leader_id.term,
        index: id.index,
    }
}

pub fn id_from(id: Option<pb::LogId>) -> Result<Option<LogId>, Status> {
    id.map(|id| {
        check_bounds(id.term, id.index)?;
        Ok(log_id(id.term, id.index))
    })
    .transpose()
}

/// Terms and indexes from here on are refused: after them a set would soon have no higher ones. At a million elections
/// a second a real term gets there in a hundred thousand years.
const TOO_LARGE: u64 = 1 << 62;

/// Refuses terms and indexes that no real set can have.
///
/// # Errors
/// A status that names both.
pub fn check_bounds(term: u64, index: u64) -> Result<(), Status> {
    match term.max(index) {
        0..TOO_LARGE => Ok(()),
        _ => Err(Status::invalid_argument(format!(
            "term {term}, index {index}: no set has come so far"
        ))),
    }
}

/// A set is ahead of one of its replicas by so many terms at most: a thousand elections a second for 50 days.
const MAX_JUMP: u64 = 1 << 32;

/// Refuses a vote for a term that no election can have reached since term `known`: a set that accepted it could soon
/// have no higher terms. A replica that has never voted (`known` is 0) accepts any term: its set may have begun with a
/// term made from the clock.
///
/// # Errors
/// A status that names both terms.
pub fn check_jump(known: u64, vote: &Vote) -> Result<(), Status> {
    let term = vote.leader_id.term;
    match known == 0 || term <= known.saturating_add(MAX_JUMP) {
        true => Ok(()),
        false => Err(Status::invalid_argument(format!(
            "term {term} after {known}: no set has come so far since then"
        ))),
    }
}

pub fn append_to(request: AppendEntriesRequest<TypeConfig>) -> pb::AppendRequest {
    let entries = request
        .entries
        .into_iter()
        .filter_map(|entry| match entry.body {
            EntryBody::Stored(raw, _) => Some(raw.bytes),
            // Cannot happen: replication reads complete entries from the log.
            _ => None,
        });
    pb::AppendRequest {
        vote: Some(vote_to(&request.vote)),
        previous: request.prev_log_id.as_ref().map(id_to),
        committed: request.leader_commit.as_ref().map(id_to),
        entries: entries.collect(),
        ..Default::default()
    }
}

/// Copies the entries of a request. The log keeps entries in memory for a while, and each entry keeps the buffer that
/// it is part of. A buffer of HTTP/2 may be much larger than the entry.
pub fn apart(mut request: pb::AppendRequest) -> pb::AppendRequest {
    let entries = request.entries.iter_mut();
    entries.for_each(|entry| *entry = Bytes::copy_from_slice(entry));
    request
}

/// Decodes a request and checks the checksum of every entry, without a copy.
pub fn append_from(request: pb::AppendRequest) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
    let vote = vote_from(request.vote)?;
    let previous = id_from(request.previous)?;
    if request.entries.len() > MAX_REQUEST_ENTRIES as usize {
        return Err(Status::invalid_argument(
            "more entries than one request has",
        ));
    }
    let mut entries = Vec::with_capacity(request.entries.len());
    let mut last = previous.map(|id| (id.leader_id.term, id.index));
    for bytes in request.entries {
        let damaged = |e: raftmq_store::StoreError| Status::data_loss(e.to_string());
        let header = check_entry(&bytes).map_err(damaged)?;
        // openraft and the log rely on this order, and on terms that the sender of this vote can have.
        let next = last.map_or(0, |(_, index)| index + 1);
        let since = last.map_or(0, |(term, _)| term);
        if header.index != next || !(since..=vote.leader_id.term).contains(&header.term) {
            return Err(Status::invalid_argument(format!(
                "entry {} of term {} after {last:?} from a leader of term {}",
                header.index, header.term, vote.leader_id.term
            )));
        }
        last = Some((header.term, header.index));
        entries.push(LogEntry::stored(RawEntry { header, bytes }).map_err(damaged)?);
    }
    Ok(AppendEntriesRequest {
        vote,
        prev_log_id: previous,
        entries,
        leader_commit: id_from(request.committed)?,
    })
}

/// A result of a replication stream, for the wire.
pub fn result_to(result: AppendResult<TypeConfig>) -> pb::AppendResponse {
    use pb::append_response::Result as R;
    let mut log_ids = None;
    let result = match result {
        Ok(matched) => R::Matched(pb::Matched {
            log_id: matched.as_ref().map(id_to),
        }),
        Err(AppendError::Conflict { log_id, hint }) => {
            log_ids = hint.map(|hint| hint.log_ids.iter().map(id_to).collect());
            R::Conflict(id_to(&log_id))
        }
        Err(AppendError::HigherVote(vote)) => R::Higher(vote_to(&vote)),
    };
    pb::AppendResponse {
        result: Some(result),
        clock_ms: None,
        hint: log_ids.map(|log_ids| pb::ConflictHint { log_ids }),
        health: None,
    }
}

fn hint_from(hint: pb::ConflictHint) -> Result<ConflictHint<TypeConfig>, Status> {
    let ids = hint.log_ids;
    if ids.len() > MAX_HINT_IDS || !ids.is_sorted_by(|a, b| a.index < b.index && a.term <= b.term) {
        return Err(Status::invalid_argument("a hint that describes no log"));
    }
    let checked =
        |id: pb::LogId| check_bounds(id.term, id.index).map(|()| log_id(id.term, id.index));
    Ok(ConflictHint::new(
        ids.into_iter().map(checked).collect::<Result<_, _>>()?,
    ))
}

pub fn result_from(response: pb::AppendResponse) -> Result<AppendResult<TypeConfig>, Status> {
    use pb::append_response::Result as R;
    match response.result {
        Some(R::Matched(matched)) => Ok(Ok(id_from(matched.log_id)?)),
        Some(R::Conflict(at)) => {
            check_bounds(at.term, at.index)?;
            Ok(Err(AppendError::Conflict {
                log_id: log_id(at.term, at.index),
                hint: response.hint.map(hint_from).transpose()?,
            }))
        }
        Some(R::Higher(vote)) => Ok(Err(AppendError::HigherVote(vote_from(Some(vote))?))),
        None => Err(Status::invalid_argument("an empty append response")),
    }
}

/// As [`result_from`], for the leader of a term. A follower cannot depose it with an invented term.
pub fn result_for(
    term: u64,
    response: pb::AppendResponse,
) -> Result<AppendResult<TypeConfig>, Status> {
    let result = result_from(response)?;
    if let Err(AppendError::HigherVote(vote)) = &result {
        check_jump(term, vote)?;
    }
    Ok(result)
}

/// Names the set that a call is for.
pub const SET: &str = "raftmq-set";
const CLUSTER: &str = "raftmq-cluster";
const FROM: &str = "raftmq-from";
const TO: &str = "raftmq-to";
const ABOUT: &str = "raftmq-about-bin";

/// The name of a set as it stands in metadata. It may hold any character; metadata holds ASCII only.
pub fn in_ascii(set: &str) -> String {
    set.bytes().map(|b| format!("{b:02x}")).collect()
}

/// Node id of the caller; 0 if the metadata has none.
pub fn caller(metadata: &MetadataMap) -> u64 {
    let text = metadata.get(FROM).and_then(|v| v.to_str().ok());
    text.and_then(|id| id.parse().ok()).unwrap_or(0)
}

/// The caller and the target of a call.
#[derive(Debug, Clone)]
pub struct Call {
    pub set: String,
    pub cluster_id: String,
    pub from: u64,
    pub to: u64,
    /// The log's format and the program of the caller.
    pub compatibility: Arc<Compatibility>,
}

impl Call {
    /// A request with this metadata.
    pub fn sign<T>(&self, message: T) -> Result<Request<T>, Status> {
        let mut request = Request::new(message);
        let bad = |_| Status::invalid_argument("a set name that cannot stand in metadata");
        let map = request.metadata_mut();
        map.insert(SET, in_ascii(&self.set).parse().map_err(bad)?);
        map.insert(CLUSTER, self.cluster_id.parse().map_err(bad)?);
        map.insert(FROM, self.from.into());
        map.insert(TO, self.to.into());
        self.tell(map);
        Ok(request)
    }

    /// Adds this replica's format and program to the metadata of a request or an answer.
    pub fn tell(&self, map: &mut MetadataMap) {
        let about = self.compatibility.message().encode_to_vec();
        map.insert_bin(ABOUT, MetadataValue::from_bytes(&about));
    }

    /// Format and program of the other side; [`Compatibility::default`] if the metadata has none.
    pub fn told(map: &MetadataMap) -> Compatibility {
        let bytes = map.get_bin(ABOUT).and_then(|v| v.to_bytes().ok());
        Compatibility::told(bytes.and_then(|bytes| pb::About::decode(bytes).ok()))
    }

    /// Refuses a call for another set or replica: a vote that arrives at an old address must not count.
    pub fn check(&self, metadata: &MetadataMap) -> Result<(), Status> {
        let text = |key| {
            metadata
                .get(key)
                .and_then(|v| v.to_str().ok())
                .unwrap_or_default()
        };
        if text(SET) != in_ascii(&self.set) || text(CLUSTER) != self.cluster_id {
            return Err(Status::permission_denied("another broker set"));
        }
        if text(TO) != self.to.to_string() {
            return Err(Status::permission_denied(format!(
                "this is replica {}, not {}",
                self.to,
                text(TO)
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_term_jumps_no_further_than_elections_can_bring_it() {
        let allows = |known, term| {
            let vote = pb::Vote {
                term,
                ..Default::default()
            };
            check_jump(known, &vote_from(Some(vote)).expect("a vote")).is_ok()
        };
        let by_clock = 1_800_000_000 << 20;
        assert!(allows(0, by_clock), "it has never voted");
        assert!(allows(by_clock, by_clock + MAX_JUMP));
        assert!(allows(by_clock, 3), "an older one is openraft's to refuse");
        assert!(!allows(7, by_clock) && !allows(by_clock, TOO_LARGE - 1));
    }

    #[test]
    fn a_conflict_keeps_its_hint_and_an_empty_hint_differs_from_none() {
        let conflict = |ids: Option<Vec<LogId>>| {
            Err(AppendError::Conflict {
                log_id: log_id(3, 90),
                hint: ids.map(ConflictHint::new),
            })
        };
        let sent = |ids| {
            let bytes = result_to(conflict(ids)).encode_to_vec();
            result_from(pb::AppendResponse::decode(&*bytes).expect("decodes")).ok()
        };
        for ids in [None, Some(vec![]), Some(vec![log_id(1, 5), log_id(2, 7)])] {
            assert_eq!(sent(ids.clone()), Some(conflict(ids)));
        }
        assert_eq!(sent(Some(vec![log_id(2, 7), log_id(2, 5)])), None);
        assert_eq!(sent(Some(vec![log_id(2, u64::MAX)])), None);
    }

    #[test]
    fn a_follower_with_a_forged_vote_does_not_depose_its_leader() {
        let answer = |term| {
            let higher = pb::Vote {
                term,
                ..Default::default()
            };
            let result = Some(pb::append_response::Result::Higher(higher));
            result_for(
                7,
                pb::AppendResponse {
                    result,
                    ..Default::default()
                },
            )
        };
        assert!(matches!(answer(8), Ok(Err(_))));
        assert!(answer(TOO_LARGE - 1).is_err());
    }
}
