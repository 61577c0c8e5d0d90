//! `quorate broker`: drains and unregisters brokers.

use super::{
    args::BrokerCommand,
    reassign::{self, Goal},
};
use crate::{brokers, cluster::ClusterClient, quorum, reassign::requests, terminal::plural::plural};

pub(super) async fn run(command: &BrokerCommand, cluster: ClusterClient) -> Result<(), String> {
    match command {
        BrokerCommand::Drain { nodes, args } => reassign::run(Goal::Drain(nodes), args, cluster).await,
        BrokerCommand::Unregister { node, .. } => unregister(*node, cluster).await,
    }
}

async fn unregister(node: i32, mut cluster: ClusterClient) -> Result<(), String> {
    let topics = cluster.retry(async |cluster| cluster.topics(None, false).await).await?;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let replicas = partitions.filter(|partition| partition.replicas.contains(&node)).count();
    let has_hidden_topics = cluster.retry(requests::has_hidden_topics).await?;
    brokers::unregister(&mut cluster, node).await?;
    outputln!("unregistered broker {node}");
    if replicas > 0 {
        outputln!("it still has {}: run 'quorate broker drain {node}'", plural(replicas, "replica"));
    } else if has_hidden_topics {
        outputln!("it may still have replicas of topics that this user may not describe");
    }
    if quorum::is_voter(&mut cluster, node).await {
        outputln!(
            "it is still a voter: with Raft, run 'quorate consensus remove-voter {node}' unless it returns"
        );
    }
    Ok(())
}
