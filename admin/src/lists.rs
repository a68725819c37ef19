//! Files with topics or groups. A field that is missing gets its default, so a misspelled one is an error.

use anyhow::{Context, bail, ensure};
use raftmq_remoting::json_file::{self, is_key};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The objects in a file with a JSON array. `what` they are, such as `topic`, stands in errors; each has a `name`.
///
/// # Errors
/// It cannot be read, is no such array, or has no object; an object has no name, or an unknown field.
pub fn read<T: DeserializeOwned + Serialize>(
    file: &str,
    what: &str,
    name: fn(&T) -> &str,
) -> anyhow::Result<Vec<T>> {
    let read = || {
        let written: Vec<Value> = json_file::from_slice(&std::fs::read(file)?)?;
        ensure!(!written.is_empty(), "the list is empty");
        let mut list = Vec::new();
        for (nth, written) in (1..).zip(written) {
            let one: T =
                json_file::from_value(written.clone()).with_context(|| format!("{what} {nth}"))?;
            ensure!(!name(&one).is_empty(), "{what} {nth} has no {what}Name");
            refuse_unknown_fields(&format!("{what} {}", name(&one)), &written, &one)?;
            list.push(one);
        }
        anyhow::Ok(list)
    };
    read().with_context(|| file.to_owned())
}

/// Compares an object as it is `written` with what was `read` from it.
///
/// # Errors
/// It has fields that were not read.
pub fn refuse_unknown_fields(
    which: &str,
    written: &Value,
    read: &impl Serialize,
) -> anyhow::Result<()> {
    let read = serde_json::to_value(read)?;
    let mut unknown = unknown_fields(written, &read);
    if unknown.is_empty() {
        return Ok(());
    }
    unknown.sort();
    let known = read.as_object().into_iter().flat_map(|all| all.keys());
    bail!(
        "{which} has unknown fields: {}. The fields are {}",
        unknown.join(", "),
        Vec::from_iter(known.map(String::as_str)).join(", ")
    )
}

/// The paths of the members that `read` lacks. A null asks for nothing, so it does not count.
fn unknown_fields(written: &Value, read: &Value) -> Vec<String> {
    let mut unknown = Vec::new();
    match (written, read) {
        (Value::Array(written), Value::Array(read)) => {
            for (written, read) in written.iter().zip(read) {
                unknown.extend(unknown_fields(written, read));
            }
        }
        (Value::Object(written), Value::Object(read)) => {
            for (key, value) in written.iter().filter(|(_, value)| !value.is_null()) {
                let meant = || Some(read.iter().find(|(field, _)| is_key(key, field))?.1);
                match read.get(key).or_else(meant) {
                    Some(read) => {
                        let inner = unknown_fields(value, read).into_iter();
                        unknown.extend(inner.map(|path| format!("{key}.{path}")));
                    }
                    None => unknown.push(key.clone()),
                }
            }
        }
        _ => {}
    }
    unknown
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::{SubscriptionGroupConfig, TopicConfig};

    use super::*;

    fn check<T: DeserializeOwned + Serialize>(text: &str) {
        let read: T = json_file::from_slice(text.as_bytes()).unwrap();
        refuse_unknown_fields("it", &serde_json::from_str(text).unwrap(), &read).unwrap();
    }

    /// RocketMQ 5.3.3 and 5.5.1 write these fields, and 4.9.8 some of them.
    #[test]
    fn the_exports_of_rocketmq_have_no_unknown_field() {
        check::<TopicConfig>(
            r#"{"attributes":{"+message.type":"FIFO"},"order":false,"perm":6,"readQueueNums":16,
            "topicFilterType":"SINGLE_TAG","topicName":"t","topicSysFlag":0,"writeQueueNums":16}"#,
        );
        check::<SubscriptionGroupConfig>(
            r#"{"attributes":{},"brokerId":0,"consumeBroadcastEnable":true,"consumeEnable":true,
            "consumeFromMinEnable":true,"consumeMessageOrderly":false,"consumeTimeoutMinute":15,"groupName":"g",
            "groupRetryPolicy":{"customizedRetryPolicy":{"next":[1000,5000]},
            "exponentialRetryPolicy":{"initial":5000,"max":7200000,"multiplier":2},"type":"CUSTOMIZED"},
            "groupSysFlag":0,"notifyConsumerIdsChangedEnable":true,"retryMaxTimes":16,"retryQueueNums":1,
            "subscriptionDataSet":[{"expression":"*","expressionType":"TAG","topic":"t","version":1}],
            "whichBrokerWhenConsumeSlowly":1}"#,
        );
        check::<SubscriptionGroupConfig>(r#"{"subscriptionDataSet":null,"isConsumeEnable":true}"#);
    }
}
