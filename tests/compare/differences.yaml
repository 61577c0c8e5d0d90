# The differences from Kafka that the test tolerates; see README.md.

- section: ApiVersions, UpdateFeatures
  quote: A controller advertises only
  request: "ApiVersions on a controller: *"
  field: "/apiKeys/*"
  kafka: present
  quorate: absent

- section: DescribeConfigs
  quote: because only the file of a node sets them
  request: "IncrementalAlterConfigs: ssl.keystore.location=*"
  field: "*/readOnly"
  kafka: "false"
  quorate: "true"

- section: CreateTopics, CreatePartitions
  quote: accept only their default
  request: ["CreateTopics: preallocate=*", "CreateTopics: max.decompressed.*"]
  field: "*/errorCode"
  kafka: NONE
  quorate: INVALID_CONFIG

- section: ApiVersions, UpdateFeatures
  quote: A feature is never lowered
  request: "UpdateFeatures: type 2 to 0"
  field: /errorCode
  kafka: NONE
  quorate: INVALID_UPDATE_VERSION

- section: ApiVersions, UpdateFeatures
  quote: [selects the rules for metadata, the ELR is always enabled]
  request: "ApiVersions*"
  field: ["*/metadata.version/*", "*/quorate.*.version", "*/eligible.leader.replicas.version"]
  kafka: "*"
  quorate: "*"

- section: DescribeQuorum, DescribeLogDirs
  quote: The metadata log has other entries
  request: "DescribeQuorum*"
  field: ["*/highWatermark", "*/logEndOffset"]
  kafka: "*"
  quorate: "*"

- section: UnregisterBroker, UnregisterController
  quote: Controllers have no registrations
  request: "UnregisterController*"
  field: /errorCode
  kafka: CONTROLLER_ID_NOT_REGISTERED
  quorate: NONE

- section: DescribeConfigs
  quote: flush.messages
  request: "*"
  field: "*/configs/flush.messages/*"
  kafka: "*"
  quorate: "*"

- section: DescribeConfigs
  quote: Among the synonyms
  request: ["DescribeConfigs: *", "IncrementalAlterConfigs: *"]
  field: "*/synonyms"
  kafka: "*"
  quorate: "*"

- section: DescribeConfigs
  quote: Quorate's own keys
  request: "DescribeConfigs: all keys of a broker"
  field: ["*/quorate.*", "*/consensus*"]
  kafka: absent
  quorate: present

- section: DescribeConfigs
  quote: Some defaults and update modes differ
  # The addresses and directories of the two nodes differ too.
  request: "DescribeConfigs: all keys of a broker"
  field: ["*/value", "*/configSource", "*/readOnly"]
  kafka: "*"
  quorate: "*"

- section: DescribeConfigs
  quote: stored in their canonical form
  request: "CreateTopics: *=*"
  field: "*/value"
  kafka: ["*,*", "False", "*+5*"]
  quorate: "*"

- section: AlterConfigs, IncrementalAlterConfigs
  quote: An unknown broker key
  request: "IncrementalAlterConfigs: frobnicate=*"
  field: ["*/errorCode", "*/frobnicate"]
  kafka: [NONE, present]
  quorate: [INVALID_CONFIG, absent]

- section: AlterConfigs, IncrementalAlterConfigs
  quote: A broker cannot have its own
  request: "IncrementalAlterConfigs: unclean.leader.election.enable=*"
  field: "*/configSource"
  kafka: "2"
  quorate: "3"

- section: AlterConfigs, IncrementalAlterConfigs
  quote: The deletion of a value that is not set
  request: "IncrementalAlterConfigs: min.insync.replicas=1, deleted"
  field: /responses/1/errorCode
  kafka: INVALID_CONFIG
  quorate: NONE

- section: AlterConfigs, IncrementalAlterConfigs
  quote: An invalid value of a broker
  request: "IncrementalAlterConfigs: compression.type=x, *"
  field: "*/errorCode"
  kafka: INVALID_REQUEST
  quorate: INVALID_CONFIG

- section: ConsumerGroupHeartbeat
  quote: The first epoch of a group is 1
  request: ["ConsumerGroup*", "*: subscribe"]
  field: "*Epoch"
  kafka: ["2", "3"]
  quorate: ["1", "2"]

- section: ConsumerGroupHeartbeat
  quote: Small groups have a shorter heartbeat interval
  request: ["ConsumerGroupHeartbeat: *", "*: subscribe"]
  field: /heartbeatIntervalMs
  kafka: "5000"
  quorate: ["1000", "250"]

