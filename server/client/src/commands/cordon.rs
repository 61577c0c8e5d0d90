//! `quorate broker cordon` and `uncordon`.

use serde_json::json;

use super::{Context, reassign::print_cordoned};
use crate::{
    Error,
    cluster::ClusterClient,
    reassign::{cordon, layout::Brokers, requests},
};

pub(super) async fn cordon(nodes: &[i32], cx: &mut Context<'_>) -> Result<(), Error> {
    cx.out.set(json!({ "cordoned_brokers": [] }));
    let brokers = check_registered(nodes, cx.cluster).await?;
    for &node in nodes {
        cx.cluster.with_retries(async |cluster| cordon::set(cluster, node).await).await?;
        cx.out.push("cordoned_brokers", json!(node));
    }
    print_cordoned(&brokers, nodes, cx.out);
    Ok(())
}

pub(super) async fn uncordon(nodes: &[i32], cx: &mut Context<'_>) -> Result<(), Error> {
    cx.out.set(json!({ "uncordoned_brokers": [] }));
    check_registered(nodes, cx.cluster).await?;
    for &node in nodes {
        // In one attempt, because only the broker that has forwarded the change is known to have applied it.
        let brokers = cx.cluster.with_retries(async |cluster| {
            cordon::remove(cluster, node).await?;
            requests::brokers(cluster).await
        });
        if brokers.await?.get(&node).is_some_and(|broker| broker.is_cordoned) {
            return Err(format!(
                "broker {node} is cordoned by its config file: remove cordoned.log.dirs there, and restart it"
            )
            .into());
        }
        cx.out.push("uncordoned_brokers", json!(node));
        cx.out.line(format!(
            "broker {node} is uncordoned: new topics and 'quorate rebalance' place replicas on it"
        ));
    }
    Ok(())
}

async fn check_registered(nodes: &[i32], cluster: &mut ClusterClient) -> Result<Brokers, Error> {
    let brokers = cluster.with_retries(requests::brokers).await?;
    let unknown = nodes.iter().find(|node| !brokers.contains_key(node));
    unknown
        .map_or(Ok(brokers), |node| Err(format!("broker {node} is not registered: check its node.id").into()))
}
