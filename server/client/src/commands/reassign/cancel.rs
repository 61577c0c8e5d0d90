//! `quorate rebalance --cancel`.

use serde_json::json;

use super::report;
use crate::{
    cluster::ClusterClient,
    commands::args::ReassignArgs,
    reassign::{requests, throttle},
    terminal::{json, plural::plural},
};

pub(crate) async fn run(args: &ReassignArgs, mut cluster: ClusterClient) -> Result<(), String> {
    json::print(json!({ "dry_run": args.dry_run, "moves": [], "throttle_removed": false }));
    let moves = cluster.retry(requests::ongoing).await?;
    report::print_moves(&moves);
    outputln!("{} to cancel", plural(moves.len(), "reassignment"));
    if args.dry_run {
        return Ok(());
    }
    requests::cancel(&mut cluster, &moves).await?;
    if !moves.is_empty() {
        outputln!("no reassignment is in progress; completed ones stay");
    }
    if throttle::remove_throttle(&mut cluster).await? {
        json::print(json!({ "throttle_removed": true }));
        textln!("removed the throttle");
    }
    cluster.retry(requests::require_all_topics).await
}
