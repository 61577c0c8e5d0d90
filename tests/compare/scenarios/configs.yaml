# Resource types: 2 topic, 4 broker, 8 broker logger, 16 client metrics, 32 group.
# Operations: 0 set, 1 delete, 2 append, 3 subtract.
- api: ListConfigResources
  cases:
    types $1: {_each: [[[2]], [[4]], [[8]], [[16]], [[32]], [[2, 2]], [[77]], [[]]], resourceTypes: $1}

- api: DescribeConfigs
  cases:
    alter:
      _api: IncrementalAlterConfigs
      resources: [{resourceType: 2, resourceName: topic, configs: [{name: segment.bytes, value: 2000000}]}]
    all keys of type $1:
      _each: [[2, topic], [32, group], [4, ""]]
      resources: [{resourceType: $1, resourceName: $2, configurationKeys: null}]
      includeSynonyms: true
      includeDocumentation: true
    all keys of a broker: {resources: [{resourceType: 4, resourceName: 1, configurationKeys: null}]}
    type $1, name '$2':
      _each: [[2, topic], [2, unknown], [2, ""], [2, a/b], [4, 1], [4, 2], [4, x], [8, 1], [32, ""], [0, x], [77, x]]
      resources: [{resourceType: $1, resourceName: $2, configurationKeys: [segment.bytes, node.id, node.id, unknown]}]
    no keys: {resources: [{resourceType: 2, resourceName: topic}]}
    a resource twice:
      resources:
        - {resourceType: 2, resourceName: topic, configurationKeys: [segment.bytes]}
        - {resourceType: 2, resourceName: topic, configurationKeys: [segment.ms]}
    no resources: {}

- api: AlterConfigs
  cases:
    $1=$2:
      _each: [[retention.ms, 5], [segment.ms, 7], [retention.ms, x], [retention.ms, null], [frobnicate, 1]]
      resources: [{resourceType: 2, resourceName: topic, configs: [{name: $1, value: $2}]}]
      _then:
        after $1=$2:
          _api: DescribeConfigs
          resources: [{resourceType: 2, resourceName: topic, configurationKeys: [retention.ms, segment.ms]}]
    type $1, name '$2':
      _each: [[2, topic], [2, unknown], [2, ""], [4, 1], [4, 2], [4, x], [8, 1], [32, group], [32, ""], [77, x]]
      validateOnly: true
      resources: [{resourceType: $1, resourceName: $2}]
    a key twice:
      resources:
        - {resourceType: 2, resourceName: topic, configs: [{name: segment.ms, value: 5}, {name: segment.ms, value: 6}]}
    # Kafka does not respond to a request with a resource twice.
    no resources: {}

