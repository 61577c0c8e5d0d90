use quorate_consensus::{
    LogId,
    ids::{BrokerEpoch, Epoch, LogIndex, NodeId},
};

use super::{
    ApplyError, Command, CommandOutput, Image, Rejection, apply,
    apply::{AlterPartitionError, ElectionError},
    command::*,
    image::{Nodes, Partition},
    testing::{CLUSTER, TestMetadata, bootstrap, creation, registration, topic_id, uuid},
    version::MetadataVersion,
};

const MIN_2: &[(&str, &str)] = &[("min.insync.replicas", "2")];

fn shutting_down(metadata: &mut TestMetadata, node: i32) {
    let broker_epoch = metadata.image.broker_epoch(NodeId(node)).0;
    metadata.accept(Command::BrokerShuttingDown(BrokerShuttingDown { node, broker_epoch }));
}

/// Returns the AlterPartition request with this ISR of the leader of partition 0.
fn isr_change(metadata: &TestMetadata, topic: &str, isr: &[i32]) -> AlterPartitions {
    let partition = metadata.partition(topic);
    let member =
        |node: &i32| IsrMember { node: *node, broker_epoch: metadata.image.broker_epoch(NodeId(*node)).0 };
    AlterPartitions {
        node: partition.leader.0,
        broker_epoch: metadata.image.broker_epoch(partition.leader).0,
        changes: vec![IsrChange {
            topic: Some(topic_id(topic).0.into()),
            partition: 0,
            leader_epoch: partition.leader_epoch.0,
            partition_epoch: partition.partition_epoch.0,
            isr: isr.iter().map(member).collect(),
            recovering: false,
            withdraws: false,
            log: None,
        }],
    }
}

fn alter(metadata: &mut TestMetadata, command: AlterPartitions) -> Result<Partition, AlterPartitionError> {
    let CommandOutput::Altered(mut results) = metadata.accept(Command::AlterPartitions(command)) else {
        panic!("no results");
    };
    results.remove(0)
}

fn set_isr(metadata: &mut TestMetadata, topic: &str, isr: &[i32]) {
    alter(metadata, isr_change(metadata, topic, isr)).unwrap();
}

fn elect(metadata: &mut TestMetadata, topic: &str, election: Election) -> Result<(), ElectionError> {
    let partitions = vec![PartitionKey { topic: Some(topic_id(topic).0.into()), partition: 0 }];
    let command =
        Command::ElectLeaders(ElectLeaders { election: election.into(), partitions, demoted: Vec::new() });
    let CommandOutput::Elected(mut results) = metadata.accept(command) else { panic!("no results") };
    results.remove(0)
}

fn set_config(
    metadata: &mut TestMetadata,
    target: ConfigTarget,
    name: &str,
    operation: ConfigOperation,
    value: &str,
) {
    let change = ConfigChange { name: name.to_owned(), value: value.to_owned(), operation: operation.into() };
    metadata.accept(Command::SetConfigs(SetConfigs { target: Some(target), changes: vec![change] }));
}

#[test]
fn all_partitions_of_a_fenced_leader_change_with_one_entry() {
    let mut metadata = TestMetadata::with_brokers(3, &[]);
    metadata.create("a", &[&[1, 2, 3], &[1, 3, 2], &[2, 1, 3]], &[]);
    let before = metadata.image.index;
    metadata.fence(1);
    assert_eq!(metadata.image.index, before.next());
    let leaders: Vec<i32> = metadata.topic("a").partitions.iter().map(|p| p.leader.0).collect();
    assert_eq!(leaders, [2, 3, 2]);
    let epochs: Vec<i32> = metadata.topic("a").partitions.iter().map(|p| p.leader_epoch.0).collect();
    assert_eq!(epochs, [1, 1, 0], "the epoch grows only with a new leader");
    assert!(metadata.topic("a").partitions.iter().all(|p| p.partition_epoch.0 == 1));
}

