//! Renews the verified ranges that stay in the page cache, see [`verified_ranges`](crate::log::verified_ranges).

use std::{ops::Range, sync::Arc};

use crate::{
    ids::Offset,
    log::{Log, file_names::FileKind},
    runtime::{DiskFile, Moment},
};

/// Looks up ranges in the page cache, without the replica's lock.
pub(crate) struct Renewal {
    /// Each with the base offset and the file of its segment.
    ranges: Vec<(Offset, Arc<dyn DiskFile>, Range<u32>)>,
    begun: Moment,
}

impl Log {
    /// Drops the expired ranges. Returns `None` if no other is due. Called periodically.
    pub(crate) fn begin_renewal(&mut self) -> Option<Renewal> {
        let (begun, mut ranges) = (self.clock.now(), Vec::new());
        for segment in &mut self.segments {
            segment.verified.expire(begun);
            let due: Vec<_> = segment.verified.begin_renewal(begun).collect();
            if !due.is_empty()
                && let Some(file) = self.files.get_open(segment.base(), FileKind::Log)
            {
                ranges.extend(due.into_iter().map(|bytes| (segment.base(), file.clone(), bytes)));
            }
        }
        (!ranges.is_empty()).then_some(Renewal { ranges, begun })
    }

    /// Ranges that a truncation or the log cleaner has replaced in between are newer than the renewal, and keep their age.
    pub(crate) fn finish_renewal(&mut self, renewal: &Renewal) {
        for (base, _, bytes) in &renewal.ranges {
            if let Some(segment) = self.segments.with_base(*base) {
                segment.verified.renew(bytes, renewal.begun);
            }
        }
    }
}

impl Renewal {
    /// Keeps the ranges that are cached. It does not wait for the disk.
    pub(crate) fn run(&mut self) {
        self.ranges.retain(|(_, file, bytes)| file.is_cached(bytes.start.into(), bytes.len() as u64));
    }
}
