# Recording rules for dashboards and alerts that spell Kafka's metrics as those of Confluent and Grafana do.
# Load this file once in a Prometheus, for any number of clusters. See docs/kafka-dashboards.md.
# Each rule reads a series that only Quorate has, so that it writes into no series of a Kafka in the same Prometheus.
groups:
  - name: quorate-kafka-names
    interval: 15s
    rules:
      # Counters, despite their names. Grafana lists brokers by the first one, so an idle broker has it too.
      - record: kafka_server_brokertopicmetrics_messagesinpersec
        expr: |
          (kafka_server_brokertopicmetrics_messagesin_total or 0 * kafka_server_kafkaserver_brokerstate)
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_brokertopicmetrics_bytesinpersec
        expr: |
          kafka_server_brokertopicmetrics_bytesin_total
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_brokertopicmetrics_bytesoutpersec
        expr: |
          kafka_server_brokertopicmetrics_bytesout_total
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_brokertopicmetrics_totalproducerequestspersec
        expr: |
          kafka_server_brokertopicmetrics_totalproducerequests_total
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_brokertopicmetrics_totalfetchrequestspersec
        expr: |
          kafka_server_brokertopicmetrics_totalfetchrequests_total
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_fetchsessioncache_incrementalfetchsessionevictionspersec
        expr: |
          kafka_server_fetchsessioncache_incrementalfetchsessionevictions_total
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_network_requestmetrics_errorspersec
        expr: |
          kafka_network_requestmetrics_errors_total
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_network_requestmetrics_requestspersec
        expr: |
          kafka_network_requestmetrics_requests_total
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_network_requestmetrics_requestspersec
        expr: |
          sum without (request) (kafka_network_requestmetrics_requests_total{request=~"FetchConsumer|FetchFollower"})
          and on (job, instance) quorate_consensus_epoch
        labels: {request: Fetch}

      # Confluent reads these as counters. Grafana, whose targets have the label kafka_cluster, reads them as rates.
      - record: kafka_server_replicamanager_isrshrinkspersec
        expr: |
          (
            rate(kafka_server_replicamanager_isrshrinks_total{kafka_cluster!=""}[5m])
            or kafka_server_replicamanager_isrshrinks_total{kafka_cluster=""}
          )
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_replicamanager_isrexpandspersec
        expr: |
          (
            rate(kafka_server_replicamanager_isrexpands_total{kafka_cluster!=""}[5m])
            or kafka_server_replicamanager_isrexpands_total{kafka_cluster=""}
          )
          and on (job, instance) quorate_consensus_epoch

      # Alerts compare this with 0, and no restart resets the counter. So it has the elections of the last 15 minutes.
      - record: kafka_controller_controllerstats_uncleanleaderelectionspersec
        expr: |
          kafka_controller_kafkacontroller_activecontrollercount * (
            kafka_controller_controllerstats_uncleanleaderelections_total
            - min_over_time(kafka_controller_controllerstats_uncleanleaderelections_total[15m])
          )
          and on (job, instance) quorate_consensus_epoch

      # The dashboards show the times of Fetch as those of consumers.
      - record: kafka_network_requestmetrics_localtimems
        expr: |
          kafka_network_requestmetrics_localtimems{request="FetchConsumer"}
          and on (job, instance) quorate_consensus_epoch
        labels: {request: Fetch}
      - record: kafka_network_requestmetrics_remotetimems
        expr: |
          kafka_network_requestmetrics_remotetimems{request="FetchConsumer"}
          and on (job, instance) quorate_consensus_epoch
        labels: {request: Fetch}
      - record: kafka_network_requestmetrics_responsesendtimems
        expr: |
          kafka_network_requestmetrics_responsesendtimems{request="FetchConsumer"}
          and on (job, instance) quorate_consensus_epoch
        labels: {request: Fetch}

      # Threads, replication and connections
      - record: kafka_network_socketserver_networkprocessoravgidlepercent
        expr: |
          kafka_network_socketserver_networkprocessoravgidle_percent
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_kafkarequesthandlerpool_requesthandleravgidlepercent_oneminuterate
        expr: |
          kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_replicafetchermanager_maxlag
        expr: |
          max without (clientId) (kafka_server_replicafetchermanager_maxlag{clientId="Replica"})
          and on (job, instance) quorate_consensus_epoch
        labels: {clientid: Replica}
      - record: kafka_server_replicafetchermanager_minfetchrate
        expr: |
          min without (clientId) (kafka_server_replicafetchermanager_minfetchrate{clientId="Replica"})
          and on (job, instance) quorate_consensus_epoch
        labels: {clientid: Replica}
      - record: kafka_network_acceptor_acceptorblockedpercent
        expr: 100 * rate(quorate_acceptor_blocked_seconds_total[5m])
      - record: kafka_server_socketservermetrics_connection_count
        expr: |
          kafka_server_socket_server_metrics_connection_count
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_socketservermetrics_connection_creation_rate
        expr: |
          rate(kafka_server_socket_server_metrics_connection_creation_total[5m])
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_socketservermetrics_connection_close_rate
        expr: |
          rate(kafka_server_socket_server_metrics_connection_close_total[5m])
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_socketservermetrics_connections
        expr: |
          label_join(
            label_join(kafka_server_socket_server_metrics_connections_software, "client_software_name", "", "clientSoftwareName"),
            "client_software_version", "", "clientSoftwareVersion"
          )
          and on (job, instance) quorate_consensus_epoch

      # Quotas
      - record: kafka_server_produce_byte_rate
        expr: quorate_quota_rate{quota="producer_byte_rate"}
      - record: kafka_server_produce_throttle_time
        expr: 1000 * quorate_quota_last_throttle_seconds{quota="producer_byte_rate"}
      - record: kafka_server_fetch_byte_rate
        expr: quorate_quota_rate{quota="consumer_byte_rate"}
      - record: kafka_server_fetch_throttle_time
        expr: 1000 * quorate_quota_last_throttle_seconds{quota="consumer_byte_rate"}
      - record: kafka_server_request_request_time
        expr: quorate_quota_rate{quota="request_percentage"}
      - record: kafka_server_request_throttle_time
        expr: 1000 * quorate_quota_last_throttle_seconds{quota="request_percentage"}

      # Groups of the classic protocol
      - record: kafka_coordinator_group_groupmetadatamanager_numgroups
        expr: |
          sum without (state) (kafka_server_group_coordinator_metrics_classic_group_count)
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_coordinator_group_groupmetadatamanager_numgroupsstable
        expr: |
          (
            sum without (state) (kafka_server_group_coordinator_metrics_classic_group_count{state="Stable"})
            or 0 * kafka_coordinator_group_groupmetadatamanager_numgroups
          )
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance
        expr: |
          (
            sum without (state) (kafka_server_group_coordinator_metrics_classic_group_count{state="PreparingRebalance"})
            or 0 * kafka_coordinator_group_groupmetadatamanager_numgroups
          )
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance
        expr: |
          (
            sum without (state) (kafka_server_group_coordinator_metrics_classic_group_count{state="CompletingRebalance"})
            or 0 * kafka_coordinator_group_groupmetadatamanager_numgroups
          )
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_coordinator_group_groupmetadatamanager_numgroupsempty
        expr: |
          (
            sum without (state) (kafka_server_group_coordinator_metrics_classic_group_count{state="Empty"})
            or 0 * kafka_coordinator_group_groupmetadatamanager_numgroups
          )
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_coordinator_group_groupmetadatamanager_numgroupsdead
        expr: |
          (
            sum without (state) (kafka_server_group_coordinator_metrics_classic_group_count{state="Dead"})
            or 0 * kafka_coordinator_group_groupmetadatamanager_numgroups
          )
          and on (job, instance) quorate_consensus_epoch

      # Transactions
      - record: kafka_server_transaction_coordinator_metrics_transaction_timeout_count
        expr: quorate_transaction_timeouts_total
      - record: kafka_server_transaction_coordinator_metrics_transaction_timeout_rate
        expr: rate(quorate_transaction_timeouts_total[5m])
      - record: kafka_server_transaction_coordinator_metrics_transactional_id_count
        expr: quorate_transactional_ids
      - record: kafka_server_transaction_coordinator_metrics_active_transaction_total_time_max
        expr: 1000 * quorate_transaction_oldest_age_seconds
      - record: kafka_server_transaction_coordinator_metrics_prepare_commit_to_complete_commit_latency
        expr: 1000 * quorate_transaction_end_seconds{quantile="0.99"}
      - record: kafka_server_transaction_coordinator_metrics_partitions_total_size
        expr: |
          sum without (directory, topic, partition) (kafka_log_log_size{topic="__transaction_state"})
          and on (job, instance) quorate_consensus_epoch

      # The metadata log
      - record: kafka_server_raft_metrics_current_leader
        expr: |
          kafka_server_raftmetrics_current_leader
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_raft_metrics_current_epoch
        expr: |
          kafka_server_raftmetrics_current_epoch
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_raft_metrics_high_watermark
        expr: |
          kafka_server_raftmetrics_high_watermark
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_raft_metrics_append_records_rate
        expr: |
          kafka_server_raftmetrics_append_records_rate
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_raft_metrics_fetch_records_rate
        expr: |
          kafka_server_raftmetrics_fetch_records_rate
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_raft_metrics_commit_latency_avg
        expr: |
          kafka_server_raftmetrics_commit_latency_avg
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_server_raft_metrics_election_latency_max
        expr: 1000 * quorate_consensus_last_gap_seconds

      # Tiered storage
      - record: kafka_log_log_tiersize
        expr: |
          kafka_server_brokertopicmetrics_remotelogsizebytes
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_tier_tasks_archive_tierarchiver_bytespersec
        expr: |
          sum without (topic) (rate(kafka_server_brokertopicmetrics_remotecopybytes_total[5m]))
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_tier_tasks_archive_tierarchiver_retriespersec
        expr: |
          sum without (topic) (kafka_server_brokertopicmetrics_remotecopyerrors_total)
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_tier_tasks_archive_tierarchiver_totallag
        expr: |
          sum without (topic) (kafka_server_brokertopicmetrics_remotecopylagbytes)
          and on (job, instance) quorate_consensus_epoch
      - record: kafka_tier_tasks_tiertasks_numpartitionsinerror
        expr: sum without (topic) (quorate_tiered_stopped_partitions)
