//! Topics on chosen brokers, and partitions whose replication is blocked.

use std::time::Duration;

use quorate_protocol::bodies::{
    BrokerId, CreateTopicsRequest,
    create_topics_request::{CreatableReplicaAssignment, CreatableTopic},
    topic_name,
};

use crate::{
    broker::cluster_test::{SimulatedCluster, client_identity},
    ids::PartitionId,
    partition::replica::Progress,
};

impl SimulatedCluster {
    /// Creates a topic with the replicas of each partition.
    pub(crate) async fn create_assigned(&self, name: &str, partitions: &[&[i32]]) {
        let assignments = (0..).zip(partitions).map(|(index, replicas)| {
            let replicas = replicas.iter().copied().map(BrokerId).collect();
            CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(replicas)
        });
        let topic = CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(assignments.collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000);
        let deadline = self.clock.now().plus(Duration::from_secs(5));
        let created = self.broker(1).forward(&request, &client_identity(), deadline).await.unwrap();
        assert_eq!(created.topics[0].error_code, 0, "{created:?}");
        self.clock.sleep(Duration::from_secs(1)).await;
    }

    /// Blocks the connections of one broker to the inter-broker listener of another.
    pub(crate) fn block_requests(&self, from: i32, to: i32) {
        let port = self.broker(to).bound().unwrap().endpoints[0].port;
        self.network.cut_port(&format!("node{from}"), &format!("node{to}"), port);
    }

    /// The progress of a partition of the topic `t` on a broker.
    pub(crate) fn progress_at(&self, node: i32, index: i32) -> Progress {
        let topic = self.broker(node).image().topic("t").unwrap().id;
        self.broker(node).replica(PartitionId { topic, index }).unwrap().progress()
    }
}
