# The first scenario that leaves transactions open, so that it lists only its own.
- api: ListTransactions
  cases:
    init: &init
      _api: InitProducerId
      _save: {producer: /producerId, epoch: /producerEpoch}
      transactionalId: $transaction
      transactionTimeoutMs: 900000
    add: &add
      _api: AddPartitionsToTxn
      transactions:
        - &transaction
          transactionalId: $transaction
          producerId: $producer
          producerEpoch: $epoch
          topics: [{name: topic, partitions: [0]}]
    all: {}
    states $1:
      _each: [[[Ongoing]], [[Empty, Dead, PrepareEpochFence]], [[ongoing, ongoing]], [[Ongoing, ""]]]
      stateFilters: $1
    the producer: {producerIdFilters: [$producer, -1]}
    unknown producer: {producerIdFilters: [999999]}
    duration $1: {_since: 1, _each: [-5, 600000, 9000000000000], durationFilter: $1}
    pattern '$1': {_since: 2, _each: ["", List, "List.*", "(?i)l[a-z]+[12]-id", "("], transactionalIdPattern: $1}

- api: DescribeTransactions
  defaults: {transactionalIds: [$transaction]}
  cases:
    unknown: {}
    init: *init
    empty: {}
    add: *add
    add offsets: &addOffsets
      _api: AddOffsetsToTxn
      transactionalId: $transaction
      producerId: $producer
      producerEpoch: $epoch
      groupId: $group
    ongoing: {}
    commit: &commit
      _api: EndTxn
      _save: {epoch: /producerEpoch}
      transactionalId: $transaction
      producerId: $producer
      producerEpoch: $epoch
      committed: true
    committed: {}
    abort: &abort {<<: *commit, committed: false}
    aborted: {}
    init again: *init
    empty again: {}
    empty id: {transactionalIds: [""]}
    an id twice: {transactionalIds: [$transaction, $transaction]}
    no ids: {transactionalIds: []}

- api: InitProducerId
  defaults: {transactionalId: $transaction, transactionTimeoutMs: 900000}
  cases:
    timeout $1: {_each: [0, -1, 900001], transactionTimeoutMs: $1}
    first producer: {_save: {producer: /producerId}}
    second producer: {}
    $1:
      _since: 3
      _each:
        - [own epoch, $producer, 1]
        - [duplicate, $producer, 1]
        - [old epoch, $producer, 0]
        - [future epoch, $producer, 9]
        - [negative epoch, $producer, -2]
        - [no epoch, $producer, -1]
        - [another producer, 999999, 2]
      producerId: $2
      producerEpoch: $3
    a producer of an unknown id: {transactionalId: $group, producerId: 999999, producerEpoch: 3}
    second id: {<<: *init, transactionalId: $group}
    add to the second id: {<<: *add, transactions: [{<<: *transaction, transactionalId: $group}]}
    in a transaction: {transactionalId: $group}
    the fenced producer: {<<: *commit, transactionalId: $group}
    the log: &log
      _api: Fetch
      isolationLevel: 1
      topics:
        - topicId: $topicId
          partitions: [{partitionMaxBytes: 10000}, {partition: 1, partitionMaxBytes: 10000}]
    init: *init
    add: *add
    wrong epoch in a transaction: {_since: 3, producerId: $producer, producerEpoch: 0}