#[test]
fn a_replica_that_leaves_an_isr_below_its_minimum_is_in_the_elr_and_leads_again() {
    let mut metadata = TestMetadata::with_brokers(3, MIN_2);
    metadata.create("a", &[&[1, 2, 3]], &[]);
    metadata.fence(3);
    assert_eq!(metadata.state("a"), (1, vec![1, 2], vec![]), "the ISR has its minimum size");
    metadata.fence(1);
    assert_eq!(metadata.state("a"), (2, vec![2], vec![1]));
    metadata.fence(2);
    assert_eq!(metadata.state("a"), (-1, vec![], vec![1, 2]));
    metadata.unfence(3);
    assert_eq!(metadata.state("a"), (-1, vec![], vec![1, 2]), "the replica may lack acknowledged records");
    metadata.unfence(2);
    assert_eq!(metadata.state("a"), (2, vec![2], vec![1]));
    metadata.unfence(1);
    set_isr(&mut metadata, "a", &[2, 3]);
    assert_eq!(
        metadata.state("a"),
        (2, vec![2, 3], vec![]),
        "the ELR is empty when the ISR has its minimum size"
    );
    assert_eq!(metadata.image.unclean_elections, 0);
}

#[test]
fn a_sole_replica_leads_again_and_a_lost_page_cache_makes_the_election_unclean() {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    metadata.create("synced", &[&[1]], &[]);
    metadata.create("cached", &[&[1]], &[("flush.messages", "9223372036854775807")]);
    metadata.fence(1);
    let lost = RegisterBroker { page_cache_lost: true, ..registration(1, 2) };
    metadata.accept(Command::RegisterBroker(lost));
    assert_eq!(metadata.state("synced"), (-1, vec![], vec![1]));
    assert_eq!(metadata.state("cached"), (-1, vec![], vec![]));
    let before = metadata.image.clone();
    metadata.unfence(1);
    assert_eq!(metadata.state("synced"), (1, vec![1], vec![]));
    assert_eq!(metadata.state("cached"), (1, vec![1], vec![]));
    assert!(metadata.partition("cached").recovering && !metadata.partition("synced").recovering);
    assert_eq!(metadata.image.unclean_elections, 1);
    assert_eq!(metadata.image.unclean_since(&before).collect::<Vec<_>>(), ["cached-0"]);
    assert_eq!(metadata.image.unclean_since(&metadata.image).count(), 0);
}

#[test]
fn a_replica_that_lost_data_is_in_neither_isr_nor_elr() {
    let replicated = &[("flush.messages", "9223372036854775807"), ("min.insync.replicas", "2")];
    type Loss = fn(&mut RegisterBroker);
    let losses: &[(Loss, bool)] =
        &[(|command| command.page_cache_lost = true, false), (|command| command.sync_failed = true, true)];
    for (lose, also_synced) in losses {
        let mut metadata = TestMetadata::with_brokers(2, MIN_2);
        metadata.create("replicated", &[&[1, 2]], replicated);
        metadata.create("synced", &[&[1, 2]], &[]);
        metadata.fence(2);
        metadata.fence(1);
        assert_eq!(metadata.state("replicated"), (-1, vec![], vec![1, 2]));
        let mut command = registration(1, 2);
        lose(&mut command);
        metadata.accept(Command::RegisterBroker(command));
        metadata.unfence(1);
        assert_eq!(metadata.state("replicated"), (-1, vec![], vec![2]));
        let synced = if *also_synced { (-1, vec![], vec![2]) } else { (1, vec![1], vec![2]) };
        assert_eq!(metadata.state("synced"), synced);
        assert_eq!(metadata.partition("replicated").last_known_elr, Nodes::from_slice(&[NodeId(1)]));
    }
}

