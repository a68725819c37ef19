//! A producer with a steady rate and a consumer, written as an application would.
//!
//! The producer retries a failed send until it is acknowledged. An application that may not lose messages must do the
//! same. The message keeps its unique id, as a Java `Message` that is sent again does.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_client::{
    ClientConfig, ConsumeFrom, ConsumeStatus, Message, Producer, ProducerConfig, PushConfig,
    PushConsumer, SendResult, SendStatus,
};
use raftmq_remoting::message::{properties, unique_id};
use tokio::task::JoinHandle;

use crate::access::ClientAccess;
use crate::error::TestbedError;
use crate::load::tally::MessageTally;

/// Most messages in flight; every application needs such a limit.
const MAX_IN_FLIGHT: usize = 1024;
/// Pause before a failed message is sent again.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How often the producer sends due messages.
const TICK: Duration = Duration::from_millis(2);
/// Time limit of a send. It is shorter than the default, so that the producer notices a broker that hangs.
const SEND_TIMEOUT: Duration = Duration::from_secs(3);

/// Addresses, names and rate of the load.
#[derive(Clone, Debug)]
pub struct TrafficOptions {
    pub namesrv: String,
    pub topic: String,
    pub producer_group: String,
    pub consumer_group: String,
    /// Messages a second.
    pub rate: u32,
    /// `pollNameServerInterval` of both clients. None: all their settings are RocketMQ's defaults.
    pub route_poll: Option<Duration>,
}

impl TrafficOptions {
    fn client(&self, access: &ClientAccess) -> ClientConfig {
        let defaults = access.config(&self.namesrv);
        let Some(route_poll) = self.route_poll else {
            return defaults;
        };
        ClientConfig {
            poll_name_server_interval: route_poll,
            // A broker that came back should know its consumers before it becomes the master.
            heartbeat_broker_interval: Duration::from_secs(1),
            connect_timeout: Duration::from_secs(1),
            ..defaults
        }
    }
}

struct Unacknowledged {
    number: u64,
    unique_id: String,
}

struct Shared {
    producer: Producer,
    tally: Arc<MessageTally>,
    topic: String,
    /// Messages sent and not acknowledged, including those that wait for a retry.
    in_flight: AtomicUsize,
    /// Messages to send again and when, oldest first. `in_flight` limits them.
    again: Mutex<VecDeque<(Instant, Unacknowledged)>>,
    last_error: Mutex<String>,
    failed: AtomicU64,
    no_new: AtomicBool,
    stop: AtomicBool,
}

/// The running producer.
pub struct SteadyProducer {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

impl Drop for SteadyProducer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl SteadyProducer {
    /// Connects and starts to send.
    ///
    /// # Errors
    /// The topic has no route.
    pub async fn start(
        options: &TrafficOptions,
        tally: Arc<MessageTally>,
    ) -> Result<Self, TestbedError> {
        Self::start_with_access(options, tally, &ClientAccess::default()).await
    }

    /// As [`Self::start`], with a user and TLS.
    ///
    /// # Errors
    /// The same.
    pub async fn start_with_access(
        options: &TrafficOptions,
        tally: Arc<MessageTally>,
        access: &ClientAccess,
    ) -> Result<Self, TestbedError> {
        let mut config = ProducerConfig::new(&options.namesrv, &options.producer_group);
        config.client = options.client(access);
        config.send_timeout = SEND_TIMEOUT;
        let producer = Producer::new(config)?;
        producer.prepare(&options.topic).await?;
        let shared = Arc::new(Shared {
            producer,
            tally,
            topic: options.topic.clone(),
            in_flight: AtomicUsize::new(0),
            again: Mutex::default(),
            last_error: Mutex::default(),
            failed: AtomicU64::new(0),
            no_new: AtomicBool::new(false),
            stop: AtomicBool::new(false),
        });
        let task = tokio::spawn(run(shared.clone(), options.rate));
        Ok(Self { shared, task })
    }

    /// The reason of the last failed send; empty without one.
    pub fn last_error(&self) -> String {
        self.shared.last_error.lock().clone()
    }

    /// The number of failed sends so far; every try counts.
    pub fn failed(&self) -> u64 {
        self.shared.failed.load(Ordering::Relaxed)
    }

