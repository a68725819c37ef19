//! Metrics of the tiered store. A replica without one has none of them.

use metrics::{counter, gauge};
use raftmq_broker_core::admin::tiered;
use raftmq_broker_core::set::BrokerSet;

use crate::services::Services;

/// Sets the metrics in the recorder of this scrape.
pub fn observe(services: &Services) {
    let set = &services.set;
    let Some(status) = tiered::status(set, &services.access) else {
        return;
    };
    let is_usable = !status.attached_url.is_empty() && status.problem.is_empty();
    gauge!("raftmq_tiered_store_usable").set(f64::from(u8::from(is_usable)));
    let seconds = |ms: Option<u64>| ms.map(|ms| ms as f64 / 1000.0);
    let number = |value: Option<u64>| value.map(|value| value as f64);
    let of_leader = [
        (
            "raftmq_tiered_backup_age_seconds",
            seconds(status.backup_age_ms),
        ),
        (
            "raftmq_tiered_backup_pending_bytes",
            number(status.backup_pending_bytes),
        ),
        (
            "raftmq_tiered_untiered_bytes",
            number(status.untiered_bytes),
        ),
        ("raftmq_tiered_cold_objects", number(status.cold_objects)),
        ("raftmq_tiered_cold_bytes", number(status.cold_bytes)),
        ("raftmq_tiered_hole_bytes", number(status.hole_bytes)),
        (
            "raftmq_tiered_hole_age_seconds",
            seconds(status.hole_age_ms),
        ),
    ];
    for (name, value) in of_leader {
        if let Some(value) = value {
            gauge!(name).set(value);
        }
    }
    observe_work(set);
}

fn observe_work(set: &BrokerSet) {
    let tiered = &set.tiered;
    let (backup, uploads) = (tiered.backup.status(), tiered.upload_status());
    let reads = tiered.store.as_ref().map(|store| store.reads.status());
    let reads = reads.unwrap_or_default();
    let by_task = |name: &'static str, values: &[(&'static str, u64)]| {
        for &(task, value) in values {
            counter!(name, "task" => task).absolute(value);
        }
    };
    by_task(
        "raftmq_tiered_uploaded_objects_total",
        &[
            ("backup", backup.uploaded_objects),
            ("tiering", uploads.objects),
        ],
    );
    by_task(
        "raftmq_tiered_uploaded_bytes_total",
        &[
            ("backup", backup.uploaded_bytes),
            ("tiering", uploads.bytes),
        ],
    );
    by_task(
        "raftmq_tiered_failures_total",
        &[
            ("backup", backup.failures),
            ("tiering", uploads.failures),
            ("expiry", tiered.expiry_status().failures),
            ("deletion", tiered.deletion_status().failures),
            ("read", reads.failures),
        ],
    );
    by_task(
        "raftmq_tiered_losses_total",
        &[("backup", backup.losses), ("read", reads.lost_or_damaged)],
    );
    counter!("raftmq_tiered_read_requests_total").absolute(reads.requests);
    counter!("raftmq_tiered_read_bytes_total").absolute(reads.fetched_bytes);
    counter!("raftmq_tiered_cache_hits_total").absolute(reads.hits);
    gauge!("raftmq_tiered_cache_bytes").set(reads.cached_bytes as f64);
    counter!("raftmq_tiered_rewritten_bytes_total").absolute(set.disk.rewritten_bytes());
}