#[test]
fn an_unclean_election_prefers_a_replica_with_records_to_one_that_lost_its_log() {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    metadata.create("orders", &[&[1, 2]], &[]);
    metadata.fence(2);
    assert_eq!(metadata.state("orders"), (1, vec![1], vec![]));
    metadata.fence(1);
    let emptied = RegisterBroker { directories: vec![uuid(2, 1, 9).into()], ..registration(1, 2) };
    metadata.accept(Command::RegisterBroker(emptied));
    metadata.unfence(1);
    metadata.unfence(2);
    assert_eq!(metadata.state("orders"), (-1, vec![], vec![]));
    let target = ConfigTarget::Topic(topic_id("orders").0.into());
    set_config(&mut metadata, target, "unclean.leader.election.enable", ConfigOperation::Set, "true");
    assert_eq!(metadata.state("orders"), (2, vec![2], vec![]));
}

/// Returns a cluster whose node 1 has two log directories, and a registration of node 1 with another second one.
fn with_a_missing_directory(topics: &[(&str, &[i32])]) -> (TestMetadata, RegisterBroker) {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    let directories = |second| vec![uuid(2, 1, 0).into(), uuid(2, 1, second).into()];
    let before = RegisterBroker { directories: directories(1), ..registration(1, 2) };
    metadata.accept(Command::RegisterBroker(before));
    metadata.unfence(1);
    for (name, replicas) in topics {
        metadata.create(name, &[replicas], &[]);
    }
    (metadata, RegisterBroker { directories: directories(2), ..registration(1, 3) })
}

#[test]
fn a_missing_directory_that_a_partition_depends_on_needs_a_confirmation() {
    let (mut metadata, command) = with_a_missing_directory(&[("shared", &[1, 2]), ("sole", &[1])]);
    let unconfirmed = RegisterBroker { directories_may_return: true, ..command.clone() };
    let before = metadata.image.topics.clone();
    let missing = Rejection::DirectoryMissing {
        node: NodeId(1),
        directory: quorate_consensus::ids::DirectoryId(uuid(2, 1, 1)),
        partition: "sole-0".to_owned(),
    };
    assert_eq!(metadata.run(Command::RegisterBroker(unconfirmed)), Err(missing));
    assert_eq!(metadata.image.topics, before);
    metadata.accept(Command::RegisterBroker(command));

    let (mut metadata, command) = with_a_missing_directory(&[("shared", &[1, 2])]);
    metadata.accept(Command::RegisterBroker(RegisterBroker { directories_may_return: true, ..command }));
    assert_eq!(metadata.state("shared"), (2, vec![2], vec![]), "another replica has all records");
}

#[test]
fn a_lost_directory_affects_only_its_own_replicas() {
    let (mut metadata, command) = with_a_missing_directory(&[("whole", &[1]), ("lost", &[1])]);
    let intact = vec![PartitionKey { topic: Some(topic_id("whole").0.into()), partition: 0 }];
    metadata.accept(Command::RegisterBroker(RegisterBroker { intact, ..command }));
    assert_eq!(metadata.state("whole"), (-1, vec![], vec![1]));
    assert_eq!(metadata.state("lost"), (-1, vec![], vec![]));
    metadata.unfence(1);
    assert!(!metadata.partition("whole").recovering && metadata.partition("lost").recovering);
}

#[test]
fn a_partition_depends_on_the_last_replica_that_may_have_all_records() {
    let nodes = |nodes: &[i32]| Nodes::from_iter(nodes.iter().map(|node| NodeId(*node)));
    for (isr, elr, last_known, depends) in [
        (&[1][..], &[][..], &[][..], true),
        (&[1, 2], &[], &[], false),
        (&[1], &[2], &[], false),
        (&[], &[1], &[2], true),
        (&[], &[], &[1], true),
        (&[], &[], &[1, 2], false),
        (&[], &[], &[], false),
    ] {
        let partition = Partition {
            replicas: nodes(&[1, 2]),
            isr: nodes(isr),
            elr: nodes(elr),
            last_known_elr: nodes(last_known),
            ..Partition::default()
        };
        assert_eq!(partition.depends_on(NodeId(1)), depends, "{partition:?}");
    }
}

