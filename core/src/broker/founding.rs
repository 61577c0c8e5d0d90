//! The reasons for which a controller does not serve a new cluster: it may be one whose disks are missing.

use super::node::NodeContext;
use crate::{ids::NodeId, metadata::configs::keys::QUORATE_CLUSTER_CREATE_ENABLE};

const NODES_MAX: usize = 20;

const REMEDY: &str = "If the disks of the controllers are not mounted, stop them, and mount the disks. If the metadata is lost, see \
                      docs/recovery.md";

impl NodeContext {
    /// Records a node of another cluster. One that connects to a cluster in use is at fault itself.
    pub(super) fn record_foreign_node(&self, node: NodeId) {
        let (image, mut nodes) = (self.image(), self.foreign_nodes.lock());
        if self.config.roles.controller
            && image.topics.is_empty()
            && !image.brokers.contains_key(&node)
            && nodes.len() < NODES_MAX
        {
            nodes.insert(node);
        }
    }

    /// Describes why this controller founds no cluster, or doubts the one that it has founded.
    #[must_use]
    pub fn founding_problem(&self) -> Option<String> {
        let image = self.image();
        if image.bootstrap.is_none()
            && image.controller.is_some()
            && !self.value(QUORATE_CLUSTER_CREATE_ENABLE)
        {
            return Some(format!(
                "the controllers have no metadata, and {}=false forbids a new cluster. {REMEDY}",
                QUORATE_CLUSTER_CREATE_ENABLE.name
            ));
        }
        let mut nodes = self.foreign_nodes.lock();
        nodes.retain(|node| !image.brokers.contains_key(node));
        let names = Vec::from_iter(nodes.iter().map(ToString::to_string)).join(", ");
        (!nodes.is_empty()).then(|| {
            format!(
                "this cluster is new, and these brokers of an existing one take it for theirs: {names}. {REMEDY}. If the new \
                 cluster is intended, empty the directories of these brokers, or stop them and start this node again"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_protocol::internal::ConnectionPurpose;

    use super::*;
    use crate::broker::{
        cluster_test::{SimulatedCluster, live},
        controller::service,
    };

    #[tokio::test(start_paused = true)]
    async fn the_key_forbids_a_new_cluster_and_no_existing_one() {
        let mut cluster = SimulatedCluster::new(1);
        for (is_enabled, runs) in [(false, false), (true, true), (false, true)] {
            cluster.configure = match is_enabled {
                true => |_| {},
                false => |config| {
                    drop(
                        config.file.insert(QUORATE_CLUSTER_CREATE_ENABLE.name.to_owned(), "false".to_owned()),
                    )
                },
            };
            cluster.start(1).await;
            cluster.clock.sleep(Duration::from_secs(10)).await;
            let node = cluster.broker(1);
            assert_eq!((live(&node.image()) == 1, node.founding_problem().is_none()), (runs, runs));
            cluster.kill(1);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_broker_of_another_cluster_is_a_problem_only_of_a_new_one() {
        for is_new in [true, false] {
            let cluster = SimulatedCluster::of_three().await;
            let mut hello = cluster.broker(1).hello(ConnectionPurpose::Observe);
            (hello.cluster, hello.node) = (uuid::Uuid::max(), NodeId(7));
            if !is_new {
                cluster.create(2, "orders").await.unwrap();
                cluster.clock.sleep(Duration::from_secs(1)).await;
            }
            (1..=3).for_each(|node| assert!(!service::hello(cluster.broker(node), &hello).error.is_none()));
            assert_eq!(
                cluster.broker(1).founding_problem().is_some_and(|problem| problem.contains("theirs: 7")),
                is_new
            );
            assert_eq!(cluster.create(2, "other").await.unwrap().topics[0].error_code != 0, is_new);
        }
    }
}
