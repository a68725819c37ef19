//! The everyday steps that change topics.

use raftmq_client::{MessageQueue, SendResult};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Everyday, TICK, eventually};
use crate::week::clients::BULK_TOPIC;
use crate::week::clients::everyday::{LONG_POLL, ROUTE_INTERVAL};
use crate::week::cluster::{CLUSTER, StepError};
use crate::week::facts::Fact;
use crate::week::operator::{BULK_BYTES, Operator, update_topic};
use crate::week::plan::everyday::{EVENTS, FIFO, HASHED, ORDERED};
use crate::week::plan::setup::Feature;

impl Operator<'_, Everyday> {
    pub(super) async fn create_topic(&self, topic: &str) -> Result<(), StepError> {
        let queues = self.clients.inventory.topics[topic];
        let mut command = format!("updateTopic -c {CLUSTER} -t {topic} -r {queues} -w {queues} ");
        command += match topic {
            FIFO => "-a +message.type=FIFO",
            ORDERED => "-o true -a +message.type=NORMAL",
            _ => "-a +message.type=NORMAL",
        };
        // The window keeps a chosen queue only on an ordered topic.
        if self.cluster.has(Feature::DuplicateWindow) && topic != HASHED {
            command += ",+duplicate.window=30";
        }
        self.run(command).await
    }

    async fn delete_topic(&self, topic: &'static str) -> Result<(), StepError> {
        self.history.note(Fact::Disturbed {
            sends_may_fail: false,
        });
        self.run(format!("deleteTopic -c {CLUSTER} -t {topic} -y"))
            .await?;
        self.history.note(Fact::TopicDeleted { topic });
        self.history.note(Fact::Calm);
        Ok(())
    }

    /// Waits until the name servers have the new routes, and lets the producers read them.
    pub(super) async fn spread_routes(&self) -> Result<(), StepError> {
        self.verify_metadata().await?;
        sleep(ROUTE_INTERVAL + TICK).await;
        self.clients
            .applications
            .producers
            .refresh_grpc_routes()
            .await;
        Ok(())
    }

    pub(super) async fn send_deferred(&self, set: &str) -> Result<(u64, SendResult), StepError> {
        let producers = &self.clients.applications.producers;
        eventually("send a timer and a half message", async || {
            producers.send_deferred(set).await
        })
        .await
    }

    pub(super) async fn recreate_topic(&self, topic: &'static str) -> Result<(), StepError> {
        self.wait_for_groups().await;
        let mut halves = Vec::new();
        if topic == EVENTS {
            self.cause_retries("simple").await?;
            for set in &self.sets {
                halves.push(self.send_deferred(set).await?);
            }
        }
        self.delete_topic(topic).await?;
        self.create_topic(topic).await?;
        // By then the timers are due, and each consumer has polled the successor.
        let settled = Instant::now() + LONG_POLL;
        self.spread_routes().await?;
        for half in &halves {
            // The broker may refuse the commit, or drop the message.
            let _ = self.clients.applications.producers.commit(half).await;
        }
        if topic == EVENTS {
            sleep_until(settled).await;
        }
        Ok(())
    }

    pub(super) async fn add_queues(&self, topic: &'static str) -> Result<(), StepError> {
        self.run(update_topic(topic, self.clients.inventory.topics[topic]))
            .await?;
        self.history.note(Fact::QueuesChanged { topic });
        self.spread_routes().await
    }

    pub(super) async fn set_permission(
        &self,
        topic: &str,
        set: Option<&str>,
        permission: u8,
    ) -> Result<(), StepError> {
        let scope = set.map_or(format!("-c {CLUSTER}"), |set| format!("-b {set}"));
        self.run(format!(
            "updateTopicPerm {scope} -t {topic} -p {permission}"
        ))
        .await
    }

    /// Makes a topic read-only for a while, in one set or in all.
    pub(super) async fn send_while_read_only(
        &self,
        topic: &'static str,
        set: Option<&'static str>,
    ) -> Result<(), StepError> {
        self.set_permission(topic, set, 4).await?;
        let sets = set.map_or(self.sets.clone(), |set| vec![set]);
        self.history.note(Fact::ReadOnly { topic, sets });
        for _ in 0..2 {
            // The model knows which of these sends must fail.
            let _ = self.clients.applications.producers.burst(topic).await;
            sleep(ROUTE_INTERVAL / 2).await;
        }
        self.history.note(Fact::ReadOnly {
            topic,
            sets: Vec::new(),
        });
        self.set_permission(topic, set, 6).await
    }

    pub(super) async fn send_while_write_only(&self, set: &'static str) -> Result<(), StepError> {
        self.history.note(Fact::Disturbed {
            sends_may_fail: false,
        });
        self.set_permission(EVENTS, Some(set), 2).await?;
        self.history.note(Fact::WriteOnly { set: Some(set) });
        self.burst().await?;
        sleep(ROUTE_INTERVAL).await;
        self.history.note(Fact::WriteOnly { set: None });
        self.set_permission(EVENTS, Some(set), 6).await?;
        self.spread_routes().await?;
        self.history.note(Fact::Calm);
        Ok(())
    }

    /// Lets the messages so far expire. Until then, a new group gets a whole queue wherever it means to start.
    pub(super) async fn expire(&self) -> Result<(), StepError> {
        self.consume_backlogs().await?;
        let producers = &self.clients.applications.producers;
        self.run(update_topic(BULK_TOPIC, 1)).await?;
        let segment_bytes = self.cluster.settings.lock().segment_bytes();
        for set in &self.sets {
            for _ in 0..=segment_bytes / BULK_BYTES {
                eventually("fill a segment", async || {
                    producers.send_bulk(set, BULK_BYTES).await
                })
                .await?;
            }
        }
        let keep =
            |hours| format!("updateBrokerConfig -c {CLUSTER} -k fileReservedTime -v {hours}");
        self.run(keep(0)).await?;
        self.run(format!("deleteExpiredCommitLog -c {CLUSTER}"))
            .await?;
        for set in &self.sets {
            let (admin, queue) = (&self.clients.admin, MessageQueue::new(EVENTS, *set, 0));
            let is_empty =
                async || match admin.min_offset(&queue).await? == admin.max_offset(&queue).await? {
                    true => Ok(()),
                    false => Err(StepError::Product(format!("{set} still has them"))),
                };
            eventually("let the messages expire", is_empty).await?;
        }
        self.history.note(Fact::Expired);
        // Messages that no group consumes would keep a set from being removed.
        self.delete_topic(BULK_TOPIC).await?;
        self.run(keep(72)).await
    }
}
