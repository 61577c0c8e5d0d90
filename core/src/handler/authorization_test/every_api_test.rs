//! Sends every API as a user with just the rights that it needs, as one for whom each of them is denied, and as one without ACLs.

use std::ops::RangeInclusive;

use bytes::{Bytes, BytesMut};
use quorate_protocol::{
    apis::{ApiKey, ListenerPurposes, Permission},
    bodies::{self, RequestBody, metadata_request::MetadataRequestTopic, text, topic_name},
    counts::DescribeCountsRequest,
    errors::ErrorCode,
    fetch_response::FetchResponse,
    generations::{BackupImageRequest, DescribeGenerationRequest, FetchImageRequest, SwitchBackendRequest},
    history::DescribeHistoryRequest,
    internal::{ConnectionPurpose, HelloRequest, HelloResponse},
    lost_topics::{AdoptTopicsRequest, ListLogsRequest},
    mirror::{AlterMirrorRequest, ReportMirrorRequest},
    observe::ObserveRequest,
    offset_commit::OffsetCommitResponse,
    offset_fetch::OffsetFetchResponse,
    produce::ProduceResponse,
    response_errors::ResponseErrors,
    restore_topic::RestoreTopicRequest,
    status::{DescribeStatusRequest, PartitionName},
    tiers::DescribeTiersRequest,
    transaction::{Marker, TransactionResult, TransactionVersion},
    txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitResponse},
    write_txn_markers::{WriteTxnMarkersRequest, WriteTxnMarkersResponse},
};

use super::testing::{
    Right, Secured, fetch, message, named, offset_commit, offset_fetch, produce, share_fetch, streams_join,
};
use crate::{
    handler::{
        APIS, find_api, permission,
        testing::{Peer, batch},
    },
    ids::{LogIndex, NodeId, ProducerId},
    metadata::security::{
        CLUSTER_NAME,
        Operation::{self, *},
        PermissionType::{Allow, Deny},
        ResourceType,
    },
};

const OPEN: [ApiKey; 5] = [
    ApiKey::SASL_HANDSHAKE,
    ApiKey::API_VERSIONS,
    ApiKey::SASL_AUTHENTICATE,
    ApiKey::GET_TELEMETRY_SUBSCRIPTIONS,
    ApiKey::PUSH_TELEMETRY,
];

