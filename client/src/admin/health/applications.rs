//! Conditions that stop applications although every replica is healthy.

use raftmq_remoting::body::StuckQueue;

use super::{Finding, Level, duration};

/// No set of the cluster has write permission at some name server.
pub fn no_writable_route(cluster: &str) -> Finding {
    let text = format!(
        "{cluster}: sends fail, because no set has a writable route. Run mqadmin addWritePerm -b SET, or correct brokerPermission"
    );
    Finding::new(Level::Fail, "route", text)
        .code("noWritableRoute")
        .arg("cluster", cluster)
}

pub(super) fn stuck_queue(set: &str, queue: &StuckQueue) -> Finding {
    let StuckQueue {
        group,
        topic,
        queue_id,
        offset,
        seconds,
    } = queue;
    let text = format!(
        "the consumer group {group} has been stuck on one message for {}: see mqadmin queryMsgByOffset -t '{topic}' -b {set} -i {queue_id} -o {offset}",
        duration(*seconds)
    );
    let finding = Finding::new(Level::Warn, "stuck", text).code("stuckQueue");
    finding
        .arg("group", group)
        .arg("topic", topic)
        .arg("queue", queue_id)
        .arg("offset", offset)
        .arg("ms", seconds.saturating_mul(1000))
}
