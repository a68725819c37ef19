//! Calls of tools to a peer port: they list the sets there, and copy a running replica.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raftmq_proto::raft as pb;
use raftmq_store::commitlog::format::check_entry;
use raftmq_store::commitlog::tail::RawEntry;
use raftmq_store::version::NEWEST;
use tonic::{Code, Request, Status, Streaming};

use crate::environment::peer_secret::PeerSecret;
use crate::environment::{Net, PeerClient};
use crate::wire::compatibility::Compatibility;
use crate::wire::dial::{dial, may_lack_secret};
use crate::wire::{Call, SET, in_ascii};

/// Longest wait for an answer.
const ANSWER: Duration = Duration::from_secs(30);
/// Bytes of log asked for at once.
const PIECE: u32 = 4 * 1024 * 1024;

/// Why a call has failed, for the operator.
fn explain(addr: &str, peer_secret: Option<&PeerSecret>, status: &Status) -> String {
    match status.code() {
        Code::Unavailable => format!(
            "{}; is this the peer port (as in raftPeers, else listenPort + 1), and is --peer-secret-file its set's?",
            status.message()
        ),
        _ if peer_secret.is_none() && may_lack_secret(status) => format!(
            "{addr} breaks off the connection: if the set has a secret, give --peer-secret-file"
        ),
        _ => format!("{addr}: {}", status.message()),
    }
}

/// The sets of the process at a peer address.
///
/// # Errors
/// A sentence for the operator.
pub async fn list_sets(
    addr: &str,
    peer_secret: Option<&PeerSecret>,
    ask_name_servers: bool,
) -> Result<pb::SetList, String> {
    let failed = |status| explain(addr, peer_secret, &status);
    let client = dial(&Net::Tcp(peer_secret.cloned()), addr, ANSWER).await;
    let mut client = client.map_err(failed)?;
    let request = pb::ListSetsRequest { ask_name_servers };
    let list = client.list_sets(request).await.map_err(failed)?;
    Ok(list.into_inner())
}

/// A running replica that a tool copies.
pub struct Source {
    client: PeerClient,
    call: Call,
    /// Name of the set.
    pub set: String,
    /// Its random id.
    pub cluster_id: String,
    /// Name of the replica.
    pub name: String,
    /// `mappedFileSizeCommitLog`, bytes.
    pub segment_size: u64,
    /// The start of its log, byte position.
    pub start: u64,
    /// Other members may have the log from this position on. `None`: there are none.
    pub set_start: Option<u64>,
    /// The bucket to which the set is attached.
    pub tiered_store_url: Option<String>,
    /// The end of the entries that were applied at the start of the copy, byte position.
    pub applied: u64,
    /// Bytes of the snapshot at the log's start; 0 when the log begins at 0.
    pub snapshot_len: u64,
    /// After [`Self::connect_caught_up`]: whether `applied` covers all that the set had committed, or else why not.
    pub caught_up: Result<(), String>,
    snapshot: Streaming<pb::BaseChunk>,
}

impl Source {
    /// Connects to a peer port, and asks for the identity of the replica of `set`. `None`: of the first set there.
    ///
    /// # Errors
    /// A sentence for the operator.
    pub async fn connect(
        addr: &str,
        peer_secret: Option<&PeerSecret>,
        set: Option<&str>,
    ) -> Result<Self, String> {
        Self::connect_with(addr, peer_secret, set, false).await
    }

    /// As [`Self::connect`], but the replica first takes some seconds at most to catch up with its leader.
    ///
    /// # Errors
    /// A sentence for the operator.
    pub async fn connect_caught_up(
        addr: &str,
        peer_secret: Option<&PeerSecret>,
        set: Option<&str>,
    ) -> Result<Self, String> {
        Self::connect_with(addr, peer_secret, set, true).await
    }

    async fn connect_with(
        addr: &str,
        peer_secret: Option<&PeerSecret>,
        set: Option<&str>,
        catch_up: bool,
    ) -> Result<Self, String> {
        let failed = |status| explain(addr, peer_secret, &status);
        let mut client = dial(&Net::Tcp(peer_secret.cloned()), addr, ANSWER)
            .await
            .map_err(failed)?;
        let mut request = Request::new(pb::ReadBaseRequest {
            catch_up,
            ..Default::default()
        });
        if let Some(set) = set {
            let name = in_ascii(set).parse().map_err(|e| format!("{set}: {e}"))?;
            request.metadata_mut().insert(SET, name);
        }
        let answer = client.read_base(request).await;
        let mut snapshot = answer.map_err(failed)?.into_inner();
        let head = snapshot.message().await.map_err(failed)?;
        let head = head.and_then(|chunk| chunk.head);
        let head = head.ok_or_else(|| format!("{addr}: an answer that makes no sense"))?;
        let about = Compatibility::told(head.about);
        Ok(Self {
            client,
            call: Call {
                set: head.set.clone(),
                cluster_id: head.cluster_id.clone(),
                from: 0,
                to: head.node_id,
                compatibility: Arc::new(Compatibility::own(about.segment_size, NEWEST)),
            },
            set: head.set,
            cluster_id: head.cluster_id,
            name: head.name,
            segment_size: about.segment_size,
            start: head.start,
            set_start: head.set_start,
            tiered_store_url: head.tiered_store_url,
            applied: head.applied,
            snapshot_len: head.snapshot_len,
            caught_up: match head.not_caught_up {
                Some(why) if why.is_empty() => Ok(()),
                why => Err(why.unwrap_or_else(|| "it has not compared its log".to_owned())),
            },
            snapshot,
        })
    }

    /// The next bytes of the snapshot; `None` at its end.
    ///
    /// # Errors
    /// A sentence for the operator.
    pub async fn snapshot(&mut self) -> Result<Option<Bytes>, String> {
        let chunk = self.snapshot.message().await;
        let chunk = chunk.map_err(|status| status.message().to_owned())?;
        Ok(chunk.map(|chunk| chunk.data))
    }

    /// Committed entries from a position on. An entry has to begin there.
    ///
    /// # Errors
    /// A sentence for the operator.
    pub async fn entries(&mut self, position: u64) -> Result<Vec<RawEntry>, String> {
        let request = pb::ReadLogRequest {
            position,
            max_bytes: PIECE,
        };
        let said = |status: Status| status.message().to_owned();
        let request = self.call.sign(request).map_err(said)?;
        let answer = self.client.read_log(request).await.map_err(said)?;
        let entries = answer.into_inner().entries.into_iter().map(|bytes| {
            let header = check_entry(&bytes).map_err(|e| e.to_string())?;
            Ok(RawEntry { header, bytes })
        });
        entries.collect()
    }
}
