//! A consumer's report about itself, as RocketMQ's tool prints it.

use std::borrow::Cow;

use raftmq_remoting::body::{ConsumerRunningInfo, MessageQueueMap};
use raftmq_remoting::printable;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::times;

/// A queue that a consumer has: how far it is, and what waits in its memory.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ProcessQueue {
    commit_offset: i64,
    cached_msg_min_offset: i64,
    cached_msg_max_offset: i64,
    pub cached_msg_count: i64,
    #[serde(rename = "cachedMsgSizeInMiB")]
    cached_msg_size_mib: i64,
    transaction_msg_min_offset: i64,
    transaction_msg_max_offset: i64,
    transaction_msg_count: i64,
    pub locked: bool,
    pub try_unlock_times: i64,
    pub last_lock_timestamp: i64,
    /// RocketMQ's spelling.
    pub droped: bool,
    last_pull_timestamp: i64,
    pub last_consume_timestamp: i64,
}

/// A queue of which a consumer pops.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PopQueue {
    wait_ack_count: i64,
    droped: bool,
    last_pop_timestamp: i64,
}

/// A consumer's counters for a topic.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Rates {
    #[serde(rename = "pullRT")]
    pull_rt: f64,
    #[serde(rename = "pullTPS")]
    pull_tps: f64,
    #[serde(rename = "consumeRT")]
    consume_rt: f64,
    #[serde(rename = "consumeOKTPS")]
    consume_ok_tps: f64,
    #[serde(rename = "consumeFailedTPS")]
    consume_failed_tps: f64,
    consume_failed_msgs: i64,
}

/// Clients of other languages leave fields out, or send none.
pub fn read<T: DeserializeOwned + Default>(value: &Value) -> T {
    T::deserialize(value).unwrap_or_default()
}

/// Prepares a value for its line.
type Escape = fn(&str) -> Cow<'_, str>;

/// The whole report as text. It also goes into files, so the caller says whether a terminal shows it.
pub fn render(info: &ConsumerRunningInfo, for_terminal: bool) -> String {
    let escape: Escape = match for_terminal {
        true => printable::line,
        false => |value| Cow::Borrowed(value),
    };
    let property = |name: &str, value: &str| format!("{:<40}: {}\n", escape(name), escape(value));
    let mut text = "#Consumer Properties#\n".to_owned();
    for (name, value) in &info.properties {
        text.push_str(&property(name, value));
    }
    text.push_str("\n\n#Consumer Subscription#\n");
    for (number, one) in (1..).zip(&info.subscription_set) {
        text.push_str(&format!(
            "{number:03} Topic: {:<40} ClassFilter: {:<8} SubExpression: {}\n",
            escape(&one.topic),
            one.class_filter_mode,
            escape(&one.sub_string)
        ));
    }
    text.push_str("\n\n#Consumer Offset#\n");
    queues(
        &mut text,
        "#Consumer Offset",
        &info.mq_table,
        escape,
        |value| read::<ProcessQueue>(value).commit_offset.to_string(),
    );
    text.push_str("\n\n#Consumer MQ Detail#\n");
    queues(
        &mut text,
        "#ProcessQueueInfo",
        &info.mq_table,
        escape,
        |value| read::<ProcessQueue>(value).described(),
    );
    text.push_str("\n\n#Consumer Pop Detail#\n");
    queues(
        &mut text,
        "#ProcessQueueInfo",
        &info.mq_pop_table,
        escape,
        |value| read::<PopQueue>(value).described(),
    );
    text.push_str("\n\n#Consumer RT&TPS#\n");
    text.push_str(&rates(info, escape));
    text.push_str("\n\n#User Consume Info#\n");
    for (name, value) in &info.user_consumer_info {
        text.push_str(&property(name, value));
    }
    if let Some(stacks) = &info.jstack {
        text.push_str("\n\n#Consumer jstack#\n");
        match for_terminal {
            true => text.push_str(&format!("    {}\n", printable::indented(stacks))),
            false => text.push_str(stacks),
        }
    }
    text
}

/// A line for each queue, under a heading.
fn queues(
    text: &mut String,
    heading: &str,
    table: &MessageQueueMap<Value>,
    escape: Escape,
    last: impl Fn(&Value) -> String,
) {
    let mut line = |topic: &str, broker: &str, id: &str, last: &str| {
        text.push_str(&format!("{topic:<64}  {broker:<32}  {id:<4}  {last:<20}\n"));
    };
    line("#Topic", "#Broker Name", "#QID", heading);
    for (queue, value) in table.iter() {
        let (topic, broker) = (escape(&queue.topic), escape(&queue.broker_name));
        line(&topic, &broker, &queue.queue_id.to_string(), &last(value));
    }
}