#[test]
fn a_damaged_replica_withdraws_if_another_has_all_records() {
    let mut metadata = TestMetadata::with_brokers(3, &[]);
    metadata.create("a", &[&[1, 2]], &[("min.insync.replicas", "2")]);
    let withdraw = |metadata: &mut TestMetadata, node: i32| {
        let withdrawal = IsrChange {
            isr: Vec::new(),
            withdraws: true,
            ..isr_change(metadata, "a", &[]).changes[0].clone()
        };
        let broker_epoch = metadata.image.broker_epoch(NodeId(node)).0;
        alter(metadata, AlterPartitions { node, broker_epoch, changes: vec![withdrawal] })
    };
    metadata.fence(2);
    metadata.unfence(2);
    let before = metadata.partition("a").clone();
    assert_eq!((before.isr.as_slice(), before.elr.as_slice()), (&[NodeId(1)][..], &[NodeId(2)][..]));
    assert!(
        matches!(withdraw(&mut metadata, 3), Err(AlterPartitionError::Invalid(_))),
        "node 3 has no replica"
    );
    let after = withdraw(&mut metadata, 2).unwrap();
    assert_eq!((after.leader, after.isr.as_slice(), after.elr.len()), (NodeId(1), &[NodeId(1)][..], 0));
    assert_eq!(after.leader_epoch.0, before.leader_epoch.0 + 1, "the leader must forget earlier fetches");
    assert!(
        matches!(withdraw(&mut metadata, 1), Err(AlterPartitionError::Invalid(_))),
        "no other replica has all records"
    );

    // A damaged leader is replaced by a replica in the ELR. While that broker is fenced, the partition has no leader,
    // though another replica could be elected uncleanly.
    let target = ConfigTarget::Topic(metadata.topic("a").id.0.into());
    set_isr(&mut metadata, "a", &[1, 2]);
    metadata.fence(2);
    set_config(&mut metadata, target, "unclean.leader.election.enable", ConfigOperation::Set, "true");
    let after = withdraw(&mut metadata, 1).unwrap();
    assert_eq!((after.leader, after.isr.len(), after.elr.as_slice()), (NodeId::NONE, 0, &[NodeId(2)][..]));
    assert_eq!(metadata.image.unclean_elections, 0);
    metadata.unfence(2);
    assert_eq!(metadata.state("a").0, 2);

    // If no other replica has all records, another one is elected uncleanly. If none is available, the partition has no
    // leader: with the damaged one, the others would truncate their logs.
    let before = metadata.partition("a").leader_epoch;
    assert!(withdraw(&mut metadata, 2).unwrap().awaits_log_summary(NodeId(1)));
    metadata.accept(Command::NoOp(NoOp {}));
    let after = metadata.partition("a");
    assert_eq!((after.leader, after.isr.as_slice(), after.recovering), (NodeId(1), &[NodeId(1)][..], true));
    assert_eq!(after.leader_epoch.0, before.0 + 2);
    assert_eq!(metadata.image.unclean_elections, 1);
    metadata.fence(2);
    let after = withdraw(&mut metadata, 1).unwrap();
    assert_eq!((after.leader, after.isr.len()), (NodeId::NONE, 0));
    assert_eq!(
        after.lost_logs.as_slice(),
        [NodeId(2), NodeId(1)],
        "node 2 has fetched records again, and is preferred"
    );
    assert_eq!(metadata.image.unclean_elections, 1);
}

