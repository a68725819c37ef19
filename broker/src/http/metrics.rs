//! `/metrics`: the counters, and gauges that are computed at every scrape.

use std::sync::Arc;

use metrics::with_local_recorder;
use raftmq_broker_core::set::blocking;
use raftmq_broker_core::stats::exporter::{histogram, recorder};

use super::{
    attach_gauges, client_gauges, consumer_gauges, pending_gauges, raft_gauges, storage_gauges,
    tiered_gauges,
};
use crate::services::Services;

/// All metrics in Prometheus' text format. None: the settings switch them off. One scrape runs at a time.
pub async fn render(services: &Arc<Services>) -> Option<String> {
    let exporter = services.set.stats.exporter.as_ref()?;
    let _one_at_a_time = exporter.scraping.lock().await;
    let status = services.set.status.get(&services.set).await;
    let (shared, counters) = (services.clone(), exporter.clone());
    let gauges = blocking(move || {
        let set = &shared.set;
        let gauges = recorder(&set.config());
        let mut backlogs = String::new();
        with_local_recorder(&gauges, || {
            if set.leads() {
                backlogs = consumer_gauges::render(&shared);
                pending_gauges::observe(set);
            }
            consumer_gauges::observe_losses(&shared);
            client_gauges::observe(&shared);
            storage_gauges::observe(&shared);
            raft_gauges::observe(set, &status);
            attach_gauges::observe(&shared);
            tiered_gauges::observe(&shared);
        });
        counters.render() + &gauges.handle().render() + &backlogs
    });
    let (config, stats) = (services.set.config(), &services.set.stats);
    let sends = histogram(&config, "raftmq_send_seconds", &stats.put_latency);
    let reads = histogram(&config, "raftmq_read_seconds", &stats.get_latency);
    drop(config);
    Some(sends + &reads + &gauges.await?)
}
