- api: Metadata
  cases:
    one topic: {topics: [{name: topic}]}
    operations:
      topics: [{name: topic}]
      includeClusterAuthorizedOperations: true
      includeTopicAuthorizedOperations: true
    no topics: {}
    all topics: {_since: 1, topics: null}
    a topic twice: {topics: [{name: topic}, {name: topic}]}
    invalid names: {topics: [{name: ""}, {name: a/b}, {name: ..}]}
    without creation:
      _since: 4
      topics: [{name: unknown}, {name: a/b}]
      allowAutoTopicCreation: false
      includeTopicAuthorizedOperations: true
    by id: {_since: 10, topics: [{name: null, topicId: $topicId}, {name: null, topicId: $unknownId}]}
    by id and name: {_since: 10, topics: [{name: barrier}, {name: other, topicId: $topicId}]}
    neither id nor name: {_since: 10, topics: [{name: null}]}
    with creation: {topics: [{name: $group}]}

- api: DescribeTopicPartitions
  defaults: {topics: [{name: topic}, {name: barrier}]}
  cases:
    limit $1: {_each: [2000, 3, 2, 1, 0, -1], responsePartitionLimit: $1}
    cursor $1 $2:
      _each: [[topic, 1], [barrier, 1], [barrier, 9], [topic, -1], [other, 0]]
      cursor: {topicName: $1, partitionIndex: $2}
    all topics: {topics: []}
    all topics from a cursor: {topics: [], cursor: {topicName: c}}
    topic '$1': {_each: [unknown, "", a/b], topics: [{name: $1}]}
    a topic twice: {topics: [{name: topic}, {name: topic}]}

- api: CreateTopics
  cases:
    name '$1':
      _each: [a.b, a_b, topic, "", ., a/b, __cluster_metadata]
      topics: [{name: $1, numPartitions: 1, replicationFactor: 1}]
    $1 partitions of $2 replicas:
      _each: [[-1, -1], [0, 1], [-2, 1], [1, 0], [1, -2], [1, 2], [2147483647, 1]]
      validateOnly: true
      topics: [{name: new, numPartitions: $1, replicationFactor: $2}]
    assignment, $1:
      _each:
        - [unknown broker, [{brokerIds: [7]}]]
        - [a broker twice, [{brokerIds: [1, 1]}]]
        - [no broker, [{}]]
        - [gap, [{partitionIndex: 1, brokerIds: [1]}]]
        - [a partition twice, [{brokerIds: [1]}, {brokerIds: [1]}]]
        - [valid, [{brokerIds: [1]}]]
      topics: [{name: assigned, numPartitions: -1, replicationFactor: -1, assignments: $2}]
    assignment and counts:
      topics: [{name: new, numPartitions: 1, replicationFactor: 1, assignments: [{brokerIds: [1]}]}]
    a topic twice: {topics: [{name: twice}, {name: once, numPartitions: 1, replicationFactor: 1}, {name: twice}]}
    no topics: {}
    contradiction:
      topics:
        - name: new
          numPartitions: 1
          replicationFactor: 1
          configs: [{name: min.compaction.lag.ms, value: 5}, {name: max.compaction.lag.ms, value: 4}]
    $1=$2:
      _each:
        - [frobnicate, 1]
        - [compression.gzip.level, 0]
        - [compression.gzip.level, -1]
        - [cleanup.policy, ""]
        - [cleanup.policy, "delete, compact"]
        - [cleanup.policy, "delete,delete"]
        - [cleanup.policy, DELETE]
        - [leader.replication.throttled.replicas, "*"]
        - [leader.replication.throttled.replicas, "0:1, 1:1"]
        - [leader.replication.throttled.replicas, none]
        - [compression.type, GZIP]
        - [compression.type, none]
        - [message.timestamp.type, createtime]
        - [preallocate, "TRUE"]
        - [preallocate, "yes"]
        - [retention.ms, " +5 "]
        - [retention.ms, ""]
        - [retention.ms, null]
        - [retention.ms, -2]
        - [retention.bytes, -5]
        - [remote.storage.enable, true]
        - [remote.storage.enable, "False"]
        - [local.retention.ms, -2]
        - [local.retention.ms, 5]
        - [remote.log.copy.disable, true]
        - [remote.copy.lag.ms, 5]
        - [errors.deadletterqueue.group.enable, true]
        - [max.decompressed.message.bytes, 1]
        - [segment.bytes, 100]
        - [message.format.version, "3.0"]
        - [flush.messages, 0]
      validateOnly: true
      topics: [{name: new, numPartitions: 1, replicationFactor: 1, configs: [{name: $1, value: $2}]}]
    the topics: {_api: Metadata, topics: null}

- api: CreatePartitions
  defaults: {timeoutMs: 30000}
  cases:
    count $1: {_each: [2, 3, 1, 0, -1], topics: [{name: topic, count: $1, assignments: null}]}
    validation: {topics: [{name: topic, count: 9, assignments: null}], validateOnly: true}
    brokers $1:
      _each: [[[7]], [[1, 1]], [[]], [[-1]], [[1]]]
      topics: [{name: topic, count: 4, assignments: [{brokerIds: $1}]}]
    too few assignments: {topics: [{name: topic, count: 9}]}
    unknown: {topics: [{name: unknown, count: 3}, {name: "", count: 3}]}
    a topic twice: {topics: [{name: topic, count: 5}, {name: topic, count: 6}]}
    no topics: {}
    the topic: {_api: Metadata, topics: [{name: topic}]}

- api: DeleteTopics
  defaults: {timeoutMs: 30000}
  cases:
    create: {_api: CreateTopics, topics: [{name: other, numPartitions: 1, replicationFactor: 1}]}
    name '$1': {_each: [other, unknown, "", a/b], topicNames: [$1], topics: [{name: $1}]}
    a topic twice: {topicNames: [topic, topic], topics: [{name: topic}, {name: topic}]}
    $1:
      _since: 6
      _each:
        - [unknown id, [{topicId: $unknownId}]]
        - [neither id nor name, [{}]]
        - [id with name, [{name: topic, topicId: $topicId}]]
        - [an id twice, [{topicId: $topicId}, {topicId: $topicId}]]
        - [by id and by name, [{topicId: $topicId}, {name: topic}]]
        - [by id, [{topicId: $topicId}]]
      topics: $2
    no topics: {}
    the topics: {_api: Metadata, topics: null}

- api: ElectLeaders
  cases:
    type $1:
      _each: [0, 1, 7]
      electionType: $1
      topicPartitions: [{topic: topic, partitions: [0, 2, -1]}, {topic: unknown, partitions: [0]}]
    a partition twice: {topicPartitions: [{topic: topic, partitions: [0, 0]}]}
    all topics: {topicPartitions: null}
    no topics: {}

- api: AlterPartitionReassignments
  cases:
    replicas $1:
      _each: [[[1]], [[7]], [[1, 1]], [[]], [[-1]], null]
      topics: [{name: topic, partitions: [{replicas: $1}]}]
    fixed factor: {allowReplicationFactorChange: false, topics: [{name: topic, partitions: [{replicas: [1]}]}]}
    unknown: {topics: [{name: topic, partitions: [{partitionIndex: 2}, {partitionIndex: -1}]}, {partitions: [{}]}]}
    a partition twice: {topics: [{name: topic, partitions: [{replicas: [1]}, {replicas: [1]}]}]}
    no topics: {}

- api: ListPartitionReassignments
  cases:
    topic '$1': {_each: [topic, unknown, ""], topics: [{name: $1, partitionIndexes: [0, 0, 2, -1]}]}
    all topics: {}
    no topics: {topics: []}
