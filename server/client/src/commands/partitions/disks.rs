//! `quorate broker disks` and `move-replica`: the log directories of brokers, and moves between those of one (KIP-113).

use std::{cmp::Reverse, path::Path};

use quorate_protocol::{
    bodies::{
        AlterReplicaLogDirsRequest, DescribeLogDirsRequest,
        alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic},
        describe_log_dirs_request::DescribableLogDirTopic,
        describe_log_dirs_response::{DescribeLogDirsPartition, DescribeLogDirsResult},
        text, topic_name,
    },
    errors::ErrorCode,
};
use serde_json::json;

use crate::{
    Error,
    cluster::{AttemptError, ClusterClient},
    commands::{
        Context,
        args::{DisksArgs, MoveReplicaArgs},
        fail_with_last,
        reassign::follow,
    },
    terminal::{
        Output, json,
        table::{cell_or, list},
        units::size,
    },
};

/// A log directory, with its broker.
type Directory = (i32, DescribeLogDirsResult);

/// Lists directories or replicas. The error of one broker does not hide the others.
pub(crate) async fn describe(args: &DisksArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    // A mistyped name is an error.
    cx.cluster.with_retries(async |cluster| cluster.topics(Some(&args.topics), false).await).await?;
    let running = cx.cluster.with_retries(ClusterClient::brokers).await?;
    let mut nodes = if args.nodes.is_empty() { running } else { args.nodes.clone() };
    nodes.sort_unstable();
    nodes.dedup();
    let (mut directories, mut problems) = (Vec::new(), Vec::new());
    for node in nodes {
        match cx.cluster.with_retries(async |cluster| directories_of(cluster, node, None).await).await {
            Ok(own) => directories.extend(own.into_iter().map(|directory| (node, directory))),
            Err(problem) => problems.push(problem),
        }
    }
    if args.replicas || !args.topics.is_empty() {
        cx.out.print(replica_table(&directories, &args.topics));
    } else {
        cx.out.print(directory_table(&directories));
    }
    fail_with_last(problems)
}

async fn directories_of(
    cluster: &mut ClusterClient,
    node: i32,
    only: Option<DescribableLogDirTopic>,
) -> Result<Vec<DescribeLogDirsResult>, AttemptError> {
    let running = cluster.brokers().await?;
    if !running.contains(&node) {
        return Err(AttemptError::Fatal(format!(
            "broker {node} is not among the running ones ({})",
            list(&running)
        )));
    }
    let request = DescribeLogDirsRequest::default().with_topics(only.map(|topic| vec![topic]));
    let response = cluster.send_to(node, &request).await?;
    AttemptError::check(ErrorCode(response.error_code), &format!("the disks of broker {node}"), None)?;
    Ok(response.results)
}

fn replicas(directory: &DescribeLogDirsResult) -> impl Iterator<Item = (&str, &DescribeLogDirsPartition)> {
    directory
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|replica| (topic.name.as_str(), replica)))
}

fn directory_table(directories: &[Directory]) -> Output {
    let rows = directories.iter().map(|(node, directory)| {
        let (path, count) = (directory.log_dir.to_string(), replicas(directory).count());
        let used =
            replicas(directory).map(|(_, replica)| replica.partition_size).fold(0, i64::saturating_add);
        let [free, total] = [directory.usable_bytes, directory.total_bytes].map(json::known);
        let error =
            Some(ErrorCode(directory.error_code)).filter(|code| !code.is_none()).map(|code| code.to_string());
        row! {
            "broker": node, "log_dir": path, "replica_count": count, "size_bytes": used => size(used),
            "usable_bytes": free => cell_or(free.map(size), "-"),
            "total_bytes": total => cell_or(total.map(size), "-"), "error": error,
        }
    });
    Output::table("log_dirs", ["BROKER", "DIRECTORY", "REPLICAS", "SIZE", "FREE", "TOTAL", "NOTE"], rows)
}

fn replica_table(directories: &[Directory], topics: &[String]) -> Output {
    let all = directories.iter().flat_map(|(node, directory)| {
        replicas(directory).map(|(topic, replica)| (*node, directory.log_dir.as_str(), topic, replica))
    });
    let mut all = Vec::from_iter(all);
    all.retain(|(_, _, topic, _)| topics.is_empty() || topics.iter().any(|one| one == topic));
    all.sort_by_key(|&(node, _, topic, replica)| {
        (Reverse(replica.partition_size), topic, replica.partition_index, node)
    });
    let rows = all.into_iter().map(|(node, path, topic, replica)| {
        let (index, bytes, lag) = (replica.partition_index, replica.partition_size, replica.offset_lag);
        let note = if replica.is_future_key { format!("copy for a move, lag {lag}") } else { String::new() };
        let row = row! {
            "topic": topic, "partition": index, "broker": node, "log_dir": path,
            "size_bytes": bytes => size(bytes), "future": replica.is_future_key => note,
        };
        row.with(json!({ "lag": lag }))
    });
    Output::table("replicas", ["TOPIC", "PARTITION", "BROKER", "DIRECTORY", "SIZE", "NOTE"], rows)
}

