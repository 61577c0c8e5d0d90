//! Plans of adoptions, and the elections that follow them.

use std::{collections::BTreeMap, sync::Arc};

use quorate_consensus::{
    ids::{LeaderEpoch, NodeId, PartitionId},
    runtime::Rng,
};

use super::{
    Command, Rejection,
    command::DeleteTopic,
    longest_log::{EpochEnd, LogSummary},
    lost_topics::*,
    recovery::{NewLog, plan_restore},
    restore::{first_image, is_loss_between},
    settings, snapshot,
    testing::{TestMetadata, entries, topic_id},
};

/// Three brokers after a restore, of which `present` run. The backup has the topic `known` with one partition.
fn restored(present: &[i32]) -> TestMetadata {
    let mut metadata = TestMetadata::with_brokers(3, &[("min.insync.replicas", "2")]);
    metadata.create("known", &[&[1, 2]], &[("retention.ms", "5")]);
    metadata.reports_logs = false;
    let log = NewLog { backend: "raftrs".into(), kind: "raftrs".into(), ..NewLog::default() };
    let generation = plan_restore(&metadata.image, log, [].into(), None).unwrap();
    metadata.image = Arc::new(first_image(&metadata.image, &generation).unwrap());
    metadata.epoch = metadata.image.epoch;
    metadata.next_epoch(1);
    present.iter().for_each(|node| metadata.unfence(*node));
    metadata
}

fn log(topic: &str, index: i32) -> StoredLog {
    StoredLog::new(topic, PartitionId { topic: topic_id(topic), index }, 7, true)
}

fn lost(metadata: &TestMetadata, logs: &[(i32, StoredLog)]) -> Vec<LostTopic> {
    let mut by_node: BTreeMap<_, Vec<_>> = BTreeMap::new();
    logs.iter().for_each(|(node, log)| by_node.entry(NodeId(*node)).or_default().push(log.clone()));
    find(&metadata.image, &by_node)
}

fn plan(
    metadata: &TestMetadata,
    logs: &[(i32, StoredLog)],
    defaults: TopicDefaults,
) -> Result<Command, AdoptionError> {
    let present = metadata.image.live_brokers().map(|broker| broker.node).collect();
    lost(metadata, logs)[0].plan(&metadata.image, &present, defaults)
}

fn adopt(metadata: &mut TestMetadata, logs: &[(i32, StoredLog)]) -> Command {
    let command = plan(metadata, logs, TopicDefaults::default()).unwrap();
    metadata.accept(command.clone());
    assert_eq!(snapshot::decode(&snapshot::encode(metadata.image.clone())).unwrap(), *metadata.image);
    command
}

fn replicas(metadata: &TestMetadata, topic: &str) -> Vec<Vec<i32>> {
    metadata
        .topic(topic)
        .partitions
        .iter()
        .map(|one| one.replicas.iter().map(|node| node.0).collect())
        .collect()
}

/// Sends the summary of a log of `t-0`, and returns the leader.
fn report(metadata: &mut TestMetadata, node: i32, end: i64) -> i32 {
    let log = LogSummary { epochs: vec![EpochEnd { epoch: 7, end }], ..LogSummary::default() };
    metadata.send_log(node, (topic_id("t"), 0), log, false);
    metadata.state("t").0
}

#[test]
fn a_topic_returns_with_its_id_and_elects_its_longest_log() {
    let mut metadata = restored(&[1, 2, 3]);
    let logs = [(2, log("t", 0)), (3, log("t", 0)), (1, log("t", 2)), (1, log("known", 0))];
    assert_eq!(
        Vec::from_iter(lost(&metadata, &logs).iter().map(ToString::to_string)),
        ["t (2 partitions on nodes 1,2,3)"]
    );
    let command = adopt(&mut metadata, &logs);
    assert_eq!(metadata.topic("t").id, topic_id("t"));
    assert_eq!(replicas(&metadata, "t"), [[2, 3], [2, 3], [1, 3]]);
    assert_eq!(metadata.topic("t").configs["retention.ms"], "-1");
    assert_eq!(metadata.partition("t").leader_epoch, metadata.partition("known").leader_epoch);
    assert_eq!([report(&mut metadata, 2, 5), report(&mut metadata, 3, 9)], [-1, 3]);
    assert_eq!(lost(&metadata, &logs), []);
    assert_eq!(metadata.run(command), Err(Rejection::TopicExists("t".into())));
}

#[test]
fn a_deleted_tiered_topic_returns_with_its_prefix_and_all_its_partitions() {
    for is_finalized in [true, false] {
        let mut metadata = restored(&[1, 2, 3]);
        let id = metadata.create("t", &[&[1], &[2]], &[("remote.storage.enable", "true")]);
        metadata.accept(Command::DeleteTopic(DeleteTopic { topic: Some(id.0.into()) }));
        if is_finalized {
            metadata.finalize_mirror_version();
        }
        adopt(&mut metadata, &[(1, log("t", 0))]);
        let (topic, tiered) = (metadata.topic("t"), &metadata.image.tiered);
        assert_eq!((tiered.epoch(id), tiered.retired.is_empty()), (is_finalized.then_some(1), is_finalized));
        assert_eq!(topic.configs.contains_key("remote.storage.enable"), is_finalized);
        assert_eq!(topic.partitions.len(), 2);
        assert!(!is_finalized || metadata.partition("t").leader_epoch >= LeaderEpoch(2 << 20));
    }
}

