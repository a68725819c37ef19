//! GET_ROUTEINFO_BY_TOPIC (105), for clients that were given a broker as their name server, as RocketMQ's proxy allows.
//!
//! Such a client may reach no other address. So a set with an external port has that address alone in the route.

use std::sync::Arc;

use raftmq_broker_core::forward::routes::{self, ASKED_BY_BROKER, NoRoute};
use raftmq_broker_core::set::registration::external::directory::Directory;
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_broker_core::task::boxed;
use raftmq_remoting::body::TopicRouteData;
use raftmq_remoting::codes::NAME_SERVER_NOT_READY;
use raftmq_remoting::header::{GetRouteInfoRequestHeader, extra};

use super::Door;
use super::call::Call;
use super::response::{self, Code, Response};

pub fn topic(door: &Arc<Door>, call: Call, local: LocalState) {
    // Brokers that have each other in `namesrvAddr` would ask in a circle.
    if call.cmd.ext.get(extra::OWN_ADDRESSES) == Some(ASKED_BY_BROKER) {
        return call.not_supported();
    }
    let header: GetRouteInfoRequestHeader = header!(call);
    let door = door.clone();
    door.set.runtime.clone().spawn(boxed(async move {
        match find(&door, &header.topic).await {
            Ok(route) => {
                let standard = header.accept_standard_json_only.unwrap_or(false);
                let body = route.to_json_for(call.cmd.version, standard);
                call.reply(Response::success(local).with_body(body));
            }
            Err((code, remark)) => call.error(code, remark),
        }
    }));
}

async fn find(door: &Door, topic: &str) -> Result<TopicRouteData, (Code, String)> {
    // With this code clients keep the route that they have.
    let not_ready = |why: &str| {
        (
            response::SYSTEM_ERROR,
            format!("{NAME_SERVER_NOT_READY}: {why}"),
        )
    };
    let route = match door.set.name_servers().is_empty() && !door.siblings.is_alone() {
        true => routes::of_process(
            (door.siblings.doors().iter())
                .filter(|other| other.set.is_in_cluster_of(&door.set))
                .map(|other| &*other.routes),
            topic,
        ),
        false => door.routes.for_client(topic).await,
    };
    let route = route.map_err(|missing| match missing {
        NoRoute::NoTopic => (
            response::TOPIC_NOT_EXIST,
            format!("No topic route info in name server for the topic: {topic}"),
        ),
        NoRoute::Unknown => not_ready("none responds to this broker"),
    })?;
    let (mut route, directory) = (TopicRouteData::clone(&route), Directory::of(&door.set));
    for set in &mut route.broker_datas {
        let name = &set.broker_name;
        if let Some(entry) = directory.usable(name) {
            set.broker_addrs = [(0, entry.port.address.clone())].into();
        } else if directory.is_pending(name) {
            // The client would try the set's own addresses until it reads its routes again.
            return Err(not_ready(&format!("{name} has no external port yet")));
        }
    }
    Ok(route)
}
