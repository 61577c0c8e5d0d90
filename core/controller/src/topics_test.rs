use std::collections::BTreeMap;

use proptest::prelude::*;
use quorate_consensus::{
    ids::{NodeId, TopicId},
    runtime::Rng,
};
use quorate_metadata::{Command, command::RegisterBroker, configs::Configs, testing::*};
use quorate_protocol::errors::ErrorCode;

use super::*;

fn plan(
    metadata: &TestMetadata,
    requests: &[TopicRequest],
) -> Vec<Result<(PlannedTopic, Command), ErrorCode>> {
    let (file, rng) = (Configs::new(), Rng::seeded(5));
    let topics = TopicPlanner { image: &metadata.image, node: NodeId(1), file: &file, rng: &rng };
    plan_topics(topics, requests).map(|plan| plan.map_err(|error| error.code)).collect()
}

fn request(name: &str, partitions: i32, replication_factor: i16) -> TopicRequest {
    let id = TopicId(uuid::Uuid::from_u128(name.bytes().fold(1, |id, byte| id << 8 | u128::from(byte))));
    TopicRequest { id, name: name.to_owned(), partitions, replication_factor, ..TopicRequest::default() }
}

fn assigned(name: &str, assignments: &[(i32, &[i32])]) -> TopicRequest {
    let nodes = |nodes: &[i32]| nodes.iter().copied().map(NodeId).collect();
    let assignments = assignments.iter().map(|(partition, n)| (*partition, nodes(n))).collect();
    TopicRequest { assignments, ..request(name, -1, -1) }
}

/// Returns brokers with these racks; `true` fences a broker.
fn racked(racks: &[(&str, bool)]) -> TestMetadata {
    let mut metadata = TestMetadata::bootstrapped(&[]);
    for (node, (rack, fenced)) in (1..).zip(racks) {
        let rack = Some((*rack).to_owned());
        metadata.accept(Command::RegisterBroker(RegisterBroker { rack, ..registration(node, 1) }));
        if !fenced {
            metadata.unfence(node);
        }
    }
    metadata
}

