use quorate_consensus::ids::NodeId;

use super::{
    CommandOutput, Rejection, check,
    command::*,
    image::Partition,
    reassignment::ReassignmentError::{self, *},
    snapshot::{Chunks, Reader},
    testing::{TestMetadata, reassignment, topic_id},
};

const UNCLEAN: &str = "unclean.leader.election.enable";

/// Five brokers, and the topic `t` with `min.insync.replicas=2`.
fn cluster(replicas: &[i32]) -> TestMetadata {
    let mut metadata = TestMetadata::with_brokers(5, &[("min.insync.replicas", "2")]);
    metadata.create("t", &[replicas], &[]);
    metadata
}

fn run(metadata: &mut TestMetadata, command: ReassignPartitions) -> Result<(), ReassignmentError> {
    let CommandOutput::Reassigned(results) = metadata.accept(Command::ReassignPartitions(command)) else {
        panic!()
    };
    assert_eq!(check::violation(&metadata.image), None);
    results[0]
}

fn reassign(metadata: &mut TestMetadata, target: &[i32]) {
    run(metadata, reassignment("t", Some(target))).unwrap();
}

fn cancel(metadata: &mut TestMetadata) -> Result<(), ReassignmentError> {
    run(metadata, reassignment("t", None))
}

fn set_isr(metadata: &mut TestMetadata, isr: &[i32]) {
    let output = alter_partition(metadata, metadata.partition("t").leader, isr);
    assert_eq!(output, CommandOutput::Altered(vec![Ok(metadata.partition("t").clone())]));
}

fn withdraw(metadata: &mut TestMetadata, node: i32) {
    alter_partition(metadata, NodeId(node), &[]);
}

fn alter_partition(metadata: &mut TestMetadata, sender: NodeId, isr: &[i32]) -> CommandOutput {
    let Partition { leader_epoch, partition_epoch, .. } = *metadata.partition("t");
    let changes = vec![IsrChange {
        topic: Some(topic_id("t").0.into()),
        leader_epoch: leader_epoch.0,
        partition_epoch: partition_epoch.0,
        isr: isr.iter().map(|&node| IsrMember { node, broker_epoch: -1 }).collect(),
        withdraws: isr.is_empty(),
        ..IsrChange::default()
    }];
    let broker_epoch = metadata.image.broker_epoch(sender).0;
    metadata.accept(Command::AlterPartitions(AlterPartitions { node: sender.0, broker_epoch, changes }))
}

fn configure(metadata: &mut TestMetadata, name: &str, value: &str) {
    let changes = vec![ConfigChange { name: name.to_owned(), value: value.to_owned(), operation: 0 }];
    metadata
        .accept(Command::SetConfigs(SetConfigs { target: Some(ConfigTarget::Cluster(NoOp {})), changes }));
}

fn replicas(metadata: &TestMetadata) -> Vec<i32> {
    metadata.partition("t").replicas.iter().map(|node| node.0).collect()
}

#[test]
fn a_reassignment_survives_a_snapshot_and_completes_with_the_last_adding_replica() {
    let mut metadata = cluster(&[1, 2, 3]);
    reassign(&mut metadata, &[4, 5, 3]);
    assert_eq!(metadata.state("t"), (1, vec![3, 1, 2], vec![]));
    set_isr(&mut metadata, &[1, 2, 3, 5]);
    assert_eq!((replicas(&metadata), metadata.partition("t").leader_epoch.0), (vec![4, 5, 3, 1, 2], 0));

    let mut reader = Reader::new();
    Chunks::of(metadata.image.clone()).for_each(|chunk| reader.push(&chunk).unwrap());
    assert_eq!(reader.finish().as_ref(), Ok(&*metadata.image));
    metadata.next_epoch(2);

    set_isr(&mut metadata, &[1, 2, 3, 4, 5]);
    assert_eq!((replicas(&metadata), metadata.state("t")), (vec![4, 5, 3], (4, vec![4, 5, 3], vec![])));
    assert_eq!(cancel(&mut metadata), Err(NotInProgress));
}

#[test]
fn the_completion_waits_for_the_minimum_of_the_isr() {
    let mut metadata = cluster(&[1, 2, 3]);
    reassign(&mut metadata, &[4, 2, 3]);
    set_isr(&mut metadata, &[1, 4]);
    assert_eq!(replicas(&metadata), [4, 2, 3, 1]);
    configure(&mut metadata, "min.insync.replicas", "1");
    assert_eq!(replicas(&metadata), [4, 2, 3]);
}

#[test]
fn a_lower_replication_factor_waits_for_the_whole_target_and_begins_a_leader_epoch() {
    let mut metadata = cluster(&[1, 2, 3, 4]);
    set_isr(&mut metadata, &[1, 2, 4]);
    reassign(&mut metadata, &[1, 2, 3]);
    assert_eq!(replicas(&metadata), [1, 2, 3, 4]);
    set_isr(&mut metadata, &[1, 2, 3, 4]);
    assert_eq!((replicas(&metadata), metadata.partition("t").leader_epoch.0), (vec![1, 2, 3], 1));
}

