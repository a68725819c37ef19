//! A replica's calls to the witness of its set.
//!
//! To openraft the witness is a voter like the others. Votes and heartbeats reach it, so the lease rests on its real promise. Entries
//! do not: openraft's requests with entries are never even read, and the responses are made here, from
//! [`SingleCopy`](crate::log::single_copy).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::{Stream, StreamExt};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, VoteResponse};
use parking_lot::Mutex;
use raftmq_proto::raft as pb;
use raftmq_proto::raft::witness_client;
use raftmq_proto::raft::witness_records_client::WitnessRecordsClient;
use raftmq_remoting::survey::WitnessRecord;
use tonic::{Code, Response, Status};

use crate::agreed_time::AgreedTime;
use crate::eligibility::Eligibility;
use crate::environment::peer_secret::PeerConnector;
use crate::environment::{Net, PeerChannel, clock};
use crate::lease::Lease;
use crate::log::single_copy::SingleCopy;
use crate::log::types::{LogId, TypeConfig, log_id};
use crate::options::{ReplicaOptions, WitnessNode};
use crate::wire::dial::endpoint;
use crate::wire::pace::Pacing;
use crate::wire::{self, Call};

/// Longest wait for a response, except to a vote.
const RESPONSE: Duration = Duration::from_secs(1);
/// The same for a status, as for that of a replica.
const STATUS_RESPONSE: Duration = Duration::from_millis(500);
/// The same for a survey.
const SURVEY_RESPONSE: Duration = Duration::from_secs(3);
/// Time between two acknowledgements of committed entries. openraft purges no entry that a member has not acknowledged.
const ACKNOWLEDGE_COMMITTED: Duration = Duration::from_millis(200);
/// The same after an acknowledgement that has had no effect yet. openraft ignores the response to a stream that only carries a commit.
const ACKNOWLEDGE_AGAIN: Duration = Duration::from_millis(10);
/// An address may lead to several witnesses, one for each connection. A search among them opens at most so many connections.
const MAX_CONNECTIONS: usize = 16;
/// A search for all witnesses at an address ends after so many consecutive failures.
const MAX_FAILURES: usize = 3;

type Stub = witness_client::WitnessClient<PeerChannel>;

/// The connection of one replica to its witness.
pub struct WitnessLink {
    /// Decides the acknowledgements in the name of the witness.
    pub single_copy: Arc<SingleCopy>,
    /// The follower that has last announced its stop to this leader, and the time of that.
    pub announced_stop: Mutex<Option<(u64, Instant)>>,
    has_shared_address: AtomicBool,
    net: Net,
    tcp_timeout: Duration,
    /// The witness has no settings of its own: it promises what this leader's followers would.
    promise: Duration,
    /// The connection, and its address.
    connection: Mutex<Option<(String, Stub)>>,
}

/// A connection to one of the witnesses at an address.
pub struct FoundWitness(Stub);

impl FoundWitness {
    /// # Errors
    /// The witness does not respond, or refuses.
    pub async fn identify(
        mut self,
        request: pb::IdentifyRequest,
    ) -> Result<pb::IdentifyResponse, Status> {
        within(RESPONSE, self.0.identify(request)).await
    }
}

fn is_from_another_witness<T>(response: &Result<T, Status>) -> bool {
    matches!(response, Err(status) if status.code() == Code::PermissionDenied)
}

/// Repeats a call while it reaches another witness than its target. That one has changed nothing.
async fn until_at_target<T, F>(call: impl Fn() -> F) -> Result<T, Status>
where
    F: Future<Output = Result<T, Status>>,
{
    for _ in 1..MAX_CONNECTIONS {
        let response = call().await;
        if !is_from_another_witness(&response) {
            return response;
        }
    }
    call().await
}

fn target(call: &Call, witness: &WitnessNode) -> pb::WitnessTarget {
    pb::WitnessTarget {
        set: call.set.clone(),
        cluster_id: call.cluster_id.clone(),
        incarnation: witness.incarnation.clone(),
    }
}

