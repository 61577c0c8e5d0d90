- api: ApiVersions
  needs: []
  cases:
    valid: {clientSoftwareName: compare, clientSoftwareVersion: v1}

# A broker checks Describe only for the authorized operations. A controller needs Alter.
- api: DescribeCluster
  needs: [Describe Cluster, Alter Cluster]
  cases:
    endpoint type $1: {_each: [1, 2], endpointType: $1, includeClusterAuthorizedOperations: true}

- api: UpdateFeatures
  needs: [Alter Cluster]
  cases:
    # Kafka changes its voters only with kraft.version 1.
    feature $1: {_each: [kraft.version, unknown], featureUpdates: [{feature: $1, maxVersionLevel: 1}]}

- api: DescribeQuorum
  needs: [Describe Cluster]
  cases:
    topic $1: {_each: [__cluster_metadata, unknown], topics: [{topicName: $1, partitions: [{}]}]}

- api: AddRaftVoter
  needs: [Alter Cluster]
  cases:
    a voter:
      clusterId: null
      timeoutMs: 5000
      voterId: 1
      voterDirectoryId: $unknownId
      listeners: [{name: CONTROLLER, host: localhost, port: 1}]

- api: RemoveRaftVoter
  needs: [Alter Cluster]
  cases:
    voter $1: {_each: [1, 7], clusterId: null, voterId: $1, voterDirectoryId: $unknownId}

- api: UnregisterBroker
  needs: [Alter Cluster]
  cases:
    unknown: {brokerId: 7}
    existing: {_as: denied, brokerId: 1}

- api: UnregisterController
  needs: [Alter Cluster]
  cases:
    controller $1: {_each: [1, 7], controllerId: $1}

- api: GetTelemetrySubscriptions
  needs: []
  cases:
    new client: {}

- api: PushTelemetry
  needs: []
  cases:
    no client id: {}
