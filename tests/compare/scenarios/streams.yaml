# One process at a time gets tasks, because the assignors break ties differently.
- api: StreamsGroupHeartbeat
  defaults: &first
    groupId: $group
    memberId: first
    endpointInformationEpoch: -1
    rebalanceTimeoutMs: 600000
    processId: process
    topology: {subtopologies: [{subtopologyId: "0", sourceTopics: [topic]}]}
    activeTasks: []
    standbyTasks: []
    warmupTasks: []
  cases:
    find the coordinator: {_api: OffsetFetch, _await: success, groups: [{groupId: $group, topics: null}]}
    join: {userEndpoint: {host: host, port: 50000}, _save: {epoch: /memberEpoch}}
    acknowledge: &heartbeat
      memberEpoch: $epoch
      topology: null
      activeTasks: [{subtopologyId: "0", partitions: [0, 1]}]
    unchanged:
      <<: *heartbeat
      endpointInformationEpoch: 0
      rebalanceTimeoutMs: -1
      processId: null
      activeTasks: null
      standbyTasks: null
      warmupTasks: null
    without the last assignment: {<<: *heartbeat, activeTasks: []}
    epoch $1: {<<: *heartbeat, _each: [9, 1, -2, -3], memberEpoch: $1}
    group '$1': {<<: *heartbeat, _each: ["", " ", unknown], groupId: $1}
    member '$1': {<<: *heartbeat, _each: ["", unknown], memberId: $1}
    instance '$1': {<<: *heartbeat, _each: ["", unknown], instanceId: $1}
    task $1 $2: {<<: *heartbeat, _each: [["0", 2], ["0", -1], ["1", 0]], activeTasks: [{subtopologyId: $1, partitions: [$2]}]}
    one list of tasks: {<<: *heartbeat, warmupTasks: null}
    an offset twice: {<<: *heartbeat, taskOffsets: [{subtopologyId: "0"}, {subtopologyId: "0"}]}
    a topology after the join: {memberEpoch: $epoch}
    no topology: {topology: null}
    no timeout: {rebalanceTimeoutMs: -1}
    empty rack: {rackId: ""}
    join with tasks: {standbyTasks: [{subtopologyId: "0", partitions: [0]}]}
    another topology: {memberId: second, topology: {subtopologies: [{subtopologyId: "1", sourceTopics: [topic]}]}}
    $1:
      _each:
        - [a pattern, {sourceTopicRegex: [t.*]}]
        - [an invalid name, {sourceTopics: [a/b]}]
        - [the offsets topic, {sourceTopics: [__consumer_offsets]}]
        - [a changelog with a count, {sourceTopics: [topic], stateChangelogTopics: [{name: log, partitions: 2}]}]
        - [no source, {}]
        - [no writer, {repartitionSourceTopics: [{name: shuffle}]}]
        - [a loop, {repartitionSourceTopics: [{name: shuffle}], repartitionSinkTopics: [shuffle]}]
      groupId: $1
      topology: {subtopologies: [$2]}
    commit with epoch $1:
      _each: [$epoch, 1, 9]
      _api: OffsetCommit
      groupId: $group
      memberId: first
      generationIdOrMemberEpoch: $1
      topics: [{topicId: $topicId, partitions: [{committedOffset: 5}]}]
      _then:
        fetch with epoch $1: {_api: OffsetFetch, groups: [{groupId: $group, memberId: first, memberEpoch: $1, topics: null}]}
    delete offsets: {_api: OffsetDelete, groupId: $group, topics: [{name: topic, partitions: [{}]}]}
    delete with a member: {_api: DeleteGroups, groupsNames: [$group]}
    as a consumer group:
      _api: ConsumerGroupHeartbeat
      groupId: $group
      memberId: consumer
      rebalanceTimeoutMs: 600000
      subscribedTopicNames: [topic]
      topicPartitions: []
    static member: {memberId: second, instanceId: instance}
    an instance twice: {memberId: third, instanceId: instance}
    a fenced instance: {<<: *heartbeat, memberId: third, instanceId: instance}
    static member leaves: {<<: *heartbeat, memberId: second, instanceId: instance, memberEpoch: -2}
    static member returns: {memberId: third, instanceId: instance}
    request a shutdown: {<<: *heartbeat, memberId: third, instanceId: instance, memberEpoch: -1, shutdownApplication: true}
    after the shutdown request: *heartbeat
    leave: {<<: *heartbeat, memberEpoch: -1}
    delete: {_api: DeleteGroups, groupsNames: [$group]}

    $1 are reported:
      _each:
        - [missing sources, {sourceTopics: [a, b, c, d, topic]}]
        - - different counts
          - sourceTopics: [topic]
            repartitionSourceTopics: [{name: shuffle, partitions: 3}]
            copartitionGroups: [{sourceTopics: [0], repartitionSourceTopics: [0]}]
        - [wrong changelogs, {repartitionSourceTopics: [{name: shuffle, partitions: 3}], stateChangelogTopics: [{name: topic}]}]
        - [missing changelogs, {sourceTopics: [topic], stateChangelogTopics: [{name: changelog}]}]
      topology: {subtopologies: [$2]}
      _then:
        leave after $1: {<<: *heartbeat, memberEpoch: -1}
        delete after $1: {_api: DeleteGroups, groupsNames: [$group]}
    the created changelog: {_api: Metadata, _await: success, topics: [{name: changelog}], allowAutoTopicCreation: false}

    require a tag:
      _api: IncrementalAlterConfigs
      resources:
        - {resourceType: 32, resourceName: $group, configs: [{name: streams.rack.aware.assignment.tags, value: zone}]}
    without the tag: {topology: {epoch: 1, subtopologies: [{subtopologyId: "0", sourceTopics: [topic]}]}}
    an older topology: {memberId: second, clientTags: [{key: zone, value: a}]}
    $1 leaves: {<<: *heartbeat, _each: [first, second], memberId: $1, memberEpoch: -1}
    delete again: {_api: DeleteGroups, groupsNames: [$group]}
    drop the tag:
      _api: IncrementalAlterConfigs
      resources:
        - {resourceType: 32, resourceName: $group, configs: [{name: streams.rack.aware.assignment.tags, configOperation: 1}]}