#[test]
fn an_unclean_election_needs_the_config_or_a_request() {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    metadata.create("a", &[&[1, 2]], &[]);
    set_isr(&mut metadata, "a", &[1]);
    metadata.fence(1);
    assert_eq!(metadata.state("a"), (-1, vec![], vec![1]));
    assert_eq!(elect(&mut metadata, "a", Election::Unclean), Ok(()));
    assert_eq!(metadata.state("a"), (2, vec![2], vec![]));
    assert!(metadata.partition("a").recovering);
    assert_eq!(metadata.image.unclean_elections, 1);
    assert_eq!(elect(&mut metadata, "a", Election::Unclean), Err(ElectionError::NotNeeded));
    metadata.unfence(1);
    let mut grow = isr_change(&metadata, "a", &[2, 1]);
    grow.changes[0].recovering = true;
    let refused = Err(AlterPartitionError::Invalid("the ISR of a leader in recovery is the leader"));
    assert_eq!(alter(&mut metadata, grow), refused);
    let before = metadata.partition("a").partition_epoch;
    set_isr(&mut metadata, "a", &[2]);
    assert!(!metadata.partition("a").recovering);
    assert_eq!(metadata.partition("a").partition_epoch.0, before.0 + 1);

    metadata.create("b", &[&[1, 2]], &[]);
    set_isr(&mut metadata, "b", &[1]);
    metadata.fence(1);
    let target = ConfigTarget::Topic(topic_id("b").0.into());
    set_config(&mut metadata, target, "unclean.leader.election.enable", ConfigOperation::Set, "true");
    assert_eq!(metadata.state("b"), (2, vec![2], vec![]), "the config change triggers the election");
}

#[test]
fn alter_partition_is_checked_in_kafkas_order() {
    let mut metadata = TestMetadata::with_brokers(4, &[]);
    metadata.create("a", &[&[1, 2, 3]], &[]);
    metadata.fence(1);
    metadata.unfence(1);
    assert_eq!(metadata.state("a"), (2, vec![2, 3], vec![]));
    let good = isr_change(&metadata, "a", &[2, 3, 1]);
    type Spoil = fn(&mut AlterPartitions);
    let cases: &[(Spoil, AlterPartitionError)] = &[
        (|c| c.changes[0].topic = None, AlterPartitionError::UnknownPartition),
        (|c| c.changes[0].partition = 1, AlterPartitionError::UnknownPartition),
        (|c| c.changes[0].partition = -1, AlterPartitionError::UnknownPartition),
        (|c| c.changes[0].leader_epoch += 1, AlterPartitionError::NotController),
        (
            |c| (c.changes[0].leader_epoch, c.changes[0].partition_epoch) = (0, 9),
            AlterPartitionError::NotController,
        ),
        (|c| c.changes[0].leader_epoch = 0, AlterPartitionError::FencedLeaderEpoch),
        (|c| c.changes[0].partition_epoch = 0, AlterPartitionError::InvalidUpdateVersion),
        (|c| c.changes[0].isr[0].node = 4, AlterPartitionError::Invalid("the ISR is a set of replicas")),
        (|c| c.changes[0].isr[1].node = 2, AlterPartitionError::Invalid("the ISR is a set of replicas")),
        (
            |c| c.changes[0].isr.retain(|m| m.node != 2),
            AlterPartitionError::Invalid("the leader is in the ISR"),
        ),
        (|c| c.changes[0].isr[2].broker_epoch = 1, AlterPartitionError::IneligibleReplica),
    ];
    for (spoil, refusal) in cases {
        let mut command = good.clone();
        spoil(&mut command);
        assert_eq!(alter(&mut metadata, command), Err(*refusal));
    }
    let mut foreign = good.clone();
    (foreign.node, foreign.broker_epoch) = (3, metadata.image.broker_epoch(NodeId(3)).0);
    assert_eq!(
        alter(&mut metadata, foreign),
        Err(AlterPartitionError::Invalid("only the leader changes the ISR"))
    );
    let stale = AlterPartitions { broker_epoch: 1, ..good.clone() };
    let present = metadata.image.broker_epoch(NodeId(2));
    let rejected = Err(Rejection::StaleBrokerEpoch { node: NodeId(2), present });
    assert_eq!(metadata.run(Command::AlterPartitions(stale)), rejected);
    assert_eq!(alter(&mut metadata, good.clone()).unwrap().isr.len(), 3);
    assert_eq!(alter(&mut metadata, good), Err(AlterPartitionError::InvalidUpdateVersion));
    metadata.fence(1);
    let fenced = isr_change(&metadata, "a", &[2, 3, 1]);
    assert_eq!(alter(&mut metadata, fenced), Err(AlterPartitionError::IneligibleReplica));
}

