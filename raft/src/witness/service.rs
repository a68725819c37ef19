//! Checks the calls to a witness, and gives them to the records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_proto::raft as pb;
use raftmq_proto::raft::witness_records_server::{WitnessRecords, WitnessRecordsServer};
use raftmq_proto::raft::witness_server::{Witness, WitnessServer};
use tonic::{Request, Response, Status};

use super::record::Record;
use super::records::{MAX_ID, MAX_NAME, MAX_SETS, Records};
use crate::environment::clock;
use crate::wire;

/// Largest request, bytes.
const MAX_REQUEST: usize = 4096;
/// Longest promise to a leader, as the longest `electionTimeoutMaxMs`.
const MAX_PROMISE_MS: u64 = 120_000;
/// Replicas in a sync state set. There are three at most, while the members change.
const MAX_IN_SYNC: usize = 8;
/// For so long no other broker may create a set. By then the first one has registered at the name servers.
const CLAIM: Duration = Duration::from_secs(30);

/// Responds to the replicas of all sets.
pub struct WitnessService {
    records: Arc<Records>,
    machine_ms: Arc<dyn Fn() -> i64 + Send + Sync>,
    /// The directory that may create a set, and when it last asked, by the name of the set.
    claims: Mutex<BTreeMap<String, (String, Instant)>>,
}

impl WitnessService {
    pub fn server(
        records: Arc<Records>,
        machine_ms: Arc<dyn Fn() -> i64 + Send + Sync>,
    ) -> WitnessServer<Self> {
        let service = Self {
            records,
            machine_ms,
            claims: Mutex::default(),
        };
        WitnessServer::new(service).max_decoding_message_size(MAX_REQUEST)
    }

    fn may_create(&self, set: String, creator: String) -> bool {
        let mut claims = self.claims.lock();
        claims.retain(|_, (_, at)| clock::since(*at) < CLAIM);
        let may = match claims.get(&set) {
            Some((first, _)) => *first == creator,
            None => claims.len() < MAX_SETS,
        };
        if may {
            claims.insert(set, (creator, clock::now()));
        }
        may
    }

    async fn respond(
        &self,
        target: Option<pb::WitnessTarget>,
        decide: impl FnOnce(&mut Record, Instant) -> Result<bool, Status>,
    ) -> Result<Response<pb::WitnessResponse>, Status> {
        let response = self.records.with_record(target, |record| {
            let now = clock::now();
            let accepted = decide(record, now)?;
            Ok(record.response(accepted, now))
        });
        let mut response = response.await?;
        response.clock_ms = (self.machine_ms)();
        Ok(Response::new(response))
    }
}

/// Refuses a term that no election can have reached.
fn checked(record: &Record, vote: Option<pb::Vote>) -> Result<pb::Vote, Status> {
    let vote = wire::vote_from(vote)?;
    wire::check_jump(record.term(), &vote)?;
    Ok(wire::vote_to(&vote))
}

#[tonic::async_trait]
impl Witness for WitnessService {
    async fn identify(
        &self,
        request: Request<pb::IdentifyRequest>,
    ) -> Result<Response<pb::IdentifyResponse>, Status> {
        let pb::IdentifyRequest { set, creator } = request.into_inner();
        if set.len() > MAX_NAME || creator.len() > MAX_ID {
            return Err(Status::invalid_argument("invalid set name or incarnation"));
        }
        if !set.is_empty() && self.records.has_set(&set) {
            return Err(Status::already_exists(
                "the witness has a record of this set. Start a broker that has its data. If all its data is permanently lost, or \
                 the record is that of another cluster, start one broker once with --bootstrap",
            ));
        }
        Ok(Response::new(pb::IdentifyResponse {
            incarnation: self.records.incarnation(),
            may_create: !creator.is_empty() && self.may_create(set, creator),
        }))
    }

    async fn heartbeat(
        &self,
        request: Request<pb::WitnessHeartbeat>,
    ) -> Result<Response<pb::WitnessResponse>, Status> {
        let mut heartbeat = request.into_inner();
        let listed = heartbeat.sync_state_set.as_ref();
        if heartbeat.promise_ms > MAX_PROMISE_MS
            || listed.is_some_and(|set| !(1..=MAX_IN_SYNC).contains(&set.replicas.len()))
        {
            return Err(Status::invalid_argument(
                "invalid promise or sync state set",
            ));
        }
        wire::id_from(heartbeat.committed)?;
        let target = heartbeat.target.take();
        let decide = move |record: &mut Record, now| {
            let leader = checked(record, heartbeat.vote)?;
            Ok(record.heartbeat(leader, heartbeat, now))
        };
        self.respond(target, decide).await
    }

    async fn request_vote(
        &self,
        request: Request<pb::WitnessVoteRequest>,
    ) -> Result<Response<pb::WitnessResponse>, Status> {
        let message = request.into_inner();
        let (request, jump_pending) = (message.request.unwrap_or_default(), message.jump_pending);
        let decide = move |record: &mut Record, now| {
            let candidate = checked(record, request.vote)?;
            Ok(record.request_vote(candidate, &request, jump_pending, now))
        };
        self.respond(message.target, decide).await
    }

    async fn read_record(
        &self,
        request: Request<pb::WitnessTarget>,
    ) -> Result<Response<pb::WitnessResponse>, Status> {
        let target = Some(request.into_inner());
        let response = self.respond(target, |_, _| Ok(false)).await?;
        self.records.check_disk().map(|()| response)
    }
}

/// Frees the places of removed sets.
pub struct ReleaseService(Arc<Records>);

impl ReleaseService {
    pub fn server(records: Arc<Records>) -> WitnessRecordsServer<Self> {
        WitnessRecordsServer::new(Self(records)).max_decoding_message_size(MAX_REQUEST)
    }
}

#[tonic::async_trait]
impl WitnessRecords for ReleaseService {
    async fn release(
        &self,
        request: Request<pb::WitnessTarget>,
    ) -> Result<Response<pb::ReleaseResponse>, Status> {
        self.0.release(request.into_inner()).await?;
        Ok(Response::new(pb::ReleaseResponse {}))
    }
}
