//! An operator who cordons disks, moves replicas between them, and ends the hold of a version.

use std::time::Duration;

use quorate_core::{
    metadata::version::{FEATURE, MIRROR_VERSION, MetadataVersion},
    protocol::bodies::{
        AlterReplicaLogDirsRequest, UpdateFeaturesRequest,
        alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic},
        text, topic_name,
        update_features_request::FeatureUpdateKey,
    },
};

use super::{ClusterClient, REQUEST_TIMEOUT, SharedHistory, admin::Admin};
use crate::topics::Topic;

/// Kafka's resource type of a broker.
const BROKER: i8 = 4;

/// Cordons one disk or one broker for a while.
pub(super) async fn cordon(client: ClusterClient, history: SharedHistory) {
    let ids = client.topology.brokers.iter().map(ToString::to_string);
    let brokers = Vec::from_iter(ids.zip(client.topology.bootstrap_servers()));
    let mut admin = Admin::new(Vec::new(), client, history);
    pause(&admin.client, 4000).await;
    let dirs = if admin.client.rng.below(2) == 0 { "*".to_owned() } else { any_dir(&admin.client) };
    if let Some((broker, address)) = admin.client.any_of(&brokers) {
        admin.client.bootstrap = vec![address.clone()];
        admin.alter_configs((BROKER, broker), &[("cordoned.log.dirs", &dirs)]).await;
        pause(&admin.client, 3000).await;
        while admin.alter_configs((BROKER, broker), &[("cordoned.log.dirs", "")]).await.is_none() {
            admin.pause().await;
        }
    }
}

pub(super) async fn move_replicas(topics: &[Topic], mut client: ClusterClient, history: SharedHistory) {
    while !history.lock().is_calm() {
        pause(&client, 600).await;
        let moved = client.any_of(topics).map(|topic| {
            AlterReplicaLogDirTopic::default()
                .with_name(topic_name(topic.name))
                .with_partitions((0..topic.partitions).collect())
        });
        let dir = AlterReplicaLogDir::default()
            .with_path(text(any_dir(&client)))
            .with_topics(Vec::from_iter(moved));
        if let Some(broker) = client.any_broker().await {
            let _ = broker
                .call(&AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]), REQUEST_TIMEOUT)
                .await;
        }
    }
}

/// Some runs end before the upgrade.
pub(super) async fn upgrade(mut client: ClusterClient) {
    pause(&client, 20_000).await;
    for (name, level) in [(FEATURE, MetadataVersion::LATEST.level()), MIRROR_VERSION] {
        let update =
            FeatureUpdateKey::default().with_feature(text(name)).with_max_version_level(level as i16);
        let request =
            UpdateFeaturesRequest::default().with_feature_updates(vec![update]).with_timeout_ms(1000);
        if let Some(broker) = client.any_broker().await {
            let _ = broker.call(&request, REQUEST_TIMEOUT).await;
        }
    }
}

fn any_dir(client: &ClusterClient) -> String {
    client.any_of(&client.topology.log_dirs).map(|dir| dir.display().to_string()).unwrap_or_default()
}

async fn pause(client: &ClusterClient, most_ms: u64) {
    client.clock.sleep(Duration::from_millis(1 + client.rng.below(most_ms))).await;
}