    /// Stops sending new messages and waits until those in flight are acknowledged, at most for `limit`. Returns how
    /// many are not.
    pub async fn finish(self, limit: Duration) -> usize {
        let deadline = Instant::now() + limit;
        self.shared.no_new.store(true, Ordering::Relaxed);
        let left = || self.shared.in_flight.load(Ordering::Relaxed);
        while left() > 0 && Instant::now() < deadline {
            tokio::time::sleep(TICK).await;
        }
        self.shared.stop.store(true, Ordering::Relaxed);
        let left = left();
        self.shared.producer.shutdown().await;
        left
    }
}

/// Sends what is due: retries first, then new messages, never faster than twice the rate.
async fn run(shared: Arc<Shared>, rate: u32) {
    let mut clock = tokio::time::interval(TICK);
    clock.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut due = 0.0;
    let mut last = Instant::now();
    loop {
        clock.tick().await;
        if shared.stop.load(Ordering::Relaxed) {
            return;
        }
        let now = Instant::now();
        // After an outage the producer does not catch up in a burst.
        due = (due + (now - last).as_secs_f64() * f64::from(rate)).min(f64::from(rate) / 10.0);
        last = now;
        while let Some(again) = shared.next_again(now) {
            send(&shared, again);
        }
        while due >= 1.0
            && !shared.no_new.load(Ordering::Relaxed)
            && shared.in_flight.load(Ordering::Relaxed) < MAX_IN_FLIGHT
        {
            let Some(number) = shared.tally.next() else {
                break;
            };
            due -= 1.0;
            shared.in_flight.fetch_add(1, Ordering::Relaxed);
            let unique_id = unique_id();
            send(&shared, Unacknowledged { number, unique_id });
        }
    }
}

fn send(shared: &Arc<Shared>, sent: Unacknowledged) {
    let message = Message::new(shared.topic.as_str(), shared.tally.body(sent.number))
        .property(properties::UNIQ_KEY, sent.unique_id.as_str());
    let ended = shared.clone();
    shared
        .producer
        .send_with(message, move |result| ended.ended(sent, result));
}

impl Shared {
    fn next_again(&self, now: Instant) -> Option<Unacknowledged> {
        let mut again = self.again.lock();
        match again.front() {
            Some((when, _)) if *when <= now => again.pop_front().map(|(_, message)| message),
            _ => None,
        }
    }

    fn ended(
        &self,
        message: Unacknowledged,
        result: Result<SendResult, raftmq_client::ClientError>,
    ) {
        let why = match result {
            Ok(sent) if sent.status == SendStatus::Ok => {
                self.tally.acked(message.number);
                self.in_flight.fetch_sub(1, Ordering::Relaxed);
                return;
            }
            Ok(sent) => format!("{:?}", sent.status),
            Err(e) => e.to_string(),
        };
        *self.last_error.lock() = why;
        self.failed.fetch_add(1, Ordering::Relaxed);
        self.again
            .lock()
            .push_back((Instant::now() + RETRY_PAUSE, message));
    }
}

/// Starts a consumer that reads from the first message on and counts what it gets.
///
/// # Errors
/// No name server answers.
pub async fn start_consumer(
    options: &TrafficOptions,
    tally: Arc<MessageTally>,
) -> Result<PushConsumer, TestbedError> {
    start_consumer_with_access(options, tally, &ClientAccess::default()).await
}

/// As [`start_consumer`], with a user and TLS.
///
/// # Errors
/// The same.
pub async fn start_consumer_with_access(
    options: &TrafficOptions,
    tally: Arc<MessageTally>,
    access: &ClientAccess,
) -> Result<PushConsumer, TestbedError> {
    let mut config = PushConfig::new(&options.namesrv, &options.consumer_group)
        .subscribe(&options.topic, "*")?;
    config.client = options.client(access);
    config.from = ConsumeFrom::FirstOffset;
    if options.route_poll.is_some() {
        config.consume_batch = 32;
        config.consume_concurrency = 8;
        config.rebalance_interval = Duration::from_secs(2);
        config.commit_interval = Duration::from_secs(1);
        config.shutdown_wait = Duration::from_secs(2);
    }
    let listener = move |messages: Vec<raftmq_client::ReceivedMessage>| {
        for message in &messages {
            tally.consumed(&message.body);
        }
        std::future::ready(ConsumeStatus::Success)
    };
    Ok(PushConsumer::start(config, listener).await?)
}
