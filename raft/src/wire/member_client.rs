//! The calls to one member, over a connection that follows the member when it moves.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use openraft::errors::{RPCError, Unreachable};
use openraft::raft::{VoteRequest, VoteResponse};
use raftmq_proto::raft as pb;
use raftmq_store::AppliedState;
use raftmq_store::commitlog::CommitLog;

use crate::agreed_time::AgreedTime;
use crate::eligibility::Eligibility;
use crate::environment::peer_secret::PeerConnector;
use crate::environment::{Net, PeerChannel, PeerClient, clock};
use crate::lease::Lease;
use crate::log::snapshot::{self, Snapshot};
use crate::log::types::{LogId, TypeConfig, Vote, encode_stored};
use crate::options::{Node, WitnessNode};
use crate::wire::address_book::AddressBook;
use crate::wire::compatibility::{Compatibility, UnsupportedPeers};
use crate::wire::dial::{MAX_MESSAGE, ask_status, endpoint};
use crate::wire::entries::Connection;
use crate::wire::later_snapshot::{JustifiedSnapshot, LaterSnapshots};
use crate::wire::pace::Pacing;
use crate::wire::vote_connections::VoteConnections;
use crate::wire::witness::{WitnessClient, WitnessLink};
use crate::wire::{self, AppendStream, Call};

/// Longest wait for a member to say where its log ends.
const STATUS_WAIT: Duration = Duration::from_secs(2);

/// What the clients of all members share.
#[derive(Clone)]
pub struct Network {
    /// The connections to the other replicas.
    pub net: Net,
    /// Set, cluster and own node id. The target is added for each client.
    pub call: Call,
    /// Longest wait for a TCP connection, without the look-up before it and the handshake after it.
    pub tcp_timeout: Duration,
    /// Connections that outlive the client of a vote.
    pub votes: Arc<VoteConnections>,
    /// Addresses of the other members.
    pub book: Arc<AddressBook>,
    /// The own log.
    pub log: CommitLog,
    /// Decides when a follower gets its next request.
    pub pacing: Pacing,
    /// The applied state, for the set's version.
    pub state: Arc<AppliedState>,
    /// Own name, for errors about a peer that does not fit.
    pub name: String,
    /// Notes when a follower acknowledged a request.
    pub lease: Arc<Lease>,
    /// Has the pending jump of queue offsets, which travels with votes and requests.
    pub eligibility: Arc<Eligibility>,
    /// Heartbeats name it, so that followers can learn of its end (`environment/locks.rs`). It is empty if the lock has no name.
    pub own_run: pb::Run,
    /// Shared with the peer port.
    pub unsupported_peers: Arc<UnsupportedPeers>,
    /// For followers that cannot get the log from its start.
    pub later_snapshots: Arc<LaterSnapshots>,
    /// Notes the clocks of the other members.
    pub time: Arc<AgreedTime>,
    /// For the member that is a witness.
    pub witness: Arc<WitnessLink>,
}

/// The client for one member.
pub struct MemberClient {
    /// What the clients of all members share.
    pub(super) network: Network,
    /// For this member.
    pub(super) call: Call,
    pub(super) target: u64,
    /// The target's name.
    target_name: String,
    /// What the log said last about a target that does not fit.
    refused: Option<String>,
    /// The present connection, and its address.
    client: Option<(String, PeerClient)>,
    /// This client sends heartbeats: each has a stream of its own, over one gRPC connection.
    pub(super) heartbeats: bool,
    pub(super) is_standby: bool,
    /// Present if the target is a witness. It then handles all of openraft's calls.
    pub(super) witness: Option<WitnessClient>,
}

pub(super) type Error = RPCError<TypeConfig>;

pub(super) fn unreachable(status: &tonic::Status) -> Error {
    RPCError::Unreachable(Unreachable::new(status))
}

impl MemberClient {
    /// For the member `target`. It connects with the first call.
    pub(super) fn new(network: &Network, target: u64, node: &Node) -> Self {
        network.book.note(target, &node.peer_addr);
        Self {
            call: Call {
                to: target,
                ..network.call.clone()
            },
            target,
            target_name: node.name.clone(),
            refused: None,
            client: None,
            heartbeats: false,
            is_standby: node.standby,
            witness: WitnessNode::of(target, node).map(|node| WitnessClient {
                link: network.witness.clone(),
                call: network.call.clone(),
                node,
                eligibility: network.eligibility.clone(),
                lease: network.lease.clone(),
                pacing: network.pacing.clone(),
                time: network.time.clone(),
                acknowledged: None,
            }),
            network: network.clone(),
        }
    }

