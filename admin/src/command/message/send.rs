//! `sendMessage`.

use std::time::Duration;

use anyhow::anyhow;
use raftmq_client::{
    Admin, ClientError, Message, MessageQueue, Producer, ProducerConfig, SendResult, SendStatus,
};
use raftmq_remoting::clock::machine_ms;
use serde::Serialize;

use crate::{output, table};

/// The producer group of everything that this tool sends.
pub const GROUP: &str = "MQADMIN";
/// Longest wait for the brokers to forget the producer.
const GOODBYE: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    #[arg(short = 'p', long = "body", value_name = "TEXT")]
    body: String,
    /// Message keys, separated by spaces
    #[arg(short = 'k', long = "key", value_name = "KEYS")]
    keys: Option<String>,
    #[arg(short = 'c', long = "tags", value_name = "TAG")]
    tags: Option<String>,
    /// To this broker set
    #[arg(short = 'b', long = "broker", value_name = "SET")]
    broker: Option<String>,
    /// To this queue of that set
    #[arg(short = 'i', long = "qid", value_name = "ID", requires = "broker")]
    queue: Option<i32>,
    /// Accepts only false, because brokers trace a message without a client's report
    #[arg(short = 'm', long = "msgTraceEnable", value_name = "false", value_parser = no_trace)]
    trace: Option<bool>,
}

fn no_trace(text: &str) -> Result<bool, String> {
    match text {
        "false" => Ok(false),
        _ => Err(
            "this tool reports no trace; `mqadmin trace ID` shows the broker's trace of a message"
                .to_owned(),
        ),
    }
}

/// # Errors
/// The message is not stored, or the outcome is unknown.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let mut message = Message::new(&args.topic, args.body.clone());
    if let Some(keys) = &args.keys {
        message = message.keys(keys);
    }
    if let Some(tags) = &args.tags {
        message = message.tags(tags);
    }
    let route = admin.topic_route(&args.topic).await;
    let sent = send(admin, message, args).await?;
    if matches!(route, Err(ClientError::NoRoute { .. })) {
        // Perhaps a mistyped name.
        eprintln!("mqadmin: {} is a new topic", args.topic);
    }
    show(&sent)
}

async fn send(admin: &Admin, message: Message, args: &Args) -> anyhow::Result<SendResult> {
    let producer = producer(admin)?;
    let route = producer.prepare(&args.topic).await?;
    let wanted = |queue: &&MessageQueue| {
        let broker = args.broker.as_ref();
        broker.is_none_or(|broker| *broker == queue.broker_name)
            && args.queue.is_none_or(|id| id == queue.queue_id)
    };
    let queues: Vec<_> = route.publish.iter().filter(wanted).collect();
    // Each run is a new producer. The time spreads their messages over the queues.
    let turn = usize::try_from(machine_ms()).unwrap_or_default();
    let queue = queues.get(turn % queues.len().max(1));
    let queue = *queue.ok_or_else(|| match route.publish.is_empty() {
        true => no_writable_queue(&args.topic),
        false => anyhow!("there is no such queue of {}", args.topic),
    })?;
    let sent = producer.send_to(message, queue.clone()).await;
    leave(&producer).await;
    Ok(sent?)
}

/// A route does not say why a producer can use none of its queues.
pub fn no_writable_queue(topic: &str) -> anyhow::Error {
    anyhow!(
        "no master is available for {topic}, or it is read-only (perm, brokerPermission or wipeWritePerm): see mqadmin \
         topicRoute -t {topic}"
    )
}

/// # Errors
/// The name server list is malformed.
pub fn producer(admin: &Admin) -> anyhow::Result<Producer> {
    Ok(Producer::new(ProducerConfig {
        client: admin.config(),
        ..ProducerConfig::new("", GROUP)
    })?)
}

/// Ends a producer. A broker that hangs is not waited for.
pub async fn leave(producer: &Producer) {
    let _ = tokio::time::timeout(GOODBYE, producer.shutdown()).await;
}

/// RocketMQ's name of an outcome.
fn status(sent: &SendResult) -> &'static str {
    match sent.status {
        SendStatus::Ok => "SEND_OK",
        SendStatus::FlushDiskTimeout => "FLUSH_DISK_TIMEOUT",
        SendStatus::FlushSlaveTimeout => "FLUSH_SLAVE_TIMEOUT",
        SendStatus::SlaveNotAvailable => "SLAVE_NOT_AVAILABLE",
    }
}

/// The result of a send.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Sent {
    broker_name: String,
    queue_id: i32,
    send_result: &'static str,
    msg_id: String,
    offset_msg_id: String,
    queue_offset: i64,
}

pub fn show(sent: &SendResult) -> anyhow::Result<()> {
    let sent = Sent {
        broker_name: sent.broker.clone(),
        queue_id: sent.queue_id,
        send_result: status(sent),
        msg_id: sent.msg_id.clone(),
        offset_msg_id: sent.offset_msg_id.clone(),
        queue_offset: sent.queue_offset,
    };
    output::show(&sent, render)
}

fn render(sent: &Sent) -> String {
    let row = [
        sent.broker_name.clone(),
        sent.queue_id.to_string(),
        sent.send_result.to_owned(),
        sent.msg_id.clone(),
    ];
    table::render(["#Broker Name", "#QID", "#Send Result", "#MsgId"], &[row])
}

/// A send in one line, as RocketMQ's tool prints it.
pub fn described(sent: &SendResult, topic: &str) -> String {
    format!(
        "SendResult [sendStatus={}, msgId={}, offsetMsgId={}, messageQueue=MessageQueue [topic={topic}, \
         brokerName={}, queueId={}], queueOffset={}, recallHandle=null]",
        status(sent),
        sent.msg_id,
        sent.offset_msg_id,
        sent.broker,
        sent.queue_id,
        sent.queue_offset
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_that_is_stored() {
        let sent = Sent {
            broker_name: "broker-a".into(),
            queue_id: 3,
            send_result: "SEND_OK",
            msg_id: "7F01".into(),
            offset_msg_id: String::new(),
            queue_offset: 9,
        };
        assert_eq!(
            render(&sent),
            "\
#Broker Name  #QID  #Send Result  #MsgId
broker-a         3  SEND_OK       7F01
"
        );
    }
}
