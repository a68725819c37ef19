//! Topics, groups and connections that come and go. No name is used twice, so whatever a broker keeps for one adds up.

use std::sync::Arc;
use std::time::Duration;

use raftmq_client::{Message, PullConsumer};
use raftmq_remoting::ClientOptions;
use raftmq_testbed::TestbedError;

use super::{Load, REQUEST_TIMEOUT};
use crate::half_messages;
use crate::soak::cluster::CLUSTER;
use crate::soak::options::{Control, SETS};

const VISIT_INTERVAL: Duration = Duration::from_secs(5);
const CONNECTION_INTERVAL: Duration = Duration::from_millis(200);

/// Creates a topic and a group, uses them with new clients, and deletes them, again and again.
pub(super) async fn topics_and_groups(load: Arc<Load>) {
    for number in 0.. {
        load.next_tick(VISIT_INTERVAL).await;
        if load.is_ending() || visit(&load, &format!("visitor-{number}")).await.is_none() {
            return;
        }
        load.ledger.lock().totals.visits += 1;
    }
}

async fn visit(load: &Load, name: &str) -> Option<()> {
    let mqadmin = async |args: String| {
        load.retry("a visitor", || load.cluster.mqadmin(&args))
            .await
    };
    mqadmin(format!("updateTopic -c {CLUSTER} -t {name} -r 1 -w 1")).await?;
    mqadmin(format!("updateSubGroup -c {CLUSTER} -g {name}")).await?;
    load.retry("a visitor", || send_and_consume(load, name))
        .await?;
    if load.options.control != Some(Control::Leak) {
        load.retry("a visitor", || delete(load, name)).await?;
    }
    Some(())
}

/// A name server that has just started may lack a set. So each set is asked whether something is left.
async fn delete(load: &Load, name: &str) -> Result<(), TestbedError> {
    let (cluster, admin) = (&load.cluster, &load.cluster.admin);
    cluster
        .mqadmin(&format!("deleteSubGroup -c {CLUSTER} -g {name} -r true"))
        .await?;
    cluster
        .mqadmin(&format!("deleteTopic -c {CLUSTER} -t {name} -y"))
        .await?;
    for (set, addr) in load.masters() {
        let (topics, groups) = (admin.topics_at(&addr).await?, admin.groups_at(&addr).await?);
        if let Some(left) = topics
            .keys()
            .chain(groups.keys())
            .find(|n| n.ends_with(name))
        {
            return Err(TestbedError::Failed(format!("{set} still has {left}")));
        }
    }
    Ok(())
}

/// One message goes through each set.
async fn send_and_consume(load: &Load, name: &str) -> Result<(), TestbedError> {
    let producer = load.producer(name)?;
    let consumer = PullConsumer::new(load.cluster.client_config.clone(), name)?;
    let queues = consumer.queues(name).await?;
    if queues.len() < SETS {
        return Err(TestbedError::Failed(format!(
            "the route of {name} lacks a set"
        )));
    }
    for queue in queues {
        let message = Message::new(name, name.to_owned()).keys(name);
        let sent = producer.send_to(message, queue.clone()).await?;
        let pulled = consumer
            .pull(&queue, "*", sent.queue_offset, 1, Some(REQUEST_TIMEOUT))
            .await?;
        if pulled
            .messages
            .first()
            .is_none_or(|m| m.msg_id != sent.msg_id)
        {
            return Err(TestbedError::Failed(format!(
                "{sent:?} is not in {queue:?}"
            )));
        }
        consumer
            .commit_offset(&queue, pulled.next_begin_offset)
            .await?;
    }
    producer.shutdown().await;
    consumer.shutdown().await;
    Ok(())
}

/// Connects, registers as a producer and disconnects without a farewell, again and again.
pub(super) async fn connections(load: Arc<Load>) {
    for number in (0_usize..).take_while(|_| !load.is_ending()) {
        load.next_tick(CONNECTION_INTERVAL).await;
        let (_, addr) = &load.masters()[number % SETS];
        let (client, name) = (
            load.cluster
                .machines
                .access()
                .remoting(ClientOptions::default(), None),
            format!("connection-{number}"),
        );
        // Failures are those of the faults; the other clients notice a broker that stays away.
        let _ = client
            .invoke(
                addr,
                half_messages::heartbeat(&name, &name),
                REQUEST_TIMEOUT,
            )
            .await;
        client.close();
    }
}
