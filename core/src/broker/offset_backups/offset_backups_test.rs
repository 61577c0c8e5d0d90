//! Backups and imports in a simulated cluster.

use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::{
    bodies::{
        CreateTopicsRequest, DeleteTopicsRequest,
        create_topics_request::{CreatableTopic, CreatableTopicConfig},
        delete_topics_request::DeleteTopicState,
        text, topic_name,
    },
    errors::ErrorCode,
    restore_topic::RestoreTopicRequest,
};

use super::*;
use crate::{
    broker::{
        Broker,
        cluster_test::{SimulatedCluster, client_identity, live},
        controller::requester::Requester,
        internal_topics,
    },
    coordinator::group::{
        offsets::OffsetAndMetadata,
        partition_of_group,
        request::{CommitOffsets, FetchOffsets, MemberIdentity, OffsetCommit},
    },
    runtime::Moment,
    tiered::{
        backup::{MetadataBackup, OffsetsBackup},
        keys,
        memory::MemoryStore,
    },
};

const GROUP: &str = "g";

/// Has the empty tiered topic `orders`. Offsets are uploaded every minute.
struct Setup {
    cluster: SimulatedCluster,
    store: Arc<MemoryStore>,
    /// The object of the group's shard.
    key: String,
}

impl Setup {
    async fn start() -> Self {
        let (mut cluster, store) = (SimulatedCluster::new(3), Arc::new(MemoryStore::new()));
        cluster.store = Some(store.clone());
        cluster.configure = |config| {
            let keys = [
                ("quorate.tiered.url", "memory"),
                ("quorate.tiered.backup.interval.ms", "60000"),
                ("offsets.topic.num.partitions", "3"),
            ];
            config.file.extend(keys.map(|(key, value)| (key.to_owned(), value.to_owned())));
        };
        for node in 1..=3 {
            cluster.start(node).await;
        }
        cluster.until("all brokers run", |image| live(image) == 3).await;
        let tiered = CreatableTopicConfig::default()
            .with_name(text("remote.storage.enable"))
            .with_value(Some(text("true")));
        let orders = CreatableTopic::default().with_name(topic_name("orders")).with_configs(vec![tiered]);
        let (orders, broker) = (orders.with_num_partitions(1).with_replication_factor(3), cluster.broker(1));
        let topics = vec![orders, internal_topics::creation(broker, CONSUMER_OFFSETS)];
        let request = CreateTopicsRequest::default().with_topics(topics);
        broker.forward_for(&request, &Requester::node(), deadline(&cluster)).await.unwrap();
        cluster.clock.sleep(Duration::from_secs(5)).await;
        let key = keys::offsets_backup(partition_of_group(&broker.image(), GROUP).unwrap().index);
        Self { cluster, store, key }
    }

    fn any(&self) -> &Broker {
        self.cluster.broker(*self.cluster.nodes.keys().next().unwrap())
    }

    fn coordinator(&self) -> &Broker {
        let image = self.any().image_arc();
        self.cluster.broker(image.partition(partition_of_group(&image, GROUP).unwrap()).unwrap().leader.0)
    }

    async fn pass(&self, seconds: u64) {
        self.cluster.clock.sleep(Duration::from_secs(seconds)).await;
    }

    async fn commit(&self, offset: i64) {
        let value = OffsetAndMetadata {
            offset,
            leader_epoch: 0,
            metadata: "".into(),
            commit_time_ms: 0,
            expire_time_ms: None,
        };
        let topic_id = self.any().image().names["orders"];
        let request = CommitOffsets {
            group: GROUP.into(),
            identity: MemberIdentity { member: "".into(), instance: None },
            generation: -1,
            supports_group_id_not_found: true,
            offsets: vec![OffsetCommit { topic: "orders".into(), topic_id, partition: 0, value }],
        };
        assert_eq!(self.coordinator().call_group(GROUP, request).await, Ok(vec![ErrorCode::NONE]));
    }

    async fn fetch(&self) -> Result<Option<i64>, ErrorCode> {
        let topics = Some(vec![("orders".into(), vec![0])]);
        let request = FetchOffsets { group: GROUP.into(), member: None, topics, require_stable: false };
        let topics = self.coordinator().call_group(GROUP, request).await?;
        Ok(topics[0].partitions[0].1.as_ref().map(|stored| stored.offset))
    }

