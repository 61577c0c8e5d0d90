- api: ApiVersions
  defaults: {clientSoftwareName: compare, clientSoftwareVersion: v1}
  cases:
    valid: {}
    software '$1': {_since: 3, _each: ["", a b, -a], clientSoftwareName: $1}
    the cluster: {_api: DescribeCluster, _save: {cluster: /clusterId}}
    $1:
      _since: 5
      _each:
        - [this node, $cluster, 1]
        - [another node, $cluster, 2]
        - [another cluster, other, 1]
        - [only a cluster, $cluster, -1]
        - [only a node, null, 1]
      clusterId: $2
      nodeId: $3

- api: DescribeCluster
  cases:
    endpoint type $1: {_each: [1, 2, 0, -1], endpointType: $1}
    everything: {includeClusterAuthorizedOperations: true, includeFencedBrokers: true}

- api: UpdateFeatures
  cases:
    # Kafka changes its voters only with kraft.version 1.
    $1 to $2:
      _each:
        - [kraft.version, 1]
        - [group.version, 1]
        - [group.version, 0]
        - [group.version, 9]
        - [group.version, -1]
        - [share.version, 2]
        - [share.version, 1]
        - [share.version, 3]
        - [streams.version, 1]
        - [streams.version, 2]
        - [x, 1]
      featureUpdates: [{feature: $1, maxVersionLevel: $2}]
    type $1 to $2:
      _since: 1
      _each: [[2, 0], [0, 1], [7, 1]]
      validateOnly: true
      featureUpdates: [{feature: group.version, upgradeType: $1, maxVersionLevel: $2}]
    a feature twice:
      featureUpdates: [{feature: group.version, maxVersionLevel: 1}, {feature: group.version, maxVersionLevel: 1}]
    no features: {}

- api: DescribeQuorum
  cases:
    partition $2 of $1:
      _each: [[__cluster_metadata, 0], [__cluster_metadata, -1], [topic, 0]]
      topics: [{topicName: $1, partitions: [{partitionIndex: $2}]}]
    a partition twice: {topics: [{topicName: __cluster_metadata, partitions: [{}, {}]}]}
    no topics: {}

- api: AddRaftVoter
  defaults:
    clusterId: null
    timeoutMs: 5000
    voterId: 1
    voterDirectoryId: $unknownId
    listeners: [{name: CONTROLLER, host: localhost, port: 1}]
  cases:
    a voter: {}
    early response: {ackWhenCommitted: false}
    another cluster: {clusterId: other}
    no listeners: {voterId: 2, listeners: []}
    negative id: {voterId: -1}

- api: RemoveRaftVoter
  defaults: {clusterId: null, voterDirectoryId: $unknownId}
  cases:
    voter $1: {_each: [7, 1, -1], voterId: $1}
    another cluster: {clusterId: other}

- api: UnregisterBroker
  cases:
    broker $1: {_each: [7, -1], brokerId: $1}

- api: UnregisterController
  cases:
    controller $1: {_each: [1, 7, -1], controllerId: $1}

- api: DescribeAcls
  cases:
    any: {resourceTypeFilter: 1, resourceNameFilter: null, patternTypeFilter: 1, operation: 1, permissionType: 1}
    unknown types: {}

- api: CreateAcls
  cases:
    one: {creations: [{resourceType: 2, resourceName: topic, principal: "User:a", operation: 3, permissionType: 3}]}
    unknown types: {creations: [{}]}
    none: {}

- api: DeleteAcls
  cases:
    any: {filters: [{resourceTypeFilter: 1, patternTypeFilter: 1, operation: 1, permissionType: 1}]}
    unknown types: {filters: [{}]}
    none: {}

- api: GetTelemetrySubscriptions
  cases:
    new client: {}
    client with an id: {clientInstanceId: $unknownId}

- api: PushTelemetry
  cases:
    no client id: {}
    unknown subscription: {clientInstanceId: $topicId, subscriptionId: 1, metrics: x}
