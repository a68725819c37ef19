//! Asks a process for the members of its sets.

use std::time::Duration;

use raftmq_proto::raft as pb;

use crate::environment::Net;
use crate::environment::peer_secret::PeerSecret;
use crate::wire::dial::dial;

/// Longest wait for the connection and the response together.
const ANSWER: Duration = Duration::from_secs(3);

/// The sets in which the process at a peer address votes. `None`: it does not answer, or its program is too old.
pub async fn memberships_at(
    addr: &str,
    peer_secret: Option<&PeerSecret>,
) -> Option<Vec<pb::SetMembership>> {
    let ask = async {
        let mut client = dial(&Net::Tcp(peer_secret.cloned()), addr, ANSWER).await?;
        client.memberships(pb::MembershipsRequest {}).await
    };
    let response = tokio::time::timeout(ANSWER, ask).await.ok()?.ok()?;
    Some(response.into_inner().sets)
}
