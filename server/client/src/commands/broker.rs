//! `quorate broker`: cordons, drains and unregisters brokers.

use serde_json::json;

use super::{Context, args::BrokerCommand, can_stop, cordon, partitions::disks, reassign::drain};
use crate::{
    Error, brokers,
    cluster::{AttemptError, ClusterClient},
    quorum,
    reassign::{layout::Layout, requests},
    terminal::{plural::plural, table::list},
};

pub(super) async fn run(command: &BrokerCommand, cx: &mut Context<'_>) -> Result<(), Error> {
    match command {
        BrokerCommand::Drain { nodes, args } => drain::named(nodes, args, cx).await,
        BrokerCommand::DrainOthers(args) => drain::others(args, cx).await,
        BrokerCommand::AcceptLoss(args) => super::accept_loss::run(args, cx).await,
        BrokerCommand::CanStop(args) => can_stop::run(args, cx).await,
        BrokerCommand::Disks(args) => disks::describe(args, cx).await,
        BrokerCommand::MoveReplica(args) => disks::move_replica(args, cx).await,
        BrokerCommand::Cordon(args) => cordon::cordon(&args.nodes, cx).await,
        BrokerCommand::Uncordon(args) => cordon::uncordon(&args.nodes, cx).await,
        BrokerCommand::Unregister { node, .. } => unregister(*node, cx).await,
        BrokerCommand::UnregisterOthers(args) => unregister_others(&args.keep, cx).await,
    }
}

/// Unregisters all brokers except `keep`, once they have stopped.
async fn unregister_others(keep: &[i32], cx: &mut Context<'_>) -> Result<(), Error> {
    cx.out.set(json!({ "unregistered_brokers": [] }));
    let mut nodes = Vec::from_iter(cx.cluster.with_retries(requests::brokers).await?.into_keys());
    nodes.retain(|node| !keep.contains(node));
    if nodes.is_empty() {
        cx.out.line(format!("no broker to unregister: the cluster has none besides {}", list(keep)));
        return Ok(());
    }
    require_drained(&nodes, keep, cx.cluster).await?;
    let stopped = cx.cluster.with_retries(async |cluster| {
        let mut others = requests::describe_cluster(cluster).await?.brokers;
        others.retain(|broker| nodes.contains(&broker.broker_id.0));
        match others.iter().find(|broker| !broker.is_fenced) {
            Some(broker) => Err(AttemptError::Retriable(format!(
                "broker {} is still running: stop it, or add it to --keep",
                broker.broker_id.0
            ))),
            None => Ok(others),
        }
    });
    let stopped = stopped.await?;
    // A broker that is not cordoned may have got replicas during the wait.
    require_drained(&nodes, keep, cx.cluster).await?;
    for broker in stopped {
        unregister(broker.broker_id.0, cx).await?;
    }
    Ok(())
}

async fn require_drained(nodes: &[i32], keep: &[i32], cluster: &mut ClusterClient) -> Result<(), Error> {
    let Some(replicas) = Layout::read(cluster).await?.describe_replicas(nodes) else { return Ok(()) };
    Err(format!("{replicas}: first run 'quorate broker drain --keep {}'", list(keep)).into())
}

async fn unregister(node: i32, cx: &mut Context<'_>) -> Result<(), Error> {
    let topics = cx.cluster.with_retries(async |cluster| cluster.topics(None, false).await).await?;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let replicas = partitions.filter(|partition| partition.replicas.contains(&node)).count();
    let has_hidden_topics = cx.cluster.with_retries(requests::has_hidden_topics).await?;
    brokers::try_unregister(cx.cluster, node).await?;
    cx.out.line(format!("unregistered broker {node}"));
    if replicas > 0 {
        outputln!("it still has {}: run 'quorate broker drain {node}'", plural(replicas, "replica"));
    } else if has_hidden_topics {
        outputln!("it may still have replicas of topics that this user may not describe");
    }
    let is_voter = quorum::is_voter(cx.cluster, node).await;
    let replica_count = (replicas > 0 || !has_hidden_topics).then_some(replicas);
    let item = json!({ "broker": node, "replica_count": replica_count, "voter": is_voter });
    cx.out.push("unregistered_brokers", item);
    if is_voter {
        outputln!(
            "it is still a voter: with Raft, run 'quorate consensus remove-voter {node}' unless it returns"
        );
    }
    Ok(())
}