    fn addr(&self) -> Result<String, tonic::Status> {
        let addr = self.network.book.get(self.target);
        addr.ok_or_else(|| tonic::Status::unavailable("no address"))
    }

    fn connected(&mut self) -> Result<PeerClient, tonic::Status> {
        let addr = self.addr()?;
        match &self.client {
            Some((known, client)) if *known == addr => Ok(client.clone()),
            _ => {
                let link = match &self.network.net {
                    Net::Tcp(peer_secret) => {
                        let endpoint = endpoint(&addr)
                            .map_err(|e| tonic::Status::unavailable(format!("{addr}: {e}")))?;
                        let connector = PeerConnector::new(
                            peer_secret.as_ref(),
                            &addr,
                            self.network.tcp_timeout,
                        );
                        PeerChannel::Tcp(endpoint.connect_with_connector_lazy(connector))
                    }
                    Net::Simulated(wire) => PeerChannel::Simulated {
                        wire: wire.clone(),
                        to: addr.clone(),
                        patience: None,
                    },
                };
                let client = PeerClient::new(link)
                    .max_decoding_message_size(MAX_MESSAGE)
                    .max_encoding_message_size(MAX_MESSAGE);
                self.client = Some((addr, client.clone()));
                Ok(client)
            }
        }
    }

    /// Checks, with its answer, whether the target may get entries. Logs it when it may not.
    pub(super) fn fits(
        &mut self,
        answer: Result<&Compatibility, &tonic::Status>,
    ) -> Result<(), tonic::Status> {
        let why = match answer {
            Ok(about) => {
                let (network, name) = (&self.network, self.target_name.as_str());
                network.unsupported_peers.check(self.target, name, about);
                let own = &self.call.compatibility;
                own.conflict(&network.name, (name, about), network.state.set_version())
            }
            Err(status) if status.code() == tonic::Code::FailedPrecondition => {
                Some(status.message().to_owned())
            }
            Err(_) => return Ok(()),
        };
        if why.is_some() && why != self.refused {
            tracing::error!(
                to = self.target_name,
                why,
                "nothing is sent to a replica that does not fit"
            );
        }
        self.refused.clone_from(&why);
        match why {
            None => Ok(()),
            Some(why) => Err(tonic::Status::failed_precondition(why)),
        }
    }

    /// Opens a stream of entries. Returns the target's format and program, and its answers.
    pub(super) async fn open(
        &mut self,
        requests: impl Stream<Item = pb::AppendRequest> + Send + 'static,
    ) -> Result<(Compatibility, AppendStream), tonic::Status> {
        if !self.heartbeats {
            let (net, tcp_timeout) = (&self.network.net, self.network.tcp_timeout);
            let connection = Connection::open(net, &self.addr()?, &self.call, tcp_timeout).await?;
            let about = connection.about.clone();
            return Ok((about, Box::pin(connection.exchange(requests))));
        }
        let opened = self.connected()?.append(self.call.sign(requests)?).await?;
        let about = Call::told(opened.metadata());
        Ok((about, Box::pin(opened.into_inner())))
    }

    /// The client for a vote or a transfer of leadership.
    pub(super) async fn vote_client(&mut self) -> Result<PeerClient, Error> {
        let Net::Tcp(peer_secret) = &self.network.net else {
            return self.connected().map_err(|s| unreachable(&s));
        };
        let addr = self.addr().map_err(|s| unreachable(&s))?;
        let votes = &self.network.votes;
        let channel = votes.get(peer_secret.as_ref(), &addr).await;
        let client = PeerClient::new(PeerChannel::Tcp(channel.map_err(|s| unreachable(&s))?));
        self.client = Some((addr, client.clone()));
        Ok(client)
    }