    fn object(&self) -> OffsetsBackup {
        OffsetsBackup::decode(&self.store.objects()[&self.key]).unwrap()
    }

    fn backed_up(&self) -> Vec<i64> {
        self.object().offsets.values().map(|stored| stored.offset).collect()
    }

    fn metadata(&self) -> MetadataBackup {
        MetadataBackup::decode(&self.store.objects()[keys::METADATA_BACKUP]).unwrap()
    }
}

fn deadline(cluster: &SimulatedCluster) -> Moment {
    cluster.clock.now().plus(Duration::from_secs(10))
}

#[tokio::test(start_paused = true)]
async fn a_restored_topic_waits_for_its_offsets_through_damage_and_a_failover() {
    let mut setup = Setup::start().await;
    setup.commit(5).await;
    let request = DeleteTopicsRequest::default()
        .with_topics(vec![DeleteTopicState::default().with_name(Some(topic_name("orders")))]);
    setup.any().forward(&request, &client_identity(), deadline(&setup.cluster)).await.unwrap();
    setup.pass(3).await;
    assert_eq!((setup.fetch().await, setup.backed_up()), (Ok(None), vec![5]));
    let coordinator = setup.coordinator().id().0;
    setup.cluster.kill(coordinator);
    setup.pass(10).await;
    assert!(setup.backed_up() == [5] && setup.object().writer.leader_epoch.0 > 0);

    let intact = setup.store.objects()[&setup.key].clone();
    setup.store.insert(&setup.key, Bytes::from_static(b"damaged"));
    setup.cluster.start(coordinator).await;
    setup.pass(5).await;
    let successor = setup.coordinator().id().0;
    let mut request = RestoreTopicRequest::default();
    "orders".clone_into(&mut request.topic);
    // The successor has the object in its memory, and notices the damage only when it writes.
    setup.any().forward(&request, &client_identity(), deadline(&setup.cluster)).await.unwrap();
    setup.pass(10).await;
    assert_eq!(setup.fetch().await, Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS));
    assert!(setup.coordinator().backup_status().problem.unwrap().contains("Put an intact version back"));
    setup.cluster.kill(successor);
    setup.pass(10).await;
    assert_eq!(setup.fetch().await, Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS));
    assert_eq!(setup.any().image().tiered.restores.len(), 1);

    setup.store.insert(&setup.key, intact);
    setup.cluster.until("the restore ends", |image| image.tiered.restores.is_empty()).await;
    assert_eq!((setup.fetch().await, setup.backed_up()), (Ok(Some(0)), vec![0]));
    assert_eq!(setup.coordinator().backup_status().problem, None);
}

#[tokio::test(start_paused = true)]
async fn only_changes_are_uploaded_and_a_later_history_is_never_replaced() {
    let mut setup = Setup::start().await;
    assert!(!setup.store.objects().contains_key(&setup.key));
    setup.commit(5).await;
    setup.pass(61).await;
    let (offsets, metadata) = (setup.object(), setup.metadata());
    assert_eq!(setup.backed_up(), [5]);
    setup.commit(5).await;
    let (controller, coordinator) = (setup.cluster.controller(), setup.coordinator().id().0);
    let other = (1..=3).find(|node| ![controller, coordinator].contains(node)).unwrap();
    setup.cluster.kill(other);
    setup.pass(10).await;
    setup.cluster.start(other).await;
    setup.pass(51).await;
    assert_eq!((setup.object(), setup.metadata()), (offsets.clone(), metadata.clone()));
    setup.cluster.create(other, "parcels").await.unwrap();
    setup.pass(3).await;
    assert!(setup.metadata().index > metadata.index);

    let (mut offsets, mut metadata) = (offsets, metadata);
    (offsets.writer.losses, metadata.losses) = (1, 1);
    setup.store.insert(&setup.key, offsets.to_object());
    setup.store.insert(keys::METADATA_BACKUP, metadata.to_object());
    setup.commit(6).await;
    setup.cluster.create(other, "letters").await.unwrap();
    setup.pass(62).await;
    assert_eq!((setup.object(), setup.metadata()), (offsets, metadata));
    let status = setup.cluster.broker(controller).backup_status();
    assert!(
        status.metadata_age > Some(Duration::from_mins(1))
            && status.problem.unwrap().contains("a successor of this node")
    );
}