#[test]
fn a_sole_replica_leads_only_after_its_report() {
    let mut metadata = restored(&[1]);
    adopt(&mut metadata, &[(1, log("t", 0))]);
    metadata.fence(1);
    metadata.unfence(1);
    assert_eq!([metadata.state("t").0, report(&mut metadata, 1, 5)], [-1, 1]);
}

#[test]
fn a_damaged_sole_replica_leads_only_with_unclean_elections() {
    let mut metadata = restored(&[1]);
    let configs = entries(&[("unclean.leader.election.enable", "true")]);
    let defaults = TopicDefaults { configs, ..TopicDefaults::default() };
    metadata.accept(plan(&metadata, &[(1, log("t", 0))], defaults).unwrap());
    adopt(&mut metadata, &[(1, log("u", 0))]);
    for (topic, leader) in [("t", 1), ("u", -1)] {
        let damaged = LogSummary { is_damaged: true, can_be_truncated: true, ..LogSummary::default() };
        metadata.send_log(1, (topic_id(topic), 0), damaged, true);
        assert_eq!(metadata.state(topic).0, leader);
    }
}

#[test]
fn the_leader_epoch_exceeds_that_of_a_log_of_the_present_generation() {
    let mut metadata = restored(&[1]);
    let mut recent = log("t", 0);
    recent.leader_epoch = metadata.partition("known").leader_epoch.0 + 3;
    adopt(&mut metadata, &[(1, recent.clone())]);
    assert!(is_loss_between(LeaderEpoch(recent.leader_epoch), metadata.partition("t").leader_epoch));
}

#[test]
fn further_partitions_get_the_replication_factor_of_their_topic() {
    let mut metadata = restored(&[1, 2, 3]);
    let copy = StoredLog::new("known-0.bak", PartitionId { topic: topic_id("known"), index: 2026 }, 0, true);
    let command = adopt(&mut metadata, &[(3, log("known", 1)), (3, copy)]);
    assert_eq!(replicas(&metadata, "known"), [[1, 2], [3, 2]]);
    assert_eq!(metadata.topic("known").configs["retention.ms"], "5");
    assert!(matches!(metadata.run(command), Err(Rejection::PartitionCount { count: 2, .. })));
}

#[test]
fn absent_brokers_complete_the_replicas_and_lower_the_minimum_of_the_isr() {
    let mut metadata = restored(&[2]);
    let defaults = TopicDefaults { partitions_min: 2, replicas_min: 3, ..TopicDefaults::default() };
    metadata.accept(plan(&metadata, &[(2, log("t", 0))], defaults).unwrap());
    assert_eq!(replicas(&metadata, "t"), [[2, 1, 3], [2, 3, 1]]);
    assert_eq!(report(&mut metadata, 2, 5), 2);
    assert_eq!(Vec::from_iter(settings::with_lowered_min_isr(&metadata.image)), ["t-0", "t-1"]);
}

#[test]
fn a_name_in_use_a_huge_index_and_an_old_version_prevent_an_adoption() {
    let mut metadata = restored(&[1]);
    metadata.create("a.b", &[&[1]], &[]);
    for (name, other) in [("known", "known"), ("a_b", "a.b")] {
        let log = StoredLog::new(name, PartitionId { topic: topic_id("t"), index: 0 }, 0, true);
        assert_eq!(
            plan(&metadata, &[(1, log)], TopicDefaults::default()),
            Err(AdoptionError::NameInUse(other.into()))
        );
    }
    let huge = plan(&metadata, &[(1, log("t", i32::MAX))], TopicDefaults::default());
    assert_eq!(huge, Err(AdoptionError::TooManyPartitions(i32::MAX)));
    let mut old = TestMetadata::of_initial_version(1, &[]);
    let command = plan(&old, &[(1, log("t", 0))], TopicDefaults::default()).unwrap();
    assert_eq!(old.run(command), Err(Rejection::MetadataVersion { required: 15, finalized: 0 }));
}

#[test]
fn a_damaged_list_of_logs_is_rejected_or_planned_without_a_panic() {
    let (metadata, logs, rng) = (restored(&[1]), vec![log("t", 1), log("known", 2)], Rng::seeded(1));
    let encoded = StoredLog::encode_all(logs.clone());
    assert_eq!(StoredLog::decode_all(&encoded), Some(logs));
    for _ in 0..1000 {
        let ([at, value, ..], mut damaged) = (rng.uuid().into_bytes(), encoded.clone());
        damaged[usize::from(at) % encoded.len()] = value;
        let logs = StoredLog::decode_all(&damaged).unwrap_or_default();
        for topic in find(&metadata.image, &[(NodeId(1), logs)].into()) {
            assert!(topic.logs.keys().all(|index| *index >= topic.known_partitions));
            drop(topic.plan(&metadata.image, &[NodeId(1)].into(), TopicDefaults::default()));
        }
    }
}
