//! The peer port: answers to the other replicas. It is open from the start, so that a set can be founded. Raft calls
//! are refused until this directory belongs to a set.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Weak};

use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, TryStreamExt};
use openraft::raft::{TransferLeaderRequest, VoteRequest};
use parking_lot::Mutex;
use raftmq_proto::raft as pb;
use raftmq_proto::raft::peer_server::Peer;
use raftmq_store::StoreError;
use raftmq_store::io_error::is_damage;
use tokio::sync::{Semaphore, oneshot};
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Response, Status, Streaming};

use crate::environment::locks::Locks;
use crate::environment::{blocking, clock, load};
use crate::log::Raft;
use crate::log::types::TypeConfig;
use crate::members::admission;
use crate::members::campaign;
use crate::members::founding::introduction;
use crate::members::status::own_status;
use crate::service::replication::{end_term, replicate, voted_term};
use crate::service::{base_snapshot, founding, install_snapshot, queue_part};
use crate::shared::Shared;
use crate::wire::compatibility::Compatibility;
use crate::wire::{self, AppendStream, Call};

/// Bytes of log that another replica gets at once for a repair.
const MAX_REPAIR: usize = 4 * 1024 * 1024;
/// Snapshots that are received at once: a second one while a leader that is gone still holds the first.
const MAX_RECEIVING: usize = 2;
/// Callers that cannot belong to this set, and were named in the log.
const MAX_CONFLICTS: usize = 64;

/// Answers the other replicas. Clones share its state.
#[derive(Clone)]
pub struct PeerService(Arc<PortState>);

struct PortState {
    /// The replica, which may end before its last connection does. `None`: its store is not open yet.
    shared: Option<Weak<Shared>>,
    /// The locks of the process.
    locks: Arc<Locks>,
    /// Callers that cannot belong to this set, by node id, and what the log said of them.
    conflicts: Mutex<BTreeMap<u64, String>>,
    /// Slots for snapshots that are received.
    receiving: Semaphore,
}

/// Finds a set of this process by its name.
type FindSet = dyn Fn(&str) -> Option<PeerService> + Send + Sync;

/// Finds the other sets of this process. It comes with calls whose metadata name no set: the message may.
#[derive(Clone)]
pub struct Others(pub Arc<FindSet>);

