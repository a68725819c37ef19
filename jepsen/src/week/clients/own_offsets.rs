//! A consumer that keeps its offsets itself, as broadcasting consumers and Flink do. No recovery can reset them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use raftmq_client::{MessageQueue, PullConsumer};
use tokio::task::JoinSet;

use super::remoting::record;
use super::{RESEND_PAUSE, ROUTE_INTERVAL};
use crate::week::history::{Group, History};

const BATCH: i32 = 32;
const LONG_POLL: Duration = Duration::from_secs(5);

/// Reads every queue of the group's topics from its beginning, until it is dropped.
pub async fn consume(consumer: PullConsumer, group: Group, history: Arc<History>) {
    let consumer = Arc::new(consumer);
    let (mut known, mut tasks) = (BTreeSet::new(), JoinSet::new());
    loop {
        for topic in group.topics {
            for queue in consumer.queues(topic.name()).await.unwrap_or_default() {
                if known.insert(queue.clone()) {
                    tasks.spawn(read(consumer.clone(), queue, group, history.clone()));
                }
            }
        }
        tokio::time::sleep(ROUTE_INTERVAL).await;
    }
}

async fn read(
    consumer: Arc<PullConsumer>,
    queue: MessageQueue,
    group: Group,
    history: Arc<History>,
) {
    let mut offset = 0;
    loop {
        match consumer
            .pull(&queue, "*", offset, BATCH, Some(LONG_POLL))
            .await
        {
            Ok(pulled) => {
                if pulled.messages.is_empty() {
                    tokio::time::sleep(RESEND_PAUSE / 10).await;
                }
                record(&history, group, pulled.messages);
                offset = pulled.next_begin_offset;
            }
            Err(_) => tokio::time::sleep(RESEND_PAUSE).await,
        }
    }
}
