- api: ShareGroupHeartbeat
  needs: [Read Group, Describe Topic]
  defaults: {groupId: $group, memberId: member}
  cases:
    join: &join
      _api: ShareGroupHeartbeat
      _await: /assignment/topicPartitions/0
      groupId: $group
      memberId: member
      subscribedTopicNames: [topic]
    existing: {subscribedTopicNames: [topic]}
    unknown topic: {groupId: $new, subscribedTopicNames: [unknown]}
    one topic of two: {subscribedTopicNames: [topic, barrier]}
    no member id: {memberId: "", subscribedTopicNames: [barrier]}

- api: ShareGroupDescribe
  needs: [Describe Group, Describe Topic]
  cases:
    join: *join
    groups: {groupIds: [$group, unknown, other], includeAuthorizedOperations: true}

- api: DescribeShareGroupOffsets
  needs: [Describe Group, Describe Topic]
  cases:
    reset: &reset
      _api: AlterShareGroupOffsets
      groupId: $group
      topics: [{topicName: topic, partitions: [{}]}, {topicName: barrier, partitions: [{}]}]
    all topics: {groups: [{groupId: $group, topics: null}, {groupId: other, topics: null}]}
    topics: {groups: [{groupId: $group, topics: [{topicName: topic, partitions: [0]}, {topicName: unknown, partitions: [0]}]}]}

- api: AlterShareGroupOffsets
  needs: [Read Group, Read Topic]
  cases:
    topics:
      groupId: $group
      topics:
        - {topicName: topic, partitions: [{}]}
        - {topicName: barrier, partitions: [{}]}
        - {topicName: unknown, partitions: [{}]}

- api: DeleteShareGroupOffsets
  needs: [Delete Group, Read Topic]
  cases:
    reset: *reset
    topics: {groupId: $group, topics: [{topicName: topic}, {topicName: barrier}, {topicName: unknown}]}
    unknown group: {groupId: unknown, topics: [{topicName: topic}]}

- api: ShareFetch
  needs: [Read Group, Read Topic]
  defaults: {groupId: $group, memberId: $new, minBytes: 1, maxRecords: 10, batchSize: 10}
  cases:
    reset: *reset
    produce: &produce
      _api: Produce
      acks: -1
      timeoutMs: 30000
      topicData: [{topicId: $topicId, partitionData: [{records: {}}]}]
    fetch: {maxWaitMs: 5000, topics: [{topicId: $topicId, partitions: [{}]}]}
    accept:
      shareSessionEpoch: 1
      topics: &accept [{topicId: $topicId, partitions: [{acknowledgementBatches: [{acknowledgeTypes: [1]}]}]}]
    unknown topic: {topics: [{topicId: $unknownId, partitions: [{}]}]}

- api: ShareAcknowledge
  needs: [Read Group, Read Topic]
  defaults: {groupId: $group, topics: *accept}
  cases:
    reset: *reset
    produce: *produce
    without a session: {memberId: member, shareSessionEpoch: 1}
    open a session: {_api: ShareFetch, _as: first, groupId: $group, memberId: first}
    accept without the topic: {_as: first, memberId: first, shareSessionEpoch: 1}
    fetch with both:
      _api: ShareFetch
      _as: allowed
      groupId: $group
      memberId: allowed
      maxWaitMs: 5000
      minBytes: 1
      maxRecords: 10
      batchSize: 10
      topics: [{topicId: $topicId, partitions: [{}]}]
    accept with both: {_as: allowed, memberId: allowed, shareSessionEpoch: 1}

- api: InitializeShareGroupState
  needs: [ClusterAction Cluster]
  cases: &states
    a partition: {groupId: $group, topics: [{topicId: $topicId, partitions: [{}]}]}

- api: ReadShareGroupState
  needs: [ClusterAction Cluster]
  cases: *states

- api: WriteShareGroupState
  needs: [ClusterAction Cluster]
  cases: *states

- api: DeleteShareGroupState
  needs: [ClusterAction Cluster]
  cases: *states

- api: ReadShareGroupStateSummary
  needs: [ClusterAction Cluster]
  cases: *states
