# The first scenario with groups, so that it lists only its own.
- api: ListGroups
  cases:
    join: &join
      _api: JoinGroup
      _save: {member: /memberId}
      groupId: $group
      groupInstanceId: instance
      sessionTimeoutMs: 600000
      rebalanceTimeoutMs: 600000
      protocolType: test
      protocols: [{name: range, metadata: subscription}]
    commit: {_api: OffsetCommit, groupId: simple, topics: [{topicId: $topicId, partitions: [{}]}]}
    all: {}
    state '$1': {_each: [Empty, completingrebalance, " empty ", unknown, ""], statesFilter: [$1]}
    type '$1': {_each: [classic, Consumer, unknown, ""], typesFilter: [$1, $1]}

- api: FindCoordinator
  cases:
    key '$1' of type $2:
      _each:
        - [group, 0]
        - ["", 0]
        - [id, 1]
        - [share, 2]
        - ["group:AAAAAAAAAAcAAAAAAAAABw:0", 2]
        - ["a:b:AAAAAAAAAAcAAAAAAAAABw:-1", 2]
        - [":AAAAAAAAAAcAAAAAAAAABw:0", 2]
        - ["group:topic:0", 2]
        - ["group:AAAAAAAAAAcAAAAAAAAABw:x", 2]
        - [group, 7]
      key: $1
      coordinatorKeys: [$1]
      keyType: $2
    a key twice: {_since: 4, coordinatorKeys: [a, a]}
    no keys: {_since: 4}

- api: JoinGroup
  defaults:
    groupId: $group
    sessionTimeoutMs: 600000
    rebalanceTimeoutMs: 600000
    protocolType: test
    protocols: [{name: range, metadata: subscription}]
  cases:
    first: {_save: {member: /memberId}}
    with the member id: {memberId: $member, reason: test}
    unknown member: {memberId: unknown}
    unknown group: {groupId: unknown, memberId: unknown}
    empty group id: {groupId: ""}
    session timeout $1: {_each: [1, -1, 2147483647], sessionTimeoutMs: $1}
    protocol type '$1': {_each: ["", other], protocolType: $1}
    another protocol: {protocols: [{name: other}]}
    no protocols: {protocols: []}
    new metadata: {memberId: $member, protocols: [{name: range}, {name: other}]}
    leave: {_api: LeaveGroup, groupId: $group, members: [{memberId: $member}]}
    static member:
      _since: 5
      _save: {first: /memberId, generation: /generationId}
      groupInstanceId: instance
      _then:
        sync:
          {_api: SyncGroup, groupId: $group, memberId: $first, generationId: $generation, protocolType: test,
           protocolName: range}
        restart: {groupInstanceId: instance, _save: {second: /memberId}}
        fenced: {groupInstanceId: instance, memberId: $first}
    subscribe:
      {_api: ConsumerGroupHeartbeat, groupId: consumers, memberId: first, instanceId: instance,
       rebalanceTimeoutMs: 600000, subscribedTopicNames: [topic], topicPartitions: []}
    consumer group, member '$1' of instance $2:
      _each: [["", null], [new, null], ["", other], [new, other], [new, instance]]
      groupId: consumers
      memberId: $1
      groupInstanceId: $2
      protocolType: consumer
      protocols: [{name: range}]
    consumer group, another protocol type: {groupId: consumers}
    unsubscribe: {_api: ConsumerGroupHeartbeat, groupId: consumers, memberId: first, instanceId: instance, memberEpoch: -1}
    delete: {_api: DeleteGroups, groupsNames: [consumers]}

- api: SyncGroup
  defaults: {groupId: $group, generationId: 1, memberId: $member, protocolType: test, protocolName: range}
  cases:
    join: *join
    leader: {assignments: [{memberId: $member, assignment: partitions}, {memberId: unknown}]}
    again: {}
    group '$1': {_each: ["", unknown], groupId: $1}
    member '$1': {_each: ["", unknown], memberId: $1}
    generation $1: {_each: [2, -1], generationId: $1}
    protocol $1: {_each: [other, null], protocolName: $1}
    protocol type $1: {_each: [other, null], protocolType: $1}
    fenced: {memberId: other, groupInstanceId: instance}

