//! `quorate group delete-offsets`: deletes the offsets that a group has for topics or partitions.

use std::collections::BTreeMap;

use quorate_metadata::configs::keys::group::SHARE_AUTO_OFFSET_RESET;
use serde_json::json;

use super::describe::offset_column;
use crate::{
    cluster::ClusterClient,
    commands::args::DeleteOffsetsArgs,
    groups::OffsetDeletion,
    offsets::TopicPartition,
    terminal::{confirmation::confirm, json, plural::plural, table::table},
};

pub(super) async fn run(args: &DeleteOffsetsArgs, mut cluster: ClusterClient) -> Result<(), String> {
    let group = &args.group;
    let plan =
        cluster.retry(async |cluster| OffsetDeletion::plan(cluster, group, &args.scope.topics).await).await?;
    let (title, absent) = offset_column(plan.is_share());
    let rows = plan.offsets.iter().map(|((topic, index), offset)| {
        [topic.clone(), index.to_string(), if *offset < 0 { absent.to_owned() } else { offset.to_string() }]
    });
    output!("{}", table(["TOPIC", "PARTITION", title], &Vec::from_iter(rows)));
    let offsets = |count: usize| format!("{} of group '{group}'", plural(count, "offset"));
    if args.dry_run {
        print_json(args, &plan, &BTreeMap::new());
        textln!("dry run: {} would be deleted", offsets(plan.offsets.len()));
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
    let results = plan.execute(&mut cluster).await?;
    print_json(args, &plan, &results);
    let mut problems = Vec::from_iter(results.values().filter_map(|result| result.clone().err()));
    textln!("deleted {}", offsets(results.len() - problems.len()));
    problems.dedup();
    let last = problems.pop();
    problems.iter().for_each(|problem| errorln!("quorate: {problem}"));
    last.map_or(Ok(()), Err)
}

fn print_json(
    args: &DeleteOffsetsArgs,
    plan: &OffsetDeletion,
    results: &BTreeMap<TopicPartition, Result<(), String>>,
) {
    let partitions = plan.offsets.iter().map(|(name @ (topic, index), offset)| {
        let error = results.get(name).and_then(|result| result.as_ref().err());
        json!({ "topic": topic, "partition": index, "committed_offset": json::known(*offset), "error": error })
    });
    json::print(
        json!({ "group": args.group, "dry_run": args.dry_run, "partitions": Vec::from_iter(partitions) }),
    );
}
