- api: Produce
  defaults:
    acks: -1
    timeoutMs: 30000
    topicData: [{name: topic, topicId: $topicId, partitionData: [{records: $2}]}]
  cases:
    $1:
      _each:
        - [three records, {timestamps: [1000, 3000, 2000]}]
        - [gzip, {codec: gzip}]
        - [snappy, {codec: snappy}]
        - [lz4, {codec: lz4}]
        - [zstd, {codec: zstd}]
        - [first sequence, {producer: 900, epoch: 1, sequence: 0}]
        - [repeated sequence, {producer: 900, epoch: 1, sequence: 0}]
        - [gap in the sequence, {producer: 900, epoch: 1, sequence: 5}]
        - [old producer epoch, {producer: 900, epoch: 0, sequence: 1}]
        - [new epoch with a gap, {producer: 900, epoch: 2, sequence: 1}]
        - [unknown producer, {producer: 901, epoch: 0, sequence: 7}]
        - ["unknown producer, retry", {producer: 901, epoch: 0, sequence: 7}]
        - [no timestamp, {timestamps: [-1]}]
    acks $1:
      _each: [[1, {}], [2, {}], [-2, {}]]
      acks: $1
    the log:
      _api: Fetch
      topics: [{topicId: $topicId, partitions: [{partitionMaxBytes: 100000}]}]
    # Kafka does not respond to null records.
    invalid batch, $1:
      _each:
        - [empty, {copies: 0}]
        - [two batches, {copies: 2}]
        - [truncated, {cut: 1}]
        - [too large, {size: 1100000}]
        - [future timestamp, {timestamps: [1000, 9000000000000]}]
        - [negative length, {patch: [8, ffffffff]}]
        - [magic 1, {patch: [16, "01"]}]
        - [magic 3, {patch: [16, "03"]}]
        - [checksum, {patch: [17, "00000000"]}]
        - [unknown codec, {patch: [22, "07"]}]
        - [not compressed, {patch: [22, "01"]}]
        - [control, {patch: [22, "20"]}]
        - [transactional, {producer: 902, epoch: 0, sequence: 0, patch: [22, "10"]}]
        - [last offset delta, {patch: [23, "00000005"]}]
        - [negative sequence, {producer: 903, epoch: 0, sequence: 0, patch: [53, fffffffe]}]
        - [count 0, {patch: [57, "00000000"]}]
        - [count 2, {patch: [57, "00000002"]}]
        - [base offset, {patch: [7, "05"]}]
    partitions:
      topicData:
        - name: topic
          topicId: $topicId
          partitionData: [{index: 1, records: {}}, {index: 2, records: {}}, {index: -1, records: {}}]
        - {name: unknown, topicId: $unknownId, partitionData: [{records: {}}]}
    topic '$1':
      _until: 12
      _each: ["", a/b, __consumer_offsets]
      topicData: [{name: $1, partitionData: [{records: {}}]}]
    no topics: {topicData: []}
    no partitions: {topicData: [{name: topic, topicId: $topicId}]}
    compaction:
      _api: IncrementalAlterConfigs
      resources:
        - resourceType: 2
          resourceName: topic
          configs: [{name: cleanup.policy, value: compact}, {name: message.timestamp.type, value: LogAppendTime}]
    compacted, $1:
      _each: [[with a key, {timestamps: [1]}], [without a key, {}]]
      topicData: [{name: topic, topicId: $topicId, partitionData: [{index: 1, records: $2}]}]
    a partition twice:
      topicData:
        - name: topic
          topicId: $topicId
          partitionData: [{index: 1, records: {timestamps: [1]}}, {index: 1, records: {timestamps: [2]}}]

