use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use quorate_consensus::ids::{BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch, PartitionId, TopicId};

use super::{
    Command, CommandOutput, Image, Rejection, check,
    command::*,
    mirror::{
        Halt, HaltReason, MirrorSpec, MirrorState,
        action::{Remove, Resume},
        command::MirrorChange,
        events::MirrorEvent,
    },
    settings, snapshot,
    snapshot::{Chunks, Reader},
    testing::{
        TestMetadata, creation,
        mirror::{MIRROR, original},
        reassignment, registration, topic_id, uuid,
    },
};

const NODES: i32 = 4;
const TOPICS: [&str; 3] = ["a", "b", "c"];

/// Random numbers that choose a command. Most of the commands are valid for the image.
type RandomChoice = (u8, u8, u8, u8);

/// Tracks which replicas of a partition have every acknowledged record.
#[derive(Default)]
struct ExpectedRecords {
    complete: BTreeMap<PartitionId, BTreeSet<NodeId>>,
    leaders: BTreeMap<(PartitionId, LeaderEpoch), NodeId>,
    epochs: BTreeMap<PartitionId, (LeaderEpoch, PartitionEpoch)>,
    registered: BTreeMap<NodeId, BrokerEpoch>,
}

impl ExpectedRecords {
    /// Checks the image after a step. Leaders then acknowledge records if `acknowledge` is set and the ISR is large
    /// enough.
    fn check(&mut self, before: &Image, image: &Image, acknowledge: bool) {
        assert_eq!(check::violation(image), None);
        for broker in image.brokers.values() {
            let epoch = self.registered.entry(broker.node).or_insert(broker.epoch);
            assert!(broker.epoch >= *epoch, "a broker epoch decreased");
            *epoch = broker.epoch;
        }
        for topic in image.topics.values() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let id = PartitionId { topic: topic.id, index };
                self.check_partition(before, image, id);
                let enough = settings::min_isr(image, topic).min(partition.replication_factor());
                if acknowledge && partition.has_leader() && partition.isr.len() >= enough {
                    self.complete.insert(id, partition.isr.iter().copied().collect());
                }
            }
        }
    }

    fn check_partition(&mut self, before: &Image, image: &Image, id: PartitionId) {
        let (partition, earlier) = (image.partition(id).unwrap(), before.partition(id));
        if let Some(earlier) = earlier {
            let led = (earlier.leader_epoch, earlier.partition_epoch);
            assert!(partition.leader_epoch >= led.0 && partition.partition_epoch >= led.1);
            assert!(partition.leader == earlier.leader || partition.leader_epoch != led.0);
            assert!(
                partition == earlier || partition.leader_epoch == led.0 || partition.partition_epoch != led.1
            );
            assert_eq!(partition != earlier, partition.partition_epoch != led.1);
        }
        self.epochs.insert(id, (partition.leader_epoch, partition.partition_epoch));
        let leader = *self.leaders.entry((id, partition.leader_epoch)).or_insert(partition.leader);
        assert_eq!(leader, partition.leader, "two leaders in one leader epoch");
        let known = self.complete.entry(id).or_insert_with(|| partition.replicas.iter().copied().collect());
        // A removed replica deletes its log.
        known.retain(|node| partition.has_replica(*node));
        let unclean = partition.recovering && !earlier.is_some_and(|earlier| earlier.recovering);
        let again = partition.recovering
            && partition.has_leader()
            && earlier.is_some_and(|e| e.leader != partition.leader);
        if unclean || (again && !known.contains(&partition.leader)) {
            // Records that only the other replicas had are lost.
            *known = partition.isr.iter().copied().collect();
        }
        for node in partition.isr.iter().chain(&partition.elr) {
            assert!(
                known.contains(node),
                "{node} is in the ISR or ELR and lacks acknowledged records: {partition:?}"
            );
        }
    }

    /// Adds replicas that have caught up with the leader.
    fn in_sync(&mut self, id: PartitionId, isr: &[NodeId]) {
        self.complete.entry(id).or_default().extend(isr);
    }

    /// Removes a broker that has lost data.
    fn lost(&mut self, image: &Image, node: NodeId, everything: bool) {
        for topic in image.topics.values() {
            let replicated = settings::durability(image, topic) == DurabilityLevel::Replicated;
            for (index, _) in (0..).zip(&topic.partitions) {
                if everything || replicated {
                    let id = PartitionId { topic: topic.id, index };
                    self.complete.entry(id).or_default().remove(&node);
                }
            }
        }
    }
}

