//! A client's stream for several sets. A client that knows one address for all sets opens one stream, which belongs to
//! the set of that address. Here the other sets that the client was told get a stream each, with copies of what the
//! client says. What they ask it comes back over its own stream. Its settings come from the set of the address alone.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use raftmq_broker_core::task::boxed;
use raftmq_proto::rocketmq::TelemetryCommand;
use raftmq_proto::rocketmq::telemetry_command::Command;
use tokio::sync::{mpsc, oneshot};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use super::GrpcDoor;
use super::call::stub;
use super::caller::{Answers, has_hopped, passed_on};
use super::cancellations::Cancellations;
use super::telemetry::{MAX_READ_WAIT, MAX_WAITING, PATH, ToClient, serve};
use crate::listener::entrance::ConnectionOrigin;

/// How often the streams to other sets are completed: after a set has ended one, or when the client has learned by now
/// that it has one address for all.
const COMPLETE: Duration = Duration::from_secs(10);

/// Opens a client's stream.
pub fn open(
    door: &Arc<GrpcDoor>,
    request: Request<Streaming<TelemetryCommand>>,
) -> Response<Answers<TelemetryCommand>> {
    let (to_client, mut commands) = mpsc::channel(MAX_WAITING);
    let request = copied(door, request, &to_client);
    serve(door, request, to_client);
    let commands = futures_util::stream::poll_fn(move |cx| commands.poll_recv(cx));
    Response::new(Box::pin(commands))
}

/// The commands of a client for the set that it has connected to. The other sets of this process get copies.
fn copied(
    door: &Arc<GrpcDoor>,
    request: Request<Streaming<TelemetryCommand>>,
    to_client: &ToClient,
) -> Request<Answers<TelemetryCommand>> {
    let (metadata, extensions, commands) = request.into_parts();
    if has_hopped(&metadata) {
        return Request::from_parts(metadata, extensions, Box::pin(commands));
    }
    let client = Client {
        door: door.clone(),
        metadata: metadata.clone(),
        extensions: extensions.clone(),
        to_client: to_client.clone(),
    };
    let mut copies: Option<mpsc::Sender<TelemetryCommand>> = None;
    let commands = commands.inspect(move |command| {
        let Ok(command) = command else {
            return;
        };
        if copies.is_none() && client.may_have_others() {
            let (copy, copied) = mpsc::channel(MAX_WAITING);
            copies = Some(copy);
            tokio::spawn(boxed(OtherSets::new(client.clone()).run(copied)));
        }
        if let Some(copies) = &copies {
            // Clients repeat their settings every few minutes.
            let _ = copies.try_send(command.clone());
        }
    });
    Request::from_parts(metadata, extensions, Box::pin(commands))
}

/// A client and the stream that it has opened.
#[derive(Clone)]
struct Client {
    /// Of the set that it has connected to.
    door: Arc<GrpcDoor>,
    metadata: MetadataMap,
    extensions: Extensions,
    to_client: ToClient,
}

impl Client {
    /// The sets for which the client was told this address, without the one that it has connected to.
    fn others(&self) -> BTreeSet<String> {
        let from = self.extensions.get::<ConnectionOrigin>();
        let mut told = from.map_or_else(BTreeSet::new, |from| from.told.read().clone());
        told.remove(&self.door.set.config().name);
        told
    }

    /// After a reconnection it is told the sets later.
    fn may_have_others(&self) -> bool {
        !self.door.siblings.is_alone() || !self.others().is_empty()
    }
}

/// The streams to the other sets, by name.
struct OtherSets {
    client: Client,
    streams: BTreeMap<String, mpsc::Sender<TelemetryCommand>>,
    /// The client's last settings.
    settings: Option<TelemetryCommand>,
    /// For what the sets send to the client.
    answers: ToClient,
    answered: mpsc::Receiver<Result<TelemetryCommand, Status>>,
}

impl OtherSets {
    fn new(client: Client) -> Self {
        let (answers, answered) = mpsc::channel(MAX_WAITING);
        Self {
            client,
            streams: BTreeMap::new(),
            settings: None,
            answers,
            answered,
        }
    }

