//! `quorate broker accept-loss`: admits a broker that waits because it has lost the last complete replica of partitions.

use quorate_consensus::ids::NodeId;
use quorate_metadata::version::MetadataVersion;
use quorate_protocol::accept_loss::{AcceptLossRequest, AcceptLossResponse};
use serde_json::json;

use super::{Context, args::AcceptLossArgs};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT},
    terminal::{confirmation::confirm, escape::escaped, json, plural::plural},
};

pub(super) async fn run(args: &AcceptLossArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let (node, mut request) = (args.node, AcceptLossRequest::default());
    request.node = NodeId(node);
    let lost = send(&request, cx.cluster).await?;
    let (count, listed) = (lost.count, lost.partitions.len() as u64);
    let partitions = Vec::from_iter(lost.partitions.iter().map(|name| json::partition(name)));
    cx.out.set(
        json!({ "broker": node, "lost_partition_count": count, "lost_partitions": partitions, "accepted": false }),
    );
    outputln!(
        "Broker {node} has lost its disk, and with it the last complete replica of {}:",
        plural(count, "partition")
    );
    lost.partitions.iter().for_each(|name| outputln!("  {}", escaped(name)));
    if count > listed {
        outputln!("  and {} more", count - listed);
    }
    outputln!(
        "Their records are lost, except those on an outdated replica. If the old disk still exists, start the broker with \
         it instead: that loses nothing."
    );
    if !args.yes {
        confirm()?;
    }
    request.loss = lost.loss;
    send(&request, cx.cluster).await?;
    cx.out.set(json!({ "accepted": true }));
    outputln!(
        "broker {node} is registered with its new disk; 'quorate doctor' lists partitions that remain without a leader"
    );
    Ok(())
}

async fn send(request: &AcceptLossRequest, cluster: &mut ClusterClient) -> Result<AcceptLossResponse, Error> {
    let attempt = async |cluster: &mut ClusterClient| {
        let response = cluster.send_own(request, MetadataVersion::Mirrors, REQUEST_TIMEOUT).await?;
        let subject = format!("broker {}", request.node);
        AttemptError::check(response.error, &subject, response.message.as_deref())?;
        Ok(response)
    };
    cluster.with_retries(attempt).await
}
