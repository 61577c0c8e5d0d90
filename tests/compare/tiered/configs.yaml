- api: CreateTopics
  cases:
    tiered with $1=$2 and $3=$4:
      _since: 7
      _each: &combinations
        - [retention.ms, 1000, local.retention.ms, -2]
        - [retention.ms, 1000, local.retention.ms, -1]
        - [retention.ms, 1000, local.retention.ms, 0]
        - [retention.ms, 1000, local.retention.ms, 1000]
        - [retention.ms, 1000, local.retention.ms, 1001]
        - [retention.ms, 0, local.retention.ms, 1]
        - [retention.ms, -1, local.retention.ms, -1]
        - [retention.ms, -1, local.retention.ms, -3]
        - [retention.bytes, 1000, local.retention.bytes, -1]
        - [retention.bytes, 1000, local.retention.bytes, 1000]
        - [retention.bytes, 1000, local.retention.bytes, 1001]
        - [retention.bytes, 0, local.retention.bytes, 1]
        - [retention.bytes, -1, local.retention.bytes, 1001]
        - [retention.ms, 1000, cleanup.policy, compact]
        - [retention.ms, 1000, cleanup.policy, "compact,delete"]
        - [retention.ms, 1000, cleanup.policy, ""]
        - [remote.log.copy.disable, true, local.retention.ms, -2]
        - [remote.log.copy.disable, true, local.retention.ms, -1]
        - [remote.log.copy.disable, true, local.retention.ms, 1000]
        - [remote.log.copy.disable, true, local.retention.bytes, 1000]
        - [remote.copy.lag.ms, 1000, local.retention.ms, 1000]
        - [remote.copy.lag.ms, 1001, local.retention.ms, 1000]
        - [remote.copy.lag.ms, 1001, retention.ms, 1000]
        - [remote.copy.lag.ms, -1, local.retention.ms, 1000]
        - [remote.copy.lag.ms, -2, local.retention.ms, 1000]
        - [remote.copy.lag.bytes, 1001, local.retention.bytes, 1000]
        - [remote.copy.lag.bytes, 1001, local.retention.bytes, -1]
      validateOnly: true
      topics:
        - name: new
          numPartitions: 1
          replicationFactor: 1
          configs: [{name: remote.storage.enable, value: true}, {name: $1, value: $2}, {name: $3, value: $4}]
    untiered with $1=$2 and $3=$4:
      _since: 7
      _each: *combinations
      validateOnly: true
      topics:
        - {name: new, numPartitions: 1, replicationFactor: 1, configs: [{name: $1, value: $2}, {name: $3, value: $4}]}
    no topics: {}

- api: IncrementalAlterConfigs
  cases:
    $1, operation $2 on $3=$4:
      _each:
        - [1, 0, cleanup.policy, compact]
        - [2, 0, remote.storage.enable, true]
        - [3, 1, cleanup.policy, null]
        - [4, 0, remote.storage.enable, true]
        - [5, 0, cleanup.policy, compact]
        - [6, 2, cleanup.policy, compact]
        - [7, 0, remote.storage.enable, false]
        - [8, 1, remote.storage.enable, null]
        - [9, 0, remote.storage.enable, true]
        - [10, 0, local.retention.ms, 1000]
        - [11, 0, retention.ms, 999]
        - [12, 0, remote.log.copy.disable, true]
        - [13, 0, retention.ms, 1000]
        - [14, 0, remote.log.copy.disable, true]
        - [15, 0, remote.log.delete.on.disable, true]
        - [16, 0, remote.storage.enable, false]
        - [17, 0, cleanup.policy, compact]
      resources: [{resourceType: 2, resourceName: topic, configs: [{name: $3, configOperation: $2, value: $4}]}]
      _then:
        after $1:
          _api: DescribeConfigs
          resources:
            - resourceType: 2
              resourceName: topic
              configurationKeys: [cleanup.policy, remote.storage.enable, remote.log.copy.disable, local.retention.ms]

- api: AlterConfigs
  cases:
    $1:
      _each:
        - [enable, [{name: remote.storage.enable, value: true}]]
        - [omit, []]
        - [omit and delete, [{name: remote.log.delete.on.disable, value: true}]]
      resources: [{resourceType: 2, resourceName: topic, configs: $2}]
