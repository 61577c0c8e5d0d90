//! Elections of the longest log.

use quorate_consensus::ids::NodeId;

use super::{
    command::*,
    image::Nodes,
    longest_log::{EpochEnd, LogSummary},
    offline::summary,
    testing::{TestMetadata, registration, topic_id},
};

const REPLICATED: &[(&str, &str)] = &[("flush.messages", "9223372036854775807")];
const UNCLEAN: &[(&str, &str)] = &[("unclean.leader.election.enable", "true")];

/// An intact log with these leader epochs and their end offsets.
fn log(epochs: &[(i32, i64)]) -> LogSummary {
    let epochs = epochs.iter().map(|&(epoch, end)| EpochEnd { epoch, end }).collect();
    LogSummary { epochs, ..LogSummary::default() }
}

fn damaged(readable_end: i64, written_end: Option<i64>) -> LogSummary {
    let written_end = written_end.map(|end| EpochEnd { epoch: 1, end });
    LogSummary { is_damaged: true, written_end, ..log(&[(0, readable_end)]) }
}

/// Nodes 2 and 3 are fenced, and node 1 leads alone.
fn with_one_complete_replica(configs: &[(&str, &str)]) -> TestMetadata {
    let mut metadata = TestMetadata::with_brokers(3, &[]);
    metadata.reports_logs = false;
    metadata.create("t", &[&[1, 2, 3]], configs);
    metadata.fence(2);
    metadata.fence(3);
    metadata
}

fn restart(metadata: &mut TestMetadata, registration: RegisterBroker) {
    let node = registration.node;
    metadata.accept(Command::RegisterBroker(registration));
    metadata.unfence(node);
}

fn after_wal_damage() -> TestMetadata {
    let mut metadata = with_one_complete_replica(&[]);
    restart(&mut metadata, RegisterBroker { sync_failed: true, ..registration(1, 2) });
    metadata
}

/// Unfences the nodes, sends their logs, and returns the leader.
fn report(metadata: &mut TestMetadata, logs: &[(i32, LogSummary)]) -> i32 {
    logs.iter().for_each(|(node, _)| metadata.unfence(*node));
    for (node, log) in logs {
        metadata.send_log(*node, (topic_id("t"), 0), log.clone(), false);
    }
    metadata.state("t").0
}

fn finalize_mirror_version(metadata: &mut TestMetadata) {
    let (name, level) = super::version::MIRROR_VERSION;
    std::sync::Arc::make_mut(&mut metadata.image).features.insert(name.into(), level);
}

fn waits_for(metadata: &TestMetadata) -> String {
    summary(&metadata.image).unwrap().split_once("t-0 ").unwrap().1.to_owned()
}

#[test]
fn after_damage_the_election_waits_for_all_logs_and_chooses_the_longest() {
    let mut metadata = after_wal_damage();
    assert_eq!(report(&mut metadata, &[(1, log(&[(0, 1)]))]), -1);
    assert_eq!(waits_for(&metadata), "(waits for broker 2 and 3)");
    assert_eq!(report(&mut metadata, &[(2, log(&[(0, 150)]))]), -1);
    metadata.unfence(3);
    assert_eq!(waits_for(&metadata), "(waits for broker 3)");
    assert_eq!(report(&mut metadata, &[(3, log(&[(0, 201)]))]), 3);
    assert_eq!((metadata.image.unclean_elections, &metadata.partition("t").log_summaries), (1, &None));
}

#[test]
fn after_a_lost_page_cache_the_election_waits_for_the_last_leader_and_the_live_replicas() {
    let mut metadata = with_one_complete_replica(REPLICATED);
    restart(&mut metadata, RegisterBroker { page_cache_lost: true, ..registration(1, 2) });
    assert_eq!(report(&mut metadata, &[(1, log(&[(0, 5)])), (2, log(&[(0, 9)]))]), 2);
}

#[test]
fn a_replica_that_is_fenced_before_its_report_is_not_awaited() {
    let mut metadata = with_one_complete_replica(UNCLEAN);
    metadata.unfence(2);
    metadata.unfence(3);
    metadata.fence(1);
    assert_eq!(report(&mut metadata, &[(3, log(&[(0, 5)]))]), -1);
    metadata.fence(2);
    assert_eq!(metadata.state("t").0, 3);
}

