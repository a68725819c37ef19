//! A gRPC simple consumer. It polls one queue of its route at a time, in turn, and acknowledges at that queue's endpoints.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raftmq_proto::rocketmq::settings::PubSub;
use raftmq_proto::rocketmq::{
    ClientType, Message, MessageQueue, Permission, Settings, Subscription, SubscriptionEntry,
};
use raftmq_remoting::clock::machine_ms;
use raftmq_testbed::load::grpc::{GrpcClient, GrpcFailure, resource, tag_filter};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::routes::{Channels, set_of};
use super::{BATCH, LONG_POLL, Member};
use crate::week::clients::grpc::INVISIBLE;
use crate::week::facts::{Delivery, Fact};
use crate::week::plan::everyday::Subscriber;
use raftmq_verify::workload::value;

/// These are the intervals of the Java client.
const ROUTE_LIFETIME: Duration = Duration::from_secs(30);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);
/// This field of a receipt handle names the set that has the message.
const SET_IN_HANDLE: usize = 5;

pub(super) async fn consume(member: Arc<Member>) {
    let Subscriber { group, topic, .. } = member.subscriber;
    let channels = Arc::new(Channels::new(
        member.client_id(),
        &member.access,
        member.number,
    ));
    let (mut sets, mut sessions) = (BTreeMap::new(), JoinSet::new());
    let (mut queues, mut route_expires) = (Vec::new(), Instant::now());
    for turn in member.number.. {
        if Instant::now() >= route_expires {
            queues = channels
                .route(topic, Permission::Read)
                .await
                .unwrap_or(queues);
            route_expires = Instant::now() + ROUTE_LIFETIME;
            for queue in &queues {
                if sets
                    .insert(set_of(queue).to_owned(), queue.clone())
                    .is_none()
                {
                    sessions.spawn(keep_session(
                        member.clone(),
                        channels.clone(),
                        queue.clone(),
                    ));
                }
            }
        }
        let queue = queues
            .get(turn % queues.len().max(1))
            .cloned()
            .unwrap_or_default();
        let from = &(member.group, Some(queue.clone()));
        let (filter, began_ms) = (member.filter, machine_ms());
        let receive = |client: GrpcClient| async move {
            client
                .receive_tagged(from.clone(), filter, BATCH, INVISIBLE, LONG_POLL)
                .await
        };
        let received = tokio::select! {
            biased;
            () = member.stop.notified() => break,
            received = channels.call(&queue, receive) => received,
        };
        member
            .has_started
            .fetch_or(received.is_ok(), Ordering::Relaxed);
        match received {
            Ok(messages) if messages.is_empty() => {
                member.history.note(Fact::EmptyPoll { group, began_ms })
            }
            Ok(messages) => process(&member, &channels, &queue, messages).await,
            Err(error) => {
                route_expires = Instant::now();
                member.pause_after(error).await;
            }
        }
    }
    sessions.shutdown().await;
    let group = member.group;
    for queue in sets.values() {
        // The set may have been removed.
        let _ = channels
            .call(queue, |client| async move { client.leave(group).await })
            .await;
    }
}

async fn process(
    member: &Member,
    channels: &Channels,
    queue: &MessageQueue,
    mut messages: Vec<Message>,
) {
    let Subscriber { group, topic, .. } = member.subscriber;
    messages.retain(|message| {
        let system = message.system_properties.clone().unwrap_or_default();
        let set = system.receipt_handle().split(' ').nth(SET_IN_HANDLE);
        let is_rejected = member.rejects();
        member.history.note(Fact::Delivered(Delivery {
            group,
            filter: member.filter,
            id: value::of_body(&message.body),
            set: set.unwrap_or_default().to_owned(),
            queue: system.queue_id,
            offset: system.queue_offset(),
            is_grpc: true,
            is_retry: system.delivery_attempt() > 1,
            is_rejected,
        }));
        !is_rejected
    });
    let acks = messages.iter().map(|message| {
        channels.call(queue, move |client| async move {
            client.ack((member.group, topic), &[message]).await
        })
    });
    let results = futures_util::future::join_all(Vec::from_iter(acks)).await;
    if let Some(error) = results.into_iter().find_map(Result::err) {
        member.history.note(Fact::AckFailed { group, error });
    }
}

/// Keeps a telemetry stream open at the endpoints of a queue.
async fn keep_session(member: Arc<Member>, channels: Arc<Channels>, queue: MessageQueue) {
    loop {
        // A failure only makes the next session use another address.
        let _ = channels
            .call(&queue, |client| session(&member, client))
            .await;
        sleep(RECONNECT_PAUSE).await;
    }
}

async fn session(member: &Member, client: GrpcClient) -> Result<(), GrpcFailure> {
    let (group, topic) = (member.group, member.subscriber.topic);
    let settings = Settings {
        client_type: Some(ClientType::SimpleConsumer.into()),
        pub_sub: Some(PubSub::Subscription(Subscription {
            group: Some(resource(group)),
            subscriptions: vec![SubscriptionEntry {
                topic: Some(resource(topic)),
                expression: tag_filter(member.filter),
            }],
            ..Subscription::default()
        })),
        ..Settings::default()
    };
    let (_open, mut commands) = client.present(settings).await?;
    while let Ok(Ok(Some(_))) | Err(_) = timeout(HEARTBEAT_INTERVAL, commands.message()).await {
        client.consumer_heartbeat(group).await?;
    }
    Ok(())
}