fn step(metadata: &mut TestMetadata, expected: &mut ExpectedRecords, draw: RandomChoice) {
    let (kind, a, b, c) = draw;
    let node = i32::from(a) % NODES + 1;
    let name = TOPICS[usize::from(b) % TOPICS.len()];
    let present = metadata.image.broker_epoch(NodeId(node)).0;
    let broker_epoch = if c % 8 == 7 { present - 1 } else { present };
    match kind % 27 {
        0..=1 => drop(metadata.run(Command::FenceBroker(FenceBroker { node, broker_epoch }))),
        2..=4 => drop(metadata.run(Command::UnfenceBroker(UnfenceBroker { node, broker_epoch }))),
        5..=6 => register(metadata, expected, node, b, c),
        7 => drop(metadata.run(Command::BrokerShuttingDown(BrokerShuttingDown { node, broker_epoch }))),
        8 => {
            let order: Vec<i32> = (0..NODES).map(|n| (n + node) % NODES + 1).collect();
            let replicas = &order[..usize::from(c) % 3 + 1];
            let configs: &[(&str, &str)] = match c % 4 {
                0 => &[("min.insync.replicas", "2")],
                1 => &[("flush.messages", "9223372036854775807"), ("min.insync.replicas", "2")],
                2 => &[("unclean.leader.election.enable", "true")],
                _ => &[],
            };
            drop(metadata.run(Command::CreateTopic(creation(name, &[replicas, &order[..1]], configs))));
        }
        9 if c % 4 == 0 => {
            let topic = Some(topic_id(name).0.into());
            if metadata.run(Command::DeleteTopic(DeleteTopic { topic })).is_ok() {
                expected.complete.retain(|id, _| id.topic != topic_id(name));
                expected.leaders.retain(|(id, _), _| id.topic != topic_id(name));
            }
        }
        9 if c % 4 == 1 => {
            let topic = Some(topic_id(name).0.into());
            let first = metadata.image.topic(name).map_or(0, |topic| topic.partitions.len());
            let partitions = vec![Assignment { replicas: vec![node] }];
            let first = i32::try_from(first).unwrap();
            let command = CreatePartitions { topic, first, partitions };
            drop(metadata.run(Command::CreatePartitions(command)));
        }
        10..=12 => alter(metadata, expected, topic_id(name), b, c),
        13 => {
            let partitions =
                (0..2).map(|partition| PartitionKey { topic: Some(topic_id(name).0.into()), partition });
            let election = i32::from(c % 8 == 0);
            let command = ElectLeaders { election, partitions: partitions.collect(), demoted: Vec::new() };
            drop(metadata.run(Command::ElectLeaders(command)));
        }
        14 => {
            let target = match c % 4 {
                0 => ConfigTarget::Cluster(NoOp {}),
                1 if b.is_multiple_of(2) => ConfigTarget::ClientMetrics(name.to_owned()),
                1 => ConfigTarget::Group(name.to_owned()),
                _ => ConfigTarget::Topic(topic_id(name).0.into()),
            };
            let change = ConfigChange {
                name: "min.insync.replicas".to_owned(),
                value: (b % 3 + 1).to_string(),
                operation: i32::from(c % 5 == 0),
            };
            drop(
                metadata.run(Command::SetConfigs(SetConfigs { target: Some(target), changes: vec![change] })),
            );
        }
        15 => withdraw(metadata, expected, topic_id(name), node, b),
        16..=18 => {
            let target: Vec<i32> = (0..i32::from(c % 4)).map(|n| (n + node) % NODES + 1).collect();
            let command = reassignment(name, (!target.is_empty()).then_some(&target));
            drop(metadata.run(Command::ReassignPartitions(command)));
        }
        19 => unregister(metadata, expected, node),
        20 => metadata.next_epoch(node),
        _ => mirror(metadata, name, a, c),
    }
}

