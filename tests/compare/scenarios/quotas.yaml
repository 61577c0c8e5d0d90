# No quota here applies to the requests of the test.
- api: DescribeClientQuotas
  cases:
    alter:
      _api: AlterClientQuotas
      entries:
        - {entity: [&user {entityType: user, entityName: a}], ops: [&rate {key: producer_byte_rate, value: 1000}]}
        - {entity: [&client {entityType: client-id, entityName: b}], ops: [*rate, {key: request_percentage, value: 0.5}]}
        - {entity: [*user, *client], ops: [*rate]}
        - {entity: [{entityType: user, entityName: null}, *client], ops: [*rate]}
        - {entity: [&ip {entityType: ip, entityName: 192.0.2.1}], ops: [{key: connection_creation_rate, value: 5}]}
    strict $1: {_each: [false, true], strict: $1}
    $1 matches $2 '$3', strict $4:
      _each:
        - [user, 0, a, false]
        - [user, 0, a, true]
        - [user, 0, unknown, false]
        - [user, 0, null, false]
        - [user, 1, null, false]
        - [user, 1, a, false]
        - [user, 2, null, false]
        - [user, 2, null, true]
        - [user, 2, a, false]
        - [user, 7, a, false]
        - [client-id, 0, b, false]
        - [ip, 2, null, true]
        - [unknown, 0, a, false]
        - ["", 0, a, false]
      components: [{entityType: $1, matchType: $2, match: $3}]
      strict: $4
    user and $1: {_each: [client-id, user, ip], components: [{entityType: user, match: a}, {entityType: $1, match: b}]}

- api: AlterClientQuotas
  cases:
    $1=$2:
      _each:
        - [consumer_byte_rate, 5]
        - [consumer_byte_rate, 0]
        - [consumer_byte_rate, -1]
        - [consumer_byte_rate, 1.5]
        - [consumer_byte_rate, 1.0e+30]
        - [controller_mutation_rate, 1.5]
        - [connection_creation_rate, 5]
        - [unknown, 5]
      entries: [{entity: [*user], ops: [{key: $1, value: $2}]}]
    address with $1=$2:
      _each: [[connection_creation_rate, 7], [connection_creation_rate, 1.0e+10], [producer_byte_rate, 5]]
      entries: [{entity: [*ip], ops: [{key: $1, value: $2}]}]
    remove $1:
      _each: [producer_byte_rate, consumer_byte_rate, unknown]
      entries: [{entity: [*user, *client], ops: [{key: $1, remove: true}]}]
    validation: {validateOnly: true, entries: [{entity: [*user], ops: [{key: request_percentage, value: 9}]}]}
    the quotas: {_api: DescribeClientQuotas}
    entity, $1:
      _each:
        - [empty, []]
        - [empty name, [{entityType: user, entityName: ""}]]
        - [unknown type, [{entityType: unknown, entityName: a}]]
        - [user and address, [*user, *ip]]
        - [a type twice, [*user, *user]]
      validateOnly: true
      entries: [{entity: $2, ops: [*rate]}]
    a key twice: {entries: [{entity: [*user], ops: [*rate, *rate]}]}
    an entity twice: {entries: [{entity: [*user], ops: [*rate]}, {entity: [*user], ops: [*rate]}]}
    no keys: {entries: [{entity: [*user]}]}
    no entries: {}
