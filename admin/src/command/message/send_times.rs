//! `checkMsgSendRT` and `sendMsgStatus`: how long sends take. They store messages in the topics that they name.

use std::time::{Duration, Instant};

use raftmq_client::{Admin, Message, MessageQueue, Producer};
use serde::Serialize;

use super::send;
use crate::{brokers, output, table};

#[derive(clap::Args)]
pub struct TopicArgs {
    /// The topic that gets the messages
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    /// Messages to send
    #[arg(short = 'a', long = "amount", value_name = "N", default_value_t = 100)]
    amount: usize,
    /// Message size in bytes
    #[arg(
        short = 's',
        long = "size",
        value_name = "BYTES",
        default_value_t = 128
    )]
    size: usize,
}

#[derive(clap::Args)]
pub struct SetArgs {
    /// The broker set; it has a topic of its own name, which gets the messages
    #[arg(short = 'b', long = "brokerName", value_name = "SET")]
    set: String,
    /// Message size in bytes
    #[arg(
        short = 's',
        long = "messageSize",
        value_name = "BYTES",
        default_value_t = 128
    )]
    size: usize,
    /// Messages to send
    #[arg(short = 'c', long = "count", value_name = "N", default_value_t = 50)]
    count: usize,
}

/// A message that was sent, or was not.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Sent {
    broker_name: String,
    queue_id: i32,
    success: bool,
    rt_ms: u128,
}

/// A message of that size.
pub fn message(topic: &str, size: usize) -> Message {
    Message::new(topic, "a".repeat(size))
}

/// The mean of the times without the first: it has to connect.
pub fn mean(times: &[Duration]) -> Duration {
    let rest = times.get(1..).unwrap_or_default();
    let count = u32::try_from(rest.len()).unwrap_or(u32::MAX);
    rest.iter().sum::<Duration>() / count.max(1)
}

/// Milliseconds, to the hundredth.
pub fn in_ms(time: Duration) -> String {
    format!("{:.2}", time.as_secs_f64() * 1000.0)
}

/// # Errors
/// There is no such topic. A message that cannot be sent is a line of the table.
pub async fn of_topic(admin: &Admin, args: &TopicArgs) -> anyhow::Result<()> {
    brokers::route(admin, &args.topic).await?;
    let producer = send::producer(admin)?;
    let queues = producer.prepare(&args.topic).await?.publish.clone();
    anyhow::ensure!(!queues.is_empty(), send::no_writable_queue(&args.topic));
    let mut all = Vec::new();
    let mut times = Vec::new();
    for queue in queues.iter().cycle().take(args.amount) {
        let began = Instant::now();
        let sent = producer.send_to(message(&args.topic, args.size), queue.clone());
        let success = sent.await.is_ok();
        times.push(began.elapsed());
        all.push(line(queue, success, began.elapsed()));
    }
    send::leave(&producer).await;
    let mean = in_ms(mean(&times));
    output::show(&all, |all| format!("{}Avg RT: {mean}\n", render(all)))
}

fn line(queue: &MessageQueue, success: bool, time: Duration) -> Sent {
    Sent {
        broker_name: queue.broker_name.clone(),
        queue_id: queue.queue_id,
        success,
        rt_ms: time.as_millis(),
    }
}

fn render(all: &[Sent]) -> String {
    let row = |sent: &Sent| {
        [
            sent.broker_name.clone(),
            sent.queue_id.to_string(),
            sent.success.to_string(),
            sent.rt_ms.to_string(),
        ]
    };
    let rows: Vec<_> = all.iter().map(row).collect();
    table::render(["#Broker Name", "#QID", "#Send Result", "#RT"], &rows)
}

/// # Errors
/// There is no such set, or a message cannot be sent.
pub async fn of_set(admin: &Admin, args: &SetArgs) -> anyhow::Result<()> {
    brokers::route(admin, &args.set).await?;
    let producer = send::producer(admin)?;
    let done = send_to_set(&producer, args).await;
    send::leave(&producer).await;
    done
}

async fn send_to_set(producer: &Producer, args: &SetArgs) -> anyhow::Result<()> {
    /// Bytes of the first message, which has to connect.
    const FIRST: usize = 16;
    producer.send(message(&args.set, FIRST)).await?;
    for _ in 0..args.count {
        let began = Instant::now();
        let sent = producer.send(message(&args.set, args.size)).await?;
        let time = began.elapsed().as_millis();
        output::print(&format!(
            "rt={time}ms, SendResult={}\n",
            send::described(&sent, &args.set)
        ))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_time_does_not_count() {
        let ms = Duration::from_millis;
        assert_eq!(mean(&[ms(900), ms(2), ms(4)]), ms(3));
        assert_eq!((mean(&[ms(9)]), mean(&[])), (ms(0), ms(0)));
        assert_eq!(in_ms(Duration::from_micros(1234)), "1.23");
    }
}
