//! The requests of clients to a transaction coordinator, on a cluster with an authorizer.

use quorate_protocol::{
    bodies::{
        ListTransactionsRequest, ProducerId, TransactionalId,
        add_partitions_to_txn_request::AddPartitionsToTxnTopic, text, topic_name,
    },
    errors::ErrorCode,
    response_errors::ResponseErrors,
    unfinished_transactions::UnfinishedQuery,
};

use super::testing::{Secured, message};
use crate::{
    coordinator::transaction::partition_of_transaction,
    handler::testing::Peer,
    ids,
    metadata::{
        Image,
        internal_topics::{CONSUMER_OFFSETS, TRANSACTION_STATE},
        security::{CLUSTER_NAME, Operation::Describe, PermissionType::Allow, ResourceType},
        version::{FEATURE, TRANSACTION_VERSION},
    },
};

const NONE: ErrorCode = ErrorCode::NONE;

/// The producer of the transactional id `x`, in epoch 0.
struct Producer {
    secured: Secured,
    coordinator: i32,
    peer: Peer,
    id: ProducerId,
}

impl Producer {
    async fn start() -> Self {
        let secured = Secured::start().await;
        let find = message!(FindCoordinatorRequest { key = x().0, key_type = 1 });
        let coordinator = secured.client("admin").call(&find, 3).await.node_id.0;
        secured.settle().await;
        let mut peer = secured.connect(coordinator, "INTERNAL", "admin");
        let init =
            message!(InitProducerIdRequest { transactional_id = Some(x()), transaction_timeout_ms = 60_000 });
        let response = peer.call(&init, 5).await;
        assert_eq!((response.error_code, response.producer_epoch), (0, 0));
        Self { secured, coordinator, peer, id: response.producer_id }
    }

    fn connect(&self, user: &str) -> Peer {
        self.secured.connect(self.coordinator, "INTERNAL", user)
    }

    async fn add(&mut self, partitions: &[(&str, i32)]) -> Vec<ErrorCode> {
        let request = message!(AddPartitionsToTxnRequest {
            v3_and_below_transactional_id = x(), v3_and_below_producer_id = self.id, v3_and_below_topics = topics(partitions)
        });
        codes(&self.peer.call(&request, 3).await).split_off(1)
    }

    /// Returns the state and the topics of the transaction.
    async fn describe(&self, user: &str) -> Vec<String> {
        let request = message!(DescribeTransactionsRequest { transactional_ids = vec![x()] });
        let state = self.connect(user).call(&request, 0).await.transaction_states.remove(0);
        let topics = state.topics.iter().map(|topic| topic.topic.to_string());
        [state.transaction_state.to_string()].into_iter().chain(topics).collect()
    }
}

fn x() -> TransactionalId {
    text("x").into()
}

fn topics(partitions: &[(&str, i32)]) -> Vec<AddPartitionsToTxnTopic> {
    let topic = |name| AddPartitionsToTxnTopic::default().with_name(topic_name(name));
    partitions.iter().map(|&(name, index)| topic(name).with_partitions(vec![index])).collect()
}

fn codes(response: &impl ResponseErrors) -> Vec<ErrorCode> {
    let mut codes = Vec::new();
    response.for_each_code(&mut |code| codes.push(code));
    codes
}

