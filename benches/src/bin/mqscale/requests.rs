//! The requests of the loads.

use bytes::Bytes;
use raftmq_remoting::body::{
    ConsumerData, CreateTopicListRequestBody, HeartbeatData, SubscriptionData,
    SubscriptionGroupConfig, SubscriptionGroupList, TopicConfig,
};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::header::{
    PullMessageRequestHeader, QueryConsumerOffsetRequestHeader, SendMessageRequestHeader,
    UpdateConsumerOffsetRequestHeader,
};
use raftmq_remoting::message::sysflag::pull;
use raftmq_remoting::{RemotingCommand, json, request_code as code};

/// Queues of a topic in each set.
pub const QUEUES: usize = 8;
/// How long a pull of Java's push consumer waits.
const SUSPEND_MS: i64 = 15_000;

pub fn topic(number: usize) -> String {
    format!("scale-topic-{number}")
}

pub fn group(number: usize) -> String {
    format!("scale-group-{number}")
}

pub fn retry_topic(group: &str) -> String {
    format!("%RETRY%{group}")
}

pub fn topic_config(name: &str, queues: usize) -> TopicConfig {
    TopicConfig {
        topic_name: name.to_owned(),
        read_queue_nums: queues as i32,
        write_queue_nums: queues as i32,
        ..TopicConfig::default()
    }
}

pub fn create_topics(names: &[String], queues: usize) -> RemotingCommand {
    let topic_config_list = names
        .iter()
        .map(|name| topic_config(name, queues))
        .collect();
    let body = json::to_bytes(&CreateTopicListRequestBody { topic_config_list });
    RemotingCommand::request(code::UPDATE_AND_CREATE_TOPIC_LIST).with_body(body)
}

pub fn create_groups(names: &[String]) -> RemotingCommand {
    let config = |name: &String| SubscriptionGroupConfig {
        group_name: name.clone(),
        ..Default::default()
    };
    let group_config_list = names.iter().map(config).collect();
    let body = json::to_bytes(&SubscriptionGroupList { group_config_list });
    RemotingCommand::request(code::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST).with_body(body)
}

pub fn route(topic: &str) -> RemotingCommand {
    RemotingCommand::request(code::GET_ROUTEINFO_BY_TOPIC).with_ext("topic", topic)
}

/// `number` makes the unique id that every client sets, and that brokers index.
pub fn send(
    topic: &str,
    queue: usize,
    number: usize,
    body: impl Into<Bytes>,
    due_ms: Option<i64>,
) -> RemotingCommand {
    let now_ms = machine_ms();
    let timer = due_ms.map_or_else(String::new, |ms| format!("TIMER_DELIVER_MS\u{1}{ms}\u{2}"));
    let header = SendMessageRequestHeader {
        producer_group: "mqscale".into(),
        topic: topic.into(),
        default_topic: "TBW102".into(),
        default_topic_queue_nums: QUEUES as i32,
        queue_id: queue as i32,
        born_timestamp: now_ms,
        properties: Some(format!("UNIQ_KEY\u{1}{now_ms:016X}{number:016X}\u{2}{timer}").into()),
        ..Default::default()
    };
    let mut request = RemotingCommand::request(code::SEND_MESSAGE_V2).with_body(body.into());
    header.encode_v2(&mut request.ext);
    request
}

/// A pull that waits for messages.
pub fn pull(group: &str, topic: &str, queue: usize, offset: i64) -> RemotingCommand {
    let header = PullMessageRequestHeader {
        consumer_group: group.into(),
        topic: topic.into(),
        queue_id: queue as i32,
        queue_offset: offset,
        max_msg_nums: 32,
        sys_flag: pull::SUSPEND | pull::SUBSCRIPTION,
        suspend_timeout_millis: SUSPEND_MS,
        subscription: Some("*".into()),
        expression_type: Some("TAG".into()),
        max_msg_bytes: Some(i32::MAX),
        ..Default::default()
    };
    RemotingCommand::request_with(code::PULL_MESSAGE, &header)
}

pub fn query_offset(group: &str, topic: &str, queue: usize) -> RemotingCommand {
    let header = QueryConsumerOffsetRequestHeader {
        consumer_group: group.into(),
        topic: topic.into(),
        queue_id: queue as i32,
        set_zero_if_not_found: None,
    };
    RemotingCommand::request_with(code::QUERY_CONSUMER_OFFSET, &header)
}

pub fn commit_offset(group: &str, topic: &str, queue: usize, offset: i64) -> RemotingCommand {
    let header = UpdateConsumerOffsetRequestHeader {
        consumer_group: group.into(),
        topic: topic.into(),
        queue_id: queue as i32,
        commit_offset: offset,
    };
    RemotingCommand::request_with(code::UPDATE_CONSUMER_OFFSET, &header)
}

/// The heartbeat of a push consumer. The first one creates its group and the retry topic.
pub fn heartbeat(client: usize, group: &str, topic: &str) -> RemotingCommand {
    let subscription = |topic| SubscriptionData {
        topic,
        sub_string: "*".to_owned(),
        ..Default::default()
    };
    let body = HeartbeatData {
        client_id: format!("mqscale@{client}"),
        consumer_data_set: vec![ConsumerData {
            group_name: group.to_owned(),
            subscription_data_set: [topic.to_owned(), retry_topic(group)]
                .map(subscription)
                .into(),
            ..Default::default()
        }],
        ..Default::default()
    };
    RemotingCommand::request(code::HEART_BEAT).with_body(json::to_bytes(&body))
}

pub fn members(group: &str) -> RemotingCommand {
    RemotingCommand::request(code::GET_CONSUMER_LIST_BY_GROUP).with_ext("consumerGroup", group)
}
