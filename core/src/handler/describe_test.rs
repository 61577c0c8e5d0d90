//! Tests of requests that describe the cluster, in every version.

use std::time::Duration;

use quorate_protocol::{
    bodies::{
        CreateTopicsRequest, DescribeClusterRequest, DescribeConfigsRequest, DescribeQuorumRequest,
        DescribeTopicPartitionsRequest, InitProducerIdRequest, ListOffsetsRequest, MetadataRequest,
        OffsetForLeaderEpochRequest, TransactionalId,
        create_topics_request::CreatableTopic,
        describe_configs_request::DescribeConfigsResource,
        describe_quorum_request,
        describe_topic_partitions_request::{Cursor, TopicRequest},
        list_offsets_request,
        metadata_request::MetadataRequestTopic,
        offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic},
        text, topic_name,
    },
    errors::ErrorCode,
};
use uuid::Uuid;

use super::{
    Handlers,
    testing::{Bench, LIMITS, Peer, broker},
};
use crate::{
    ids::NodeId,
    metadata::{
        Image,
        configs::{Configs, Source, topic_keys},
        image::{BrokerRegistration, DurabilityLevel},
    },
};

fn bench() -> Bench {
    Bench::new(DurabilityLevel::Synced, &[1, 2])
}

#[tokio::test]
async fn metadata_names_brokers_by_the_listener_of_the_request() {
    let bench = bench();
    for (listener, port) in [("PLAINTEXT", 9092), ("INTERNAL", 9095)] {
        let mut peer = Peer::connect(&bench.handlers, listener);
        for version in 0..=13 {
            let all = if version == 0 { Some(Vec::new()) } else { None };
            let response = peer.call(&MetadataRequest::default().with_topics(all), version).await;
            let brokers: Vec<(i32, &str, i32)> =
                response.brokers.iter().map(|b| (b.node_id.0, b.host.as_str(), b.port)).collect();
            assert_eq!(brokers, [(1, "host1", port), (2, "host2", port)], "v{version}");
            let topic = &response.topics[0];
            assert_eq!((topic.name.as_ref().unwrap().as_str(), topic.error_code), ("t", 0));
            let leaders: Vec<i32> = topic.partitions.iter().map(|p| p.leader_id.0).collect();
            assert_eq!(leaders, [1, 2]);
            let [first, _] = &topic.partitions[..] else { panic!("two partitions") };
            assert_eq!(first.leader_epoch, if version >= 7 { 3 } else { -1 });
            assert_eq!(topic.topic_id, if version >= 10 { bench.topic.0 } else { Uuid::nil() });
            assert_eq!(response.controller_id.0, if version >= 1 { 1 } else { -1 });
            assert_eq!(response.cluster_id.is_some(), version >= 2);
        }
    }
}

#[tokio::test]
async fn metadata_finds_topics_by_id_and_reports_unknown_ones() {
    let bench = bench();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let by_id = |id| MetadataRequestTopic::default().with_name(None).with_topic_id(id);
    let by_name = |name: &str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    let topics =
        vec![by_id(bench.topic.0), by_id(Uuid::from_bytes([9; 16])), by_name("none"), by_name("a/b")];
    let requested =
        MetadataRequest::default().with_topics(Some(topics)).with_allow_auto_topic_creation(false);
    let response = peer.call(&requested, 13).await;
    let errors: Vec<i16> = response.topics.iter().map(|topic| topic.error_code).collect();
    assert_eq!(
        errors,
        [
            0,
            ErrorCode::UNKNOWN_TOPIC_ID.0,
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.0,
            ErrorCode::INVALID_TOPIC_EXCEPTION.0
        ]
    );
    assert_eq!(response.topics[0].name.as_ref().unwrap().as_str(), "t");
    // An empty list does not mean all topics.
    let none = MetadataRequest::default().with_topics(Some(Vec::new()));
    assert!(peer.call(&none, 4).await.topics.is_empty());
}

#[tokio::test]
async fn describe_cluster_lists_fenced_brokers_on_request() {
    let bench = bench();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    for version in 0..=2 {
        let response = peer.call(&DescribeClusterRequest::default(), version).await;
        let nodes: Vec<i32> = response.brokers.iter().map(|broker| broker.broker_id.0).collect();
        assert_eq!((nodes, response.controller_id.0, response.error_code), (vec![1, 2], 1, 0), "v{version}");
    }
}

#[tokio::test]
async fn partitions_are_described_page_by_page() {
    let bench = bench();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let topics = vec![
        TopicRequest::default().with_name(topic_name("t")),
        TopicRequest::default().with_name(topic_name("x")),
    ];
    let mut requested =
        DescribeTopicPartitionsRequest::default().with_topics(topics).with_response_partition_limit(1);
    let first = peer.call(&requested, 0).await;
    assert_eq!((first.topics.len(), first.topics[0].partitions[0].partition_index), (1, 0));
    let next = first.next_cursor.unwrap();
    assert_eq!((next.topic_name.as_str(), next.partition_index), ("t", 1));
    requested.cursor = Some(Cursor::default().with_topic_name(next.topic_name).with_partition_index(1));
    let second = peer.call(&requested, 0).await;
    assert_eq!(second.topics[0].partitions[0].partition_index, 1);
    assert_eq!(second.topics[1].error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.0);
    assert!(second.next_cursor.is_none());
}

