//! The telemetry stream as the broker uses it to notify and ask a client.

use std::any::Any;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;
use raftmq_broker_core::access::Rights;
use raftmq_broker_core::access::policy::{Action, Resource};
use raftmq_broker_core::clients::line::{ClientQuestion, Line, Notice};
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_proto::rocketmq::telemetry_command::Command;
use raftmq_proto::rocketmq::{
    Code, PrintThreadStackTraceCommand, RecoverOrphanedTransactionCommand, Status,
    TelemetryCommand, VerifyMessageCommand,
};
use raftmq_remoting::body::{ConsumeMessageDirectlyResult, ConsumeResult, ConsumerRunningInfo};
use raftmq_remoting::channel::next_id;
use raftmq_remoting::json;
use tokio::sync::{Notify, mpsc, oneshot};

use super::message::{DeliveryFields, resource, show};
use super::{codes, transaction};

/// Commands to one client that are not answered yet.
const MAX_ASKED: usize = 64;

/// Sends commands to the client. None: the stream is closed.
type Out = Option<mpsc::Sender<Result<TelemetryCommand, tonic::Status>>>;

/// See the module's text.
pub struct GrpcLine {
    id: u64,
    remote: SocketAddr,
    opened_ms: i64,
    /// The permissions of the user who opened the stream.
    rights: Rights,
    /// The name of the set that uses it.
    set: Arc<str>,
    out: Mutex<Out>,
    closed: Notify,
    asked: Mutex<HashMap<String, oneshot::Sender<Vec<u8>>>>,
}

impl GrpcLine {
    pub fn new(
        remote: SocketAddr,
        opened_ms: i64,
        out: mpsc::Sender<Result<TelemetryCommand, tonic::Status>>,
        rights: Rights,
        set: Arc<str>,
    ) -> Self {
        Self {
            id: next_id(),
            remote,
            opened_ms,
            rights,
            set,
            out: Mutex::new(Some(out)),
            closed: Notify::new(),
            asked: Mutex::default(),
        }
    }

    /// Sends a command. False: the client does not read, or is gone.
    pub fn send(&self, command: Command) -> bool {
        let out = self.out.lock();
        let command = TelemetryCommand {
            status: Some(codes::ok(LocalState::of(&command))),
            command: Some(command),
        };
        out.as_ref()
            .is_some_and(|out| out.try_send(Ok(command)).is_ok())
    }

    /// Runs until the broker closes the stream.
    pub async fn closes(&self) {
        self.closed.notified().await;
    }

    /// Gives the client's answer, as JSON, to the administrator who has asked for it.
    pub fn answered(&self, status: Option<Status>, answer: Command) {
        let code = status.map_or(Code::Ok, |status| status.code());
        let (nonce, body) = match answer {
            Command::ThreadStackTrace(trace) => {
                let info = ConsumerRunningInfo {
                    jstack: trace.thread_stack_trace,
                    ..Default::default()
                };
                (trace.nonce, json::to_bytes(&info))
            }
            Command::VerifyMessageResult(result) => {
                let told = ConsumeMessageDirectlyResult {
                    consume_result: match code {
                        Code::Ok => ConsumeResult::Success,
                        Code::FailedToConsumeMessage => ConsumeResult::Later,
                        _ => ConsumeResult::ReturnNull,
                    },
                    remark: Some("from gRPC client".to_owned()),
                    ..Default::default()
                };
                (result.nonce, json::to_bytes(&told))
            }
            _ => return,
        };
        if let Some(waits) = self.asked.lock().remove(&nonce) {
            let _ = waits.send(body.to_vec());
        }
    }
}

impl Line for GrpcLine {
    fn id(&self) -> u64 {
        self.id
    }

    fn remote(&self) -> SocketAddr {
        self.remote
    }

    fn protocol(&self) -> &'static str {
        "grpc"
    }

    fn is_closed(&self) -> bool {
        self.out.lock().as_ref().is_none_or(mpsc::Sender::is_closed)
    }

    fn is_congested(&self) -> bool {
        // The rest is for settings, and for the other sets that write to this stream at the same moment.
        let out = self.out.lock();
        (out.as_ref())
            .is_some_and(|out| !out.is_closed() && out.capacity() <= out.max_capacity() / 2)
    }

    fn opened_ms(&self) -> i64 {
        self.opened_ms
    }

    fn close(&self, _: &str) {
        self.out.lock().take();
        self.closed.notify_one();
    }

    fn may_send_to(&self, topic: &str) -> bool {
        let may = self.rights.permit(Resource::topic(topic), &[Action::Pub]);
        may.is_ok()
    }

    fn tell(&self, notice: &Notice) {
        let Notice::CheckTransaction(half) = notice else {
            // These clients need neither notice: every consumer of a group pops from all queues, and the broker keeps
            // the offsets.
            return;
        };
        let fields = DeliveryFields {
            topic: &resource(&half.topic),
            handle: None,
            invisible_ms: 0,
            tries: 0,
            group: None,
        };
        let Some(message) = show(&half.record, fields) else {
            return;
        };
        let unique = half.unique_id.as_deref().unwrap_or_default();
        self.send(Command::RecoverOrphanedTransactionCommand(
            RecoverOrphanedTransactionCommand {
                message: Some(message),
                transaction_id: transaction::id(
                    unique,
                    half.position,
                    half.queue_offset,
                    &self.set,
                ),
            },
        ));
    }

    fn ask(&self, question: ClientQuestion) -> Option<oneshot::Receiver<Vec<u8>>> {
        // The client's answer goes to all sets that it is connected to.
        let nonce = format!("{}@{}", next_id(), self.set);
        let command = match question {
            ClientQuestion::RunningInfo => {
                Command::PrintThreadStackTraceCommand(PrintThreadStackTraceCommand {
                    nonce: nonce.clone(),
                })
            }
            ClientQuestion::Consume { topic, record } => {
                let fields = DeliveryFields {
                    topic: &resource(&topic),
                    handle: None,
                    invisible_ms: 0,
                    tries: 0,
                    group: None,
                };
                Command::VerifyMessageCommand(VerifyMessageCommand {
                    nonce: nonce.clone(),
                    message: Some(show(&record, fields)?),
                })
            }
        };
        let (told, hears) = oneshot::channel();
        {
            let mut asked = self.asked.lock();
            asked.retain(|_, waits| !waits.is_closed());
            if asked.len() >= MAX_ASKED {
                return None;
            }
            asked.insert(nonce, told);
        }
        self.send(command).then_some(hears)
    }

    fn as_any(&self) -> &dyn Any {
        self
    }
}
