//! `quorate group reset-offsets`: moves the offsets of a group without members.

use serde_json::json;

use super::describe::offset_column;
use crate::{
    Error,
    commands::{Context, args::ResetOffsetsArgs},
    groups::reset::Plan,
    terminal::{Output, json, plural::plural, table::cell_or},
};

/// Prints the old and new offsets, and commits the new ones with `--execute`.
pub(super) async fn run(args: &ResetOffsetsArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let (group, target) = (&args.group, args.target.target());
    let plan = cx.cluster.with_retries(async |cluster| {
        if args.share {
            Plan::for_share_group(cluster, group, &args.scope.topics, target).await
        } else {
            Plan::new(cluster, group, &args.scope.topics, target).await
        }
    });
    let plan = plan.await?;
    let (title, absent) = offset_column(plan.is_share());
    let rows = plan.resets.iter().map(|((topic, index), reset)| {
        row! {
            "topic": topic, "partition": index, "committed_offset": reset.from => cell_or(reset.from, absent),
            "new_offset": reset.to, "note": json::non_empty(&reset.note),
        }
    });
    cx.out.set(json!({ "group": group, "dry_run": !args.execute }));
    cx.out.print(Output::table("partitions", ["TOPIC", "PARTITION", title, "NEW OFFSET", "NOTE"], rows));
    if !args.execute {
        outputln!("dry run: no offset was changed; commit the new offsets with --execute");
        return Ok(());
    }
    plan.try_commit(cx.cluster).await?;
    cx.out.line(format!("committed {} of group '{group}'", plural(plan.resets.len(), "offset")));
    Ok(())
}
