//! The removal of prefixes in a simulated cluster.

use std::time::Duration;

use quorate_protocol::bodies::{DeleteTopicsRequest, delete_topics_request::DeleteTopicState, topic_name};

use crate::{
    broker::{cluster_test::client_identity, tiering::testing::TieredCluster},
    tiered::{backup::MetadataBackup, keys},
};

#[tokio::test(start_paused = true)]
async fn a_cluster_removes_no_prefix_while_a_restored_one_has_its_bucket() {
    let mut cluster = TieredCluster::new(1, 1, &[]).await;
    cluster.upload("a").await;
    let (manifest, bucket) = (cluster.manifest_key(), cluster.bucket.clone());
    cluster.kill(1);
    let own = bucket.memory.objects()[keys::METADATA_BACKUP].clone();
    let mut restored = MetadataBackup::decode(&own).unwrap();
    restored.losses += 10;
    bucket.memory.insert(keys::METADATA_BACKUP, restored.to_object());
    cluster.configure = |config| {
        let file = [("quorate.tiered.url", "file:///bucket"), ("quorate.tiered.topic.delete.delay.ms", "0")];
        config.file.extend(file.map(|(key, value)| (key.to_owned(), value.to_owned())));
    };
    cluster.start(1).await;
    cluster.clock.sleep(Duration::from_secs(30)).await;

    let orders = DeleteTopicState::default().with_name(Some(topic_name("orders")));
    let request = DeleteTopicsRequest::default().with_topics(vec![orders]);
    let deadline = cluster.clock.now().plus(Duration::from_secs(10));
    cluster.broker(1).forward(&request, &client_identity(), deadline).await.unwrap();
    cluster.clock.sleep(Duration::from_secs(30)).await;
    assert_eq!(cluster.broker(1).image().tiered.retired.len(), 1);
    assert!(bucket.memory.objects().contains_key(&manifest));

    bucket.memory.insert(keys::METADATA_BACKUP, own);
    cluster.clock.sleep(Duration::from_secs(30)).await;
    assert!(cluster.broker(1).image().tiered.retired.is_empty());
    assert!(!bucket.memory.objects().contains_key(&manifest));
}
