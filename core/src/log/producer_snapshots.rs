//! Producer state snapshots: `.snapshot` files, from which the recovery of [`ProducerStates`] starts.
//!
//! A snapshot is written when a segment is rolled and with a full sync. Only a tiered log syncs one. A torn one
//! has an invalid checksum; recovery then uses an older one. So those at the start of a segment are kept as long as it, and only
//! the newest of the others.
//!
//! A log with markers also keeps the one before the newest as a *spare*. Its recovery starts at or below the high watermark and
//! the recovery point, which lag behind the log end, and would otherwise read the whole active segment.

use std::io::{self, IoSlice};

use super::{
    error::{Damage, DiskFailure, SegmentError},
    file_names::{FileKind, file_path, parse_file_name},
    files::Files,
    log::Log,
    producer_states::ProducerStates,
    segment::Segment,
    state::FailedRead,
};
use crate::{
    ids::Offset,
    runtime::{ErrorClass, Open, is_out_of_descriptors, is_path_error, read_file},
};

/// The maximum size of a snapshot: more than a million producers.
const SNAPSHOT_BYTES_MAX: u64 = 256 << 20;

impl Log {
    /// Returns whether a snapshot should be written: recovery would read many batches, or need deleted ones.
    #[must_use]
    pub fn is_producer_snapshot_due(&self) -> bool {
        self.snapshot.is_outdated(self.local_start())
    }

    /// The first offset that recovery can read. A producer may retry a batch that lies below the local start.
    fn first_base(&self) -> Offset {
        self.segments.first().map_or(self.local_start(), Segment::base)
    }

    /// Returns the newest snapshot and its offset, and removes those that are damaged or not needed.
    pub(super) fn load_newest_snapshot(&mut self) -> io::Result<(ProducerStates, Offset)> {
        let (producers, at) = self.newest_snapshot()?;
        self.snapshot.replace(at);
        Ok((producers, at))
    }

    /// Returns the last readable snapshot at or before `offset`, or no producers and the start of the first segment.
    pub(super) fn snapshot_before(&self, offset: Offset) -> io::Result<(ProducerStates, Offset)> {
        let mut offsets = self.list_snapshots()?;
        offsets.sort_unstable();
        for at in offsets.into_iter().rev().filter(|at| *at <= offset.max(self.first_base())) {
            if let Some(producers) = self.read_snapshot(at)? {
                return Ok((producers, at));
            }
        }
        Ok((ProducerStates::default(), self.first_base()))
    }

    /// Writes a snapshot of the producers before offset `at`: the base offset of a new segment, or the log end offset.
    ///
    /// # Errors
    /// The disk failed. The log stays valid without the snapshot.
    pub fn write_producer_snapshot(
        &mut self,
        producers: &ProducerStates,
        at: Offset,
    ) -> Result<(), DiskFailure> {
        // A moved log inherits the producers of deleted markers.
        if producers.has_markers() {
            self.aborted.note_marker();
        }
        let path = file_path(&self.files.dir, at, FileKind::Snapshot);
        // A tiered log may have synced this one, and deleted the batches before it.
        let is_kept = self.is_tiered()
            && self.is_segment_start(at)
            && matches!(read_intact(&self.files, at), Ok(Some(_)));
        let written = if is_kept { Ok(()) } else { self.write_snapshot_file(producers, at) };
        written.and_then(|()| self.replace_snapshot(at)).map_err(|source| DiskFailure { path, source })
    }

    pub(super) fn write_snapshot_file(&self, producers: &ProducerStates, at: Offset) -> io::Result<()> {
        let file = self.files.disk.open(&file_path(&self.files.dir, at, FileKind::Snapshot), Open::Write)?;
        if !file.is_empty()? {
            file.set_len(0)?;
        }
        file.write_at(&mut [IoSlice::new(&producers.encode())], 0)
    }