- section: ConsumerGroupHeartbeat
  quote: A member whose group was deleted
  request: "ConsumerGroupHeartbeat: group *"
  field: /errorCode
  kafka: GROUP_ID_NOT_FOUND
  quorate: UNKNOWN_MEMBER_ID

- section: Share groups
  quote: Small groups have a shorter heartbeat interval
  request: "*ShareGroup*"
  field: /heartbeatIntervalMs
  kafka: "5000"
  quorate: "1000"

- section: Share groups
  quote: gets its assignment again
  request: "ShareGroupHeartbeat: the previous epoch"
  field: /assignment
  kafka: "null"
  quorate: present

- section: Share groups
  quote: A reset raises the group epoch
  request: "AlterShareGroupOffsets: join"
  field: /memberEpoch
  kafka: "2"
  quorate: "6"

- section: Share groups
  quote: An initialization with the stored state epoch changes nothing
  request: "InitializeShareGroupState: after the same epoch"
  field: "*/startOffset"
  kafka: "6"
  quorate: "5"

- section: Share groups
  quote: The lag counts no record as finished
  request: "WriteShareGroupState: the summary"
  field: "*/deliveryCompleteCount"
  kafka: "3"
  quorate: "2"

- section: Share groups
  quote: the id of a topic that the caller may not read
  request: "AlterShareGroupOffsets: topics as *"
  field: "*/topicId"
  kafka: [set, $topicId]
  quorate: AAAAAAAAAAAAAAAAAAAAAA

- section: StreamsGroupHeartbeat
  quote: Small groups have a shorter heartbeat interval
  request: "StreamsGroup*"
  field: /heartbeatIntervalMs
  kafka: "5000"
  quorate: ["1000", "250"]

- section: StreamsGroupHeartbeat
  quote: gets its assignment again
  request: "StreamsGroupHeartbeat: without the last assignment"
  field: "/*Tasks"
  kafka: "null"
  quorate: [present, "[]"]

- section: OffsetCommit, OffsetFetch, OffsetDelete
  quote: ends with its last offset
  request: "OffsetDelete: after the last offset"
  field: /errorCode
  kafka: NONE
  quorate: GROUP_ID_NOT_FOUND

- section: DescribeQuorum, DescribeLogDirs
  quote: different numbers of records
  request: "DescribeLogDirs: all topics"
  field: "*/__consumer_offsets/*/partitionSize"
  kafka: "*"
  quorate: "*"

- section: Cordons
  quote: may keep a replica on a cordoned broker
  request: "AlterReplicaLogDirs: cordoned *, an unchanged assignment"
  field: "*/errorCode"
  kafka: INVALID_REPLICA_ASSIGNMENT
  quorate: NONE

- section: Cordons
  quote: the cordoned directory that a replica is in
  request: "AlterReplicaLogDirs: cordoned *, an unchanged directory"
  field: "*/errorCode"
  kafka: INVALID_REPLICA_ASSIGNMENT
  quorate: NONE

- section: Produce
  quote: A producer without state in a partition
  request: "Produce: unknown producer"
  field: "*/errorCode"
  kafka: NONE
  quorate: NOT_ENOUGH_REPLICAS

- section: Produce
  quote: A retry gets the response of the first attempt
  request: ["Produce: *repeated sequence", "Produce: unknown producer, retry"]
  field: "*/logAppendTimeMs"
  kafka: set
  quorate: "-1"

- section: Errors
  quote: More errors have a message
  request:
    - "Produce: *"
    - "CreatePartitions: unknown"
    - "AlterPartitionReassignments: replicas null"
    - "AlterReplicaLogDirs: cordoned *, a cancellation"
    - "DescribeConfigs*: *'unknown'*"
    - "*AlterConfigs: * as *"
    - "CreatePartitions: * as *"
    - "DescribeClientQuotas: * as *"
    - "FindCoordinator: * as *"
    - "FindCoordinator: key of type *"
    - "DescribeProducers: *"
    - "FindCoordinator: key * of type 2"
  field: "*/errorMessage"
  kafka: ["null", empty]
  quorate: set

- section: Requests that a correct client does not send
  quote: a partition twice
  request: ["Produce: a partition twice", "DeleteRecords: a partition twice"]
  field: ["*/errorCode", "*+"]
  kafka: [NONE, absent]
  quorate: [INVALID_REQUEST, NONE]