/// Changes the mirror, or a topic in it.
fn mirror(metadata: &mut TestMetadata, name: &str, a: u8, c: u8) {
    let id = topic_id(name);
    let is_known = metadata.alter_mirror(MirrorChange::put(MirrorSpec::new(MIRROR), 1)).is_ok();
    let Some(topic) = metadata.image.topic(name).filter(|_| is_known) else { return };
    let first = i32::try_from(topic.partitions.len()).unwrap();
    let change = match a % 8 {
        0 | 1 => MirrorChange::follow(id, original(&[c.into()])),
        2 | 3 => {
            metadata.report_mirror(name, MirrorEvent::Halted(Halt::new(HaltReason::Diverged, "", Some(1))));
            MirrorChange::Resume(Resume::new([(id.0.into(), 0, c.is_multiple_of(2).then_some(1))]))
        }
        4 if c < 64 => MirrorChange::Remove(Remove::new(Vec::new(), false)),
        4 => MirrorChange::update(
            (id, first),
            vec![Assignment { replicas: vec![1] }],
            original(&[]),
            Vec::new(),
        ),
        _ => {
            return drop(metadata.set_mirror_state(
                name,
                MirrorState::try_from(i32::from(c % 6)).unwrap(),
                1,
            ));
        }
    };
    drop(metadata.alter_mirror(change));
}

/// Withdraws a replica whose log is damaged, and which is about to truncate it. If no other replica has all records,
/// the command is applied only where unclean elections are enabled, and the records of the remaining replicas count
/// from then on.
fn withdraw(metadata: &mut TestMetadata, expected: &mut ExpectedRecords, topic: TopicId, node: i32, b: u8) {
    let id = PartitionId { topic, index: i32::from(b / 4 % 2) };
    let Some(partition) = metadata.image.partition(id).cloned() else { return };
    let unclean_elections = metadata.image.unclean_elections;
    let command = AlterPartitions {
        node,
        broker_epoch: metadata.image.broker_epoch(NodeId(node)).0,
        changes: vec![IsrChange {
            topic: Some(topic.0.into()),
            partition: id.index,
            leader_epoch: partition.leader_epoch.0,
            partition_epoch: partition.partition_epoch.0,
            isr: Vec::new(),
            recovering: false,
            withdraws: true,
            log: None,
        }],
    };
    if let Ok(CommandOutput::Altered(results)) = metadata.run(Command::AlterPartitions(command))
        && results[0].is_ok()
    {
        let known = expected.complete.get_mut(&id).unwrap();
        known.remove(&NodeId(node));
        let after = metadata.image.partition(id).unwrap();
        assert!(after.leader_epoch > partition.leader_epoch);
        if metadata.image.unclean_elections > unclean_elections {
            *known = after.isr.iter().copied().collect();
        }
        let topic = &metadata.image.topics[&topic];
        let may_lose = settings::unclean_election(&metadata.image, topic);
        assert!(may_lose || known.iter().any(|other| after.isr.contains(other) || after.elr.contains(other)));
    }
}

/// Registers a process, which may have lost data or have other log directories.
fn register(metadata: &mut TestMetadata, expected: &mut ExpectedRecords, node: i32, b: u8, c: u8) {
    let mut command = registration(node, i32::from(b));
    command.page_cache_lost = c.is_multiple_of(4);
    command.sync_failed = c % 8 == 1;
    if c % 16 == 2 {
        command.directories = vec![uuid(2, node, i32::from(b) + 1).into()];
        command.directories_may_return = b.is_multiple_of(2);
    }
    let before = metadata.image.clone();
    let prior = before.brokers.get(&NodeId(node)).cloned();
    let result = metadata.run(Command::RegisterBroker(command.clone()));
    let incarnation = uuid_of(&command);
    if let Err(Rejection::DirectoryMissing { .. }) = result {
        assert!(command.directories_may_return && before.dependent_on(NodeId(node)).next().is_some());
        return;
    }
    let Ok(CommandOutput::Registered(epoch)) = result else {
        let prior = prior.unwrap();
        assert!(!prior.fenced, "a registration is rejected only while the registered broker is unfenced");
        return;
    };
    let Some(prior) = prior.filter(|prior| prior.incarnation != incarnation) else { return };
    assert!(epoch > prior.epoch);
    let moved = !command.directories.iter().any(|id| prior.directories.iter().any(|d| Id::from(d.0) == *id));
    assert!(
        !moved || prior.fenced,
        "an unfenced broker was replaced by a process with other log directories"
    );
    if moved || command.sync_failed || command.page_cache_lost {
        expected.lost(&before, NodeId(node), moved || command.sync_failed);
    }
}

/// Unregisters a broker, which may return with an empty disk.
fn unregister(metadata: &mut TestMetadata, expected: &mut ExpectedRecords, node: i32) {
    if metadata.run(Command::UnregisterBroker(UnregisterBroker { node })).is_ok() {
        expected.lost(&metadata.image, NodeId(node), true);
    }
}

fn uuid_of(command: &RegisterBroker) -> uuid::Uuid {
    super::command::uuid(command.incarnation)
}