/// Answers `ListSets` for a port; the argument is `ask_name_servers`. It comes with calls whose metadata name no set.
#[derive(Clone)]
pub struct SetLister(pub Arc<dyn Fn(bool) -> BoxFuture<'static, pb::SetList> + Send + Sync>);

impl PeerService {
    /// The members of the set. `None`: this replica does not vote, so it may know old members only.
    pub fn membership(&self, broker_name: String) -> Option<pb::SetMembership> {
        let shared = self.shared().ok()?;
        let role = shared.role.borrow().clone();
        if role.removed || !role.voters.contains(&role.me.node_id) {
            return None;
        }
        let members = role.members.iter().map(|member| pb::SetMember {
            name: member.name.clone(),
            peer_addr: member.peer_addr.clone(),
            client_addr: member.client_addr.clone(),
            voter: role.voters.contains(&member.node_id),
        });
        Some(pb::SetMembership {
            set: shared.options.set.clone(),
            broker_name,
            cluster_name: shared.options.cluster.clone(),
            segment_size: shared.options.segment_size,
            members: members.collect(),
            is_successor: role.generation() > 0,
        })
    }

    /// For one replica.
    pub fn new(shared: &Arc<Shared>) -> Self {
        let locks = shared.environment.process.locks.clone();
        Self::of(Some(Arc::downgrade(shared)), locks)
    }

    /// For a replica whose store is not open yet. It answers `RunEnded` only.
    pub fn opening(locks: Arc<Locks>) -> Self {
        Self::of(None, locks)
    }

    /// See [`Self::opening`].
    pub fn is_opening(&self) -> bool {
        self.0.shared.is_none()
    }

    fn of(shared: Option<Weak<Shared>>, locks: Arc<Locks>) -> Self {
        Self(Arc::new(PortState {
            shared,
            locks,
            conflicts: Mutex::default(),
            receiving: Semaphore::new(MAX_RECEIVING),
        }))
    }

    /// The replica.
    ///
    /// # Errors
    /// It has ended.
    pub fn shared(&self) -> Result<Arc<Shared>, Status> {
        let shared = self.0.shared.as_ref().and_then(Weak::upgrade);
        shared.ok_or_else(|| Status::unavailable("this replica starts or ends"))
    }

    /// The replica of the set that a message names; this one if there is none.
    fn named(&self, with: &Extensions, set: &str) -> Result<Arc<Shared>, Status> {
        let other = with.get::<Others>().and_then(|others| others.0(set));
        other.as_ref().unwrap_or(self).shared()
    }

    /// The core, for a leader that begins to send entries.
    ///
    /// # Errors
    /// The caller belongs to another set, or cannot belong to this one.
    pub fn open_entries(&self, shared: &Shared, opening: pb::Opening) -> Result<Raft, Status> {
        let caller = Call {
            set: opening.set,
            cluster_id: opening.cluster_id,
            from: opening.from,
            to: opening.to,
            compatibility: Arc::new(Compatibility::told(opening.about)),
        };
        self.core(shared, caller.sign(())?.metadata())
    }

    /// The core, for a member whose log and program fit this set.
    fn core(&self, shared: &Shared, caller: &MetadataMap) -> Result<Raft, Status> {
        let (raft, _) = any_core(shared, caller)?;
        self.check_fit(shared, caller)?;
        Ok(raft.clone())
    }

    /// For calls that are served before there is a core: two damaged replicas may have to help each other.
    fn check_member(&self, shared: &Shared, caller: &MetadataMap) -> Result<(), Status> {
        let identity = shared.identity.lock();
        let Some(belongs) = &identity.membership else {
            note_call_without_set(shared, caller);
            return Err(Status::unavailable("this replica belongs to no set yet"));
        };
        let call = Call {
            set: identity.set.clone(),
            cluster_id: belongs.cluster_id.clone(),
            from: belongs.node_id,
            to: belongs.node_id,
            compatibility: shared.compatibility.clone(),
        };
        drop(identity);
        call.check(caller)?;
        self.check_fit(shared, caller)
    }

    /// Refuses a caller whose log or program does not fit this set.
    fn check_fit(&self, shared: &Shared, map: &MetadataMap) -> Result<(), Status> {
        let caller = wire::caller(map);
        let role = shared.role.borrow().clone();
        let known = role.members.iter().find(|m| m.node_id == caller);
        let name = known.map_or_else(|| format!("replica {caller}"), |m| m.name.clone());
        let about = Call::told(map);
        shared.unsupported_peers.check(caller, &name, &about);
        let conflict = shared.compatibility.conflict(
            &role.me.name,
            (&name, &about),
            shared.store.state.set_version(),
        );
        let mut conflicts = self.0.conflicts.lock();
        let Some(why) = conflict else {
            conflicts.remove(&caller);
            return Ok(());
        };
        if conflicts.get(&caller) != Some(&why) && conflicts.len() < MAX_CONFLICTS {
            tracing::error!(why, "a replica that does not fit is refused");
            conflicts.insert(caller, why.clone());
        }
        Err(Status::failed_precondition(why))
    }
}

/// The core, for any member.
fn any_core<'a>(shared: &'a Shared, caller: &MetadataMap) -> Result<&'a (Raft, Call), Status> {
    let Some(core) = shared.core.get() else {
        note_call_without_set(shared, caller);
        return Err(Status::unavailable(
            "this replica does not belong to a set yet",
        ));
    };
    core.1.check(caller)?;
    Ok(core)
}

/// A member's call to an empty replica shows that the set exists, so the broker must not found it by itself.
fn note_call_without_set(shared: &Shared, caller: &MetadataMap) {
    let set = caller.get(wire::SET).and_then(|set| set.to_str().ok());
    if set.is_some_and(|set| set == wire::in_ascii(&shared.options.set)) {
        *shared.called_by_set.lock() = Some(clock::now());
    }
}

/// Whether this replica takes over the leadership now, when no operator asks for it.
fn may_take_over(shared: &Shared, after_restart: bool) -> Result<(), String> {
    if shared.eligibility.gives_up_leading() {
        return Err("is being emptied".to_owned());
    }
    if after_restart {
        return Ok(());
    }
    let take_overs = &shared.environment.process.take_overs;
    take_overs.may_take_over(&shared.options.set, clock::now())
}

