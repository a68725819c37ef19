//! `/metrics`: the counters, and gauges that are computed at every scrape.

use std::sync::Arc;
use std::time::Duration;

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
    let status = services.set.status.get(&services.set).await;
    let (shared, counters, own_status) = (services.clone(), exporter.clone(), status.clone());
    let all_gauges = move || {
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
    };
    let in_turn = async {
        let turn = exporter.scraping.clone().lock_owned().await;
        // The thread keeps the lock, because it goes on when the connection is closed.
        blocking(move || {
            let _turn = turn;
            all_gauges()
        })
        .await
    };
    // Most gauges may read the disk. The others must still say that it hangs.
    let gauges = tokio::select! {
        biased;
        () = until_disk_hangs(services) => {
            let gauges = recorder(&services.set.config());
            with_local_recorder(&gauges, || raft_gauges::observe(&services.set, &own_status));
            exporter.render() + &gauges.handle().render()
        }
        gauges = in_turn => gauges?,
    };
    let (config, stats) = (services.set.config(), &services.set.stats);
    let sends = histogram(&config, "raftmq_send_seconds", &stats.put_latency);
    let reads = histogram(&config, "raftmq_read_seconds", &stats.get_latency);
    drop(config);
    Some(sends + &reads + &gauges)
}

async fn until_disk_hangs(services: &Services) {
    while !services.set.replica.has_hanging_disk() {
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}
