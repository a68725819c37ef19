//! Decoders for messages of peers and for files of this crate, for tests with random bytes. Each returns whether the
//! bytes can be decoded.

use openraft::raft::AppendEntriesRequest;
use prost::Message;
use raftmq_proto::raft as pb;

use crate::identity::Identity;
use crate::log::types::{TypeConfig, decode_membership, decode_stored};
use crate::log::vote::decode_vote;
use crate::wire;
use crate::wire::compatibility::Compatibility;

/// Entries from a leader.
///
/// # Panics
/// The accepted message differs after it is encoded again.
pub fn append_request(bytes: &[u8]) -> bool {
    let Ok(mut request) = pb::AppendRequest::decode(bytes) else {
        return false;
    };
    // openraft does not get these fields.
    (request.agreed_ms, request.run, request.health) = (None, None, None);
    request.jump_pending = false;
    let taken: Result<AppendEntriesRequest<TypeConfig>, _> = wire::append_from(request.clone());
    taken.is_ok_and(|taken| {
        assert_eq!(wire::append_to(taken), request);
        true
    })
}

/// A follower's answer.
///
/// # Panics
/// As [`append_request`].
pub fn append_response(bytes: &[u8]) -> bool {
    let Ok(mut response) = pb::AppendResponse::decode(bytes) else {
        return false;
    };
    (response.clock_ms, response.health) = (None, None);
    if !matches!(
        response.result,
        Some(pb::append_response::Result::Conflict(_))
    ) {
        response.hint = None;
    }
    wire::result_from(response.clone()).is_ok_and(|result| {
        assert_eq!(wire::result_to(result), response);
        true
    })
}

/// The log's format and the program of a peer.
pub fn about(bytes: &[u8]) -> bool {
    pb::About::decode(bytes)
        .is_ok_and(|about| Compatibility::told(Some(about)) != Compatibility::default())
}

/// A membership in the log or in the metadata.
pub fn membership(bytes: &[u8]) -> bool {
    decode_membership(bytes).is_ok() | decode_stored(bytes).is_ok()
}

/// The vote on disk.
pub fn vote(bytes: &[u8]) -> bool {
    decode_vote(bytes).is_ok()
}

/// The file `identity`.
pub fn identity(bytes: &[u8]) -> bool {
    serde_json::from_slice::<Identity>(bytes).is_ok()
}
