//! `quorate broker drain`: cordons brokers, and moves their replicas until none is left.

use std::collections::BTreeSet;

use serde_json::json;

use super::{Goal, PLANS_MAX, execute, finish, plan, report};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient},
    commands::{
        Context,
        args::{DrainArgs, ReassignArgs},
    },
    reassign::{
        cordon,
        layout::{Brokers, Layout},
        requests, throttle,
    },
    terminal::{Printer, table::list},
};

/// Drains all brokers except those of `--keep`.
pub(crate) async fn others(args: &DrainArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let may_change = !args.check && !args.reassign.dry_run;
    let layout = Layout::read(cx.cluster).await?;
    let known = layout.brokers.keys().copied().chain(layout.replicas().map(|(_, node)| node));
    let nodes = Vec::from_iter(known.filter(|node| !args.keep.contains(node)).collect::<BTreeSet<_>>());
    begin_json(&nodes, &layout, !may_change, cx.out);
    for (&node, broker) in
        layout.brokers.iter().filter(|(node, one)| one.is_cordoned && args.keep.contains(node))
    {
        // Such a broker was removed, except for the unregistration that ends its cordon.
        if may_change && !broker.is_running && layout.describe_replicas(&[node]).is_none() {
            cx.cluster.with_retries(async |cluster| cordon::remove(cluster, node).await).await?;
            outputln!("broker {node} is kept: deleted the cordon of its removal");
        } else {
            outputln!("broker {node} is kept, but {}", report::cordoned(node));
        }
    }
    if nodes.is_empty() {
        cx.out.line(format!("no broker to drain: the cluster has none besides {}", list(&args.keep)));
        return Ok(());
    }
    let replicas = layout.describe_replicas(&nodes);
    if let Some(replicas) = replicas.as_ref().filter(|_| args.check) {
        let keep = list(&args.keep);
        return Err(format!("{replicas}: move them with 'quorate broker drain --keep {keep}'").into());
    }
    // The moves of an interrupted drain may have completed, and have left their throttle.
    let removes_throttle = may_change && args.reassign.throttle.is_some();
    if replicas.is_some() || (removes_throttle && throttle::names_any(cx.cluster, &nodes).await?) {
        return drain(&nodes, layout, &args.reassign, cx).await;
    }
    // Reassignments in progress and throttles may be those of other clients.
    if may_change {
        cordon_all(cx, &nodes, &layout.brokers).await?;
    }
    report::print_drained(&cx.cluster.with_retries(requests::brokers).await?, &nodes, false);
    Ok(())
}

pub(crate) async fn named(nodes: &[i32], args: &ReassignArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let layout = Layout::read(cx.cluster).await?;
    check_known(cx.cluster, nodes, &layout).await?;
    begin_json(nodes, &layout, args.dry_run, cx.out);
    drain(nodes, layout, args, cx).await
}

fn begin_json(nodes: &[i32], layout: &Layout, is_dry_run: bool, out: &mut Printer) {
    report::begin_json(is_dry_run, out);
    out.set(
        json!({ "brokers": nodes, "cordoned_brokers": [], "drained": layout.describe_replicas(nodes).is_none() }),
    );
}

async fn drain(
    nodes: &[i32],
    mut layout: Layout,
    args: &ReassignArgs,
    cx: &mut Context<'_>,
) -> Result<(), Error> {
    for round in 0..PLANS_MAX {
        let plan = plan(Goal::Drain(nodes), layout, cx).await?;
        if args.dry_run {
            return Ok(());
        }
        if round == 0 {
            cordon_all(cx, nodes, &plan.brokers).await?;
        }
        let change = Box::pin(execute(&plan, args, cx.cluster)).await?;
        Box::pin(finish(Goal::Drain(nodes), &plan, args, cx.cluster)).await?;
        layout = Layout::read(cx.cluster).await?;
        let left = layout.describe_replicas(nodes);
        cx.out.set(json!({ "drained": left.is_none() }));
        let Some(replicas) = left else {
            for (node, broker) in &mut layout.brokers {
                broker.is_disk_full = plan.brokers.get(node).is_some_and(|before| before.is_disk_full);
            }
            report::print_drained(&layout.brokers, nodes, plan.lacks_space);
            return Ok(());
        };
        outputln!("{}", change.unwrap_or(format!("{replicas}, placed there in the meantime")));
    }
    Err("new replicas keep being placed on a drained broker: stop the creation of topics, and repeat the command".into())
}

/// Cordons the registered brokers among `nodes`. A cluster that refuses can be drained nevertheless.
async fn cordon_all(cx: &mut Context<'_>, nodes: &[i32], brokers: &Brokers) -> Result<(), Error> {
    let mut cordoned = Vec::new();
    for &node in nodes.iter().filter(|node| brokers.get(node).is_some_and(|broker| !broker.is_cordoned)) {
        let refusal = cx.cluster.with_retries(async |cluster| match cordon::set(cluster, node).await {
            Err(AttemptError::Fatal(refusal) | AttemptError::Denied(refusal)) => Ok(Some(refusal)),
            sent => sent.map(|()| None),
        });
        match refusal.await? {
            None => {
                cx.out.push("cordoned_brokers", json!(node));
                cordoned.push(node);
            }
            Some(refusal) => outputln!("not cordoned, so new topics may get replicas on {refusal}"),
        }
    }
    report::print_cordoned(brokers, &cordoned, cx.out);
    Ok(())
}

/// Rejects a mistyped node id. A broker that was unregistered during an interrupted drain may have left replicas or a throttle.
async fn check_known(cluster: &mut ClusterClient, nodes: &[i32], layout: &Layout) -> Result<(), Error> {
    let is_known =
        |node: &i32| layout.brokers.contains_key(node) || layout.replicas().any(|(_, other)| other == *node);
    let Some(node) = nodes.iter().find(|node| !is_known(node)) else { return Ok(()) };
    let unknown = format!("broker {node} is not registered and has no replicas");
    if cluster.with_retries(throttle::throttled_topics).await?.is_empty() {
        return Err(format!("{unknown}: check its node.id").into());
    }
    outputln!("{unknown}");
    Ok(())
}
