//! Observes reassignments, and names what holds them up.

use std::{collections::BTreeSet, time::Duration};

use quorate_consensus::{ids::NodeId, runtime::Backoff};

use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, TopicDescription},
    disks::{FREE_SPACE, full_directories},
    offsets::TopicPartition,
    reassign::{
        Move,
        obstacles::{awaited, missing_leader, missing_target, stopped_brokers},
        requests,
    },
    terminal::table::list,
};

/// The move of a small partition ends within the first, short intervals.
pub(super) const POLL_INTERVALS: Backoff =
    Backoff::new(Duration::from_millis(50), Duration::from_millis(500));
/// Limits the work of each poll.
const EXAMINED_TOPICS_MAX: usize = 10_000;

/// The reassignments in progress.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) ongoing: BTreeSet<TopicPartition>,
    /// The source and the destination of each new replica that is not in the ISR. One that has to wait is its own source, because
    /// it must not hold up the other copies of its leader.
    pub(super) copies: Vec<(TopicPartition, (NodeId, NodeId))>,
    /// Each begins with a semicolon.
    pub(super) obstacles: String,
}

/// Polls `describe` until it returns `None`, and prints each change of its text.
pub(crate) async fn follow(
    cluster: &mut ClusterClient,
    describe: impl AsyncFn(&mut ClusterClient) -> Result<Option<String>, AttemptError>,
) -> Result<(), Error> {
    let (mut printed, mut polls) = (String::new(), 0);
    while let Some(progress) = cluster.with_retries(&describe).await? {
        if progress != printed {
            outputln!("{progress}");
            printed = progress;
        }
        cluster.runtime.clock.sleep(POLL_INTERVALS.after(polls)).await;
        polls += 1;
    }
    Ok(())
}

pub(super) async fn observe(
    cluster: &mut ClusterClient,
    is_awaited: &impl Fn(&Move) -> bool,
) -> Result<Progress, AttemptError> {
    let mut progress = Progress::default();
    let ongoing = Vec::from_iter(requests::ongoing(cluster).await?.into_iter().filter(is_awaited));
    if ongoing.is_empty() {
        return Ok(progress);
    }
    let running = requests::running_brokers(cluster).await?;
    let stopped = stopped_brokers(&ongoing, &running);
    if !stopped.is_empty() {
        progress.obstacles += &format!("; not running: broker {}", list(&stopped));
    }
    let names: BTreeSet<_> = ongoing.iter().map(|one| &one.topic).collect();
    let topics = cluster.existing_topics(names.into_iter().take(EXAMINED_TOPICS_MAX)).await?;
    let topics = TopicDescription::by_name(&topics);
    // The metadata may already have the result of a reassignment that has completed meanwhile.
    let ongoing = Vec::from_iter(requests::ongoing(cluster).await?.into_iter().filter(is_awaited));
    progress.ongoing = ongoing.iter().map(|one| (one.topic.clone(), one.index)).collect();
    let described =
        ongoing.iter().filter_map(|one| Some((one, topics.get(&one.topic)?.partition(one.index)?)));
    // A partition that is offline is the more urgent one.
    let obstacle = [missing_leader, missing_target].into_iter().find_map(|obstacle| {
        described.clone().find_map(|(one, partition)| obstacle(one, partition, &stopped))
    });
    if let Some(obstacle) = obstacle {
        progress.obstacles += &format!("; {obstacle}");
    }
    let targets = described
        .clone()
        .flat_map(|(one, partition)| awaited(one, partition))
        .filter(|node| running.contains(node));
    let full = full_directories(cluster, targets.copied().collect()).await;
    if let Some(directory) = full.values().next() {
        progress.obstacles += &format!(
            "; {directory} is full: {FREE_SPACE}; or repeat the command, which chooses other replicas if it can"
        );
    }
    for (one, partition) in described.filter(|(_, partition)| partition.leader >= 0) {
        for &node in one.adding().filter(|node| !partition.isr.contains(node)) {
            let source =
                if stopped.contains(&node) || full.contains_key(&node) { node } else { partition.leader };
            progress.copies.push(((one.topic.clone(), one.index), (NodeId(source), NodeId(node))));
        }
    }
    Ok(progress)
}