#[test]
fn another_order_applies_at_once_and_keeps_the_leader() {
    let mut metadata = cluster(&[1, 2]);
    metadata.fence(2);
    reassign(&mut metadata, &[2, 1]);
    assert_eq!((replicas(&metadata), metadata.state("t")), (vec![2, 1], (1, vec![1], vec![2])));
    assert!(metadata.image.reassignments.is_empty());
}

#[test]
fn a_cancellation_restores_the_replicas_before_the_first_target() {
    let mut metadata = cluster(&[1, 2, 3]);
    reassign(&mut metadata, &[3, 4]);
    reassign(&mut metadata, &[5, 2]);
    assert_eq!((replicas(&metadata), metadata.partition("t").replication_factor()), (vec![5, 2, 3, 4, 1], 3));
    cancel(&mut metadata).unwrap();
    assert_eq!((replicas(&metadata), metadata.partition("t").leader_epoch.0), (vec![1, 2, 3], 1));
}

#[test]
fn a_cancellation_does_not_remove_the_only_complete_replica() {
    let mut metadata = cluster(&[1]);
    reassign(&mut metadata, &[2, 3]);
    set_isr(&mut metadata, &[1, 2]);
    metadata.fence(1);
    assert_eq!(cancel(&mut metadata), Err(UncleanCancellation));
    metadata.fence(2);
    assert_eq!(cancel(&mut metadata), Err(UncleanCancellation));
    metadata.unfence(2);
    metadata.unfence(1);
    assert_eq!(cancel(&mut metadata), Err(UncleanCancellation));
    configure(&mut metadata, UNCLEAN, "true");
    cancel(&mut metadata).unwrap();
    assert_eq!((metadata.state("t").0, metadata.image.unclean_elections), (1, 1));
}

#[test]
fn an_empty_adding_replica_is_not_elected() {
    let mut metadata = cluster(&[1]);
    configure(&mut metadata, UNCLEAN, "true");
    reassign(&mut metadata, &[2]);
    metadata.fence(1);
    assert_eq!(metadata.state("t"), (-1, vec![], vec![1]));
    cancel(&mut metadata).unwrap();
    metadata.unfence(1);
    assert_eq!((metadata.state("t").0, metadata.image.unclean_elections), (1, 0));
}

#[test]
fn invalid_targets_change_nothing() {
    let mut metadata = cluster(&[1, 2]);
    let before = metadata.image.topics.clone();
    for (topic, target, error) in [
        ("other", &[1, 2][..], UnknownPartition),
        ("t", &[], NoReplicas),
        ("t", &[1, -1], UnknownBroker(NodeId(-1))),
        ("t", &[3, 3], DuplicateBroker(NodeId(3))),
        ("t", &[3], ReplicationFactor { current: 2, target: 1 }),
    ] {
        let command =
            ReassignPartitions { keeps_replication_factor: true, ..reassignment(topic, Some(target)) };
        assert_eq!(run(&mut metadata, command), Err(error));
    }
    assert_eq!((&metadata.image.topics, metadata.image.reassignments.len()), (&before, 0));
    let early =
        TestMetadata::of_initial_version(1, &[]).run(Command::ReassignPartitions(reassignment("t", None)));
    assert!(matches!(early, Err(Rejection::MetadataVersion { .. })));
}

#[test]
fn a_deleted_topic_has_no_reassignment() {
    let mut metadata = cluster(&[1]);
    reassign(&mut metadata, &[2]);
    metadata.accept(Command::DeleteTopic(DeleteTopic { topic: Some(topic_id("t").0.into()) }));
    assert!(metadata.image.reassignments.is_empty());
}

#[test]
fn the_numbers_of_a_partition_fit_into_three_words() {
    assert_eq!(size_of::<Partition>(), 7 * size_of::<super::image::Nodes>() + 24);
}

#[test]
fn a_broker_is_unregistered_if_it_is_fenced_and_no_partition_depends_on_it() {
    let unregister = |node| Command::UnregisterBroker(UnregisterBroker { node });
    let mut metadata = cluster(&[1, 2]);
    assert_eq!(metadata.run(unregister(2)), Err(Rejection::BrokerRunning(NodeId(2))));
    metadata.fence(2);
    metadata.fence(1);
    metadata.accept(unregister(2));
    assert_eq!(metadata.run(unregister(2)), Err(Rejection::UnknownBroker(NodeId(2))));
    assert!(matches!(metadata.run(unregister(1)), Err(Rejection::BrokerNeeded { .. })));
    metadata.register(2, 2);
    metadata.unfence(2);
    assert_eq!(metadata.state("t"), (-1, vec![], vec![1]), "the new process may have an empty disk");
}

#[test]
fn a_damaged_sole_replica_is_not_replaced_by_an_empty_adding_one() {
    let mut metadata = cluster(&[1]);
    configure(&mut metadata, UNCLEAN, "true");
    reassign(&mut metadata, &[2]);
    withdraw(&mut metadata, 1);
    assert_eq!(metadata.state("t").0, 1);
}

#[test]
fn a_cancellation_does_not_elect_a_lost_log() {
    let mut metadata = cluster(&[1]);
    configure(&mut metadata, UNCLEAN, "true");
    reassign(&mut metadata, &[2, 3]);
    set_isr(&mut metadata, &[1, 2]);
    withdraw(&mut metadata, 1);
    assert_eq!(cancel(&mut metadata), Err(UncleanCancellation));
}
