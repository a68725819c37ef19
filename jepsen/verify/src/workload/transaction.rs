//! Transactions. The sender ends some half messages; it leaves the others open until the broker asks. A message's
//! number decides whether it is committed, so every client can answer. In a history a half message that will be
//! committed is a send: once acknowledged, it must be delivered once. A message that is rolled back must never be seen.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_client::ReceivedMessage;
use raftmq_remoting::body::{HeartbeatData, ProducerData};
use raftmq_remoting::header::{
    CheckTransactionStateRequestHeader, EndTransactionRequestHeader, SendMessageResponseHeader,
    extra,
};
use raftmq_remoting::message::{parse_offset_msg_id, sysflag};
use raftmq_remoting::{
    ClientOptions, Handler, RemotingCommand, Request, request_code, response_code,
};
use tokio::sync::{Mutex, mpsc};

use super::client::{ClientContext, ClientThread, RequestFailure};
use super::log::Reader;
pub use super::open_transaction::HalfMessage;
use super::open_transaction::OpenTransaction;
use super::requests::{Delivery, unreadable};
use super::{MessageSource, value};
use crate::settings::ClientProtocol;
use crate::value::Value;

/// Settings of the brokers: they ask early and do not give up.
pub const BROKER: [(&str, &str); 3] = [
    ("transactionTimeOut", "1000"),
    ("transactionCheckInterval", "1000"),
    ("transactionCheckMax", "1000"),
];
/// When no broker has asked for this time after the end of the senders, no transaction is open.
const QUIET: Duration = Duration::from_secs(4);
/// Longest wait for that.
const LIMIT: Duration = Duration::from_secs(90);
/// Tasks that answer brokers. Each is a process of the history.
pub const ANSWERERS: u32 = 4;
/// Most questions that wait for an answer. A broker repeats a question that is dropped.
const WAITING: usize = 1024;
/// Time between two heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(500);
/// The same in an external run, which has several such producers for each set.
const EXTERNAL_HEARTBEAT: Duration = Duration::from_secs(2);

/// Whether a half message will be committed.
pub fn is_committed(message: u64) -> bool {
    value::number(message).is_multiple_of(2)
}

/// Whether its sender leaves it open until the broker asks.
fn is_open(message: u64) -> bool {
    value::number(message) % 4 >= 2
}

/// Half of the threads send, the others read.
pub async fn run(mut thread: ClientThread) {
    if thread.number % 2 == 1 {
        return Reader::default().run(&mut thread, 0).await;
    }
    let mut outgoing = MessageSource::of(&thread);
    while let Some((queue, message)) = outgoing.next(&mut thread).await {
        if let Some(half) = thread.half(queue, message).await
            && !is_open(message)
        {
            let _ = thread.end(message, &half, false).await;
        }
    }
    end_open_transactions(&mut thread).await;
}

/// An external run cannot shorten the brokers' interval of checks, so a sender ends its last transactions itself. The checks end
/// those that remain after a failure.
async fn end_open_transactions(thread: &mut ClientThread) {
    let shared = thread.shared.clone();
    let mut own = Vec::from_iter(shared.open_transactions.lock().keys().copied());
    own.retain(|message| value::sender(*message) == thread.number);
    for message in own {
        let half = shared.open_transactions.lock().get(&message).cloned();
        if let Some(half) = half
            && let Err(failure) = thread.end(message, &half, false).await
            && (failure.code.is_none() || shared.has_waited_enough())
        {
            return;
        }
    }
}

/// When a broker last asked about a transaction.
#[derive(Default)]
pub struct LastStateCheck(parking_lot::Mutex<Option<Instant>>);

impl LastStateCheck {
    /// Waits until brokers ask no more. Returns false when they still do after the limit.
    pub async fn wait(&self) -> bool {
        let began = Instant::now();
        while began.elapsed() < LIMIT {
            let since = self.0.lock().map_or(began, |at| at.max(began));
            if since.elapsed() > QUIET {
                return true;
            }
            tokio::time::sleep(HEARTBEAT).await;
        }
        false
    }
}

/// Passes the brokers' questions to the tasks that answer.
struct Questions {
    tx: mpsc::Sender<(u64, HalfMessage)>,
    set: String,
    last: Arc<LastStateCheck>,
}

impl Handler for Questions {
    fn handle(&self, request: Request) {
        if request.cmd.code != request_code::CHECK_TRANSACTION_STATE {
            return;
        }
        *self.last.0.lock() = Some(Instant::now());
        let header = request.cmd.header::<CheckTransactionStateRequestHeader>();
        let body = request.cmd.body.to_bytes();
        let (Ok(header), Ok(messages)) = (header, ReceivedMessage::decode_all(&body, &self.set))
        else {
            return;
        };
        let half = HalfMessage {
            position: header.commit_log_offset,
            queue_offset: header.tran_state_table_offset,
        };
        if let Some(message) = messages.first().and_then(|m| value::of_body(&m.body)) {
            // When the queue is full, the broker asks again.
            let _ = self.tx.try_send((message, half));
        }
    }
}