#[tokio::test]
async fn configs_are_described_with_their_synonyms() {
    let bench = bench();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let resource = |kind, name: &str, keys: Option<Vec<&'static str>>| {
        let keys = keys.map(|keys| keys.into_iter().map(text).collect());
        DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configuration_keys(keys)
    };
    for version in 1..=4 {
        let resources = vec![
            resource(2, "t", None),
            resource(4, "1", None),
            resource(2, "t", Some(vec!["flush.messages"])),
            resource(4, "", None),
            resource(2, "none", None),
            resource(4, "2", None),
            resource(8, "1", None),
        ];
        let requested = DescribeConfigsRequest::default()
            .with_resources(resources)
            .with_include_synonyms(true)
            .with_include_documentation(version >= 3);
        let response = peer.call(&requested, version).await;
        let errors: Vec<i16> = response.results.iter().map(|result| result.error_code).collect();
        assert_eq!(errors, [0, 0, 0, 0, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.0, 42, 42], "v{version}");
        assert_eq!(
            response.results[0].configs.len(),
            topic_keys().count() - 2,
            "without internal.segment.bytes and quorate.tiered.backup.enable"
        );
        let has = |name| response.results[1].configs.iter().any(|config| config.name.as_str() == name);
        assert!(has("num.partitions") && !has("leader.replication.throttled.rate"));
        let fetchers =
            response.results[1].configs.iter().find(|config| config.name.as_str() == "num.replica.fetchers");
        assert!(fetchers.unwrap().value.as_deref().is_some_and(|count| count.parse::<u8>().is_ok()));
        assert!(response.results[3].configs.is_empty());
        // The effective durability, which the topic has not chosen.
        let [durability] = &response.results[2].configs[..] else { panic!("one key") };
        assert_eq!(durability.value.as_deref(), Some("1"));
        assert_eq!(durability.config_source, Source::Default as i8);
        let retention = response.results[0]
            .configs
            .iter()
            .find(|config| config.name.as_str() == "retention.bytes")
            .unwrap();
        assert_eq!(retention.synonyms.last().unwrap().name.as_str(), "log.retention.bytes");
        if version >= 3 {
            assert!(retention.documentation.as_ref().is_some_and(|text| !text.is_empty()));
        }
    }
}

#[tokio::test]
async fn configs_of_a_group_come_before_those_of_the_broker() {
    const SESSION: &str = "consumer.session.timeout.ms";
    let bench = bench();
    let broker = &bench.handlers.broker;
    let mut image = Image::clone(&broker.image_arc());
    image.group_configs.insert("g".into(), Configs::from([(SESSION.to_owned(), "50000".to_owned())]).into());
    broker.publish(image.into());
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    let resource =
        |name| DescribeConfigsResource::default().with_resource_type(32).with_resource_name(text(name));
    let resources = ["g", "none", ""].map(|name| resource(name).with_configuration_keys(None)).to_vec();
    let requested = DescribeConfigsRequest::default().with_resources(resources).with_include_synonyms(true);
    let response = peer.call(&requested, 4).await;
    let errors: Vec<i16> = response.results.iter().map(|result| result.error_code).collect();
    assert_eq!(errors, [0, 0, ErrorCode::INVALID_REQUEST.0]);
    for (group, is_set) in [(0, true), (1, false)] {
        let configs = &response.results[group].configs;
        let session = configs.iter().find(|config| config.name.as_str() == SESSION).unwrap();
        let synonyms: Vec<(&str, &str, i8)> = session
            .synonyms
            .iter()
            .map(|synonym| (synonym.name.as_str(), synonym.value.as_deref().unwrap(), synonym.source))
            .collect();
        let expected = [(SESSION, "50000", 8), ("group.consumer.session.timeout.ms", "45000", 5)];
        assert_eq!(synonyms, if is_set { &expected } else { &expected[1..] });
        let value = (session.value.as_deref(), session.config_source);
        assert_eq!(value, if is_set { (Some("50000"), 8) } else { (Some("45000"), 5) });
        assert!(!configs.iter().any(|config| config.name.as_str() == "share.assignor.offload.enable"));
    }
}