    /// Makes the snapshot at an offset the newest one, and removes the one that is not needed any more.
    fn replace_snapshot(&mut self, newest: Offset) -> io::Result<()> {
        let before = self.snapshot.replace(newest);
        let is_spare = self.has_markers() && before < newest;
        let outdated = if is_spare { self.snapshot.replace_spare(before) } else { before };
        if outdated == newest || self.is_segment_start(outdated) {
            return Ok(());
        }
        self.files.remove(outdated, FileKind::Snapshot)
    }

    fn is_segment_start(&self, offset: Offset) -> bool {
        self.segments.binary_search_by_key(&offset, Segment::base).is_ok()
    }

    /// Returns the offsets of the snapshots. Needs a file descriptor.
    pub(super) fn list_snapshots(&self) -> io::Result<Vec<Offset>> {
        let names = self.files.disk.list(&self.files.dir)?;
        let files = names.iter().filter_map(|name| parse_file_name(name));
        Ok(files.filter(|(_, kind)| *kind == FileKind::Snapshot).map(|(offset, _)| offset).collect())
    }

    /// Removes the snapshots for which `stale` returns true.
    pub(super) fn remove_snapshots(&self, stale: impl Fn(Offset) -> bool) -> io::Result<()> {
        let mut stale = self.list_snapshots()?.into_iter().filter(|at| stale(*at));
        stale.try_for_each(|at| self.files.remove(at, FileKind::Snapshot))
    }

    /// Returns the newest readable snapshot and its offset, or no producers and the start of the first segment.
    fn newest_snapshot(&mut self) -> io::Result<(ProducerStates, Offset)> {
        let mut offsets = self.list_snapshots()?;
        offsets.sort_unstable();
        while let Some(offset) = offsets.pop() {
            let path = file_path(&self.files.dir, offset, FileKind::Snapshot);
            if let Some(producers) = self.read_snapshot(offset)? {
                let spare = offsets.pop_if(|_| self.has_markers());
                self.snapshot.replace_spare(spare.unwrap_or_default());
                let mut others = offsets.into_iter().filter(|at| !self.is_segment_start(*at));
                others.try_for_each(|at| self.files.remove(at, FileKind::Snapshot))?;
                return Ok((producers, offset));
            }
            match self.files.remove(offset, FileKind::Snapshot) {
                Err(error) if is_path_error(&error) => {
                    tracing::warn!("{}: cannot remove the producer snapshot: {error}", path.display());
                }
                // Other batches take these offsets, and a sync through the WAL does not cover the directory.
                Ok(()) if offset > self.end => self.files.disk.sync_dir(&self.files.dir)?,
                removed => removed?,
            }
        }
        Ok((ProducerStates::default(), self.first_base()))
    }

    /// Converts a failed search for the snapshot of a load. One that the disk cannot read, and that no batch replaces, takes only
    /// this log out of service.
    pub(super) fn handle_snapshot_error(&mut self, source: io::Error) -> SegmentError {
        if !is_unreadable(&source) {
            return SegmentError::Disk(self.failure(source));
        }
        let (offset, reason) = (self.first_base(), source.to_string());
        let damage =
            Damage { file: self.files.path(offset, FileKind::Snapshot), position: 0, offset, reason };
        tracing::error!(
            "the log is damaged, and this replica is out of service: {damage}. If the error lasts and no other replica can take \
             over, remove that file and restart: a retried batch from before that offset may then be stored twice"
        );
        self.availability.mark_damaged(damage.clone(), Some(FailedRead::Change));
        SegmentError::Damaged(damage)
    }

    /// Returns `None` if the snapshot is damaged or lies outside of the log.
    fn read_snapshot(&self, offset: Offset) -> io::Result<Option<ProducerStates>> {
        if !(self.first_base()..=self.end).contains(&offset) {
            return Ok(None);
        }
        let path = file_path(&self.files.dir, offset, FileKind::Snapshot);
        let decoded = match read_file(&*self.files.disk, &path, SNAPSHOT_BYTES_MAX)
            .map_err(ErrorClass::mark_read)
        {
            Err(error) if !is_path_error(&error) => return Err(error),
            // No local batch restores the producers of the records in the bucket.
            Err(error)
                if is_unreadable(&error)
                    && offset == self.first_base()
                    && self.tiered().has_remote_only_records() =>
            {
                return Err(error);
            }
            content => content.and_then(|content| ProducerStates::decode(&content).map_err(io::Error::other)),
        };
        if let Err(error) = &decoded {
            tracing::warn!("{}: {error}; falling back to an older producer snapshot", path.display());
        }
        Ok(decoded.ok())
    }
}