- api: Fetch
  defaults:
    topics: [{topic: topic, topicId: $topicId, partitions: [{partitionMaxBytes: 10000}]}]
  cases:
    empty log: {}
    long poll: {minBytes: 1, maxWaitMs: 10}
    produce $1:
      _api: Produce
      _each: [none, gzip]
      acks: -1
      timeoutMs: 30000
      topicData: [{topicId: $topicId, partitionData: [{records: {codec: $1, timestamps: [1, 2]}}]}]
    $1:
      _each:
        - [from the start, {partitionMaxBytes: 10000}]
        - [inside of a batch, {fetchOffset: 3, partitionMaxBytes: 10000}]
        - [at the end, {fetchOffset: 4, partitionMaxBytes: 10000}]
        - [beyond the end, {fetchOffset: 5, partitionMaxBytes: 10000}]
        - [negative offset, {fetchOffset: -1, partitionMaxBytes: 10000}]
        - [limit below a batch, {partitionMaxBytes: 1}]
        - [limit inside of a batch, {partitionMaxBytes: 100}]
        - [limit 0, {partitionMaxBytes: 0}]
        - [negative limit, {partitionMaxBytes: -1}]
        - [unknown partition, {partition: 2}]
        - [negative partition, {partition: -1}]
        - [current epoch, {currentLeaderEpoch: 0, lastFetchedEpoch: 0, fetchOffset: 4}]
        - [future epoch, {currentLeaderEpoch: 5, fetchOffset: 4}]
        - [negative epoch, {currentLeaderEpoch: -5, fetchOffset: 4}]
        - [diverged, {lastFetchedEpoch: 0, fetchOffset: 9}]
        - [future last epoch, {lastFetchedEpoch: 5, fetchOffset: 4}]
      topics: [{topic: topic, topicId: $topicId, partitions: [$2]}]
    isolation $1: {_each: [1, 7], isolationLevel: $1}
    response limit $1: {_each: [0, -1], maxBytes: $1}
    negative wait: {maxWaitMs: -1, minBytes: -1}
    rack: {rackId: a}
    unknown topic: {topics: [{topic: unknown, topicId: $unknownId, partitions: [{}]}]}
    no topics: {topics: []}
    a partition twice: {topics: [{topic: topic, topicId: $topicId, partitions: [{partition: 1}, {partition: 1}]}]}
    new session:
      _since: 7
      _save: {session: /sessionId}
      sessionEpoch: 0
      _then:
        session at the end:
          sessionId: $session
          sessionEpoch: 1
          topics: [{topic: topic, topicId: $topicId, partitions: [{fetchOffset: 4}, {partition: 1}]}]
        wrong session epoch: {sessionId: $session, sessionEpoch: 9}
        forgotten partition:
          sessionId: $session
          sessionEpoch: 2
          topics: []
          forgottenTopicsData: [{topic: topic, topicId: $topicId, partitions: [0, 7]}]
        end of the session: {sessionId: $session}
        unknown session: {sessionId: $session, sessionEpoch: 3}

- api: ListOffsets
  defaults:
    replicaId: -1
    timeoutMs: 30000
    topics: [{name: topic, partitions: [{timestamp: $1}, {partitionIndex: 1, timestamp: $1}]}]
  cases:
    produce:
      _api: Produce
      acks: -1
      timeoutMs: 30000
      topicData: [{topicId: $topicId, partitionData: [{records: {timestamps: [1000, 3000, 2000]}}]}]
    timestamp $1: {_each: [-1, -2, -3, -4, -5, -6, -7, 0, 1500, 3001]}
    isolation $2: {_each: [[-1, 1], [-1, 7]], isolationLevel: $2}
    replica $2: {_each: [[-1, -2], [-1, 5]], replicaId: $2}
    epoch $1: {_each: [0, 5, -5], topics: [{name: topic, partitions: [{timestamp: -1, currentLeaderEpoch: $1}]}]}
    unknown with $1:
      _each: [-1, -5, -6]
      topics:
        - {name: topic, partitions: [{partitionIndex: 2, timestamp: $1}, {partitionIndex: -1, timestamp: $1}]}
        - {name: unknown, partitions: [{timestamp: $1}]}
        - {name: "", partitions: [{timestamp: $1}]}
    a partition twice: {topics: [{name: topic, partitions: [{timestamp: -1}, {timestamp: -2}]}]}
    no topics: {topics: []}
    no partitions: {topics: [{name: topic}]}

- api: OffsetForLeaderEpoch
  defaults: {replicaId: -1}
  cases:
    produce:
      _api: Produce
      acks: -1
      timeoutMs: 30000
      topicData: [{topicId: $topicId, partitionData: [{records: {}}]}]
    epoch $1, current $2:
      _each: [[0, 0], [0, -1], [1, -1], [-1, -1], [0, 5], [0, -5]]
      topics: [{topic: topic, partitions: [{leaderEpoch: $1, currentLeaderEpoch: $2}, {partition: 1, leaderEpoch: $1}]}]
    unknown: {topics: [{topic: topic, partitions: [{partition: 2}, {partition: -1}]}, {topic: x, partitions: [{}]}]}
    a partition twice: {topics: [{topic: topic, partitions: [{}, {}]}]}
    no topics: {}

