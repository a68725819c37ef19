//! Every metric of a broker: `HELP` in `/metrics` and `docs/metrics.md` come from this table.

use metrics::{KeyName, Recorder};

/// Names of metrics and their descriptions.
pub const METRICS: &[(&str, &str)] = &[
    (
        "rocketmq_messages_in_total",
        "Messages of clients that were stored, by topic and message type",
    ),
    (
        "rocketmq_throughput_in_total",
        "Bytes of these messages in the log",
    ),
    (
        "rocketmq_message_size",
        "Size of each stored message in bytes; a histogram",
    ),
    (
        "rocketmq_messages_out_total",
        "Messages sent to consumers, by topic and group",
    ),
    (
        "rocketmq_throughput_out_total",
        "Bytes of these, by topic and group",
    ),
    (
        "rocketmq_send_to_dlq_messages_total",
        "Messages that became dead letters, by topic and group",
    ),
    (
        "raftmq_send_back_messages_total",
        "Messages that consumers sent back for a retry",
    ),
    (
        "rocketmq_timer_enqueue_total",
        "Delayed messages that were stored, by topic",
    ),
    (
        "rocketmq_delay_message_latency_seconds",
        "Their delays; a histogram",
    ),
    (
        "rocketmq_timer_dequeue_total",
        "Delayed messages that were delivered, by topic",
    ),
    (
        "rocketmq_timing_messages",
        "Pending delayed messages, by topic; only at the master",
    ),
    (
        "rocketmq_timer_message_snapshot",
        "Delayed messages that are due within timer_bound_s, but not within the next smaller bound",
    ),
    (
        "rocketmq_timer_dequeue_lag",
        "Delayed messages that are overdue",
    ),
    (
        "rocketmq_timer_dequeue_latency_milliseconds",
        "How long the first of them is overdue",
    ),
    (
        "rocketmq_half_messages",
        "Open transactions, by topic; only at the master",
    ),
    (
        "rocketmq_commit_messages_total",
        "Transactions that were committed, by topic",
    ),
    (
        "rocketmq_rollback_messages_total",
        "Transactions that were rolled back, by topic",
    ),
    (
        "rocketmq_finish_message_latency_milliseconds",
        "Time from the birth of a half message to its commit, in seconds, as in RocketMQ; a histogram",
    ),
    (
        "rocketmq_pop_revive_retry_messages_total",
        "Popped messages that were retried, by topic and group",
    ),
    (
        "rocketmq_pop_revive_lag_milliseconds",
        "Number of popped messages whose retry is overdue, despite the unit in RocketMQ's name; only at the master",
    ),
    (
        "rocketmq_pop_revive_latency_milliseconds",
        "How long the first of them is overdue",
    ),
    (
        "rocketmq_rpc_latency_milliseconds",
        "Time from the arrival of a remoting request to its response, by their codes; a histogram",
    ),
    (
        "rocketmq_topic_create_execution_time_milliseconds",
        "The same for requests that create or change topics",
    ),
    (
        "rocketmq_consumer_group_create_execution_time_milliseconds",
        "The same for requests that create or change groups",
    ),
    (
        "raftmq_consumer_lost_messages",
        "Messages that were deleted before an active group had consumed them, by topic and group, until a day after the last one. Every replica counts them, so take the maximum within a set",
    ),
    (
        "raftmq_consumer_skipped_messages",
        "Messages that a departed member's filter wanted, or that an expired broadcasting member has missed, by topic, group and reason, until a day after the last one. Each replica counts while it leads, so take the sum",
    ),
    (
        "raftmq_omitted_series",
        "Series that a gauge leaves out because it has too many, by metric. The number for the lag also holds for the other gauges of a group's backlog",
    ),
    (
        "raftmq_omitted_lag_messages",
        "The sum of the lags that have no series. Each of them is at most the smallest lag that has one",
    ),
    (
        "raftmq_pending_messages_lost_total",
        "Delayed and half messages given up because no replica can read them",
    ),
    (
        "raftmq_pop_revived_total",
        "Popped messages that were retried because they were not acknowledged in time",
    ),
    (
        "raftmq_pop_late_acks_total",
        "Acknowledgements that came after the invisible time, or were repeated",
    ),
    (
        "raftmq_duplicates_dropped_total",
        "Messages that were sent again to a topic with `duplicate.window`, and not stored again",
    ),
    (
        "raftmq_duplicate_window_held_seconds",
        "How far back repeats are recognised, up to the longest `duplicate.window` and the start of the local log; only while a topic has one",
    ),
    (
        "raftmq_duplicate_table_bytes",
        "Memory for recognising repeated sends",
    ),
    (
        "raftmq_over_quota_total",
        "Sends and pulls that waited or were refused because a quota was used up",
    ),
    (
        "raftmq_forwarded_requests_total",
        "Requests forwarded to the master",
    ),
    (
        "raftmq_sends_outside_home_set_total",
        "Sends to a topic with duplicate.window that went to another set because their home set could not be reached",
    ),
    (
        "raftmq_send_seconds",
        "Time from the arrival of a send to its response; a histogram",
    ),
    (
        "raftmq_read_seconds",
        "Time a pull took to read messages, without its wait; a histogram",
    ),
    ("raftmq_send_busy_total", "Sends refused with SYSTEM_BUSY"),
    (
        "rocketmq_broker_permission",
        "What clients may do here: 2 write, 4 read, 6 both",
    ),
    ("rocketmq_topic_number", "Topics"),
    ("rocketmq_consumer_group_number", "Consumer groups"),
    (
        "rocketmq_processor_watermark",
        "Requests that wait for a master",
    ),
    (
        "rocketmq_producer_connections",
        "Producers that are connected, by language, version and protocol",
    ),
    (
        "rocketmq_consumer_connections",
        "Consumers that are connected, by group, language and version",
    ),
    (
        "rocketmq_consumer_lag_messages",
        "Messages that a group has not consumed yet, by topic and group; only at the master",
    ),
    (
        "rocketmq_consumer_inflight_messages",
        "The part of the lag that was pulled or popped",
    ),
    (
        "rocketmq_consumer_ready_messages",
        "The part of the lag that was not pulled or popped",
    ),
    (
        "rocketmq_consumer_lag_latency_milliseconds",
        "Age of the oldest message that a group has not consumed; for a cold message it follows one scrape late, and is a lower bound until the bucket has answered",
    ),
    (
        "rocketmq_consumer_queueing_latency_milliseconds",
        "Age of the oldest message that it has not pulled or popped",
    ),
    (
        "raftmq_client_memory_bytes",
        "Memory that clients' requests take, by account: requests, held_pulls, waiting_pops",
    ),
    (
        "raftmq_waiting_consumers",
        "Consumers that wait for a message here, by account",
    ),
    ("rocketmq_storage_size", "Bytes of log that are kept"),
    (
        "rocketmq_storage_size_bytes",
        "Used bytes of the whole disk",
    ),
    (
        "rocketmq_storage_flush_behind_bytes",
        "Bytes of log that are written and not yet flushed",
    ),
    (
        "rocketmq_storage_dispatch_behind_bytes",
        "Bytes of log that are written and not yet applied",
    ),
    (
        "raftmq_async_uncommitted_bytes",
        "Bytes of uncommitted entries with acknowledged sends",
    ),
    (
        "raftmq_async_uncommitted_seconds",
        "Age of the oldest acknowledged send that is not committed",
    ),
    (
        "raftmq_async_lost_messages",
        "Acknowledged messages of this replica that a new leader has replaced, since its start",
    ),
    (
        "raftmq_raft_uncommitted_seconds",
        "Age of the leader's oldest uncommitted entry",
    ),
    (
        "raftmq_tls_certificate_expiry_timestamp_seconds",
        "When the certificate in tls.server.certPath expires; absent without one",
    ),
    (
        "raftmq_name_server_certificate_expiry_timestamp_seconds",
        "When the certificate of a separate name server expires; by name_server",
    ),
    (
        "raftmq_route_writable",
        "0 at a leader while a name server has no writable set of the cluster",
    ),
    (
        "raftmq_consumer_stuck_seconds",
        "Time for which a group has not got past one message; by consumer_group, topic, queue_id and offset",
    ),
    (
        "raftmq_raft_replica_sick",
        "1 for a sick replica, and absent otherwise; by replica and reason",
    ),
    (
        "rocketmq_storage_message_reserve_time_milliseconds",
        "Age of the oldest message",
    ),
    ("raftmq_disk_used_ratio", "Used share of the disk, 0 to 1"),
    (
        "raftmq_disk_full",
        "1 while messages are refused because the disk is too full",
    ),
    (
        "raftmq_disk_full_in_seconds",
        "Time until then at the present rate; absent while expiry keeps up",
    ),
    (
        "raftmq_disk_fitting_retention_hours",
        "The `fileReservedTime` that would fit, while the disk is low on space or full within three days",
    ),
    (
        "raftmq_disk_fitting_retention_loses",
        "1 for up to ten groups whose unconsumed messages that retention would delete; by consumer_group",
    ),
    (
        "raftmq_log_start_position",
        "Byte position of the start of the log",
    ),
    (
        "raftmq_log_end_position",
        "Byte position of the end of the applied log",
    ),
    (
        "raftmq_log_damaged_ranges",
        "Parts of the log that cannot be read now",
    ),
    (
        "raftmq_records_left_out_total",
        "Log records that cannot be applied, and that all replicas have skipped",
    ),
    (
        "raftmq_invariant_violations_total",
        "Committed entries that violated an invariant and were applied all the same, since the start",
    ),
    (
        "raftmq_metadata_rows_set_aside",
        "Rows of the metadata that cannot be read",
    ),
    (
        "raftmq_set_version",
        "The set version, which mqadmin finalizeUpgrade raises",
    ),
    (
        "raftmq_scrub_position",
        "Byte position that the background check of the log has reached",
    ),
    (
        "raftmq_scrubbed_bytes_total",
        "Bytes of log checked in the background",
    ),
    (
        "raftmq_scrub_passes_total",
        "Times the whole log was checked",
    ),
    (
        "raftmq_repaired_queues_total",
        "Consume queues that were rebuilt",
    ),
    (
        "raftmq_repaired_indexes_total",
        "Files of the key index that were rebuilt",
    ),
    (
        "raftmq_peer_port_open",
        "1 while the peer port accepts callers without a secret",
    ),
    ("raftmq_raft_term", "Raft term"),
    (
        "raftmq_raft_is_leader",
        "1 on the leader, even while it is cut off from its majority; see raftmq_raft_serving",
    ),
    (
        "raftmq_raft_serving",
        "1 on the leader while it may serve clients",
    ),
    (
        "raftmq_raft_has_leader",
        "1 while this replica knows a leader",
    ),
    (
        "raftmq_raft_voters",
        "Voters of the set, its witness included",
    ),
    (
        "raftmq_raft_single_copy",
        "1 while the leader of a set with a witness stores new messages without the other replica",
    ),
    (
        "raftmq_standby_lag_seconds",
        "On the leader, for each standby: the age of the oldest entry that it lacks, or the length of its silence",
    ),
    (
        "raftmq_raft_restricted",
        "1 while this replica may neither vote nor lead",
    ),
    ("raftmq_raft_last_index", "Last entry of the log"),
    (
        "raftmq_raft_committed_index",
        "Last entry known to be committed",
    ),
    ("raftmq_raft_applied_index", "Last entry that is applied"),
    (
        "raftmq_raft_elections_won_total",
        "Times this replica became the leader",
    ),
    (
        "raftmq_raft_leader_changes_total",
        "Changes of the leader that this replica saw",
    ),
    (
        "raftmq_raft_replica_reachable",
        "1 while the leader can reach the replica; by replica",
    ),
    (
        "raftmq_raft_replica_voter",
        "1 for a voter, 0 for a learner; by replica",
    ),
    (
        "raftmq_raft_replica_in_sync",
        "1 while ackQuorum=all waits for the replica; by replica",
    ),
    (
        "raftmq_raft_replica_lag_messages",
        "Lag behind the leader in messages; by replica",
    ),
    (
        "raftmq_raft_replica_lag_ms",
        "Lag behind the leader in milliseconds; by replica",
    ),
    (
        "raftmq_raft_replica_last_contact_ms",
        "Milliseconds since the last response; by replica",
    ),
    (
        "raftmq_attach_connected",
        "1 while the set copies the log of the RocketMQ broker that it follows. Only the leader of such a set has the metrics raftmq_attach_…",
    ),
    (
        "raftmq_attach_behind_bytes",
        "Bytes of that log which are not copied yet",
    ),
    (
        "raftmq_attach_behind_ms",
        "Age of the last copied message, 0 without a lag",
    ),
    (
        "raftmq_attach_rewinds_total",
        "Times that broker had lost the end of its log",
    ),
    (
        "raftmq_tiered_store_usable",
        "1 while the set uses its tiered store, and this replica knows of no problem with it. Only replicas with a store have the metrics raftmq_tiered_…",
    ),
    (
        "raftmq_tiered_backup_age_seconds",
        "How much a restore from the bucket would lose now, 0 if all is uploaded. Only the master has this and the next six metrics",
    ),
    (
        "raftmq_tiered_backup_pending_bytes",
        "Committed log that the backup lacks",
    ),
    (
        "raftmq_tiered_untiered_bytes",
        "Sealed segments that wait for their upload, and stay on the disks until then",
    ),
    (
        "raftmq_tiered_cold_objects",
        "Objects with cold messages and their indexes, without the backup and without objects that wait for deletion",
    ),
    ("raftmq_tiered_cold_bytes", "Size of these objects"),
    (
        "raftmq_tiered_hole_bytes",
        "Log that was lost before its upload, within the longest retention of a topic",
    ),
    (
        "raftmq_tiered_hole_age_seconds",
        "Time since the last such loss; absent without one",
    ),
    (
        "raftmq_tiered_uploaded_objects_total",
        "Objects that this replica has uploaded, by task: backup or tiering",
    ),
    (
        "raftmq_tiered_uploaded_bytes_total",
        "Bytes of these, by task",
    ),
    (
        "raftmq_tiered_failures_total",
        "Failed attempts, by task: backup, tiering, expiry, deletion or read. Reads are counted for the whole process, so its sets have the same value, also in the next five",
    ),
    (
        "raftmq_tiered_losses_total",
        "Times that an object was found lost or damaged, by task: backup or read",
    ),
    (
        "raftmq_tiered_read_requests_total",
        "Requests to the bucket for cold messages and their indexes",
    ),
    (
        "raftmq_tiered_read_bytes_total",
        "Bytes that these have returned",
    ),
    (
        "raftmq_tiered_cache_hits_total",
        "Cold reads that needed no request",
    ),
    (
        "raftmq_tiered_cache_bytes",
        "Memory of the cache of cold reads",
    ),
    (
        "raftmq_tiered_rewritten_bytes_total",
        "Bytes of delayed and half messages that were written again, so that their segments could leave the disks",
    ),
];

/// The description of a metric.
pub fn help(name: &str) -> &'static str {
    let row = METRICS.iter().find(|(known, _)| *known == name);
    row.map_or("", |(_, help)| help)
}

/// Gives a recorder the descriptions of all metrics.
pub fn describe(recorder: &impl Recorder) {
    for (name, help) in METRICS {
        recorder.describe_gauge(KeyName::from_const_str(name), None, (*help).into());
    }
}
