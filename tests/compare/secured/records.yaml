- api: Produce
  needs: [Write Topic]
  defaults: {acks: -1, timeoutMs: 30000}
  cases:
    topics:
      topicData:
        - {name: topic, topicId: $topicId, partitionData: [{records: {}}, {index: 2, records: {}}]}
        - {name: unknown, topicId: $unknownId, partitionData: [{records: {}}]}
    transactional id $1:
      _as: allowed
      _each: [id, null]
      transactionalId: $1
      topicData:
        - name: topic
          topicId: $topicId
          partitionData:
            - {records: {}}
            - {index: 1, records: {producer: 902, epoch: 0, sequence: 0, patch: [22, "10"]}}
    no acknowledgement:
      _as: denied
      acks: 0
      topicData: [{name: topic, topicId: $topicId, partitionData: [{records: {}}]}]
    the log: {_api: Fetch, topics: [{topicId: $topicId, partitions: [{partitionMaxBytes: 10000}]}]}

- api: Fetch
  needs: [Read Topic]
  defaults:
    topics:
      - {topic: topic, topicId: $topicId, partitions: [{partitionMaxBytes: 10000}]}
      - {topic: unknown, topicId: $unknownId, partitions: [{}]}
  cases:
    produce: &produce
      _api: Produce
      acks: -1
      timeoutMs: 30000
      topicData: [{topicId: $topicId, partitionData: [{records: {producer: 900, epoch: 1, sequence: 0}}]}]
    topics: {}
    unknown partition: {topics: [{topic: topic, topicId: $topicId, partitions: [{partition: 2}]}]}
    a consumer with a replica id: {_as: allowed, _until: 14, replicaId: 2}
    new session:
      _since: 7
      _save: {session: /sessionId}
      sessionEpoch: 0
      topics: [{topic: topic, topicId: $topicId, partitions: [{partitionMaxBytes: 10000}]}]
      _then:
        the session of another principal: {_as: unlisted, sessionId: $session, sessionEpoch: 1, topics: []}

- api: ListOffsets
  needs: [Describe Topic]
  cases:
    produce: *produce
    replica $1:
      _each: [-1, 5]
      replicaId: $1
      topics: [{name: topic, partitions: [{timestamp: -1}]}, {name: unknown, partitions: [{}]}]

- api: OffsetForLeaderEpoch
  needs: [Describe Topic, ClusterAction Cluster]
  cases:
    produce: *produce
    topics: {replicaId: -1, topics: [{topic: topic, partitions: [{}]}, {topic: unknown, partitions: [{}]}]}

- api: DeleteRecords
  needs: [Delete Topic]
  cases:
    produce: *produce
    topics: {timeoutMs: 30000, topics: [{name: topic, partitions: [{offset: 1}]}, {name: unknown, partitions: [{}]}]}

- api: InitProducerId
  needs: [IdempotentWrite Cluster, Write Topic]
  cases:
    deny all topics:
      _api: CreateAcls
      creations:
        - {resourceType: 2, resourceName: "*", principal: "User:denied", host: "*", operation: 4, permissionType: 2}
    new producer: {transactionalId: null}
    transactional id: {_as: allowed, transactionalId: id, transactionTimeoutMs: 1000}

- api: DescribeProducers
  needs: [Read Topic]
  cases:
    produce: *produce
    topic '$1': {_each: [topic, unknown, a/b], topics: [{name: $1, partitionIndexes: [0, 2]}]}

- api: DescribeLogDirs
  needs: [Describe Cluster]
  cases:
    produce: *produce
    topics: {topics: [{topic: topic, partitions: [0]}, {topic: unknown, partitions: [0]}]}

- api: AlterReplicaLogDirs
  needs: [Alter Cluster]
  cases:
    the directory: {_api: DescribeLogDirs, _save: {directory: /results/0/logDir}}
    topic '$1': {_each: [topic, unknown], dirs: [{path: $directory, topics: [{name: $1, partitions: [0]}]}]}
