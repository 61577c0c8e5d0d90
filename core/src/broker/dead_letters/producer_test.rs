//! Dead letters on whole nodes in one thread.

use std::time::Duration;

use quorate_protocol::{
    batch::Batches, builder::BatchBuilder, compression::Codec, record_filter::DecompressedBatch,
    share::SharePartitionId,
};

use super::{DeadLetter, DeadLetterCause, DeadLetterProducer};
use crate::{
    broker::{BrokerConfig, cluster_test::SimulatedCluster},
    ids::{LeaderEpoch, Offset, PartitionId},
    partition::replica::{Acks, FetchQuery, Reader},
};

const GROUP: (i8, &str) = (32, "g");
const TARGET: (i8, &str) = (2, "dlq.g");
const CLUSTER: (i8, &str) = (4, "");

/// Key, value, and the values of the headers.
type Letter = (Option<String>, Option<String>, String);

/// Node 1 leads the partition `t-3`, whose dead letters go to `dlq.g-1`.
struct Fixture {
    cluster: SimulatedCluster,
    id: SharePartitionId,
}

impl Fixture {
    async fn without_target(configure: fn(&mut BrokerConfig)) -> Self {
        let cluster = SimulatedCluster::configured(configure).await;
        cluster.create_assigned("t", &[&[1][..]; 4]).await;
        let topic = cluster.broker(1).image().topic("t").unwrap().id;
        let fixture =
            Self { cluster, id: SharePartitionId::new("g".into(), PartitionId { topic, index: 3 }) };
        fixture.set(GROUP, "errors.deadletterqueue.topic.name", TARGET.1).await;
        fixture
    }

    async fn copying_to(replicas: &[i32], configure: fn(&mut BrokerConfig)) -> Self {
        let fixture = Self::without_target(configure).await;
        fixture.cluster.create_assigned(TARGET.1, &[replicas; 2]).await;
        fixture.set(TARGET, "errors.deadletterqueue.group.enable", "true").await;
        fixture.set(GROUP, "errors.deadletterqueue.copy.record.enable", "true").await;
        fixture
    }

    async fn set(&self, resource: (i8, &str), key: &str, value: &str) {
        self.cluster.set_config(resource, key, value).await;
        self.cluster.clock.sleep(Duration::from_millis(100)).await;
    }

    async fn append(&self, codec: Codec, records: &[(Option<&str>, &str)]) {
        let now_ms = self.cluster.clock.wall_ms();
        let batch = records.iter().fold(BatchBuilder::new(codec.into()), |batch, (key, value)| {
            batch.simple(now_ms, key.map(str::as_bytes), Some(value.as_bytes()))
        });
        let replica = self.cluster.broker(1).replica(self.id.partition).unwrap();
        let written = replica.append_as_leader(&batch.build().unwrap(), Acks::All).unwrap();
        replica.acknowledged(&written, Acks::All).await.unwrap();
    }

    async fn produce(&self, letters: &[DeadLetter]) -> Result<(), String> {
        let broker = self.cluster.broker(1);
        let parts = broker.parts.get().unwrap();
        let producer = DeadLetterProducer::new(&parts.replication, &parts.remote_reads);
        producer.produce(&self.id, letters).await.map_err(|error| error.to_string())
    }

    fn letters(&self, index: i32) -> Vec<Letter> {
        let image = self.cluster.broker(1).image_arc();
        let topic = image.topic(TARGET.1).unwrap();
        let leader = self.cluster.broker(topic.partition(index).unwrap().leader.0);
        let replica = leader.replica(PartitionId { topic: topic.id, index }).unwrap();
        let query = FetchQuery {
            reader: Reader::Consumer,
            from: Offset(0),
            leader_epoch: LeaderEpoch::NONE,
            last_epoch: LeaderEpoch::NONE,
            max_bytes: 16 << 20,
            at_least_one: true,
        };
        let bytes = replica.read(&query).unwrap().region.unwrap().read().unwrap();
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let mut letters = Vec::new();
        for batch in Batches::of(&bytes) {
            for record in DecompressedBatch::new(&batch.unwrap()).unwrap().records().map(Result::unwrap) {
                let names = ["topic", "partition", "offset", "group", "delivery.count", "message"];
                assert!(
                    record
                        .headers
                        .map(|header| text(header.name))
                        .eq(names.map(|name| format!("__dlq.errors.{name}")))
                );
                let headers: Vec<_> = record.headers.map(|header| text(header.value.unwrap())).collect();
                letters.push((record.key.map(text), record.value.map(text), headers.join(" ")));
            }
        }
        letters
    }
}