fn rates(info: &ConsumerRunningInfo, escape: Escape) -> String {
    let line = |topic: &str, cells: [String; 6]| {
        let [pull, pulls, consume, good, bad, failed] = cells;
        format!(
            "{topic:<64}  {pull:>14} {pulls:>14} {consume:>14} {good:>14} {bad:>18} {failed:>25}\n"
        )
    };
    let headings = [
        "#Pull RT",
        "#Pull TPS",
        "#Consume RT",
        "#ConsumeOK TPS",
        "#ConsumeFailed TPS",
        "#ConsumeFailedMsgsInHour",
    ];
    let mut text = line("#Topic", headings.map(str::to_owned));
    for (topic, value) in &info.status_table {
        let rates: Rates = read(value);
        let numbers = [
            rates.pull_rt,
            rates.pull_tps,
            rates.consume_rt,
            rates.consume_ok_tps,
            rates.consume_failed_tps,
        ];
        let [pull, pulls, consume, good, bad] = numbers.map(|n| format!("{n:.2}"));
        let failed = rates.consume_failed_msgs.to_string();
        text.push_str(&line(
            &escape(topic),
            [pull, pulls, consume, good, bad, failed],
        ));
    }
    text
}

impl ProcessQueue {
    fn described(&self) -> String {
        format!(
            "ProcessQueueInfo [commitOffset={}, cachedMsgMinOffset={}, cachedMsgMaxOffset={}, cachedMsgCount={}, \
             cachedMsgSizeInMiB={}, transactionMsgMinOffset={}, transactionMsgMaxOffset={}, transactionMsgCount={}, \
             locked={}, tryUnlockTimes={}, lastLockTimestamp={}, droped={}, lastPullTimestamp={}, \
             lastConsumeTimestamp={}]",
            self.commit_offset,
            self.cached_msg_min_offset,
            self.cached_msg_max_offset,
            self.cached_msg_count,
            self.cached_msg_size_mib,
            self.transaction_msg_min_offset,
            self.transaction_msg_max_offset,
            self.transaction_msg_count,
            self.locked,
            self.try_unlock_times,
            times::in_digits(self.last_lock_timestamp),
            self.droped,
            times::in_digits(self.last_pull_timestamp),
            times::in_digits(self.last_consume_timestamp),
        )
    }
}

impl PopQueue {
    fn described(&self) -> String {
        format!(
            "PopProcessQueueInfo [waitAckCount:{}, droped:{}, lastPopTimestamp:{}]",
            self.wait_ack_count, self.droped, self.last_pop_timestamp
        )
    }
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::MessageQueue;

    use super::*;

    #[test]
    fn a_java_clients_report_is_read() {
        let queue = serde_json::json!({"commitOffset": 9, "cachedMsgSizeInMiB": 3, "droped": true, "new": 1});
        let rates =
            serde_json::json!({"pullRT": 1.5, "consumeOKTPS": 2.25, "consumeFailedMsgs": 7});
        let info = ConsumerRunningInfo {
            mq_table: [(MessageQueue::new("orders", "broker-a", 2), queue)]
                .into_iter()
                .collect(),
            status_table: [("orders".to_owned(), rates)].into(),
            ..Default::default()
        };
        let text = render(&info, false);
        assert!(
            text.contains("ProcessQueueInfo [commitOffset=9, "),
            "{text}"
        );
        assert!(text.contains("cachedMsgSizeInMiB=3, "), "{text}");
        assert!(text.contains(", droped=true, "), "{text}");
        let rates = text.lines().find(|line| line.contains("2.25")).unwrap();
        let cells: Vec<_> = rates.split_whitespace().collect();
        assert_eq!(
            cells,
            ["orders", "1.50", "0.00", "0.00", "2.25", "0.00", "7"]
        );
        assert!(!text.contains("jstack"), "{text}");
    }

    #[test]
    fn a_consumer_cannot_forge_lines_at_a_terminal() {
        let text = || "a\nFORGED".to_owned();
        let info = ConsumerRunningInfo {
            jstack: Some(text()),
            properties: [(text(), text())].into(),
            status_table: [(text(), Value::Null)].into(),
            user_consumer_info: [(text(), text())].into(),
            ..Default::default()
        };
        assert_eq!(render(&info, true).matches("\nFORGED").count(), 0);
        assert_eq!(render(&info, false).matches("\nFORGED").count(), 6);
    }
}
