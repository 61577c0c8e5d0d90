use std::sync::Arc;

use quorate_protocol::{bodies::*, errors::ErrorCode};

use super::{
    requester::Requester,
    testing::{ADDRESS, TIMEOUT, User, create, delete, grow},
};
use crate::{
    broker::{
        BrokerConfig,
        cluster_test::{SimulatedCluster, live},
        security::Security,
    },
    metadata::{
        Image,
        configs::resource_type::{BROKER, GROUP, TOPIC},
        security::{
            CLUSTER_NAME,
            Operation::{self, Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs},
            PatternType, PermissionType, ResourceType,
        },
        version::{FEATURE, MetadataVersion},
    },
};

const OK: ErrorCode = ErrorCode::NONE;
const TOPIC_DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
const CLUSTER_DENIED: ErrorCode = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
/// The broker that forwards to node 1.
const FORWARDER: i32 = 5;

/// The nodes are anonymous.
fn authorize(config: &mut BrokerConfig) {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    config.file.insert("authorizer.class.name".into(), class.into());
    config.file.insert("super.users".into(), "User:ANONYMOUS;User:admin".into());
}

fn with_one_voter() -> SimulatedCluster {
    let mut cluster = SimulatedCluster::new(1);
    cluster.security = |config| Security::read(config, &config.file.iter().collect()).unwrap();
    cluster
}

/// Starts a controller and a broker, with the topics "own", "seen" and "hidden".
async fn start(controller: fn(&mut BrokerConfig), broker: fn(&mut BrokerConfig)) -> SimulatedCluster {
    let mut cluster = with_one_voter();
    for (node, configure) in [(1, controller), (FORWARDER, broker)] {
        cluster.configure = configure;
        cluster.start(node).await;
    }
    cluster.until("both brokers run", |image| live(image) == 2).await;
    assert_eq!(user(&cluster, "admin").codes(create(&["own", "seen", "hidden"], 1)).await, [OK; 3]);
    cluster
}

fn user(cluster: &SimulatedCluster, name: &str) -> User {
    User::connect(cluster, FORWARDER, "INTERNAL", name)
}

/// Allows operations on the cluster, on the group "workers" or on prefixes of topics, from the address of clients only. Returns the user.
async fn alice_with(cluster: &SimulatedCluster, acls: &[(Operation, &str)]) -> User {
    for (operation, name) in acls {
        let (resource_type, pattern) = match *name {
            CLUSTER_NAME => (ResourceType::Cluster, PatternType::Literal),
            "workers" => (ResourceType::Group, PatternType::Literal),
            _ => (ResourceType::Topic, PatternType::Prefixed),
        };
        let acl = create_acls_request::AclCreation::default()
            .with_resource_type(resource_type.code())
            .with_resource_pattern_type(pattern.code())
            .with_resource_name(text(*name))
            .with_principal(text("User:alice"))
            .with_host(text(ADDRESS))
            .with_operation(operation.code())
            .with_permission_type(PermissionType::Allow.code());
        assert_eq!(
            user(cluster, "admin").codes(CreateAclsRequest::default().with_creations(vec![acl])).await,
            [OK]
        );
    }
    user(cluster, "alice")
}

fn alter_quotas() -> AlterClientQuotasRequest {
    AlterClientQuotasRequest::default().with_entries(vec![Default::default()])
}

#[tokio::test(start_paused = true)]
async fn creation_needs_create_and_shows_configs_only_with_their_permission() {
    let cluster = start(authorize, authorize).await;
    let alice = alice_with(&cluster, &[(Create, "own"), (DescribeConfigs, "own-2")]).await;
    let topics = alice.call(create(&["hidden", "own-1", "absent", "own-2"], 2)).await.topics;
    let results = topics.iter().map(|topic| {
        let has_configs = topic.configs.as_ref().is_some_and(|configs| !configs.is_empty());
        (
            ErrorCode(topic.error_code),
            ErrorCode(topic.topic_config_error_code),
            topic.num_partitions,
            has_configs,
        )
    });
    let denied = (TOPIC_DENIED, OK, -1, false);
    assert_eq!(
        results.collect::<Vec<_>>(),
        [denied, (OK, TOPIC_DENIED, -1, false), denied, (OK, OK, 2, true)]
    );
    assert_eq!(topics[1].topic_id, cluster.broker(1).image().topic("own-1").unwrap().id.0);
    assert_eq!(alice.call_in(create(&["own-3"], 1), 2).await.topics[0].error_code, OK.0);
    let alice = alice_with(&cluster, &[(Create, CLUSTER_NAME)]).await;
    assert_eq!(alice.codes(create(&["absent"], 1)).await, [OK]);
}