- api: IncrementalAlterConfigs
  cases:
    operation $1 with $2:
      _each:
        - [2, compact]
        - [2, delete]
        - [2, frobnicate]
        - [3, compact]
        - [3, frobnicate]
        - [3, delete]
        - [1, x]
        - [7, delete]
      resources:
        - {resourceType: 2, resourceName: topic, configs: [{name: cleanup.policy, configOperation: $1, value: $2}]}
      _then:
        after operation $1 with $2:
          _api: DescribeConfigs
          resources: [{resourceType: 2, resourceName: topic, configurationKeys: [cleanup.policy]}]
    a key twice:
      resources:
        - resourceType: 2
          resourceName: topic
          configs: [{name: retention.ms, value: 5}, {name: retention.ms, configOperation: 1}]
    a resource twice: {resources: [{resourceType: 2, resourceName: topic}, {resourceType: 2, resourceName: topic}]}
    no resources: {}
    set $3=$4 of $1 '$2':
      _each:
        - [2, topic, frobnicate, 1]
        - [2, topic, retention.ms, null]
        - [2, topic, retention.ms, 5]
        - [2, unknown, retention.ms, 5]
        - [2, "", retention.ms, 5]
        - [77, topic, retention.ms, 5]
        - [8, 1, root, WARN]
        - [8, 1, root, loud]
        - [8, 2, root, WARN]
        - [4, x, log.retention.ms, 5]
        - [32, group, frobnicate, 1]
        - [32, group, consumer.session.timeout.ms, null]
        - [32, "", consumer.session.timeout.ms, 50000]
        - [32, group, streams.rack.aware.assignment.tags, a]
      resources: [{resourceType: $1, resourceName: $2, configs: [{name: $3, value: $4}]}]
      _then:
        append $3=$4 of $1 '$2':
          resources: [{resourceType: $1, resourceName: $2, configs: [{name: $3, configOperation: 2, value: $4}]}]
        delete $3=$4 of $1 '$2':
          resources: [{resourceType: $1, resourceName: $2, configs: [{name: $3, configOperation: 1, value: $4}]}]
    $1=$2, cluster:
      _since: 1
      _each:
        - [message.max.bytes, 2000000]
        - [log.retention.ms, -1]
        - [num.io.threads, 9]
        - [log.cleaner.threads, 2]
        - [min.insync.replicas, 1]
        - [unclean.leader.election.enable, true]
        - [ssl.keystore.location, /x]
        - [max.connections, 1000]
        - [max.connections.per.ip.overrides, "127.0.0.1:50"]
        - [leader.replication.throttled.rate, 100]
        - [compression.type, x]
        - [log.retention.hours, 5]
        - [metadata.log.dir, /x]
        - [cordoned.log.dirs, ""]
        - [metric.reporters, ""]
        - [frobnicate, 1]
      resources: [{resourceType: 4, configs: [{name: $1, value: $2}]}]
      _then:
        $1=$2, broker: {resources: [{resourceType: 4, resourceName: 1, configs: [{name: $1, value: $2}]}]}
        $1=$2, described:
          _api: DescribeConfigs
          resources: [{resourceType: 4, resourceName: 1, configurationKeys: [$1]}]
          includeSynonyms: true
        $1=$2, deleted:
          resources:
            - {resourceType: 4, resourceName: 1, configs: [{name: $1, configOperation: 1}]}
            - {resourceType: 4, configs: [{name: $1, configOperation: 1}]}
    $1=$2, group:
      _since: 1
      _each:
        - [consumer.session.timeout.ms, 50000]
        - [consumer.session.timeout.ms, 44999]
        - [consumer.session.timeout.ms, 60001]
        - [consumer.session.timeout.ms, x]
        - [consumer.session.timeout.ms, ""]
        - [consumer.heartbeat.interval.ms, 15000]
        - [consumer.heartbeat.interval.ms, 4999]
        - [consumer.assignment.interval.ms, 0]
        - [consumer.assignment.interval.ms, -1]
        - [consumer.assignor.offload.enable, false]
        - [share.session.timeout.ms, 1000]
        - [share.delivery.count.limit, 11]
        - [share.isolation.level, read_committed]
        - [share.isolation.level, x]
        - [share.auto.offset.reset, earliest]
        - [share.auto.offset.reset, "by_duration:PT1H"]
        - [share.auto.offset.reset, "by_duration:-PT1H"]
        - [share.auto.offset.reset, "by_duration:1h"]
        - [share.auto.offset.reset, none]
        - [share.delivery.count.limit, 2]
        - [share.record.lock.duration.ms, 15000]
        - [share.record.lock.duration.ms, 14999]
        - [share.partition.max.record.locks, 4000]
        - [share.partition.max.record.locks, 4001]
        - [share.renew.acknowledge.enable, false]
        - [share.heartbeat.interval.ms, 15001]
        - [share.assignment.interval.ms, 15001]
        - [streams.session.timeout.ms, 60001]
        - [streams.initial.rebalance.delay.ms, -1]
        - [streams.num.standby.replicas, 3]
        - [streams.num.warmup.replicas, 20]
        - [streams.task.offset.interval.ms, 100]
        - [streams.assignor.name, x]
        - [streams.rack.aware.assignment.tags, "a,b"]
        - [errors.deadletterqueue.topic.name, dlq.x]
        - [errors.deadletterqueue.topic.name, __x]
        - [errors.deadletterqueue.copy.record.enable, true]
        - [group.consumer.session.timeout.ms, 50000]
      resources: [{resourceType: 32, resourceName: group, configs: [{name: $1, value: $2}]}]
      _then:
        $1=$2, described:
          _api: DescribeConfigs
          resources: [{resourceType: 32, resourceName: group, configurationKeys: [$1]}]
        $1=$2, deleted:
          resources: [{resourceType: 32, resourceName: group, configs: [{name: $1, configOperation: 1}]}]
