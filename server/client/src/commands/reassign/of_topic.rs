//! `quorate topic alter --replication-factor` and `quorate topic reassign`. They leave the moves of other topics alone.

use serde_json::json;

use super::{PLANS_MAX, queue::Queue, report, unfinished};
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
    let mut plans = 0;
    loop {
        let plan = cx
            .cluster
            .with_retries(async |cluster| Reassignment::to_replication_factor(cluster, topic, factor).await);
        let plan = plan.await?;
        if plans == 0 {
            cx.out.set(json!({ "replication_factor": factor, "moves": [] }));
        }
        plans += 1;
        match execute(topic, &plan, &args.moves, cx).await? {
            Outcome::Outdated(change) if plans < PLANS_MAX => outputln!("{change}"),
            outcome => return outcome.report(format!("topic '{topic}' has replication factor {factor}"), cx),
        }
    }
}

pub(crate) async fn reassign(args: &TopicReassignArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let TopicReassignArgs { topic, partition, replicas, .. } = args;
    let plan = cx.cluster.with_retries(async |cluster| {
        Reassignment::to_replicas(cluster, (topic, *partition), replicas).await
    });
    let plan = plan.await?;
    cx.out.set(json!({ "moves": [] }));
    let outcome = execute(topic, &plan, &args.moves, cx).await?;
    outcome.report(format!("{topic}-{partition} has the replicas {}", list(replicas)), cx)
}

enum Outcome {
    Complete,
    NotAwaited,
    /// Has the reason why another plan is needed.
    Outdated(String),
}

impl Outcome {
    fn report(self, success: String, cx: &mut Context<'_>) -> Result<(), Error> {
        match self {
            Self::Complete => cx.out.line(success),
            Self::NotAwaited => {}
            Self::Outdated(change) => return Err(unfinished(change.into())),
        }
        Ok(())
    }
}

/// Prints the plan, starts it, and waits for it, as far as `options` permit.
async fn execute(
    topic: &str,
    plan: &Reassignment,
    options: &MoveOptions,
    cx: &mut Context<'_>,
) -> Result<Outcome, Error> {
    let Reassignment { moves, warnings, planned, .. } = plan;
    cx.out.set(json!({
        "topic": topic, "dry_run": options.dry_run, "warnings": warnings, "complete": moves.is_empty(),
    }));
    report::print_plan(planned, cx.out);
    report::print_totals(planned);
    warnings.iter().for_each(|warning| outputln!("warning: {warning}"));
    if options.dry_run {
        return Ok(Outcome::NotAwaited);
    }
    if options.no_wait && !moves.is_empty() {
        plan.try_start(cx.cluster, options.throttle).await?;
        let throttle = if options.throttle.is_some() { " and to remove the throttle" } else { "" };
        cx.out.line(format!(
            "the reassignments are in progress: to wait for them{throttle}, repeat the command without --no-wait"
        ));
        return Ok(Outcome::NotAwaited);
    }
    plan.throttle(cx.cluster, options.throttle).await?;
    if let Some(change) = Box::pin(Queue::of_topic(planned, options.throttle).run(cx.cluster)).await? {
        return Ok(Outcome::Outdated(change));
    }
    finish_throttle(topic, options, cx.cluster).await.map_err(unfinished)?;
    cx.out.set(json!({ "complete": true }));
    Ok(Outcome::Complete)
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
