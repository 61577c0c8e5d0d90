//! Waits for reassignments, and names what holds them up.

use std::{collections::BTreeSet, time::Duration};

use quorate_consensus::runtime::Backoff;

use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, TopicDescription},
    disks::{FREE_SPACE, full_directories},
    reassign::{
        Move,
        obstacles::{awaited, missing_leader, missing_target, stopped_brokers},
        requests,
    },
    terminal::{plural::plural, table::list},
};

/// The move of a small partition ends within the first, short intervals.
const POLL_INTERVALS: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(500));
/// Limits the work of each poll.
const EXAMINED_TOPICS_MAX: usize = 10_000;

/// Waits until no reassignment is in progress, or none of the partitions of `only`, and prints changes of the progress.
pub(super) async fn wait(cluster: &mut ClusterClient, only: Option<&[Move]>) -> Result<(), Error> {
    let only = only.map(|moves| BTreeSet::from_iter(moves.iter().map(|one| (one.topic.as_str(), one.index))));
    let is_awaited =
        |one: &Move| only.as_ref().is_none_or(|only| only.contains(&(one.topic.as_str(), one.index)));
    follow(cluster, async |cluster| progress(cluster, &is_awaited).await).await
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

/// Describes the reassignments in progress; `None` if there are none.
async fn progress(
    cluster: &mut ClusterClient,
    is_awaited: &impl Fn(&Move) -> bool,
) -> Result<Option<String>, AttemptError> {
    let ongoing = Vec::from_iter(requests::ongoing(cluster).await?.into_iter().filter(is_awaited));
    if ongoing.is_empty() {
        return Ok(None);
    }
    let running = requests::running_brokers(cluster).await?;
    let stopped = stopped_brokers(&ongoing, &running);
    let mut progress = format!("{} in progress", plural(ongoing.len(), "reassignment"));
    if !stopped.is_empty() {
        progress += &format!("; not running: broker {}", list(&stopped));
    }
    let names: BTreeSet<_> = ongoing.iter().map(|one| &one.topic).collect();
    let topics = cluster.existing_topics(names.into_iter().take(EXAMINED_TOPICS_MAX)).await?;
    let topics = TopicDescription::by_name(&topics);
    // The metadata may already have the result of a reassignment that has completed meanwhile.
    let ongoing = Vec::from_iter(requests::ongoing(cluster).await?.into_iter().filter(is_awaited));
    let described =
        ongoing.iter().filter_map(|one| Some((one, topics.get(&one.topic)?.partition(one.index)?)));
    // A partition that is offline is the more urgent one.
    let obstacle = [missing_leader, missing_target].into_iter().find_map(|obstacle| {
        described.clone().find_map(|(one, partition)| obstacle(one, partition, &stopped))
    });
    if let Some(obstacle) = obstacle {
        progress += &format!("; {obstacle}");
    }
    let targets =
        described.flat_map(|(one, partition)| awaited(one, partition)).filter(|node| running.contains(node));
    if let Some((_, directory)) = full_directories(cluster, targets.copied().collect()).await.pop_first() {
        progress += &format!(
            "; {directory} is full: {FREE_SPACE}; or repeat the command, which chooses other replicas if it can"
        );
    }
    Ok(Some(progress))
}
