//! `quorate topic delete-records`: raises the log start offsets of partitions.

use std::collections::BTreeMap;

use serde_json::json;

use crate::{
    Error,
    commands::{Context, args::DeleteRecordsArgs},
    offsets::parse_time,
    terminal::{Printer, confirmation::confirm, plural::plural, table::table},
    topics::{Before, RecordDeletion},
};

pub(crate) async fn run(args: &DeleteRecordsArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let topic = &args.topic;
    let before = match (args.before_offset, &args.before_time) {
        (Some(offset), _) => Before::Offset(offset),
        (None, Some(time)) => Before::Time(parse_time(time, cx.cluster.runtime.clock.wall_ms())?),
        (None, None) => Before::End,
    };
    let plan = cx
        .cluster
        .with_retries(async |cluster| RecordDeletion::plan(cluster, topic, &args.partitions, before).await);
    let plan = plan.await?;
    let rows = plan.partitions.iter().map(|(index, range)| {
        [i64::from(*index), range.start, range.before, range.end, range.count()]
            .map(|number| number.to_string())
    });
    let header = ["PARTITION", "START OFFSET", "NEW START OFFSET", "END OFFSET", "RECORDS TO DELETE"];
    output!("{}", table(header, &Vec::from_iter(rows)));
    let records = |count: i64| format!("{} of topic '{topic}'", plural(count, "record"));
    if args.dry_run {
        print_json(args, &plan, &BTreeMap::new(), cx.out);
        cx.out.line(format!("dry run: {} would be deleted", records(plan.count())));
        return Ok(());
    }
    if !args.yes && plan.count() > 0 {
        outputln!("This deletes {} for good.", records(plan.count()));
        confirm()?;
    }
    // Also without records: the replicas may not have confirmed an interrupted deletion.
    let results = plan.try_execute(cx.cluster).await?;
    let deleted = print_json(args, &plan, &results, cx.out);
    for (index, result) in &results {
        match result {
            Ok(start) => cx.out.line(format!("partition {index} starts at offset {start}")),
            Err(problem) => errorln!("quorate: {problem}"),
        }
    }
    cx.out.line(format!("deleted {}", records(deleted)));
    let partitions = plural(results.len(), "partition");
    match results.values().filter(|result| result.is_err()).count() {
        0 => Ok(()),
        failed => Err(format!("the deletion has failed in {failed} of {partitions}").into()),
    }
}

/// Returns the number of records in the partitions without an error.
fn print_json(
    args: &DeleteRecordsArgs,
    plan: &RecordDeletion,
    results: &BTreeMap<i32, Result<i64, String>>,
    out: &mut Printer,
) -> i64 {
    let mut total = 0_i64;
    for (index, range) in &plan.partitions {
        let result = results.get(index).cloned().unwrap_or(Ok(range.before));
        let count = result.is_ok().then(|| range.count());
        total = total.saturating_add(count.unwrap_or(0));
        let item = json!({
            "partition": index, "start_offset": range.start, "new_start_offset": result.as_ref().ok(),
            "end_offset": range.end, "record_count": count, "error": result.as_ref().err(),
        });
        out.push("partitions", item);
    }
    out.set(json!({ "topic": args.topic, "dry_run": args.dry_run, "record_count": total }));
    total
}