#[test]
fn a_broker_in_a_controlled_shutdown_leads_nothing_and_must_register_again() {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    metadata.create("a", &[&[1, 2]], &[]);
    shutting_down(&mut metadata, 1);
    assert_eq!(metadata.state("a"), (2, vec![2], vec![]));
    let add = isr_change(&metadata, "a", &[2, 1]);
    assert_eq!(alter(&mut metadata, add), Err(AlterPartitionError::IneligibleReplica));
    metadata.fence(1);
    let broker_epoch = metadata.image.broker_epoch(NodeId(1)).0;
    let unfence = UnfenceBroker { node: 1, broker_epoch };
    assert!(metadata.run(Command::UnfenceBroker(unfence)).is_err());
    metadata.register(1, 2);
    metadata.unfence(1);
    set_isr(&mut metadata, "a", &[2, 1]);
    assert_eq!(elect(&mut metadata, "a", Election::Preferred), Ok(()));
    assert_eq!(elect(&mut metadata, "a", Election::Preferred), Err(ElectionError::NotNeeded));
    assert_eq!(metadata.state("a"), (1, vec![1, 2], vec![]));
}

#[test]
fn a_node_id_has_one_process_at_a_time() {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    metadata.create("a", &[&[1, 2]], &[]);
    let first = metadata.image.broker_epoch(NodeId(1));
    let elsewhere = RegisterBroker { directories: vec![uuid(2, 1, 9).into()], ..registration(1, 2) };
    let moved = Command::RegisterBroker(elsewhere);
    assert_eq!(metadata.run(moved.clone()), Err(Rejection::DuplicateBroker(NodeId(1))));
    assert_eq!(metadata.register(1, 1), first, "the same process keeps its epoch");
    assert!(!metadata.image.brokers[&NodeId(1)].fenced);
    let second = metadata.register(1, 3);
    assert!(second > first);
    assert!(
        metadata.image.brokers[&NodeId(1)].fenced,
        "a process with the same log directory replaces it at once"
    );
    assert_eq!(metadata.state("a"), (2, vec![2], vec![]));
    assert!(metadata.run(moved).is_ok(), "the registered process is fenced");
    let copied = RegisterBroker { directories: vec![uuid(2, 2, 0).into()], ..registration(3, 1) };
    let taken = Rejection::DirectoryInUse {
        directory: quorate_consensus::ids::DirectoryId(uuid(2, 2, 0)),
        owner: NodeId(2),
    };
    assert_eq!(metadata.run(Command::RegisterBroker(copied)), Err(taken));
}

#[test]
fn commands_with_an_old_broker_epoch_are_rejected() {
    let mut metadata = TestMetadata::with_brokers(1, &[]);
    let old = metadata.image.broker_epoch(NodeId(1));
    let present = metadata.register(1, 2);
    let (node, broker_epoch) = (1, old.0);
    let commands = [
        Command::FenceBroker(FenceBroker { node, broker_epoch }),
        Command::UnfenceBroker(UnfenceBroker { node, broker_epoch }),
        Command::BrokerShuttingDown(BrokerShuttingDown { node, broker_epoch }),
        Command::AllocateProducerIds(AllocateProducerIds { node, broker_epoch, count: 1 }),
    ];
    for command in commands {
        let stale = Rejection::StaleBrokerEpoch { node: NodeId(1), present };
        assert_eq!(metadata.run(command), Err(stale));
    }
    let unknown = FenceBroker { node: 9, broker_epoch: 1 };
    assert_eq!(metadata.run(Command::FenceBroker(unknown)), Err(Rejection::UnknownBroker(NodeId(9))));
}

