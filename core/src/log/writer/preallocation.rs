//! Allocates the blocks of a growing segment ahead of large appends. ext4 otherwise reserves each block of a write on its
//! own. The length of the file stays that of its batches, so readers and recovery see no difference.
//!
//! Unused blocks stay with the segment until it is truncated or deleted. The step is therefore small against the segment.

use std::ops::Range;

use super::Append;
use crate::runtime::DiskFile;

/// A smaller append gains little, and its producer should not wait for the allocator of the file system.
const APPEND_BYTES_MIN: u64 = 32 << 10;

/// A step is at most the size of the segment divided by this.
const SEGMENT_STEPS_MIN: u64 = 16;

/// Smaller steps would fragment the file.
const STEP_BYTES_MIN: u64 = 1 << 20;

/// The largest extent that ext4 itself sets aside for a growing file.
const STEP_BYTES_MAX: u64 = 8 << 20;

impl Append<'_> {
    /// Prepares the file for an append through the page cache.
    pub(super) fn preallocate(&self, file: &dyn DiskFile) {
        let Range { start, .. } = self.range;
        if let Some(end) = allocation_end(&self.range, self.segment_bytes)
            && self.health.take_spare_bytes(end - start)
        {
            file.preallocate(start, end - start);
        }
    }

    /// Allocates the blocks of a deferred write, which must not fail for a lack of space. `allocated_end` is the end of the
    /// earlier allocations. Returns false without enough space.
    pub(super) fn allocate(&self, file: &dyn DiskFile, allocated_end: &mut u64) -> bool {
        if self.range.end <= *allocated_end {
            return true;
        }
        let start = self.range.start.max(*allocated_end);
        let step = step_bytes(&self.range).filter(|step| *step >= STEP_BYTES_MIN).unwrap_or(1);
        let end = self.range.end.next_multiple_of(step).min(self.segment_bytes).max(self.range.end);
        let is_allocated =
            self.health.take_spare_bytes(end - start) && file.allocate(start, end - start).is_ok();
        if is_allocated {
            *allocated_end = end;
        }
        is_allocated
    }
}

/// A power of two, so that the end of a step is also the end of all smaller ones.
fn step_bytes(append: &Range<u64>) -> Option<u64> {
    Some(STEP_BYTES_MAX.min(1 << (append.end / SEGMENT_STEPS_MIN).checked_ilog2()?))
}

/// Returns the end of the step that a large append enters; `None` if it stays within a step.
fn allocation_end(append: &Range<u64>, segment_bytes: u64) -> Option<u64> {
    let step = step_bytes(append)?;
    let is_worthwhile = step >= STEP_BYTES_MIN && append.end - append.start >= APPEND_BYTES_MIN;
    let enters_step = append.start.next_multiple_of(step) < append.end;
    let end = append.end.next_multiple_of(step).min(segment_bytes);
    (is_worthwhile && enters_step && end >= append.end).then_some(end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ids::Offset,
        log::{
            LogConfig, SyncScope,
            testing::{Bench, append, batch, block_on, known, real, sync},
        },
        runtime::{Disk as _, Rng, simulated::Crash},
    };

    const MIB: u64 = 1 << 20;

    #[test]
    fn steps_cover_all_large_appends_and_stay_small_against_the_segment() {
        for seed in 0..50 {
            let rng = Rng::seeded(seed);
            let (segment_bytes, spread) = (rng.below(1024 * MIB), 1 << rng.below(23));
            let (mut position, mut allocated) = (0, 0);
            while position + APPEND_BYTES_MIN + spread <= segment_bytes {
                let append = position..position + APPEND_BYTES_MIN + rng.below(spread);
                let end = allocation_end(&append, segment_bytes);
                position = append.end;
                if position != 16 * MIB {
                    assert_eq!(end.is_some(), position > allocated.max(16 * MIB), "seed {seed}: {append:?}");
                }
                allocated = end.unwrap_or(allocated);
                assert!(
                    allocated <= segment_bytes.min(position + (position / 16).min(8 * MIB)),
                    "seed {seed}"
                );
            }
        }
    }

    #[test]
    fn small_appends_and_those_beyond_the_segment_size_allocate_nothing() {
        assert_eq!(allocation_end(&(64 * MIB - 500..64 * MIB + 500), 1024 * MIB), None);
        assert_eq!(allocation_end(&(0..20 * MIB), MIB), None);
    }

    #[test]
    fn preallocation_takes_only_spare_space_and_is_invisible_to_recovery() {
        block_on(async {
            let mut bench = Bench { config: LogConfig::default(), ..Bench::new(1) };
            let (mut log, _) = bench.open(known(0));
            let (disk, dir) = (bench.disk.clone(), bench.dir.clone());
            disk.set_capacity(Some(100 * MIB));
            let used_quarters = || (100 * MIB - disk.free_bytes(&dir).unwrap()) / (MIB / 4);
            bench.context.shared.health.set_spare_bytes(18 * MIB);
            append(&mut log, &[&batch(0, 1, 0, 0, 16 << 20)]).unwrap();
            assert_eq!(used_quarters(), 17 * 4);
            append(&mut log, &[&batch(1, 1, 0, 0, 1 << 20)]).unwrap();
            assert_eq!(used_quarters(), 17 * 4, "the spare space is used up");
            bench.context.shared.health.set_spare_bytes(2 * MIB);
            append(&mut log, &[&batch(2, 1, 0, 0, 1 << 20)]).unwrap();
            assert_eq!(used_quarters(), 19 * 4);

            sync(&mut log, SyncScope::Batches).await;
            append(&mut log, &[&batch(3, 1, 0, 0, 100)]).unwrap();
            let (mut log, _) = bench.crash(log, Crash::PowerLoss, known(0));
            assert_eq!(log.end_offset(), Offset(3));
            disk.set_capacity(Some(100 * MIB));
            log.truncate_to(Offset(1)).unwrap();
            assert_eq!(used_quarters(), 16 * 4);
        });
    }

    #[test]
    fn a_real_segment_keeps_the_length_of_its_batches() {
        let (_dir, mut log) = real(LogConfig::default());
        append(&mut log, &[&batch(0, 1, 0, 0, 100)]).unwrap();
        let (active, files, _) = log.active();
        let file = active.file(files).unwrap();
        file.preallocate(0, MIB);
        assert_eq!(file.len().unwrap(), u64::from(active.size()));
    }
}
