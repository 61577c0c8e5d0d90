//! Plans of recoveries, and the elections that follow them.

use std::sync::Arc;

use quorate_consensus::{
    LogId,
    ids::{DirectoryId, NodeId},
};
use uuid::Uuid;

use super::{
    check,
    command::*,
    generation::Generation,
    longest_log::{EpochEnd, LogSummary},
    offline,
    recovery::*,
    report::{NodeReport, Stage, TargetReport},
    restore::{RestoreError, first_image},
    settings, snapshot,
    testing::{TestMetadata, reassignment, registration, topic_id, uuid},
};

const MIN_ISR: &[(&str, &str)] = &[("min.insync.replicas", "2")];

fn cluster(replicas: &[i32], configs: &[(&str, &str)]) -> TestMetadata {
    let mut metadata = TestMetadata::with_brokers(3, &[]);
    metadata.reports_logs = false;
    metadata.create("t", &[replicas], configs);
    metadata
}

fn new_log() -> NewLog {
    let controllers = (1..=3).map(|node| (NodeId(node), format!("h{node}:1"))).collect();
    NewLog { backend: "raftrs".into(), kind: "raftrs".into(), controllers }
}

fn survivor(metadata: &TestMetadata, node: i32) -> NodeReport {
    let voters = (1..=3).map(|node| (node, String::new())).collect();
    let of_image = NodeReport::of(NodeId(node), &metadata.image);
    NodeReport { is_controller: true, stage: Stage::Running, voters, ..of_image }
}

fn emptied(node: i32) -> NodeReport {
    NodeReport { node, is_controller: true, ..NodeReport::default() }
}

fn plan(metadata: &TestMetadata, reports: &[NodeReport]) -> Result<Generation, RecoveryError> {
    plan_recovery(reports, &metadata.image, new_log(), Uuid::max())
}

fn begin(metadata: &mut TestMetadata, generation: &Generation) {
    let first = Arc::new(first_image(&metadata.image, generation).unwrap());
    assert_eq!(check::violation(&first), None);
    assert_eq!(snapshot::decode(&snapshot::encode(first.clone())).unwrap(), *first);
    metadata.epoch = first.epoch;
    metadata.image = first;
    metadata.next_epoch(1);
}

fn recover(metadata: &mut TestMetadata, survivors: &[i32], empty: &[i32]) {
    let reports = survivors.iter().map(|node| survivor(metadata, *node));
    let reports: Vec<_> = reports.chain(empty.iter().copied().map(emptied)).collect();
    let generation = plan(metadata, &reports).unwrap();
    begin(metadata, &generation);
}

fn log(epochs: &[(i32, i64)]) -> LogSummary {
    let epochs = epochs.iter().map(|&(epoch, end)| EpochEnd { epoch, end }).collect();
    LogSummary { epochs, ..LogSummary::default() }
}

/// Unfences a node, sends its log, and returns the leader.
fn report(metadata: &mut TestMetadata, node: i32, log: LogSummary) -> i32 {
    metadata.unfence(node);
    metadata.send_log(node, (topic_id("t"), 0), log, false);
    metadata.state("t").0
}

#[test]
fn the_latest_leader_epoch_wins_whatever_the_isr_and_the_configs_were() {
    for unclean in ["false", "true"] {
        let mut metadata = cluster(&[1, 2, 3], &[("unclean.leader.election.enable", unclean)]);
        metadata.fence(3);
        recover(&mut metadata, &[1, 2, 3], &[]);
        assert_eq!([1, 2].map(|node| report(&mut metadata, node, log(&[(0, 90)]))), [-1, -1]);
        assert!(offline::summary(&metadata.image).unwrap().ends_with("(waits for broker 3)"));
        assert_eq!(report(&mut metadata, 3, log(&[(0, 10), (4, 20)])), 3);
        assert!(!metadata.partition("t").is_isr_unknown);
    }
}

#[test]
fn a_damaged_log_with_more_records_is_left_to_the_operator() {
    for (written_end, leader) in [(10, 1), (11, -1)] {
        let mut metadata = cluster(&[1, 2], &[]);
        recover(&mut metadata, &[1, 2], &[]);
        report(&mut metadata, 1, log(&[(0, 10)]));
        let written_end = Some(EpochEnd { epoch: 0, end: written_end });
        let damaged = LogSummary { is_damaged: true, written_end, ..log(&[(0, 5)]) };
        assert_eq!(report(&mut metadata, 2, damaged), leader);
    }
}