async fn within<T>(
    time: Duration,
    response: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, Status> {
    let response = tokio::time::timeout(time, response).await;
    let late = |_| Err(Status::deadline_exceeded("no response in time"));
    response.unwrap_or_else(late).map(Response::into_inner)
}

impl WitnessLink {
    pub fn new(net: Net, options: &ReplicaOptions) -> Self {
        Self {
            tcp_timeout: options.election_min,
            promise: options.election_max,
            ..Self::for_reading(net)
        }
    }

    /// A link that only reads records.
    pub fn for_reading(net: Net) -> Self {
        Self {
            single_copy: Arc::default(),
            announced_stop: Mutex::default(),
            has_shared_address: AtomicBool::default(),
            net,
            tcp_timeout: RESPONSE,
            promise: Duration::ZERO,
            connection: Mutex::default(),
        }
    }

    /// A client that connects with its first call, and again after a failure.
    fn connect(&self, addr: &str) -> Result<Stub, Status> {
        self.channel(addr).map(Stub::new)
    }

    fn channel(&self, addr: &str) -> Result<PeerChannel, Status> {
        Ok(match &self.net {
            Net::Tcp(secret) => {
                let unusable = |e| Status::unavailable(format!("{addr}: {e}"));
                let connector = PeerConnector::new(secret.as_ref(), addr, self.tcp_timeout);
                let endpoint = endpoint(addr).map_err(unusable)?;
                PeerChannel::Tcp(endpoint.connect_with_connector_lazy(connector))
            }
            Net::Simulated(wire) => PeerChannel::Simulated {
                wire: wire.clone(),
                to: addr.to_owned(),
                patience: None,
            },
        })
    }

    /// Makes the witness at `addr` delete a record.
    ///
    /// # Errors
    /// The witness does not respond, or is another one.
    pub async fn release(&self, addr: &str, target: pb::WitnessTarget) -> Result<(), Status> {
        let release = || async {
            let mut client = WitnessRecordsClient::new(self.channel(addr)?);
            client.release(target.clone()).await
        };
        within(SURVEY_RESPONSE, until_at_target(release))
            .await
            .map(drop)
    }

    /// Drops a connection that leads to another witness, so that the next call opens a new one.
    fn check_target<T>(&self, response: Result<T, Status>) -> Result<T, Status> {
        if is_from_another_witness(&response) {
            self.connection.lock().take();
        }
        response
    }

    /// Connects to the witnesses at an address, and returns them by their incarnations.
    ///
    /// # Errors
    /// None responds.
    pub async fn find_all(&self, addr: &str) -> Result<BTreeMap<String, FoundWitness>, Status> {
        let (mut found, mut failures) = (BTreeMap::new(), 0);
        for _ in 0..MAX_CONNECTIONS {
            let mut stub = self.connect(addr)?;
            match within(RESPONSE, stub.identify(pb::IdentifyRequest::default())).await {
                Ok(response) => {
                    found.insert(response.incarnation, FoundWitness(stub));
                    failures = 0;
                }
                Err(_) if failures + 1 < MAX_FAILURES => failures += 1,
                Err(status) if found.is_empty() => return Err(status),
                Err(_) => break,
            }
        }
        Ok(found)
    }

    /// Whether other witnesses have responded at the address of the set's witness.
    pub fn has_shared_address(&self) -> bool {
        self.has_shared_address.load(Ordering::Relaxed)
    }

    pub fn set_has_shared_address(&self, has: bool) {
        self.has_shared_address.store(has, Ordering::Relaxed);
    }

    async fn read(
        &self,
        witness: &WitnessNode,
        target: pb::WitnessTarget,
        time: Duration,
    ) -> Result<pb::WitnessResponse, Status> {
        let read =
            || async { self.check_target(self.stub(witness)?.read_record(target.clone()).await) };
        within(time, until_at_target(read)).await
    }

    fn stub(&self, witness: &WitnessNode) -> Result<Stub, Status> {
        let mut connection = self.connection.lock();
        match &*connection {
            Some((addr, stub)) if *addr == witness.addr => Ok(stub.clone()),
            _ => {
                let stub = self.connect(&witness.addr)?;
                *connection = Some((witness.addr.clone(), stub.clone()));
                Ok(stub)
            }
        }
    }

    /// Asks which witness runs at an address.
    ///
    /// # Errors
    /// None responds.
    pub async fn identify(
        &self,
        addr: &str,
        request: pb::IdentifyRequest,
    ) -> Result<pb::IdentifyResponse, Status> {
        within(RESPONSE, self.connect(addr)?.identify(request)).await
    }

    /// Reads the set's record.
    ///
    /// # Errors
    /// The witness does not respond, or another one does.
    pub async fn read_record(
        &self,
        call: &Call,
        witness: &WitnessNode,
    ) -> Result<pb::WitnessResponse, Status> {
        self.read(witness, target(call, witness), STATUS_RESPONSE)
            .await
    }

    /// Reads the record of the set with this name and id for a survey, whose verdict may be worth a longer wait.
    pub async fn survey(
        &self,
        (set, cluster_id): (&str, &str),
        node: &WitnessNode,
    ) -> WitnessRecord {
        let target = pb::WitnessTarget {
            set: set.to_owned(),
            cluster_id: cluster_id.to_owned(),
            incarnation: node.incarnation.clone(),
        };
        let (response, why) = match self.read(node, target, SURVEY_RESPONSE).await {
            Ok(response) => (Some(response), String::new()),
            Err(status) => (None, status.message().to_owned()),
        };
        WitnessRecord {
            place: node.addr.clone(),
            responds: response.is_some(),
            why,
            has_leader: response.as_ref().is_some_and(|r| r.has_leader),
            sync_state_set: (response.and_then(|r| r.sync_state_set))
                .map_or_else(Vec::new, |set| set.replicas),
        }
    }

    /// Sends a heartbeat of this leader, with a new sync state set if there is one.
    ///
    /// # Errors
    /// As [`Self::read_record`]. The witness may have recorded the set all the same.
    pub async fn heartbeat(
        &self,
        (call, witness): (&Call, &WitnessNode),
        term: u64,
        committed: Option<LogId>,
        sync_state_set: Option<pb::SyncStateSet>,
    ) -> Result<pb::WitnessResponse, Status> {
        let request = pb::WitnessHeartbeat {
            target: Some(target(call, witness)),
            vote: Some(pb::Vote {
                term,
                node_id: call.from,
                committed: true,
            }),
            committed: committed.as_ref().map(wire::id_to),
            promise_ms: self.promise.as_millis() as u64,
            sync_state_set,
        };
        self.check_target(within(RESPONSE, self.stub(witness)?.heartbeat(request)).await)
    }
}

/// openraft's calls to a witness, for one election or one term of leadership.
pub struct WitnessClient {
    pub(super) link: Arc<WitnessLink>,
    pub(super) call: Call,
    pub(super) node: WitnessNode,
    pub(super) eligibility: Arc<Eligibility>,
    pub(super) lease: Arc<Lease>,
    pub(super) pacing: Pacing,
    pub(super) time: Arc<AgreedTime>,
    /// The last entry that this client has acknowledged.
    pub(super) acknowledged: Option<LogId>,
}

impl WitnessClient {
    /// Asks for a vote or a pre-vote.
    ///
    /// # Errors
    /// The witness does not respond within `time`, or another one does.
    pub async fn request_vote(
        &self,
        request: pb::VoteRequest,
        time: Duration,
    ) -> Result<VoteResponse<TypeConfig>, Status> {
        let sent = clock::now();
        let term = request.vote.map_or(0, |vote| vote.term);
        let request = pb::WitnessVoteRequest {
            target: Some(target(&self.call, &self.node)),
            request: Some(request),
            jump_pending: self.eligibility.jump.is_pending(),
        };
        let ask = || async {
            let mut stub = self.link.stub(&self.node)?;
            self.link
                .check_target(stub.request_vote(request.clone()).await)
        };
        let response = within(time, until_at_target(ask)).await?;
        (self.time).heard(self.node.node_id, Some(response.clock_ms), sent);
        let vote = wire::vote_from(response.vote)?;
        wire::check_jump(term, &vote)?;
        Ok(VoteResponse {
            vote,
            vote_granted: response.accepted,
            last_log_id: None,
        })
    }

    /// The only response of a stream of heartbeats or of entries. openraft then opens the next stream, and only so does it learn
    /// that its search for the common entry is over.
    pub async fn respond(
        &mut self,
        mut requests: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
        are_heartbeats: bool,
    ) -> Option<Result<AppendResult<TypeConfig>, Status>> {
        if !are_heartbeats {
            return Some(Ok(Ok(Some(self.next_acknowledgement().await?))));
        }
        Some(self.heartbeat(requests.next().await?).await)
    }

    async fn heartbeat(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, Status> {
        let id = self.node.node_id;
        let (term, sent) = (request.vote.leader_id.term, clock::now());
        let to = (&self.call, &self.node);
        let response = self.link.heartbeat(to, term, request.leader_commit, None);
        let response = response.await?;
        self.time.heard(id, Some(response.clock_ms), sent);
        if !response.accepted {
            let vote = wire::vote_from(response.vote)?;
            wire::check_jump(term, &vote)?;
            return Ok(Err(AppendError::HigherVote(vote)));
        }
        self.lease.note_answer(term, id, sent, None);
        Ok(Ok(request.prev_log_id))
    }

    /// `None`: there is nothing to acknowledge yet. The stream has to end all the same, because openraft never drops it.
    async fn next_acknowledgement(&mut self) -> Option<LogId> {
        let (single_copy, pacing) = (&self.link.single_copy, &self.pacing);
        let mut changes = single_copy.changes();
        let applied = || {
            pacing
                .applied
                .applied()
                .map(|mark| log_id(mark.term, mark.index))
        };
        loop {
            let durable = pacing.log.progress().durable.load(Ordering::Acquire);
            let entry = single_copy.acknowledge(self.node.node_id, durable);
            if let Some(entry) = entry.filter(|entry| Some(*entry) > self.acknowledged) {
                return Some(*self.acknowledged.insert(entry));
            }
            let pause = match self.acknowledged > applied() {
                true => ACKNOWLEDGE_AGAIN,
                false => ACKNOWLEDGE_COMMITTED,
            };
            let changed = tokio::time::timeout(pause, changes.changed());
            if changed.await.is_ok() {
                continue;
            }
            // These entries are committed already, so their acknowledgement commits nothing.
            self.acknowledged = self.acknowledged.max(applied());
            return self.acknowledged;
        }
    }
}
