//! Waits for reassignments, and names what holds them up.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{
    cluster::{AttemptError, ClusterClient, PartitionDescription},
    disks::{FREE_SPACE, full_directories},
    reassign::{Move, requests},
    terminal::{plural::plural, table::list},
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Limits the work of each poll.
const EXAMINED_TOPICS_MAX: usize = 10_000;

/// Waits until no reassignment is in progress, and prints changes of the progress.
pub(super) async fn wait(cluster: &mut ClusterClient) -> Result<(), String> {
    let mut printed = String::new();
    while let Some(progress) = cluster.retry(progress).await? {
        if progress != printed {
            outputln!("{progress}");
            printed = progress;
        }
        cluster.runtime.clock.sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Describes the reassignments in progress; `None` if there are none.
async fn progress(cluster: &mut ClusterClient) -> Result<Option<String>, AttemptError> {
    let ongoing = requests::ongoing(cluster).await?;
    if ongoing.is_empty() {
        return Ok(None);
    }
    let running = requests::running_brokers(cluster).await?;
    let involved = ongoing.iter().flat_map(|one| one.from.iter().chain(&one.to));
    let stopped: BTreeSet<i32> = involved.copied().filter(|node| !running.contains(node)).collect();
    let mut progress = format!("{} in progress", plural(ongoing.len(), "reassignment"));
    if !stopped.is_empty() {
        progress += &format!("; not running: broker {}", list(&stopped));
    }
    let names: BTreeSet<_> = ongoing.iter().map(|one| &one.topic).collect();
    let topics = cluster.existing_topics(names.into_iter().take(EXAMINED_TOPICS_MAX)).await?;
    let topics: BTreeMap<_, _> = topics.iter().map(|topic| (&topic.name, &topic.partitions)).collect();
    // The metadata may already have the result of a reassignment that has completed meanwhile.
    let ongoing = requests::ongoing(cluster).await?;
    let described = ongoing
        .iter()
        .filter_map(|one| Some((one, topics.get(&one.topic)?.get(usize::try_from(one.index).ok()?)?)));
    // A partition that is offline is the more urgent one.
    let obstacle = described.clone().find_map(|(one, partition)| missing_leader(one, partition, &stopped));
    if let Some(obstacle) = obstacle
        .or_else(|| described.clone().find_map(|(one, partition)| missing_target(one, partition, &stopped)))
    {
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

fn missing_leader(one: &Move, partition: &PartitionDescription, stopped: &BTreeSet<i32>) -> Option<String> {
    let Move { topic, index, .. } = one;
    // A replica that is being added may have led already.
    let sources: Vec<_> = partition.replicas.iter().filter(|node| stopped.contains(node)).collect();
    (partition.leader < 0 && !partition.lacks_listener).then(|| {
        let start = if sources.is_empty() {
            String::new()
        } else {
            format!("start its stopped brokers ({}), or, if they are lost, ", list(sources))
        };
        format!(
            "{topic}-{index} has no leader to copy from: {start}accept the loss of records with \
             'kafka-leader-election.sh --bootstrap-server HOST:PORT --election-type unclean --topic {topic} --partition {index}'; a \
             removed replica is deleted when its broker returns"
        )
    })
}

/// Returns the replicas that a move waits for. Once the new ones are in the ISR, it waits for the others only if
/// `min.insync.replicas` needs them.
fn awaited<'a>(one: &'a Move, partition: &'a PartitionDescription) -> impl Iterator<Item = &'a i32> {
    let is_copied = one.adding().all(|node| partition.isr.contains(node));
    one.to.iter().filter(move |node| !partition.isr.contains(node) && (is_copied || !one.from.contains(node)))
}

fn missing_target(one: &Move, partition: &PartitionDescription, stopped: &BTreeSet<i32>) -> Option<String> {
    let Move { topic, index, .. } = one;
    let target = awaited(one, partition).find(|node| stopped.contains(node))?;
    Some(format!(
        "{topic}-{index} waits for broker {target}: start it, or include it in 'quorate broker drain'"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_follows_the_state_of_the_partition() {
        let one = Move { topic: "t".to_owned(), index: 0, from: vec![4, 5], to: vec![1, 5] };
        let remedy = |leader, isr: &[i32], stopped: &[i32]| {
            let (replicas, offline) = (vec![1, 5, 4], stopped.to_vec());
            let partition = PartitionDescription {
                index: 0,
                leader,
                lacks_listener: false,
                epoch: 0,
                replicas,
                isr: isr.to_vec(),
                offline,
            };
            let stopped = stopped.iter().copied().collect();
            missing_leader(&one, &partition, &stopped).or_else(|| missing_target(&one, &partition, &stopped))
        };
        assert!(remedy(-1, &[], &[4]).unwrap().contains("start its stopped brokers (4), or"));
        assert!(remedy(-1, &[], &[1]).unwrap().contains("start its stopped brokers (1), or"));
        assert!(remedy(-1, &[], &[]).unwrap().contains("to copy from: accept the loss"));
        assert!(remedy(1, &[1], &[4, 5]).unwrap().contains("waits for broker 5"));
        assert!(remedy(4, &[4], &[1]).unwrap().contains("waits for broker 1"));
        assert_eq!(remedy(4, &[4], &[5]), None);
    }
}