#[test]
fn invalid_topics_get_kafkas_error_codes() {
    let mut metadata = TestMetadata::with_brokers(3, &[]);
    metadata.create("a.b", &[&[1]], &[]);
    metadata.register(4, 1);
    let config = |name: &str, value: Option<&str>| TopicRequest {
        configs: vec![(name.to_owned(), value.map(str::to_owned))],
        ..request("x", 1, 1)
    };
    let cases = [
        (request("a.b", 1, 1), ErrorCode::TOPIC_ALREADY_EXISTS),
        (request("a_b", 1, 1), ErrorCode::INVALID_TOPIC_EXCEPTION),
        (request("", 1, 1), ErrorCode::INVALID_TOPIC_EXCEPTION),
        (request("__cluster_metadata", 1, 1), ErrorCode::INVALID_REQUEST),
        (request("..", 1, 1), ErrorCode::INVALID_TOPIC_EXCEPTION),
        (request("ü", 1, 1), ErrorCode::INVALID_TOPIC_EXCEPTION),
        (request("a/b", 1, 1), ErrorCode::INVALID_TOPIC_EXCEPTION),
        (request(&"n".repeat(250), 1, 1), ErrorCode::INVALID_TOPIC_EXCEPTION),
        (request("x", 0, 1), ErrorCode::INVALID_PARTITIONS),
        (request("x", -2, 1), ErrorCode::INVALID_PARTITIONS),
        (request("x", i32::MAX, 1), ErrorCode::POLICY_VIOLATION),
        (request("x", 1, 0), ErrorCode::INVALID_REPLICATION_FACTOR),
        (request("x", 1, -2), ErrorCode::INVALID_REPLICATION_FACTOR),
        (request("x", 1, 5), ErrorCode::INVALID_REPLICATION_FACTOR),
        (config("retention.mss", Some("1")), ErrorCode::INVALID_CONFIG),
        (config("retention.ms", Some("x")), ErrorCode::INVALID_CONFIG),
        (config("retention.ms", None), ErrorCode::INVALID_CONFIG),
        (assigned("x", &[(0, &[9])]), ErrorCode::INVALID_REPLICA_ASSIGNMENT),
        (assigned("x", &[(0, &[1, 1])]), ErrorCode::INVALID_REPLICA_ASSIGNMENT),
        (assigned("x", &[(0, &[])]), ErrorCode::INVALID_REPLICA_ASSIGNMENT),
        (assigned("x", &[(1, &[1])]), ErrorCode::INVALID_REPLICA_ASSIGNMENT),
        (assigned("x", &[(0, &[1]), (0, &[1])]), ErrorCode::INVALID_REPLICA_ASSIGNMENT),
        (assigned("x", &[(0, &[1]), (1, &[1, 2])]), ErrorCode::INVALID_REPLICA_ASSIGNMENT),
        (assigned("x", &[(0, &[4])]), ErrorCode::INVALID_REPLICA_ASSIGNMENT),
        (TopicRequest { partitions: 1, ..assigned("x", &[(0, &[1])]) }, ErrorCode::INVALID_REQUEST),
        (TopicRequest { replication_factor: 1, ..assigned("x", &[(0, &[1])]) }, ErrorCode::INVALID_REQUEST),
    ];
    for (request, code) in cases {
        assert_eq!(plan(&metadata, std::slice::from_ref(&request))[0], Err(code), "{request:?}");
    }
    let twice = [request("x", 1, 1), request("x", 2, 1), request("y", 1, 1)];
    let codes: Vec<_> = plan(&metadata, &twice).into_iter().map(|plan| plan.err()).collect();
    assert_eq!(codes, [Some(ErrorCode::INVALID_REQUEST), Some(ErrorCode::INVALID_REQUEST), None]);
    let many = [request("x", 9_000, 1), request("y", 2_000, 1)];
    let codes: Vec<_> = plan(&metadata, &many).into_iter().map(|plan| plan.err()).collect();
    assert_eq!(codes, [None, Some(ErrorCode::POLICY_VIOLATION)]);
}

#[test]
fn missing_values_come_from_the_cluster_configs() {
    let mut metadata =
        TestMetadata::with_brokers(3, &[("num.partitions", "4"), ("default.replication.factor", "2")]);
    let (planned, command) = plan(&metadata, &[request("x", -1, -1)]).remove(0).unwrap();
    assert_eq!((planned.partitions, planned.replication_factor), (4, 2));
    metadata.accept(command);
    assert!(metadata.topic("x").partitions.iter().all(|partition| partition.isr.len() == 2));
    let (_, command) = plan(&metadata, &[assigned("y", &[(1, &[3, 1]), (0, &[2, 3])])]).remove(0).unwrap();
    metadata.accept(command);
    assert_eq!(metadata.state("y"), (2, vec![2, 3], vec![]));
}