#[tokio::test(start_paused = true)]
async fn deletion_discloses_neither_existence_nor_names_without_describe() {
    let cluster = start(authorize, authorize).await;
    let alice = alice_with(&cluster, &[(Delete, "own"), (Describe, "seen")]).await;
    let codes = alice.codes(delete(&["hidden", "absent", "seen", "seen-absent"])).await;
    assert_eq!(codes, [TOPIC_DENIED, TOPIC_DENIED, TOPIC_DENIED, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]);
    let mut request = delete(&["hidden"]);
    request.topics.extend(["hidden", "seen", "own"].map(|name| {
        let id = cluster.broker(1).image().topic(name).unwrap().id.0;
        delete_topics_request::DeleteTopicState::default().with_name(None).with_topic_id(id)
    }));
    let responses = alice.call(request).await.responses;
    assert!(responses[0].topic_id.is_nil());
    let results =
        responses.iter().map(|one| (one.name.as_ref().map(|name| name.as_str()), ErrorCode(one.error_code)));
    let expected = [
        (Some("hidden"), TOPIC_DENIED),
        (None, TOPIC_DENIED),
        (Some("seen"), TOPIC_DENIED),
        (Some("own"), OK),
    ];
    assert_eq!(results.collect::<Vec<_>>(), expected);
    let alice = alice_with(&cluster, &[(Delete, CLUSTER_NAME)]).await;
    assert_eq!(alice.codes(delete(&["hidden"])).await, [OK]);
}

#[tokio::test(start_paused = true)]
async fn partitions_and_configs_are_checked_for_each_resource() {
    let cluster = start(authorize, authorize).await;
    let alice = alice_with(&cluster, &[(Alter, "own"), (AlterConfigs, "own")]).await;
    let mut request = grow(&["hidden", "absent", "own"], 20_000);
    // The limit of partitions would otherwise disclose that a denied topic exists.
    request.topics[2].count = 2;
    assert_eq!(alice.codes(request).await, [TOPIC_DENIED, TOPIC_DENIED, OK]);
    let resources = [(TOPIC, "own"), (TOPIC, "hidden"), (TOPIC, "absent"), (GROUP, "own"), (BROKER, "")];
    let expected = [OK, TOPIC_DENIED, TOPIC_DENIED, ErrorCode::GROUP_AUTHORIZATION_FAILED, CLUSTER_DENIED];
    let whole = resources.map(|(kind, name)| {
        alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
    });
    assert_eq!(alice.codes(AlterConfigsRequest::default().with_resources(whole.into())).await, expected);
    let incremental = resources.map(|(kind, name)| {
        let resource = incremental_alter_configs_request::AlterConfigsResource::default();
        resource.with_resource_type(kind).with_resource_name(text(name))
    });
    let request = IncrementalAlterConfigsRequest::default().with_resources(incremental.into());
    assert_eq!(alice.codes(request.clone()).await, expected);
    assert_eq!(User::connect(&cluster, 1, "CONTROLLER", "alice").codes(request).await, expected);
}

#[tokio::test(start_paused = true)]
async fn directing_dead_letters_to_a_topic_needs_write_on_it() {
    let cluster = start(authorize, authorize).await;
    let alice = alice_with(&cluster, &[(AlterConfigs, "workers"), (Operation::Write, "dlq.own")]).await;
    let set = |key: &str, value: &str| {
        let config = incremental_alter_configs_request::AlterableConfig::default()
            .with_name(text(format!("errors.deadletterqueue.{key}")))
            .with_value(Some(text(value)));
        let resource = incremental_alter_configs_request::AlterConfigsResource::default();
        let resource = resource.with_resource_type(GROUP).with_resource_name(text("workers"));
        IncrementalAlterConfigsRequest::default().with_resources(vec![resource.with_configs(vec![config])])
    };
    assert_eq!(alice.codes(set("topic.name", " dlq.other")).await, [TOPIC_DENIED]);
    assert_eq!(alice.codes(set("topic.name", "dlq.own")).await, [OK]);
    assert_eq!(user(&cluster, "admin").codes(set("topic.name", "dlq.other")).await, [OK]);
    assert_eq!(alice.codes(set("topic.name", "dlq.other")).await, [OK], "nothing changes");
    assert_eq!(alice.codes(set("copy.record.enable", "TRUE")).await, [TOPIC_DENIED]);
    assert_eq!(alice.codes(set("topic.name", "")).await, [OK]);
}

