# Alert rules for Prometheus. They select the scrape jobs whose names begin with "quorate".
# Clusters that share a job must differ in one of the labels namespace, env, kafka_cluster and strimzi_io_cluster.
groups:
  - name: quorate
    rules:
      - alert: QuorateNodeDown
        expr: |
          up{job=~"quorate.*"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not respond to scrapes"
          runbook: docs/runbooks.md#quoratenodedown

      # A target that has only gained a label is not absent.
      - alert: QuorateClusterAbsent
        expr: |
          (group by (job, namespace, env, kafka_cluster, strimzi_io_cluster) (last_over_time(up{job=~"quorate.*"}[1d])
              unless (last_over_time(up{job=~"quorate.*", env="", kafka_cluster="", strimzi_io_cluster=""}[1d])
                and on (job, namespace, instance) up{job=~"quorate.*"}))
            unless on (job, namespace, env, kafka_cluster, strimzi_io_cluster) up{job=~"quorate.*"})
          or on () absent(up{job=~"quorate.*"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus discovers no node of the cluster {{ $labels.job }}"
          runbook: docs/runbooks.md#quorateclusterabsent

      - alert: QuorateNoActiveController
        expr: |
          min by (job, namespace, env, kafka_cluster, strimzi_io_cluster)
            (quorate_consensus_leaderless_seconds{job=~"quorate.*"}) > 0
          or max by (job, namespace, env, kafka_cluster, strimzi_io_cluster) (up{job=~"quorate.*"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has no active controller"
          runbook: docs/runbooks.md#quoratenoactivecontroller

      - alert: QuorateConsensusPeerUnresponsive
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster)
            (quorate_consensus_silent_peers{job=~"quorate.*"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A voter or an etcd member of {{ $labels.job }} does not respond"
          runbook: docs/runbooks.md#quorateconsensuspeerunresponsive

      - alert: QuorateControllerUnstable
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster)
            (changes(quorate_consensus_epoch{job=~"quorate.*"}[15m])) > 5
        labels:
          severity: warning
        annotations:
          summary: "The active controller of {{ $labels.job }} changes often"
          runbook: docs/runbooks.md#quoratecontrollerunstable

      - alert: QuorateSwitchUnfinished
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster, step)
            (quorate_consensus_switch_step{job=~"quorate.*"}) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A switch of the consensus backend of {{ $labels.job }} remains in the step {{ $labels.step }}"
          runbook: docs/runbooks.md#quorateswitchunfinished

      - alert: QuorateCleanupPaused
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster)
            (quorate_log_cleanup_paused{job=~"quorate.*"}) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "Retention and compaction of {{ $labels.job }} are paused"
          runbook: docs/runbooks.md#quoratecleanuppaused

      - alert: QuorateMinIsrLowered
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster)
            (quorate_partitions_lowered_min_isr{job=~"quorate.*"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Partitions of {{ $labels.job }} acknowledge records below min.insync.replicas"
          runbook: docs/runbooks.md#quorateminisrlowered

      - alert: QuorateEtcdNearQuota
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster) (
            quorate_consensus_store_used_bytes{job=~"quorate.*"}
            / quorate_consensus_store_quota_bytes{job=~"quorate.*"}
          ) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The etcd of {{ $labels.job }} has used more than 80% of its quota"
          runbook: docs/runbooks.md#quorateetcdnearquota
      - alert: QuorateEtcdFull
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster)
            (quorate_consensus_store_warning_percent{job=~"quorate.*"}) == 100
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The etcd of {{ $labels.job }} rejects writes"
          runbook: docs/runbooks.md#quorateetcdfull

      - alert: QuorateBrokerFenced
        expr: |
          sum by (job, namespace, env, kafka_cluster, strimzi_io_cluster)
            (kafka_controller_kafkacontroller_fencedbrokercount{job=~"quorate.*"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has fenced brokers"
          runbook: docs/runbooks.md#quoratebrokerfenced

      - alert: QuorateOfflinePartitions
        expr: |
          sum by (job, namespace, env, kafka_cluster, strimzi_io_cluster)
            (kafka_controller_kafkacontroller_offlinepartitionscount{job=~"quorate.*"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has partitions without a leader"
          runbook: docs/runbooks.md#quorateofflinepartitions

      - alert: QuorateUnderMinIsr
        expr: |
          kafka_server_replicamanager_underminisrpartitioncount{job=~"quorate.*"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} leads partitions with fewer in-sync replicas than min.insync.replicas"
          runbook: docs/runbooks.md#quorateunderminisr

      - alert: QuorateUnderReplicatedPartitions
        expr: |
          kafka_server_replicamanager_underreplicatedpartitions{job=~"quorate.*"} > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} leads partitions with replicas that are not in sync"
          runbook: docs/runbooks.md#quorateunderreplicatedpartitions

      - alert: QuorateOfflineReplicas
        expr: |
          kafka_server_replicamanager_offlinereplicacount{job=~"quorate.*"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has replicas that are out of service"
          runbook: docs/runbooks.md#quorateofflinereplicas

      - alert: QuorateUncleanLeaderElection
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster)
            (kafka_controller_controllerstats_uncleanleaderelections_total{job=~"quorate.*"})
          > max by (job, namespace, env, kafka_cluster, strimzi_io_cluster) (max_over_time(
            kafka_controller_controllerstats_uncleanleaderelections_total{job=~"quorate.*"}[1d] offset 30m
          ))
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has elected a leader that may lack acknowledged records"
          runbook: docs/runbooks.md#quorateuncleanleaderelection

      - alert: QuorateDiskFilling
        expr: |
          quorate_log_directory_free_bytes{job=~"quorate.*"}
          / quorate_log_directory_total_bytes{job=~"quorate.*"} < 0.15
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.directory }} of {{ $labels.instance }} has less than 15% of free space"
          runbook: docs/runbooks.md#quoratediskfilling

      - alert: QuorateSlowSyncs
        expr: |
          kafka_log_logflushstats_logflushrateandtimems{job=~"quorate.*", quantile="0.99"} > 500
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Syncs in {{ $labels.directory }} of {{ $labels.instance }} take more than 500 ms"
          runbook: docs/runbooks.md#quorateslowsyncs

      - alert: QuorateBrokerDemoted
        expr: |
          quorate_balancer_demoted_brokers{job=~"quorate.*"} > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A broker is demoted for a slow disk"
          runbook: docs/runbooks.md#quoratebrokerdemoted

      - alert: QuorateRepairBlocked
        expr: |
          quorate_balancer_blockers{job=~"quorate.*"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The balancer cannot repair the cluster: {{ $labels.cause }}"
          runbook: docs/runbooks.md#quoraterepairblocked

      - alert: QuorateUncleanablePartitions
        expr: |
          kafka_log_logcleanermanager_uncleanable_partitions_count{job=~"quorate.*"} > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot compact some partitions"
          runbook: docs/runbooks.md#quorateuncleanablepartitions

      - alert: QuorateSlowProduce
        expr: |
          kafka_network_requestmetrics_totaltimems{job=~"quorate.*", request="Produce", quantile="0.99"} > 1000
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Produce requests to {{ $labels.instance }} take more than a second"
          runbook: docs/runbooks.md#quorateslowproduce

      - alert: QuorateThreadSaturated
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster, instance)
            (quorate_network_thread_busy_ratio{job=~"quorate.*"}) > 0.85
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "A network thread of {{ $labels.instance }} is busy more than 85% of the time"
          runbook: docs/runbooks.md#quoratethreadsaturated

      - alert: QuorateRequestErrors
        expr: |
          sum by (job, namespace, env, kafka_cluster, strimzi_io_cluster, instance, request, error)
            (rate(kafka_network_requestmetrics_errors_total{
            job=~"quorate.*",
            error=~"UNKNOWN_SERVER_ERROR|KAFKA_STORAGE_ERROR|CORRUPT_MESSAGE|REQUEST_TIMED_OUT"
          }[5m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} responds to {{ $labels.request }} with {{ $labels.error }}"
          runbook: docs/runbooks.md#quoraterequesterrors

      - alert: QuorateConnectionsNearLimit
        expr: |
          quorate_client_connections{job=~"quorate.*"}
          / quorate_client_connections_limit{job=~"quorate.*"} > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has more than 90% of its permitted connections"
          runbook: docs/runbooks.md#quorateconnectionsnearlimit

      - alert: QuorateMemoryBudgetNearLimit
        expr: |
          avg_over_time(quorate_memory_used_bytes{job=~"quorate.*"}[5m])
          / quorate_memory_limit_bytes{job=~"quorate.*"} > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses more than 90% of the memory for {{ $labels.budget }}"
          runbook: docs/runbooks.md#quoratememorybudgetnearlimit

      - alert: QuorateConsumerLagGrowing
        expr: |
          kafka_consumergroup_lag_sum{job=~"quorate.*"} > 10000
          and deriv(kafka_consumergroup_lag_sum{job=~"quorate.*"}[15m]) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The group {{ $labels.consumergroup }} falls behind on {{ $labels.topic }}"
          runbook: docs/runbooks.md#quorateconsumerlaggrowing

      - alert: QuorateShareLagGrowing
        expr: |
          sum by (job, namespace, env, kafka_cluster, strimzi_io_cluster, group, topic)
            (quorate_share_group_lag{job=~"quorate.*"}) > 10000
          and sum by (job, namespace, env, kafka_cluster, strimzi_io_cluster, group, topic)
            (deriv(quorate_share_group_lag{job=~"quorate.*"}[15m])) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "The share group {{ $labels.group }} falls behind on {{ $labels.topic }}"
          runbook: docs/runbooks.md#quoratesharelaggrowing

      - alert: QuorateDeadLettersFailing
        expr: |
          quorate_share_dead_letters_pending{job=~"quorate.*"} > 0
          and resets(quorate_share_dead_letters_pending{job=~"quorate.*"}[5m]) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot write the dead letters of the share group {{ $labels.group }}"
          runbook: docs/runbooks.md#quoratedeadlettersfailing

      - alert: QuorateStreamsGroupNotReady
        expr: |
          sum by (job, namespace, env, kafka_cluster, strimzi_io_cluster)
            (kafka_server_group_coordinator_metrics_streams_group_count{job=~"quorate.*", state="NotReady"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A streams group gets no tasks, because its topics are missing or do not match"
          runbook: docs/runbooks.md#quoratestreamsgroupnotready

      - alert: QuoratePartitionBlockedByTransaction
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster, topic)
            (quorate_partition_blocked_seconds{job=~"quorate.*"}) > 600
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "An open transaction has blocked the read_committed consumers of {{ $labels.topic }} for 10 minutes"
          runbook: docs/runbooks.md#quoratepartitionblockedbytransaction

      - alert: QuorateTransactionalIdsRejected
        expr: increase(quorate_transactional_ids_rejected_total{job=~"quorate.*"}[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejects new transactional ids"
          runbook: docs/runbooks.md#quoratetransactionalidsrejected

      - alert: QuorateFailedLogins
        expr: rate(kafka_server_socket_server_metrics_failed_authentication_total{job=~"quorate.*"}[5m]) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Logins keep failing on the listener {{ $labels.listener }} of {{ $labels.instance }}"
          runbook: docs/runbooks.md#quoratefailedlogins

      - alert: QuorateCertificateExpiring
        expr: quorate_certificate_expiry_timestamp_seconds{job=~"quorate.*"} - time() < 14 * 86400
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The {{ $labels.store }} store of {{ $labels.listener }} on {{ $labels.instance }} expires within 14 days"
          runbook: docs/runbooks.md#quoratecertificateexpiring

      - alert: QuorateAuditEventsOmitted
        expr: increase(quorate_audit_omitted_events_total{job=~"quorate.*"}[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "The audit log of {{ $labels.instance }} is incomplete"
          runbook: docs/runbooks.md#quorateauditeventsomitted

      - alert: QuorateMirrorHalted
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster, mirror)
            (quorate_mirror_halted_partitions{job=~"quorate.*"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The mirror {{ $labels.mirror }} has halted partitions"
          runbook: docs/runbooks.md#quoratemirrorhalted

      - alert: QuorateMirrorLagging
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster, mirror)
            (quorate_mirror_lag_seconds{job=~"quorate.*"}) > 60
          or max by (job, namespace, env, kafka_cluster, strimzi_io_cluster, mirror)
            (quorate_mirror_offset_import_age_seconds{job=~"quorate.*"}) > 60
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The mirror {{ $labels.mirror }} is more than a minute behind its source, or cannot reach it"
          runbook: docs/runbooks.md#quoratemirrorlagging

      - alert: QuorateMirrorSourceWritten
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster, mirror)
            (quorate_mirror_notices{job=~"quorate.*",kind="source_written"}) > 0
        labels:
          severity: critical
        annotations:
          summary: "The source of {{ $labels.mirror }} has records that were written after the promotion"
          runbook: docs/runbooks.md#quoratemirrorsourcewritten

      - alert: QuorateMirrorSkippedRecords
        expr: |
          sum by (job, namespace, env, kafka_cluster, strimzi_io_cluster, mirror)
            (increase(quorate_mirror_skipped_offsets_total{job=~"quorate.*"}[1h]) > 0
              or (quorate_mirror_skipped_offsets_total{job=~"quorate.*"} unless quorate_mirror_skipped_offsets_total{job=~"quorate.*"} offset 1h)) > 0
        labels:
          severity: warning
        annotations:
          summary: "The source of {{ $labels.mirror }} has deleted records before they were copied"
          runbook: docs/runbooks.md#quoratemirrorskippedrecords

      - alert: QuorateMirrorConflict
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster, mirror)
            (quorate_mirror_notices{job=~"quorate.*",kind="conflict"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The mirror {{ $labels.mirror }} cannot copy a topic of its source"
          runbook: docs/runbooks.md#quoratemirrorconflict

      - alert: QuorateBucketUnavailable
        expr: quorate_bucket_available{job=~"quorate.*"} == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot use the bucket of tiered storage"
          runbook: docs/runbooks.md#quoratebucketunavailable

      - alert: QuorateTieringStopped
        expr: |
          sum by (job, namespace, env, kafka_cluster, strimzi_io_cluster, topic)
            (quorate_tiered_stopped_partitions{job=~"quorate.*"}) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Partitions of {{ $labels.topic }} upload no segments"
          runbook: docs/runbooks.md#quoratetieringstopped

      - alert: QuorateUploadLagging
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster, topic)
            (quorate_tiered_upload_lag_seconds{job=~"quorate.*"}) > 900
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Segments of {{ $labels.topic }} wait more than 15 minutes for their upload"
          runbook: docs/runbooks.md#quorateuploadlagging

      - alert: QuorateRemoteReadsFailing
        expr: rate(kafka_server_brokertopicmetrics_remotefetcherrors_total{job=~"quorate.*"}[5m]) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} fails to read records from the bucket"
          runbook: docs/runbooks.md#quorateremotereadsfailing

      - alert: QuorateBackupStale
        expr: |
          max by (job, namespace, env, kafka_cluster, strimzi_io_cluster, backup)
            (quorate_tiered_backup_age_seconds{job=~"quorate.*"}) > 1800
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The backup of the {{ $labels.backup }} in the bucket is older than 30 minutes"
          runbook: docs/runbooks.md#quoratebackupstale
