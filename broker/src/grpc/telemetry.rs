//! Telemetry: the stream over which a client sends its settings, and the leader sends back its own and commands.
//!
//! Each stream has a task. On a follower the task opens a stream to the leader, sends the client's last settings, and
//! forwards everything both ways. When the leader changes it does the same with the next one, and the client's stream
//! stays open. If the client knows one address for several sets, there is such a task for each set ([`super::fan_out`]).
//!
//! After a cancelled call ([`super::cancellations`]) the task starts over in the same way. A response may have missed its deadline,
//! and a new stream makes the leader end the renewal of its messages.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use prost::Message;
use raftmq_broker_core::clients::line::Line;
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_broker_core::task::boxed;
use raftmq_proto::rocketmq::settings::PubSub;
use raftmq_proto::rocketmq::telemetry_command::Command;
use raftmq_proto::rocketmq::{ClientType, Settings, TelemetryCommand};
use tokio::sync::futures::Notified;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status as Failed};
use tonic_prost::ProstCodec;

use super::GrpcDoor;
use super::call::{OtherLeader, ServedBy, stub};
use super::caller::{Answers, Caller};
use super::cancellations::Cancellations;
use super::codes::{self, Refused};
use super::line::GrpcLine;
use super::permission::RequiresPermission;
use super::settings::merged;

pub const PATH: &str = "/apache.rocketmq.v2.MessagingService/Telemetry";
/// Commands that wait for a client to read them.
pub const MAX_WAITING: usize = 64;
/// How long a relayed command waits for room among them.
pub const MAX_READ_WAIT: Duration = Duration::from_secs(5);
/// Pause before a stream looks for the next leader.
const LOOK: Duration = Duration::from_millis(100);
/// How long a stream waits for a leader. After that it is closed, and the client tries another replica.
const PATIENCE: Duration = Duration::from_secs(30);

/// The largest settings of a client, bytes. They are kept as long as its stream.
const MAX_SETTINGS: usize = 256 << 10;

/// Changes within this time are sent together, so that a thousand new groups do not cause a thousand messages to each
/// client.
const GATHER: Duration = Duration::from_secs(1);

/// Topics in which one client's group is started at the same time.
const MAX_STARTS: usize = 64;

/// Sends commands to a client.
pub type ToClient = mpsc::Sender<Result<TelemetryCommand, Failed>>;

/// Serves a client's stream for one set.
pub fn serve(
    door: &Arc<GrpcDoor>,
    request: Request<Answers<TelemetryCommand>>,
    to_client: ToClient,
) {
    match Caller::of(door, TelemetryCommand::NAME, &request) {
        Ok(caller) => {
            let (metadata, mut extensions, from_client) = request.into_parts();
            let stream = Stream {
                door: door.clone(),
                caller,
                metadata,
                from_client,
                to_client,
                settings: None,
                reconnect: extensions.remove().unwrap_or_default(),
                cancellations: extensions.remove().unwrap_or_default(),
            };
            tokio::spawn(boxed(stream.run()));
        }
        Err(status) => {
            let refused = TelemetryCommand {
                status: Some(status),
                command: None,
            };
            // The channel is empty, so there is room.
            let _ = to_client.try_send(Ok(refused));
        }
    }
}

/// One client's stream.
struct Stream {
    door: Arc<GrpcDoor>,
    caller: Caller,
    metadata: MetadataMap,
    from_client: Answers<TelemetryCommand>,
    to_client: ToClient,
    /// The last settings of the client.
    settings: Option<Settings>,
    /// It is cancelled when the connection gets a GOAWAY.
    reconnect: CancellationToken,
    cancellations: Arc<Cancellations>,
}

/// Why serving or forwarding a stream has ended.
enum End {
    /// The client is gone, or its stream was closed.
    Over,
    /// Another replica leads, or the client has cancelled a call.
    Elsewhere,
    /// The broker stops, or the client should use another replica.
    Closing,
}

