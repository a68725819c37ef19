//! A load process: consumers that wait for messages. It prints its [`Progress`] as lines of JSON until it is killed.

use std::ops::Range;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use raftmq_proto::rocketmq::settings::PubSub;
use raftmq_proto::rocketmq::{
    Broker, ClientType, MessageQueue, Settings, Subscription, SubscriptionEntry,
};
use raftmq_remoting::message::StoredRecord;
use raftmq_testbed::load::grpc::{GrpcClient, resource};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tonic::transport::Endpoint;

use crate::Result;
use crate::client::{Client, SETS, TIMEOUT, retry};
use crate::requests::{self, group, topic};

pub const TOPICS: usize = 10;
/// Consumers of a remoting group in each set, and the most queues of each.
const MEMBERS: usize = 20;
const MOST_PULLS: usize = 4;
const START_INTERVAL: Duration = Duration::from_millis(2);
const PRINT_INTERVAL: Duration = Duration::from_millis(100);
const ERROR_PAUSE: Duration = Duration::from_secs(1);
const HEARTBEAT: Duration = Duration::from_secs(30);
const GRPC_HEARTBEAT: Duration = Duration::from_secs(10);
const GRPC_POLL: Duration = Duration::from_secs(20);
const INVISIBLE: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum Protocol {
    Remoting,
    Grpc,
}

impl Protocol {
    /// Queues of a topic in each set.
    pub fn queues(self) -> usize {
        match self {
            Self::Remoting => MEMBERS * MOST_PULLS,
            Self::Grpc => 1,
        }
    }

    pub fn group_of(self, consumer: usize) -> usize {
        match self {
            Self::Remoting => consumer / SETS / MEMBERS,
            // Members of a group would take each other's messages.
            Self::Grpc => consumer / SETS,
        }
    }

    /// Three connections have ten pulls.
    pub fn polls_of(self, consumer: usize) -> usize {
        match (self, consumer / SETS % 3) {
            (Self::Remoting, 0) => MOST_PULLS,
            (Self::Remoting, _) => MOST_PULLS - 1,
            (Self::Grpc, _) => 1,
        }
    }
}

/// The consumers of one process.
#[derive(Serialize, Deserialize)]
pub struct Share {
    pub protocol: Protocol,
    pub name_servers: Vec<String>,
    pub numbers: Range<usize>,
}

/// The body of a message is the number of its stage.
#[derive(Clone, Copy)]
pub enum Stage {
    Connected,
    BeforeKill,
    AfterKill,
}

/// The stages that one long poll has reached.
type Seen = [bool; 3];

#[derive(Default, Serialize, Deserialize)]
pub struct Progress {
    /// The number of long polls that have reached each stage.
    pub reached: [usize; 3],
    pub errors: usize,
    pub last_error: Option<String>,
}

impl Progress {
    fn note(&mut self, seen: &mut Seen, body: &[u8]) {
        if let &[stage] = body
            && let Some(seen) = seen.get_mut(usize::from(stage))
            && !std::mem::replace(seen, true)
        {
            self.reached[usize::from(stage)] += 1;
        }
    }
}

struct Consumer {
    number: usize,
    set: usize,
    group: String,
    topic: String,
    client: Arc<Client>,
    progress: Arc<Mutex<Progress>>,
}

pub async fn run(share: Share) -> Result<ExitCode> {
    let client = Arc::new(Client::new(&share.name_servers)?);
    retry(TIMEOUT, || client.refresh()).await?;
    let progress = Arc::<Mutex<Progress>>::default();
    let mut starts = tokio::time::interval(START_INTERVAL);
    for number in share.numbers {
        starts.tick().await;
        let group_number = share.protocol.group_of(number);
        let consumer = Consumer {
            number,
            set: number % SETS,
            group: group(group_number),
            topic: topic(group_number % TOPICS),
            client: client.clone(),
            progress: progress.clone(),
        };
        match share.protocol {
            Protocol::Remoting => tokio::spawn(consumer.run_remoting()),
            Protocol::Grpc => tokio::spawn(consumer.run_grpc()),
        };
    }
    loop {
        println!("{}", serde_json::to_string(&*progress.lock())?);
        sleep(PRINT_INTERVAL).await;
    }
}

impl Consumer {
    fn pause_after(&self, error: String) -> tokio::time::Sleep {
        let mut progress = self.progress.lock();
        progress.errors += 1;
        progress.last_error = Some(error);
        sleep(ERROR_PAUSE)
    }

