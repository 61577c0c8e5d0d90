# The first scenario with transactional ids, so that it lists only its own.
- api: ListTransactions
  needs: [Describe TransactionalId]
  cases:
    init: &init
      _api: InitProducerId
      _save: {producer: /producerId}
      transactionalId: $transaction
      transactionTimeoutMs: 900000
    init another id: {<<: *init, transactionalId: other}
    all: {}

- api: DescribeTransactions
  needs: [Describe TransactionalId, Describe Topic]
  cases:
    init: *init
    add: &add
      _api: AddPartitionsToTxn
      transactions:
        - transactionalId: $transaction
          producerId: $producer
          topics: [{name: topic, partitions: [0]}, {name: __consumer_offsets, partitions: [0]}]
    ids: {transactionalIds: [$transaction, unknown, other]}

- api: FindCoordinator
  needs: [Describe TransactionalId, Describe Group]
  cases:
    # Version 0 has only keys of groups.
    transactional ids: {keyType: 1, key: $transaction, coordinatorKeys: [$transaction, other]}

- api: InitProducerId
  needs: [Write TransactionalId]
  cases:
    timeout $1: {_each: [0, 900000], transactionalId: $transaction, transactionTimeoutMs: $1}

- api: AddPartitionsToTxn
  needs: [Write TransactionalId, Write Topic, ClusterAction Cluster]
  cases:
    init: *init
    topic '$1':
      _each: [barrier, unknown, __consumer_offsets]
      v3AndBelowTransactionalId: $transaction
      v3AndBelowProducerId: $producer
      v3AndBelowTopics: &topics [{name: topic, partitions: [0]}, {name: $1, partitions: [0]}]
      transactions: [{transactionalId: $transaction, producerId: $producer, topics: *topics}]
    valid:
      _until: 3
      v3AndBelowTransactionalId: $transaction
      v3AndBelowProducerId: $producer
      v3AndBelowTopics: [{name: topic, partitions: [1]}]
    state: &state {_api: DescribeTransactions, transactionalIds: [$transaction]}

- api: AddOffsetsToTxn
  needs: [Write TransactionalId, Read Group]
  cases:
    init: *init
    group: {transactionalId: $transaction, producerId: $producer, groupId: $group}
    state: *state

- api: EndTxn
  needs: [Write TransactionalId]
  cases:
    init: *init
    add: *add
    abort: {_as: denied, transactionalId: $transaction, producerId: $producer}
    commit: {transactionalId: $transaction, producerId: $producer, committed: true}
    state: *state

- api: TxnOffsetCommit
  needs: [Write TransactionalId, Read Group, Read Topic]
  cases:
    init: *init
    add: *add
    another topic: {_api: Metadata, _save: {barrierId: /topics/0/topicId}, topics: [{name: barrier}]}
    topics:
      transactionalId: $transaction
      producerId: $producer
      groupId: $group
      topics:
        - {name: topic, topicId: $topicId, partitions: [{committedOffset: 5}]}
        - {name: barrier, topicId: $barrierId, partitions: [{}]}
        - {name: unknown, topicId: $unknownId, partitions: [{}]}
    commit: {_api: EndTxn, transactionalId: $transaction, producerId: $producer, committed: true}
    offsets: {_api: OffsetFetch, groups: [{groupId: $group, topics: null}]}

- api: WriteTxnMarkers
  needs: [ClusterAction Cluster, Alter Cluster]
  cases:
    topics:
      markers:
        - {producerId: 999999, topics: [{name: topic, partitionIndexes: [0]}, {name: unknown, partitionIndexes: [0]}]}
    the log: &log {_api: Fetch, topics: [{topicId: $topicId, partitions: [{partitionMaxBytes: 10000}]}]}

- api: Produce
  needs: [Write TransactionalId, Write Topic]
  defaults:
    acks: -1
    timeoutMs: 30000
    topicData:
      - name: topic
        topicId: $topicId
        partitionData: [{records: {transactional: true, producer: $producer, epoch: 0, sequence: 0}}]
  cases:
    init another id: {<<: *init, transactionalId: $group}
    init: *init
    add: *add
    the producer of another id: {_as: allowed, transactionalId: $group}
    in a transaction: {transactionalId: $transaction}
    the log: *log
