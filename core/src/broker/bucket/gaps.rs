//! A *gap* is an entry of a manifest for offsets whose segments are unknown. Its keys do not exist, so a read gets an error instead of
//! skipping the records.

use std::ops::Range;

use super::{
    Bucket,
    stored_segments::{StoredSegments, Upload},
};
use crate::{
    ids::Offset,
    tiered::{
        manifest::{Owner, Rebuild, RemoteSegment},
        store::StoreError,
    },
};

/// Retention counts from `time_ms`.
pub(super) fn gap(offsets: Range<Offset>, time_ms: i64) -> RemoteSegment {
    RemoteSegment::new(offsets, 1, time_ms, time_ms, 0, 0)
}

/// Writers count from 1.
pub(in crate::broker) fn is_gap(segment: &RemoteSegment) -> bool {
    segment.writer == 0
}

fn upload(segment: &RemoteSegment) -> Upload {
    (segment.writer, segment.attempt)
}

/// Adds gaps at both ends, so that the content has all of `offsets`.
pub(in crate::broker) fn widen(content: &mut Rebuild, offsets: Range<Offset>, now_ms: i64) {
    let (first, end) = match content.segments.first() {
        Some(first) => (first.base, content.end()),
        None => (offsets.start, offsets.start),
    };
    content.log_start =
        if content.segments.is_empty() { first } else { content.log_start.min(offsets.start) };
    if offsets.start < first {
        content.segments.insert(0, gap(offsets.start..first, now_ms));
    }
    if end < offsets.end {
        content.segments.push(gap(end..offsets.end, now_ms));
    }
}

/// Returns the base offset of the first segment that does not exist, and has records from `offset` on.
pub(in crate::broker) async fn first_missing(
    bucket: &Bucket,
    owner: Owner,
    content: &Rebuild,
    offset: Offset,
) -> Result<Option<Offset>, StoreError> {
    let stored = StoredSegments::list(bucket, owner).await?;
    for segment in content.segments.iter().filter(|segment| segment.end > offset) {
        if !stored.has(segment, false, false).await? {
            return Ok(Some(segment.base));
        }
    }
    Ok(None)
}

/// As [`fill`], with the segments of the content's own writers.
pub(in crate::broker) async fn fill_from_own(
    bucket: &Bucket,
    owner: Owner,
    content: &mut Rebuild,
    now_ms: i64,
) -> Result<(), StoreError> {
    if content.segments.iter().any(is_gap) {
        fill(content, &StoredSegments::list(bucket, owner).await?, now_ms).await?;
    }
    Ok(())
}

/// Replaces gaps with the segments that were uploaded between their neighbours, up to the last writer. Returns their offsets.
pub(super) async fn fill(
    content: &mut Rebuild,
    stored: &StoredSegments<'_>,
    now_ms: i64,
) -> Result<Vec<Range<Offset>>, StoreError> {
    let (before, mut found, mut earlier) = (std::mem::take(&mut content.segments), Vec::new(), (0, 0));
    for (at, entry) in before.iter().enumerate() {
        if !is_gap(entry) {
            content.segments.push(*entry);
            earlier = upload(entry);
            continue;
        }
        let later =
            before.iter().skip(at).find(|next| !is_gap(next)).map_or((content.last_writer, u32::MAX), upload);
        // The log start offset may be inside of the first segment.
        let lowest = stored.listed.range(..=(entry.base, later)).next_back().filter(|_| at == 0);
        let (from, mut next) = (lowest.map_or(entry.base, |(base, _)| *base), entry.base);
        let places = Vec::from_iter(stored.listed.range((from, (0, 0))..(entry.end, (0, 0))).copied());
        for same_base in places.chunk_by(|one, other| one.0 == other.0) {
            for place in same_base.iter().rev() {
                let is_free = place.0 >= next || content.segments.is_empty();
                if !is_free || !(earlier..later).contains(&place.1) {
                    continue;
                }
                let described = stored.describe(*place, now_ms).await?;
                let fits = |(one, _): &(RemoteSegment, _)| {
                    next.max(content.log_start) < one.end && one.end <= entry.end
                };
                let Some((segment, epochs)) = described.filter(fits) else { continue };
                if next < segment.base {
                    content.segments.push(gap(next..segment.base, entry.newest_ms));
                }
                content.segments.push(segment);
                content.leader_epoch =
                    epochs.iter().fold(content.leader_epoch, |max, (epoch, _)| max.max(*epoch));
                content.epochs.extend(epochs);
                add_range(&mut found, segment.base..segment.end);
                (next, earlier) = (segment.end, place.1);
                break;
            }
        }
        if next < entry.end {
            let mut rest = *entry;
            rest.base = next;
            content.segments.push(rest);
        }
    }
    content.epochs.sort_by_key(|(epoch, start)| (*start, *epoch));
    Ok(found)
}

pub(super) fn add_range(ranges: &mut Vec<Range<Offset>>, range: Range<Offset>) {
    match ranges.last_mut() {
        Some(last) if last.end == range.start => last.end = range.end,
        _ => ranges.push(range),
    }
}