#[tokio::test]
async fn the_end_offsets_of_epochs_come_from_the_log() {
    let bench = bench();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    for version in 2..=4 {
        let partition = |index, current, epoch| {
            OffsetForLeaderPartition::default()
                .with_partition(index)
                .with_current_leader_epoch(current)
                .with_leader_epoch(epoch)
        };
        let partitions =
            vec![partition(0, 3, 3), partition(0, 2, 3), partition(1, -1, 3), partition(7, -1, 3)];
        let topic = OffsetForLeaderTopic::default().with_topic(topic_name("t")).with_partitions(partitions);
        let mut requested = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
        if version >= 3 {
            requested = requested.with_replica_id((-1).into());
        }
        let response = peer.call(&requested, version).await;
        let described: Vec<(i16, i64)> = response.topics[0]
            .partitions
            .iter()
            .map(|described| (described.error_code, described.end_offset))
            .collect();
        let expected = [
            (ErrorCode::NONE.0, 0),
            (ErrorCode::FENCED_LEADER_EPOCH.0, -1),
            (ErrorCode::NOT_LEADER_OR_FOLLOWER.0, -1),
            (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.0, -1),
        ];
        assert_eq!(described, expected, "v{version}");
    }
}

#[tokio::test]
async fn describe_quorum_fails_without_a_leader() {
    let bench = bench();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    for version in 0..=2 {
        let partition = describe_quorum_request::PartitionData::default().with_partition_index(0);
        let topic = describe_quorum_request::TopicData::default()
            .with_topic_name(topic_name("__cluster_metadata"))
            .with_partitions(vec![partition]);
        let response = peer.call(&DescribeQuorumRequest::default().with_topics(vec![topic]), version).await;
        assert_eq!(
            response.topics[0].partitions[0].error_code,
            ErrorCode::NOT_LEADER_OR_FOLLOWER.0,
            "v{version}"
        );
    }
}

#[tokio::test]
async fn before_the_image_is_loaded_requests_get_the_startup_responses() {
    let handlers = Handlers::with_limits(broker(), LIMITS);
    let mut peer = Peer::connect(&handlers, "PLAINTEXT");
    let producer = InitProducerIdRequest::default().with_transactional_id(None);
    assert_eq!(peer.call(&producer, 5).await.error_code, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS.0);
    let partition = list_offsets_request::ListOffsetsPartition::default().with_timestamp(-1);
    let topic = list_offsets_request::ListOffsetsTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![partition]);
    let requested = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    let response = peer.call(&requested, 10).await;
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER.0);
}

#[tokio::test(start_paused = true)]
async fn the_image_of_an_earlier_process_is_described_only_if_the_broker_cannot_join() {
    let current = bench().handlers.broker.image_arc();
    let image = |incarnation, topics: &Image| {
        let mut image = Image { names: topics.names.clone(), ..Image::clone(&current) };
        let own =
            BrokerRegistration { incarnation, ..BrokerRegistration::clone(&current.brokers[&NodeId(1)]) };
        image.brokers.insert(NodeId(1), own.into());
        image.into()
    };
    for (join_s, topics, controller) in [(1, 1, 1), (10, 0, 2)] {
        let restarted = Handlers::with_limits(broker(), LIMITS);
        restarted.broker.publish(image(Uuid::nil(), &Image::default()));
        let (mut peer, all) =
            (Peer::connect(&restarted, "PLAINTEXT"), MetadataRequest::default().with_topics(None));
        let joins = async {
            restarted.broker.runtime.clock.sleep(Duration::from_secs(join_s)).await;
            restarted.broker.publish(image(restarted.broker.incarnation, &current));
        };
        let response = tokio::join!(peer.call(&all, 12), joins).0;
        assert_eq!((response.topics.len(), response.controller_id.0), (topics, controller));
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_has_not_joined_does_not_forward_a_creation() {
    let mut peer = Peer::connect(&Handlers::with_limits(broker(), LIMITS), "PLAINTEXT");
    let topic = CreatableTopic::default().with_name(topic_name("t"));
    let response = peer.call(&CreateTopicsRequest::default().with_topics(vec![topic]), 7).await;
    assert_eq!(response.topics[0].error_code, ErrorCode::NOT_CONTROLLER.0);
    assert!(response.topics[0].error_message.as_ref().unwrap().contains("has not joined"));
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_has_not_joined_rejects_init_producer_id_without_waiting() {
    let handlers = Handlers::with_limits(broker(), LIMITS);
    let mut image = Image::clone(&bench().handlers.broker.image_arc());
    image.brokers.remove(&NodeId(1));
    handlers.broker.publish(image.into());
    let (clock, mut peer) = (&handlers.broker.runtime.clock, Peer::connect(&handlers, "PLAINTEXT"));
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let response = clock.timeout(Duration::from_secs(1), peer.call(&request, 5)).await.unwrap();
    assert_eq!(response.error_code, ErrorCode::COORDINATOR_LOAD_IN_PROGRESS.0);
}

#[tokio::test]
async fn transactions_have_no_coordinator_before_their_feature_is_finalized() {
    let bench = bench();
    let mut peer = Peer::connect(&bench.handlers, "PLAINTEXT");
    for (id, error) in [("tx", ErrorCode::COORDINATOR_NOT_AVAILABLE), ("", ErrorCode::INVALID_REQUEST)] {
        let requested =
            InitProducerIdRequest::default().with_transactional_id(Some(TransactionalId(text(id))));
        assert_eq!(peer.call(&requested, 5).await.error_code, error.0);
    }
}