#[test]
fn the_minimum_of_the_isr_is_lowered_only_if_too_few_replicas_are_present() {
    for (empty, factor) in [(&[][..], 1), (&[2], 3)] {
        let mut metadata = cluster(&[1, 2, 3], MIN_ISR);
        recover(&mut metadata, &[3], empty);
        empty.iter().for_each(|node| assert_eq!(report(&mut metadata, *node, log(&[])), -1));
        assert_eq!(report(&mut metadata, 3, log(&[(0, 10)])), 3);
        assert_eq!(metadata.partition("t").replication_factor(), factor);
        assert_eq!(settings::with_lowered_min_isr(&metadata.image).count(), usize::from(factor == 1));
        assert!(settings::is_cleanup_paused(&metadata.image));
    }
}

#[test]
fn an_added_replica_may_be_the_only_survivor() {
    let mut metadata = cluster(&[1, 2], MIN_ISR);
    metadata.accept(Command::ReassignPartitions(reassignment("t", Some(&[3, 2]))));
    recover(&mut metadata, &[3], &[]);
    assert_eq!(report(&mut metadata, 3, log(&[(0, 10)])), 3);
    assert_eq!(metadata.partition("t").replication_factor(), 1);
}

#[test]
fn an_empty_replica_waits_for_an_absent_one() {
    let mut metadata = cluster(&[2, 3], &[]);
    recover(&mut metadata, &[1], &[2]);
    assert_eq!(report(&mut metadata, 2, log(&[])), -1);
    assert_eq!(report(&mut metadata, 3, log(&[(0, 10)])), 3);
}

#[test]
fn an_image_of_the_first_release_elects_the_longest_log_too() {
    let mut metadata = TestMetadata::of_initial_version(2, &[]);
    metadata.reports_logs = false;
    metadata.create("t", &[&[1, 2]], &[]);
    recover(&mut metadata, &[1, 2], &[]);
    assert_eq!([1, 2].map(|node| report(&mut metadata, node, log(&[(0, node.into())]))), [-1, 2]);
}

#[test]
fn a_restored_sole_replica_leads_on_a_new_disk_and_nothing_expires() {
    let mut metadata = cluster(&[1], &[]);
    let generation = plan_restore(&metadata.image, new_log(), [].into(), None).unwrap();
    begin(&mut metadata, &generation);
    let directories = vec![DirectoryId(uuid(2, 1, 9)).0.into()];
    let on_new_disk = RegisterBroker { directories, directories_may_return: true, ..registration(1, 2) };
    metadata.accept(Command::RegisterBroker(on_new_disk));
    metadata.unfence(1);
    assert_eq!(metadata.state("t").0, 1);
    assert!(settings::is_cleanup_paused(&metadata.image));
}

#[test]
fn a_recovery_follows_every_number_and_its_voters_have_responded() {
    let metadata = cluster(&[1], &[]);
    let target = Some(TargetReport { number: 5, ..TargetReport::default() });
    let reports = [emptied(2), NodeReport { target, ..survivor(&metadata, 1) }];
    assert_eq!(newest(&reports).unwrap().node, 1);
    let Generation { number, voters, loss, .. } = plan(&metadata, &reports).unwrap();
    assert_eq!((number, voters.into_keys().collect()), (6, vec![NodeId(1), NodeId(2)]));
    let loss = loss.unwrap();
    assert_eq!((loss.survivors, loss.absent), ([NodeId(1)].into(), [NodeId(3)].into()));
}

#[test]
fn a_controller_a_majority_and_another_cluster_prevent_a_recovery() {
    let metadata = cluster(&[1], &[]);
    let [one, two] = [1, 2].map(|node| survivor(&metadata, node));
    let active = plan(&metadata, &[NodeReport { controller: Some(3), ..one.clone() }]);
    assert_eq!(active, Err(RecoveryError::ControllerIsActive { reporter: 1, controller: 3 }));
    let foreign = plan(&metadata, &[NodeReport { cluster: vec![9; 16], ..one.clone() }]);
    assert_eq!(foreign, Err(RecoveryError::OtherCluster(1)));
    assert_eq!(
        check_no_majority(&[one.clone(), two.clone()]),
        Err(RecoveryError::MajorityRemains(vec![1, 2]))
    );
    assert_eq!(check_no_majority(&[one, NodeReport { stage: Stage::Recovery, ..two }, emptied(3)]), Ok(()));
}

