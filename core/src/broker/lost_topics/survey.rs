//! Collects the lists of logs from all brokers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;

use crate::{
    broker::{metadata_log::remote_node::RemoteNode, replication::Replication},
    ids::NodeId,
    metadata::{
        Image,
        lost_topics::{self, LostTopic, StoredLog},
    },
    runtime::NodeListener,
};

/// The time for a broker to read two small files of each of its partitions.
const LIST_TIMEOUT: Duration = Duration::from_secs(20);

/// The logs on the brokers of an image.
pub(super) struct Survey {
    pub(super) image: Arc<Image>,
    /// The brokers that have listed their logs.
    pub(super) present: BTreeSet<NodeId>,
    pub(super) lost: Vec<LostTopic>,
    /// The other brokers, with the cause.
    missing: BTreeMap<NodeId, String>,
}

impl Survey {
    /// Lists the logs of `topics`, or of all topics if none is named.
    pub(super) async fn of(replication: &Replication, topics: &[String]) -> Self {
        let image = replication.node.image_arc();
        let lists = image
            .brokers
            .keys()
            .map(async |&broker| (broker, logs_of(replication, &image, broker, topics).await));
        let (mut logs, mut missing) = (BTreeMap::new(), BTreeMap::new());
        for (broker, list) in join_all(lists).await {
            match list {
                Ok(list) => drop(logs.insert(broker, list)),
                Err(cause) => drop(missing.insert(broker, cause)),
            }
        }
        Self { lost: lost_topics::find(&image, &logs), present: logs.into_keys().collect(), missing, image }
    }

    /// Describes the brokers that have not listed their logs, except for those that are given up.
    pub(super) fn missing_brokers(&self, is_given_up: impl Fn(NodeId) -> bool) -> Option<String> {
        let missing = self.missing.iter().filter(|(broker, _)| !is_given_up(**broker));
        let causes: Vec<String> = missing.map(|(broker, cause)| format!("broker {broker} {cause}")).collect();
        (!causes.is_empty()).then(|| causes.join(", "))
    }

    /// Returns whether the last recovery has continued without a broker, and that has not registered since.
    pub(super) fn is_absent(&self, broker: NodeId) -> bool {
        let loss = self.image.generation.as_ref().and_then(|generation| generation.loss.as_ref());
        let registered_at = u64::try_from(self.image.broker_epoch(broker).0).unwrap_or(0);
        loss.is_some_and(|loss| loss.absent.contains(&broker) && registered_at <= loss.origin.0)
    }
}

/// Lists the logs of this node on another thread.
pub(crate) async fn local_logs(
    replication: &Replication,
    topics: Vec<String>,
) -> Result<Vec<StoredLog>, String> {
    let dirs = replication.storage.dirs.clone();
    let listed = replication.node.runtime.tasks.run_blocking(move || dirs.list(&topics)).await;
    listed.ok_or("the node stops")?.map_err(|error| error.to_string())
}

async fn logs_of(
    replication: &Replication,
    image: &Image,
    broker: NodeId,
    topics: &[String],
) -> Result<Vec<StoredLog>, String> {
    let node = &replication.node;
    if !image.is_active(broker) {
        return Err("is not running".to_owned());
    }
    let failed = |cause: &dyn std::fmt::Display| format!("does not list its logs ({cause})");
    if broker == node.id() {
        return local_logs(replication, topics.to_vec()).await.map_err(|cause| failed(&cause));
    }
    let endpoint = node.inter_broker_endpoint(broker).ok_or("lacks the inter-broker listener")?;
    let remote =
        RemoteNode::connect(&node.runtime, NodeListener::InterBroker, &endpoint, node.config.timings.connect);
    let listed = async { remote.await?.logs_of(topics.to_vec(), LIST_TIMEOUT).await };
    match listed.await.map_err(|error| failed(&error))? {
        (responder, logs) if responder == broker => Ok(logs),
        (other, _) => Err(failed(&format!("{endpoint} is node {other}"))),
    }
}
