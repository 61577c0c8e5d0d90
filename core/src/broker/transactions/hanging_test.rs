//! Open transactions in a simulated cluster, with and without a coordinator.

use std::{sync::Arc, time::Duration};

use quorate_protocol::{
    builder::BatchBuilder,
    compression::Codec,
    transaction::{TransactionResult, TransactionVersion},
};

use crate::{
    broker::cluster_test::SimulatedCluster,
    coordinator::transaction::request::{AddPartitions, EndTransaction, InitProducerId, Producer},
    ids::{Offset, PartitionId, ProducerId},
    metadata::internal_topics::{CONSUMER_OFFSETS, TRANSACTION_STATE},
    partition::{replica::Replica, unknown_producers::ProducingSince},
};

const TIMEOUT_MAX: Duration = Duration::from_secs(10);

/// The maximum and several rounds.
const LONG: Duration = Duration::from_secs(40);

const UNKNOWN: Producer = Producer { id: ProducerId(1 << 40), epoch: 3 };

/// Broker 1 has the partitions with records. Broker 2 coordinates the id "b", and broker 3 is another coordinator.
async fn cluster() -> SimulatedCluster {
    let mut cluster = SimulatedCluster::new(3);
    cluster.configure = |config| {
        config.file.insert("transaction.max.timeout.ms".into(), TIMEOUT_MAX.as_millis().to_string());
        config.file.insert("replica.lag.time.max.ms".into(), "1000".into());
    };
    for node in 1..=3 {
        cluster.start(node).await;
    }
    cluster
        .until("all brokers run", |image| image.brokers.values().filter(|broker| !broker.fenced).count() == 3)
        .await;
    cluster.create_assigned("t", &[&[1], &[1]]).await;
    cluster.create_assigned(CONSUMER_OFFSETS, &[&[1]]).await;
    cluster.create_assigned(TRANSACTION_STATE, &[&[2], &[3]]).await;
    cluster
}

/// Appends a batch without the coordinator's verification.
fn write(
    cluster: &SimulatedCluster,
    (topic, index): (&str, i32),
    producer: Producer,
    sequence: i32,
) -> Arc<Replica> {
    let topic = cluster.broker(1).image().topic(topic).unwrap().id;
    let replica = cluster.broker(1).replica(PartitionId { topic, index }).unwrap();
    let batch =
        BatchBuilder::new(Codec::None.into()).producer(producer.id, producer.epoch, sequence).transactional();
    let batch = batch.simple(cluster.clock.wall_ms(), Some(b"key"), None).build().unwrap();
    let guard = replica.verification_guard(producer.id, producer.epoch, TransactionVersion::V0).unwrap();
    replica.append_in_transaction(ProducingSince::default(), &batch, guard).unwrap();
    replica
}

/// The numbers of open and of aborted transactions.
fn transactions(replica: &Replica) -> (usize, usize) {
    let aborted = replica.with_log(|log, _| log.aborted_transactions(Offset(0)..log.end_offset()).unwrap());
    (replica.open_transactions().len(), aborted.len())
}

#[tokio::test(start_paused = true)]
async fn a_transaction_without_a_coordinator_is_aborted_after_the_maximum_timeout() {
    let cluster = cluster().await;
    let replicas = ["t", CONSUMER_OFFSETS].map(|topic| write(&cluster, (topic, 0), UNKNOWN, 0));
    for (wait, expected) in [(TIMEOUT_MAX, (1, 0)), (LONG, (0, 1))] {
        cluster.clock.sleep(wait).await;
        assert_eq!(replicas.each_ref().map(|replica| transactions(replica)), [expected; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_stays_open_while_one_coordinator_is_unavailable() {
    let mut cluster = cluster().await;
    let replica = write(&cluster, ("t", 0), UNKNOWN, 0);
    cluster.kill(3);
    cluster.clock.sleep(LONG).await;
    assert_eq!(transactions(&replica), (1, 0));
    cluster.start(3).await;
    cluster.clock.sleep(LONG).await;
    assert_eq!(transactions(&replica), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn a_transaction_stays_open_while_its_producer_writes() {
    let cluster = cluster().await;
    for sequence in 0..LONG.as_secs() as i32 {
        for topic in ["t", CONSUMER_OFFSETS] {
            assert_eq!(transactions(&write(&cluster, (topic, 0), UNKNOWN, sequence)), (1, 0));
        }
        cluster.clock.sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_whose_marker_is_delayed_protects_exactly_its_partitions() {
    let cluster = cluster().await;
    let (coordinator, id) = (cluster.broker(2), || "b".into());
    let init = InitProducerId { transactional_id: id(), timeout_ms: 5000, expected: None };
    let producer = coordinator.call_transaction("b", init).await.unwrap();
    let (partitions, version) = (vec![("t".into(), 0)], TransactionVersion::V2);
    let add = AddPartitions { transactional_id: id(), producer, partitions, version, connection: None };
    coordinator.call_transaction("b", add).await.unwrap();
    let [included, other] = [0, 1].map(|index| write(&cluster, ("t", index), producer, 0));
    cluster.block_requests(2, 1);
    let result = TransactionResult::Commit;
    let end = EndTransaction { transactional_id: id(), producer, result, version, connection: None };
    coordinator.call_transaction("b", end).await.unwrap();
    cluster.clock.sleep(LONG).await;
    assert_eq!([transactions(&included), transactions(&other)], [(1, 0), (0, 1)]);
}
