//! `quorate topic alter --replication-factor` and `quorate topic reassign`. They leave the moves of other topics alone.

use serde_json::json;

use super::{queue::Queue, report, unfinished};
use crate::{
    Error,
    cluster::ClusterClient,
    commands::{
        Context,
        args::{MoveOptions, TopicAlterArgs, TopicReassignArgs},
    },
    reassign::{Reassignment, requests, throttle},
    terminal::table::list,
};

pub(crate) async fn change_factor(
    args: &TopicAlterArgs,
    factor: i16,
    cx: &mut Context<'_>,
) -> Result<(), Error> {
    let (topic, factor) = (&args.topic, usize::from(factor.unsigned_abs()));
    let plan = cx
        .cluster
        .with_retries(async |cluster| Reassignment::to_replication_factor(cluster, topic, factor).await);
    let plan = plan.await?;
    cx.out.set(json!({ "replication_factor": factor }));
    if execute(topic, &plan, &args.moves, cx).await? {
        cx.out.line(format!("topic '{topic}' has replication factor {factor}"));
    }
    Ok(())
}

pub(crate) async fn reassign(args: &TopicReassignArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let TopicReassignArgs { topic, partition, replicas, .. } = args;
    let plan = cx.cluster.with_retries(async |cluster| {
        Reassignment::to_replicas(cluster, (topic, *partition), replicas).await
    });
    if execute(topic, &plan.await?, &args.moves, cx).await? {
        cx.out.line(format!("{topic}-{partition} has the replicas {}", list(replicas)));
    }
    Ok(())
}

/// Prints the plan, starts it, and waits for it, as far as `options` permit. Returns whether it is complete.
async fn execute(
    topic: &str,
    plan: &Reassignment,
    options: &MoveOptions,
    cx: &mut Context<'_>,
) -> Result<bool, Error> {
    let Reassignment { moves, warnings, planned, .. } = plan;
    cx.out.set(json!({
        "topic": topic, "dry_run": options.dry_run, "moves": [], "warnings": warnings, "complete": moves.is_empty(),
    }));
    report::print_plan(planned, cx.out);
    report::print_totals(planned);
    warnings.iter().for_each(|warning| outputln!("warning: {warning}"));
    if options.dry_run {
        return Ok(false);
    }
    if options.no_wait && !moves.is_empty() {
        plan.try_start(cx.cluster, options.throttle).await?;
        let throttle = if options.throttle.is_some() { " and to remove the throttle" } else { "" };
        cx.out.line(format!(
            "the reassignments are in progress: to wait for them{throttle}, repeat the command without --no-wait"
        ));
        return Ok(false);
    }
    plan.throttle(cx.cluster, options.throttle).await?;
    Box::pin(Queue::of_topic(planned, options.throttle).run(cx.cluster)).await?;
    finish_throttle(topic, options, cx.cluster).await.map_err(unfinished)?;
    cx.out.set(json!({ "complete": true }));
    Ok(true)
}

async fn finish_throttle(
    topic: &str,
    options: &MoveOptions,
    cluster: &mut ClusterClient,
) -> Result<(), Error> {
    let is_throttled =
        cluster.with_retries(async |cluster| throttle::is_throttled(cluster, topic).await).await?;
    if is_throttled && cluster.with_retries(requests::ongoing).await?.iter().any(|one| one.topic == topic) {
        outputln!(
            "other partitions of topic '{topic}' are moving, so its throttle stays: to remove it after them, repeat the command \
             with --throttle"
        );
    } else if is_throttled && options.throttle.is_some() {
        throttle::remove_from(cluster, topic).await?;
    } else if is_throttled {
        outputln!(
            "topic '{topic}' has an earlier throttle, which stays: repeat the command with --throttle to remove it"
        );
    }
    Ok(())
}
