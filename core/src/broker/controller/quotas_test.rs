use quorate_protocol::{
    bodies::{
        AlterClientQuotasRequest, DescribeClientQuotasRequest,
        alter_client_quotas_request::{EntityData, EntryData, OpData},
        text,
    },
    errors::ErrorCode,
};

use super::{
    requester::Requester,
    testing::{TIMEOUT, User, create, delete, grow},
};
use crate::broker::cluster_test::SimulatedCluster;

const OK: ErrorCode = ErrorCode::NONE;
const EXCEEDED: ErrorCode = ErrorCode::THROTTLING_QUOTA_EXCEEDED;

/// Sets or removes the mutation rates of client ids.
fn alter(rates: &[(Option<&str>, Option<f64>)]) -> AlterClientQuotasRequest {
    let entries = rates.iter().map(|(name, rate)| {
        let entity =
            EntityData::default().with_entity_type(text("client-id")).with_entity_name(name.map(text));
        let op = OpData::default().with_key(text("controller_mutation_rate")).with_remove(rate.is_none());
        EntryData::default().with_entity(vec![entity]).with_ops(vec![op.with_value(rate.unwrap_or_default())])
    });
    AlterClientQuotasRequest::default().with_entries(entries.collect())
}

/// A client of a broker that is not the active controller.
fn connect(cluster: &SimulatedCluster) -> User {
    User::connect(cluster, cluster.controller() % 3 + 1, "INTERNAL", "alice")
}

#[tokio::test(start_paused = true)]
async fn valid_changes_are_described_by_the_broker_that_has_received_them() {
    let cluster = SimulatedCluster::of_three().await;
    let client = connect(&cluster);
    let described = async || {
        let entries = client.call(DescribeClientQuotasRequest::default()).await.entries.unwrap();
        let entries =
            entries.iter().map(|entry| (entry.entity[0].entity_name.clone(), entry.values[0].value));
        let mut entries: Vec<_> = entries.collect();
        entries.sort_by(|one, other| one.0.cmp(&other.0));
        entries
    };
    let twice = (Some("c"), Some(1.0));
    let request = alter(&[(None, Some(1.5)), (Some("a"), Some(2.0)), (Some("b"), Some(0.0)), twice, twice]);
    // The response has Kafka's order of the entities.
    let expected = [OK, ErrorCode::INVALID_REQUEST, OK, ErrorCode::INVALID_REQUEST];
    assert_eq!(client.codes(request.clone().with_validate_only(true)).await, expected);
    assert_eq!(described().await, []);
    assert_eq!(client.codes(request).await, expected);
    assert_eq!(described().await, [(None, 1.5), (Some(text("a")), 2.0)]);
    client.call(alter(&[(Some("a"), None)])).await;
    assert_eq!(described().await, [(None, 1.5)]);
}

/// The expected orders are those of Kafka 4.4.
#[tokio::test(start_paused = true)]
async fn entities_and_values_have_the_order_of_kafka() {
    let [producer, consumer, request, mutation] =
        ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
    let entry = |parts: &[(&str, Option<&str>)], keys: &[&str]| {
        let part = |&(kind, name): &(&str, Option<&str>)| {
            EntityData::default().with_entity_type(text(kind)).with_entity_name(name.map(text))
        };
        let ops = keys.iter().map(|key| OpData::default().with_key(text(*key)).with_value(5.0));
        EntryData::default().with_entity(parts.iter().map(part).collect()).with_ops(ops.collect())
    };
    let entries = vec![
        entry(&[("user", Some("ann")), ("client-id", Some("app"))], &[producer, consumer, request, mutation]),
        entry(&[("user", Some("bob"))], &[producer, request]),
        entry(&[("client-id", None)], &[producer, consumer, mutation]),
        entry(&[("user", None), ("client-id", Some("x"))], &[producer]),
        entry(&[("user", Some("zed"))], &[request, mutation]),
        entry(&[("client-id", Some("app"))], &[producer, consumer]),
        entry(&[("user", Some("eve"))], &[producer]),
    ];
    let expected: [(&str, &[&str]); 7] = [
        ("app ann", &[producer, consumer, mutation, request]),
        ("zed", &[mutation, request]),
        ("x -", &[producer]),
        ("eve", &[producer]),
        ("bob", &[request, producer]),
        ("app", &[consumer, producer]),
        ("-", &[consumer, mutation, producer]),
    ];
    let cluster = SimulatedCluster::of_three().await;
    let client = connect(&cluster);
    let altered = client.call(AlterClientQuotasRequest::default().with_entries(entries)).await.entries;
    let described = client.call(DescribeClientQuotasRequest::default()).await.entries.unwrap();
    assert_eq!([altered.len(), described.len()], [expected.len(); 2]);
    for ((altered, described), (names, keys)) in altered.iter().zip(&described).zip(expected) {
        assert!(
            altered.entity.iter().map(|part| part.entity_name.as_deref().unwrap_or("-")).eq(names.split(' '))
        );
        assert!(
            described
                .entity
                .iter()
                .map(|part| part.entity_name.as_deref().unwrap_or("-"))
                .eq(names.split(' '))
        );
        assert_eq!(Vec::from_iter(described.values.iter().map(|value| value.key.as_str())), keys, "{names}");
    }
}

#[tokio::test(start_paused = true)]
async fn mutations_are_rejected_until_the_debt_is_paid_off() {
    let cluster = SimulatedCluster::of_three().await;
    let client = connect(&cluster);
    client.call(alter(&[(Some("app"), Some(1.0))])).await;
    let response = client.call(create(&["a", "b"], 15)).await;
    assert_eq!((response.topics[0].error_code, response.topics[1].error_code), (OK.0, EXCEEDED.0));
    assert_eq!(response.throttle_time_ms, 4000);
    assert_eq!(connect(&cluster).codes(grow(&["a"], 16)).await, [EXCEEDED]);
    assert_eq!(connect(&cluster).codes(delete(&["a"])).await, [EXCEEDED]);
    // The connection is muted until the bucket has tokens.
    assert_eq!(client.codes(delete(&["a"])).await, [OK]);
    assert_eq!(client.codes(create(&["b"], 1)).await, [EXCEEDED]);
}

#[tokio::test(start_paused = true)]
async fn old_clients_are_served_and_muted_and_nodes_are_exempt() {
    let cluster = SimulatedCluster::of_three().await;
    let client = connect(&cluster);
    client.call(alter(&[(None, Some(1.0))])).await;
    let response = client.call_in(create(&["a", "b"], 15), 5).await;
    assert_eq!((response.topics[1].error_code, response.throttle_time_ms), (OK.0, 19_000));
    let sent = cluster.clock.now();
    client.call(DescribeClientQuotasRequest::default()).await;
    assert_eq!(cluster.clock.now().since(sent).as_secs(), 19);
    let (request, node) = (create(&["c", "d"], 15), Requester::node());
    let response = cluster.broker(1).forward_for(&request, &node, sent.plus(TIMEOUT)).await.unwrap();
    assert_eq!((response.topics[1].error_code, response.throttle_time_ms), (OK.0, 0));
}