- api: AddPartitionsToTxn
  defaults:
    v3AndBelowTransactionalId: $2
    v3AndBelowProducerId: $3
    v3AndBelowProducerEpoch: $4
    v3AndBelowTopics: $5
    transactions: [{transactionalId: $2, producerId: $3, producerEpoch: $4, topics: $5}]
  cases:
    first producer: *init
    second producer: *init
    $1:
      _each: &additions
        - [empty id, "", $producer, 1, &first [{name: topic, partitions: [0]}]]
        - [unknown id, unknown, $producer, 1, *first]
        - [another producer, $transaction, 999999, 1, *first]
        - [old epoch, $transaction, $producer, 0, *first]
        - [future epoch, $transaction, $producer, 2, *first]
        - [unknown partitions, $transaction, $producer, 1, [{name: topic, partitions: [0, 2, -1]}]]
        - [unknown topic, $transaction, $producer, 1, [{name: topic, partitions: [0]}, {name: "", partitions: [0]}]]
        - [no topics, $transaction, $producer, 1, []]
        - [valid, $transaction, $producer, 1, *first]
        - [duplicate, $transaction, $producer, 1, *first]
        - [a partition twice, $transaction, $producer, 1, [{name: topic, partitions: [0, 0]}]]
        - [no partitions, $transaction, $producer, 1, [{name: topic}]]
        - [internal topic, $transaction, $producer, 1, [{name: __consumer_offsets, partitions: [0]}]]
      _then:
        state after $1: &state {_api: DescribeTransactions, transactionalIds: [$transaction]}
    verify $1:
      _since: 4
      _each: *additions
      transactions: [{transactionalId: $2, producerId: $3, producerEpoch: $4, topics: $5, verifyOnly: true}]
    two transactions:
      _since: 4
      transactions:
        - {<<: *transaction, verifyOnly: true, topics: [{name: topic, partitions: [0, 1]}]}
        - {<<: *transaction, transactionalId: unknown}
    delete the topic: {_api: DeleteTopics, topics: [{name: topic}], timeoutMs: 30000}
    with a $1: {_each: [[deleted topic, $transaction, $producer, 1, *first]]}
    commit: *commit
    verify without a transaction:
      _since: 4
      transactions: [{<<: *transaction, verifyOnly: true, topics: &barrier [{name: barrier, partitions: [0]}]}]
    delayed $1: {_each: [[duplicate, $transaction, $producer, 1, *barrier]]}
    state: *state

- api: AddOffsetsToTxn
  defaults: {transactionalId: $transaction, producerId: $producer, producerEpoch: 1, groupId: $group}
  cases:
    first producer: *init
    second producer: *init
    $1: &wrongProducers
      _each:
        - [empty id, "", $producer, 1]
        - [unknown id, unknown, $producer, 1]
        - [another producer, $transaction, 999999, 1]
        - [old epoch, $transaction, $producer, 0]
        - [future epoch, $transaction, $producer, 5]
      transactionalId: $2
      producerId: $3
      producerEpoch: $4
    unchanged state: *state
    valid: {}
    duplicate: {}
    empty group id: {groupId: ""}
    state: *state
    commit: *commit
    delayed duplicate: {}

- api: EndTxn
  defaults: {transactionalId: $transaction, producerId: $producer, producerEpoch: $epoch}
  cases:
    first producer: *init
    second producer: *init
    without a transaction, $1: *wrongProducers
    commit of nothing: {committed: true}
    add: *add
    $1: *wrongProducers
    unchanged state: *state
    before $1:
      <<: *add
      _each: [[commit, true, false], [abort, false, true]]
      _then:
        $1: {committed: $2}
        duplicate $1: {committed: $2}
        opposite of $1: {committed: $3}
        state after $1: &current {<<: *state, _save: {epoch: /transactionStates/0/producerEpoch}}
        commit of nothing after $1: {committed: true}
        abort of nothing after $1: {}
        last state after $1: *current
    next transaction: *add
    delayed duplicate: {_since: 5, producerEpoch: 4}
    state: *state
    the log: *log
    short timeout: {<<: *init, transactionalId: $group, transactionTimeoutMs: 1}
    a transaction that never ends:
      <<: *add
      transactions: [{<<: *transaction, transactionalId: $group, topics: [{name: topic, partitions: [1]}]}]
    its abort marker:
      _api: Fetch
      _await: true
      topics: [{topicId: $topicId, partitions: [{partition: 1, fetchOffset: 1}]}]
    after the timeout, committed $1: {_each: [true, false], transactionalId: $group, committed: $1}

