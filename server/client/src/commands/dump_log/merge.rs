//! Merges the files of a partition by offset. Kept segments and repeated uploads overlap, and may fill each other's gaps.

use std::{collections::BTreeMap, mem, path::PathBuf};

use quorate_protocol::batch::Batch;

use super::segment::{OwnedBatch, Segment, base_offset};
use crate::records::{Outcome, marked_outcome};

pub(super) struct MergedBatches<'a> {
    /// The files that are not open yet, by their base offsets.
    unopened: &'a [PathBuf],
    /// The open files with their next batch, by its base offset and their order.
    open: BTreeMap<(i64, usize), (Segment, OwnedBatch)>,
    opened: usize,
    /// The file of the last batch. It is read on only in the next call, so that a report follows the records before it.
    current: Option<(usize, Segment)>,
    /// The base offsets and checksums of the last batches, which all have the same offset. Different ones are all returned,
    /// as a truncated log has other records at the same offsets.
    returned: Vec<(i64, u32)>,
}

impl<'a> MergedBatches<'a> {
    pub(super) fn new(files: &'a [PathBuf]) -> Self {
        Self { unopened: files, open: BTreeMap::new(), opened: 0, current: None, returned: Vec::new() }
    }

    /// Returns the next batch. `report` gets a sentence for each damage.
    pub(super) fn next(&mut self, report: &mut impl FnMut(String)) -> Option<OwnedBatch> {
        loop {
            if let Some((order, segment)) = self.current.take() {
                self.advance(order, segment, report);
            }
            while let Some((path, rest)) = self.unopened.split_first()
                && self.open.first_key_value().is_none_or(|((next, _), _)| base_offset(path) <= *next)
            {
                (self.unopened, self.opened) = (rest, self.opened + 1);
                match Segment::open(path) {
                    Ok(segment) => self.advance(self.opened, segment, report),
                    Err(error) => report(format!("{}: {error}", path.display())),
                }
            }
            let ((offset, order), (segment, batch)) = self.open.pop_first()?;
            self.current = Some((order, segment));
            self.returned.retain(|(returned, _)| *returned == offset);
            if !self.returned.contains(&(offset, batch.header.crc)) {
                self.returned.push((offset, batch.header.crc));
                return Some(batch);
            }
        }
    }

    fn advance(&mut self, order: usize, mut segment: Segment, report: &mut impl FnMut(String)) {
        let mut problems = Vec::new();
        let next = segment.next(|damage| problems.push(damage));
        problems.extend(next.as_ref().err().map(|error| format!("the rest cannot be read: {error}")));
        for problem in problems {
            report(format!("{}: {problem}", segment.path.display()));
        }
        if let Ok(Some(batch)) = next {
            self.open.insert((batch.header.base_offset.0, order), (segment, batch));
        }
    }
}

/// Returns the outcome of each batch of data in a transaction, in the order of [`MergedBatches`].
pub(super) fn transaction_outcomes(files: &[PathBuf]) -> Vec<Outcome> {
    let (mut batches, mut outcomes) = (MergedBatches::new(files), Vec::new());
    // The indexes in `outcomes` of each producer's batches since its last marker.
    let mut open = BTreeMap::<_, Vec<usize>>::new();
    let (mut has_damage, mut end_offset, mut opened) = (false, 0, 0);
    while let Some(OwnedBatch { header, bytes }) = batches.next(&mut |_| has_damage = true) {
        // If damaged batches or a missing file had an abort marker, the producer's next commit would count for the aborted
        // records. Other gaps are from compaction, which keeps a marker as long as its records.
        let begun = files.get(mem::replace(&mut opened, batches.opened)..batches.opened).unwrap_or_default();
        let may_lack_file = begun.iter().any(|path| base_offset(path) > end_offset);
        if (has_damage || may_lack_file) && header.base_offset.0 > end_offset {
            open.clear();
        }
        end_offset = header.next_offset().0;
        if let Some(outcome) = Batch::split_first(&bytes).ok().and_then(|(batch, _)| marked_outcome(&batch)) {
            for index in open.remove(&header.producer_id).unwrap_or_default() {
                outcomes.get_mut(index).into_iter().for_each(|unknown| *unknown = outcome);
            }
        } else if header.attributes.is_transactional() && !header.attributes.is_control() {
            open.entry(header.producer_id).or_default().push(outcomes.len());
            outcomes.push(Outcome::Unknown);
        }
    }
    outcomes
}

#[cfg(test)]
mod tests {
    use quorate_consensus::ids::{LeaderEpoch, Offset, ProducerId};
    use quorate_protocol::{
        batch::patch_position,
        builder::BatchBuilder,
        compression::Codec,
        transaction::{Marker, TransactionResult, TransactionVersion},
    };

    use super::{Outcome::*, *};

    /// Writes a file for each base offset and text. A letter is a batch in a transaction, `+` and `-` are markers, `!` is a
    /// damaged batch, and `.` one that compaction has removed.
    fn write(directory: &tempfile::TempDir, files: &[(i64, &str)]) -> Vec<PathBuf> {
        let batch = |(offset, letter): (i64, u8)| {
            let (producer, version) = (ProducerId(1), TransactionVersion::V0);
            let result = TransactionResult::from_committed(letter == b'+');
            let data = BatchBuilder::new(Codec::None.into()).producer(producer, 0, 0).transactional();
            let mut bytes = match letter {
                b'+' | b'-' => {
                    Marker { producer, producer_epoch: 0, coordinator_epoch: 0, result, version }.batch(0)
                }
                _ => data.simple(letter.into(), None, None).build_uncompressed(),
            };
            patch_position(&mut bytes, Offset(offset), LeaderEpoch(0)).unwrap();
            bytes[30] ^= u8::from(letter == b'!');
            bytes
        };
        let file = |(number, (base, letters)): (usize, &(i64, &str))| {
            let path = directory.path().join(format!("{base:020}.kept-{number}.log"));
            let kept = (*base..).zip(letters.bytes()).filter(|(_, letter)| *letter != b'.');
            std::fs::write(&path, Vec::from_iter(kept.flat_map(batch))).unwrap();
            path
        };
        files.iter().enumerate().map(file).collect()
    }

    #[test]
    fn overlapping_files_fill_gaps_and_only_identical_batches_are_dropped() {
        let directory = tempfile::tempdir().unwrap();
        let files = write(&directory, &[(0, "ab!d"), (1, "bcXe"), (5, "f")]);
        let (mut batches, mut reports) = (MergedBatches::new(&files), 0);
        let read = std::iter::from_fn(|| batches.next(&mut |_| reports += 1));
        assert_eq!(
            String::from_iter(read.map(|batch| char::from(batch.header.max_timestamp as u8))),
            "abcdXef"
        );
        assert_eq!(reports, 1);
    }

    #[test]
    fn a_marker_in_a_later_file_decides_a_batch_unless_damage_or_a_missing_file_is_between() {
        for (files, expected) in [
            (&[(0, "a+b"), (3, "-c")][..], &[Committed, Aborted, Unknown][..]),
            (&[(0, "a!b+")], &[Unknown, Committed]),
            (&[(0, "a"), (2, "b+")], &[Unknown, Committed]),
            (&[(0, "a"), (1, ".b+")], &[Committed, Committed]),
            (&[(0, "a!b+"), (1, "-")], &[Aborted, Committed]),
        ] {
            let directory = tempfile::tempdir().unwrap();
            assert_eq!(transaction_outcomes(&write(&directory, files)), expected, "{files:?}");
        }
    }
}
