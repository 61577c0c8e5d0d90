//! Elections after replicas have lost records, with the latest metadata version.

use quorate_consensus::ids::NodeId;

use super::{
    command::*,
    image::Nodes,
    offline::{offline_partitions, summary},
    testing::{TestMetadata, registration, topic_id, uuid},
};

const REPLICATED: &[(&str, &str)] = &[("flush.messages", "9223372036854775807")];
const UNCLEAN: &[(&str, &str)] = &[("unclean.leader.election.enable", "true")];

/// Registers the next process of a node whose page cache was lost.
fn reboot(metadata: &mut TestMetadata, node: i32) {
    let command = RegisterBroker { page_cache_lost: true, ..registration(node, 2) };
    metadata.accept(Command::RegisterBroker(command));
}

/// Registers the next process of a fenced node with an empty log directory in place of its old one.
fn replace_disk(metadata: &mut TestMetadata, node: i32) {
    let command = RegisterBroker { directories: vec![uuid(2, node, 9).into()], ..registration(node, 3) };
    metadata.accept(Command::RegisterBroker(command));
}

/// Returns the brokers that the only offline partition waits for.
fn awaited(metadata: &TestMetadata) -> Vec<i32> {
    let offline: Vec<_> = offline_partitions(&metadata.image).collect();
    assert_eq!(offline.len(), 1, "{offline:?}");
    offline[0].awaited.iter().map(|node| node.0).collect()
}

#[test]
fn after_a_power_cut_of_all_replicas_the_last_leader_leads_again() {
    let mut metadata = TestMetadata::with_brokers(3, &[]);
    metadata.create("cached", &[&[1, 2, 3]], REPLICATED);
    metadata.create("synced", &[&[1, 2, 3]], &[]);
    for node in [2, 3, 1] {
        reboot(&mut metadata, node);
    }
    assert_eq!(metadata.state("cached"), (-1, vec![], vec![]));
    assert_eq!(metadata.partition("cached").last_leader, Some(NodeId(1)));
    metadata.unfence(2);
    metadata.unfence(3);
    assert_eq!(metadata.state("cached").0, -1, "another replica may have fewer records");
    metadata.unfence(1);
    assert_eq!(metadata.state("cached"), (1, vec![1], vec![]));
    assert!(metadata.partition("cached").recovering);
    assert_eq!(metadata.image.unclean_elections, 1, "acknowledged records may be lost");
    assert!(!metadata.partition("synced").recovering);
    assert_eq!(summary(&metadata.image), None);
}

#[test]
fn a_power_cut_before_a_topic_has_become_synced_counts_as_a_loss() {
    let targets = [ConfigTarget::Topic(topic_id("a").0.into()), ConfigTarget::Cluster(NoOp {})];
    for (target, has_synced) in targets.iter().flat_map(|target| [(target, false), (target, true)]) {
        let mut metadata = TestMetadata::with_brokers(2, REPLICATED);
        metadata.create("a", &[&[1, 2]], &[("min.insync.replicas", "2")]);
        let (name, value) = ("flush.messages".to_owned(), "1".to_owned());
        let changes = vec![ConfigChange { name, value, operation: ConfigOperation::Set.into() }];
        metadata.accept(Command::SetConfigs(SetConfigs { target: Some(target.clone()), changes }));
        let synced_durability_change = if has_synced { metadata.image.index.0 } else { 0 };
        metadata.fence(2);
        metadata.fence(1);
        assert_eq!(metadata.state("a"), (-1, vec![], vec![1, 2]));
        let command =
            RegisterBroker { page_cache_lost: true, synced_durability_change, ..registration(2, 2) };
        metadata.accept(Command::RegisterBroker(command));
        metadata.unfence(2);
        assert_eq!(metadata.state("a").0, if has_synced { 2 } else { -1 });
    }
}

#[test]
fn the_elr_is_preferred_to_the_last_leader() {
    let mut metadata = TestMetadata::with_brokers(2, &[("min.insync.replicas", "2")]);
    metadata.create("cached", &[&[1, 2]], REPLICATED);
    metadata.fence(2);
    reboot(&mut metadata, 1);
    metadata.unfence(1);
    assert_eq!(metadata.state("cached"), (-1, vec![], vec![2]));
    assert_eq!(awaited(&metadata), [2]);
    reboot(&mut metadata, 2);
    assert_eq!(metadata.state("cached"), (1, vec![1], vec![]), "the ELR is empty now");
}

#[test]
fn a_last_leader_without_its_log_does_not_lead() {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    metadata.create("orders", &[&[1, 2]], &[]);
    metadata.fence(2);
    metadata.fence(1);
    replace_disk(&mut metadata, 1);
    assert_eq!(metadata.partition("orders").last_leader, None);
    metadata.unfence(1);
    metadata.unfence(2);
    assert_eq!(metadata.state("orders"), (-1, vec![], vec![]));
    assert_eq!(awaited(&metadata), [0; 0]);
    assert!(
        summary(&metadata.image).unwrap().contains("orders-0 (needs unclean.leader.election.enable=true")
    );
}

/// With unclean elections enabled, node 2 has records and is offline, node 1 runs with an empty log.
fn with_an_empty_replica() -> TestMetadata {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    metadata.create("orders", &[&[1, 2]], UNCLEAN);
    metadata.fence(2);
    metadata.fence(1);
    replace_disk(&mut metadata, 1);
    metadata.unfence(1);
    assert_eq!(metadata.state("orders"), (-1, vec![], vec![]));
    assert_eq!(metadata.partition("orders").lost_logs, Nodes::from_slice(&[NodeId(1)]));
    metadata
}