#[test]
fn a_restart_drops_the_summary() {
    let mut metadata = after_wal_damage();
    report(&mut metadata, &[(1, log(&[(0, 1)])), (2, log(&[(0, 9)]))]);
    restart(&mut metadata, registration(2, 2));
    assert_eq!(report(&mut metadata, &[(3, log(&[(0, 5)]))]), -1);
    assert_eq!(report(&mut metadata, &[(2, log(&[(0, 4)]))]), 3);
}

#[test]
fn uncommitted_records_of_a_later_epoch_do_not_make_a_log_the_longest() {
    let mut metadata = after_wal_damage();
    let logs = [(1, log(&[(0, 11)])), (2, log(&[(0, 10), (1, 30)])), (3, log(&[(0, 12)]))];
    assert_eq!(report(&mut metadata, &logs), 3, "it extends the log that was complete");

    let mut metadata = after_wal_damage();
    let committed = LogSummary { committed: Some(EpochEnd { epoch: 0, end: 20 }), ..log(&[(0, 20)]) };
    let logs = [(1, log(&[(0, 5), (2, 40)])), (2, committed), (3, log(&[(0, 3)]))];
    assert_eq!(report(&mut metadata, &logs), 2, "the short leader has appended other records");
}

#[test]
fn a_log_that_retention_has_emptied_is_longer_than_one_that_ends_below_it() {
    for (has_feature, other_end, leader) in [(true, 79, 2), (true, 95, 3), (true, 96, 3), (false, 79, 3)] {
        let mut metadata = after_wal_damage();
        if has_feature {
            finalize_mirror_version(&mut metadata);
        }
        let logs = [(1, log(&[])), (2, LogSummary { start: 95, ..log(&[]) }), (3, log(&[(4, other_end)]))];
        assert_eq!(report(&mut metadata, &logs), leader, "{other_end}");
    }
}

#[test]
fn a_damaged_last_replica_is_replaced_only_by_one_with_as_many_records() {
    for (other, leader) in [(&[(0, 1), (1, 51)][..], 2), (&[(0, 1), (1, 50)], -1), (&[(0, 200)], -1)] {
        let mut metadata = with_one_complete_replica(&[]);
        metadata.send_log(1, (topic_id("t"), 0), damaged(1, Some(51)), true);
        let logs = [(1, damaged(1, Some(51))), (2, log(other)), (3, log(&[(0, 7)]))];
        assert_eq!(report(&mut metadata, &logs), leader);
        if leader == -1 {
            assert!(waits_for(&metadata).starts_with("(needs unclean"), "{}", waits_for(&metadata));
        }
    }
    let mut metadata = with_one_complete_replica(&[]);
    metadata.send_log(1, (topic_id("t"), 0), damaged(0, None), true);
    assert_eq!(metadata.state("t").0, 1, "nothing is known of its log");
}

#[test]
fn an_operator_elects_the_longest_live_log() {
    let mut metadata = with_one_complete_replica(&[]);
    metadata.fence(1);
    assert_eq!(report(&mut metadata, &[(2, log(&[(0, 5)])), (3, log(&[(0, 6)]))]), -1);
    let partitions = vec![PartitionKey { topic: Some(topic_id("t").0.into()), partition: 0 }];
    let election = Election::Unclean.into();
    metadata.accept(Command::ElectLeaders(ElectLeaders { election, partitions, demoted: Vec::new() }));
    assert_eq!(metadata.state("t").0, 3);
}

#[test]
fn only_an_unclean_election_lets_followers_truncate_committed_records() {
    let mut metadata = with_one_complete_replica(UNCLEAN);
    assert_eq!(metadata.partition("t").consistent, Nodes::from_slice(&[1, 2, 3].map(NodeId)));
    metadata.fence(1);
    assert_eq!(report(&mut metadata, &[(2, log(&[(0, 5)]))]), 2);
    assert_eq!(metadata.partition("t").consistent, Nodes::from_slice(&[NodeId(2)]));
    metadata.fence(2);
    metadata.unfence(2);
    assert_eq!(metadata.partition("t").consistent, Nodes::from_slice(&[NodeId(2)]), "after a clean election");
}

