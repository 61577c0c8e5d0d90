//! Recognizes reads of old batches that need no [`Prefetch`](super::Prefetch), without waiting for a disk.

use super::Prefetched;
use crate::{
    ids::Offset,
    log::{Log, file_names::FileKind, files::Files, scan::LOOKUP_BYTES, segment::Segment},
};

/// Looks up a read in the page cache, without the replica's lock.
pub(crate) struct CacheProbe {
    from: Offset,
    segment: Segment,
    has_later_records: bool,
    files: Files,
}

impl Log {
    /// Estimates the size of a read whose batches are verified and in the page cache, together with their index. `None` if
    /// the read needs a prefetch.
    #[must_use]
    pub fn cached_bytes(&self, from: Offset, max_bytes: u32) -> Option<u32> {
        Some(self.cache_probe(from)?.run(max_bytes)?.bytes)
    }

    /// Returns `None` if the read needs a prefetch in any case.
    pub(crate) fn cache_probe(&self, from: Offset) -> Option<CacheProbe> {
        let at = self.segments.index_of(from);
        let segment_end = self.end_of(at);
        // These reads also look up the first batch of the next leader epoch, or the transaction index.
        if !self.is_usable()
            || self.epochs.next_start_after(from).is_some_and(|next| next < segment_end)
            || self.has_aborted_transactions(from..segment_end)
        {
            return None;
        }
        let mut segment = self.segments.get(at)?.clone();
        segment.verified.expire(self.clock.now());
        let (has_later_records, files) = (segment_end < self.end, self.files.for_reader());
        Some(CacheProbe { from, segment, has_later_records, files })
    }
}

impl CacheProbe {
    /// See [`Log::cached_bytes`].
    pub(crate) fn run(&self, max_bytes: u32) -> Option<Prefetched> {
        let Self { from, segment, files, .. } = self;
        let size = segment.size();
        let [start, first_start_max, first_end_max] =
            segment.open_indexes()?.cached_positions(files, segment.relative_clamped(*from), size)?;
        let end = first_start_max.saturating_add(max_bytes).max(first_end_max).min(size);
        // After emptied batches, the read may continue in the next segment.
        let may_leave_segment = end == size && self.has_later_records;
        if may_leave_segment || segment.verified.first_unverified(start) < end {
            return None;
        }
        let len = end.saturating_add(LOOKUP_BYTES as u32).min(size).checked_sub(start)?;
        let file = files.get_open(segment.base(), FileKind::Log)?;
        file.is_cached(start.into(), len.into()).then(|| Prefetched::new(segment, start, max_bytes.min(len)))
    }
}

#[cfg(test)]
mod tests {
    use std::{io::IoSlice, time::Duration};

    use quorate_protocol::batch::HEADER_BYTES;

    use super::*;
    use crate::{
        ids::LeaderEpoch,
        log::{
            LogConfig, PrefetchTarget, ReadPace, ReadRequest,
            testing::{Bench, append, batch, known},
        },
        runtime::{Disk as _, Open, RealDisk, Rng},
    };

    /// A log of batches with these sizes and two records each.
    fn log_of(sizes: &[usize]) -> (Bench, Log) {
        let bench = Bench { config: LogConfig::default(), ..Bench::new(1) };
        let mut log = bench.open(known(0)).0;
        for (number, size) in (0..).zip(sizes) {
            append(&mut log, &[&batch(2 * number, 2, 0, 5, size - HEADER_BYTES)]).unwrap();
        }
        (bench, log)
    }

    fn prefetch(log: &mut Log, from: Offset, max_bytes: u32) -> u32 {
        let mut prefetch = log.begin_prefetch(PrefetchTarget::Batches { from, max_bytes }).unwrap();
        let bytes = prefetch.run(ReadPace::Full);
        log.finish_prefetch(prefetch);
        bytes
    }

    fn request(log: &Log, from: Offset, max_bytes: u32) -> ReadRequest {
        ReadRequest { from, below: log.end, max_bytes, at_least_one: true }
    }

    #[tokio::test(start_paused = true)]
    async fn a_cached_read_touches_no_page_outside_of_the_page_cache() {
        let rng = Rng::seeded(7);
        let sizes: Vec<usize> = (0..100).map(|_| 100 << rng.below(9)).collect();
        let (bench, mut log) = log_of(&sizes);
        let (path, size) = (log.files.path(Offset(0), FileKind::Log), log.segments[0].size());
        let mut cached = 0;
        for _ in 0..1000 {
            bench.disk.break_sector(&path, rng.below(size.into()) as usize).unwrap();
            let (from, max_bytes) = (Offset(rng.below(200) as i64), 1 << rng.below(18));
            if log.cached_bytes(from, max_bytes).is_some() {
                log.read_records(request(&log, from, max_bytes)).unwrap().region.unwrap().read().unwrap();
                cached += 1;
            }
        }
        assert!((500..1000).contains(&cached), "{cached}");
    }

    #[test]
    fn a_real_file_with_missing_pages_is_not_cached() {
        let dir = tempfile::tempdir().unwrap();
        let file = RealDisk.open(&dir.path().join("file"), Open::Write).unwrap();
        for position in [0, 8 << 20] {
            file.write_at(&mut [IoSlice::new(&[1; 100])], position).unwrap();
        }
        assert!(!file.is_cached(50, 8 << 20) && !file.is_cached(8 << 20, 101));
    }

    #[tokio::test(start_paused = true)]
    async fn cached_batches_need_a_prefetch_until_they_are_verified_again() {
        let (bench, mut log) = log_of(&[5000; 40]);
        assert_eq!(log.cached_bytes(Offset(0), 10_000), Some(10_000));
        bench.context.clock.sleep(Duration::from_secs(60)).await;
        assert_eq!(log.cached_bytes(Offset(0), 10_000), None);
        prefetch(&mut log, Offset(0), 50_000);
        assert_eq!([0, 18].map(|from| log.cached_bytes(Offset(from), 10_000)), [Some(10_000), None]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_that_opens_a_file_or_looks_elsewhere_needs_a_prefetch() {
        let changes: [fn(&mut Log); 4] = [
            |log| log.files.close(Offset(0), FileKind::Index),
            |log| log.files.close(Offset(0), FileKind::Log),
            |log| log.assign_epoch_start_offset(LeaderEpoch(1)),
            |log| _ = log.roll(log.end).unwrap(),
        ];
        for (number, change) in changes.into_iter().enumerate() {
            let (_bench, mut log) = log_of(&[5000; 40]);
            assert!(log.cached_bytes(Offset(76), 10_000).is_some());
            change(&mut log);
            if number >= 2 {
                append(&mut log, &[&batch(80, 2, 1, 5, 10)]).unwrap();
            }
            assert_eq!(log.cached_bytes(Offset(76), 10_000), None, "change {number}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_of_large_batches_and_its_prefetch_end_with_a_whole_one() {
        let (_bench, mut log) = log_of(&[40_000, 50_000, 60_000, 100, 5000]);
        for (max_bytes, bytes) in
            [(1, 40_000), (40_010, 40_000), (90_000, 90_000), (149_999, 90_000), (152_000, 152_000)]
        {
            let read = log.read(request(&log, Offset(0), max_bytes)).unwrap();
            assert_eq!((read.region.unwrap().length, read.has_more), (bytes, true));
            assert_eq!(prefetch(&mut log, Offset(0), max_bytes) as usize, bytes);
        }
    }
}