#[test]
fn a_topic_is_deleted_by_name_or_by_id() {
    let mut metadata = TestMetadata::with_brokers(1, &[]);
    let id = metadata.create("a", &[&[1]], &[]);
    let delete = |metadata: &TestMetadata, name: Option<&str>, id: TopicId, file: &[(&str, &str)]| {
        let file = file.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let rng = Rng::seeded(1);
        let topics = TopicPlanner { image: &metadata.image, node: NodeId(1), file: &file, rng: &rng };
        plan_deletion(&topics, name, id).map(|(_, _, command)| command).map_err(|error| error.code)
    };
    let nil = TopicId::default();
    assert_eq!(delete(&metadata, Some("b"), nil, &[]), Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    assert_eq!(delete(&metadata, None, topic_id("b"), &[]), Err(ErrorCode::UNKNOWN_TOPIC_ID));
    assert_eq!(delete(&metadata, Some("a"), id, &[]), Err(ErrorCode::INVALID_REQUEST));
    let off = &[("delete.topic.enable", "false")];
    assert_eq!(delete(&metadata, Some("a"), nil, off), Err(ErrorCode::TOPIC_DELETION_DISABLED));
    assert_eq!(delete(&metadata, Some("a"), nil, &[]), delete(&metadata, None, id, &[]));
    let command = delete(&metadata, None, id, &[]).unwrap();
    metadata.accept(command);
}

#[test]
fn partitions_are_added_to_a_topic_and_errors_are_kafkas() {
    let mut metadata = TestMetadata::with_brokers(3, &[]);
    metadata.create("orders", &[&[1, 2], &[2, 3]], &[]);
    metadata.create("__consumer_offsets", &[&[1]], &[]);
    let plan = |metadata: &TestMetadata, topic: &str, count, assignments: Option<&[&[i32]]>| {
        let (file, rng) = (Configs::new(), Rng::seeded(5));
        let topics = TopicPlanner { image: &metadata.image, node: NodeId(1), file: &file, rng: &rng };
        let nodes = |nodes: &&[i32]| nodes.iter().copied().map(NodeId).collect();
        let assignments = assignments.map(|assignments| assignments.iter().map(nodes).collect());
        plan_partitions(&topics, &PartitionsRequest { topic: topic.to_owned(), count, assignments })
    };
    type Assignments<'a> = Option<&'a [&'a [i32]]>;
    let cases: [(&str, i32, Assignments<'_>, ErrorCode); 9] = [
        ("other", 3, None, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        ("orders", 2, None, ErrorCode::INVALID_PARTITIONS),
        ("orders", 1, None, ErrorCode::INVALID_PARTITIONS),
        ("orders", -1, None, ErrorCode::INVALID_PARTITIONS),
        ("orders", i32::MAX, None, ErrorCode::POLICY_VIOLATION),
        ("__consumer_offsets", 2, None, ErrorCode::INVALID_PARTITIONS),
        ("orders", 4, Some(&[&[1, 2]]), ErrorCode::INVALID_REPLICA_ASSIGNMENT),
        ("orders", 3, Some(&[&[1]]), ErrorCode::INVALID_REPLICA_ASSIGNMENT),
        ("orders", 3, Some(&[&[1, 9]]), ErrorCode::INVALID_REPLICA_ASSIGNMENT),
    ];
    for (topic, count, assignments, code) in cases {
        let error = plan(&metadata, topic, count, assignments).unwrap_err();
        assert_eq!(error.code, code, "{topic} {count} {assignments:?}: {}", error.message);
    }
    let assigned = plan(&metadata, "orders", 3, Some(&[&[3, 1]])).unwrap();
    let placed = plan(&metadata, "orders", 5, None).unwrap();
    metadata.accept(assigned);
    assert_eq!(metadata.run(placed).unwrap_err().to_string(), "topic 'orders' has 3 partitions by now");
    metadata.accept(plan(&metadata, "orders", 5, None).unwrap());
    let topic = metadata.image.topic("orders").unwrap();
    assert_eq!(topic.partitions.len(), 5);
    assert_eq!(topic.partition(2).unwrap().leader, NodeId(3));
    assert!(topic.partitions.iter().all(|partition| partition.isr.len() == 2 && partition.has_leader()));
}

#[test]
fn partitions_that_are_added_during_a_reassignment_have_the_higher_replication_factor() {
    let (one, two): (&[i32], &[i32]) = (&[1], &[2, 3]);
    for (original, target) in [(one, two), (two, one)] {
        let mut metadata = TestMetadata::with_brokers(3, &[]);
        metadata.create("t", &[original], &[]);
        metadata.accept(Command::ReassignPartitions(reassignment("t", Some(target))));
        let (file, rng) = (Configs::new(), Rng::seeded(5));
        let topics = TopicPlanner { image: &metadata.image, node: NodeId(1), file: &file, rng: &rng };
        let request = PartitionsRequest { topic: "t".to_owned(), count: 2, assignments: None };
        metadata.accept(plan_partitions(&topics, &request).unwrap());
        assert_eq!(metadata.image.topic("t").unwrap().partition(1).unwrap().replicas.len(), 2);
    }
}

#[test]
fn replicas_are_spread_over_racks_and_brokers() {
    let metadata = racked(&[
        ("a", false),
        ("a", false),
        ("a", false),
        ("b", false),
        ("b", false),
        ("b", false),
        ("c", false),
        ("c", false),
        ("c", false),
    ]);
    let placed = place(&metadata.image, 90, 3, &Rng::seeded(7)).unwrap();
    let rack = |node: NodeId| metadata.image.brokers[&node].rack.clone();
    let (mut leaders, mut replicas) = (BTreeMap::<NodeId, u32>::new(), BTreeMap::<NodeId, u32>::new());
    for nodes in &placed {
        let racks: std::collections::BTreeSet<_> = nodes.iter().map(|node| rack(*node)).collect();
        assert_eq!(racks.len(), 3, "{nodes:?}");
        *leaders.entry(nodes[0]).or_default() += 1;
        nodes.iter().for_each(|node| *replicas.entry(*node).or_default() += 1);
    }
    assert!(leaders.len() == 9 && leaders.values().all(|count| (9..=11).contains(count)), "{leaders:?}");
    assert!(replicas.values().all(|count| (28..=32).contains(count)), "{replicas:?}");
}

#[test]
fn fenced_brokers_are_used_last_and_are_never_preferred_leaders() {
    let metadata = racked(&[("a", false), ("a", true), ("b", false), ("b", false)]);
    for nodes in place(&metadata.image, 20, 3, &Rng::seeded(1)).unwrap() {
        assert_ne!(nodes[0], NodeId(2));
        let mut sorted = nodes.to_vec();
        sorted.sort_unstable();
        sorted.dedup();
        assert_eq!(sorted.len(), 3);
    }
    let alone = racked(&[("a", true)]);
    assert_eq!(place(&alone.image, 1, 1, &Rng::seeded(1)), Err(PlacementError::AllFenced));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn replicas_are_on_distinct_brokers_and_as_many_racks_as_possible_with_a_live_leader(
        brokers in prop::collection::vec((0usize..4, prop::bool::weighted(0.2)), 1..12),
        (partitions, wanted, seed) in (1usize..40, 1usize..6, any::<u64>()),
    ) {
        let names = ["a", "b", "c", "d"];
        let racks: Vec<(&str, bool)> = brokers.iter().map(|(rack, fenced)| (names[*rack], *fenced)).collect();
        let metadata = racked(&racks);
        let live = racks.iter().filter(|(_, fenced)| !fenced).count();
        match place(&metadata.image, partitions, wanted, &Rng::seeded(seed)) {
            Err(PlacementError::AllFenced) => prop_assert_eq!(live, 0),
            Err(PlacementError::TooFewBrokers { .. }) => prop_assert!(wanted > racks.len()),
            Ok(placed) => {
                prop_assert_eq!(placed.len(), partitions);
                let all: std::collections::BTreeSet<&str> = racks.iter().map(|(rack, _)| *rack).collect();
                for nodes in placed {
                    let distinct: std::collections::BTreeSet<_> = nodes.iter().collect();
                    prop_assert_eq!(distinct.len(), wanted);
                    prop_assert!(metadata.image.is_active(nodes[0]));
                    let on: std::collections::BTreeSet<_> =
                        nodes.iter().map(|node| metadata.image.brokers[node].rack.clone()).collect();
                    prop_assert_eq!(on.len(), wanted.min(all.len()));
                }
            }
        }
    }
}
