//! Values as Java writes them into text, and so RocketMQ's tool. Scripts cut fields out of such lines.

use raftmq_remoting::body::MessageQueue;
use serde::Serialize;
use serde_json::Value;

use crate::output;

/// The fields of something: `{name=value, …}`.
pub fn fields(found: &impl Serialize) -> String {
    let text = serde_json::to_value(found).map_or_else(|e| e.to_string(), |value| plain(&value));
    output::inline(&text).into_owned()
}

fn plain(value: &Value) -> String {
    match value {
        Value::Object(fields) => {
            let fields: Vec<_> = fields
                .iter()
                .map(|(name, value)| format!("{name}={}", plain(value)))
                .collect();
            format!("{{{}}}", fields.join(", "))
        }
        Value::Array(values) => {
            let values: Vec<_> = values.iter().map(plain).collect();
            format!("[{}]", values.join(", "))
        }
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Text, or `null`.
pub fn or_null(text: Option<&str>) -> &str {
    text.unwrap_or("null")
}

/// `MessageQueue [topic=orders, brokerName=broker-a, queueId=0]`
pub fn queue(queue: &MessageQueue) -> String {
    let MessageQueue {
        topic,
        broker_name,
        queue_id,
    } = queue;
    format!("MessageQueue [topic={topic}, brokerName={broker_name}, queueId={queue_id}]")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_those_of_java() {
        let found = serde_json::json!({"a": "x", "b": {"c": [1, true]}, "d": null});
        assert_eq!(fields(&found), "{a=x, b={c=[1, true]}, d=null}");
    }
}