/// Changes the ISR at the request of the leader. New members have caught up.
fn alter(metadata: &mut TestMetadata, expected: &mut ExpectedRecords, topic: TopicId, b: u8, c: u8) {
    let id = PartitionId { topic, index: i32::from(b / 4 % 2) };
    let Some(partition) = metadata.image.partition(id).cloned() else { return };
    let keep =
        |(bit, node): (usize, &NodeId)| (c >> bit & 1 == 1 || *node == partition.leader).then_some(*node);
    let isr: Vec<NodeId> = partition.replicas.iter().enumerate().filter_map(keep).collect();
    let member =
        |node: &NodeId| IsrMember { node: node.0, broker_epoch: metadata.image.broker_epoch(*node).0 };
    let command = AlterPartitions {
        node: partition.leader.0,
        broker_epoch: metadata.image.broker_epoch(partition.leader).0,
        changes: vec![IsrChange {
            topic: Some(topic.0.into()),
            partition: id.index,
            leader_epoch: partition.leader_epoch.0 - i32::from(c & 0x40 != 0),
            partition_epoch: partition.partition_epoch.0 - i32::from(c & 0x80 != 0),
            isr: isr.iter().map(member).collect(),
            recovering: false,
            withdraws: false,
            log: None,
        }],
    };
    if let Ok(CommandOutput::Altered(results)) = metadata.run(Command::AlterPartitions(command))
        && results[0].is_ok()
    {
        expected.in_sync(id, &isr);
    }
}

/// Encodes the image and decodes it from pieces of this size.
fn encoded_and_decoded(metadata: &TestMetadata, piece: usize) -> Image {
    let mut reader = Reader::new();
    for chunk in Chunks::of(metadata.image.clone()) {
        for part in chunk.chunks(piece) {
            reader.push(part).unwrap();
        }
    }
    reader.finish().unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_image_is_valid_and_every_leader_has_all_acknowledged_records(
        draws in prop::collection::vec(any::<(RandomChoice, bool)>(), 1..120),
        is_initial in any::<bool>(),
    ) {
        let mut metadata = match is_initial {
            true => TestMetadata::of_initial_version(3, &[]),
            false => TestMetadata::with_brokers(3, &[]),
        };
        let mut expected = ExpectedRecords::default();
        for (draw, acknowledge) in draws {
            let before = metadata.image.clone();
            step(&mut metadata, &mut expected, draw);
            expected.check(&before, &metadata.image.clone(), acknowledge);
        }
        let replayed = metadata.replayed(metadata.image.index);
        prop_assert_eq!(&replayed, metadata.image.as_ref());
        let restored = encoded_and_decoded(&metadata, 7);
        prop_assert_eq!(&restored, metadata.image.as_ref());
        prop_assert_eq!(snapshot::hash(&replayed.into()), snapshot::hash(&restored.into()));
    }

    #[test]
    fn damaged_bytes_are_rejected_without_a_panic(at in any::<prop::sample::Index>(), flip in 1u8..) {
        let mut metadata = TestMetadata::with_brokers(3, &[("num.partitions", "3")]);
        metadata.create("a", &[&[1, 2, 3], &[2, 3, 1]], &[("retention.ms", "5")]);
        let mut bytes: Vec<u8> = Chunks::of(metadata.image.clone()).flatten().collect();
        let at = at.index(bytes.len());
        let read = |bytes: &[u8]| {
            let mut reader = Reader::new();
            reader.push(bytes)?;
            reader.finish()
        };
        prop_assert!(read(&bytes[..at]).is_err());
        bytes[at] ^= flip;
        prop_assert!(read(&bytes).is_err());
    }
}

#[test]
fn a_large_image_is_encoded_in_several_chunks() {
    let mut metadata = TestMetadata::with_brokers(3, &[]);
    let partitions: Vec<&[i32]> = vec![&[1, 2, 3]; 2500];
    for topic in 0..40 {
        metadata.create(&format!("topic-{topic}"), &partitions, &[]);
    }
    let lengths: Vec<usize> = Chunks::of(metadata.image.clone()).map(|chunk| chunk.len()).collect();
    assert!(lengths.len() > 1 && lengths.iter().all(|length| *length <= snapshot::SNAPSHOT_CHUNK_BYTES));
    assert_eq!(lengths.iter().sum::<usize>() as u64, snapshot::meta(&metadata.image).bytes);
    assert_eq!(encoded_and_decoded(&metadata, 1 << 20), *metadata.image);
}