impl Stream {
    async fn run(mut self) {
        let door = self.door.clone();
        loop {
            let until = Instant::now() + PATIENCE;
            let leader = tokio::select! {
                leader = door.wait_for_leader(&self.caller, until, || 0) => leader,
                () = closes(&door, &self.reconnect) => break,
            };
            let end = match leader {
                Ok(ServedBy::ThisReplica) => self.talk().await,
                Ok(ServedBy::Leader(leader)) => self.relay(leader).await,
                Err(_) => {
                    let failed = Failed::unavailable("no master of this broker set can be reached");
                    let _ = self.to_client.try_send(Err(failed));
                    return;
                }
            };
            match end {
                End::Over => return,
                End::Elsewhere => tokio::time::sleep(LOOK).await,
                End::Closing => break,
            }
        }
        // So that the client connects to another replica now, and not after an error.
        let command = Command::ReconnectEndpointsCommand(Default::default());
        let command = TelemetryCommand {
            status: Some(codes::ok(LocalState::of(&command))),
            command: Some(command),
        };
        let _ = self.to_client.try_send(Ok(command));
    }

    /// Serves the stream as the leader.
    async fn talk(&mut self) -> End {
        let door = self.door.clone();
        let (addr, rights) = (self.caller.addr, door.access.rights(&self.caller.requester));
        let line = GrpcLine::new(
            addr,
            self.door.set.now_ms(),
            self.to_client.clone(),
            rights,
            door.set.config().name.as_str().into(),
        );
        let line = Arc::new(line);
        let Some(session) = door.sessions.open(&self.caller, line.clone()) else {
            let failed = Failed::resource_exhausted("too many streams of this client");
            let _ = self.to_client.try_send(Err(failed));
            return End::Over;
        };
        let mut end = End::Over;
        if let Some(settings) = self.settings.clone()
            && let Err(refused) = door.register(&self.caller, &session, &settings)
        {
            // The client stays connected: the previous leader has accepted these settings.
            tracing::debug!(
                client = self.caller.client_id,
                ?refused,
                "the settings of a connected client are refused"
            );
        }
        let mut role = door.set.replica.watch_role();
        let mut told = None;
        let next_change = || Some(door.set.changes.client_settings.notified());
        // The previous leader may not have responded to the client's settings.
        let changed = gathered(next_change().filter(|_| self.settings.is_none()));
        let cancellations = self.cancellations.clone();
        let cancelled = cancellations.next();
        tokio::pin!(changed, cancelled);
        loop {
            let command = tokio::select! {
                command = self.from_client.next() => command,
                () = &mut changed => {
                    changed.set(gathered(next_change()));
                    let Some(own) = self.settings.clone() else {
                        continue;
                    };
                    let Some(new) = merged(&door, self.caller.language, own).await else {
                        changed.set(gathered(None));
                        continue;
                    };
                    if told.as_ref() != Some(&new) {
                        told = Some(new.clone());
                        if !line.send(Command::Settings(new)) {
                            break;
                        }
                    }
                    continue;
                }
                () = line.closes() => break,
                () = async { drop(role.wait_for(|role| !role.serving).await) } => {
                    end = End::Elsewhere;
                    break;
                }
                () = &mut cancelled => {
                    end = End::Elsewhere;
                    break;
                }
                () = closes(&door, &self.reconnect) => {
                    end = End::Closing;
                    break;
                }
            };
            let Some(Ok(TelemetryCommand {
                status,
                command: Some(command),
            })) = command
            else {
                break;
            };
            let Command::Settings(settings) = command else {
                line.answered(status, command);
                continue;
            };
            if self.is_too_large(&settings) {
                break;
            }
            if let Err(refused) = door.register(&self.caller, &session, &settings) {
                let _ = self.to_client.try_send(Err(failed(refused)));
                break;
            }
            let (set, consumer) = (&door, self.caller.addr);
            let starts = futures_util::stream::iter(self.note_subscriptions(&settings));
            let start = |(group, topic): (String, String)| async move {
                set.pops.start_subscriber(&group, &topic, consumer).await;
            };
            Box::pin(starts.for_each_concurrent(MAX_STARTS, start)).await;
            let answer = merged(&door, self.caller.language, settings.clone()).await;
            self.settings = Some(settings);
            told.clone_from(&answer);
            let Some(answer) = answer else {
                changed.set(gathered(None));
                continue;
            };
            if !line.send(Command::Settings(answer)) {
                break;
            }
        }
        door.sessions.close(&self.caller.client_id, &session);
        door.clients.line_closed(line.id());
        end
    }

