//! Prints what a new generation keeps and what it may lose, and asks the operator to accept that.

use std::{collections::BTreeMap, fmt::Display, time::Duration};

use futures_util::future::join_all;
use quorate_client::terminal::{Printer, confirmation, json, plural::plural};
use quorate_consensus::{NodeId, runtime::Runtime};
use quorate_core::{
    broker::{RemoteNode, storage::stored_logs},
    metadata::{
        Image,
        generation::Generation,
        image::Partition,
        lost_topics::{self, StoredLog},
        restore,
    },
};
use serde_json::{Value, json};

use super::args::LossArgs;
use crate::{config::ServerConfig, process::exit::Failure};

/// Time for a node to read the ids of all its partition directories.
const LOGS_TIMEOUT: Duration = Duration::from_secs(30);
/// Items that a list names.
pub(super) const LISTED_MAX: usize = 20;

/// Describes the content of an image.
pub(super) fn content(image: &Image) -> String {
    let partitions: usize = image.topics.values().map(|topic| topic.partitions.len()).sum();
    let counts = [(image.topics.len(), "topic"), (partitions, "partition"), (image.brokers.len(), "broker")];
    counts.map(|(count, noun)| plural(count, noun)).join(", ")
}

/// The fields of `--json` for the index and the content of an image.
pub(super) fn content_json(image: &Image) -> Value {
    json!({
        "index": image.index.0,
        "topic_count": image.topics.len(),
        "partition_count": image.topics.values().map(|topic| topic.partitions.len()).sum::<usize>(),
        "broker_count": image.brokers.len(),
    })
}

/// Gives the result of `--json` the lists of [`print_unknown_logs`], which not every outcome fills.
pub(super) fn begin_json(out: &mut Printer) {
    out.set(json!({ "stray_partitions": [], "lost_topics": [], "failures": [] }));
}

pub(super) fn node_ids<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<i32> {
    nodes.into_iter().map(|node| node.0).collect()
}

/// Prints the generation that continues `image`, and the partitions that depend on lost nodes.
pub(super) fn print_plan(generation: &Generation, image: &Image, out: &mut Printer) -> Result<(), Failure> {
    let first = restore::first_image(image, generation).map_err(Failure::new)?;
    let loss = generation.loss.clone().unwrap_or_default();
    outputln!(
        "Generation {} on {} continues from index {}: {}.",
        generation.number,
        generation.backend,
        image.index,
        content(image)
    );
    out.set(json!({
        "generation": generation.number,
        "backend": generation.backend,
        "origin": content_json(image),
        "voters": node_ids(generation.voters.keys()),
        "absent_nodes": node_ids(&loss.absent),
    }));
    print_list("Voters", generation.voters.keys());
    print_list("Absent nodes, which must not be running", &loss.absent);
    outputln!("Later changes of topics, configs, users and ACLs are lost, if there were any.");
    let mut partitions = |field, title, is_listed: &dyn Fn(&Partition, &Partition) -> bool| {
        let names = image.topics.values().zip(first.topics.values()).flat_map(|(topic, next)| {
            let states = topic.partitions.iter().zip(&next.partitions).enumerate();
            let listed = states.filter(|(_, (before, after))| is_listed(before, after));
            listed.map(|(index, _)| format!("{}-{index}", topic.name))
        });
        print_partitions(field, title, names, out);
    };
    let survives = |partition: &Partition| partition.replicas.iter().any(|node| loss.may_have_records(*node));
    partitions("lost_partitions", "No replica survives, all records may be lost", &|before, _| {
        !survives(before)
    });
    partitions(
        "incomplete_partitions",
        "No complete replica survives, the latest records may be lost",
        &|before, _| {
            survives(before) && !before.isr.iter().chain(&before.elr).any(|node| loss.may_have_records(*node))
        },
    );
    partitions(
        "under_min_isr_partitions",
        "Writes are acknowledged below min.insync.replicas until the absent replicas are replaced",
        &|before, after| after.replication_factor() < before.replication_factor(),
    );
    Ok(())
}

/// Prints the logs of this node and of `remotes` that `image` lacks, and the directories that it places on other nodes.
pub(super) async fn print_unknown_logs(
    config: &ServerConfig,
    runtime: &Runtime,
    remotes: &[(NodeId, RemoteNode)],
    image: &Image,
    out: &mut Printer,
) -> Result<(), Failure> {
    let own = stored_logs(runtime, &config.log_dirs).map_err(Failure::new)?;
    let is_elsewhere = |log: &&StoredLog| {
        !log.is_stray && image.partition(log.partition()).is_some_and(|known| !known.has_replica(config.node))
    };
    let names = own.iter().filter(is_elsewhere).map(|log| format!("{}-{}", log.topic, log.partition().index));
    print_partitions(
        "stray_partitions",
        "Unknown replicas on this node, which its start renames to -stray",
        names,
        out,
    );
    let mut logs = BTreeMap::from([(config.node, own)]);
    let requests = remotes.iter().map(async |(node, remote)| (*node, remote.logs(LOGS_TIMEOUT).await));
    for (node, listed) in join_all(requests).await {
        match listed {
            Ok(listed) => drop(logs.insert(node, listed)),
            Err(error) => {
                out.push("failures", json!({ "node": node.0, "error": error.to_string() }));
                outputln!("Node {node} has not listed its logs: {error}");
            }
        }
    }
    let lost = lost_topics::find(image, &logs);
    for topic in &lost {
        let partitions =
            topic.logs.iter().map(|(index, nodes)| json!({ "partition": index, "nodes": node_ids(nodes) }));
        let fields = json!({ "topic": topic.name, "topic_id": topic.id.to_string(), "partitions": Vec::from_iter(partitions) });
        out.push("lost_topics", fields);
    }
    print_list("Logs that the metadata lacks, which 'quorate topic adopt' returns after the start", lost);
    Ok(())
}

pub(super) fn print_pause() {
    outputln!("Retention and compaction are paused until you run 'quorate consensus resume-cleanup'.");
}

pub(super) fn confirm(args: &LossArgs) -> Result<(), Failure> {
    if args.yes { Ok(()) } else { confirmation::confirm().map_err(Failure::new) }
}

/// As [`print_list`]. With `--json`, `field` has all of them.
fn print_partitions(field: &str, title: &str, names: impl Iterator<Item = String>, out: &mut Printer) {
    let names = Vec::from_iter(names);
    out.set(json!({ field: Value::from_iter(names.iter().map(|name| json::partition(name))) }));
    print_list(title, names);
}

/// Prints a line, unless there are no items.
pub(super) fn print_list(title: &str, items: impl IntoIterator<Item: Display>) {
    let mut items = items.into_iter();
    let listed: Vec<String> = items.by_ref().take(LISTED_MAX).map(|item| item.to_string()).collect();
    match items.count() {
        _ if listed.is_empty() => {}
        0 => outputln!("{title}: {}", listed.join(", ")),
        more => outputln!("{title}: {} and {more} more", listed.join(", ")),
    }
}