const DENIALS: [(ResourceType, ErrorCode); 5] = [
    (ResourceType::Topic, ErrorCode::TOPIC_AUTHORIZATION_FAILED),
    (ResourceType::Group, ErrorCode::GROUP_AUTHORIZATION_FAILED),
    (ResourceType::Cluster, ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
    (ResourceType::TransactionalId, ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
    (ResourceType::User, ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED),
];

struct Case {
    key: ApiKey,
    /// In the order of their checks.
    needs: Vec<Right>,
    /// The body in each version.
    bodies: Vec<(i16, BytesMut)>,
    denial: fn(Bytes, i16) -> Option<ErrorCode>,
    listener: &'static str,
}

/// The cases of APIs with generated messages.
macro_rules! cases {
    ($($needs:tt $type:ident $fields:tt,)*) => { vec![$(Case::of(&message!($type $fields), &$needs)),*] };
}

#[tokio::test(start_paused = true)]
async fn every_api_needs_its_rights_and_no_others() {
    let secured = Secured::start().await;
    // The group must exist for the deletion of its offsets.
    let commit = |body: &mut _| offset_commit(named("payroll")).encode(body, 9);
    secured.member("admin").await.exchange(ApiKey::OFFSET_COMMIT, 9, commit).await;
    let find = message!(FindCoordinatorRequest { key = text("g") });
    let coordinator = secured.client("admin").call(&find, 3).await.node_id.0;
    let lists = [
        own_codecs("orders"),
        group_cases(),
        share_cases(&secured),
        streams_cases(),
        transaction_cases(),
        cluster_cases(),
        security_cases(),
        node_cases(&secured),
        generation_cases(),
        status_cases("orders"),
        topic_cases("orders"),
    ];
    let cases: Vec<Case> = lists.into_iter().flatten().collect();
    for api in APIS {
        let is_open = OPEN.contains(&api.key);
        assert_eq!(permission(api.key) == Some(Permission::Open), is_open, "{}", api.key);
        assert!(is_open || cases.iter().any(|case| case.key == api.key), "{} has no case", api.key);
    }
    let mut faults = Vec::new();
    for (number, case) in cases.iter().enumerate() {
        let mut users = vec![("stranger".to_owned(), case.needs.first())];
        for (at, denied) in case.needs.iter().map(Some).chain([None]).enumerate() {
            let user = format!("user-{number}-{at}");
            secured.add(&user, Allow, &case.needs).await;
            secured.add(&user, Deny, denied.copied().as_slice()).await;
            users.push((user, denied));
        }
        for (user, lacking) in users {
            let expected = lacking.map(|right| DENIALS.iter().find(|denial| denial.0 == right.1).unwrap().1);
            for (version, body) in &case.bodies {
                let peer = secured.connect(coordinator, case.listener, &user);
                let denial = case.send(&secured, peer, *version, body).await;
                if denial != expected {
                    faults.push(format!("{} v{version} as {user} without {lacking:?}: {denial:?}", case.key));
                }
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_denial_is_the_same_before_and_after_the_creation_of_its_topic() {
    let secured = Secured::start().await;
    let responses = async || {
        let mut responses = Vec::new();
        for case in own_codecs("later").into_iter().chain(topic_cases("later")).chain(status_cases("later")) {
            for (version, body) in &case.bodies {
                let mut peer = secured.client("stranger");
                responses
                    .push(peer.exchange(case.key, *version, |to| to.extend_from_slice(body)).await.unwrap());
            }
        }
        responses
    };
    let before = responses().await;
    let create = message!(CreateTopicsRequest { topics[name = topic_name("later"), num_partitions = 1, replication_factor = 3] });
    assert_eq!(secured.client("admin").call(&create, 7).await.topics[0].error_code, 0);
    assert_eq!(responses().await, before);
}

impl Case {
    fn new(
        key: ApiKey,
        needs: &[Right],
        versions: RangeInclusive<i16>,
        encode: impl Fn(&mut BytesMut, i16),
        denial: fn(Bytes, i16) -> Option<ErrorCode>,
    ) -> Self {
        let body = |version| {
            let mut body = BytesMut::new();
            encode(&mut body, version);
            (version, body)
        };
        let is_for_clients =
            find_api(key).is_some_and(|api| api.listeners.intersects(ListenerPurposes::CLIENTS));
        let listener = if is_for_clients { "INTERNAL" } else { "CONTROLLER" };
        Self { key, needs: needs.to_vec(), bodies: versions.map(body).collect(), denial, listener }
    }

    /// Has all versions that can encode the request.
    fn of<R: RequestBody<Response: ResponseErrors>>(request: &R, needs: &[Right]) -> Self {
        let key = ApiKey(R::KEY);
        // Before version 3, the response is only empty.
        let min = if key == ApiKey::DESCRIBE_LOG_DIRS { 3 } else { find_api(key).unwrap().min };
        let encode = |body: &mut BytesMut, version| bodies::encode(body, request, key, version);
        let versions = min..=bodies::newest_version::<R>();
        let versions: Vec<i16> =
            versions.filter(|version| encode(&mut BytesMut::new(), *version).is_ok()).collect();
        let versions = versions[0]..=versions[versions.len() - 1];
        let decode = |body, version| denial(&bodies::decode_response::<R>(body, version).unwrap());
        Self::new(key, needs, versions, |body, version| encode(body, version).unwrap(), decode)
    }

    async fn send(&self, secured: &Secured, mut peer: Peer, version: i16, body: &[u8]) -> Option<ErrorCode> {
        let is_observe = self.key == ApiKey::OBSERVE;
        if is_observe
            || self.key == ApiKey::REPORT_MIRROR
            || (self.key.is_of_kafka() && !find_api(self.key).unwrap().advertised)
        {
            let purpose = if is_observe { ConnectionPurpose::Observe } else { ConnectionPurpose::Controller };
            peer.exchange(ApiKey::HELLO, 0, |body| hello(secured, purpose).encode(body)).await;
        }
        match peer.exchange(self.key, version, |to| to.extend_from_slice(body)).await {
            Some(response) => (self.denial)(response, version),
            None if is_observe => Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED),
            // The empty Envelope has reached its handler.
            None if self.key == ApiKey::ENVELOPE => None,
            None => Some(ErrorCode::NETWORK_EXCEPTION),
        }
    }
}

fn denial(response: &impl ResponseErrors) -> Option<ErrorCode> {
    let mut codes = Vec::new();
    response.for_each_code(&mut |code| codes.push(code));
    codes.into_iter().find(|code| DENIALS.iter().any(|denial| denial.1 == *code))
}

fn hello(secured: &Secured, purpose: ConnectionPurpose) -> HelloRequest {
    HelloRequest { node: NodeId(0), incarnation: uuid::Uuid::nil(), ..secured.controller().hello(purpose) }
}

fn group(operation: Operation) -> Right {
    (operation, ResourceType::Group, "g")
}

fn transaction(operation: Operation) -> Right {
    (operation, ResourceType::TransactionalId, "x")
}

fn cluster(operation: Operation) -> Right {
    (operation, ResourceType::Cluster, CLUSTER_NAME)
}

fn own_codecs(name: &'static str) -> Vec<Case> {
    let topic = |operation| (operation, ResourceType::Topic, name);
    macro_rules! case {
        ($key:ident $versions:expr, $needs:expr, $request:expr, $response:ident) => {{
            let decode = |body, version| denial(&$response::decode(&body, version).unwrap());
            Case::new(
                ApiKey::$key,
                &$needs,
                $versions,
                |body, version| $request.encode(body, version),
                decode,
            )
        }};
    }
    let (commit, offsets) = (offset_commit(named(name)), offset_fetch(Some(named(name))));
    let (producer, producer_epoch) = (ProducerId(7), 0);
    let pending = TxnOffsetCommitRequest {
        transactional_id: text("x"),
        producer,
        producer_epoch,
        commit: commit.clone(),
    };
    let (result, version) = (TransactionResult::Abort, TransactionVersion::V0);
    let marker = Marker { producer, producer_epoch, coordinator_epoch: 0, result, version };
    let markers =
        WriteTxnMarkersRequest { markers: vec![(marker, vec![(text(name), vec![0])])], fence: None };
    vec![
        case!(PRODUCE 3..=12, [topic(Write)], produce(named(name), batch(1)), ProduceResponse),
        case!(FETCH 4..=12, [topic(Read)], fetch(named(name)), FetchResponse),
        case!(OFFSET_COMMIT 2..=9, [group(Read), topic(Read)], commit, OffsetCommitResponse),
        case!(OFFSET_FETCH 1..=9, [group(Describe), topic(Describe)], offsets, OffsetFetchResponse),
        case!(TXN_OFFSET_COMMIT 0..=5, [transaction(Write), group(Read), topic(Read)], pending, TxnOffsetCommitResponse),
        case!(WRITE_TXN_MARKERS 1..=2, [cluster(ClusterAction)], markers, WriteTxnMarkersResponse),
        case!(WRITE_TXN_MARKERS 1..=2, [cluster(Alter)], markers, WriteTxnMarkersResponse),
    ]
}

fn topic_cases(name: &'static str) -> Vec<Case> {
    let topic = |operation| (operation, ResourceType::Topic, name);
    let name = || topic_name(name);
    let described = vec![MetadataRequestTopic::default().with_name(Some(name()))];
    cases! {
        [topic(Describe)] MetadataRequest { topics = Some(described) },
        [topic(Describe)] DescribeTopicPartitionsRequest { topics[name = name()] },
        [topic(Describe)] ListOffsetsRequest { topics[name = name(), partitions[]] },
        [topic(Describe)] OffsetForLeaderEpochRequest { topics[topic = name(), partitions[]] },
        [topic(Read)] DescribeProducersRequest { topics[name = name(), partition_indexes[]] },
        [transaction(Write), topic(Write)] AddPartitionsToTxnRequest {
            v3_and_below_transactional_id = text("x").into(), v3_and_below_topics[name = name(), partitions[]]
        },
        [topic(Delete)] DeleteRecordsRequest { topics[name = name(), partitions[]] },
        [topic(DescribeConfigs)] DescribeConfigsRequest { resources[resource_type = 2, resource_name = name().0] },
        [topic(AlterConfigs)] AlterConfigsRequest { resources[resource_type = 2, resource_name = name().0] },
        [topic(AlterConfigs)] IncrementalAlterConfigsRequest { resources[resource_type = 2, resource_name = name().0] },
        [topic(Create)] CreateTopicsRequest { topics[name = name()] },
        [topic(Alter)] CreatePartitionsRequest { topics[name = name()], timeout_ms = 5000 },
        [topic(Delete)] DeleteTopicsRequest { topics[name = Some(name())], timeout_ms = 5000 },
    }
}

fn group_cases() -> Vec<Case> {
    let topic = |operation| (operation, ResourceType::Topic, "orders");
    let (id, name) = (|| bodies::GroupId(text("g")), || topic_name("orders"));
    cases! {
        [group(Describe)] FindCoordinatorRequest { coordinator_keys = vec![id().0] },
        [group(Describe)] FindCoordinatorRequest { key = id().0 },
        [group(Read)] JoinGroupRequest { group_id = id() },
        [group(Read)] SyncGroupRequest { group_id = id(), protocol_type = Some(id().0), protocol_name = Some(id().0) },
        [group(Read)] HeartbeatRequest { group_id = id() },
        [group(Read)] LeaveGroupRequest { group_id = id() },
        [group(Describe)] DescribeGroupsRequest { groups = vec![id()] },
        [group(Describe)] ConsumerGroupDescribeRequest { group_ids = vec![id()] },
        [group(Read), topic(Describe)] ConsumerGroupHeartbeatRequest {
            group_id = id(), subscribed_topic_names = Some(vec![name()])
        },
        [group(DescribeConfigs)] DescribeConfigsRequest { resources[resource_type = 32, resource_name = id().0] },
        [group(AlterConfigs)] IncrementalAlterConfigsRequest { resources[resource_type = 32, resource_name = id().0] },
        [group(Delete), topic(Read)] OffsetDeleteRequest { group_id = id(), topics[name = name(), partitions[]] },
        [group(Delete)] DeleteGroupsRequest { groups_names = vec![id()] },
        [] ListGroupsRequest {},
    }
}

/// The cases before these have deleted the consumer group of the same name.
fn share_cases(secured: &Secured) -> Vec<Case> {
    let (topic, node) = (|operation| (operation, ResourceType::Topic, "orders"), [cluster(ClusterAction)]);
    let (id, name) = (|| bodies::GroupId(text("g")), || topic_name("orders"));
    let topic_id = secured.controller().image().topic("orders").unwrap().id;
    let mut described = message!(DescribeShareGroupOffsetsRequest { groups[group_id = id().0] });
    let orders =
        bodies::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestTopic::default();
    described.groups[0].topics = Some(vec![orders.with_topic_name(name().0).with_partitions(vec![0])]);
    let key = text(format!("g:{topic_id}:0"));
    let mut find =
        Case::of(&message!(FindCoordinatorRequest { key_type = 2, coordinator_keys = vec![key] }), &node);
    find.bodies.retain(|(version, _)| *version >= 6);
    let mut cases = cases! {
        [group(Read), topic(Describe)] ShareGroupHeartbeatRequest {
            group_id = id(), member_id = id().0, member_epoch = -1, subscribed_topic_names = Some(vec![name()])
        },
        [group(Describe)] ShareGroupDescribeRequest { group_ids = vec![id()] },
        [group(Read), topic(Read)] AlterShareGroupOffsetsRequest { group_id = id(), topics[topic_name = name(), partitions[]] },
        [group(Delete), topic(Read)] DeleteShareGroupOffsetsRequest { group_id = id(), topics[topic_name = name()] },
        // Its topics are checked only in a session.
        [group(Read)] ShareAcknowledgeRequest { group_id = Some(id().0), member_id = Some(id().0), share_session_epoch = 1 },
        node InitializeShareGroupStateRequest { group_id = id().0, topics[partitions[]] },
        node ReadShareGroupStateRequest { group_id = id().0, topics[partitions[]] },
        node WriteShareGroupStateRequest { group_id = id().0, topics[partitions[]] },
        node DeleteShareGroupStateRequest { group_id = id().0, topics[partitions[]] },
        node ReadShareGroupStateSummaryRequest { group_id = id().0, topics[partitions[]] },
    };
    cases.extend([
        find,
        Case::of(&described, &[group(Describe), topic(Describe)]),
        Case::of(&share_fetch(topic_id), &[group(Read), topic(Read)]),
    ]);
    cases
}

fn streams_cases() -> Vec<Case> {
    let mut cases = cases! {
        [group(Describe)] StreamsGroupDescribeRequest { group_ids = vec![text("g")] },
        [group(Read)] StreamsGroupTopologyDescriptionUpdateRequest { group_id = text("g") },
    };
    cases.push(Case::of(&streams_join("orders"), &[group(Read), (Describe, ResourceType::Topic, "orders")]));
    cases
}

fn transaction_cases() -> Vec<Case> {
    let id = || bodies::TransactionalId(text("x"));
    cases! {
        [transaction(Describe)] FindCoordinatorRequest { key = id().0, key_type = 1 },
        [transaction(Write)] InitProducerIdRequest { transactional_id = Some(id()) },
        [cluster(ClusterAction)] AddPartitionsToTxnRequest {
            transactions[transactional_id = id(), topics[name = topic_name("orders"), partitions[]]]
        },
        [transaction(Write), group(Read)] AddOffsetsToTxnRequest { transactional_id = id(), group_id = text("g").into() },
        [transaction(Write)] EndTxnRequest { transactional_id = id() },
        [transaction(Describe)] DescribeTransactionsRequest { transactional_ids = vec![id()] },
        [] ListTransactionsRequest {},
    }
}

fn cluster_cases() -> Vec<Case> {
    cases! {
        [] DescribeClusterRequest {},
        [cluster(IdempotentWrite)] InitProducerIdRequest { transactional_id = None },
        [cluster(Describe)] DescribeQuorumRequest {},
        [cluster(Describe)] DescribeLogDirsRequest {},
        [cluster(Describe)] ListPartitionReassignmentsRequest {},
        [cluster(DescribeConfigs)] ListConfigResourcesRequest {},
        [cluster(DescribeConfigs)] DescribeConfigsRequest { resources[resource_type = 4] },
        [cluster(DescribeConfigs)] DescribeConfigsRequest { resources[resource_type = 8] },
        [cluster(DescribeConfigs)] DescribeConfigsRequest { resources[resource_type = 16] },
        [cluster(AlterConfigs)] IncrementalAlterConfigsRequest { resources[resource_type = 4] },
        [cluster(AlterConfigs)] IncrementalAlterConfigsRequest { resources[resource_type = 8] },
        [cluster(Alter)] AlterReplicaLogDirsRequest { dirs[topics[partitions[]]] },
        [cluster(Alter)] AlterPartitionReassignmentsRequest {},
        [cluster(Alter)] ElectLeadersRequest { election_type = 1 },
        [cluster(Alter)] UpdateFeaturesRequest {},
        [cluster(Alter)] UnregisterBrokerRequest {},
        [cluster(Alter)] AddRaftVoterRequest { timeout_ms = 5000 },
        [cluster(Alter)] RemoveRaftVoterRequest {},
    }
}

fn security_cases() -> Vec<Case> {
    cases! {
        [cluster(Describe)] DescribeAclsRequest {
            resource_type_filter = 1, pattern_type_filter = 1, operation = 1, permission_type = 1
        },
        [cluster(Alter)] CreateAclsRequest { creations[resource_type = 2, operation = 3, permission_type = 3] },
        [cluster(Alter)] DeleteAclsRequest { filters[resource_type_filter = 2, operation = 3, permission_type = 3] },
        [cluster(DescribeConfigs)] DescribeClientQuotasRequest {},
        [cluster(AlterConfigs)] AlterClientQuotasRequest { entries[] },
        [cluster(Describe)] DescribeUserScramCredentialsRequest {},
        [cluster(Alter)] AlterUserScramCredentialsRequest { deletions[] },
        [(CreateTokens, ResourceType::User, "User:bob")] CreateDelegationTokenRequest {
            owner_principal_type = Some(text("User")), owner_principal_name = Some(text("bob"))
        },
        // A token's owner and renewers decide these.
        [] RenewDelegationTokenRequest {},
        [] ExpireDelegationTokenRequest {},
        [] DescribeDelegationTokenRequest {},
    }
}

fn node_cases(secured: &Secured) -> Vec<Case> {
    let (node, hello) = ([cluster(ClusterAction)], hello(secured, ConnectionPurpose::Controller));
    let observe =
        ObserveRequest { after: LogIndex(0), max_bytes: 1000, wait_ms: 0, chunk: None, generation: None };
    let mut cases = cases! {
        node AllocateProducerIdsRequest {},
        node AlterPartitionRequest {},
        node BrokerHeartbeatRequest {},
        node BrokerRegistrationRequest {},
        node EnvelopeRequest {},
        [cluster(Alter)] DescribeClusterRequest { endpoint_type = 2 },
    };
    // UnregisterController has the fields of UnregisterBroker.
    let unregister = Case::of(&message!(UnregisterBrokerRequest {}), &[cluster(Alter)]);
    let refusal = |body: Bytes, _| denial(&HelloResponse::decode(&body).unwrap());
    cases.extend([
        Case { key: ApiKey::UNREGISTER_CONTROLLER, ..unregister },
        Case::of(&ReportMirrorRequest::default(), &node),
        Case::new(ApiKey::HELLO, &node, 0..=0, |body, _| hello.encode(body), refusal),
        Case::new(ApiKey::OBSERVE, &node, 0..=0, |body, _| observe.encode(body), |_, _| None),
    ]);
    cases.into_iter().map(|case| Case { listener: "CONTROLLER", ..case }).collect()
}

fn generation_cases() -> Vec<Case> {
    vec![
        Case::of(&DescribeGenerationRequest {}, &[cluster(ClusterAction)]),
        Case::of(&FetchImageRequest {}, &[cluster(ClusterAction)]),
        Case::of(&BackupImageRequest {}, &[cluster(Alter)]),
        Case::of(&SwitchBackendRequest::default(), &[cluster(Alter)]),
        Case::of(&ListLogsRequest::default(), &[cluster(ClusterAction)]),
        Case::of(&AdoptTopicsRequest::default(), &[cluster(Alter)]),
        Case::of(&quorate_protocol::accept_loss::AcceptLossRequest::default(), &[cluster(Alter)]),
        Case::of(&RestoreTopicRequest::default(), &[cluster(Alter)]),
        Case::of(&AlterMirrorRequest::default(), &[cluster(Alter)]),
        Case::of(&quorate_protocol::mirror::ImportUsersRequest::default(), &[cluster(Alter)]),
        Case::of(&quorate_protocol::mirror::DescribeMirrorsRequest::default(), &[cluster(Describe)]),
        Case::of(&quorate_protocol::mirror::CheckMirrorRequest::default(), &[cluster(Alter)]),
    ]
}

fn status_cases(topic: &'static str) -> Vec<Case> {
    let node = DescribeStatusRequest { include_node: true, ..Default::default() };
    let usage = DescribeStatusRequest { usage_of: vec![topic.to_owned()], ..Default::default() };
    let sizes_of = vec![PartitionName { topic: topic.to_owned(), index: 0 }];
    let sizes = DescribeStatusRequest { sizes_of, ..Default::default() };
    let needs = [(Describe, ResourceType::Topic, topic)];
    let mut tiers = [(); 3].map(|()| DescribeTiersRequest::default());
    tiers[0].include_node = true;
    tiers[1].topics.clone_from(&usage.usage_of);
    tiers[2].partitions.clone_from(&sizes.sizes_of);
    let mut history = [(); 3].map(|()| DescribeHistoryRequest::default());
    history[0].include_node = true;
    history[1].topic = Some(topic.to_owned());
    history[2].group = Some("history".to_owned());
    let mut counts = [(); 2].map(|()| DescribeCountsRequest::default());
    counts[0].topics.clone_from(&usage.usage_of);
    counts[1].partitions.clone_from(&sizes.sizes_of);
    vec![
        Case::of(&counts[0], &needs),
        Case::of(&counts[1], &needs),
        Case::of(&history[0], &[cluster(Describe)]),
        Case::of(&history[1], &needs),
        Case::of(&history[2], &[(Describe, ResourceType::Group, "history")]),
        Case::of(&node, &[cluster(Describe)]),
        Case::of(&usage, &needs),
        Case::of(&sizes, &needs),
        Case::of(&tiers[0], &[cluster(Describe)]),
        Case::of(&tiers[1], &needs),
        Case::of(&tiers[2], &needs),
    ]
}
