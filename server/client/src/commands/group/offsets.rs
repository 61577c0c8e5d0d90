//! `quorate group reset-offsets` and `delete-offsets`: change the offsets that a group has for topics or partitions.

use std::collections::BTreeMap;

use quorate_metadata::configs::keys::group::SHARE_AUTO_OFFSET_RESET;
use serde_json::json;

use super::describe::offset_column;
use crate::{
    Error,
    commands::{
        Context,
        args::{DeleteOffsetsArgs, ResetOffsetsArgs},
        fail_with_last,
    },
    groups::{OffsetDeletion, reset::Plan},
    offsets::TopicPartition,
    terminal::{
        Output,
        confirmation::confirm,
        json,
        plural::plural,
        table::{cell_or, table},
    },
};

/// Prints the old and new offsets, and commits the new ones with `--execute`.
pub(super) async fn reset(args: &ResetOffsetsArgs, cx: &mut Context<'_>) -> Result<(), Error> {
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

pub(super) async fn delete(args: &DeleteOffsetsArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let (group, topics) = (&args.group, &args.scope.topics);
    let plan =
        cx.cluster.with_retries(async |cluster| OffsetDeletion::plan(cluster, group, topics).await).await?;
    let (title, absent) = offset_column(plan.is_share());
    let rows = plan.offsets.iter().map(|((topic, index), offset)| {
        [topic.clone(), index.to_string(), cell_or(json::known(*offset), absent)]
    });
    output!("{}", table(["TOPIC", "PARTITION", title], &Vec::from_iter(rows)));
    let offsets = |count: usize| format!("{} of group '{group}'", plural(count, "offset"));
    let fields = |results: &BTreeMap<TopicPartition, Result<(), String>>| {
        let partitions = plan.offsets.iter().map(|(name @ (topic, index), offset)| {
            let error = results.get(name).and_then(|result| result.as_ref().err());
            json!({ "topic": topic, "partition": index, "committed_offset": json::known(*offset), "error": error })
        });
        json!({ "group": group, "dry_run": args.dry_run, "partitions": Vec::from_iter(partitions) })
    };
    if args.dry_run {
        cx.out.set(fields(&BTreeMap::new()));
        cx.out.line(format!("dry run: {} would be deleted", offsets(plan.offsets.len())));
        return Ok(());
    }
    if !args.yes {
        let key = if plan.is_share() { SHARE_AUTO_OFFSET_RESET.name } else { "auto.offset.reset" };
        outputln!(
            "This deletes {}. It then skips or repeats records, by {key}.",
            offsets(plan.offsets.len())
        );
        confirm()?;
    }
    let results = plan.try_execute(cx.cluster).await?;
    cx.out.set(fields(&results));
    let mut problems = Vec::from_iter(results.values().filter_map(|result| result.clone().err()));
    cx.out.line(format!("deleted {}", offsets(results.len() - problems.len())));
    problems.dedup();
    fail_with_last(problems)
}
