//! Four ways to send: waited for, by callback, one-way, and several messages as a batch.
//!
//!     cargo run --release -p raftmq-client --example produce

mod common;

use raftmq_client::Message;
use tokio::sync::mpsc;

const TOPIC: &str = "rust-produce";
const EACH: usize = 10;

#[tokio::main]
async fn main() -> common::Outcome {
    let producer = common::producer("rust-produce-producer")?;
    let mut sent = Vec::new();

    // Waited for: returns when a majority of the replicas has the message.
    for text in common::texts("waited for", EACH) {
        common::send(&producer, Message::new(TOPIC, text.clone())).await?;
        sent.push(text);
    }
    println!("waited for: {EACH} stored");

    // By callback: returns at once, and costs no task. Failed messages are sent again.
    let (answers, mut failed) = mpsc::unbounded_channel();
    for text in common::texts("by callback", EACH) {
        let message = Message::new(TOPIC, text.clone());
        let (again, answers) = (message.clone(), answers.clone());
        producer.send_with(message, move |result| {
            if result.is_err() {
                // fails only when nobody waits any more
                let _ = answers.send(again);
            }
        });
        sent.push(text);
    }
    drop(answers);
    let mut retried = 0;
    while let Some(message) = failed.recv().await {
        common::send(&producer, message).await?;
        retried += 1;
    }
    println!("by callback: {EACH} stored, sent again: {retried}");

    // One-way: nobody answers. Messages are lost while there is no master.
    for text in common::texts("one-way", EACH) {
        producer
            .send_oneway(Message::new(TOPIC, text.clone()))
            .await?;
        sent.push(text);
    }
    println!("one-way: {EACH} sent");

    // Batch: one request for several messages of a topic.
    let batch = common::texts("batch", EACH);
    let messages: Vec<_> = batch
        .iter()
        .map(|text| Message::new(TOPIC, text.clone()))
        .collect();
    common::retried(async || producer.send_batch(messages.clone()).await).await?;
    sent.extend(batch);
    println!("batch: {EACH} stored");

    let (received, consumer) = common::collect("rust-produce-consumer", TOPIC).await?;
    received.wait_for(&sent).await?;
    println!("received: all {}", sent.len());
    consumer.shutdown().await;
    producer.shutdown().await;
    Ok(())
}