#[test]
fn commands_are_rejected_before_the_controller_is_up_and_the_cluster_is_bootstrapped() {
    let mut metadata = TestMetadata {
        reports_logs: true,
        image: Image::new(LogId::of(CLUSTER, 1)).into(),
        log: vec![],
        epoch: Epoch(3),
        supported: MetadataVersion::LATEST,
    };
    let probe = Command::NoOp(NoOp {});
    assert_eq!(metadata.run(probe.clone()), Err(Rejection::NoController(Epoch(3))));
    metadata.controller_up(2).unwrap();
    assert_eq!(metadata.run(probe.clone()), Err(Rejection::NotBootstrapped));
    let foreign = BootstrapCluster { cluster: Some(uuid(9, 9, 9).into()), ..bootstrap(&[]) };
    assert!(matches!(metadata.run(Command::BootstrapCluster(foreign)), Err(Rejection::Malformed(_))));
    metadata.accept(Command::BootstrapCluster(bootstrap(&[])));
    assert_eq!(metadata.run(Command::BootstrapCluster(bootstrap(&[]))), Err(Rejection::AlreadyBootstrapped));
    metadata.accept(probe.clone());
    assert_eq!(
        metadata.controller_up(1),
        Err(Rejection::NoController(Epoch(3))),
        "an epoch has one controller"
    );
    metadata.epoch = Epoch(4);
    assert_eq!(metadata.run(probe), Err(Rejection::NoController(Epoch(4))));
}

#[test]
fn the_heartbeats_of_an_isolated_controller_are_kept_for_the_next_epoch_alone() {
    let mut metadata = TestMetadata::bootstrapped(&[]);
    metadata.accept(Command::ControllerIsolated(ControllerIsolated { reachable: vec![1] }));
    metadata.next_epoch(2);
    assert_eq!(metadata.image.isolated_controller.as_ref().unwrap().reachable, [NodeId(1)]);
    metadata.next_epoch(3);
    assert_eq!(metadata.image.isolated_controller, None);
}

#[test]
fn topics_are_created_as_a_whole_or_not_at_all() {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    metadata.fence(2);
    let before = metadata.image.clone();
    for (assignments, rejection) in [
        (&[&[1][..], &[2]][..], Rejection::NoActiveReplica(1)),
        (&[&[1], &[3]], Rejection::InvalidAssignment(1)),
        (&[&[1, 1]], Rejection::InvalidAssignment(0)),
        (&[&[1], &[]], Rejection::InvalidAssignment(1)),
    ] {
        let command = Command::CreateTopic(creation("a", assignments, &[]));
        assert_eq!(metadata.run(command), Err(rejection));
        assert_eq!(metadata.image.topics, before.topics);
    }
    metadata.create("a", &[&[2, 1]], &[]);
    assert_eq!(metadata.state("a"), (1, vec![1], vec![]), "a fenced replica is not in the first ISR");
    let again = CreateTopic { topic: Some(topic_id("other").0.into()), ..creation("a", &[&[1]], &[]) };
    assert_eq!(metadata.run(Command::CreateTopic(again)), Err(Rejection::TopicExists("a".to_owned())));
    let delete = Command::DeleteTopic(DeleteTopic { topic: Some(topic_id("a").0.into()) });
    metadata.accept(delete.clone());
    assert_eq!(metadata.run(delete), Err(Rejection::UnknownTopic));
    assert!(metadata.image.names.is_empty() && metadata.image.topics.is_empty());
}

