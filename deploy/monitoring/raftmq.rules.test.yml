# promtool test rules raftmq.rules.test.yml
rule_files:
  - raftmq.rules.yml

evaluation_interval: 15s

tests:
  # Three replicas of broker-a. The leader dies after a minute; after two, nobody leads.
  - interval: 15s
    input_series:
      - {series: 'raftmq_raft_serving{cluster="C",node_id="broker-a",replica="a:1"}', values: "1x4 stale"}
      - {series: 'raftmq_raft_serving{cluster="C",node_id="broker-a",replica="b:1"}', values: "0x3 1x4 0x20"}
      - {series: 'raftmq_raft_serving{cluster="C",node_id="broker-b",replica="b:1"}', values: "1x30"}
      - {series: 'up{job="raftmq",instance="a:5557"}', values: "1x4 0x20"}
      - {series: 'up{job="raftmq",instance="b:5557"}', values: "1x30"}
    alert_rule_test:
      - {eval_time: 1m30s, alertname: RaftMQNoLeader}
      - eval_time: 4m
        alertname: RaftMQNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, cluster: C, node_id: broker-a}
            exp_annotations:
              summary: "broker-a has no leader: nothing can be written to it"
              runbook: docs/troubleshooting.md#no-master-with-a-majority-nothing-can-be-written
      - eval_time: 4m
        alertname: RaftMQBrokerDown
        exp_alerts:
          - exp_labels: {severity: warning, job: raftmq, instance: "a:5557"}
            exp_annotations:
              summary: "the broker at a:5557 does not answer"
              runbook: docs/troubleshooting.md#a-replica-lags
      - {eval_time: 4m, alertname: RaftMQAllBrokersDown}

  # broker-a has three voters, of which one is gone; broker-b has all; broker-c has one voter and a learner.
  - interval: 15s
    input_series:
      - {series: 'raftmq_raft_replica_voter{cluster="C",node_id="broker-a",replica="n0"}', values: "1x20"}
      - {series: 'raftmq_raft_replica_voter{cluster="C",node_id="broker-a",replica="n1"}', values: "1x20"}
      - {series: 'raftmq_raft_replica_voter{cluster="C",node_id="broker-a",replica="n2"}', values: "1x20"}
      - {series: 'raftmq_raft_replica_reachable{cluster="C",node_id="broker-a",replica="n0"}', values: "1x20"}
      - {series: 'raftmq_raft_replica_reachable{cluster="C",node_id="broker-a",replica="n1"}', values: "1x20"}
      - {series: 'raftmq_raft_replica_reachable{cluster="C",node_id="broker-a",replica="n2"}', values: "0x20"}
      - {series: 'raftmq_raft_replica_voter{cluster="C",node_id="broker-b",replica="n0"}', values: "1x20"}
      - {series: 'raftmq_raft_replica_voter{cluster="C",node_id="broker-b",replica="n1"}', values: "1x20"}
      - {series: 'raftmq_raft_replica_voter{cluster="C",node_id="broker-b",replica="n2"}', values: "1x20"}
      - {series: 'raftmq_raft_replica_reachable{cluster="C",node_id="broker-b",replica="n0"}', values: "1x20"}
      - {series: 'raftmq_raft_replica_reachable{cluster="C",node_id="broker-b",replica="n1"}', values: "1x20"}
      - {series: 'raftmq_raft_replica_reachable{cluster="C",node_id="broker-b",replica="n2"}', values: "1x20"}
      - {series: 'raftmq_raft_replica_voter{cluster="C",node_id="broker-c",replica="n0"}', values: "1x20"}
      - {series: 'raftmq_raft_replica_voter{cluster="C",node_id="broker-c",replica="n1"}', values: "0x20"}
      - {series: 'raftmq_raft_replica_reachable{cluster="C",node_id="broker-c",replica="n0"}', values: "1x20"}
      - {series: 'raftmq_raft_replica_reachable{cluster="C",node_id="broker-c",replica="n1"}', values: "1x20"}
    alert_rule_test:
      - eval_time: 3m
        alertname: RaftMQOneMoreFailureStopsWrites
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: broker-a}
            exp_annotations:
              summary: "broker-a has no voter to spare: one more failure stops writes"
              runbook: docs/troubleshooting.md#a-replica-lags

  # The follower of a set with a witness is down from the second minute on.
  - interval: 1m
    input_series:
      - {series: 'raftmq_raft_single_copy{cluster="C",node_id="broker-a"}', values: "0 0 1x5"}
      - {series: 'raftmq_raft_single_copy{cluster="C",node_id="broker-b"}', values: "0x7"}
    alert_rule_test:
      - eval_time: 2m
        alertname: RaftMQSingleCopy
        exp_alerts: []
      - eval_time: 4m
        alertname: RaftMQSingleCopy
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: broker-a}
            exp_annotations:
              summary: "broker-a stores new messages on one disk only"
              runbook: docs/layouts.md#when-a-machine-fails

  # The link to a standby breaks. Its lag gives one alert, not that of an ordinary replica as well.
  - interval: 1m
    input_series:
      - {series: 'raftmq_standby_lag_seconds{cluster="C",node_id="broker-a",replica="standby"}', values: "0 0+60x5"}
      - {series: 'raftmq_raft_replica_lag_ms{cluster="C",node_id="broker-a",replica="standby"}', values: "0 0+60000x5"}
    alert_rule_test:
      - eval_time: 5m
        alertname: RaftMQReplicaLags
        exp_alerts: []
      - eval_time: 5m
        alertname: RaftMQStandbyLags
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: broker-a, replica: standby}
            exp_annotations:
              summary: "the copy of broker-a at the second site is at least 240 s old"
              runbook: docs/second-site.md#monitor-the-standby

  # Two sets share a certificate, which expires after 14 days and 2 minutes.
  - interval: 1m
    input_series:
      - {series: 'raftmq_tls_certificate_expiry_timestamp_seconds{cluster="C",node_id="a",instance="1"}', values: "1209720x5"}
      - {series: 'raftmq_tls_certificate_expiry_timestamp_seconds{cluster="C",node_id="b",instance="1"}', values: "1209720x5"}
    alert_rule_test:
      - {eval_time: 1m, alertname: RaftMQCertificateExpires}
      - eval_time: 4m
        alertname: RaftMQCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, instance: "1"}
            exp_annotations:
              summary: "The TLS certificate of 1 has expired, or will within 14 days"
              runbook: docs/deploy.md#renew-the-certificates

  # The last writable set becomes read-only in the third minute.
  - interval: 1m
    input_series:
      - {series: 'raftmq_route_writable{cluster="C",node_id="a"}', values: "0x5"}
      - {series: 'raftmq_route_writable{cluster="C",node_id="b"}', values: "1 1 1 0 0 0"}
      - {series: 'raftmq_consumer_stuck_seconds{cluster="C",node_id="a",consumer_group="G",topic="T",queue_id="1",offset="7"}', values: "120x5"}
      - {series: 'raftmq_name_server_certificate_expiry_timestamp_seconds{cluster="C",instance="1",name_server="w:9876"}', values: "9x5"}
    alert_rule_test:
      - {eval_time: 2m, alertname: RaftMQNoWritableRoute}
      - eval_time: 5m
        alertname: RaftMQNoWritableRoute
        exp_alerts:
          - exp_labels: {severity: critical, cluster: C}
            exp_annotations:
              summary: "no set of C has a writable route: sends fail"
              runbook: docs/monitoring.md#check-the-health
      - eval_time: 1m
        alertname: RaftMQQueueStuck
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a, consumer_group: G, topic: T, queue_id: "1", offset: "7"}
            exp_annotations:
              summary: "G is stuck on one message: mqadmin queryMsgByOffset -t 'T' -b a -i 1 -o 7"
              runbook: docs/monitoring.md#a-consumer-lags
      - eval_time: 1m
        alertname: RaftMQCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, instance: "w:9876"}
            exp_annotations:
              summary: "The TLS certificate of w:9876 has expired, or will within 14 days"
              runbook: docs/deploy.md#renew-the-certificates

  # Two replicas report one sick leader. The deposed leader of another set raises no alert.
  - interval: 1m
    input_series:
      - {series: 'raftmq_raft_replica_sick{cluster="C",node_id="a",instance="1",replica="n0",reason="it hangs"}', values: "1x5"}
      - {series: 'raftmq_raft_replica_sick{cluster="C",node_id="a",instance="2",replica="n0",reason="it hangs"}', values: "1x5"}
      - {series: 'raftmq_raft_uncommitted_seconds{cluster="C",node_id="a"}', values: "9x5"}
      - {series: 'raftmq_raft_serving{cluster="C",node_id="a"}', values: "1x5"}
      - {series: 'raftmq_raft_uncommitted_seconds{cluster="C",node_id="b"}', values: "9x5"}
      - {series: 'raftmq_raft_serving{cluster="C",node_id="b"}', values: "0x5"}
    alert_rule_test:
      - eval_time: 3m
        alertname: RaftMQSickMachine
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a, replica: n0, reason: it hangs}
            exp_annotations:
              summary: "n0 of a is sick: it hangs"
              runbook: docs/members.md#a-sick-machine
      - eval_time: 3m
        alertname: RaftMQNoCommit
        exp_alerts:
          - exp_labels: {severity: critical, cluster: C, node_id: a}
            exp_annotations:
              summary: "a has a leader, but has committed nothing for 9 s"
              runbook: docs/members.md#a-sick-machine

  # A group loses messages in two sets. One replica has restarted and knows only a part. Later the brokers forget the loss.
  - interval: 1m
    input_series:
      - {series: 'raftmq_consumer_lost_messages{cluster="C",node_id="a",replica="a:1",topic="t",consumer_group="late"}', values: "_x10 40x10 stale"}
      - {series: 'raftmq_consumer_lost_messages{cluster="C",node_id="a",replica="b:1",topic="t",consumer_group="late"}', values: "_x10 30x10 stale"}
      - {series: 'raftmq_consumer_lost_messages{cluster="C",node_id="b",replica="b:2",topic="t",consumer_group="late"}', values: "_x10 2x10 stale"}
    alert_rule_test:
      - {eval_time: 5m, alertname: RaftMQUnconsumedMessagesDeleted}
      - eval_time: 11m
        alertname: RaftMQUnconsumedMessagesDeleted
        exp_alerts:
          - exp_labels: {severity: critical, cluster: C, consumer_group: late, topic: t}
            exp_annotations:
              summary: "late has lost 42 messages of t: they were deleted before it had consumed them"
              runbook: docs/troubleshooting.md#messages-were-deleted-before-this-group-had-consumed-them
      - {eval_time: 25m, alertname: RaftMQUnconsumedMessagesDeleted}

  # Two leaders of one set have skipped messages.
  - interval: 1m
    input_series:
      - {series: 'raftmq_consumer_skipped_messages{cluster="C",node_id="a",replica="a:1",topic="t",consumer_group="g",reason="departed_filter"}', values: "4x10"}
      - {series: 'raftmq_consumer_skipped_messages{cluster="C",node_id="a",replica="b:1",topic="t",consumer_group="g",reason="departed_filter"}', values: "3x10"}
    alert_rule_test:
      - eval_time: 5m
        alertname: RaftMQMessagesSkipped
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, consumer_group: g, topic: t, reason: departed_filter}
            exp_annotations:
              summary: "Members of g have missed 7 messages of t"
              runbook: docs/monitoring.md#a-group-loses-messages

  # One group falls behind, one catches up, one has little to do.
  - interval: 1m
    input_series:
      - {series: 'rocketmq_consumer_lag_messages{cluster="C",node_id="a",topic="t",consumer_group="late",is_system="false"}', values: "20000+100x60"}
      - {series: 'rocketmq_consumer_lag_messages{cluster="C",node_id="a",topic="t",consumer_group="quick",is_system="false"}', values: "90000-1000x60"}
      - {series: 'rocketmq_consumer_lag_messages{cluster="C",node_id="a",topic="t",consumer_group="idle",is_system="false"}', values: "5x60"}
      - {series: 'rocketmq_send_to_dlq_messages_total{cluster="C",node_id="a"}', values: "0x40 3x20"}
    alert_rule_test:
      - eval_time: 30m
        alertname: RaftMQConsumerBehind
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, consumer_group: late}
            exp_annotations:
              summary: "late is 23k messages behind, and does not catch up"
              runbook: docs/monitoring.md#a-consumer-lags
      - {eval_time: 30m, alertname: RaftMQDeadLetters}
      - eval_time: 45m
        alertname: RaftMQDeadLetters
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a}
            exp_annotations:
              summary: "3 messages of a have failed too often and became dead letters"
              runbook: docs/troubleshooting.md#messages-become-dead-letters

  # A disk that fills by 2 % an hour, and one that retention keeps as it is.
  - interval: 5m
    input_series:
      - {series: 'raftmq_disk_used_ratio{cluster="C",node_id="a",replica="a:1"}', values: "0.5+0.00167x120"}
      - {series: 'raftmq_disk_used_ratio{cluster="C",node_id="a",replica="b:1"}', values: "0.7x120"}
    alert_rule_test:
      - {eval_time: 5h, alertname: RaftMQDiskFullTomorrow}
      - eval_time: 9h
        alertname: RaftMQDiskFullTomorrow
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a, replica: "a:1"}
            exp_annotations:
              summary: "at this rate the disk of a:1 is full in a day"
              runbook: docs/troubleshooting.md#the-disk
      - {eval_time: 9h, alertname: RaftMQDiskNearlyFull}

  - interval: 1m
    input_series:
      - {series: 'raftmq_disk_full_in_seconds{cluster="C",node_id="a",replica="a:1"}', values: "7200x20"}
      - {series: 'raftmq_disk_fitting_retention_hours{cluster="C",node_id="a",replica="a:1"}', values: "40x20"}
      - {series: 'raftmq_disk_fitting_retention_loses{cluster="C",node_id="a",replica="a:1",consumer_group="G"}', values: "1x20"}
      - {series: 'raftmq_disk_full_in_seconds{cluster="C",node_id="a",replica="b:1"}', values: "900000x20"}
      - {series: 'raftmq_disk_full{cluster="C",node_id="a",replica="a:1"}', values: "0x20"}
      - {series: 'raftmq_disk_full{cluster="C",node_id="a",replica="b:1"}', values: "0x20"}
      - {series: 'raftmq_disk_full_in_seconds{cluster="C",node_id="three",replica="a:1"}', values: "7200x20"}
      - {series: 'raftmq_disk_full{cluster="C",node_id="three",replica="a:1"}', values: "0x20"}
      - {series: 'raftmq_disk_full{cluster="C",node_id="three",replica="b:1"}', values: "0x20"}
      - {series: 'raftmq_disk_full{cluster="C",node_id="three",replica="c:1"}', values: "0x20"}
    alert_rule_test:
      - eval_time: 15m
        alertname: RaftMQSendsStopSoon
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a, replica: "a:1"}
            exp_annotations:
              summary: "at this rate the disk of a:1 has no room for sends to a in 2h 0m 0s"
              description: "This retention would fit: mqadmin updateBrokerConfig -b a -k fileReservedTime -v 40. Groups that it would cost messages: G."
              runbook: docs/troubleshooting.md#the-disk

  # The bucket fails for the set a after ten minutes, and a gap follows. The set b has one failed upload, and an old gap.
  - interval: 1m
    input_series:
      - {series: 'raftmq_tiered_store_usable{cluster="C",node_id="a",replica="a:1"}', values: "1x40"}
      - {series: 'raftmq_tiered_store_usable{cluster="C",node_id="a",replica="b:1"}', values: "1x10 0x30"}
      - {series: 'raftmq_tiered_store_usable{cluster="C",node_id="b",replica="b:1"}', values: "0 1x40"}
      - {series: 'raftmq_tiered_backup_age_seconds{cluster="C",node_id="a",replica="a:1"}', values: "0x10 60+60x30"}
      - {series: 'raftmq_tiered_backup_age_seconds{cluster="C",node_id="b",replica="b:1"}', values: "9x40"}
      - {series: 'raftmq_tiered_failures_total{cluster="C",node_id="a",task="backup"}', values: "0x10 6+6x30"}
      - {series: 'raftmq_tiered_failures_total{cluster="C",node_id="b",task="tiering"}', values: "0x10 1x30"}
      - {series: 'raftmq_tiered_hole_age_seconds{cluster="C",node_id="a",replica="a:1"}', values: "_x25 0+60x15"}
      - {series: 'raftmq_tiered_hole_age_seconds{cluster="C",node_id="b",replica="b:1"}', values: "90000+60x40"}
      - {series: 'raftmq_tiered_losses_total{cluster="C",node_id="a",task="read"}', values: "0x20 1x20"}
    alert_rule_test:
      - {eval_time: 12m, alertname: RaftMQTieredStoreNotInUse}
      - eval_time: 30m
        alertname: RaftMQTieredStoreNotInUse
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a}
            exp_annotations:
              summary: "a cannot use its tiered store: mqadmin check says why"
              runbook: docs/troubleshooting.md#the-tiered-store-cannot-be-used
      - {eval_time: 12m, alertname: RaftMQBackupOld}
      - eval_time: 30m
        alertname: RaftMQBackupOld
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a}
            exp_annotations:
              summary: "the backup of a is 20m 0s old"
              runbook: docs/troubleshooting.md#the-log-cannot-be-backed-up-to-the-bucket
      - {eval_time: 12m, alertname: RaftMQUploadsFail}
      - eval_time: 30m
        alertname: RaftMQUploadsFail
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a}
            exp_annotations:
              summary: "uploads of a fail again and again, so its disks may fill up"
              runbook: docs/troubleshooting.md#a-segment-was-not-uploaded-to-the-tiered-store-and-stays-in-the-local-log
      - {eval_time: 12m, alertname: RaftMQHistoryHasGap}
      - eval_time: 30m
        alertname: RaftMQHistoryHasGap
        exp_alerts:
          - exp_labels: {severity: critical, cluster: C, node_id: a}
            exp_annotations:
              summary: "a has lost messages before they reached the bucket"
              runbook: docs/troubleshooting.md#messages-are-deleted-that-have-not-reached-the-tiered-store
      - {eval_time: 12m, alertname: RaftMQObjectsLost}
      - eval_time: 30m
        alertname: RaftMQObjectsLost
        exp_alerts:
          - exp_labels: {severity: critical, cluster: C, task: read}
            exp_annotations:
              summary: "objects in the bucket of C are lost or damaged (read)"
              runbook: docs/troubleshooting.md#cold-messages-cannot-be-read-and-their-consumers-wait

  # Everything is wrong with one replica for half an hour.
  - interval: 1m
    input_series:
      - {series: 'up{job="raftmq",instance="a:5557"}', values: "0x30"}
      - {series: 'raftmq_raft_replica_lag_ms{cluster="C",node_id="a",replica="n0"}', values: "6000x30"}
      - {series: 'raftmq_raft_voters{cluster="C",node_id="a",replica="n0"}', values: "4x30"}
      - {series: 'raftmq_raft_restricted{cluster="C",node_id="a",replica="n0"}', values: "1x30"}
      - {series: 'raftmq_raft_leader_changes_total{cluster="C",node_id="a",replica="n0"}', values: "0+1x30"}
      - {series: 'raftmq_peer_port_open{cluster="C",node_id="a",replica="n0"}', values: "1x30"}
      - {series: 'raftmq_disk_full{cluster="C",node_id="a",replica="n0"}', values: "1x30"}
      - {series: 'raftmq_disk_used_ratio{cluster="C",node_id="a",replica="n0"}', values: "0.9x30"}
      - {series: 'raftmq_log_damaged_ranges{cluster="C",node_id="a",replica="n0"}', values: "1x30"}
      - {series: 'raftmq_pending_messages_lost_total{cluster="C",node_id="a",replica="n0"}', values: "0+1x30"}
      - {series: 'raftmq_send_busy_total{cluster="C",node_id="a",replica="n0"}', values: "0+120x30"}
      - {series: 'raftmq_send_seconds_bucket{cluster="C",node_id="a",replica="n0",le="2"}', values: "0x30"}
      - {series: 'raftmq_send_seconds_bucket{cluster="C",node_id="a",replica="n0",le="+Inf"}', values: "0+60x30"}
    alert_rule_test:
      - eval_time: 30m
        alertname: RaftMQAllBrokersDown
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "no broker answers"
              runbook: docs/troubleshooting.md#no-master-with-a-majority-nothing-can-be-written
      - eval_time: 30m
        alertname: RaftMQReplicaLags
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a, replica: n0}
            exp_annotations:
              summary: "n0 of a is 6k ms behind its leader"
              runbook: docs/troubleshooting.md#a-replica-lags
      - eval_time: 30m
        alertname: RaftMQEvenVoters
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a}
            exp_annotations:
              summary: "a has 4 voters, which survive no more failures than one less"
              runbook: docs/troubleshooting.md#-voters-survive-no-more-failures-than--add-one-or-remove-one
      - eval_time: 30m
        alertname: RaftMQReplicaRestricted
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a, replica: n0}
            exp_annotations:
              summary: "n0 of a may neither vote nor lead"
              runbook: docs/troubleshooting.md#may-neither-vote-nor-lead
      - eval_time: 30m
        alertname: RaftMQLeaderChanges
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a}
            exp_annotations:
              summary: "the leader of a has changed 30 times in half an hour"
              runbook: docs/troubleshooting.md#elected-leader-leader-changed-no-longer-the-leader
      - eval_time: 30m
        alertname: RaftMQPeerPortOpen
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a, replica: n0}
            exp_annotations:
              summary: "whoever reaches the peer port of n0 is taken for a replica of a"
              runbook: docs/troubleshooting.md#whoever-reaches-the-peer-port--could-change-this-sets-log
      - eval_time: 30m
        alertname: RaftMQDiskFull
        exp_alerts:
          - exp_labels: {severity: critical, cluster: C, node_id: a, replica: n0}
            exp_annotations:
              summary: "the disk of n0 is full: a refuses messages while it leads"
              runbook: docs/troubleshooting.md#the-disk-is-too-full-new-messages-are-refused
      - eval_time: 30m
        alertname: RaftMQDiskNearlyFull
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a, replica: n0}
            exp_annotations:
              summary: "90% of the disk of n0 are used: by default, sends stop at 95%"
              runbook: docs/troubleshooting.md#the-disk
      - eval_time: 30m
        alertname: RaftMQLogDamaged
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a, replica: n0}
            exp_annotations:
              summary: "parts of the log of n0 cannot be read, and are not repaired yet: a bad disk"
              runbook: docs/troubleshooting.md#damaged-files
      - eval_time: 30m
        alertname: RaftMQSlowSends
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a}
            exp_annotations:
              summary: "one of a hundred sends to a takes more than 2s"
              runbook: docs/troubleshooting.md#the-disk-hangs-a-write-to-the-log-does-not-end
      - eval_time: 30m
        alertname: RaftMQPendingMessagesLost
        exp_alerts:
          - exp_labels: {severity: critical, cluster: C, node_id: a, replica: n0}
            exp_annotations:
              summary: "a has lost delayed or half messages"
              runbook: docs/troubleshooting.md#a-delayed-message-is-lost-a-half-message-is-lost
      - eval_time: 30m
        alertname: RaftMQSendsRefused
        exp_alerts:
          - exp_labels: {severity: warning, cluster: C, node_id: a}
            exp_annotations:
              summary: "a has too much to do, and refuses 2 sends a second"
              runbook: docs/troubleshooting.md#sends-are-refused-with-system_busy