#[tokio::test(start_paused = true)]
async fn one_invalid_partition_is_named_first_and_none_is_added() {
    let mut producer = Producer::start().await;
    for (invalid, error) in [
        (("orders", 1), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        (("unknown", 0), ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        ((TRANSACTION_STATE, 0), ErrorCode::TOPIC_AUTHORIZATION_FAILED),
    ] {
        assert_eq!(
            producer.add(&[("orders", 0), invalid]).await,
            [error, ErrorCode::OPERATION_NOT_ATTEMPTED]
        );
    }
    assert_eq!(producer.describe("admin").await, ["Empty"]);
}

#[tokio::test(start_paused = true)]
async fn a_copy_is_added_to_no_transaction() {
    let mut producer = Producer::start().await;
    producer.secured.cluster.create_empty_copy("copy").await;
    assert_eq!(producer.add(&[("copy", 0)]).await, [ErrorCode::POLICY_VIOLATION]);
    assert_eq!(producer.describe("admin").await, ["Empty"]);
}

#[tokio::test(start_paused = true)]
async fn a_broker_gets_a_result_for_each_partition_of_each_transaction() {
    let mut producer = Producer::start().await;
    assert_eq!(producer.add(&[("orders", 0), ("orders", 0)]).await, [NONE]);
    let both = topics(&[("orders", 0), ("payroll", 0)]);
    for (verify_only, second, described) in [(true, ErrorCode::TRANSACTION_ABORTABLE, 2), (false, NONE, 3)] {
        let request = message!(AddPartitionsToTxnRequest {
            transactions[transactional_id = x(), producer_id = producer.id, verify_only = verify_only, topics = both.clone()],
            transactions[topics = both.clone()]
        });
        let empty_id = ErrorCode::INVALID_REQUEST;
        assert_eq!(codes(&producer.peer.call(&request, 5).await), [NONE, NONE, second, empty_id, empty_id]);
        assert_eq!(producer.describe("admin").await, ["Ongoing", "orders", "payroll"][..described]);
    }
}

#[tokio::test(start_paused = true)]
async fn offsets_are_added_before_any_group_exists() {
    let mut producer = Producer::start().await;
    let request = message!(AddOffsetsToTxnRequest { transactional_id = x(), producer_id = producer.id });
    assert_eq!(codes(&producer.peer.call(&request, 4).await), [NONE]);
    assert_eq!(producer.describe("admin").await, ["Ongoing", CONSUMER_OFFSETS]);
}

#[tokio::test(start_paused = true)]
async fn only_version_5_of_end_txn_bumps_the_epoch() {
    let mut producer = Producer::start().await;
    let commit =
        message!(EndTxnRequest { transactional_id = x(), producer_id = producer.id, committed = true });
    for (version, epoch) in [(4, -1), (5, 1)] {
        assert_eq!(producer.add(&[("orders", 0)]).await, [NONE]);
        let response = producer.peer.call(&commit, version).await;
        assert_eq!((response.error_code, response.producer_epoch), (0, epoch));
        producer.secured.settle().await;
        assert_eq!(producer.describe("admin").await, ["CompleteCommit"]);
    }
    for (version, error) in [(1, ErrorCode::INVALID_PRODUCER_EPOCH), (2, ErrorCode::PRODUCER_FENCED)] {
        assert_eq!(codes(&producer.peer.call(&commit, version).await), [error]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_delayed_end_on_an_older_connection_does_not_end_the_next_transaction() {
    let mut producer = Producer::start().await;
    let newer = producer.connect("admin");
    let mut older = std::mem::replace(&mut producer.peer, newer);
    producer.add(&[("orders", 0)]).await;
    let abort = message!(EndTxnRequest { transactional_id = x(), producer_id = producer.id });
    assert_eq!(codes(&producer.peer.call(&abort, 3).await), [NONE]);
    producer.add(&[("orders", 0)]).await;
    assert_eq!(codes(&older.call(&abort, 3).await), [ErrorCode::CONCURRENT_TRANSACTIONS]);
    assert_eq!(producer.describe("admin").await, ["Ongoing", "orders"]);
}

#[tokio::test(start_paused = true)]
async fn a_list_has_the_ids_that_pass_its_filters() {
    let mut producer = Producer::start().await;
    producer.add(&[("orders", 0)]).await;
    producer.secured.settle().await;
    let all = ListTransactionsRequest::default;
    let pattern = |pattern| all().with_transactional_id_pattern(Some(text(pattern)));
    let state = |state| all().with_state_filters(vec![text(state)]);
    for (passing, failing) in [
        (state("Ongoing"), state("Empty")),
        (all(), state("ongoing")),
        (
            all().with_producer_id_filters(vec![producer.id]),
            all().with_producer_id_filters(vec![ProducerId(-1)]),
        ),
        (all().with_duration_filter(1000), all().with_duration_filter(10_000)),
        (pattern("[w-y]"), pattern("x.")),
        (pattern(""), pattern("y*")),
    ] {
        assert_eq!(producer.peer.call(&passing, 2).await.transaction_states.len(), 1, "{passing:?}");
        assert_eq!(producer.peer.call(&failing, 2).await.transaction_states, [], "{failing:?}");
    }
    assert_eq!(producer.peer.call(&state("ongoing"), 2).await.unknown_state_filters, [text("ongoing")]);
    assert_eq!(codes(&producer.peer.call(&pattern("("), 2).await), [ErrorCode::INVALID_REGULAR_EXPRESSION]);
}

#[tokio::test(start_paused = true)]
async fn responses_omit_hidden_ids_and_topics() {
    let mut producer = Producer::start().await;
    producer.add(&[("orders", 0), ("payroll", 0)]).await;
    let rights = [(Describe, ResourceType::TransactionalId, "x"), (Describe, ResourceType::Topic, "orders")];
    producer.secured.add("alice", Allow, &rights).await;
    assert_eq!(producer.describe("alice").await, ["Ongoing", "orders"]);
    for (user, count) in [("alice", 1), ("stranger", 0)] {
        let listed = producer.connect(user).call(&ListTransactionsRequest::default(), 2).await;
        assert_eq!(listed.transaction_states.len(), count);
    }
}

#[tokio::test(start_paused = true)]
async fn an_operator_finds_the_partitions_of_a_hidden_id_without_its_name() {
    let mut producer = Producer::start().await;
    producer.add(&[("orders", 0)]).await;
    producer.secured.add("alice", Allow, &[(Describe, ResourceType::Cluster, CLUSTER_NAME)]).await;
    let index = partition_of_transaction(&producer.secured.controller().image(), "x").unwrap().index;
    let id = ids::ProducerId(producer.id.0);
    let request = UnfinishedQuery { index, producers: [id].into() }.request();
    let response = producer.connect("alice").call(&request, 0).await;
    assert_eq!(UnfinishedQuery::partitions(&response), Ok([(id, "orders", 0)].into()));
    let found = &response.transaction_states[0];
    assert!(found.transactional_id.is_empty() && found.transaction_state.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_topic_is_created_neither_for_a_stranger_nor_during_an_upgrade() {
    let secured = Secured::start().await;
    let find = message!(FindCoordinatorRequest { key = x().0, key_type = 1 });
    secured.client("stranger").call(&find, 3).await;
    let mut image = Image::clone(&secured.cluster.broker(1).image_arc());
    image.features.remove(TRANSACTION_VERSION.0);
    secured.cluster.broker(1).publish(image.into());
    let response = secured.connect(1, "INTERNAL", "admin").call(&find, 3).await;
    assert_eq!(codes(&response), [ErrorCode::COORDINATOR_NOT_AVAILABLE]);
    secured.settle().await;
    assert!(secured.controller().image().topic(TRANSACTION_STATE).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_producer_gets_the_metadata_version_that_it_waits_for() {
    let secured = Secured::start().await;
    let mut image = Image::clone(&secured.cluster.broker(1).image_arc());
    image.features.insert(FEATURE.into(), 12);
    secured.cluster.broker(1).publish(image.into());
    let find = message!(FindCoordinatorRequest { key = x().0, key_type = 1 });
    let response = secured.connect(1, "INTERNAL", "admin").call(&find, 3).await;
    assert!(response.error_message.unwrap().contains("requires metadata version 13"));
}