- section: Requests that a correct client does not send
  quote: the same item twice
  request:
    - "DescribeGroups: *twice"
    - "ConsumerGroupDescribe: *twice"
    - "ShareGroupDescribe: *twice"
    - "DescribeShareGroupOffsets: *twice"
    - "StreamsGroupDescribe: *twice"
    - "OffsetFetch: *twice"
    - "DescribeProducers: *twice"
    - "DescribeTransactions: *twice"
  field: "*+"
  kafka: NONE
  quorate: absent

- section: Requests that a correct client does not send
  quote: "an unknown partition, or a topic without partitions"
  request: ["DescribeShareGroupOffsets: a negative partition", "DescribeShareGroupOffsets: no partitions"]
  field: "*/errorCode"
  kafka: UNKNOWN_SERVER_ERROR
  quorate: NONE

- section: Requests that a correct client does not send
  quote: an unknown acquire mode
  request: "ShareFetch: unknown acquire mode"
  field: /errorCode
  kafka: UNKNOWN_SERVER_ERROR
  quorate: INVALID_REQUEST

- section: Requests that a correct client does not send
  quote: an unknown topic id on a cluster with ACLs
  request: "ShareFetch: unknown topic as *"
  field: /errorCode
  kafka: UNKNOWN_SERVER_ERROR
  quorate: NONE

- section: Requests that a correct client does not send
  quote: a reversed batch
  request: "WriteShareGroupState: an invalid batch, *"
  field: "*/errorCode"
  kafka: [NONE, UNKNOWN_SERVER_ERROR]
  quorate: INVALID_REQUEST

- section: Requests that a correct client does not send
  quote: only a subscription
  request: "ConsumerGroupHeartbeat: only a subscription"
  field: /errorCode
  kafka: INVALID_REQUEST
  quorate: FENCED_MEMBER_EPOCH

- section: Requests that a correct client does not send
  quote: one topic by id and by name
  request: "DeleteTopics: by id and by name"
  field: "*"
  kafka: "*"
  quorate: "*"

- section: Requests that a correct client does not send
  quote: "some topics by id, others by name"
  request: "Metadata: by id and name"
  field: /topics/barrier
  kafka: absent
  quorate: NONE

- section: Requests that a correct client does not send
  quote: neither id nor name
  request: "Metadata: neither id nor name"
  field: "*"
  kafka: "*"
  quorate: "*"

- section: Requests that a correct client does not send
  quote: "some invalid batches, operations and topics"
  request: ["Produce: invalid batch, *", "IncrementalAlterConfigs: operation 7 *", "DescribeTopicPartitions: topic *"]
  field: "*/errorCode"
  kafka: UNKNOWN_SERVER_ERROR
  quorate: "INVALID_*"

- section: Requests that a correct client does not send
  quote: "a negative limit, or an unknown isolation level"
  request: ["Fetch: negative limit", "Fetch: response limit -1", "*: isolation 7"]
  field: "*/errorCode"
  kafka: UNKNOWN_SERVER_ERROR
  quorate: NONE

- section: Errors
  quote: have the log start offset
  request:
    - "Produce: invalid batch, *"
    - "Produce: compacted, without a key"
    - "Produce: in a transaction, no sequence"
    - "Produce: in a transaction, control"
  field: "*/logStartOffset"
  kafka: "0"
  quorate: "-1"

- section: Requests that a correct client does not send
  quote: the content is not examined
  request: "*Acls: unknown types"
  field: /
  kafka: closed
  quorate: SECURITY_DISABLED

- section: Requests that a correct client does not send
  quote: an invalid resource and an invalid key
  request: "IncrementalAlterConfigs: append *"
  field: "*/errorCode"
  kafka: INVALID_CONFIG
  quorate: [UNKNOWN_TOPIC_OR_PARTITION, INVALID_REQUEST]

- section: Requests that a correct client does not send
  quote: an unknown type of election
  request: "ElectLeaders: type 7"
  field: "/replicaElectionResults/*"
  kafka: INVALID_REQUEST
  quorate: absent

- section: Requests that a correct client does not send
  quote: an empty error message
  request: "AlterPartitionReassignments: no topics"
  field: /errorMessage
  kafka: empty
  quorate: "null"

- section: Requests that a correct client does not send
  quote: DescribeAcls finds nothing
  request: "DescribeAcls: * 0*"
  field: /
  kafka: closed
  quorate: NONE

- section: Requests that a correct client does not send
  quote: With one `INVALID_REQUEST`
  request: ["CreateAcls: * 0*", "DeleteAcls: * 0"]
  field: /
  kafka: closed
  quorate: INVALID_REQUEST

