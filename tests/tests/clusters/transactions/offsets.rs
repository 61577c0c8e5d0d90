//! A group coordinator loads the offsets of transactions from a compacted log.

use std::{fs, path::Path, time::Duration};

use quorate_consensus::{ids::ProducerId, runtime::Runtime};
use quorate_core::protocol::{
    bodies::{EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, text},
    client::Client,
    errors::ErrorCode,
    offset_commit::{OffsetCommitPartition, OffsetCommitRequest},
    offset_fetch::{OffsetFetchGroup, OffsetFetchRequest},
    topics::TopicRef,
    txn_offset_commit::TxnOffsetCommitRequest,
};
use quorate_tests::cluster::{Backend, Cluster, wait_for};

/// The name of the topic, the group and the transactional id.
const NAME: &str = "orders";
/// The metadata of the offsets that compaction must remove.
const OBSOLETE: &str = "obsolete";
const TIMEOUT: Duration = Duration::from_secs(60);
const CONFIGS: &str = "offsets.topic.num.partitions=1\ntransaction.state.log.num.partitions=1\nlog.roll.ms=100\n\
                       offsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\n\
                       log.cleaner.backoff.ms=100\nlog.cleaner.min.cleanable.ratio=0.01\nlog.cleaner.delete.retention.ms=0\n\
                       log.segment.delete.delay.ms=0\n";

#[test]
fn committed_and_pending_offsets_survive_compaction_and_a_kill() {
    let mut cluster = Cluster::start_with(1, &Backend::Raftrs, CONFIGS);
    cluster.wait_ready();
    cluster.create_topic(NAME, 2, 1);
    let mut producer = Producer::start(cluster.bootstrap());
    for (offset, metadata, commits) in [(1, OBSOLETE, true), (2, "", true), (3, OBSOLETE, false)] {
        producer.send_offset(0, offset, metadata);
        producer.end(commits);
    }
    let directory = cluster.node(1).data().join("__consumer_offsets-0");
    wait_for("compaction", TIMEOUT, || {
        // A segment rolls at an append.
        producer.send_offset(1, 4, "");
        producer.end(true);
        (!has_obsolete_records(&directory)).then_some(())
    });
    producer.send_offset(1, 5, "");

    cluster.node(1).kill();
    cluster.node(1).start();
    cluster.wait_ready();
    assert_eq!(producer.stable_offsets(), [Ok(2), Err(ErrorCode::UNSTABLE_OFFSET_COMMIT)]);
    producer.end(true);
    wait_for("the marker", TIMEOUT, || (producer.stable_offsets() == [Ok(2), Ok(5)]).then_some(()));
}

fn has_obsolete_records(directory: &Path) -> bool {
    let mut files = fs::read_dir(directory).unwrap().flat_map(|entry| fs::read(entry?.path()));
    files.any(|bytes| String::from_utf8_lossy(&bytes).contains(OBSOLETE))
}

/// Repeats a request until its error code is 0.
fn retry<T>(address: &str, request: impl AsyncFn(Client) -> (i16, T)) -> T {
    let executor = tokio::runtime::Runtime::new().unwrap();
    wait_for("a response without an error", TIMEOUT, || {
        let (error, response) = executor.block_on(async {
            let runtime = Runtime::real();
            request(Client::connect(&runtime, address, "test", TIMEOUT).await.unwrap()).await
        });
        (error == 0).then_some(response)
    })
}

struct Producer {
    address: String,
    id: i64,
    epoch: i16,
}

impl Producer {
    fn start(address: String) -> Self {
        for key_type in [0, 1] {
            let find = FindCoordinatorRequest::default()
                .with_key_type(key_type)
                .with_coordinator_keys(vec![text(NAME)]);
            retry(&address, async |client| {
                (client.call(&find, TIMEOUT).await.unwrap().coordinators[0].error_code, ())
            });
        }
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(NAME).into()))
            .with_transaction_timeout_ms(600_000);
        let given = retry(&address, async |client| {
            let given = client.call(&init, TIMEOUT).await.unwrap();
            (given.error_code, given)
        });
        Self { address, id: given.producer_id.0, epoch: given.producer_epoch }
    }

    fn send_offset(&self, index: i32, offset: i64, metadata: &str) {
        let partition =
            OffsetCommitPartition { index, offset, leader_epoch: -1, metadata: Some(text(metadata)) };
        let commit = OffsetCommitRequest {
            group: text(NAME),
            generation: -1,
            member: text(""),
            instance: None,
            retention_ms: -1,
            topics: vec![(TopicRef::Name(text(NAME)), vec![partition])],
        };
        let (producer, producer_epoch) = (ProducerId(self.id), self.epoch);
        let request =
            TxnOffsetCommitRequest { transactional_id: text(NAME), producer, producer_epoch, commit };
        retry(&self.address, async |client| {
            let response = client.commit_txn_offsets(&request, 5, TIMEOUT).await.unwrap();
            let (_, error) = response.topics[0].1[0];
            (error.0, ())
        });
    }

    fn end(&mut self, commits: bool) {
        let request = EndTxnRequest::default()
            .with_transactional_id(text(NAME).into())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(commits);
        self.epoch = retry(&self.address, async |client| {
            let ended = client.call(&request, TIMEOUT).await.unwrap();
            (ended.error_code, ended.producer_epoch)
        });
    }

    fn stable_offsets(&self) -> Vec<Result<i64, ErrorCode>> {
        let groups =
            vec![OffsetFetchGroup { group: text(NAME), member: None, member_epoch: -1, topics: None }];
        let request = OffsetFetchRequest { groups, require_stable: true };
        let topics = retry(&self.address, async |client| {
            let group = client.fetch_offsets(&request, TIMEOUT).await.unwrap().groups.remove(0);
            (group.error.0, group.topics)
        });
        let partitions = topics.into_iter().flat_map(|(_, partitions)| partitions);
        partitions.map(|one| if one.error.is_none() { Ok(one.offset) } else { Err(one.error) }).collect()
    }
}
