//! `quorate group`: lists, describes and deletes groups of all types, and resets their offsets.

mod describe;
mod offsets;

use std::collections::BTreeMap;

use quorate_metadata::internal_topics::CONSUMER_OFFSETS;
use quorate_protocol::bodies::list_groups_response::ListedGroup;
use serde_json::json;

use super::{
    Context,
    args::{GroupCommand, GroupDeleteArgs, GroupDescribeArgs, GroupListArgs},
    fail_with_last,
};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient},
    groups::{self, GroupList},
    terminal::{Output, Printer, json, plural::plural, table::tabulate},
};

/// Runs the command.
pub(crate) async fn run(command: &GroupCommand, cx: &mut Context<'_>) -> Result<(), Error> {
    match command {
        GroupCommand::List(args) => list(args, cx).await,
        GroupCommand::Describe(args) => describe(args, cx).await,
        GroupCommand::Delete(args) => delete(args, cx).await,
        GroupCommand::ResetOffsets(args) => offsets::reset(args, cx).await,
        GroupCommand::DeleteOffsets(args) => offsets::delete(args, cx).await,
    }
}

async fn list(args: &GroupListArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let groups = list_groups(cx).await?;
    let rows = groups.iter().map(|(name, group)| {
        row! { "group": name, "state": json::non_empty(&group.group_state), "type": json::non_empty(&group.group_type) }
    });
    let (items, table) = tabulate(["GROUP", "STATE", "TYPE"], rows);
    let fields = json!({ "groups": items });
    let output = if args.details { Output::new(fields, table) } else { Output::lines(fields, groups.keys()) };
    cx.out.print(output);
    Ok(())
}

/// Lists the groups, with a warning if some may be missing.
async fn list_groups(cx: &mut Context<'_>) -> Result<BTreeMap<String, ListedGroup>, Error> {
    let GroupList { groups, is_complete } = cx.cluster.with_retries(groups::list).await?;
    cx.out.set(json!({ "complete": is_complete }));
    if !is_complete {
        errorln!(
            "quorate: groups may be missing: a partition of {CONSUMER_OFFSETS} has no leader; run 'quorate doctor'"
        );
    }
    Ok(groups)
}

/// Describes each group. The error of one does not hide the others.
async fn describe(args: &GroupDescribeArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    cx.out.set(json!({ "groups": [], "complete": true, "failures": [] }));
    let names = if args.groups.is_empty() {
        list_groups(cx).await?.into_keys().collect()
    } else {
        args.groups.clone()
    };
    let (is_listed, mut problems) = (args.groups.is_empty(), Vec::new());
    for name in names {
        let mut has_timed_out = false;
        let printed = cx.cluster.with_retries(async |cluster| {
            let printed = print_description(cluster, &name, is_listed, cx.out).await;
            has_timed_out = matches!(printed, Err(AttemptError::Retriable(_)));
            printed
        });
        problems.extend(printed.await.err().map(|problem| (name, problem)));
        // Each further group could take as long.
        if has_timed_out {
            cx.out.set(json!({ "complete": false }));
            break;
        }
    }
    report(problems, cx.out)
}

async fn print_description(
    cluster: &mut ClusterClient,
    name: &str,
    is_listed: bool,
    out: &mut Printer,
) -> Result<(), AttemptError> {
    let Some(report) = groups::detailed_report(cluster, name).await? else {
        // A listed group may have ended meanwhile.
        return if is_listed { Ok(()) } else { Err(groups::unknown(name)) };
    };
    let group = report.report.group.as_ref().ok_or_else(|| groups::withheld(name))?;
    let (fields, text) = describe::description(group, &report);
    out.push("groups", fields);
    out.text(&text);
    if let Some(first) = report.hidden_topics.first() {
        let topics = plural(report.hidden_topics.len(), "topic");
        errorln!(
            "quorate: the lag of group '{name}' lacks {topics} that you may not describe, such as '{first}'"
        );
    }
    Ok(())
}

/// Deletes each group. An error does not keep the other groups from being deleted.
async fn delete(args: &GroupDeleteArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    cx.out.set(json!({ "deleted_groups": [], "failures": [] }));
    let mut problems = Vec::new();
    for name in &args.groups {
        match groups::try_delete(cx.cluster, name).await {
            Ok(()) => {
                cx.out.push("deleted_groups", json!(name));
                cx.out.line(format!("deleted group '{name}'"));
            }
            Err(problem) => problems.push((name.clone(), problem)),
        }
    }
    report(problems, cx.out)
}

/// Prints the problems of all groups but the last, which is the command's error.
fn report(problems: Vec<(String, Error)>, out: &mut Printer) -> Result<(), Error> {
    for (group, problem) in &problems {
        out.push("failures", json!({ "group": group, "error": problem.message }));
    }
    fail_with_last(problems.into_iter().map(|(_, problem)| problem).collect())
}
