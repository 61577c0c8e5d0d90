//! Leaders and followers that take their start or their end from the bucket.

use super::*;
use crate::{
    metadata::mirror::{EPOCH_DISTANCE, MirrorState},
    runtime::{read_file, replace_file},
};

const MOVED: ErrorCode = ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE;

impl Tiered {
    fn elect_uncleanly(&mut self, leader: NodeId) {
        self.bench.elect(leader, &[leader]);
        self.bench.state.recovering = true;
        self.apply_state();
        assert!(
            self.leader().tiering().describe().unwrap().is_recovering
                && self.leader().take_alter_partition().is_none()
        );
    }

    fn end_recovery(&mut self) {
        self.attach().unwrap();
        assert!(self.leader().take_alter_partition().is_some());
        (self.bench.state.recovering, self.bench.state.partition_epoch.0) =
            (false, self.state.partition_epoch.0 + 1);
        self.apply_state();
    }

    /// Continues without node 3.
    fn shrink(&mut self) {
        self.bench.elect(NODES[0], &NODES[..2]);
        self.apply_state();
        self.attach().unwrap();
    }

    async fn segment_without_third(&mut self, value: &str) {
        self.leader().append_as_leader(&batch(value), Acks::All).unwrap();
        self.leader().tiering().roll_to_free_space(1);
        self.replicate(&NODES[..2]).await;
        self.store();
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_follower_starts_at_the_tiered_end_with_the_epochs_and_producers_after_any_power_cut() {
    for operations in 0.. {
        let mut tiered = Tiered::with_two_epochs().await;
        tiered.segment(&["e"]).await;
        tiered.shrink();
        tiered.erase(NODES[2]);
        tiered.disks[2].cut_power_after(operations);
        assert_eq!(tiered.follow(NODES[2]), MOVED);
        let is_complete = !tiered.disks[2].is_without_power();
        tiered.restart(NODES[2], |_| {});
        tiered.is_bucket_down = is_complete;
        tiered.replicate(&NODES).await;
        assert_eq!(
            (tiered.offsets(NODES[2]), tiered.epochs(NODES[2])),
            ([0, 4, 5], vec![(1, 0), (2, 2)]),
            "{operations}"
        );
        assert_eq!(tiered.producers(NODES[2]), tiered.producers(NODES[0]), "{operations}");
        if is_complete {
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_follower_copies_a_whole_local_log_only_without_the_bucket_or_if_configured() {
    for (starts_at_tiered_end, is_down, deletes, expected) in [
        (true, false, false, [0, 2, 2]),
        (true, true, false, [0, 0, 2]),
        (true, true, true, [0, 0, 0]),
        (false, false, false, [0, 0, 2]),
        (false, false, true, [0, 1, 2]),
    ] {
        let mut tiered = Tiered::new();
        tiered.configure(|_, tiering| tiering.starts_at_tiered_end = starts_at_tiered_end);
        tiered.shrink();
        tiered.segment_without_third("a").await;
        tiered.segment_without_third("b").await;
        if deletes {
            assert_eq!(tiered.leader().tiering().delete_oldest_uploaded().unwrap().segments, 1);
        }
        tiered.is_bucket_down = is_down;
        tiered.replicate(&NODES).await;
        assert_eq!(tiered.offsets(NODES[2]), expected, "{starts_at_tiered_end} {is_down} {deletes}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unclean_leader_continues_the_bucket_and_ends_the_transactions_as_recorded() {
    for has_first_segment in [false, true] {
        let mut tiered = Tiered::new();
        [7, 8].into_iter().for_each(|producer| tiered.begin(producer));
        tiered.segment(&[]).await;
        tiered.shrink();
        tiered.end(7, TransactionResult::Abort);
        tiered.end(8, TransactionResult::Commit);
        tiered.replicate(&NODES[..2]).await;
        assert_eq!(tiered.store(), 2);
        if !has_first_segment {
            tiered.erase(NODES[2]);
        }
        tiered.elect_uncleanly(NODES[2]);
        assert!(matches!(consume(tiered.leader(), 0), Err(FetchError::NotServed(NotServed::NotLeader))));
        tiered.end_recovery();
        assert_eq!(tiered.offsets(NODES[2]), [0, if has_first_segment { 0 } else { 2 }, 4]);
        let aborted =
            tiered.leader().with_log(|log, _| log.aborted_transactions(Offset(2)..Offset(4))).unwrap();
        assert_eq!(Vec::from_iter(aborted.iter().map(|one| (one.producer.0, one.first.0))), [(7, 0)]);
        assert_eq!(
            (tiered.leader().progress().open_transactions, tiered.epochs(NODES[2])),
            (0, vec![(1, 0), (3, 2)])
        );
        tiered.replicate(&NODES).await;
        assert_eq!(tiered.epochs(NODES[0]), tiered.epochs(NODES[2]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_in_the_bucket_does_not_acknowledge_the_batch_of_a_later_one() {
    let mut tiered = Tiered::new();
    tiered.begin(7);
    tiered.end(7, TransactionResult::Commit);
    tiered.segment(&[]).await;
    assert_eq!(tiered.store(), 2);
    tiered.erase(NODES[2]);
    tiered.elect_uncleanly(NODES[2]);
    tiered.end_recovery();
    tiered.configure(|settings, _| settings.leader.min_isr = 1);
    let (retry, refused) = (ErrorCode::NOT_ENOUGH_REPLICAS, ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(
        [0, 0, 1, 0, 1].map(|sequence| tiered.write_in_transaction(7, sequence)),
        [Err(retry), Err(refused), Ok(false), Err(refused), Ok(true)]
    );
}

#[tokio::test(start_paused = true)]
async fn an_unclean_leader_keeps_committed_records_that_the_bucket_contradicts_in_a_stray() {
    let mut tiered = Tiered::new();
    tiered.segment(&["lost", "too"]).await;
    tiered.erase(NODES[1]);
    tiered.elect_uncleanly(NODES[1]);
    tiered.end_recovery();
    tiered.configure(|settings, _| settings.leader.min_isr = 1);
    tiered.leader().append_as_leader(&batch("other"), Acks::All).unwrap();
    tiered.leader().tiering().roll_to_free_space(1);
    tiered.sync(NODES[1]).await;
    assert_eq!(tiered.store(), 1);

    tiered.elect_uncleanly(NODES[2]);
    tiered.end_recovery();
    assert_eq!((tiered.offsets(NODES[2]), tiered.epochs(NODES[2])), ([0, 1, 1], vec![(2, 0)]));
    assert!(tiered.disks[2].list("/data".as_ref()).unwrap().iter().any(|name| name.ends_with("-stray")));
}

#[tokio::test(start_paused = true)]
async fn a_clean_leader_that_does_not_fit_the_manifest_serves_and_deletes_nothing() {
    let mut tiered = Tiered::new();
    tiered.segment(&["a", "b"]).await;
    let empty = tiered.remote.clone();
    tiered.store();
    tiered.replicate(&NODES).await;
    tiered.elect(NODES[1]);
    for (end, epoch) in [(3, 1), (2, 0)] {
        let segment = RemoteSegment::new(Offset(0)..Offset(end), 1, 0, 0, empty.revision().writer, 0);
        tiered.remote = Arc::new(empty.with_segment(segment, &[(LeaderEpoch(epoch), Offset(0))]).unwrap());
        let attached =
            tiered.leader().tiering().attach(tiered.state.leader_epoch, tiered.remote.clone(), None);
        assert!(matches!(attached, Err(AttachError::Mismatch(_))), "{attached:?}");
    }
    tiered.replicate(&NODES).await;
    tiered.replicas.iter().for_each(|replica| _ = replica.expire().unwrap());
    assert_eq!(NODES.map(|node| tiered.offsets(node)), [[0, 0, 2]; 3]);
    assert_eq!((visible(tiered.leader(), 0), tiered.leader().tiering().remote_log()), (2, None));
}

#[tokio::test(start_paused = true)]
async fn a_lost_or_damaged_checkpoint_raises_the_log_start_offset_of_no_replica_for_good() {
    let lose: fn(&SimulatedDisk) = |disk| disk.remove_file(CHECKPOINT.as_ref()).unwrap();
    let damage: fn(&SimulatedDisk) = |disk| disk.flip_bit(CHECKPOINT.as_ref(), 14, 0).unwrap();
    for (change, log_start) in [(lose, 4), (damage, 0)] {
        let mut tiered = Tiered::with_two_epochs().await;
        tiered.segment(&["e"]).await;
        tiered.elect(NODES[0]);
        NODES[..2].iter().for_each(|node| tiered.restart(*node, change));
        tiered.replicate(&NODES).await;
        assert_eq!(NODES.map(|node| tiered.offsets(node)[0]), [log_start, log_start, 0]);
        tiered.attach().unwrap();
        tiered.replicate(&NODES).await;
        assert_eq!(NODES.map(|node| tiered.offsets(node)), [[0, 4, 5]; 3]);
        assert_eq!(tiered.epochs(NODES[0]), [(1, 0), (2, 2)]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_sole_replica_without_its_files_waits_for_the_manifest() {
    let mut tiered = Tiered::with_two_epochs().await;
    tiered.bench.elect(NODES[0], &NODES[..1]);
    tiered.bench.state.replicas = smallvec![NODES[0]];
    tiered.erase(NODES[0]);
    assert!(matches!(
        tiered.leader().append_as_leader(&batch("e"), Acks::Leader),
        Err(ProduceError::NotLeader)
    ));
    tiered.attach().unwrap();
    let retry = tiered.leader().append_as_leader(&idempotent("a", 0, 0), Acks::All).unwrap();
    assert_eq!((retry.is_duplicate, retry.base_offset), (true, Offset(0)));
    assert_eq!(tiered.leader().append_as_leader(&batch("e"), Acks::All).unwrap().base_offset, Offset(4));
}

fn apply_as_copy(tiered: &Tiered) {
    let mirror = PartitionMirror { state: Some(MirrorState::Mirroring), ..PartitionMirror::default() };
    tiered
        .replicas
        .iter()
        .for_each(|replica| replica.apply_with_mirror(&tiered.state, mirror, &[], broker_epoch_of));
}

fn tiered_copy() -> Tiered {
    let mut tiered = Tiered::new();
    tiered.bench.state.leader_epoch.0 = EPOCH_DISTANCE;
    apply_as_copy(&tiered);
    tiered.configure(|settings, _| settings.log.retention_bytes = Some(0));
    tiered.attach().unwrap();
    tiered
}

fn copy(tiered: &Tiered, offset: i64, source_start: i64) {
    let mut batch = batch("copied");
    quorate_protocol::batch::patch_position(&mut batch, Offset(offset), LeaderEpoch(5)).unwrap();
    let position = tiered.leader().mirror().position().unwrap();
    tiered.leader().mirror().append(&position, &batch, Offset(source_start)).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_added_to_a_copy_continues_after_its_start_from_the_bucket() {
    let mut tiered = tiered_copy();
    copy(&tiered, 0, 0);
    tiered.segment(&[]).await;
    tiered.tier().await;
    tiered.erase(NODES[2]);
    tiered.bench.state.isr.truncate(2);
    for count in [2, 3] {
        tiered.bench.state.replicas = NODES[..count].into();
        tiered.bench.state.partition_epoch.0 += 1;
        apply_as_copy(&tiered);
    }
    copy(&tiered, 1, 0);
    tiered.follow(NODES[2]);
    // The leader has no record of that fetch any more.
    for count in [2, 3] {
        tiered.bench.state.replicas = NODES[..count].into();
        tiered.bench.state.partition_epoch.0 += 1;
        apply_as_copy(&tiered);
    }
    tiered.follow(NODES[2]);
    assert_eq!(tiered.offsets(NODES[2]), [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_copy_keeps_the_epochs_of_its_source_and_follows_its_start_past_the_bucket() {
    let mut tiered = tiered_copy();
    for (offset, source_start) in [(0, 0), (1, 0), (2, 1)] {
        copy(&tiered, offset, source_start);
        tiered.segment(&[]).await;
        tiered.tier().await;
        assert_eq!(NODES.map(|node| tiered.offsets(node)), [[source_start, offset + 1, offset + 1]; 3]);
    }
    let position = tiered.leader().mirror().position().unwrap();
    assert_eq!((position.log_start, position.last_epoch), (Offset(1), LeaderEpoch(5)));

    tiered.leader().mirror().restart_at(&position, Offset(100)).unwrap();
    copy(&tiered, 100, 100);
    tiered.segment(&[]).await;
    tiered.tier().await;
    assert_eq!(NODES.map(|node| tiered.offsets(node)), [[100, 101, 101]; 3]);
    assert_eq!(tiered.remote.epochs(), [(LeaderEpoch(5), Offset(100))]);
}

#[tokio::test(start_paused = true)]
async fn the_checkpoint_of_an_earlier_tiered_epoch_deletes_no_record_of_a_log_that_has_started_again() {
    let earlier = Tiered::with_two_epochs().await;
    earlier.leader().delete_records(Some(Offset(3))).unwrap();
    earlier.leader().tiering().store_offsets().unwrap();
    let checkpoint = read_file(&earlier.disks[0], CHECKPOINT.as_ref(), 1000).unwrap();

    let mut tiered = Tiered::new();
    tiered.segment(&["a", "b"]).await;
    tiered.tiering.tiered_epoch = 2;
    tiered.restart(NODES[0], |disk| replace_file(disk, CHECKPOINT.as_ref(), &checkpoint).unwrap());
    assert_eq!(tiered.offsets(NODES[0]), [0, 0, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_restart_keeps_a_log_start_offset_above_the_uploaded_records() {
    let mut tiered = Tiered::new();
    tiered.segment(&["a", "b"]).await;
    tiered.leader().delete_records(Some(Offset(1))).unwrap();
    tiered.leader().tiering().store_offsets().unwrap();
    tiered.restart(NODES[0], |_| {});
    assert_eq!(tiered.offsets(NODES[0]), [1, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn the_manifest_does_not_undo_a_deletion_of_a_leader_without_its_checkpoint() {
    for restarts in [false, true] {
        let mut tiered = Tiered::with_two_epochs().await;
        tiered.elect(NODES[0]);
        tiered.restart(NODES[0], |disk| disk.remove_file(CHECKPOINT.as_ref()).unwrap());
        tiered.replicate(&NODES).await;
        let within_bucket = tiered.leader().delete_records(Some(Offset(3))).unwrap_err();
        assert_eq!(within_bucket.error_code(), ErrorCode::NOT_LEADER_OR_FOLLOWER);
        tiered.leader().delete_records(Some(Offset(4))).unwrap();
        tiered.leader().tiering().store_offsets().unwrap();
        if restarts {
            tiered.restart(NODES[0], |_| {});
        }
        tiered.attach().unwrap();
        tiered.replicate(&NODES).await;
        assert_eq!(NODES.map(|node| tiered.offsets(node)), [[4, 4, 4]; 3], "{restarts}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_leader_reports_the_log_start_offset_that_the_manifest_has_lowered() {
    let mut tiered = Tiered::with_two_epochs().await;
    tiered.elect(NODES[0]);
    tiered.restart(NODES[0], |disk| disk.remove_file(CHECKPOINT.as_ref()).unwrap());
    assert_eq!(tiered.leader().tiering().describe().unwrap().log_start, Offset(4));
    tiered.attach().unwrap();
    let _append = tiered.leader().state.lock();
    assert_eq!(tiered.leader().tiering().describe().unwrap().log_start, Offset(0));
}
