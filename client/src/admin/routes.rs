//! A topic at the name servers: its route, and its order configuration.
//!
//! The order configuration (`broker-a:4;broker-b:4`) is the number of queues of each set. Clients go on using these queues
//! while a set is down, so that the messages of one key stay in one queue.

use std::collections::BTreeMap;

use raftmq_remoting::body::{ClusterInfo, TopicRouteData};
use raftmq_remoting::header::{
    DeleteTopicFromNamesrvRequestHeader, GetKVConfigResponseHeader, RegisterTopicRequestHeader,
    extra,
};
use raftmq_remoting::message::perm;
use raftmq_remoting::{RemotingCommand, json, request_code, response_code};
use serde::de::DeserializeOwned;

use super::name_servers::{get_kv_request, put_kv_request};
use super::transport::{BrokerSet, Failure, Transport, gather};

/// The KV namespace of order configurations. The key is the topic.
pub const ORDER_NAMESPACE: &str = "ORDER_TOPIC_CONFIG";

/// The number of queues by set. None: the configuration is malformed.
pub fn parse_order_conf(conf: &str) -> Option<BTreeMap<String, i32>> {
    let sets = conf.split(';').filter(|set| !set.is_empty());
    let sets = sets.map(|set| {
        let (name, queues) = set.split_once(':')?;
        Some((name.to_owned(), queues.parse().ok().filter(|n| *n >= 0)?))
    });
    let sets: Option<BTreeMap<_, _>> = sets.collect();
    sets.filter(|sets| !sets.is_empty())
}

/// The body of the first name server that has one, and of a stale response only if there is no other.
async fn lookup<T: DeserializeOwned>(transport: &dyn Transport, cmd: RemotingCommand) -> Option<T> {
    let responses = gather(transport.to_name_servers(&cmd)).await;
    let accepted = responses.accepted.iter();
    let best = accepted.min_by_key(|one| one.cmd.ext.contains(extra::STALE_SET))?;
    best.body().ok()
}

/// Requests the route as it is registered, without the queues that name servers keep for producers.
fn route_request(topic: &str) -> RemotingCommand {
    crate::name_servers::route_request(topic).with_ext(extra::OWN_ADDRESSES, "admin")
}

/// The sets in a topic's route.
pub(super) async fn sets_of(transport: &dyn Transport, topic: &str) -> Vec<BrokerSet> {
    let route: Option<TopicRouteData> = lookup(transport, route_request(topic)).await;
    let sets = route.unwrap_or_default().broker_datas.into_iter();
    Vec::from_iter(sets.map(BrokerSet::from))
}

/// Removes the sets of a cluster from a route, or `only` these.
pub(super) async fn delete(
    transport: &dyn Transport,
    cluster: &str,
    topic: &str,
    only: Option<&[BrokerSet]>,
) -> Vec<Failure> {
    let mut kept = TopicRouteData::default();
    if let Some(sets) = only {
        let Some(route) = lookup::<TopicRouteData>(transport, route_request(topic)).await else {
            return Vec::new();
        };
        kept.queue_datas = route.queue_datas;
        let is_deleted = |name: &str| sets.iter().any(|set| set.name == name);
        kept.queue_datas.retain(|one| !is_deleted(&one.broker_name));
    }
    let header = DeleteTopicFromNamesrvRequestHeader {
        topic: topic.to_owned(),
        cluster_name: Some(cluster.to_owned()),
    };
    let cmd = RemotingCommand::request_with(request_code::DELETE_TOPIC_IN_NAMESRV, &header);
    let mut failed = gather(transport.to_name_servers(&cmd)).await.failed;
    // A name server deletes a topic only for a whole cluster, so the other sets are registered again.
    if !kept.queue_datas.is_empty() {
        let topic = header.topic;
        let header = RegisterTopicRequestHeader { topic };
        let cmd = RemotingCommand::request_with(request_code::REGISTER_TOPIC_IN_NAMESRV, &header);
        let cmd = cmd.with_body(json::to_bytes(&kept));
        failed.extend(gather(transport.to_name_servers(&cmd)).await.failed);
    }
    failed
}

/// Stores the number of queues of some sets, given by name or address. None removes a set, and the other sets stay. Returns
/// the new configuration, if any.
pub(super) async fn update_order_conf(
    transport: &dyn Transport,
    topic: &str,
    queues: BTreeMap<String, Option<i32>>,
) -> (Option<String>, Vec<Failure>) {
    let calls = transport.to_name_servers(&get_kv_request(ORDER_NAMESPACE, topic));
    let name_servers = calls.len();
    let mut stored = gather(calls).await;
    let not_found = Some(response_code::QUERY_NOT_FOUND);
    stored.failed.retain(|(_, error)| error.code() != not_found);
    if stored.failed.len() == name_servers {
        return (None, stored.failed);
    }
    // A name server that was down may lack some sets.
    let mut sets = BTreeMap::new();
    for response in stored.accepted.iter().rev() {
        let header = response.cmd.header::<GetKVConfigResponseHeader>().ok();
        let conf = header.and_then(|header| parse_order_conf(&header.value?));
        sets.extend(conf.unwrap_or_default());
    }
    let was_empty = sets.is_empty();
    // A command for one set must not hide the queues of the others from producers, because that moves keys.
    if was_empty && queues.len() == 1 && queues.values().all(Option::is_some) {
        let route: Option<TopicRouteData> = lookup(transport, route_request(topic)).await;
        let all = route.unwrap_or_default().queue_datas.into_iter();
        let writable = all.filter(|set| set.write_queue_nums > 0 && perm::is_writable(set.perm));
        sets.extend(writable.map(|set| (set.broker_name, set.write_queue_nums)));
    }
    for (set, queues) in queues {
        match (set_name(transport, set).await, queues) {
            (Some(name), Some(queues)) => drop(sets.insert(name, queues)),
            (Some(name), None) => drop(sets.remove(&name)),
            (None, _) => {}
        }
    }
    if was_empty && sets.is_empty() {
        return (None, stored.failed);
    }
    let parts = Vec::from_iter(sets.iter().map(|(set, queues)| format!("{set}:{queues}")));
    let conf = Some(parts.join(";")).filter(|conf| !conf.is_empty());
    let cmd = put_kv_request(ORDER_NAMESPACE, topic, conf.as_deref());
    (conf, gather(transport.to_name_servers(&cmd)).await.failed)
}

/// The name of a set that is given by its name or by the address of a broker.
async fn set_name(transport: &dyn Transport, set: String) -> Option<String> {
    if !set.contains(':') {
        return Some(set);
    }
    let cmd = RemotingCommand::request(request_code::GET_BROKER_CLUSTER_INFO);
    let info: ClusterInfo = lookup(transport, cmd).await?;
    let mut all = info.broker_addr_table.into_values().map(BrokerSet::from);
    Some(all.find(|one| one.addrs.contains(&set))?.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_configuration_lists_queues_by_set() {
        let sets = BTreeMap::from([("a".to_owned(), 8), ("b".to_owned(), 4)]);
        assert_eq!(parse_order_conf("b:4;a:8;"), Some(sets));
        for wrong in ["", "a", "a:x", "a:4;b", "a:-1"] {
            assert_eq!(parse_order_conf(wrong), None, "{wrong}");
        }
    }
}
