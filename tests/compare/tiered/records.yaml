# Each batch of two records fills a segment. The offsets 0 to 5 are remote, and 6 and 7 local.
- api: ListOffsets
  defaults: &list
    replicaId: -1
    timeoutMs: 30000
    topics: [{name: topic, partitions: [{timestamp: $1}, {partitionIndex: 1, timestamp: $1}]}]
  cases:
    enable: &enable
      _api: IncrementalAlterConfigs
      resources:
        - resourceType: 2
          resourceName: topic
          configs: [{name: remote.storage.enable, value: true}, {name: local.retention.bytes, value: 1}]
    produce $1: &produce
      _api: Produce
      _each: [[[1000, 2000]], [[9000, 3000]], [[4000, 5000]], [[6000, 7000]]]
      acks: -1
      timeoutMs: 30000
      topicData: [{topicId: $topicId, partitionData: [{records: {timestamps: $1, size: 300000}}]}]
    the local deletion: &uploaded
      _api: ListOffsets
      _await: /topics/0/partitions/0/offset=6
      replicaId: -1
      topics: [{name: topic, partitions: [{timestamp: -4}]}]
    timestamp $1: {_each: [-1, -2, -3, -4, -5, -6, 0, 1001, 2001, 3000, 6500, 9000, 9001]}
    committed $1: {_each: [-2, -4, -5, 1500], isolationLevel: 1}
    epoch $2: {_each: [[0, 0], [0, 5]], topics: [{name: topic, partitions: [{timestamp: 0, currentLeaderEpoch: $2}]}]}
    pause:
      _api: IncrementalAlterConfigs
      resources:
        - resourceType: 2
          resourceName: topic
          configs: [{name: remote.log.copy.disable, value: true}, {name: local.retention.bytes, value: -2}]
    paused, timestamp $1: {_each: [-2, -4, -5, -6, 1001]}
    disable: &disable
      _api: IncrementalAlterConfigs
      resources:
        - resourceType: 2
          resourceName: topic
          configs: [{name: remote.storage.enable, value: false}, {name: remote.log.delete.on.disable, value: true}]
    the remote deletion: &deleted {<<: *uploaded, topics: [{name: topic, partitions: [{timestamp: -2}]}]}
    disabled, timestamp $1: {_each: [-2, -4, -5, -6, 1001]}

- api: Fetch
  defaults: {maxWaitMs: 5000, minBytes: 1}
  cases:
    enable: *enable
    produce $1: *produce
    the local deletion: *uploaded
    # The response has one batch.
    offset $1, isolation $2:
      _each: [[0, 0], [1, 0], [2, 1], [5, 0], [6, 1], [9, 0], [-1, 0]]
      isolationLevel: $2
      topics: [{topic: topic, topicId: $topicId, partitions: [{fetchOffset: $1, partitionMaxBytes: 700000}]}]
    $1:
      _each:
        - [limit below a batch, {partitionMaxBytes: 1}]
        - [current epoch, {currentLeaderEpoch: 0, lastFetchedEpoch: 0, fetchOffset: 2, partitionMaxBytes: 1}]
        - [future epoch, {currentLeaderEpoch: 5, fetchOffset: 2, partitionMaxBytes: 1}]
      topics: [{topic: topic, topicId: $topicId, partitions: [$2]}]
    disable: *disable
    the remote deletion: *deleted
    disabled: {topics: [{topic: topic, topicId: $topicId, partitions: [{partitionMaxBytes: 1}]}]}

- api: DeleteRecords
  defaults: {timeoutMs: 30000}
  cases:
    enable: *enable
    produce $1: *produce
    the local deletion: *uploaded
    offset $1:
      _each: [1, 0, 3, 9, 7]
      topics: [{name: topic, partitions: [{offset: $1}]}]
      _then:
        start after $1: {<<: *list, _api: ListOffsets, topics: [{name: topic, partitions: [{timestamp: -2}]}]}
        local start after $1: {<<: *list, _api: ListOffsets, topics: [{name: topic, partitions: [{timestamp: -4}]}]}
        search after $1: {<<: *list, _api: ListOffsets, topics: [{name: topic, partitions: [{timestamp: 0}]}]}
        fetch after $1:
          _api: Fetch
          maxWaitMs: 5000
          minBytes: 1
          topics: [{topicId: $topicId, partitions: [{fetchOffset: 2, partitionMaxBytes: 1}]}]

- api: OffsetForLeaderEpoch
  defaults: {replicaId: -1}
  cases:
    enable: *enable
    produce $1: *produce
    the local deletion: *uploaded
    epoch $1: {_each: [-1, 0, 1], topics: [{topic: topic, partitions: [{leaderEpoch: $1}]}]}

- api: DescribeLogDirs
  cases:
    enable: *enable
    produce $1: *produce
    the local deletion: *uploaded
    the local size: {topics: [{topic: topic, partitions: [0]}]}
