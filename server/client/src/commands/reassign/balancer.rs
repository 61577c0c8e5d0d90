//! `quorate rebalance --status`, `--hold` and `--resume`.

use std::time::Duration;

use quorate_metadata::balancer::BalancerStatus;
use serde_json::json;

use crate::{
    Error,
    commands::Context,
    reassign::balancer::{balancer_status, balancer_summary, set_hold},
    terminal::{
        table::tabulate,
        units::{duration, size},
    },
};

pub(crate) async fn status(cx: &mut Context<'_>) -> Result<(), Error> {
    let status = read(cx).await?;
    let rows = status.moves.iter().map(|one| {
        row! {
            "topic": one.topic, "partition": one.index, "replicas": one.from, "target_replicas": one.to,
            "copied_bytes": one.bytes => size(one.bytes), "reason": one.reason,
        }
    });
    let (moves, table) = tabulate(["TOPIC", "PARTITION", "REPLICAS", "TARGET", "TO COPY", "REASON"], rows);
    let demoted = status.demoted.iter().map(|one| json!({ "broker": one.node, "sync_ms": one.sync_ms }));
    let blockers = status.blockers.iter().map(|one| json!({ "cause": one.cause, "text": one.text }));
    cx.out.set(json!({
        "mode": status.mode, "held_until_ms": status.held_until_ms, "moves": moves, "queued_move_count": status.queued_moves,
        "queued_bytes": status.queued_bytes, "demoted_brokers": Vec::from_iter(demoted), "blockers": Vec::from_iter(blockers),
        "waits": status.waits,
    }));
    if !status.moves.is_empty() {
        output!("{table}\n");
    }
    cx.out.line(balancer_summary(&status));
    status.demoted.iter().for_each(|broker| cx.out.line(broker.describe()));
    status.blockers.iter().for_each(|blocker| cx.out.line(format!("blocked: {}", blocker.text)));
    status.waits.iter().for_each(|wait| cx.out.line(wait));
    Ok(())
}

/// Begins a hold, or ends it.
pub(crate) async fn hold(time: Option<Duration>, cx: &mut Context<'_>) -> Result<(), Error> {
    read(cx).await?;
    let (time, now_ms) = (time.filter(|time| !time.is_zero()), cx.cluster.runtime.clock.wall_ms());
    let until_ms =
        time.map(|time| now_ms.saturating_add(i64::try_from(time.as_millis()).unwrap_or(i64::MAX)));
    cx.cluster.with_retries(async |cluster| set_hold(cluster, until_ms).await).await?;
    cx.out.set(json!({ "held_until_ms": until_ms }));
    cx.out.line(time.map_or_else(
        || "the balancer is not on hold".to_owned(),
        |time| format!("the balancer is on hold for {}: it starts no move and demotes no broker. Moves in progress continue", duration(time)),
    ));
    Ok(())
}

async fn read(cx: &mut Context<'_>) -> Result<BalancerStatus, Error> {
    let status = cx.cluster.with_retries(balancer_status).await?;
    status.ok_or_else(|| {
        "the active controller has no balancer: it runs an earlier release or Apache Kafka".into()
    })
}
