# Alerts for brokers, by their own metrics: docs/metrics.md. `runbook` names the page and the section that help.
#
# severity: critical    clients cannot send, or messages are in danger: wake somebody
#           warning     one more failure may stop writes, or something gets worse: the same day
groups:
  - name: raftmq-sets
    rules:
      - alert: RaftMQNoLeader
        expr: max by (cluster, node_id) (raftmq_raft_serving) == 0
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} has no leader: nothing can be written to it"
          runbook: docs/troubleshooting.md#no-master-with-a-majority-nothing-can-be-written

      - alert: RaftMQBrokerDown
        expr: up{job="raftmq"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the broker at {{ $labels.instance }} does not answer"
          runbook: docs/troubleshooting.md#a-replica-lags

      - alert: RaftMQAllBrokersDown
        expr: absent(up{job="raftmq"} == 1)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "no broker answers"
          runbook: docs/troubleshooting.md#no-master-with-a-majority-nothing-can-be-written

      # Voters that the leader reaches, compared with a majority. A set of one voter never has one to spare.
      - alert: RaftMQOneMoreFailureStopsWrites
        expr: |
          sum by (cluster, node_id) (raftmq_raft_replica_reachable * raftmq_raft_replica_voter)
            <= floor(sum by (cluster, node_id) (raftmq_raft_replica_voter) / 2) + 1
          and sum by (cluster, node_id) (raftmq_raft_replica_voter) > 2
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }} has no voter to spare: one more failure stops writes"
          runbook: docs/troubleshooting.md#a-replica-lags

      - alert: RaftMQSingleCopy
        expr: max by (cluster, node_id) (raftmq_raft_single_copy) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }} stores new messages on one disk only"
          runbook: docs/layouts.md#when-a-machine-fails

      - alert: RaftMQStandbyLags
        expr: raftmq_standby_lag_seconds > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the copy of {{ $labels.node_id }} at the second site is at least {{ $value | humanize }} s old"
          runbook: docs/second-site.md#monitor-the-standby

      - alert: RaftMQReplicaLags
        expr: raftmq_raft_replica_lag_ms > 5000 unless raftmq_standby_lag_seconds
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.replica }} of {{ $labels.node_id }} is {{ $value | humanize }} ms behind its leader"
          runbook: docs/troubleshooting.md#a-replica-lags

      - alert: RaftMQCertificateExpires
        expr: |
          min by (cluster, instance) (
            raftmq_tls_certificate_expiry_timestamp_seconds
            or label_replace(
              min by (cluster, name_server) (raftmq_name_server_certificate_expiry_timestamp_seconds), "instance", "$1", "name_server", "(.*)"
            )
          ) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} has expired, or will within 14 days"
          runbook: docs/deploy.md#renew-the-certificates

      - alert: RaftMQNoWritableRoute
        expr: max by (cluster) (raftmq_route_writable) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "no set of {{ $labels.cluster }} has a writable route: sends fail"
          runbook: docs/monitoring.md#check-the-health

      - alert: RaftMQSickMachine
        expr: max by (cluster, node_id, replica, reason) (raftmq_raft_replica_sick) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.replica }} of {{ $labels.node_id }} is sick: {{ $labels.reason }}"
          runbook: docs/members.md#a-sick-machine

      # A deposed leader does not serve, and may keep its uncommitted entries.
      - alert: RaftMQNoCommit
        expr: max by (cluster, node_id) (raftmq_raft_uncommitted_seconds >= 5 and raftmq_raft_serving == 1)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} has a leader, but has committed nothing for {{ $value | humanize }} s"
          runbook: docs/members.md#a-sick-machine

      - alert: RaftMQEvenVoters
        expr: |
          max by (cluster, node_id) (raftmq_raft_voters)
          and max by (cluster, node_id) (raftmq_raft_voters) % 2 == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }} has {{ $value }} voters, which survive no more failures than one less"
          runbook: docs/troubleshooting.md#-voters-survive-no-more-failures-than--add-one-or-remove-one

      - alert: RaftMQReplicaRestricted
        expr: raftmq_raft_restricted == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.replica }} of {{ $labels.node_id }} may neither vote nor lead"
          runbook: docs/troubleshooting.md#may-neither-vote-nor-lead

      - alert: RaftMQLeaderChanges
        expr: max by (cluster, node_id) (increase(raftmq_raft_leader_changes_total[30m])) > 4
        labels: {severity: warning}
        annotations:
          summary: "the leader of {{ $labels.node_id }} has changed {{ $value | humanize }} times in half an hour"
          runbook: docs/troubleshooting.md#elected-leader-leader-changed-no-longer-the-leader

      - alert: RaftMQPeerPortOpen
        expr: raftmq_peer_port_open == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "whoever reaches the peer port of {{ $labels.replica }} is taken for a replica of {{ $labels.node_id }}"
          runbook: docs/troubleshooting.md#whoever-reaches-the-peer-port--could-change-this-sets-log

  - name: raftmq-disks
    rules:
      - alert: RaftMQDiskFull
        expr: raftmq_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: "the disk of {{ $labels.replica }} is full: {{ $labels.node_id }} refuses messages while it leads"
          runbook: docs/troubleshooting.md#the-disk-is-too-full-new-messages-are-refused

      - alert: RaftMQDiskNearlyFull
        expr: raftmq_disk_used_ratio > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the disk of {{ $labels.replica }} are used: by default, sends stop at 95%"
          runbook: docs/troubleshooting.md#the-disk

      # One disk of three deletes its own copies instead.
      - alert: RaftMQSendsStopSoon
        expr: >-
          raftmq_disk_full_in_seconds < 3 * 86400 and on (cluster, node_id)
          2 * count by (cluster, node_id) (raftmq_disk_full_in_seconds < 3 * 86400) >= count by (cluster, node_id) (raftmq_disk_full)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "at this rate the disk of {{ $labels.replica }} has no room for sends to {{ $labels.node_id }} in {{ $value | humanizeDuration }}"
          description: >-
            {{ $of := printf "{node_id='%s',replica='%s'}" $labels.node_id $labels.replica -}}
            {{ with printf "raftmq_disk_fitting_retention_hours%s" $of | query -}}
            This retention would fit: mqadmin updateBrokerConfig -b {{ $labels.node_id }} -k fileReservedTime -v {{ . | first | value }}.
            Groups that it would cost messages:
            {{- range printf "raftmq_disk_fitting_retention_loses%s" $of | query }} {{ .Labels.consumer_group }}{{ else }} none{{ end }}.
            {{- else }}Free space or enlarge the disk.{{ end }}
          runbook: docs/troubleshooting.md#the-disk

      # This also sees other programs that fill the disk.
      # Retention makes room by itself, so a disk that is not half full yet is no reason.
      - alert: RaftMQDiskFullTomorrow
        expr: predict_linear(raftmq_disk_used_ratio[6h], 86400) > 0.95 and raftmq_disk_used_ratio > 0.6
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "at this rate the disk of {{ $labels.replica }} is full in a day"
          runbook: docs/troubleshooting.md#the-disk

      - alert: RaftMQLogDamaged
        expr: raftmq_log_damaged_ranges > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "parts of the log of {{ $labels.replica }} cannot be read, and are not repaired yet: a bad disk"
          runbook: docs/troubleshooting.md#damaged-files

      - alert: RaftMQSlowSends
        expr: |
          histogram_quantile(0.99, sum by (cluster, node_id, le) (rate(raftmq_send_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "one of a hundred sends to {{ $labels.node_id }} takes more than {{ $value | humanizeDuration }}"
          runbook: docs/troubleshooting.md#the-disk-hangs-a-write-to-the-log-does-not-end

  - name: raftmq-messages
    rules:
      - alert: RaftMQPendingMessagesLost
        expr: increase(raftmq_pending_messages_lost_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} has lost delayed or half messages"
          runbook: docs/troubleshooting.md#a-delayed-message-is-lost-a-half-message-is-lost

      - alert: RaftMQSendsRefused
        expr: sum by (cluster, node_id) (rate(raftmq_send_busy_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }} has too much to do, and refuses {{ $value | humanize }} sends a second"
          runbook: docs/troubleshooting.md#sends-are-refused-with-system_busy

      # The number fits few applications: change it, or add a rule for each group that matters.
      - alert: RaftMQConsumerBehind
        expr: |
          sum by (cluster, consumer_group) (rocketmq_consumer_lag_messages{is_system="false"}) > 10000
          and sum by (cluster, consumer_group) (deriv(rocketmq_consumer_lag_messages{is_system="false"}[10m])) >= 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumer_group }} is {{ $value | humanize }} messages behind, and does not catch up"
          runbook: docs/monitoring.md#a-consumer-lags

      - alert: RaftMQQueueStuck
        expr: raftmq_consumer_stuck_seconds > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.consumer_group }} is stuck on one message: mqadmin queryMsgByOffset -t '{{ $labels.topic }}' -b {{ $labels.node_id }} -i {{ $labels.queue_id }} -o {{ $labels.offset }}"
          runbook: docs/monitoring.md#a-consumer-lags

      # Every replica of a set counts the same loss, and shows it for a day.
      - alert: RaftMQUnconsumedMessagesDeleted
        expr: |
          sum by (cluster, consumer_group, topic) (
            max by (cluster, node_id, consumer_group, topic) (raftmq_consumer_lost_messages)
          ) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.consumer_group }} has lost {{ $value | humanize }} messages of {{ $labels.topic }}: they were deleted before it had consumed them"
          runbook: docs/troubleshooting.md#messages-were-deleted-before-this-group-had-consumed-them

      # Each replica counts while it leads, and shows that for a day.
      - alert: RaftMQMessagesSkipped
        expr: sum by (cluster, consumer_group, topic, reason) (raftmq_consumer_skipped_messages) > 0
        labels: {severity: warning}
        annotations:
          summary: "Members of {{ $labels.consumer_group }} have missed {{ $value | humanize }} messages of {{ $labels.topic }}"
          runbook: docs/monitoring.md#a-group-loses-messages

      - alert: RaftMQDeadLetters
        expr: sum by (cluster, node_id) (increase(rocketmq_send_to_dlq_messages_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} messages of {{ $labels.node_id }} have failed too often and became dead letters"
          runbook: docs/troubleshooting.md#messages-become-dead-letters

  # Only brokers with tieredStoreUrl have these metrics.
  - name: raftmq-object-storage
    rules:
      - alert: RaftMQTieredStoreNotInUse
        expr: min by (cluster, node_id) (raftmq_tiered_store_usable) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node_id }} cannot use its tiered store: mqadmin check says why"
          runbook: docs/troubleshooting.md#the-tiered-store-cannot-be-used

      # Raise the limit if tieredStoreUploadInterval is more than a minute.
      - alert: RaftMQBackupOld
        expr: max by (cluster, node_id) (raftmq_tiered_backup_age_seconds) > 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "the backup of {{ $labels.node_id }} is {{ $value | humanizeDuration }} old"
          runbook: docs/troubleshooting.md#the-log-cannot-be-backed-up-to-the-bucket

      - alert: RaftMQUploadsFail
        expr: sum by (cluster, node_id) (increase(raftmq_tiered_failures_total{task=~"backup|tiering"}[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "uploads of {{ $labels.node_id }} fail again and again, so its disks may fill up"
          runbook: docs/troubleshooting.md#a-segment-was-not-uploaded-to-the-tiered-store-and-stays-in-the-local-log

      - alert: RaftMQHistoryHasGap
        expr: min by (cluster, node_id) (raftmq_tiered_hole_age_seconds) < 86400
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.node_id }} has lost messages before they reached the bucket"
          runbook: docs/troubleshooting.md#messages-are-deleted-that-have-not-reached-the-tiered-store

      - alert: RaftMQObjectsLost
        expr: max by (cluster, task) (increase(raftmq_tiered_losses_total[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "objects in the bucket of {{ $labels.cluster }} are lost or damaged ({{ $labels.task }})"
          runbook: docs/troubleshooting.md#cold-messages-cannot-be-read-and-their-consumers-wait