- section: Requests that a correct client does not send
  quote: the types ANY or MATCH
  request: "CreateAcls: *"
  field: "*/errorCode"
  kafka: UNKNOWN_SERVER_ERROR
  quorate: INVALID_REQUEST

- section: Requests that a correct client does not send
  quote: an empty salt
  request: "AlterUserScramCredentials: *salt*"
  field: "*/errorCode"
  kafka: [NONE, UNKNOWN_SERVER_ERROR]
  quorate: UNACCEPTABLE_CREDENTIAL

- section: Requests that a correct client does not send
  quote: an owner that is not a user
  request: "CreateDelegationToken*: owner Group *"
  field: /errorCode
  kafka: NONE
  quorate: INVALID_PRINCIPAL_TYPE

- section: SaslHandshake, SaslAuthenticate
  quote: fails at the last step
  request: "SaslAuthenticate: an unknown SCRAM *"
  field: /errorCode
  kafka: SASL_AUTHENTICATION_FAILED
  quorate: NONE

- section: SaslHandshake, SaslAuthenticate
  quote: Another API between the handshake and the end of the login
  request: "SaslAuthenticate: a request after a SCRAM user"
  field: /
  kafka: ILLEGAL_SASL_STATE
  quorate: closed

- section: Authorization
  quote: has opened a fetch session
  request: "Fetch: the session of another principal"
  field: /errorCode
  kafka: NONE
  quorate: FETCH_SESSION_ID_NOT_FOUND

- section: Authorization
  quote: log levels of a controller
  request: ["*Configs on a controller: loggers as second", "*Configs on a controller: loggers as allowed"]
  field: "*/errorCode"
  kafka: CLUSTER_AUTHORIZATION_FAILED
  quorate: NONE

- section: Authorization
  quote: log levels of a controller
  request: "*Configs on a controller: loggers as denied"
  field: "*/errorCode"
  kafka: NONE
  quorate: CLUSTER_AUTHORIZATION_FAILED

- section: ACLs, SCRAM users, delegation tokens
  quote: both SCRAM mechanisms
  request: "AlterUserScramCredentials: both mechanisms"
  field: "*/errorCode"
  kafka: DUPLICATE_RESOURCE
  quorate: NONE

- section: ACLs, SCRAM users, delegation tokens
  quote: A controller describes users and tokens
  request: ["DescribeUserScramCredentials on a controller: *", "DescribeDelegationToken on a controller: *"]
  field: /errorCode
  kafka: UNKNOWN_SERVER_ERROR
  quorate: "*"

- section: Errors
  quote: the times of a new token are -1
  request: "CreateDelegationToken on a controller: renewer *"
  field: "*TimestampMs"
  kafka: set
  quorate: "-1"

- section: DescribeConfigs
  quote: also if they are not set
  request: "DescribeConfigs: all keys of a broker"
  field: ["*/super.users", "*/allow.everyone.if.no.acl.found"]
  kafka: absent
  quorate: present

- section: The transaction coordinator
  quote: also an InitProducerId that aborts a transaction
  request: "InitProducerId: in a transaction"
  field: /errorCode
  kafka: CONCURRENT_TRANSACTIONS
  quorate: NONE

- section: The transaction coordinator
  quote: its InitProducerId first aborts the ongoing transaction
  request: "InitProducerId: wrong epoch in a transaction"
  field: /errorCode
  kafka: CONCURRENT_TRANSACTIONS
  quorate: [PRODUCER_FENCED, INVALID_PRODUCER_EPOCH]

- section: The transaction coordinator
  quote: The commit of a transaction that was aborted
  request:
    - "InitProducerId: the fenced producer"
    - "EndTxn: opposite of abort"
    - "EndTxn: after the timeout, committed true"
  field: /errorCode
  kafka: INVALID_TXN_STATE
  quorate: PRODUCER_FENCED

- section: The transaction coordinator
  quote: not written again
  request: "WriteTxnMarkers: the log after the duplicate"
  field: ["*/0/highWatermark", "*/0/lastStableOffset", "*/0/records"]
  kafka: "*"
  quorate: "*"

- section: Requests that a correct client does not send
  quote: lists each requested topic and partition once
  request: ["AddPartitionsToTxn: a partition twice", "AddPartitionsToTxn: verify no partitions"]
  field: ["*/0+", "*/topicResults/topic"]
  kafka: [present, absent]
  quorate: [absent, present]