- api: TxnOffsetCommit
  defaults:
    transactionalId: $transaction
    producerId: $producer
    producerEpoch: $epoch
    groupId: $group
    topics:
      - name: topic
        topicId: $topicId
        partitions: [{committedOffset: 5, committedLeaderEpoch: 0, committedMetadata: text}]
  cases:
    first producer: *init
    second producer: *init
    $1: *wrongProducers
    not added: {}
    add offsets: *addOffsets
    valid: {}
    duplicate: {}
    pending, stable $1: &offsets
      _api: OffsetFetch
      _each: [true, false]
      requireStable: $1
      groups: [{groupId: $group, topics: [{topicId: $topicId, partitionIndexes: [0, 1]}]}]
    all pending offsets: {_api: OffsetFetch, requireStable: true, groups: [{groupId: $group, topics: null}]}
    old epoch in a transaction: {producerEpoch: 0}
    partitions:
      topics:
        - name: topic
          topicId: $topicId
          partitions: [{partitionIndex: 1, committedMetadata: more than twenty characters}, {partitionIndex: 2}]
        - {name: unknown, topicId: $unknownId, partitions: [{}]}
    no topics: {topics: []}
    a member of an unknown group: {_since: 3, groupId: unknown, memberId: unknown, generationIdOrMemberEpoch: 1}
    a member of a group that has only offsets: {_since: 3, memberId: unknown, generationIdOrMemberEpoch: 1}
    commit: *commit
    delayed duplicate: {producerEpoch: 1}
    committed, stable $1: *offsets
    join:
      _api: JoinGroup
      _save: {member: /memberId}
      groupId: $group
      groupInstanceId: instance
      sessionTimeoutMs: 600000
      rebalanceTimeoutMs: 600000
      protocolType: test
      protocols: [{name: range}]
    next transaction: *addOffsets
    from $1:
      _each:
        - [the member, $member, instance, 1]
        - [no member, "", null, -1]
        - [another generation, $member, instance, 7]
        - [an unknown member, unknown, null, 1]
        - [a fenced instance, unknown, instance, 1]
      memberId: $2
      groupInstanceId: $3
      generationIdOrMemberEpoch: $4
      topics: [{name: topic, topicId: $topicId, partitions: [{committedOffset: 9}, {partitionIndex: 1}]}]
    subscribe:
      _api: ConsumerGroupHeartbeat
      groupId: $transaction
      memberId: consumer
      rebalanceTimeoutMs: 600000
      subscribedTopicNames: [topic]
      topicPartitions: []
    from member $1 of a consumer group:
      _each: [consumer, unknown]
      groupId: $transaction
      memberId: $1
      generationIdOrMemberEpoch: 7
    abort: *abort
    aborted, stable $1: *offsets

- api: WriteTxnMarkers
  cases:
    # A marker is decades younger than the records, and a fetch ends with its segment.
    one segment: &oneSegment
      _api: IncrementalAlterConfigs
      resources: [{resourceType: 2, resourceName: topic, configs: [{name: segment.ms, value: 9000000000000}]}]
    first producer: *init
    second producer: *init
    produce: &produce
      _api: Produce
      transactionalId: $transaction
      acks: -1
      timeoutMs: 30000
      topicData:
        - topicId: $topicId
          partitionData: [{records: &records {transactional: true, producer: $producer, epoch: $epoch, sequence: 0}}]
    $1:
      _each:
        - [old epoch, 0, 5, 0]
        - [the epoch of the transaction, 1, 5, 2]
        - [next epoch, 2, 5, 2]
        - [old coordinator, 3, 4, 2]
        - [same epoch without a transaction, 2, 6, 0]
      markers:
        - producerId: $producer
          producerEpoch: $2
          coordinatorEpoch: $3
          transactionVersion: $4
          topics: &marked [{name: topic, partitionIndexes: [0]}]
      _then:
        producers after $1: &producers {_api: DescribeProducers, topics: *marked}
    two producers:
      markers:
        - {producerId: 999998, transactionResult: true, topics: [{name: topic, partitionIndexes: [1]}]}
        - {producerId: 999999, topics: [{name: topic, partitionIndexes: [1]}]}
    the log: *log
    duplicate:
      markers: [{producerId: $producer, producerEpoch: 2, coordinatorEpoch: 6, transactionVersion: 2, topics: *marked}]
    the log after the duplicate: *log
    topic '$1':
      _each: [topic, unknown, __consumer_offsets]
      markers: [{producerId: 999999, topics: [{name: $1, partitionIndexes: [0, 2, -1]}]}]
    no markers: {}

