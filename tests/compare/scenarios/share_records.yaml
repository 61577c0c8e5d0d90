# Acknowledge types: 0 gap, 1 accept, 2 release, 3 reject, 4 renew. A fetch waits only if it expects records.
- api: ShareFetch
  defaults: {groupId: $group, memberId: first, minBytes: 1, maxRecords: 100, batchSize: 100}
  cases:
    start at 0: &start
      _api: AlterShareGroupOffsets
      groupId: $group
      topics: [{topicName: topic, partitions: [{startOffset: 0}, {partitionIndex: 1, startOffset: 0}]}]
    produce $1: &produce
      _api: Produce
      _each: [0, 1, 2]
      acks: -1
      timeoutMs: 30000
      topicData: [{topicId: $topicId, partitionData: [{records: {timestamps: [1, 2, 3, 4]}}]}]
    without a session in epoch $1: {_each: [1, -1, -2], shareSessionEpoch: $1}
    group $1: {_each: [[null]], groupId: $1}
    member '$1': {_each: [[null], [""], [an id that is longer than 36 characters]], memberId: $1}
    acknowledge in epoch 0:
      topics: [{topicId: $topicId, partitions: [{acknowledgementBatches: [{acknowledgeTypes: [1]}]}]}]
    a whole batch: {maxWaitMs: 10000, maxRecords: 1, topics: &topic [{topicId: $topicId, partitions: [{}]}]}
    wrong epoch: {shareSessionEpoch: 5}
    accept, and fetch the next batch:
      shareSessionEpoch: 1
      maxWaitMs: 10000
      maxRecords: 4
      topics: [{topicId: $topicId, partitions: [{acknowledgementBatches: [{lastOffset: 3, acknowledgeTypes: [1]}]}]}]
    repeated epoch: {shareSessionEpoch: 1}
    another member: {memberId: second, maxWaitMs: 10000, topics: *topic}
    $1:
      _each:
        - [a foreign record, 2, {firstOffset: 8, lastOffset: 8, acknowledgeTypes: [1]}]
        - [a reversed range, 3, {firstOffset: 5, lastOffset: 4, acknowledgeTypes: [1]}]
        - [an unknown type, 4, {firstOffset: 4, lastOffset: 4, acknowledgeTypes: [9]}]
        - [a renewal without its flag, 5, {firstOffset: 4, lastOffset: 4, acknowledgeTypes: [4]}]
      shareSessionEpoch: $2
      topics: [{topicId: $topicId, partitions: [{acknowledgementBatches: [$3]}]}]
    release, and fetch again:
      shareSessionEpoch: 6
      maxWaitMs: 10000
      topics:
        - topicId: $topicId
          partitions: [{acknowledgementBatches: [{firstOffset: 4, lastOffset: 7, acknowledgeTypes: [2, 2, 3, 1]}]}]
    nothing to fetch: {shareSessionEpoch: 7}
    close:
      shareSessionEpoch: -1
      topics:
        - topicId: $topicId
          partitions: [{acknowledgementBatches: [{firstOffset: 4, lastOffset: 4, acknowledgeTypes: [1]}]}]
    the rest is released: {memberId: second, shareSessionEpoch: 1, maxWaitMs: 10000}
    after the close: {shareSessionEpoch: 8}
    renew with limits: {_since: 2, memberId: second, shareSessionEpoch: 2, isRenewAck: true}
    renew:
      _since: 2
      memberId: second
      shareSessionEpoch: 2
      isRenewAck: true
      minBytes: 0
      maxBytes: 0
      maxRecords: 0
      topics:
        - topicId: $topicId
          partitions: [{acknowledgementBatches: [{firstOffset: 8, lastOffset: 11, acknowledgeTypes: [4]}]}]
    produce to partition 1:
      _api: Produce
      acks: -1
      timeoutMs: 30000
      topicData: [{topicId: $topicId, partitionData: [{index: 1, records: {timestamps: [1, 2, 3, 4, 5]}}]}]
    record limit of $1:
      _since: 2
      _each: [third, fourth]
      memberId: $1
      shareAcquireMode: 1
      maxWaitMs: 10000
      maxRecords: 2
      topics: [{topicId: $topicId, partitions: [{partitionIndex: 1}]}]
    unknown acquire mode: {_since: 2, memberId: fifth, shareAcquireMode: 7, topics: *topic}
    unknown topic: {memberId: sixth, topics: [{topicId: $unknownId, partitions: [{}]}]}
    unknown partition: {memberId: seventh, maxWaitMs: 1000, topics: [{topicId: $topicId, partitions: [{partitionIndex: 2}]}]}
    no topics: {memberId: eighth}
    add a partition: {memberId: eighth, shareSessionEpoch: 1, topics: *topic}
    forget it: {memberId: eighth, shareSessionEpoch: 2, forgottenTopicsData: [{topicId: $topicId, partitions: [0]}]}
    without a state: {groupId: unknown, maxWaitMs: 1000, topics: *topic}