pub(crate) async fn move_replica(args: &MoveReplicaArgs, cx: &mut Context<'_>) -> Result<(), Error> {
    let MoveReplicaArgs { node, topic, partition, .. } = args;
    let subject = format!("{topic}-{partition} on broker {node}");
    let path = cx.cluster.with_retries(async |cluster| start_move(args, cluster).await).await?;
    cx.out.set(
        json!({ "topic": topic, "partition": partition, "broker": node, "log_dir": path, "complete": false }),
    );
    if args.no_wait {
        cx.out.line(format!(
            "{subject} is moving to {path}; to wait for it, repeat the command without --no-wait"
        ));
        return Ok(());
    }
    let copied = follow(cx.cluster, async |cluster| {
        let bytes = copied_bytes(args, &path, cluster).await?;
        Ok(bytes.map(|bytes| format!("{subject}: copied {}", size(bytes))))
    });
    copied.await?;
    cx.out.print(Output::line(json!({ "complete": true }), format!("{subject} is in {path}")));
    Ok(())
}

async fn own_directories(
    args: &MoveReplicaArgs,
    cluster: &mut ClusterClient,
) -> Result<Vec<DescribeLogDirsResult>, AttemptError> {
    let only = DescribableLogDirTopic::default()
        .with_topic(topic_name(&args.topic))
        .with_partitions(vec![args.partition]);
    directories_of(cluster, args.node, Some(only)).await
}

/// Returns the destination as the broker writes it.
async fn start_move(args: &MoveReplicaArgs, cluster: &mut ClusterClient) -> Result<String, AttemptError> {
    let MoveReplicaArgs { node, topic, partition, to, .. } = args;
    let described = cluster.topic(topic, false).await?;
    let selected = described.select(Some(*partition)).map_err(AttemptError::Fatal)?;
    if let Some(other) = selected.iter().find(|one| !one.replicas.contains(node)) {
        let brokers = list(&other.replicas);
        return Err(AttemptError::Fatal(format!(
            "{topic}-{partition} is on brokers {brokers}, and not on {node}"
        )));
    }
    let paths =
        Vec::from_iter(own_directories(args, cluster).await?.iter().map(|one| one.log_dir.to_string()));
    let path = paths.iter().find(|path| Path::new(path) == Path::new(to)).ok_or_else(|| {
        AttemptError::Fatal(format!(
            "broker {node} has no log directory {to}: use one of {}",
            paths.join(", ")
        ))
    })?;
    let replica =
        AlterReplicaLogDirTopic::default().with_name(topic_name(topic)).with_partitions(vec![*partition]);
    let directory = AlterReplicaLogDir::default().with_path(text(path)).with_topics(vec![replica]);
    let response =
        cluster.send_to(*node, &AlterReplicaLogDirsRequest::default().with_dirs(vec![directory])).await?;
    let subject = format!("{topic}-{partition} on broker {node}");
    let fatal = |problem| Err(AttemptError::Fatal(format!("{subject}: {path} {problem}")));
    for result in response.results.iter().flat_map(|topic| &topic.partitions) {
        match ErrorCode(result.error_code) {
            ErrorCode::INVALID_REPLICA_ASSIGNMENT => fatal("is in cordoned.log.dirs"),
            ErrorCode::KAFKA_STORAGE_ERROR => fatal("is full, or the replica or a disk has failed"),
            code => AttemptError::check(code, &subject, None),
        }?;
    }
    Ok(path.clone())
}

/// Returns the size of the copy in `path`, or `None` once the replica is there.
async fn copied_bytes(
    args: &MoveReplicaArgs,
    path: &str,
    cluster: &mut ClusterClient,
) -> Result<Option<i64>, AttemptError> {
    let directories = own_directories(args, cluster).await?;
    let mut there =
        directories.iter().filter(|directory| directory.log_dir.as_str() == path).flat_map(replicas);
    // The broker omits a replica for a moment at the end of its move.
    let (_, replica) = there.next().ok_or_else(|| {
        AttemptError::Retriable(format!(
            "the move to {path} has ended without the replica: the log of broker {} has the reason; repeat the command",
            args.node
        ))
    })?;
    Ok(replica.is_future_key.then_some(replica.partition_size))
}