fn is_unreadable(error: &io::Error) -> bool {
    ErrorClass::of(error) == ErrorClass::Unreadable
}

/// Returns `None` if the snapshot is missing or damaged.
pub(super) fn read_intact(files: &Files, at: Offset) -> io::Result<Option<ProducerStates>> {
    match read_file(&*files.disk, &files.path(at, FileKind::Snapshot), SNAPSHOT_BYTES_MAX) {
        Err(error) if is_out_of_descriptors(&error) || is_unreadable(&error) => Err(error),
        content => Ok(content.ok().and_then(|content| ProducerStates::decode(&content).ok())),
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::{batch::Batch, builder::BatchBuilder, compression::Codec};

    use super::*;
    use crate::{
        ids::{LeaderEpoch, ProducerId},
        log::{
            RecoveryOptions,
            testing::{Bench, append, small},
        },
        runtime::{Disk as _, simulated::Crash},
    };

    /// Appends batches of two records from three producers in turn, with a snapshot at each roll.
    fn fill(log: &mut Log, producers: &mut ProducerStates, batches: i64) {
        for number in log.end_offset().0 / 2..log.end_offset().0 / 2 + batches {
            let sequence = i32::try_from(number / 3 * 2).unwrap();
            let bytes = BatchBuilder::new(Codec::None.into())
                .producer(ProducerId(number % 3), 0, sequence)
                .position(log.end_offset(), LeaderEpoch(1))
                .simple(1_000, None, Some(&[0; 50]))
                .simple(1_000, None, Some(&[0; 50]))
                .build()
                .unwrap();
            let appended = append(log, &[&bytes]).unwrap();
            if let Some(base) = appended.rolled {
                log.write_producer_snapshot(producers, base).unwrap();
            }
            producers.apply(&Batch::split_first(&bytes).unwrap().0);
        }
    }

    /// Compares the last sequence numbers: a snapshot keeps only the last batch of each producer.
    fn last(producers: &ProducerStates) -> Vec<(ProducerId, i32)> {
        producers.iter().map(|(id, producer)| (id, producer.last_sequence())).collect()
    }

    fn snapshots(bench: &Bench) -> Vec<String> {
        let names = bench.disk.list(&bench.dir).unwrap();
        names.into_iter().filter(|name| name.ends_with(".snapshot")).collect()
    }

    #[tokio::test]
    async fn producers_are_recovered_from_a_snapshot_and_the_batches_after_it() {
        let mut bench = Bench::new(1);
        bench.config = small();
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        let mut producers = ProducerStates::default();
        fill(&mut log, &mut producers, 40);
        assert!(snapshots(&bench).len() > 1);
        let (mut log, _) = bench.crash(log, Crash::Process, RecoveryOptions::unknown());
        assert_eq!(last(&log.load_producer_states().unwrap()), last(&producers));
    }

    #[tokio::test]
    async fn the_number_of_snapshots_follows_the_segments() {
        let mut bench = Bench::new(4);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        let mut producers = ProducerStates::default();
        for _ in 0..20 {
            fill(&mut log, &mut producers, 1);
            log.write_producer_snapshot(&producers, log.end_offset()).unwrap();
        }
        let kept = ["00000000000000000022.snapshot", "00000000000000000040.snapshot"];
        assert_eq!(snapshots(&bench), kept, "the start of the second segment, and the end of the log");
        // Earlier releases have kept them.
        for at in [6, 8] {
            let path = file_path(&bench.dir, Offset(at), FileKind::Snapshot);
            bench.disk.open(&path, Open::Write).unwrap();
        }
        let (mut log, _) = bench.crash(log, Crash::Process, RecoveryOptions::unknown());
        assert_eq!(last(&log.load_producer_states().unwrap()), last(&producers));
        assert_eq!(snapshots(&bench), kept);
    }

    #[tokio::test]
    async fn producers_of_deleted_batches_are_recovered() {
        // The second segment starts at offset 22.
        for start in [22, 24] {
            let mut bench = Bench::new(5);
            let (mut log, _) = bench.open(RecoveryOptions::unknown());
            let mut producers = ProducerStates::default();
            fill(&mut log, &mut producers, 13);
            assert_eq!(log.delete_before(Offset(start)).unwrap().segments, 1);
            let options = RecoveryOptions { log_start: Some(Offset(start)), ..RecoveryOptions::unknown() };
            let (mut log, _) = bench.crash(log, Crash::Process, options);
            assert_eq!(last(&log.load_producer_states().unwrap()), last(&producers));
        }
    }

    #[tokio::test]
    async fn damage_in_deleted_batches_leaves_the_log_in_service() {
        let bench = Bench::new(6);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        let mut producers = ProducerStates::default();
        fill(&mut log, &mut producers, 10);
        log.delete_before(Offset(12)).unwrap();
        // The magic byte of the first batch.
        bench.disk.flip_bit(&file_path(&bench.dir, Offset(0), FileKind::Log), 16, 3).unwrap();
        assert_eq!(last(&log.load_producer_states().unwrap()), last(&producers));
        assert!(log.unusable().is_none());
    }

    #[tokio::test]
    async fn a_damaged_header_changes_no_producer() {
        // The last bytes of the producer id, the producer epoch and the sequence.
        for position in [50, 52, 56] {
            let bench = Bench::new(7);
            let (mut log, _) = bench.open(RecoveryOptions::unknown());
            fill(&mut log, &mut ProducerStates::default(), 2);
            bench.disk.flip_bit(&file_path(&bench.dir, Offset(0), FileKind::Log), position, 1).unwrap();
            assert!(log.load_producer_states().is_err() && log.unusable().is_some(), "byte {position}");
        }
    }

    #[tokio::test]
    async fn a_restart_without_space_for_its_snapshot_leaves_the_log_in_service() {
        let bench = Bench::new(8);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        fill(&mut log, &mut ProducerStates::default(), 1);
        bench.disk.set_capacity(Some(bench.disk.used_bytes() + 10_000));
        assert!(log.restart_at(Offset(50), Some(&[0; 100_000])).is_err());
        assert_eq!((log.unusable(), log.end_offset()), (None, Offset(2)));
    }

    #[tokio::test]
    async fn a_torn_snapshot_is_replaced_by_an_older_one() {
        let bench = Bench::new(2);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        let mut producers = ProducerStates::default();
        fill(&mut log, &mut producers, 40);
        let before = snapshots(&bench);
        let newest = bench.dir.join(before.last().unwrap());
        bench.disk.open(&newest, Open::Write).unwrap().set_len(20).unwrap();
        assert_eq!(last(&log.load_producer_states().unwrap()), last(&producers));
        assert_eq!(snapshots(&bench).len(), before.len() - 1);
    }

    #[tokio::test]
    async fn a_truncation_removes_the_state_of_truncated_batches() {
        let bench = Bench::new(3);
        let (mut log, _) = bench.open(RecoveryOptions::unknown());
        let mut producers = ProducerStates::default();
        fill(&mut log, &mut producers, 20);
        let at_forty = last(&producers);
        fill(&mut log, &mut producers, 20);
        log.write_producer_snapshot(&producers, log.end_offset()).unwrap();
        log.truncate_to(Offset(40)).unwrap();
        assert_eq!(last(&log.load_producer_states().unwrap()), at_forty);
        fill(&mut log, &mut producers, 0);
        assert!(snapshots(&bench).iter().all(|name| name.as_str() <= "00000000000000000040.snapshot"));
    }
}