#[test]
fn an_empty_replica_does_not_lead_while_the_disk_of_another_may_return() {
    for (is_finalized, leader) in [(false, 3), (true, -1)] {
        let mut metadata = TestMetadata::with_brokers(3, &[]);
        if is_finalized {
            let (name, level) = super::version::MIRROR_VERSION;
            std::sync::Arc::make_mut(&mut metadata.image).features.insert(name.into(), level);
        }
        metadata.reports_logs = false;
        let id = (metadata.create("t", &[&[1, 2]], &[]), 0);
        metadata.accept(Command::ReassignPartitions(super::testing::reassignment("t", Some(&[1, 3]))));
        metadata.send_log(2, id, damaged(0, None), true);
        metadata.fence(1);
        let directories = vec![super::testing::uuid(2, 1, 1).into()];
        restart(&mut metadata, RegisterBroker { directories, ..registration(1, 2) });
        assert_eq!(report(&mut metadata, &[(1, log(&[])), (2, damaged(0, None)), (3, log(&[]))]), leader);
        if is_finalized {
            metadata.fence(2);
            assert_eq!(waits_for(&metadata), "(waits for broker 2)");
            assert_eq!(report(&mut metadata, &[(2, log(&[(0, 9)]))]), 2);
        }
    }
}

fn absent() -> LogSummary {
    LogSummary { start: LogSummary::ABSENT, ..damaged(0, None) }
}

#[test]
fn only_an_interrupted_leader_stays_in_the_isr_and_only_with_the_mirror_version() {
    for (sender, is_finalized, isr) in [(1, true, &[1, 2][..]), (1, false, &[2]), (2, true, &[1])] {
        let mut metadata = TestMetadata::with_brokers(2, &[]);
        if is_finalized {
            finalize_mirror_version(&mut metadata);
        }
        let id = (metadata.create("t", &[&[1, 2]], &[]), 0);
        let epoch = metadata.partition("t").leader_epoch;
        metadata.send_log(
            sender,
            id,
            LogSummary { start: LogSummary::INTERRUPTED, ..damaged(0, None) },
            true,
        );
        let partition = metadata.partition("t");
        assert_eq!(Vec::from_iter(partition.isr.iter().map(|node| node.0)), isr);
        assert_eq!((partition.leader.0, partition.leader_epoch.0), (isr[0], epoch.0 + 1));
        assert_eq!(partition.has_lost_log(NodeId(sender)), isr.len() == 1);
    }
}

/// The disks of 3 and then 2 are offline, and that of their leader 1 is replaced.
fn after_three_failed_disks(configs: &[(&str, &str)]) -> TestMetadata {
    let mut metadata = TestMetadata::with_brokers(3, &[]);
    finalize_mirror_version(&mut metadata);
    metadata.reports_logs = false;
    let id = (metadata.create("t", &[&[1, 2, 3]], configs), 0);
    metadata.send_log(3, id, absent(), true);
    metadata.send_log(2, id, absent(), true);
    metadata.fence(1);
    let directories = vec![super::testing::uuid(2, 1, 1).into()];
    restart(&mut metadata, RegisterBroker { directories, ..registration(1, 2) });
    assert_eq!(report(&mut metadata, &[(1, log(&[])), (2, absent()), (3, absent())]), -1);
    metadata
}

#[test]
fn the_first_repaired_disk_waits_for_the_one_with_the_longer_log() {
    let mut metadata = after_three_failed_disks(&[("min.insync.replicas", "2")]);
    assert_eq!(waits_for(&metadata), "(waits for broker 2 and 3)");
    restart(&mut metadata, registration(3, 2));
    assert_eq!(report(&mut metadata, &[(3, log(&[(0, 100)]))]), -1);
    restart(&mut metadata, registration(2, 2));
    assert_eq!(report(&mut metadata, &[(2, log(&[(0, 200)]))]), 2);
}

#[test]
fn an_unclean_election_prefers_an_offline_disk_to_an_empty_replica() {
    let mut metadata = after_three_failed_disks(UNCLEAN);
    assert_eq!(waits_for(&metadata), "(waits for broker 2 or 3)");
    restart(&mut metadata, registration(2, 2));
    assert_eq!(report(&mut metadata, &[(2, log(&[(0, 200)]))]), 2);
}

#[test]
fn the_last_complete_replica_gives_up_its_leadership_until_its_disk_returns() {
    let mut metadata = with_one_complete_replica(&[]);
    let (name, level) = super::version::MIRROR_VERSION;
    std::sync::Arc::make_mut(&mut metadata.image).features.insert(name.into(), level);
    metadata.send_log(1, (topic_id("t"), 0), absent(), true);
    assert_eq!(report(&mut metadata, &[(1, absent()), (2, log(&[(0, 5)])), (3, log(&[(0, 7)]))]), -1);
    assert_eq!(waits_for(&metadata), "(waits for broker 1)");
    restart(&mut metadata, registration(1, 2));
    assert_eq!(report(&mut metadata, &[(1, log(&[(0, 9)]))]), 1);
}