    /// Sends a snapshot, once no delayed or half message is left before it. Returns the vote in the answer.
    pub(super) async fn send_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
    ) -> Result<Vote, tonic::Status> {
        self.network.later_snapshots.until_complete(&snapshot).await;
        let meta = snapshot.meta;
        let membership_at = *meta.last_membership.log_id();
        let membership =
            membership_at.map(|id| encode_stored(id, meta.last_membership.membership(), None));
        let head = pb::SnapshotChunk {
            vote: Some(wire::vote_to(&vote)),
            last: meta.last_log_id.as_ref().map(wire::id_to),
            membership_at: membership_at.as_ref().map(wire::id_to),
            membership: membership.unwrap_or_default().into(),
            data: bytes::Bytes::new(),
            trim_to: self.network.state.trim_to(),
        };
        let chunks = snapshot::chunks(snapshot.snapshot).map(|data| pb::SnapshotChunk {
            data,
            ..Default::default()
        });
        let stream = futures_util::stream::iter([head]).chain(chunks);
        let request = self.call.sign(stream)?;
        let response = self.connected()?.install_snapshot(request).await?;
        let answered = wire::vote_from(response.into_inner().vote)?;
        wire::check_jump(vote.leader_id.term, &answered)?;
        Ok(answered)
    }

    /// For a target that needs the entry `next`, which may be damaged here. If no member has the entry, the target gets
    /// a snapshot behind the damage. Returns the last entry of that snapshot, or a later vote of the target. `None`:
    /// the entry is good, or another replica may still send it.
    pub(super) async fn beyond_damage(
        &mut self,
        vote: Vote,
        next: u64,
    ) -> Option<Result<LogId, Vote>> {
        if self.heartbeats || !self.network.later_snapshots.unreadable.contains(next) {
            return None;
        }
        let snapshot = self.network.later_snapshots.beyond_damage(next).await?;
        let last = snapshot.last()?;
        tracing::error!(
            to = self.target_name,
            from_entry = next,
            to_entry = last.index,
            "no member has these entries undamaged: the follower gets a later snapshot, without their messages and all before"
        );
        self.send_later_snapshot(vote, snapshot).await
    }

    /// For a target that lacks uploaded entries. If its log is empty or cannot be continued, it gets a snapshot
    /// behind the part of the log that the tiered store has. Returns as [`Self::beyond_damage`].
    pub(super) async fn beyond_uploads(&mut self, vote: Vote) -> Option<Result<LogId, Vote>> {
        let (net, addr) = (&self.network.net, self.addr().ok()?);
        let status = ask_status(net, &addr, self.target, &self.call, STATUS_WAIT).await;
        // A snapshot replaces the target's log. A log that can be continued is a further copy, and stays.
        let purged = self.network.log.bounds().0.map(|id| id.index);
        let last = status.ok()?.last.map(|id| id.index);
        if last.is_some() && last >= purged {
            return None;
        }
        let snapshot = self.network.later_snapshots.beyond_uploads().await?;
        tracing::info!(
            to = self.target_name,
            after_entry = snapshot.last()?.index,
            "the follower begins at a later snapshot: the tiered store has the messages before it"
        );
        self.send_later_snapshot(vote, snapshot).await
    }

    async fn send_later_snapshot(
        &mut self,
        vote: Vote,
        snapshot: JustifiedSnapshot,
    ) -> Option<Result<LogId, Vote>> {
        let last = snapshot.last()?;
        let (later, target) = (self.network.later_snapshots.clone(), self.target);
        let sent = tokio::select! {
            biased;
            // openraft does not cancel the stream that this is part of.
            () = later.until_not_replicated(vote.leader_id.term, target) => return None,
            sent = self.send_snapshot(vote, snapshot.into_snapshot()) => sent,
        };
        match sent {
            Ok(answered) if answered > vote => Some(Err(answered)),
            Ok(_) => Some(Ok(last)),
            Err(status) => {
                tracing::warn!(%status, to = self.target_name, "the follower did not get the later snapshot");
                None
            }
        }
    }

    pub(super) async fn ask(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        pre_vote: bool,
        ttl: Duration,
    ) -> Result<VoteResponse<TypeConfig>, Error> {
        let request = pb::VoteRequest {
            vote: Some(wire::vote_to(&rpc.vote)),
            last: rpc.last_log_id.as_ref().map(wire::id_to),
            leadership_transfer: rpc.leadership_transfer_from.is_some(),
            pre_vote,
        };
        if let Some(witness) = &self.witness {
            let response = witness.request_vote(request, ttl).await;
            return response.map_err(|s| unreachable(&s));
        }
        let mut request = self.call.sign(request).map_err(|s| unreachable(&s))?;
        request.set_timeout(ttl);
        let sent = clock::now();
        let response = self
            .vote_client()
            .await?
            .request_vote(request)
            .await
            .map_err(|s| unreachable(&s))?
            .into_inner();
        self.network
            .time
            .heard(self.target, response.clock_ms, sent);
        let vote = wire::vote_from(response.vote).map_err(|s| unreachable(&s))?;
        wire::check_jump(rpc.vote.leader_id.term, &vote).map_err(|s| unreachable(&s))?;
        let last_log_id = wire::id_from(response.last).map_err(|s| unreachable(&s))?;
        // A vote that comes after the lease has begun was not needed.
        if response.granted && response.jump_pending && !pre_vote && !self.network.lease.is_valid()
        {
            self.network.eligibility.require_jump();
        }
        Ok(VoteResponse {
            vote,
            vote_granted: response.granted,
            last_log_id,
        })
    }
}
