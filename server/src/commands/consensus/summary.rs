//! Prints what a new generation keeps and what it may lose, and asks the operator to accept that.

use std::{
    fmt::Display,
    io::{self, BufRead as _, Read as _},
};

use quorate_client::terminal::plural::plural;
use quorate_core::{
    broker::metadata_log::stopped_node,
    metadata::{Image, generation::Generation, image::Partition, restore},
};

use super::{args::LossArgs, local_node::LocalNode};
use crate::process::exit::Failure;

/// Items that a list names.
const LISTED_MAX: usize = 20;
/// More than any valid answer has.
const ANSWER_BYTES_MAX: u64 = 64;

/// Describes the content of an image.
pub(super) fn content(image: &Image) -> String {
    let partitions: usize = image.topics.values().map(|topic| topic.partitions.len()).sum();
    let counts = [(image.topics.len(), "topic"), (partitions, "partition"), (image.brokers.len(), "broker")];
    counts.map(|(count, noun)| plural(count, noun)).join(", ")
}

/// Prints the generation that continues `image`, and the partitions that depend on lost nodes.
pub(super) fn print_plan(generation: &Generation, image: &Image) -> Result<(), Failure> {
    let first = restore::first_image(image, generation).map_err(Failure::new)?;
    let loss = generation.loss.clone().unwrap_or_default();
    outputln!(
        "Generation {} on {} continues from index {}: {}.",
        generation.number,
        generation.backend,
        image.index,
        content(image)
    );
    print_list("Voters", generation.voters.keys());
    print_list("Absent nodes, which must not be running", &loss.absent);
    outputln!("Later changes of topics, configs, users and ACLs are lost, if there were any.");
    let partitions = |title, is_listed: &dyn Fn(&Partition, &Partition) -> bool| {
        let names = image.topics.values().zip(first.topics.values()).flat_map(|(topic, next)| {
            let states = topic.partitions.iter().zip(&next.partitions).enumerate();
            let listed = states.filter(|(_, (before, after))| is_listed(before, after));
            listed.map(|(index, _)| format!("{}-{index}", topic.name))
        });
        print_list(title, names);
    };
    let survives = |partition: &Partition| partition.replicas.iter().any(|node| loss.may_have_records(*node));
    partitions("No replica survives, all records may be lost", &|before, _| !survives(before));
    partitions("No complete replica survives, the latest records may be lost", &|before, _| {
        survives(before) && !before.isr.iter().chain(&before.elr).any(|node| loss.may_have_records(*node))
    });
    partitions(
        "Writes are acknowledged below min.insync.replicas until the absent replicas are replaced",
        &|before, after| after.replication_factor() < before.replication_factor(),
    );
    Ok(())
}

/// Prints the partition directories of the node that `image` does not place there.
pub(super) fn print_unknown_replicas(local: &LocalNode, image: &Image) -> Result<(), Failure> {
    let mut names = Vec::new();
    for dir in &local.config.log_dirs {
        let unknown = stopped_node::unknown_replicas(&local.runtime, dir, local.config.node, image);
        names.extend(unknown.map_err(|error| Failure::new(format!("{}: {error}", dir.display())))?);
    }
    print_list("Unknown replicas on this node, which its start renames to -stray", names);
    Ok(())
}

pub(super) fn confirm(args: &LossArgs) -> Result<(), Failure> {
    if args.yes {
        return Ok(());
    }
    outputln!("Type 'yes' to continue:");
    let mut answer = String::new();
    let read = io::stdin().lock().take(ANSWER_BYTES_MAX).read_line(&mut answer);
    if read.is_ok() && answer.trim() == "yes" {
        return Ok(());
    }
    Err(Failure::new("not confirmed, nothing was changed: type 'yes', or add --yes"))
}

/// Prints a line, unless there are no items.
fn print_list(title: &str, items: impl IntoIterator<Item: Display>) {
    let mut items = items.into_iter();
    let listed: Vec<String> = items.by_ref().take(LISTED_MAX).map(|item| item.to_string()).collect();
    match items.count() {
        _ if listed.is_empty() => {}
        0 => outputln!("{title}: {}", listed.join(", ")),
        more => outputln!("{title}: {} and {more} more", listed.join(", ")),
    }
}