- api: ShareAcknowledge
  defaults: {groupId: $group, memberId: first}
  cases:
    start at 0: *start
    produce $1: *produce
    without a session in epoch $1: {_each: [0, 1, -1], shareSessionEpoch: $1}
    group $1: {_each: [[null]], groupId: $1, shareSessionEpoch: 1}
    member '$1': {_each: [[null], [""], [an id that is longer than 36 characters]], memberId: $1, shareSessionEpoch: 1}
    fetch as $1:
      _api: ShareFetch
      _each: [[first, 8], [second, 4]]
      groupId: $group
      memberId: $1
      maxWaitMs: 10000
      minBytes: 1
      maxRecords: $2
      batchSize: 100
      topics: *topic
    epoch $1: {_each: [0, 2], shareSessionEpoch: $1}
    $2:
      _each:
        - [1, reversed, [{firstOffset: 1, lastOffset: 0, acknowledgeTypes: [1]}]]
        - [2, no types, [{}]]
        - [3, too few types, [{lastOffset: 2, acknowledgeTypes: [1, 1]}]]
        - [4, an unknown type, [{acknowledgeTypes: [5]}]]
        - [5, a negative type, [{acknowledgeTypes: [-1]}]]
        - [6, descending, [{firstOffset: 2, lastOffset: 2, acknowledgeTypes: [1]}, {acknowledgeTypes: [1]}]]
        - [7, an offset twice, [{acknowledgeTypes: [1]}, {acknowledgeTypes: [1]}]]
        - [8, a renewal without its flag, [{acknowledgeTypes: [4]}]]
        - [9, not acquired, [{firstOffset: 20, lastOffset: 20, acknowledgeTypes: [1]}]]
        - [10, foreign, [{firstOffset: 8, lastOffset: 8, acknowledgeTypes: [1]}]]
        - [11, own and foreign, [{acknowledgeTypes: [1]}, {firstOffset: 7, lastOffset: 8, acknowledgeTypes: [1]}]]
        - [12, a negative offset, [{firstOffset: -5, lastOffset: -5, acknowledgeTypes: [1]}]]
        - [13, no batches, []]
        - [14, all types, [{lastOffset: 3, acknowledgeTypes: [1, 3, 0, 1]}]]
        - [15, below the start offset, [{acknowledgeTypes: [2]}]]
        - [16, out of order, [{firstOffset: 6, lastOffset: 6, acknowledgeTypes: [1]}]]
        - [17, accepted before, [{firstOffset: 6, lastOffset: 6, acknowledgeTypes: [1]}]]
        - [18, release, [{firstOffset: 5, lastOffset: 5, acknowledgeTypes: [2]}]]
        - [19, released before, [{firstOffset: 5, lastOffset: 5, acknowledgeTypes: [1]}]]
      shareSessionEpoch: $1
      topics: [{topicId: $topicId, partitions: [{acknowledgementBatches: $3}]}]
    beyond the end:
      memberId: second
      shareSessionEpoch: 1
      topics:
        - topicId: $topicId
          partitions: [{acknowledgementBatches: [{firstOffset: 11, lastOffset: 12, acknowledgeTypes: [1]}]}]
    $2 of the second member:
      _each: [[2, an unknown topic, $unknownId, 0], [3, an unknown partition, $topicId, 2], [4, a new partition, $topicId, 1]]
      memberId: second
      shareSessionEpoch: $1
      topics: [{topicId: $3, partitions: [{partitionIndex: $4, acknowledgementBatches: [{acknowledgeTypes: [1]}]}]}]
    no topics: {shareSessionEpoch: 20}
    renew:
      _since: 2
      shareSessionEpoch: 21
      isRenewAck: true
      topics: &renewal
        - topicId: $topicId
          partitions: [{acknowledgementBatches: [{firstOffset: 4, lastOffset: 4, acknowledgeTypes: [4]}]}]
    disable renewals:
      _since: 2
      _api: IncrementalAlterConfigs
      resources: [{resourceType: 32, resourceName: $group, configs: [{name: share.renew.acknowledge.enable, value: false}]}]
    a disabled renewal: {_since: 2, shareSessionEpoch: 22, isRenewAck: true, topics: *renewal}
    close:
      shareSessionEpoch: -1
      topics:
        - topicId: $topicId
          partitions: [{acknowledgementBatches: [{firstOffset: 7, lastOffset: 7, acknowledgeTypes: [1]}]}]
    after the close: {shareSessionEpoch: -1}
    the lag: {_api: DescribeShareGroupOffsets, groups: [{groupId: $group, topics: [{topicName: topic, partitions: [0]}]}]}