fn rejected(first_offset: i64, last_offset: i64) -> DeadLetter {
    DeadLetter { first_offset, last_offset, delivery_count: 1, cause: DeadLetterCause::Rejected }
}

fn letter(offset: i64, key: Option<&str>, value: Option<&str>) -> Letter {
    (key.map(str::to_owned), value.map(str::to_owned), format!("t 3 {offset} g 1 Offset rejected by client."))
}

#[tokio::test(start_paused = true)]
async fn letters_copy_the_records_that_exist_to_a_local_or_remote_leader() {
    for replicas in [[1, 2], [2, 3]] {
        let fixture = Fixture::copying_to(&replicas, |_| ()).await;
        fixture.append(Codec::None, &[(None, "deleted"), (Some("a"), "1")]).await;
        fixture.append(Codec::Zstd, &[(None, "2"), (None, "accepted"), (Some("b"), "4")]).await;
        fixture
            .cluster
            .broker(1)
            .replica(fixture.id.partition)
            .unwrap()
            .delete_records(Some(Offset(1)))
            .unwrap();
        let exhausted =
            DeadLetter { delivery_count: 5, cause: DeadLetterCause::DeliveryLimit, ..rejected(4, 4) };
        assert_eq!(fixture.produce(&[rejected(0, 2), exhausted]).await, Ok(()));
        let last = (
            Some("b".into()),
            Some("4".into()),
            "t 3 4 g 5 Offset delivery count exceeded the threshold.".into(),
        );
        assert_eq!(
            fixture.letters(1),
            [letter(0, None, None), letter(1, Some("a"), Some("1")), letter(2, None, Some("2")), last]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_above_the_limit_of_a_compacted_target_becomes_a_letter_with_key_and_empty_value() {
    // Only the leader of the target has the limit.
    let fixture = Fixture::copying_to(&[2], |config| {
        if config.node.0 == 2 {
            config.file.insert("message.max.bytes".into(), "2000".into());
        }
    })
    .await;
    fixture.set(TARGET, "cleanup.policy", "compact").await;
    let (large, small) = ("x".repeat(3000), "y".repeat(1500));
    fixture.append(Codec::Lz4, &[(Some("a"), &small), (Some("b"), &large), (None, &small)]).await;
    assert_eq!(fixture.produce(&[rejected(0, 2)]).await, Ok(()));
    let expected = [
        letter(0, Some("a"), Some(&small)),
        letter(1, Some("g:t:3:1"), Some("")),
        letter(2, Some("g:t:3:2"), Some(&small)),
    ];
    assert_eq!(fixture.letters(1), expected);

    fixture.set(TARGET, "max.message.bytes", "100").await;
    assert!(fixture.produce(&[rejected(0, 0)]).await.unwrap_err().contains("raise max.message.bytes"));
}

#[tokio::test(start_paused = true)]
async fn each_obstacle_names_its_remedy_and_a_missing_topic_is_created_on_request() {
    let mut fixture = Fixture::without_target(|_| ()).await;
    let error =
        async |fixture: &Fixture| fixture.produce(&[rejected(0, 9999)]).await.err().unwrap_or_default();
    assert!(
        error(&fixture)
            .await
            .contains("does not exist: create it with errors.deadletterqueue.group.enable=true")
    );
    fixture.set(CLUSTER, "errors.deadletterqueue.auto.create.topics.enable", "true").await;
    fixture.set(CLUSTER, "errors.deadletterqueue.topic.name.prefix", "other.").await;
    assert!(error(&fixture).await.contains("does not begin with \"other.\""));
    fixture.set(CLUSTER, "errors.deadletterqueue.topic.name.prefix", "dlq").await;
    // The leader of the new topic may not serve it yet.
    if !error(&fixture).await.is_empty() {
        fixture.cluster.clock.sleep(Duration::from_secs(1)).await;
        assert_eq!(error(&fixture).await, "");
    }
    assert!(fixture.letters(0).into_iter().eq((0..10_000).map(|offset| letter(offset, None, None))));

    fixture.set(TARGET, "errors.deadletterqueue.group.enable", "false").await;
    assert!(error(&fixture).await.contains("does not accept dead letters"));
    fixture.cluster.create_assigned("dlq.offline", &[&[2]]).await;
    fixture.set((2, "dlq.offline"), "errors.deadletterqueue.group.enable", "true").await;
    fixture.set(GROUP, "errors.deadletterqueue.topic.name", "dlq.offline").await;
    fixture.cluster.kill(2);
    assert!(error(&fixture).await.contains("dlq.offline-0 has not acknowledged"));
    fixture.set(GROUP, "errors.deadletterqueue.topic.name", "").await;
    assert_eq!(error(&fixture).await, "");
}
