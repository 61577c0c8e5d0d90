//! The first catch-up of a process, for which a rolling update waits before it stops the next node.

use std::collections::BTreeSet;

use quorate_consensus::{
    Status,
    ids::{NodeId, PartitionId},
};
use quorate_core::{
    broker::Broker,
    metadata::{Image, balancer},
};
use uuid::Uuid;

/// Limits the text, which must fit into the response of the health socket.
const LEADERS_MAX: usize = 10;

/// Describes the replicas or the vote that the node still lacks. It names no topic, because the health socket has no login.
pub(crate) fn awaited(broker: &Broker) -> Option<String> {
    let (node, config) = (broker.node(), &broker.config);
    let replicas = config.roles.broker.then(|| {
        let mut excluded = broker.partitions.out_of_service();
        // A demoted broker joins only the ISRs that need it.
        if balancer::is_demoted(&broker.image(), node) {
            excluded.extend(broker.partitions.all().into_iter().filter(|replica| {
                replica.traffic.counts().replication_bytes_in > 0 && replica.traffic.follower_lag() == 0
            }));
        }
        let excluded = excluded.iter().map(|replica| replica.partition).collect();
        awaited_replicas(&broker.image(), node, broker.incarnation, &excluded)
    });
    let is_listed = config.roles.controller && config.voters.contains_key(&node);
    let vote = broker.consensus().filter(|consensus| is_listed && !has_vote(&consensus.status(), node));
    let vote = vote.map(|_| "waiting for this controller to take part in the quorum as a voter".to_owned());
    replicas.flatten().into_iter().chain(vote).reduce(|replicas, vote| format!("{replicas}; {vote}"))
}

fn awaited_replicas(
    image: &Image,
    node: NodeId,
    incarnation: Uuid,
    excluded: &BTreeSet<PartitionId>,
) -> Option<String> {
    // The registration takes the previous process out of every ISR. An image before it may still show that one.
    if !image.brokers.get(&node).is_some_and(|own| own.incarnation == incarnation && own.is_active()) {
        return Some("waiting for the active controller to register and unfence this broker".to_owned());
    }
    let (mut count, mut leaders) = (0, BTreeSet::new());
    for topic in image.topics.values() {
        for (index, partition) in (0..).zip(&topic.partitions) {
            let id = PartitionId { topic: topic.id, index };
            if partition.has_replica(node)
                && partition.has_leader()
                && !partition.isr.contains(&node)
                && !excluded.contains(&id)
                && image.reassignments.get(&id).is_none_or(|moving| moving.original.contains(&node))
            {
                count += 1;
                leaders.insert(partition.leader);
            }
        }
    }
    let leaders: Vec<String> = leaders.iter().take(LEADERS_MAX).map(ToString::to_string).collect();
    (count > 0).then(|| {
        format!(
            "waiting for {count} replica(s) to join the ISR; their leaders include broker {}",
            leaders.join(", ")
        )
    })
}

/// An external store has members without a node id, and no voters to join. A plugin need not report its voters.
fn has_vote(status: &Status, node: NodeId) -> bool {
    let has_voters = !status.voters.is_empty() && status.peers.iter().all(|peer| peer.node.is_some());
    !status.is_observer && (!has_voters || status.voters.contains_key(&node))
}

#[cfg(test)]
mod tests {
    use quorate_consensus::Peer;
    use quorate_metadata::{
        Command,
        testing::{TestMetadata, reassignment},
    };

    use super::*;

    #[test]
    fn a_restarted_broker_waits_for_the_replicas_that_can_catch_up() {
        let mut metadata = TestMetadata::with_brokers(3, &[]);
        let topic = metadata.create("own", &[&[1, 2]], &[]);
        metadata.create("added", &[&[2]], &[]);
        metadata.create("leaderless", &[&[3, 1]], &[]);
        metadata.accept(Command::ReassignPartitions(reassignment("added", Some(&[1]))));
        let stale = metadata.image.clone();
        metadata.register(1, 2);
        metadata.fence(3);
        metadata.unfence(1);
        let incarnation = metadata.image.brokers[&NodeId(1)].incarnation;
        let awaited = |image: &Image, out_of_service: &[PartitionId]| {
            awaited_replicas(image, NodeId(1), incarnation, &out_of_service.iter().copied().collect())
        };
        assert!(awaited(&stale, &[]).unwrap().contains("register"));
        let reason = awaited(&metadata.image, &[]).unwrap();
        assert!(reason.contains(" 1 replica(s)") && reason.ends_with("broker 2"), "{reason}");
        assert_eq!(awaited(&metadata.image, &[PartitionId { topic, index: 0 }]), None);
    }

    #[test]
    fn only_raft_has_a_vote_to_wait_for() {
        let raft = Status { voters: [(NodeId(1), String::new())].into(), ..Status::default() };
        assert_eq!([1, 2].map(|node| has_vote(&raft, NodeId(node))), [true, false]);
        assert!(!has_vote(&Status { is_observer: true, ..raft.clone() }, NodeId(1)));
        assert!(has_vote(&Status { peers: vec![Peer::default()], ..raft }, NodeId(2)));
    }
}