    /// Notes permitted settings as a request of a group that pops. Returns the group with each of its topics.
    fn note_subscriptions(&self, settings: &Settings) -> Vec<(String, String)> {
        let (
            ClientType::SimpleConsumer | ClientType::PushConsumer,
            Some(PubSub::Subscription(subscription)),
        ) = (settings.client_type(), &settings.pub_sub)
        else {
            return Vec::new();
        };
        // The first settings may have waited for a leader.
        let at = self
            .settings
            .as_ref()
            .map_or(self.caller.arrived, |_| Instant::now());
        let pairs = subscription.subscriptions.iter().filter_map(|entry| {
            let (group, topic) = (
                &subscription.group.as_ref()?.name,
                &entry.topic.as_ref()?.name,
            );
            let group = self.door.set.popping_name(group, &self.caller.client_id);
            self.door.set.note_group_request(&group, topic, at);
            Some((group, topic.clone()))
        });
        pairs.collect()
    }

    /// Whether the settings are too large. Tells the client so.
    fn is_too_large(&self, settings: &Settings) -> bool {
        let is_too_large = settings.encoded_len() > MAX_SETTINGS;
        if is_too_large {
            let why = format!("settings of more than {MAX_SETTINGS} bytes");
            let _ = self.to_client.try_send(Err(Failed::invalid_argument(why)));
        }
        is_too_large
    }

    /// Forwards between the client and the leader.
    async fn relay(&mut self, leader: OtherLeader) -> End {
        let (door, cancellations) = (self.door.clone(), self.cancellations.clone());
        let cancelled = cancellations.next();
        let (to_master, mut commands) = mpsc::channel(MAX_WAITING);
        if let Some(settings) = self.settings.clone() {
            let _ = to_master.try_send(TelemetryCommand {
                status: None,
                command: Some(Command::Settings(settings)),
            });
        }
        let commands = futures_util::stream::poll_fn(move |cx| commands.poll_recv(cx));
        let mut request = self.caller.forwarded(&self.metadata, commands);
        // The stream has no deadline.
        request.metadata_mut().remove("grpc-timeout");
        let Ok(mut stub) = stub(leader.channel.clone()).await else {
            return End::Elsewhere;
        };
        let path = PathAndQuery::from_static(PATH);
        let codec = ProstCodec::<TelemetryCommand, TelemetryCommand>::default();
        let answer = stub.streaming(request, path, codec);
        let Ok(answer) = door.answer(&leader, answer).await else {
            return End::Elsewhere;
        };
        let mut from_master = answer.into_inner();
        let replaced = door.replaced(&leader);
        tokio::pin!(replaced, cancelled);
        loop {
            tokio::select! {
                () = &mut replaced => return End::Elsewhere,
                () = &mut cancelled => return End::Elsewhere,
                () = closes(&door, &self.reconnect) => return End::Closing,
                command = self.from_client.next() => {
                    let Some(Ok(command)) = command else {
                        return End::Over;
                    };
                    if let Some(Command::Settings(settings)) = &command.command {
                        if self.is_too_large(settings) {
                            return End::Over;
                        }
                        if door.permit_settings(&self.caller, settings).is_ok() {
                            self.note_subscriptions(settings);
                        }
                        self.settings = Some(settings.clone());
                    }
                    if to_master.send(command).await.is_err() {
                        return End::Elsewhere;
                    }
                }
                command = from_master.message() => match command {
                    Ok(Some(command)) => {
                        if self.to_client.send_timeout(Ok(command), MAX_READ_WAIT).await.is_err() {
                            return End::Over;
                        }
                    }
                    Err(status) if status.code() == tonic::Code::InvalidArgument => {
                        let _ = self.to_client.try_send(Err(status));
                        return End::Over;
                    }
                    // The leader is gone, or does not lead any more.
                    Ok(None) | Err(_) => return End::Elsewhere,
                },
            }
        }
    }
}

async fn closes(door: &GrpcDoor, reconnect: &CancellationToken) {
    reconnect.run_until_cancelled(door.closes()).await;
}

/// Ends [`GATHER`] after a change, or after now if the client still waits for its settings.
async fn gathered(changed: Option<Notified<'_>>) {
    if let Some(changed) = changed {
        changed.await;
    }
    tokio::time::sleep(GATHER).await;
}

fn failed(refused: Refused) -> Failed {
    match refused {
        Refused::With(status) => Failed::invalid_argument(status.message),
        Refused::Elsewhere => Failed::unavailable("try again"),
    }
}
