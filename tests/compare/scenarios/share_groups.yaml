- api: ShareGroupHeartbeat
  defaults: {groupId: $group, memberId: first}
  cases:
    join: {_await: /assignment/topicPartitions/0, _save: {epoch: /memberEpoch}, subscribedTopicNames: [topic]}
    unchanged: {memberEpoch: $epoch}
    complete: {memberEpoch: $epoch, rackId: rack, subscribedTopicNames: [topic]}
    epoch $1: {_each: [9, 1, -2], memberEpoch: $1}
    group '$1' in epoch $2:
      _each: [["", 0], [" ", 0], [unknown, 1], [unknown, -1], [ListGroups0, 0]]
      groupId: $1
      memberEpoch: $2
      subscribedTopicNames: [topic]
    member '$1' in epoch $2:
      _each: [["", 0], [" ", 0], [an id that is longer than 36 characters, 0], [unknown, 1], [unknown, -1]]
      memberId: $1
      memberEpoch: $2
      subscribedTopicNames: [topic]
    subscription $1: {_each: [[null], [[]]], subscribedTopicNames: $1}
    empty rack: {memberEpoch: $epoch, rackId: ""}
    a second member: {memberId: second, subscribedTopicNames: [unknown]}
    a new epoch: {memberEpoch: $epoch}
    the previous epoch: {_save: {epoch: /memberEpoch}, memberEpoch: $epoch}
    unsubscribe: {memberEpoch: $epoch, subscribedTopicNames: []}
    leave: {memberEpoch: -1}
    as a classic member:
      _api: JoinGroup
      groupId: $group
      sessionTimeoutMs: 600000
      protocolType: test
      protocols: [{name: range}]
    a classic heartbeat: {_api: Heartbeat, groupId: $group, memberId: second}
    as a consumer:
      _api: ConsumerGroupHeartbeat
      groupId: $group
      memberId: third
      rebalanceTimeoutMs: 600000
      subscribedTopicNames: [topic]
      topicPartitions: []
    commit: {_api: OffsetCommit, groupId: $group, topics: [{topicId: $topicId, partitions: [{}]}]}
    fetch offsets: {_api: OffsetFetch, groups: [{groupId: $group, topics: [{topicId: $topicId, partitionIndexes: [0]}]}]}
    delete offsets: {_api: OffsetDelete, groupId: $group, topics: [{name: topic, partitions: [{}]}]}
    list $1: {_api: ListGroups, _each: [Stable, Empty], typesFilter: [Share], statesFilter: [$1]}
    delete with a member: {_api: DeleteGroups, groupsNames: [$group]}
    the last member leaves: {memberId: second, memberEpoch: -1}
    delete: {_api: DeleteGroups, groupsNames: [$group]}
    after the deletion: {_api: ShareGroupDescribe, groupIds: [$group]}

- api: ShareGroupDescribe
  cases:
    join: &join
      _api: ShareGroupHeartbeat
      _await: /assignment/topicPartitions/0
      groupId: $group
      memberId: first
      rackId: rack
      subscribedTopicNames: [topic]
    one member: {groupIds: [$group], includeAuthorizedOperations: true}
    as a classic group: {_api: DescribeGroups, groups: [$group]}
    as a consumer group: {_api: ConsumerGroupDescribe, groupIds: [$group]}
    group '$1': {_each: ["", unknown, ListGroups0], groupIds: [$1], includeAuthorizedOperations: true}
    a group twice: {groupIds: [$group, $group]}
    no groups: {}
    leave: &leave {_api: ShareGroupHeartbeat, groupId: $group, memberId: first, memberEpoch: -1}
    empty: {groupIds: [$group]}

- api: DescribeShareGroupOffsets
  cases:
    produce:
      _api: Produce
      acks: -1
      timeoutMs: 30000
      topicData: [{topicId: $topicId, partitionData: [{records: {timestamps: [1, 2, 3]}}]}]
    join: *join
    without start offsets: {groups: [{groupId: $group, topics: null}]}
    leave: *leave
    reset:
      _api: AlterShareGroupOffsets
      groupId: $group
      topics: [{topicName: topic, partitions: [{startOffset: 1}, {partitionIndex: 1, startOffset: 0}]}]
    $1:
      _each:
        - [all topics, $group, null]
        - [no topics, $group, []]
        - [partitions, $group, [{topicName: topic, partitions: [0, 1]}]]
        - [a negative partition, $group, [{topicName: topic, partitions: [-1]}]]
        - [no partitions, $group, [{topicName: topic}]]
        - [unknown topic, $group, [{topicName: unknown, partitions: [0]}]]
        - [all of an unknown group, unknown, null]
        - [unknown group, unknown, [{topicName: topic, partitions: [0]}]]
        - [all of a classic group, ListGroups0, null]
        - [empty group id, "", null]
      groups: [{groupId: $2, topics: $3}]
    a group twice: {groups: [{groupId: $group, topics: null}, {groupId: $group, topics: null}]}
    no groups: {}

- api: AlterShareGroupOffsets
  defaults: {groupId: $group, topics: [{topicName: topic, partitions: [{startOffset: 0}]}]}
  cases:
    $1:
      _each:
        - [a new group, topic, [{startOffset: 0}]]
        - [beyond the end, topic, [{startOffset: 5}, {partitionIndex: 1, startOffset: 0}]]
        - [no start offset, topic, [{startOffset: -1}]]
        - [unknown partition, topic, [{partitionIndex: 2}, {startOffset: 0}]]
        - [unknown topic, unknown, [{}]]
        - [no partitions, topic, []]
      topics: [{topicName: $2, partitions: $3}]
      _then:
        after $1: &offsets {_api: DescribeShareGroupOffsets, groups: [{groupId: $group, topics: null}]}
    no topics: {topics: []}
    group '$1': {_each: ["", ListGroups0], groupId: $1}
    join: *join
    with a member: {}

- api: DeleteShareGroupOffsets
  defaults: {groupId: $group, topics: [{topicName: topic}]}
  cases:
    group '$1': {_each: ["", unknown, ListGroups0], groupId: $1}
    join: *join
    with a member: {}
    leave: *leave
    no topics: {topics: []}
    topics: {topics: [{topicName: topic}, {topicName: barrier}, {topicName: unknown}]}
    the offsets: *offsets
    again: {}