#[test]
fn a_restore_is_deterministic_and_continues_beyond_later_recoveries() {
    let mut metadata = cluster(&[1], &[]);
    let backup = metadata.image.clone();
    let restore = |number| plan_restore(&backup, new_log(), [].into(), number);
    let restored = restore(None).unwrap();
    assert_eq!(restore(Some(11)).unwrap(), restored);
    assert_ne!(restore(Some(12)).unwrap().id, restored.id);
    assert_eq!(plan_restore(&backup, new_log(), [NodeId(3)].into(), None).unwrap().id, restored.id);
    (0..9).for_each(|_| recover(&mut metadata, &[1], &[]));
    assert_eq!(check_replaces(&restored, &survivor(&metadata, 1)), Ok(()));
    let (lost, first) = (&metadata.image, first_image(&backup, &restored).unwrap());
    assert!(first.index > lost.index && first.epoch > lost.epoch);
    assert!(first.next_producer_id > lost.next_producer_id);
    assert!(
        first.topic("t").unwrap().partition(0).unwrap().leader_epoch > metadata.partition("t").leader_epoch
    );
    recover(&mut metadata, &[1], &[]);
    let in_use = RecoveryError::NumberInUse { node: 1, seen: 11 };
    assert_eq!(check_replaces(&restored, &survivor(&metadata, 1)), Err(in_use));
    assert_eq!(restore(Some(1)), Err(RestoreError::Generation(1).into()));
    assert_eq!(restore(Some(u64::MAX)), Err(RestoreError::Exhausted.into()));
}

#[test]
fn a_backup_from_after_a_switch_continues_beyond_the_restore_of_an_older_one() {
    let older = cluster(&[1], &[]).image;
    let switch = Generation::after(&older).unwrap().decide(&older).unwrap();
    let newer = first_image(&older, &switch).unwrap();
    let [first, second] = [&*older, &newer].map(|backup| {
        let image = first_image(backup, &plan_restore(backup, new_log(), [].into(), None).unwrap()).unwrap();
        (image.next_producer_id, image.topic("t").unwrap().partition(0).unwrap().leader_epoch)
    });
    assert!(second.0 > first.0 && second.1 > first.1, "{first:?}, {second:?}");
}

#[test]
fn the_recovery_of_a_restore_that_has_never_started_pauses_retention() {
    let mut metadata = cluster(&[1], &[]);
    let restored = plan_restore(&metadata.image, new_log(), [].into(), None).unwrap();
    let own = NodeReport { number: restored.number, generation: Some(restored), ..survivor(&metadata, 1) };
    let recovered = plan(&metadata, &[own, emptied(2)]).unwrap();
    assert!(!recovered.loss.as_ref().unwrap().may_have_records(NodeId(2)));
    begin(&mut metadata, &recovered);
    assert!(settings::is_cleanup_paused(&metadata.image));
    assert!(!plan(&metadata, &[survivor(&metadata, 1)]).unwrap().loss.unwrap().is_from_backup);
}

#[test]
fn a_broker_rejoins_a_second_restore_of_a_backup_only_under_a_higher_number() {
    let backup = cluster(&[1], &[]).image;
    let restore = |number, log| Generation {
        log_id: Some(LogId([log; 16])),
        ..plan_restore(&backup, new_log(), [].into(), Some(number)).unwrap()
    };
    let image = first_image(&backup, &restore(11, 1)).unwrap();
    let rejoins = |running| has_to_rejoin(&NodeReport::of(NodeId(1), &image), &image, &running);
    assert_eq!(rejoins(restore(11, 1)), Ok(false));
    assert_eq!(rejoins(restore(11, 2)), Err(RecoveryError::OtherHistory { own: 11, unused: 12 }));
    assert_eq!(rejoins(restore(12, 2)), Ok(true));
}