- api: Heartbeat
  defaults: {groupId: $group, generationId: 1, memberId: $member}
  cases:
    join: *join
    before the assignment: {}
    sync: &sync
      _api: SyncGroup
      groupId: $group
      generationId: 1
      memberId: $member
      protocolType: test
      protocolName: range
      assignments: [{memberId: $member, assignment: partitions}]
    stable: {}
    group '$1': {_each: ["", unknown], groupId: $1}
    member '$1': {_each: ["", unknown], memberId: $1}
    generation $1: {_each: [2, -1], generationId: $1}
    instance '$1': {_each: [instance, unknown, ""], memberId: other, groupInstanceId: $1}

- api: LeaveGroup
  defaults: {groupId: $group, memberId: $member, members: [{memberId: $member, reason: test}]}
  cases:
    join: *join
    group '$1': {_each: ["", unknown], groupId: $1}
    member '$1': {_each: ["", unknown], memberId: $1, members: [{memberId: $1}]}
    instances: {_since: 3, members: [{memberId: other, groupInstanceId: instance}, {groupInstanceId: unknown}]}
    no members: {_since: 3, members: []}
    a member twice: {members: [{memberId: $member}, {memberId: $member}]}
    again: {}
    the group: {_api: DescribeGroups, groups: [$group]}

- api: DescribeGroups
  defaults: {groups: [$group]}
  cases:
    join: *join
    before the assignment: {}
    sync: *sync
    stable: {includeAuthorizedOperations: true}
    group '$1': {_each: ["", unknown], groups: [$1], includeAuthorizedOperations: true}
    a group twice: {groups: [$group, $group]}
    no groups: {groups: []}

- api: DeleteGroups
  defaults: {groupsNames: [$group]}
  cases:
    join: *join
    with a member: {}
    leave: {_api: LeaveGroup, groupId: $group, members: [{memberId: $member}]}
    a group twice: {groupsNames: [$group, $group]}
    again: {}
    unknown: {groupsNames: ["", unknown]}
    no groups: {groupsNames: []}

- api: OffsetCommit
  defaults:
    groupId: $group
    topics:
      - name: topic
        topicId: $topicId
        partitions: [{committedOffset: 5, committedLeaderEpoch: 0, committedMetadata: text}]
  cases:
    without members: {}
    unknown group: {groupId: unknown, generationIdOrMemberEpoch: 1, memberId: unknown}
    a member of a group that has only offsets: {generationIdOrMemberEpoch: 1, memberId: unknown}
    $1:
      _each:
        - [negative offset, [{partitionIndex: 1, committedOffset: -5, committedMetadata: null}]]
        - [unknown partitions, [{partitionIndex: 2}, {partitionIndex: -1}]]
        - [a partition twice, [{committedOffset: 7}, {committedOffset: 6}]]
        - [long metadata, [{committedMetadata: more than the configured maximum}]]
        - [metadata with more bytes than characters, [{committedMetadata: €€€€€€€€€€€€€€€€€€€€}]]
        - [no partitions, []]
      topics: [{name: topic, topicId: $topicId, partitions: $2}]
      _then:
        after $1: {_api: OffsetFetch, groups: [{groupId: $group, topics: null}]}
    unknown topic: {topics: [{name: unknown, topicId: $unknownId, partitions: [{}]}]}
    no topics: {topics: []}
    empty group id: {groupId: ""}
    join: *join
    before the assignment: {memberId: $member, generationIdOrMemberEpoch: 1}
    sync: *sync
    generation $1: {_each: [1, 2, -1], memberId: $member, generationIdOrMemberEpoch: $1}
    member '$1': {_each: ["", unknown], memberId: $1}
    fenced: {memberId: other, groupInstanceId: instance, generationIdOrMemberEpoch: 1}

