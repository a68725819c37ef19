//! openraft's network. Heartbeats and entries have separate connections to each member, so that a heartbeat never waits
//! for entries ([`crate::wire::entries`]). Replication is one long stream in both directions: requests of at most
//! 1 MiB are pipelined ([`crate::wire::replication`]). The calls themselves are in
//! [`crate::wire::member_client`].

use std::future::Future;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use openraft::AnyError;
use openraft::OptionalSend;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use raftmq_proto::raft as pb;

use crate::environment::peer_secret::HANDSHAKE;
use crate::environment::{Net, clock};
use crate::log::snapshot::{Snapshot, SnapshotFile};
use crate::log::types::{TypeConfig, Vote};
use crate::options::Node;
use crate::wire::member_client::{Error, MemberClient, Network, unreachable};
use crate::wire::replication;
use crate::wire::{self, AppendStream};

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = MemberClient;

    async fn new_client(&mut self, target: u64, node: &Node) -> MemberClient {
        MemberClient::new(self, target, node)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Node) -> MemberClient {
        let mut client = MemberClient::new(self, target, node);
        client.heartbeats = true;
        client
    }
}

/// The wait for a standby's response to a heartbeat. A round trip to another site may be longer than the heartbeat interval.
const STANDBY_HEARTBEAT: Duration = Duration::from_millis(500);

type Responses<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, Error>>;

/// Limits the time of a call, which openraft leaves to the network.
async fn within<T>(
    time: Duration,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let late = |_| {
        Err(unreachable(&tonic::Status::deadline_exceeded(
            "no response in time",
        )))
    };
    tokio::time::timeout(time, call).await.unwrap_or_else(late)
}

impl MemberClient {
    async fn open_stream<'s>(
        &'s mut self,
        mut input: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
        option: RPCOption,
    ) -> Result<Responses<'s>, Error> {
        if self.witness.is_some() {
            let heartbeats = self.heartbeats;
            let witness = self.witness.as_mut();
            let response = async move {
                let response = witness?.respond(input, heartbeats).await?;
                Some(response.map_err(|status| unreachable(&status)))
            };
            let response = futures_util::stream::once(response).filter_map(std::future::ready);
            let response: BoxStream<'s, _> = Box::pin(response);
            return Ok(response);
        }
        // A connection is not needed before the first request.
        let Some(first) = input.next().await else {
            let nothing: BoxStream<'s, _> = Box::pin(futures_util::stream::empty());
            return Ok(nothing);
        };
        let term = first.vote.leader_id.term;
        let input = futures_util::stream::iter([first]).chain(input);
        let (requests, answers) = replication::halves(input, &self.network.pacing);
        // Heartbeats carry the agreed time, and their answers the clocks of the other members.
        let beats = self
            .heartbeats
            .then(|| (self.network.time.clone(), self.target));
        let agreed_ms = beats.as_ref().and_then(|(time, _)| time.to_tell_ms());
        let run = self.heartbeats.then(|| self.network.own_run.clone());
        let jump = self.network.eligibility.jump.clone();
        let (health, target) = (self.network.eligibility.health.clone(), self.target);
        let verdict = self.heartbeats.then(|| health.for_heartbeat());
        let requests = requests.map(move |request| pb::AppendRequest {
            agreed_ms,
            run: run.clone(),
            health: verdict.clone(),
            jump_pending: jump.is_pending(),
            ..request
        });
        let began = clock::now();
        let handshake = match self.network.net {
            Net::Tcp(Some(_)) => HANDSHAKE,
            _ => Duration::ZERO,
        };
        let setup = handshake + option.hard_ttl().max(Duration::from_millis(100)) * 5;
        let opened = tokio::time::timeout(setup, self.open(requests)).await;
        let late = |_| Err(tonic::Status::deadline_exceeded("append stream"));
        let opened = opened.unwrap_or_else(late);
        self.fits(opened.as_ref().map(|(about, _)| about))
            .map_err(|s| unreachable(&s))?;
        let (about, responses) = opened.map_err(|s| unreachable(&s))?;
        let responses: AppendStream = Box::pin(responses.inspect(move |response| {
            if let (Some((time, follower)), Ok(response)) = (&beats, response) {
                time.heard(*follower, response.clock_ms, began);
                health.note_round_trip(target, clock::since(began));
            }
            if let Ok(pb::AppendResponse {
                health: Some(report),
                ..
            }) = response
            {
                health.note_report(target, report.clone());
            }
        }));

        let output = answers.follow(self, term, about.promise, responses);
        let output: BoxStream<'s, _> = Box::pin(output);
        Ok(output)
    }
}

impl RaftNetworkV2<TypeConfig> for MemberClient {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, Error> {
        let previous = rpc.prev_log_id;
        let mut responses = self
            .stream_append(futures_util::stream::iter([rpc]), option)
            .await?;
        match responses.next().await {
            Some(result) => result,
            None => {
                let text = format!("no response to an append after {previous:?}");
                Err(RPCError::Network(NetworkError::new(&AnyError::error(text))))
            }
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<Responses<'s>, Error>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if !self.heartbeats {
                return self.open_stream(input, option).await;
            }
            // openraft sends no further heartbeat until this one has ended.
            let limit = match self.is_standby {
                true => option.hard_ttl().max(STANDBY_HEARTBEAT),
                false => option.hard_ttl(),
            };
            let responses = within(limit, async {
                let responses = self.open_stream(input, option).await?;
                Ok(responses.collect::<Vec<_>>().await)
            });
            let responses: Responses<'s> = Box::pin(futures_util::stream::iter(responses.await?));
            Ok(responses)
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Error> {
        within(option.hard_ttl(), self.ask(rpc, false, option.hard_ttl())).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, Error> {
        within(option.hard_ttl(), self.ask(rpc, true, option.hard_ttl())).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        if self.witness.is_some() {
            // A snapshot has committed entries only, and to acknowledge those changes nothing.
            return Ok(SnapshotResponse::new(vote));
        }
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            answered = self.send_snapshot(vote, snapshot) => match answered {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(status) => Err(StreamingError::Unreachable(Unreachable::new(&status))),
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, Error> {
        if self.witness.is_some() {
            return Ok(Ok(()));
        }
        let message = pb::TransferRequest {
            from: Some(wire::vote_to(request.from_leader())),
            to: self.target,
            last: request.last_log_id().map(wire::id_to),
        };
        let mut message = self.call.sign(message).map_err(|s| unreachable(&s))?;
        message.set_timeout(option.hard_ttl());
        let response = self
            .vote_client()
            .await?
            .transfer_leader(message)
            .await
            .map_err(|s| unreachable(&s))?
            .into_inner();
        if response.refused.is_empty() {
            return Ok(Ok(()));
        }
        Err(RPCError::Network(NetworkError::new(&AnyError::error(
            response.refused,
        ))))
    }
}