#[tokio::test(start_paused = true)]
async fn operations_on_the_cluster_need_their_declared_permission() {
    let cluster = start(authorize, authorize).await;
    for (operation, allowed) in [(Create, 0), (Describe, 2), (Alter, 8), (AlterConfigs, 9)] {
        let alice = alice_with(&cluster, &[(operation, CLUSTER_NAME)]).await;
        let codes = [
            alice.codes(DescribeQuorumRequest::default()).await,
            alice.codes(ListPartitionReassignmentsRequest::default()).await,
            alice.codes(AlterPartitionReassignmentsRequest::default()).await,
            alice.codes(ElectLeadersRequest::default()).await,
            alice.codes(UpdateFeaturesRequest::default()).await,
            alice.codes(UnregisterBrokerRequest::default()).await,
            alice.codes(AddRaftVoterRequest::default().with_timeout_ms(5000)).await,
            alice.codes(RemoveRaftVoterRequest::default()).await,
            alice.codes(alter_quotas()).await,
        ];
        for (at, codes) in codes.iter().enumerate() {
            assert_eq!(codes[0] == CLUSTER_DENIED, at >= allowed, "{operation:?}: request {at}");
        }
    }
    let topic = elect_leaders_request::TopicPartitions::default().with_partitions(vec![0]);
    let oldest = user(&cluster, "bob")
        .call_in(ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic])), 0)
        .await;
    assert_eq!(oldest.replica_election_results[0].partition_result[0].error_code, CLUSTER_DENIED.0);
}

#[tokio::test(start_paused = true)]
async fn a_client_on_the_controller_listener_cannot_act_as_a_broker() {
    let cluster = start(authorize, authorize).await;
    let alice = User::connect(&cluster, 1, "CONTROLLER", "alice");
    let codes = [
        alice.codes(Requester::node().envelope(Default::default())).await,
        alice.codes(BrokerRegistrationRequest::default()).await,
        alice.codes(BrokerHeartbeatRequest::default()).await,
        alice.codes(AlterPartitionRequest::default()).await,
        alice.codes(AllocateProducerIdsRequest::default()).await,
    ];
    assert_eq!(codes, [[CLUSTER_DENIED]; 5]);
}

#[tokio::test(start_paused = true)]
async fn a_node_needs_no_permission_at_its_own_controller() {
    let mut cluster = with_one_voter();
    cluster.configure = |config| {
        authorize(config);
        config.file.insert("super.users".into(), "User:admin".into());
    };
    cluster.start(1).await;
    cluster.until("the broker runs", |image| live(image) == 1).await;
    assert_eq!(cluster.create(1, "t").await.unwrap().topics[0].error_code, TOPIC_DENIED.0);
    let deadline = cluster.clock.now().plus(TIMEOUT);
    let created = cluster.broker(1).forward_for(&create(&["t"], 1), &Requester::node(), deadline).await;
    assert_eq!(created.unwrap().topics[0].error_code, OK.0);
}

#[tokio::test(start_paused = true)]
async fn an_authorizer_on_either_node_applies() {
    let cluster = start(authorize, |_| {}).await;
    assert_eq!(user(&cluster, "bob").codes(delete(&["hidden"])).await, [TOPIC_DENIED]);
    let cluster = start(|_| {}, authorize).await;
    let alice = alice_with(&cluster, &[(Delete, "own")]).await;
    assert_eq!(alice.codes(delete(&["own", "hidden"])).await, [OK, TOPIC_DENIED]);
    assert_eq!(alice.codes(alter_quotas()).await, [CLUSTER_DENIED]);
    let lenient = |config: &mut BrokerConfig| {
        authorize(config);
        config.file.insert("allow.everyone.if.no.acl.found".into(), "true".into());
    };
    let cluster = start(|_| {}, lenient).await;
    alice_with(&cluster, &[(Delete, "own")]).await;
    assert_eq!(user(&cluster, "bob").codes(grow(&["own", "hidden"], 2)).await, [TOPIC_DENIED, OK]);
}

#[tokio::test(start_paused = true)]
async fn the_broker_decides_while_the_controller_may_be_of_an_earlier_release() {
    let cluster = start(|_| {}, authorize).await;
    let mut image = Image::clone(&cluster.broker(FORWARDER).image());
    image.features.insert(FEATURE.into(), MetadataVersion::LongestLog.level());
    cluster.broker(FORWARDER).publish(Arc::new(image));
    assert_eq!(user(&cluster, "alice").codes(delete(&["own"])).await, [CLUSTER_DENIED]);
    let admin = user(&cluster, "admin");
    assert_eq!(admin.codes(alter_quotas()).await, [ErrorCode::UNSUPPORTED_VERSION]);
    assert_eq!(admin.codes(delete(&["own"])).await, [OK]);
}
