- api: Metadata
  needs: [Describe Topic, Create Topic]
  defaults: {includeClusterAuthorizedOperations: true, includeTopicAuthorizedOperations: true}
  cases:
    existing: {topics: [{name: topic}, {name: barrier}]}
    unknown: {_since: 4, topics: [{name: unknown}, {name: a/b}], allowAutoTopicCreation: false}
    all topics: {_since: 1, topics: null}
    no topics: {}
    by id: {_since: 12, topics: [{name: null, topicId: $topicId}, {name: null, topicId: $unknownId}]}
    with creation: {topics: [{name: $new}]}
    created: {_api: Metadata, _await: true, topics: [{name: $new}], allowAutoTopicCreation: false}
    the topics: &topics {_api: Metadata, topics: null}

- api: DescribeTopicPartitions
  needs: [Describe Topic]
  cases:
    topics: {topics: [{name: topic}, {name: unknown}, {name: barrier}]}
    all topics: {}
    limit $1: {_each: [1, 2], responsePartitionLimit: $1}

- api: CreateTopics
  needs: [Create Topic, Create Cluster, DescribeConfigs Topic]
  cases:
    topics:
      topics:
        - {name: $new, numPartitions: 1, replicationFactor: 1}
        - {name: topic, numPartitions: 1, replicationFactor: 1}
        - {name: a/b, numPartitions: 1, replicationFactor: 1}
    a topic twice: {topics: [{name: unknown}, {name: unknown}]}
    the topics: *topics

- api: CreatePartitions
  needs: [Alter Topic]
  cases:
    topics:
      timeoutMs: 30000
      topics: [{name: topic, count: 3, assignments: null}, {name: unknown, count: 3, assignments: null}]

- api: DeleteTopics
  needs: [Delete Topic, Delete Cluster]
  defaults: {timeoutMs: 30000}
  cases:
    create: {_api: CreateTopics, topics: [{name: topic2, numPartitions: 1, replicationFactor: 1}]}
    by name: {topicNames: [topic2, unknown], topics: [{name: topic2}, {name: unknown}]}
    by id: {_since: 6, topics: [{topicId: $topicId}, {topicId: $unknownId}]}
    the topics: *topics

- api: ElectLeaders
  needs: [Alter Cluster]
  cases:
    topics: {topicPartitions: [{topic: topic, partitions: [0]}, {topic: unknown, partitions: [0]}]}
    all topics: {topicPartitions: null}

- api: AlterPartitionReassignments
  needs: [Alter Cluster]
  cases:
    topics: {topics: [{name: topic, partitions: [{replicas: [1]}]}, {name: unknown, partitions: [{replicas: [1]}]}]}

- api: ListPartitionReassignments
  needs: [Describe Cluster]
  cases:
    topics: {topics: [{name: topic, partitionIndexes: [0]}, {name: unknown, partitionIndexes: [0]}]}
    all topics: {}