    /// Runs until the client's stream ends.
    async fn run(mut self, mut copied: mpsc::Receiver<TelemetryCommand>) {
        let mut changes = self.client.door.siblings.changes();
        let mut complete = tokio::time::interval(COMPLETE);
        loop {
            tokio::select! {
                command = copied.recv() => match command {
                    Some(command) => self.tell(command),
                    None => return,
                },
                Some(command) = self.answered.recv() => self.pass_on(command).await,
                _ = changes.changed() => self.complete(),
                _ = complete.tick() => self.complete(),
            }
        }
    }

    fn tell(&mut self, command: TelemetryCommand) {
        for stream in self.streams.values() {
            let _ = stream.try_send(command.clone());
        }
        if let Some(Command::Settings(_)) = command.command {
            self.settings = Some(command);
            self.complete();
        }
    }

    /// Passes questions to the client.
    async fn pass_on(&self, command: Result<TelemetryCommand, Status>) {
        match command {
            Ok(TelemetryCommand {
                command: Some(Command::Settings(_) | Command::ReconnectEndpointsCommand(_)),
                ..
            }) => {}
            Ok(command) => drop(
                self.client
                    .to_client
                    .send_timeout(Ok(command), MAX_READ_WAIT)
                    .await,
            ),
            Err(status) => tracing::debug!(%status, "a set does not keep the stream of a client"),
        }
    }

    /// Opens the streams that are missing.
    fn complete(&mut self) {
        let Some(settings) = &self.settings else {
            return;
        };
        let Client {
            door,
            metadata,
            extensions,
            ..
        } = &self.client;
        self.streams.retain(|_, stream| !stream.is_closed());
        for set in self.client.others() {
            if self.streams.contains_key(&set) {
                continue;
            }
            let (stream, mut commands) = mpsc::channel(MAX_WAITING);
            let _ = stream.try_send(settings.clone());
            let commands = futures_util::stream::poll_fn(move |cx| commands.poll_recv(cx));
            let (metadata, extensions) = (metadata.clone(), extensions.clone());
            let answers = self.answers.clone();
            match door.siblings.get(&set) {
                Some(door) => {
                    let commands = Box::pin(commands.map(Ok)) as Answers<_>;
                    let request = Request::from_parts(metadata, extensions, commands);
                    serve(&door, request, answers);
                }
                None => {
                    let request = Request::from_parts(metadata, extensions, commands);
                    let relay = relay(door.clone(), set.clone(), request, answers);
                    tokio::spawn(boxed(relay));
                }
            }
            self.streams.insert(set, stream);
        }
    }
}

/// Runs a stream to a set of another process.
async fn relay(
    door: Arc<GrpcDoor>,
    set: String,
    request: Request<impl Stream<Item = TelemetryCommand> + Send + 'static>,
    answers: ToClient,
) {
    let cancellations: Arc<Cancellations> = request.extensions().get().cloned().unwrap_or_default();
    let cancelled = cancellations.next();
    // The connection would go on sending the request after this function has returned, so the stream would seem to be open.
    let (_running, returned) = oneshot::channel::<()>();
    let request = request.map(|commands| commands.take_until(returned));
    let channel = door.elsewhere(&set, |channel| ready(Some(channel))).await;
    let Some(channel) = channel else {
        return;
    };
    let Ok(mut stub) = stub(channel).await else {
        return;
    };
    let path = PathAndQuery::from_static(PATH);
    let codec = ProstCodec::<TelemetryCommand, TelemetryCommand>::default();
    let Ok(answer) = stub.streaming(passed_on(request), path, codec).await else {
        return;
    };
    // After a cancelled call the set needs a new stream ([`super::telemetry`]).
    let mut commands = std::pin::pin!(answer.into_inner().take_until(cancelled));
    while let Some(Ok(command)) = commands.next().await {
        if answers.send(Ok(command)).await.is_err() {
            return;
        }
    }
}
