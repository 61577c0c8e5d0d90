//! `quorate group`: lists, describes and deletes groups of all types, and resets their offsets.

mod delete_offsets;
mod describe;
mod describe_json;
mod reset_offsets;

use std::collections::BTreeMap;

use quorate_metadata::internal_topics::CONSUMER_OFFSETS;
use quorate_protocol::bodies::list_groups_response::ListedGroup;
use serde_json::json;

use super::args::{GroupCommand, GroupDeleteArgs, GroupDescribeArgs, GroupListArgs};
use crate::{
    cluster::{AttemptError, ClusterClient},
    groups::{self, GroupList},
    terminal::{json, plural::plural, table::table},
};

/// Runs the command.
///
/// # Errors
/// The message for the user.
pub(crate) async fn run(command: &GroupCommand, cluster: ClusterClient) -> Result<(), String> {
    match command {
        GroupCommand::List(args) => list(args, cluster).await,
        GroupCommand::Describe(args) => describe(args, cluster).await,
        GroupCommand::Delete(args) => delete(args, cluster).await,
        GroupCommand::ResetOffsets(args) => reset_offsets::run(args, cluster).await,
        GroupCommand::DeleteOffsets(args) => delete_offsets::run(args, cluster).await,
    }
}

async fn list(args: &GroupListArgs, mut cluster: ClusterClient) -> Result<(), String> {
    let groups = list_groups(&mut cluster).await?;
    let items = groups.iter().map(|(name, group)| {
        json!({ "group": name, "state": json::non_empty(&group.group_state), "type": json::non_empty(&group.group_type) })
    });
    json::print(json!({ "groups": Vec::from_iter(items) }));
    if args.details {
        let row = |(name, group): (&String, &ListedGroup)| {
            [name.clone(), group.group_state.to_string(), group.group_type.to_string()]
        };
        let rows: Vec<[String; 3]> = groups.iter().map(row).collect();
        text!("{}", table(["GROUP", "STATE", "TYPE"], &rows));
    } else {
        groups.keys().for_each(|name| textln!("{name}"));
    }
    Ok(())
}

/// Lists the groups, with a warning if some may be missing.
async fn list_groups(cluster: &mut ClusterClient) -> Result<BTreeMap<String, ListedGroup>, String> {
    let GroupList { groups, is_complete } = cluster.retry(groups::list).await?;
    json::print(json!({ "complete": is_complete }));
    if !is_complete {
        errorln!(
            "quorate: groups may be missing: a partition of {CONSUMER_OFFSETS} has no leader; run 'quorate doctor'"
        );
    }
    Ok(groups)
}

/// Describes each group. The error of one does not hide the others.
async fn describe(args: &GroupDescribeArgs, mut cluster: ClusterClient) -> Result<(), String> {
    json::print(json!({ "groups": [], "complete": true, "failures": [] }));
    let names = if args.groups.is_empty() {
        list_groups(&mut cluster).await?.into_keys().collect()
    } else {
        args.groups.clone()
    };
    let (is_listed, mut problems) = (args.groups.is_empty(), Vec::new());
    for name in names {
        let mut has_timed_out = false;
        let printed = cluster.retry(async |cluster| {
            let printed = print_description(cluster, &name, is_listed).await;
            has_timed_out = matches!(printed, Err(AttemptError::Retriable(_)));
            printed
        });
        problems.extend(printed.await.err().map(|problem| (name, problem)));
        // Each further group could take as long.
        if has_timed_out {
            json::print(json!({ "complete": false }));
            break;
        }
    }
    report(problems)
}

async fn print_description(
    cluster: &mut ClusterClient,
    name: &str,
    is_listed: bool,
) -> Result<(), AttemptError> {
    let Some(report) = groups::detailed_report(cluster, name).await? else {
        // A listed group may have ended meanwhile.
        return if is_listed { Ok(()) } else { Err(groups::unknown(name)) };
    };
    let group = report.report.group.as_ref().ok_or_else(|| groups::withheld(name))?;
    if json::is_on() {
        json::push("groups", describe_json::description(group, &report));
    }
    text!("{}", describe::description(group, &report));
    if let Some(first) = report.hidden_topics.first() {
        let topics = plural(report.hidden_topics.len(), "topic");
        errorln!(
            "quorate: the lag of group '{name}' lacks {topics} that you may not describe, such as '{first}'"
        );
    }
    Ok(())
}

/// Deletes each group. An error does not keep the other groups from being deleted.
async fn delete(args: &GroupDeleteArgs, mut cluster: ClusterClient) -> Result<(), String> {
    json::print(json!({ "deleted_groups": [], "failures": [] }));
    let mut problems = Vec::new();
    for name in &args.groups {
        match groups::delete(&mut cluster, name).await {
            Ok(()) => {
                json::push("deleted_groups", json!(name));
                textln!("deleted group '{name}'");
            }
            Err(problem) => problems.push((name.clone(), problem)),
        }
    }
    report(problems)
}

/// Prints the problems of all groups but the last, which is the command's error.
fn report(mut problems: Vec<(String, String)>) -> Result<(), String> {
    for (group, problem) in &problems {
        json::push("failures", json!({ "group": group, "error": problem }));
    }
    let last = problems.pop();
    problems.iter().for_each(|(_, problem)| errorln!("quorate: {problem}"));
    last.map_or(Ok(()), |(_, problem)| Err(problem))
}
