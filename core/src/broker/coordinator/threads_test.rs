//! The threads of the shards, on whole nodes in one thread.

use std::{collections::BTreeMap, time::Duration};

use super::shards::ShardState;
use crate::{
    broker::{Broker, cluster_test::SimulatedCluster, config::BrokerConfig},
    metadata::internal_topics::{CONSUMER_OFFSETS, TRANSACTION_STATE},
};

/// Node 1 prefers every third partition, and follows node 2 or 3 in the first place in two of six.
const ASSIGNMENTS: [&[i32]; 6] = [&[1, 2, 3], &[2, 3, 1], &[3, 1, 2], &[1, 3, 2], &[2, 1, 3], &[3, 2, 1]];

async fn cluster(configure: fn(&mut BrokerConfig)) -> SimulatedCluster {
    let cluster = SimulatedCluster::configured(configure).await;
    for topic in [CONSUMER_OFFSETS, TRANSACTION_STATE] {
        cluster.create_assigned(topic, &ASSIGNMENTS.repeat(3)).await;
    }
    cluster.clock.sleep(Duration::from_secs(1)).await;
    cluster
}

fn set_threads(config: &mut BrokerConfig, count: i32) {
    config.file.insert("group.coordinator.threads".into(), count.to_string());
}

/// The number of led shards on each thread that has any, for both coordinators.
fn leaders_by_thread(broker: &Broker) -> [Vec<usize>; 2] {
    let (groups, transactions) = (&broker.groups, &broker.transaction_shards);
    let groups = (groups.threads(), groups.partitions_in(ShardState::Leader));
    let transactions = (transactions.threads(), transactions.partitions_in(ShardState::Leader));
    [groups, transactions].map(|(threads, led)| {
        let mut counts = BTreeMap::<usize, usize>::new();
        led.iter().for_each(|index| *counts.entry(threads[index]).or_default() += 1);
        counts.into_values().collect()
    })
}

#[tokio::test(start_paused = true)]
async fn the_shards_that_a_node_leads_are_spread_evenly_also_after_a_failover() {
    let mut cluster = cluster(|config| set_threads(config, 3)).await;
    for node in 1..=3 {
        assert_eq!(leaders_by_thread(cluster.broker(node)), [[2, 2, 2]; 2]);
    }
    cluster.kill(2);
    cluster.clock.sleep(Duration::from_secs(30)).await;
    for node in [1, 3] {
        assert_eq!(leaders_by_thread(cluster.broker(node)), [[3, 3, 3]; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn one_core_has_one_thread_and_no_thread_starts_without_a_shard() {
    let last_thread = |cluster: SimulatedCluster| cluster.broker(1).groups.threads().into_values().max();
    assert_eq!(last_thread(cluster(|_| ()).await), Some(0));
    assert_eq!(last_thread(cluster(|config| set_threads(config, i32::MAX)).await), Some(17));
}
