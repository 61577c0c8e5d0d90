//! `quorate group`: lists, describes and deletes consumer groups, and resets their offsets.

mod describe;
mod reset_offsets;

use std::collections::BTreeMap;

use quorate_metadata::internal_topics::CONSUMER_OFFSETS;
use quorate_protocol::bodies::list_groups_response::ListedGroup;

use super::args::{GroupCommand, GroupDeleteArgs, GroupDescribeArgs, GroupListArgs};
use crate::{
    cluster::ClusterClient,
    groups::{self, GroupList},
    terminal::table::table,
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
    }
}

async fn list(args: &GroupListArgs, mut cluster: ClusterClient) -> Result<(), String> {
    let groups = list_groups(&mut cluster).await?;
    if args.details {
        let row = |(name, group): (&String, &ListedGroup)| {
            [name.clone(), group.group_state.to_string(), group.group_type.to_string()]
        };
        let rows: Vec<[String; 3]> = groups.iter().map(row).collect();
        output!("{}", table(["GROUP", "STATE", "TYPE"], &rows));
    } else {
        groups.keys().for_each(|name| outputln!("{name}"));
    }
    Ok(())
}

/// Lists the groups, with a warning if some may be missing.
async fn list_groups(cluster: &mut ClusterClient) -> Result<BTreeMap<String, ListedGroup>, String> {
    let GroupList { groups, is_complete } = cluster.retry(groups::list).await?;
    if !is_complete {
        errorln!(
            "quorate: groups may be missing: a partition of {CONSUMER_OFFSETS} has no leader; run 'quorate doctor'"
        );
    }
    Ok(groups)
}

async fn describe(args: &GroupDescribeArgs, mut cluster: ClusterClient) -> Result<(), String> {
    let names = if args.groups.is_empty() {
        list_groups(&mut cluster).await?.into_keys().collect()
    } else {
        args.groups.clone()
    };
    for name in names {
        let (group, partitions) =
            cluster.retry(async |cluster| groups::describe_with_lag(cluster, &name).await).await?;
        output!("{}", describe::description(&group, &partitions));
    }
    Ok(())
}

/// Deletes each group. An error does not keep the other groups from being deleted.
async fn delete(args: &GroupDeleteArgs, mut cluster: ClusterClient) -> Result<(), String> {
    let mut problems = Vec::new();
    for name in &args.groups {
        match groups::delete(&mut cluster, name).await {
            Ok(()) => outputln!("deleted group '{name}'"),
            Err(problem) => problems.push(problem),
        }
    }
    let last = problems.pop();
    problems.iter().for_each(|problem| errorln!("quorate: {problem}"));
    last.map_or(Ok(()), Err)
}
