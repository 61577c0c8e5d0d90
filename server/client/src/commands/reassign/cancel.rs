//! `quorate rebalance --cancel`.

use serde_json::json;

use super::report;
use crate::{
    Error,
    commands::{Context, args::ReassignArgs},
    reassign::{requests, throttle},
    terminal::{Output, plural::plural},
};

pub(crate) async fn run(args: &ReassignArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    cx.out.set(json!({ "dry_run": args.dry_run, "moves": [], "throttle_removed": false }));
    let moves = cx.cluster.with_retries(requests::ongoing).await?;
    report::print_moves(&moves, cx.out);
    outputln!("{} to cancel", plural(moves.len(), "reassignment"));
    if args.dry_run {
        return Ok(());
    }
    requests::try_cancel(cx.cluster, &moves).await?;
    if !moves.is_empty() {
        outputln!("no reassignment is in progress; completed ones stay");
    }
    if throttle::try_remove_throttle(cx.cluster).await? {
        cx.out.print(Output::line(json!({ "throttle_removed": true }), "removed the throttle"));
    }
    cx.cluster.with_retries(requests::require_all_topics).await
}
