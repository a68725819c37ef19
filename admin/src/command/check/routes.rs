//! Sets without write permission. Each name server keeps that by itself, and a client uses only one of them.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use raftmq_client::Admin;
use raftmq_client::admin::health::no_writable_route;
use raftmq_remoting::body::TopicRouteData;
use raftmq_remoting::message::perm;
use raftmq_remoting::names::OFFSET_MOVED_TOPIC;
use raftmq_remoting::{RemotingCommand, json, request_code};

use super::{Finding, Level};

pub async fn look(
    admin: &Admin,
    name_servers: &[&str],
    only_cluster: Option<&str>,
) -> Vec<Finding> {
    // Every broker has this topic, and no operator can change it.
    let request = RemotingCommand::request(request_code::GET_ROUTEINFO_BY_TOPIC)
        .with_ext("topic", OFFSET_MOVED_TOPIC);
    let responses = join_all(
        name_servers
            .iter()
            .map(|addr| admin.call(addr, request.clone())),
    )
    .await;
    let (mut read_only, mut stopped) = (BTreeMap::<String, Vec<&str>>::new(), BTreeSet::new());
    for (addr, response) in name_servers.iter().zip(responses) {
        let Ok(Ok(route)) =
            response.map(|response| json::from_slice::<TopicRouteData>(&response.body.to_bytes()))
        else {
            continue;
        };
        let mut clusters = BTreeMap::<String, bool>::new();
        for set in route.broker_datas {
            // A set without a master has a finding already.
            if !set.broker_addrs.contains_key(&0)
                || only_cluster.is_some_and(|name| name != set.cluster)
            {
                continue;
            }
            let mut queues = route.queue_datas.iter();
            let is_writable =
                queues.any(|one| one.broker_name == set.broker_name && perm::is_writable(one.perm));
            *clusters.entry(set.cluster).or_default() |= is_writable;
            if !is_writable {
                read_only.entry(set.broker_name).or_default().push(addr);
            }
        }
        clusters.retain(|_, is_writable| !*is_writable);
        stopped.extend(clusters.into_keys());
    }
    let notes = read_only.iter().map(|(set, addrs)| {
        Finding::new(
            Level::Note,
            "route",
            format!("{set} is read-only at {}", addrs.join(", ")),
        )
    });
    notes
        .chain(stopped.iter().map(|cluster| no_writable_route(cluster)))
        .collect()
}
