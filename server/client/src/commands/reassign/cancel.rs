//! `quorate rebalance --cancel`.

use serde_json::json;

use super::{progress::POLL_INTERVALS, report};
use crate::{
    Error,
    cluster::ClusterClient,
    commands::{Context, args::ReassignArgs},
    reassign::{Move, balancer_status, requests, throttle},
    terminal::{Output, plural::plural},
};

pub(crate) async fn run(args: &ReassignArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    cx.out.set(json!({ "dry_run": args.dry_run, "moves": [], "throttle_removed": false }));
    let moves = cx.cluster.with_retries(requests::ongoing).await?;
    report::print_moves(&moves, cx.out);
    outputln!("{} to cancel", plural(moves.len(), "reassignment"));
    let status = cx.cluster.with_retries(balancer_status).await?;
    if status.is_some_and(|status| {
        !status.moves.is_empty() && status.mode != "off" && status.held_until_ms.is_none()
    }) {
        outputln!(
            "the balancer will plan its moves again, unless you run 'quorate rebalance --hold DURATION'"
        );
    }
    if args.dry_run {
        return Ok(());
    }
    cancel_all(cx.cluster, &moves).await?;
    if !moves.is_empty() {
        outputln!("no reassignment is in progress; completed ones stay");
    }
    if throttle::try_remove_throttle(cx.cluster).await? {
        cx.out.print(Output::line(json!({ "throttle_removed": true }), "removed the throttle"));
    }
    cx.cluster.with_retries(requests::require_all_topics).await
}

/// Also cancels the moves that a running command starts before it notices the cancellation. Between two of its polls, it may have
/// none in progress.
async fn cancel_all(cluster: &mut ClusterClient, moves: &[Move]) -> Result<(), Error> {
    const ROUNDS_MAX: usize = 5;
    const QUIET_POLLS: usize = 20;
    let mut moves = moves.to_vec();
    for _ in 0..ROUNDS_MAX {
        requests::try_cancel(cluster, &moves).await?;
        for _ in 0..QUIET_POLLS {
            cluster.runtime.clock.sleep(POLL_INTERVALS.after(0)).await;
            moves = cluster.with_retries(requests::ongoing).await?;
            if !moves.is_empty() {
                break;
            }
        }
        if moves.is_empty() {
            return Ok(());
        }
    }
    Err("reassignments keep starting: stop the other client or hold the balancer, and repeat the command"
        .into())
}
