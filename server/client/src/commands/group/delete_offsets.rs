//! `quorate group delete-offsets`: deletes the offsets that a group has for topics or partitions.

use std::collections::BTreeMap;

use quorate_metadata::configs::keys::group::SHARE_AUTO_OFFSET_RESET;
use serde_json::json;

use super::describe::offset_column;
use crate::{
    Error,
    commands::{Context, args::DeleteOffsetsArgs, fail_with_last},
    groups::OffsetDeletion,
    offsets::TopicPartition,
    terminal::{confirmation::confirm, json, plural::plural, table::table},
};

pub(super) async fn run(args: &DeleteOffsetsArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let (group, topics) = (&args.group, &args.scope.topics);
    let plan =
        cx.cluster.with_retries(async |cluster| OffsetDeletion::plan(cluster, group, topics).await).await?;
    let (title, absent) = offset_column(plan.is_share());
    let rows = plan.offsets.iter().map(|((topic, index), offset)| {
        [topic.clone(), index.to_string(), if *offset < 0 { absent.to_owned() } else { offset.to_string() }]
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
