//! Whether the consumer groups of a topic have consumed one of its messages.

use raftmq_client::{Admin, ClientError, ReceivedMessage};
use raftmq_remoting::body::{ConsumeType, ConsumerConnection, MessageModel};
use raftmq_remoting::response_code;
use serde::Serialize;

use crate::java_text::or_null;
use crate::sets::told;

/// RocketMQ's `MessageTrack`.
#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Track {
    pub consumer_group: String,
    pub track_type: &'static str,
    /// Why it is not known.
    pub exception_desc: Option<String>,
}

impl Track {
    /// As RocketMQ's tool prints it.
    pub fn line(&self) -> String {
        format!(
            "MessageTrack [consumerGroup={}, trackType={}, exceptionDesc={}]",
            self.consumer_group,
            self.track_type,
            or_null(self.exception_desc.as_deref())
        )
    }
}

/// A line for each group; the broker at `addr` has the message.
///
/// # Errors
/// The broker does not report the groups of the topic.
pub async fn tracks(
    admin: &Admin,
    addr: &str,
    message: &ReceivedMessage,
) -> Result<Vec<Track>, ClientError> {
    let mut tracks = Vec::new();
    for consumer_group in admin.groups_of_topic_at(addr, &message.queue.topic).await? {
        let (track_type, exception_desc) = match track(admin, addr, message, &consumer_group).await
        {
            Ok(track_type) => (track_type, None),
            Err(e) if e.code() == Some(response_code::CONSUMER_NOT_ONLINE) => {
                ("NOT_ONLINE", Some(told(&e)))
            }
            Err(e) => ("UNKNOWN", Some(told(&e))),
        };
        tracks.push(Track {
            consumer_group,
            track_type,
            exception_desc,
        });
    }
    Ok(tracks)
}

async fn track(
    admin: &Admin,
    addr: &str,
    message: &ReceivedMessage,
    group: &str,
) -> Result<&'static str, ClientError> {
    let connected = admin.consumer_connection_at(addr, group).await?;
    if connected.consume_type == ConsumeType::Actively {
        return Ok("PULL");
    }
    if connected.message_model == MessageModel::Broadcasting {
        return Ok("CONSUME_BROADCASTING");
    }
    let topic = &message.queue.topic;
    let stats = admin.consume_offsets_at(addr, group, topic).await?;
    let at = stats.offset_table.get(&message.queue);
    Ok(
        match at.is_some_and(|at| at.consumer_offset > message.queue_offset) {
            false => "NOT_CONSUME_YET",
            true if wants(&connected, topic, message.tags()) => "CONSUMED",
            true => "CONSUMED_BUT_FILTERED",
        },
    )
}

/// Whether the group's subscription has the message's tag.
fn wants(connected: &ConsumerConnection, topic: &str, tag: Option<&str>) -> bool {
    connected
        .subscription_table
        .get(topic)
        .is_none_or(|wanted| {
            let tags = &wanted.tags_set;
            tags.is_empty() || tags.contains("*") || tag.is_some_and(|tag| tags.contains(tag))
        })
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::SubscriptionData;

    use super::*;

    #[test]
    fn a_message_with_another_tag_is_filtered() {
        let subscription = |tags: &[&str]| ConsumerConnection {
            subscription_table: [(
                "orders".to_owned(),
                SubscriptionData {
                    tags_set: tags.iter().map(|tag| (*tag).to_owned()).collect(),
                    ..Default::default()
                },
            )]
            .into(),
            ..Default::default()
        };
        assert!(wants(&subscription(&[]), "orders", None));
        assert!(wants(&subscription(&["A", "B"]), "orders", Some("B")));
        assert!(!wants(&subscription(&["A", "B"]), "orders", Some("C")));
        assert!(!wants(&subscription(&["A"]), "orders", None));
    }
}