/// Registers at all brokers as a producer and answers their questions, with process numbers from `first` on. Ends when
/// it is dropped.
pub async fn answer(shared: Arc<ClientContext>, first: u32, last: Arc<LastStateCheck>) {
    let (tx, rx) = mpsc::channel(WAITING);
    let rx = Arc::new(Mutex::new(rx));
    let mut answerers = tokio::task::JoinSet::new();
    for number in (first..).take(ANSWERERS as usize) {
        let (rx, mut thread) = (rx.clone(), shared.thread(number));
        answerers.spawn(async move {
            loop {
                let Some((message, half)) = rx.lock().await.recv().await else {
                    return;
                };
                let _ = thread
                    .end(message, &OpenTransaction::Remoting(half), true)
                    .await;
            }
        });
    }
    let questions = Questions {
        tx,
        set: shared.place.set().to_owned(),
        last,
    };
    let client = shared
        .access
        .remoting(ClientOptions::default(), Some(Arc::new(questions)));
    let heartbeat = HeartbeatData {
        client_id: format!("{}@answers", shared.settings.name()),
        producer_data_set: vec![ProducerData {
            group_name: shared.settings.name().to_owned(),
        }],
        ..HeartbeatData::default()
    };
    let body = serde_json::to_vec(&heartbeat).unwrap_or_default();
    loop {
        for addr in shared.addrs() {
            let client = client.clone();
            let beat = RemotingCommand::request(request_code::HEART_BEAT).with_body(body.clone());
            tokio::spawn(async move {
                if client.invoke(&addr, beat, HEARTBEAT * 4).await.is_err()
                    && let Ok(Ok(channel)) =
                        tokio::time::timeout(Duration::ZERO, client.channel(&addr)).await
                {
                    channel.close("no answer");
                }
            });
        }
        let is_external = shared.settings.external.is_some();
        tokio::time::sleep(if is_external {
            EXTERNAL_HEARTBEAT
        } else {
            HEARTBEAT
        })
        .await;
    }
}

impl ClientThread {
    /// Sends a half message. Returns None unless it was acknowledged.
    async fn half(&mut self, q: u32, message: u64) -> Option<OpenTransaction> {
        self.may_write().await;
        let via = self.via();
        let asked = Value {
            v: Some(message),
            ..Value::queue(q, via)
        };
        self.begin("half", &asked);
        let half = match self.shared.settings.door {
            ClientProtocol::Remoting => self.half_by_remoting(via, q, message).await,
            ClientProtocol::Grpc => {
                let entry = self.send_by_grpc(via, q, message, Delivery::Now).await;
                entry.map(OpenTransaction::Grpc)
            }
        };
        match half {
            Ok(half) => {
                self.ok("half", &Value::default());
                if is_committed(message) {
                    self.shared.expect_delivery(message);
                }
                if self.shared.settings.external.is_some() {
                    self.shared
                        .open_transactions
                        .lock()
                        .insert(message, half.clone());
                }
                Some(half)
            }
            Err(failure) => {
                self.failed("half", &failure, false).await;
                None
            }
        }
    }

    async fn half_by_remoting(
        &self,
        via: u8,
        q: u32,
        message: u64,
    ) -> Result<OpenTransaction, RequestFailure> {
        let group = self.group();
        let properties = format!(
            "WAIT\u{1}true\u{2}TRAN_MSG\u{1}true\u{2}PGROUP\u{1}{group}\u{2}UNIQ_KEY\u{1}{message:032X}\u{2}"
        );
        let cmd = self.send_request(q, message, properties, sysflag::TRANSACTION_PREPARED);
        let answer = self.ask(via, cmd, self.stored()).await?;
        let header: SendMessageResponseHeader = answer.header().map_err(unreadable)?;
        let (_, position) = parse_offset_msg_id(&header.msg_id).map_err(unreadable)?;
        Ok(OpenTransaction::Remoting(HalfMessage {
            position,
            queue_offset: header.queue_offset,
        }))
    }

    /// Commits or rolls back a half message. `asked`: the broker has asked about it. A failure is in the history already.
    async fn end(
        &mut self,
        message: u64,
        half: &OpenTransaction,
        asked: bool,
    ) -> Result<(), RequestFailure> {
        self.may_write().await;
        let via = self.via();
        let commit = is_committed(message);
        let what = if commit { "commit" } else { "rollback" };
        let value = Value {
            v: Some(message),
            via: Some(via),
            detail: Some(what.to_owned()),
            ..Value::default()
        };
        self.begin("end", &value);
        let ended = match half {
            OpenTransaction::Grpc(half) => self.end_transaction_by_grpc(via, half, commit).await,
            OpenTransaction::Remoting(half) => {
                let header = EndTransactionRequestHeader {
                    topic: Some(self.queue(0).topic.into()),
                    producer_group: self.group().into(),
                    tran_state_table_offset: half.queue_offset,
                    commit_log_offset: half.position,
                    commit_or_rollback: match commit {
                        true => sysflag::TRANSACTION_COMMIT,
                        false => sysflag::TRANSACTION_ROLLBACK,
                    },
                    from_transaction_check: asked,
                    msg_id: format!("{message:032X}").into(),
                    ..EndTransactionRequestHeader::default()
                };
                let cmd = RemotingCommand::request_with(request_code::END_TRANSACTION, &header)
                    .with_ext(extra::BROKER_NAME, self.shared.place.set());
                self.ask(via, cmd, &[response_code::SUCCESS])
                    .await
                    .map(drop)
            }
        };
        match &ended {
            Ok(()) => {
                self.ok("end", &Value::default());
                self.shared.open_transactions.lock().remove(&message);
            }
            Err(failure) => self.failed("end", failure, false).await,
        }
        ended
    }
}
