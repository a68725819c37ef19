//! Gauges of the store: the disk, the log, and the progress of background work.

use std::sync::atomic::{AtomicU64, Ordering};

use metrics::{counter, gauge};
use raftmq_broker_core::set::write::disk::used_percent;
use raftmq_broker_core::stats::exporter::STORAGE_LABELS;

use crate::services::Services;

/// Sets the gauges in the recorder of this scrape.
pub fn observe(services: &Services) {
    let set = &services.set;
    let replica = &set.replica;
    if let Some(space) = set.disk.space() {
        gauge!("raftmq_disk_used_ratio").set(used_percent(space) / 100.0);
        let used = space.total.saturating_sub(space.available);
        gauge!("rocketmq_storage_size_bytes", &STORAGE_LABELS).set(used as f64);
    }
    gauge!("raftmq_disk_full").set(f64::from(u8::from(replica.is_full())));
    let forecast = set.disk.forecast().unwrap_or_default();
    if let Some(ms) = forecast.full_in_ms {
        gauge!("raftmq_disk_full_in_seconds").set(ms as f64 / 1000.0);
    }
    if let Some(hours) = forecast.fitting_hours {
        gauge!("raftmq_disk_fitting_retention_hours").set(hours);
    }
    for group in forecast.losing_groups {
        gauge!("raftmq_disk_fitting_retention_loses", "consumer_group" => group).set(1);
    }
    let recent = set.state().recent_sends();
    if let Some(held) = set.duplicate_window_held() {
        gauge!("raftmq_duplicate_window_held_seconds").set(held.as_secs_f64());
    }
    gauge!("raftmq_duplicate_table_bytes").set(recent.bytes() as f64);
    let (start, end) = replica.log_range();
    gauge!("rocketmq_storage_size", &STORAGE_LABELS).set(end.saturating_sub(start) as f64);
    let (written, durable) = replica.write_progress();
    let (not_flushed, not_applied) = (
        written.saturating_sub(durable),
        written.saturating_sub(end as u64),
    );
    gauge!("rocketmq_storage_flush_behind_bytes", &STORAGE_LABELS).set(not_flushed as f64);
    gauge!("rocketmq_storage_dispatch_behind_bytes", &STORAGE_LABELS).set(not_applied as f64);
    let (bytes, age) = replica.async_backlog();
    gauge!("raftmq_async_uncommitted_bytes").set(bytes as f64);
    gauge!("raftmq_async_uncommitted_seconds").set(age.as_secs_f64());
    if let oldest @ 0.. = services.oldest.get(set) {
        let age = (set.now_ms() - oldest).max(0) as f64;
        gauge!(
            "rocketmq_storage_message_reserve_time_milliseconds",
            &STORAGE_LABELS
        )
        .set(age);
    }
    gauge!("raftmq_log_start_position").set(start as f64);
    gauge!("raftmq_log_end_position").set(end as f64);
    gauge!("raftmq_log_damaged_ranges").set(replica.damaged_ranges() as f64);
    counter!("raftmq_records_left_out_total").absolute(replica.left_out());
    counter!("raftmq_invariant_violations_total").absolute(replica.invariant_violations());
    gauge!("raftmq_metadata_rows_set_aside").set(set.state().set_aside() as f64);
    gauge!("raftmq_set_version").set(f64::from(set.state().set_version()));
    let Some(progress) = replica.housekeeping() else {
        return;
    };
    let read = |n: &AtomicU64| n.load(Ordering::Relaxed);
    gauge!("raftmq_scrub_position").set(read(&progress.scrub_position) as f64);
    counter!("raftmq_scrubbed_bytes_total").absolute(read(&progress.scrubbed_bytes));
    counter!("raftmq_scrub_passes_total").absolute(read(&progress.scrub_passes));
    counter!("raftmq_repaired_queues_total").absolute(read(&progress.repaired_queues));
    counter!("raftmq_repaired_indexes_total").absolute(read(&progress.repaired_indexes));
}