- api: DeleteRecords
  defaults: {timeoutMs: 30000}
  cases:
    produce:
      _api: Produce
      acks: -1
      timeoutMs: 30000
      topicData: [{topicId: $topicId, partitionData: [{records: {timestamps: [1, 2, 3]}}]}]
    offset $1:
      _each: [1, 0, 4, -2, -1]
      topics: [{name: topic, partitions: [{offset: $1}, {partitionIndex: 1, offset: $1}]}]
      _then:
        the log after $1: {_api: Fetch, topics: [{topicId: $topicId, partitions: [{fetchOffset: 1}]}]}
    partition $2 of '$1':
      _each: [[topic, 2], [topic, -1], [unknown, 0], ["", 0], [__consumer_offsets, 0]]
      topics: [{name: $1, partitions: [{partitionIndex: $2}]}]
    a partition twice: {topics: [{name: topic, partitions: [{}, {}]}]}
    no topics: {}

- api: InitProducerId
  defaults: {transactionalId: null}
  cases:
    new producer: {}
    producer $1, epoch $2: {_each: [[5, 0], [5, -1], [-1, 0]], producerId: $1, producerEpoch: $2}
    negative timeout: {transactionTimeoutMs: -1}
    transactional id '$1': {_each: ["", a], transactionalId: $1, transactionTimeoutMs: 1000}

- api: DescribeProducers
  cases:
    produce:
      _api: Produce
      acks: -1
      timeoutMs: 30000
      topicData: [{topicId: $topicId, partitionData: [{records: {producer: 900, epoch: 1, sequence: 0}}]}]
    topic '$1': {_each: [topic, unknown, "", a/b], topics: [{name: $1, partitionIndexes: [0, 1, 2, -1]}]}
    a partition twice: {topics: [{name: topic, partitionIndexes: [0, 0]}]}
    no topics: {}

- api: DescribeLogDirs
  cases:
    produce:
      _api: Produce
      acks: -1
      timeoutMs: 30000
      topicData: [{topicId: $topicId, partitionData: [{records: {}}]}]
    topic '$1': {_each: [topic, unknown, ""], topics: [{topic: $1, partitions: [0, 0, 1, 2, -1]}]}
    all topics: {topics: null}
    no topics: {}
    no partitions: {topics: [{topic: topic}]}

- api: AlterReplicaLogDirs
  cases:
    the directory: {_api: DescribeLogDirs, _save: {directory: /results/0/logDir}}
    directory '$1': {_each: [/unknown, relative, ""], dirs: [{path: $1, topics: [{name: topic, partitions: [0]}]}]}
    topic '$1': {_each: [topic, unknown], dirs: [{path: $directory, topics: [{name: $1, partitions: [0, 2, -1]}]}]}
    no directories: {}
    cordon of '$1':
      _api: IncrementalAlterConfigs
      _each: [/unknown, "*,/unknown"]
      resources: [{resourceType: 4, resourceName: 1, configs: [{name: cordoned.log.dirs, value: $1}]}]
    cordon of $1:
      _api: IncrementalAlterConfigs
      _each: [[all, "*"], [the directory, $directory]]
      resources: [{resourceType: 4, resourceName: 1, configs: [{name: cordoned.log.dirs, value: $2}]}]
      _then:
        # Kafka's controller learns of a cordon with a later heartbeat.
        cordoned $1, a topic: &validation
          _api: CreateTopics
          _await: failure
          topics: [{name: other, numPartitions: 1, replicationFactor: 1}]
          validateOnly: true
        cordoned $1, a manual topic:
          _api: CreateTopics
          topics: [{name: other, numPartitions: -1, replicationFactor: -1, assignments: [{brokerIds: [1]}]}]
        cordoned $1, partitions:
          _api: CreatePartitions
          timeoutMs: 30000
          topics: [{name: topic, count: 3, assignments: null}]
        cordoned $1, manual partitions:
          _api: CreatePartitions
          timeoutMs: 30000
          topics: [{name: topic, count: 3, assignments: [{brokerIds: [1]}]}]
        cordoned $1, an unchanged assignment:
          _api: AlterPartitionReassignments
          topics: [{name: topic, partitions: [{replicas: [1]}]}]
        cordoned $1, a cancellation:
          _api: AlterPartitionReassignments
          topics: [{name: topic, partitions: [{replicas: null}]}]
        cordoned $1, described: {_api: DescribeLogDirs}
        cordoned $1, a new replica: {dirs: [{path: $directory, topics: [{name: unknown, partitions: [0]}]}]}
        cordoned $1, an unchanged directory: {dirs: [{path: $directory, topics: [{name: topic, partitions: [0]}]}]}
        uncordon of $1:
          _api: IncrementalAlterConfigs
          resources: [{resourceType: 4, resourceName: 1, configs: [{name: cordoned.log.dirs, configOperation: 1}]}]
        uncordoned $1, a topic: {<<: *validation, _await: true}
        uncordoned $1, described: {_api: DescribeLogDirs}
