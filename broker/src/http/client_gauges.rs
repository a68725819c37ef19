//! Gauges of clients, topics and groups, with RocketMQ's names.

use metrics::gauge;
use raftmq_broker_core::clients::Clients;
use raftmq_broker_core::names;
use raftmq_broker_core::stats::series::MAX_SERIES;
use raftmq_remoting::body::ConsumeType;
use raftmq_remoting::version;

use crate::services::Services;

/// Sets the gauges in the recorder of this scrape.
pub fn observe(services: &Services) {
    let set = &services.set;
    let state = set.state();
    gauge!("rocketmq_broker_permission").set(f64::from(set.config().permission));
    gauge!("rocketmq_topic_number").set(state.topic_count() as f64);
    gauge!("rocketmq_consumer_group_number").set(state.group_count() as f64);
    let waiting = services.waiting_room.len() as f64;
    gauge!("rocketmq_processor_watermark", "processor" => "send").set(waiting);
    connections(&services.clients);
    memory(services);
}

/// Memory of clients' requests, and the number of consumers that wait.
fn memory(services: &Services) {
    // The sets of a process share this memory, so one of them reports it.
    if services.set.led_by().is_none() {
        let requests = services.request_memory.used() as f64;
        gauge!("raftmq_client_memory_bytes", "account" => "requests").set(requests);
    }
    let accounts = [
        ("held_pulls", &services.pulls.waiting.account),
        ("waiting_pops", &services.pops.waiting.account),
    ];
    for (name, account) in accounts {
        gauge!("raftmq_client_memory_bytes", "account" => name).set(account.bytes() as f64);
        gauge!("raftmq_waiting_consumers", "account" => name).set(account.len() as f64);
    }
}

fn connections(clients: &Clients) {
    let (producers, consumers) = clients.count_connections();
    for (metric, series) in [
        ("rocketmq_producer_connections", producers.len()),
        ("rocketmq_consumer_connections", consumers.len()),
    ] {
        gauge!("raftmq_omitted_series", "metric" => metric)
            .set(series.saturating_sub(MAX_SERIES) as f64);
    }
    // Sorted, so that each scrape omits the same groups.
    let mut consumers = Vec::from_iter(consumers);
    consumers.sort_unstable_by(|(a, _), (b, _)| a.0.cmp(&b.0));
    for ((language, version), count) in producers.into_iter().take(MAX_SERIES) {
        let labels = [
            ("language", language.name().to_lowercase()),
            ("version", version::describe(version).to_lowercase()),
            ("protocol_type", "remoting".to_owned()),
        ];
        gauge!("rocketmq_producer_connections", &labels).increment(count as f64);
    }
    for ((group, mode, language, version), count) in consumers.into_iter().take(MAX_SERIES) {
        let mode = match mode {
            ConsumeType::Actively => "pull",
            ConsumeType::Pop => "pop",
            _ => "push",
        };
        let labels = [
            ("is_system", names::is_system_group(&group).to_string()),
            ("consumer_group", group),
            ("consume_mode", mode.to_owned()),
            ("language", language.name().to_lowercase()),
            ("version", version::describe(version).to_lowercase()),
            ("protocol_type", "remoting".to_owned()),
        ];
        gauge!("rocketmq_consumer_connections", &labels).increment(count as f64);
    }
}