- api: OffsetFetch
  cases:
    commit: &commit
      _api: OffsetCommit
      groupId: $group
      topics:
        - {topicId: $topicId, partitions: [{committedOffset: 5, committedLeaderEpoch: 0, committedMetadata: text}]}
    $1:
      _each:
        - [partitions, $group, topic, $topicId, [0, 1, 2, -1]]
        - [a partition twice, $group, topic, $topicId, [0, 0]]
        - [unknown topic, $group, unknown, $unknownId, [0]]
        - [unknown group, unknown, topic, $topicId, [0]]
        - [empty group id, "", topic, $topicId, [0]]
      groupId: $2
      topics: [{name: $3, partitionIndexes: $5}]
      groups: [{groupId: $2, topics: [{name: $3, topicId: $4, partitionIndexes: $5}]}]
    no topics: {groupId: $group, groups: [{groupId: $group}]}
    all topics:
      _since: 2
      groupId: $group
      topics: null
      groups: [{groupId: $group, topics: null}]
      requireStable: true
    a group twice: {_since: 8, groups: [{groupId: $group, topics: null}, {groupId: $group, topics: null}]}
    no groups: {_since: 8}
    subscribe: &subscribe
      _api: ConsumerGroupHeartbeat
      _save: {epoch: /memberEpoch}
      groupId: $group
      memberId: first
      rackId: rack
      rebalanceTimeoutMs: 600000
      subscribedTopicNames: [topic]
      topicPartitions: []
    $1 member:
      _since: 9
      _each: [[current, first, $epoch], [stale, first, 9], [earlier, first, 0], [unknown, unknown, 1]]
      groups: [{groupId: $group, memberId: $2, memberEpoch: $3, topics: null}]
      _then:
        $1 member, no topics: {groups: [{groupId: $group, memberId: $2, memberEpoch: $3}]}
        $1 member, no partitions:
          groups: [{groupId: $group, memberId: $2, memberEpoch: $3, topics: [{name: topic, topicId: $topicId}]}]

- api: OffsetDelete
  defaults: {groupId: $group, topics: [{name: topic, partitions: [{}, {partitionIndex: 1}]}]}
  cases:
    commit: *commit
    group '$1': {_each: ["", unknown], groupId: $1}
    unknown: {topics: [{name: topic, partitions: [{partitionIndex: 2}, {partitionIndex: -1}]}, {partitions: [{}]}]}
    no topics: {topics: []}
    a partition twice: {topics: [{name: topic, partitions: [{}, {}]}]}
    the offsets: {_api: OffsetFetch, groups: [{groupId: $group, topics: null}]}
    after the last offset: {}
    subscribe: *subscribe
    subscribed: {}

- api: ConsumerGroupHeartbeat
  defaults:
    groupId: $group
    memberId: first
    rebalanceTimeoutMs: 600000
    subscribedTopicNames: [topic]
    topicPartitions: []
  cases:
    join: {_save: {epoch: /memberEpoch}}
    acknowledge: {memberEpoch: $epoch, topicPartitions: [{topicId: $topicId, partitions: [0, 1]}]}
    unchanged: {memberEpoch: $epoch, rebalanceTimeoutMs: -1, subscribedTopicNames: null, topicPartitions: null}
    epoch $1: {_each: [9, -2, -3], memberEpoch: $1}
    group '$1': {_each: ["", unknown, ListGroups0], groupId: $1, memberEpoch: 1}
    member '$1': {_each: ["", unknown], memberId: $1, memberEpoch: 1}
    join a classic group: {groupId: ListGroups0}
    no timeout: {rebalanceTimeoutMs: -1}
    only a subscription: {rebalanceTimeoutMs: -1, topicPartitions: null}
    no subscription: {subscribedTopicNames: null}
    join with partitions: {topicPartitions: [{topicId: $topicId, partitions: [0]}]}
    empty instance: {instanceId: ""}
    empty rack: {rackId: ""}
    unknown assignor: {serverAssignor: unknown}
    invalid pattern: {_since: 1, subscribedTopicRegex: "("}
    static member: {memberId: second, instanceId: instance}
    an instance twice: {memberId: third, instanceId: instance}
    static member leaves: {memberId: second, instanceId: instance, memberEpoch: -2}
    leave: {memberEpoch: -1}

- api: ConsumerGroupDescribe
  cases:
    subscribe: *subscribe
    one member: {groupIds: [$group], includeAuthorizedOperations: true}
    as a classic group: {_api: DescribeGroups, groups: [$group]}
    group '$1': {_each: ["", unknown, ListGroups0], groupIds: [$1], includeAuthorizedOperations: true}
    a group twice: {groupIds: [$group, $group]}
    no groups: {}
