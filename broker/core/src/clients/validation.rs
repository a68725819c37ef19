//! The limits for a heartbeat, whether a client or another replica sent it.

use raftmq_remoting::body::HeartbeatData;

use crate::failure::{Reason, Refusal};
use crate::names::{MAX_CLIENT_ID, MAX_NAMED_TOPIC, MAX_TEXT, check_text};

/// Groups and subscriptions in one heartbeat: far more than a client needs, and few enough to be handled at once.
const MAX_HEARTBEAT_ITEMS: usize = 10_000;

/// Checks the size of a heartbeat, and its names.
pub(super) fn check_heartbeat(data: &HeartbeatData) -> Result<(), Refusal> {
    let consumers = data.consumer_data_set.iter();
    let items = data.producer_data_set.len()
        + consumers
            .map(|c| 1 + c.subscription_data_set.len())
            .sum::<usize>();
    if items > MAX_HEARTBEAT_ITEMS {
        let remark = format!(
            "the heartbeat names {items} groups and subscriptions, at most {MAX_HEARTBEAT_ITEMS}"
        );
        return Err(Refusal::new(Reason::Other, remark));
    }
    check_names(data).map_err(|remark| Refusal::new(Reason::Other, remark))
}

/// Checks the names in a heartbeat, because they are kept while the client is connected. The error says which one is not valid.
fn check_names(data: &HeartbeatData) -> Result<(), String> {
    check_text("clientID", &data.client_id, MAX_CLIENT_ID)?;
    for producer in &data.producer_data_set {
        check_text("producer group", &producer.group_name, MAX_TEXT)?;
    }
    for consumer in &data.consumer_data_set {
        check_text("consumer group", &consumer.group_name, MAX_TEXT)?;
        for subscription in &consumer.subscription_data_set {
            check_text("topic", &subscription.topic, MAX_NAMED_TOPIC)?;
            check_text("expression type", &subscription.expression_type, MAX_TEXT)?;
        }
    }
    Ok(())
}