fn fatal(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

type BaseStream = Pin<Box<dyn Stream<Item = Result<pb::BaseChunk, Status>> + Send>>;

#[tonic::async_trait]
impl Peer for PeerService {
    type AppendStream = AppendStream;
    type ReadBaseStream = BaseStream;

    async fn append(
        &self,
        request: Request<Streaming<pb::AppendRequest>>,
    ) -> Result<Response<AppendStream>, Status> {
        let shared = self.shared()?;
        let raft = self.core(&shared, request.metadata())?;
        let requests = request.into_inner().map(|item| item.map(wire::apart));
        let mut stopped = shared.stopped.subscribe();
        let end = async move { drop(stopped.wait_for(Option::is_some).await) };
        // Entries use another connection, so these are heartbeats.
        let health = shared.eligibility.health.clone();
        let with_report = move |response| pb::AppendResponse {
            health: Some(health.own_report()),
            ..response
        };
        let output = Box::pin(
            replicate(&shared, &raft, requests)
                .map_ok(with_report)
                .take_until(Box::pin(end)),
        );
        let mut response: Response<AppendStream> = Response::new(output);
        if let Some((_, call)) = shared.core.get() {
            call.tell(response.metadata_mut());
        }
        Ok(response)
    }

    async fn request_vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteResponse>, Status> {
        let shared = self.shared()?;
        let raft = self.core(&shared, request.metadata())?;
        let no_votes_before = shared.no_votes_before.get();
        if no_votes_before.is_some_and(|at| clock::now() < *at) {
            return Err(Status::unavailable(
                "this replica has just restarted: a lease that it granted before may still hold",
            ));
        }
        let request = request.into_inner();
        let last = request.last.as_ref().map(|id| (id.term, id.index));
        let may_vote = shared.eligibility.may_vote(last);
        may_vote.map_err(Status::failed_precondition)?;
        let vote = wire::vote_from(request.vote)?;
        wire::check_jump(voted_term(&shared.store.log)?, &vote)?;
        let mut rpc = VoteRequest::<TypeConfig>::new(vote, wire::id_from(request.last)?);
        if request.leadership_transfer {
            // The wire does not name the leader that transfers. A term has one leader, and the candidate's term follows that leader's.
            // So the core refuses the vote anyway if this replica follows a later one.
            let followed = raft.with_raft_state(|state| *state.vote_ref()).await;
            rpc.leadership_transfer_from = Some(followed.map_err(fatal)?);
        }
        let was_pending = shared.eligibility.jump.is_pending();
        let answer = if request.pre_vote {
            raft.pre_vote(rpc).await
        } else {
            raft.vote(rpc).await
        };
        let answer = answer.map_err(fatal)?;
        let goes_first =
            request.pre_vote && campaign::goes_first(&shared, vote.leader_id.voted_for, last);
        Ok(Response::new(pb::VoteResponse {
            vote: Some(wire::vote_to(&answer.vote)),
            granted: answer.vote_granted && !goes_first,
            last: answer.last_log_id.as_ref().map(wire::id_to),
            clock_ms: Some(shared.time.machine_ms()),
            jump_pending: was_pending || shared.eligibility.jump.is_pending(),
        }))
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferRequest>,
    ) -> Result<Response<pb::TransferResponse>, Status> {
        let shared = self.shared()?;
        let raft = self.core(&shared, request.metadata())?;
        if let Some(reason) = shared.eligibility.why_not_lead() {
            return Ok(Response::new(pb::TransferResponse { refused: reason }));
        }
        let request = request.into_inner();
        let request = TransferLeaderRequest::new(
            wire::vote_from(request.from)?,
            request.to,
            wire::id_from(request.last)?,
        );
        let refused = match raft.handle_transfer_leader(request).await.map_err(fatal)? {
            Ok(()) => String::new(),
            Err(refused) => refused.to_string(),
        };
        Ok(Response::new(pb::TransferResponse { refused }))
    }

    async fn run_ended(
        &self,
        request: Request<pb::Run>,
    ) -> Result<Response<pb::RunEndedResponse>, Status> {
        let ended = self.0.locks.has_ended(request.get_ref());
        Ok(Response::new(pb::RunEndedResponse { ended }))
    }

    async fn probe(
        &self,
        _request: Request<pb::ProbeRequest>,
    ) -> Result<Response<pb::ProbeResponse>, Status> {
        // A process that is opening its store is busy, too.
        let tolerance = self.shared().map_or(load::SATURATED, |shared| {
            shared.environment.process.load.tolerance()
        });
        Ok(Response::new(pb::ProbeResponse {
            tolerance_ms: tolerance.as_millis() as u64,
        }))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<pb::SnapshotChunk>>,
    ) -> Result<Response<pb::SnapshotResponse>, Status> {
        let shared = self.shared()?;
        let raft = self.core(&shared, request.metadata())?;
        let input = request.into_inner();
        let installed = install_snapshot::install(&shared, &raft, &self.0.receiving, input);
        installed.await.map(Response::new)
    }

    async fn read_log(
        &self,
        request: Request<pb::ReadLogRequest>,
    ) -> Result<Response<pb::ReadLogResponse>, Status> {
        let shared = self.shared()?;
        self.check_member(&shared, request.metadata())?;
        let request = request.into_inner();
        let log = shared.store.log.clone();
        let most = (request.max_bytes as usize).min(MAX_REPAIR);
        let read = blocking::run(move || log.read_range(request.position, most));
        let entries = read
            .await
            .map_err(|e| Status::internal(e.to_string()))?
            .map_err(|e| match e {
                // The range may be readable later: the caller must not take it for lost.
                StoreError::Io { .. } if !is_damage(&e) => Status::unavailable(e.to_string()),
                _ => Status::not_found(e.to_string()),
            })?;
        Ok(Response::new(pb::ReadLogResponse {
            entries: entries.into_iter().map(|e| e.bytes).collect(),
        }))
    }

    async fn read_queue(
        &self,
        request: Request<pb::ReadQueueRequest>,
    ) -> Result<Response<pb::ReadQueueResponse>, Status> {
        let shared = self.shared()?;
        self.core(&shared, request.metadata())?;
        let read = blocking::run(move || queue_part::read(&shared, request.get_ref()));
        read.await.map_err(fatal)?.map(Response::new)
    }

    async fn read_tail(
        &self,
        request: Request<pb::ReadTailRequest>,
    ) -> Result<Response<pb::ReadTailResponse>, Status> {
        let shared = self.shared()?;
        self.check_member(&shared, request.metadata())?;
        if let Some(term) = request.get_ref().ended_term {
            end_term(&shared, wire::caller(request.metadata()), term).await?;
        }
        let limit = request.metadata().get(super::lost_branch::MAX_BYTES);
        let limit = limit.and_then(|value| value.to_str().ok()?.parse().ok());
        let max_bytes = limit.unwrap_or(MAX_REPAIR).min(MAX_REPAIR);
        let (log, from) = (shared.store.log.clone(), request.into_inner().from);
        let last = shared.eligibility.last_entry();
        let term = voted_term(&log)?;
        let read = blocking::run(move || match from {
            Some(from) => log.read_entries(from, u64::MAX, max_bytes),
            None => Ok(Vec::new()),
        });
        let entries = read.await.map_err(fatal)?.map_err(fatal)?;
        Ok(Response::new(pb::ReadTailResponse {
            last: last.map(|(term, index)| pb::LogId { term, index }),
            term,
            entries: entries.into_iter().map(|e| e.bytes).collect(),
        }))
    }

    async fn read_base(
        &self,
        request: Request<pb::ReadBaseRequest>,
    ) -> Result<Response<BaseStream>, Status> {
        let chunks = base_snapshot::chunks_of(&*self.shared()?, request.into_inner()).await?;
        Ok(Response::new(Box::pin(chunks.map(Ok))))
    }

    async fn list_sets(
        &self,
        request: Request<pb::ListSetsRequest>,
    ) -> Result<Response<pb::SetList>, Status> {
        let lister = request.extensions().get::<SetLister>();
        let lister = lister.ok_or_else(|| Status::invalid_argument("this call names no set"))?;
        let list = lister.0(request.get_ref().ask_name_servers);
        Ok(Response::new(list.await))
    }

    async fn standing(
        &self,
        request: Request<pb::StandingRequest>,
    ) -> Result<Response<pb::StandingResponse>, Status> {
        let shared = self.shared()?;
        let (raft, _) = any_core(&shared, request.metadata())?;
        crate::members::notes::receive_stop(&shared, request.metadata());
        let caller = wire::caller(request.metadata());
        crate::members::orderly_stop::await_release(&shared, request.metadata()).await;
        let mut status = own_status(&shared, raft, caller);
        if request.get_ref().wants_to_hand_over {
            status.not_now = may_take_over(&shared, request.get_ref().after_restart)
                .err()
                .unwrap_or_default();
        }
        Ok(Response::new(status))
    }

    async fn join(
        &self,
        request: Request<pb::JoinRequest>,
    ) -> Result<Response<pb::JoinResponse>, Status> {
        let shared = self.named(request.extensions(), &request.get_ref().set)?;
        let request = request.into_inner();
        let (answer, joined) = oneshot::channel();
        // A task of its own: a change of the membership goes on when the caller closes its connection.
        shared.clone().tasks.spawn(async move {
            let _ = answer.send(admission::join(&shared, request).await);
        });
        let joined = joined.await.map_err(fatal)?;
        joined.map(Response::new)
    }

    async fn hello(
        &self,
        request: Request<pb::HelloRequest>,
    ) -> Result<Response<pb::HelloResponse>, Status> {
        let shared = self.named(request.extensions(), &request.get_ref().set)?;
        let request = request.into_inner();
        if request.set != shared.identity.lock().set {
            return Err(Status::permission_denied(format!(
                "no replica of {} runs here",
                request.set
            )));
        }
        Ok(Response::new(introduction(&shared)))
    }

    async fn found(
        &self,
        request: Request<pb::FoundRequest>,
    ) -> Result<Response<pb::FoundResponse>, Status> {
        let shared = self.named(request.extensions(), &request.get_ref().set)?;
        let refused = founding::accept(&shared, request.into_inner())?.unwrap_or_default();
        if refused.is_empty() {
            shared.founded.notify_one();
        }
        Ok(Response::new(pb::FoundResponse {
            refused,
            about: Some(shared.compatibility.message()),
        }))
    }
}