- api: Produce
  defaults:
    transactionalId: $transaction
    acks: -1
    timeoutMs: 30000
    topicData: [{name: topic, topicId: $topicId, partitionData: [{records: $2}]}]
  cases:
    one segment: *oneSegment
    first producer: *init
    second producer: *init
    transactional id '$1': {_each: [["", *records], [unknown, *records]], transactionalId: $1}
    before a transaction, $1:
      _each:
        - [another producer, {<<: *records, producer: 999999}]
        - [old epoch, {<<: *records, epoch: 0}]
        - [future epoch, {<<: *records, epoch: 5}]
    unchanged state: *state
    a first batch $1: {_since: 12, _each: [[with a gap, {<<: *records, sequence: 3}]]}
    a partition that is $1: {_until: 11, _each: [[not added, *records]], _then: {add: *add}}
    in a transaction, $1:
      _each:
        - [first batch, *records]
        - [repeated sequence, *records]
        - [second batch, {<<: *records, sequence: 1}]
        - [gap, {<<: *records, sequence: 5}]
        - [no sequence, {<<: *records, patch: [53, ffffffff]}]
        - [old epoch, {<<: *records, epoch: 0, sequence: 2}]
        - [not transactional, {<<: *records, transactional: false, sequence: 2}]
        - [future epoch, {<<: *records, epoch: 5}]
        - [control, {<<: *records, sequence: 2, patch: [22, "30"]}]
    two producers:
      topicData:
        - name: topic
          topicId: $topicId
          partitionData: [{records: {<<: *records, sequence: 2}}, {index: 1, records: {<<: *records, producer: 999999}}]
    state: *state
    producers: *producers
    abort: *abort
    after a transaction, $1:
      _each: [[delayed duplicate, {<<: *records, epoch: 1}], [delayed batch, {<<: *records, epoch: 1, sequence: 2}]]
    the log: *log

- api: Fetch
  cases:
    one segment: *oneSegment
    # Offset 0 is aborted, 2 is committed, and 4 is in an open transaction.
    init: *init
    first: *produce
    abort: *abort
    second: *produce
    commit: *commit
    third: *produce
    isolation $1 from $2, $3 bytes:
      _each: [[0, 0, 999], [1, 0, 999], [1, 0, 1], [1, 1, 999], [1, 2, 999], [1, 4, 999], [1, 5, 999], [1, 6, 999]]
      isolationLevel: $1
      topics: [{topic: topic, topicId: $topicId, partitions: [{fetchOffset: $2, partitionMaxBytes: $3}]}]

- api: ListOffsets
  cases:
    init: *init
    produce: *produce
    open, timestamp $1, isolation $2: &listed
      _each: [[-1, 0], [-1, 1], [-2, 1], [0, 0], [0, 1]]
      replicaId: -1
      timeoutMs: 30000
      isolationLevel: $2
      topics: [{name: topic, partitions: [{timestamp: $1}]}]
    open, largest timestamp, isolation $2: {<<: *listed, _since: 7, _each: [[-3, 0], [-3, 1]]}
    abort: *abort
    aborted, timestamp $1, isolation $2: *listed
