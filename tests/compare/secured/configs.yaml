- api: ListConfigResources
  needs: [DescribeConfigs Cluster]
  cases:
    topics: {resourceTypes: [2]}

- api: DescribeConfigs
  needs: [DescribeConfigs Topic, DescribeConfigs Cluster, DescribeConfigs Group]
  cases:
    type $1 '$2':
      _each:
        - [2, topic, segment.ms]
        - [2, unknown, segment.ms]
        - [4, 1, node.id]
        - [8, 1, unknown]
        - [16, metrics, interval.ms]
        - [32, topic-readers, consumer.session.timeout.ms]
      resources: [{resourceType: $1, resourceName: $2, configurationKeys: [$3]}]
    secrets:
      _as: allowed
      resources:
        - resourceType: 4
          resourceName: 1
          configurationKeys: [delegation.token.secret.key, listener.name.client.plain.sasl.jaas.config]

- api: AlterConfigs
  needs: [AlterConfigs Topic, AlterConfigs Cluster, AlterConfigs Group]
  cases: &alter
    topic '$1':
      _each: [topic, unknown]
      resources: [{resourceType: 2, resourceName: $1, configs: [{name: segment.ms, value: 5000}]}]
    without the permission:
      _as: denied
      resources: [{resourceType: 2, resourceName: topic, configs: [{name: segment.ms, value: 6000}]}]
    the value:
      _api: DescribeConfigs
      resources: [{resourceType: 2, resourceName: topic, configurationKeys: [segment.ms]}]
    type $1 '$2':
      _each:
        - [4, 1, log.retention.ms, 600000]
        - [16, metrics, interval.ms, 60000]
        - [32, topic-readers, consumer.session.timeout.ms, 50000]
      validateOnly: true
      resources: [{resourceType: $1, resourceName: $2, configs: [{name: $3, value: $4}]}]

- api: IncrementalAlterConfigs
  needs: [AlterConfigs Topic, AlterConfigs Cluster, AlterConfigs Group]
  cases:
    <<: *alter
    loggers: {resources: [{resourceType: 8, resourceName: 1}]}

- api: DescribeClientQuotas
  needs: [DescribeConfigs Cluster]
  cases:
    alter:
      _api: AlterClientQuotas
      entries: &quota [{entity: [{entityType: user, entityName: alice}], ops: [{key: producer_byte_rate, value: 5}]}]
    user $1: {_each: [alice, unknown], components: [{entityType: user, match: $1}]}

- api: AlterClientQuotas
  needs: [AlterConfigs Cluster]
  cases:
    valid: {entries: *quota}
    invalid: {entries: [{entity: [{entityType: unknown}]}]}
