# Delivery states: 0 available, 2 acknowledged, 4 archived.
- api: InitializeShareGroupState
  defaults: {groupId: $group}
  cases:
    $1:
      _each:
        - [new, {stateEpoch: 2, startOffset: 5}]
        - [the same epoch, {stateEpoch: 2, startOffset: 6}]
        - [a higher epoch, {stateEpoch: 3, startOffset: -1}]
        - [a lower epoch, {stateEpoch: 1}]
        - [a negative epoch, {stateEpoch: -1}]
      topics: [{topicId: $topicId, partitions: [$2]}]
      _then:
        after $1: &summary
          _api: ReadShareGroupStateSummary
          groupId: $group
          topics: &partition [{topicId: $topicId, partitions: [{}]}]
    topics with $1: &invalid
      _each:
        - [unknown partitions, [{topicId: $topicId, partitions: [{partition: 2}, {partition: -1}]}]]
        - [an unknown id, [{topicId: $unknownId, partitions: [{}]}]]
        - [no partitions, [{topicId: $topicId}]]
        - [no entries, []]
      topics: $2
    empty group id: &unnamed {groupId: "", topics: *partition}

- api: ReadShareGroupState
  defaults: {groupId: $group}
  cases:
    without a state: {topics: *partition}
    initialize: &initialize
      _api: InitializeShareGroupState
      groupId: $group
      topics: [{topicId: $topicId, partitions: [{stateEpoch: 2, startOffset: 5}]}]
    leader epoch $1: {_each: [3, 2, 4, -1], topics: [{topicId: $topicId, partitions: [{leaderEpoch: $1}]}]}
    topics with $1: *invalid
    empty group id: *unnamed

- api: WriteShareGroupState
  defaults: {groupId: $group}
  cases:
    without a state: {topics: *partition}
    initialize: *initialize
    $1:
      _each:
        - [batches, 5, [{firstOffset: 5, lastOffset: 9, deliveryCount: 1}, {firstOffset: 12, lastOffset: 14, deliveryState: 2, deliveryCount: 1}]]
        - [a higher state, 5, [{firstOffset: 6, lastOffset: 7, deliveryState: 4, deliveryCount: 1}]]
        - [a higher count, 5, [{firstOffset: 7, lastOffset: 12, deliveryCount: 2}]]
        - [a lower count, 5, [{firstOffset: 8, lastOffset: 8, deliveryState: 2, deliveryCount: 1}]]
        - [a higher start offset, 8, []]
        - [a lower start offset, 6, []]
        - [no start offset, -1, []]
      topics:
        - topicId: $topicId
          partitions: [{stateEpoch: 2, leaderEpoch: 3, startOffset: $2, deliveryCompleteCount: 3, stateBatches: $3}]
      _then:
        after $1:
          _api: ReadShareGroupState
          groupId: $group
          topics: [{topicId: $topicId, partitions: [{leaderEpoch: 3}]}]
    the summary: *summary
    epochs $1 and $2:
      _each: [[1, 3], [2, 2], [-1, 3], [2, -1], [3, 4]]
      topics: [{topicId: $topicId, partitions: [{stateEpoch: $1, leaderEpoch: $2, startOffset: 8}]}]
    an invalid batch, $1:
      _each: [[reversed, {firstOffset: 21, lastOffset: 20}], [unknown state, {firstOffset: 20, lastOffset: 20, deliveryState: 9}]]
      topics: [{topicId: $topicId, partitions: [{stateEpoch: 3, leaderEpoch: 4, startOffset: 8, stateBatches: [$2]}]}]
    topics with $1: *invalid
    empty group id: *unnamed

- api: DeleteShareGroupState
  defaults: {groupId: $group, topics: *partition}
  cases:
    initialize: *initialize
    existing: {}
    the summary: *summary
    again: {}
    a lower epoch afterwards: {_api: InitializeShareGroupState, groupId: $group, topics: *partition}
    topics with $1: *invalid
    empty group id: *unnamed

- api: ReadShareGroupStateSummary
  defaults: {groupId: $group}
  cases:
    initialize: *initialize
    with and without a state: {topics: [{topicId: $topicId, partitions: [{}, {partition: 1}]}]}
    topics with $1: *invalid
    empty group id: *unnamed
