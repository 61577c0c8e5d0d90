//! `quorate group reset-offsets`: moves the offsets of a group without members.

use serde_json::json;

use super::describe::offset_column;
use crate::{
    cluster::ClusterClient,
    commands::args::ResetOffsetsArgs,
    groups::reset::{Plan, Reset},
    offsets::TopicPartition,
    terminal::{json, plural::plural, table::table},
};

/// Prints the old and new offsets, and commits the new ones with `--execute`.
///
/// # Errors
/// The message for the user.
pub(super) async fn run(args: &ResetOffsetsArgs, mut cluster: ClusterClient) -> Result<(), String> {
    let (group, target) = (&args.group, args.target.target());
    let plan = cluster.retry(async |cluster| {
        if args.share {
            Plan::for_share_group(cluster, group, &args.scope.topics, target).await
        } else {
            Plan::new(cluster, group, &args.scope.topics, target).await
        }
    });
    let plan = plan.await?;
    let items = plan.resets.iter().map(|((topic, index), reset)| {
        json!({
            "topic": topic,
            "partition": index,
            "committed_offset": reset.from,
            "new_offset": reset.to,
            "note": json::non_empty(&reset.note),
        })
    });
    json::print(json!({ "group": group, "dry_run": !args.execute, "partitions": Vec::from_iter(items) }));
    let (title, absent) = offset_column(plan.is_share());
    let row = |((topic, index), reset): (&TopicPartition, &Reset)| {
        let from = reset.from.map_or_else(|| absent.to_owned(), |from| from.to_string());
        [topic.clone(), index.to_string(), from, reset.to.to_string(), reset.note.clone()]
    };
    let rows: Vec<[String; 5]> = plan.resets.iter().map(row).collect();
    text!("{}", table(["TOPIC", "PARTITION", title, "NEW OFFSET", "NOTE"], &rows));
    if !args.execute {
        outputln!("dry run: no offset was changed; commit the new offsets with --execute");
        return Ok(());
    }
    plan.commit(&mut cluster).await?;
    textln!("committed {} of group '{group}'", plural(plan.resets.len(), "offset"));
    Ok(())
}