- api: StreamsGroupDescribe
  cases:
    create: {_api: CreateTopics, timeoutMs: 30000, topics: [{name: shuffle, numPartitions: 2, replicationFactor: 1}]}
    join: &join
      <<: *first
      _api: StreamsGroupHeartbeat
      _save: {epoch: /memberEpoch}
      instanceId: instance
      rackId: rack
      userEndpoint: {host: host, port: 1}
      clientTags: [{key: zone, value: a}]
      topology:
        subtopologies:
          - {subtopologyId: "0", sourceTopics: [topic], repartitionSinkTopics: [shuffle]}
          - subtopologyId: "1"
            repartitionSourceTopics: [{name: shuffle, replicationFactor: 1, topicConfigs: [{key: retention.ms, value: "-1"}]}]
    # Kafka keeps the offsets and the numbers of partitions only from the second heartbeat of a group, and shows the
    # numbers after its next record.
    report offsets:
      _api: StreamsGroupHeartbeat
      groupId: $group
      memberId: first
      memberEpoch: $epoch
      rebalanceTimeoutMs: 500000
      taskOffsets: [{subtopologyId: "0", partition: 1, offset: 5}]
      taskEndOffsets: [{subtopologyId: "0", partition: 1, offset: 7}]
    one member: {groupIds: [$group], includeAuthorizedOperations: true}
    with the description: {_since: 1, groupIds: [$group], includeTopologyDescription: true}
    as a classic group: {_api: DescribeGroups, groups: [$group]}
    as a consumer group: {_api: ConsumerGroupDescribe, groupIds: [$group]}
    commit in another group: {_api: OffsetCommit, groupId: simple-streams, topics: [{topicId: $topicId, partitions: [{}]}]}
    group '$1': {_each: ["", unknown, simple-streams], groupIds: [$1], includeAuthorizedOperations: true}
    a group twice: {groupIds: [$group, $group]}
    no groups: {}
    leave: &leave {_api: StreamsGroupHeartbeat, groupId: $group, memberId: first, memberEpoch: -1}
    empty: {groupIds: [$group]}
    delete: {_api: DeleteGroups, groupsNames: [$group]}
    join without the source:
      <<: *join
      userEndpoint: null
      topology: {subtopologies: [{subtopologyId: "0", sourceTopics: [unknown], stateChangelogTopics: [{name: changelog}]}]}
    not ready: {groupIds: [$group]}
    list: {_api: ListGroups, typesFilter: [streams], statesFilter: [not_ready]}
    leave again: *leave
    delete again: {_api: DeleteGroups, groupsNames: [$group]}

- api: StreamsGroupTopologyDescriptionUpdate
  cases:
    group '$1': {_each: ["", unknown], groupId: $1, memberId: member, topologyDescription: {}}