#[test]
fn configs_are_set_deleted_appended_and_subtracted() {
    let mut metadata = TestMetadata::with_brokers(1, &[]);
    metadata.create("a", &[&[1]], &[("cleanup.policy", "delete")]);
    let target = || ConfigTarget::Topic(topic_id("a").0.into());
    let value = |metadata: &TestMetadata| metadata.topic("a").configs.get("cleanup.policy").cloned();
    set_config(&mut metadata, target(), "cleanup.policy", ConfigOperation::Append, "compact,delete");
    assert_eq!(value(&metadata).as_deref(), Some("delete,compact"));
    set_config(&mut metadata, target(), "cleanup.policy", ConfigOperation::Subtract, "delete");
    assert_eq!(value(&metadata).as_deref(), Some("compact"));
    set_config(&mut metadata, target(), "cleanup.policy", ConfigOperation::Delete, "");
    assert_eq!(value(&metadata), None);
    set_config(&mut metadata, ConfigTarget::Broker(1), "log.retention.ms", ConfigOperation::Set, "5");
    assert_eq!(metadata.image.broker_configs[&NodeId(1)].len(), 1);
    set_config(&mut metadata, ConfigTarget::Broker(1), "log.retention.ms", ConfigOperation::Delete, "");
    assert!(metadata.image.broker_configs.is_empty());
}

#[test]
fn a_lower_minimum_clears_the_elr() {
    let mut metadata = TestMetadata::with_brokers(2, MIN_2);
    metadata.create("a", &[&[1, 2]], &[]);
    metadata.fence(2);
    assert_eq!(metadata.state("a"), (1, vec![1], vec![2]));
    let all = || ConfigTarget::Cluster(NoOp {});
    set_config(&mut metadata, all(), "min.insync.replicas", ConfigOperation::Set, "1");
    assert_eq!(metadata.state("a"), (1, vec![1], vec![]));
    set_config(&mut metadata, all(), "min.insync.replicas", ConfigOperation::Set, "2");
    assert_eq!(metadata.state("a"), (1, vec![1], vec![]), "a higher minimum does not restore it");
}

#[test]
fn blocks_of_producer_ids_never_overlap() {
    let mut metadata = TestMetadata::with_brokers(1, &[]);
    let broker_epoch = metadata.image.broker_epoch(NodeId(1)).0;
    for first in [0, 1000, 2000] {
        let block = AllocateProducerIds { node: 1, broker_epoch, count: 1000 };
        assert_eq!(metadata.run(Command::AllocateProducerIds(block)), Ok(CommandOutput::ProducerIds(first)));
    }
    let none = AllocateProducerIds { node: 1, broker_epoch, count: 0 };
    assert!(metadata.run(Command::AllocateProducerIds(none)).is_err());
}

#[test]
fn a_gap_a_lower_epoch_and_an_unknown_command_stop_the_node() {
    let metadata = TestMetadata::bootstrapped(&[]);
    let (image, next) = (&metadata.image, metadata.image.index.next());
    assert!(matches!(apply(image, next.next(), Epoch(1), b""), Err(ApplyError::Hole { .. })));
    assert!(matches!(apply(image, LogIndex(1), Epoch(1), b""), Err(ApplyError::Hole { .. })));
    assert!(matches!(apply(image, next, Epoch(0), b""), Err(ApplyError::EpochFell { .. })));
    let unknown = |bytes: &[u8]| apply(image, next, Epoch(1), bytes).unwrap_err();
    assert_eq!(unknown(&[8, 1]), ApplyError::Command(CommandError::Unknown));
    assert_eq!(unknown(&[8, 9]), ApplyError::Command(CommandError::Newer { found: 9 }));
    assert!(matches!(unknown(&[0xff]), ApplyError::Command(CommandError::Malformed(_))));
    assert_eq!(BrokerEpoch::NONE, metadata.image.broker_epoch(NodeId(1)));
}