#[test]
fn an_empty_replica_leads_only_if_no_other_may_return_with_records_or_on_request() {
    let mut metadata = with_an_empty_replica();
    assert_eq!(awaited(&metadata), [2]);
    metadata.unfence(2);
    assert_eq!(metadata.state("orders"), (2, vec![2], vec![]));

    let mut metadata = with_an_empty_replica();
    replace_disk(&mut metadata, 2);
    assert_eq!(metadata.state("orders"), (1, vec![1], vec![]), "no replica has a log");

    let mut metadata = with_an_empty_replica();
    let partitions = vec![PartitionKey { topic: Some(topic_id("orders").0.into()), partition: 0 }];
    let election = Election::Unclean.into();
    metadata.accept(Command::ElectLeaders(ElectLeaders { election, partitions, demoted: Vec::new() }));
    assert_eq!(metadata.state("orders"), (1, vec![1], vec![]));
}

#[test]
fn a_replica_that_has_caught_up_has_its_log_again() {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    metadata.create("orders", &[&[1, 2]], UNCLEAN);
    metadata.fence(1);
    replace_disk(&mut metadata, 1);
    metadata.unfence(1);
    assert!(metadata.partition("orders").has_lost_log(NodeId(1)));
    let partition = metadata.partition("orders").clone();
    let member = |node: i32| IsrMember { node, broker_epoch: -1 };
    metadata.accept(Command::AlterPartitions(AlterPartitions {
        node: 2,
        broker_epoch: metadata.image.broker_epoch(NodeId(2)).0,
        changes: vec![IsrChange {
            topic: Some(topic_id("orders").0.into()),
            partition: 0,
            leader_epoch: partition.leader_epoch.0,
            partition_epoch: partition.partition_epoch.0,
            isr: vec![member(1), member(2)],
            recovering: false,
            withdraws: false,
            log: None,
        }],
    }));
    assert!(!metadata.partition("orders").has_lost_log(NodeId(1)));
    metadata.fence(2);
    assert_eq!(metadata.state("orders"), (1, vec![1], vec![]));
}

#[test]
fn a_disk_is_not_accepted_as_lost_while_only_its_replica_has_a_log() {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    metadata.create("orders", &[&[1, 2]], &[]);
    metadata.fence(2);
    metadata.fence(1);
    replace_disk(&mut metadata, 1);
    let command = RegisterBroker {
        directories: vec![uuid(2, 2, 9).into()],
        directories_may_return: true,
        ..registration(2, 3)
    };
    assert!(metadata.run(Command::RegisterBroker(command)).is_err());
}

#[test]
fn after_the_loss_of_all_logs_the_replica_that_has_fetched_again_leads() {
    for configs in [&[], UNCLEAN] {
        let mut metadata = TestMetadata::with_brokers(2, &[]);
        metadata.create("orders", &[&[1, 2]], configs);
        metadata.fence(2);
        replace_disk(&mut metadata, 2);
        // Node 2 fetches records, and stops before it is in the ISR.
        metadata.unfence(2);
        metadata.fence(2);
        metadata.fence(1);
        replace_disk(&mut metadata, 1);
        metadata.unfence(1);
        assert_eq!(awaited(&metadata), [2], "node 1 is empty");
        metadata.unfence(2);
        assert_eq!(metadata.state("orders"), (2, vec![2], vec![]));
    }
}

#[test]
fn a_broker_stays_eligible_unless_it_has_served_after_the_epoch_of_its_directories() {
    let mut metadata = TestMetadata::with_brokers(2, &[("min.insync.replicas", "2")]);
    metadata.create("orders", &[&[1, 2]], &[]);
    metadata.fence(2);
    let previous_epoch = Some(metadata.image.broker_epoch(NodeId(1)).0);
    let restart =
        |process| Command::RegisterBroker(RegisterBroker { previous_epoch, ..registration(1, process) });
    // The first process crashes before it has stored its epoch.
    metadata.accept(restart(2));
    metadata.accept(restart(3));
    assert_eq!(metadata.state("orders"), (-1, vec![], vec![1, 2]));
    metadata.unfence(1);
    metadata.accept(restart(4));
    metadata.unfence(1);
    assert_eq!(awaited(&metadata), [2]);
}

#[test]
fn an_empty_replica_does_not_erase_one_that_was_restored_from_a_backup() {
    for configs in [&[][..], UNCLEAN] {
        let mut metadata = TestMetadata::with_brokers(3, &[]);
        metadata.create("orders", &[&[1, 2, 3]], configs);
        for node in [1, 3, 2] {
            metadata.fence(node);
        }
        replace_disk(&mut metadata, 1);
        metadata.accept(Command::RegisterBroker(RegisterBroker {
            previous_epoch: Some(0),
            ..registration(2, 2)
        }));
        replace_disk(&mut metadata, 3);
        for node in [1, 3, 2] {
            metadata.unfence(node);
        }
        assert_eq!(metadata.state("orders").0, 2);
    }
}

#[test]
fn a_replica_that_was_restored_from_a_backup_waits_for_one_with_its_log() {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    metadata.create("orders", &[&[1, 2]], UNCLEAN);
    metadata.fence(2);
    metadata.fence(1);
    metadata
        .accept(Command::RegisterBroker(RegisterBroker { previous_epoch: Some(0), ..registration(1, 2) }));
    metadata.unfence(1);
    assert_eq!(metadata.state("orders").0, -1);
    metadata.unfence(2);
    assert_eq!(metadata.state("orders").0, 2);
}
