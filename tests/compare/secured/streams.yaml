- api: StreamsGroupHeartbeat
  needs: [Read Group, Describe Topic]
  defaults: &join
    groupId: $group
    memberId: member
    rebalanceTimeoutMs: 600000
    activeTasks: []
    standbyTasks: []
    warmupTasks: []
  cases:
    existing: {topology: {subtopologies: [{sourceTopics: [topic]}]}}
    one topic of two: {topology: {subtopologies: [{sourceTopics: [topic], repartitionSinkTopics: [barrier]}]}}
    an invalid name: {topology: {subtopologies: [{sourceTopics: [a/b]}]}}
    without the permission to create:
      groupId: $new
      topology: {subtopologies: [{sourceTopics: [topic], stateChangelogTopics: [{name: unknown-changelog}]}]}

- api: StreamsGroupDescribe
  needs: [Describe Group, Describe Topic]
  cases:
    join: {<<: *join, _api: StreamsGroupHeartbeat, topology: {subtopologies: [{sourceTopics: [topic]}]}}
    groups: {groupIds: [$group, unknown, other], includeAuthorizedOperations: true}

- api: StreamsGroupTopologyDescriptionUpdate
  needs: [Read Group]
  cases:
    update: {groupId: $group, memberId: member, topologyDescription: {}}
