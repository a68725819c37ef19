//! Waits until a starting cluster takes a message.

use std::time::{Duration, Instant};

use raftmq_client::{Message, Producer, ProducerConfig};
use raftmq_testbed::TestbedError;

use super::Args;
use super::topics::prepare_topics;

/// Pause between two tries. It limits how exactly the start is measured.
const PAUSE: Duration = Duration::from_millis(20);

/// Creates the topic and sends one message, again and again until both succeed.
///
/// # Errors
/// They do not succeed within `--seconds`.
pub async fn run(args: &Args) -> Result<(), TestbedError> {
    let deadline = Instant::now() + Duration::from_secs(args.seconds);
    loop {
        match send_one(args).await {
            Ok(()) => return Ok(()),
            Err(e) if Instant::now() >= deadline => {
                let what = format!("no message accepted ({e})");
                return Err(TestbedError::Timeout {
                    what,
                    seconds: args.seconds,
                });
            }
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

async fn send_one(args: &Args) -> Result<(), TestbedError> {
    prepare_topics(args).await?;
    let mut config = ProducerConfig::new(&args.namesrv, "mqbench-probe");
    config.client = args.access.config(&args.namesrv);
    config.send_timeout = Duration::from_secs(1);
    let producer = Producer::new(config)?;
    let sent = producer.send(Message::new(&args.topic, "probe")).await;
    producer.shutdown().await;
    sent?;
    Ok(())
}
