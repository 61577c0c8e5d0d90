//! `quorate group`: lists, describes and deletes consumer groups, and resets their offsets.

mod coordinator;
mod describe;
mod lag;
mod offsets;
mod reset_offsets;

use std::collections::BTreeMap;

use quorate_consensus::runtime::Runtime;
use quorate_core::{
    metadata::internal_topics::CONSUMER_OFFSETS,
    protocol::{
        bodies::{DeleteGroupsRequest, GroupId, ListGroupsRequest, list_groups_response::ListedGroup, text},
        errors::ErrorCode,
    },
};

use super::{
    cluster_client::{AttemptError, ClusterClient, REQUEST_TIMEOUT},
    table::table,
};
use crate::cli::{GroupCommand, GroupDeleteArgs, GroupDescribeArgs, GroupListArgs};

pub(super) use self::{
    coordinator::{call_coordinator, call_coordinator_within, coordinator},
    offsets::{Membership, commit_offsets, committed_offsets},
};

/// Runs the command.
///
/// # Errors
/// The message for the user.
pub(crate) async fn run(command: &GroupCommand, runtime: Runtime) -> Result<(), String> {
    match command {
        GroupCommand::List(args) => list(args, ClusterClient::new(&args.cluster, runtime)).await,
        GroupCommand::Describe(args) => describe(args, ClusterClient::new(&args.cluster, runtime)).await,
        GroupCommand::Delete(args) => delete(args, ClusterClient::new(&args.cluster, runtime)).await,
        GroupCommand::ResetOffsets(args) => {
            reset_offsets::run(args, ClusterClient::new(&args.cluster, runtime)).await
        }
    }
}

async fn list(args: &GroupListArgs, mut cluster: ClusterClient) -> Result<(), String> {
    let groups = cluster.retry(list_groups).await?;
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

/// Lists the groups of all brokers by name, as each broker lists those that it coordinates.
async fn list_groups(cluster: &mut ClusterClient) -> Result<BTreeMap<String, ListedGroup>, AttemptError> {
    let offsets = cluster.existing_topics([&CONSUMER_OFFSETS.to_owned()]).await?;
    cluster.check_listeners(&offsets)?;
    let mut groups = BTreeMap::new();
    for node in cluster.brokers().await? {
        let client = cluster.broker(node).await?;
        let response = client.call(&ListGroupsRequest::default(), REQUEST_TIMEOUT).await;
        let response = cluster.check_result(&client, response)?;
        match ErrorCode(response.error_code) {
            ErrorCode::NONE => {}
            error => return Err(AttemptError::new(error, &format!("the groups of broker {node}"), None)),
        }
        groups.extend(response.groups.into_iter().map(|group| (group.group_id.to_string(), group)));
    }
    if offsets.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.leader < 0) {
        errorln!(
            "quorate: groups may be missing: a partition of {CONSUMER_OFFSETS} has no leader; run 'quorate doctor'"
        );
    }
    Ok(groups)
}

async fn describe(args: &GroupDescribeArgs, mut cluster: ClusterClient) -> Result<(), String> {
    let names = if args.groups.is_empty() {
        cluster.retry(list_groups).await?.into_keys().collect()
    } else {
        args.groups.clone()
    };
    for name in names {
        let text = cluster.retry(async |cluster| {
            let group = describe::describe_group(cluster, &name).await?.ok_or_else(|| {
                AttemptError::new(ErrorCode::GROUP_ID_NOT_FOUND, &format!("group '{name}'"), None)
            })?;
            let partitions = lag::partitions(cluster, &group).await?;
            Ok(describe::description(&group, &partitions))
        });
        output!("{}", text.await?);
    }
    Ok(())
}

/// Deletes each group. An error does not keep the other groups from being deleted.
async fn delete(args: &GroupDeleteArgs, mut cluster: ClusterClient) -> Result<(), String> {
    let mut problems = Vec::new();
    for name in &args.groups {
        let subject = format!("group '{name}'");
        let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(name.clone()))]);
        let mut has_failed_attempt = false;
        let deleted = cluster.retry(async |cluster| {
            let client = coordinator(cluster, name).await?.client;
            let response = client.call(&request, REQUEST_TIMEOUT).await;
            // A request without a response may have deleted the group.
            let may_have_deleted = has_failed_attempt;
            has_failed_attempt |= response.is_err();
            let result = cluster.check_result(&client, response)?.results.into_iter().next();
            match result.map(|result| ErrorCode(result.error_code)) {
                Some(ErrorCode::NONE) => Ok(()),
                Some(ErrorCode::GROUP_ID_NOT_FOUND) if may_have_deleted => Ok(()),
                Some(error) => Err(AttemptError::new(error, &subject, None)),
                None => Err(AttemptError::Fatal(format!("{subject}: missing in the response"))),
            }
        });
        match deleted.await {
            Ok(()) => outputln!("deleted {subject}"),
            Err(problem) => problems.push(problem),
        }
    }
    let last = problems.pop();
    problems.iter().for_each(|problem| errorln!("quorate: {problem}"));
    last.map_or(Ok(()), Err)
}
