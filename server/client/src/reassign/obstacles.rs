//! The reasons why a reassignment does not complete, with their remedies.

use std::collections::BTreeSet;

use super::requests::Move;
use crate::{cluster::PartitionDescription, terminal::table::list};

/// Returns the brokers that have or get a replica of `moves`, and are not running.
pub fn stopped_brokers(moves: &[Move], running: &[i32]) -> BTreeSet<i32> {
    let involved = moves.iter().flat_map(|one| one.from.iter().chain(&one.to));
    involved.copied().filter(|node| !running.contains(node)).collect()
}

/// Describes the missing leader or the stopped broker that a move waits for.
pub fn obstacle(one: &Move, partition: &PartitionDescription, stopped: &BTreeSet<i32>) -> Option<String> {
    missing_leader(one, partition, stopped).or_else(|| missing_target(one, partition, stopped))
}

pub(crate) fn missing_leader(
    one: &Move,
    partition: &PartitionDescription,
    stopped: &BTreeSet<i32>,
) -> Option<String> {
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
             'quorate topic elect-leaders {topic} --partition {index} --unclean'; a \
             removed replica is deleted when its broker returns"
        )
    })
}

/// Returns the replicas that a move waits for. Once the new ones are in the ISR, it waits for the others only if
/// `min.insync.replicas` needs them.
pub(crate) fn awaited<'a>(
    one: &'a Move,
    partition: &'a PartitionDescription,
) -> impl Iterator<Item = &'a i32> {
    let is_copied = one.adding().all(|node| partition.isr.contains(node));
    one.to.iter().filter(move |node| !partition.isr.contains(node) && (is_copied || !one.from.contains(node)))
}

pub(crate) fn missing_target(
    one: &Move,
    partition: &PartitionDescription,
    stopped: &BTreeSet<i32>,
) -> Option<String> {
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
            obstacle(&one, &partition, &stopped)
        };
        assert!(remedy(-1, &[], &[4]).unwrap().contains("start its stopped brokers (4), or"));
        assert!(remedy(-1, &[], &[1]).unwrap().contains("start its stopped brokers (1), or"));
        assert!(remedy(-1, &[], &[]).unwrap().contains("to copy from: accept the loss"));
        assert!(remedy(1, &[1], &[4, 5]).unwrap().contains("waits for broker 5"));
        assert!(remedy(4, &[4], &[1]).unwrap().contains("waits for broker 1"));
        assert_eq!(remedy(4, &[4], &[5]), None);
    }
}