    async fn run_remoting(self) {
        self.heartbeat().await;
        let reconnecting = Notify::new();
        let heartbeats = async {
            loop {
                let _ = timeout(HEARTBEAT, reconnecting.notified()).await;
                self.heartbeat().await;
            }
        };
        let first = self.number / SETS % MEMBERS * MOST_PULLS;
        let queues = first..first + Protocol::Remoting.polls_of(self.number);
        tokio::join!(
            heartbeats,
            join_all(queues.map(|queue| self.pull(queue, &reconnecting)))
        );
    }

    async fn heartbeat(&self) {
        let request = || requests::heartbeat(self.number / SETS, &self.group, &self.topic);
        while let Err(error) = self.client.call(self.set, self.number, request()).await {
            self.pause_after(error.to_string()).await;
        }
    }

    async fn pull(&self, queue: usize, reconnecting: &Notify) {
        let (mut seen, mut offset) = (Seen::default(), 0);
        self.progress
            .lock()
            .note(&mut seen, &[Stage::Connected as u8]);
        loop {
            match self
                .client
                .pull(
                    self.set,
                    self.number,
                    (&self.group, &self.topic, queue),
                    &mut offset,
                )
                .await
            {
                Ok(records) => {
                    for record in StoredRecord::all(&records).map_while(|record| record.ok()) {
                        self.progress.lock().note(&mut seen, record.body());
                    }
                }
                Err(error) => {
                    self.pause_after(error.to_string()).await;
                    reconnecting.notify_waiters();
                }
            }
        }
    }

    /// A gRPC route has all replicas, the leader first. After an error the next one is used, which may have to forward.
    async fn run_grpc(self) {
        let (set, mut seen) = (self.client.set(self.set), Seen::default());
        for addr in set.broker_addrs.values().cycle() {
            if let Err(error) = self.grpc_session(&set.broker_name, addr, &mut seen).await {
                self.pause_after(error.to_string()).await;
            }
        }
    }

    async fn grpc_session(&self, set: &str, addr: &str, seen: &mut Seen) -> Result {
        let endpoint = Endpoint::from_shared(format!("http://{addr}"))?;
        let client =
            GrpcClient::with_endpoint(&endpoint, &format!("mqscale-{}", self.number), TIMEOUT)?;
        let settings = Settings {
            client_type: Some(ClientType::SimpleConsumer.into()),
            pub_sub: Some(PubSub::Subscription(Subscription {
                group: Some(resource(&self.group)),
                subscriptions: vec![SubscriptionEntry {
                    topic: Some(resource(&self.topic)),
                    expression: None,
                }],
                ..Subscription::default()
            })),
            ..Settings::default()
        };
        let (_requests, mut responses) = client.present(settings).await.map_err(|e| e.why)?;
        responses.message().await?;
        let heartbeats = async {
            loop {
                sleep(GRPC_HEARTBEAT).await;
                client
                    .consumer_heartbeat(&self.group)
                    .await
                    .map_err(|e| e.why)?;
            }
        };
        tokio::select! {
            failed = heartbeats => failed,
            failed = self.receive(&client, set, seen) => failed,
        }
    }

    async fn receive(&self, client: &GrpcClient, set: &str, seen: &mut Seen) -> Result {
        let queue = MessageQueue {
            topic: Some(resource(&self.topic)),
            broker: Some(Broker {
                name: set.to_owned(),
                ..Broker::default()
            }),
            ..MessageQueue::default()
        };
        // A new group begins at the end of its topic, so it is ready only after its first call. That one is short.
        let mut wait = Duration::from_secs(1);
        loop {
            let received =
                client.receive_from((&self.group, Some(queue.clone())), 32, INVISIBLE, wait);
            let messages = received.await.map_err(|e| e.why)?;
            wait = GRPC_POLL;
            self.progress.lock().note(seen, &[Stage::Connected as u8]);
            for message in &messages {
                self.progress.lock().note(seen, &message.body);
                client
                    .ack((&self.group, &self.topic), &[message])
                    .await
                    .map_err(|e| e.why)?;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_duplicate_nor_an_old_message_counts_as_served_again() {
        let (mut progress, mut served, mut stuck) =
            (Progress::default(), Seen::default(), Seen::default());
        for _ in 0..2 {
            progress.note(&mut served, &[Stage::AfterKill as u8]);
            progress.note(&mut stuck, &[Stage::BeforeKill as u8]);
        }
        assert_eq!(progress.reached[Stage::AfterKill as usize], 1);
    }
}
