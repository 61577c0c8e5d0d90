//! Compares the manifest of a partition with its segments, and rebuilds it from them. It deletes and overwrites no segment.
//!
//! Only committed records are uploaded, and only at the end of the manifest. So the latest upload at an offset has its records,
//! whether or not a manifest has listed it. Only before a takeover may that be the upload of another owner, so a rebuild begins with the
//! first manifest after it.

use std::ops::Range;

use thiserror::Error;

use super::{
    Bucket,
    gaps::{self, add_range, gap},
    load::{self, DAMAGED_READS, LoadError},
    stored_segments::{StoredSegments, Upload},
};
use crate::{
    ids::{LeaderEpoch, Offset},
    runtime::Runtime,
    tiered::{
        envelope::FormatError,
        keys,
        manifest::{Manifest, OBJECT_BYTES_MAX, Owner, Rebuild, RemoteLog, RemoteSegment},
        store::{Condition, StoreError, StoreErrorKind, Version},
    },
};

/// The reason for an inspection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Purpose {
    /// A leader may be uploading, and may have deleted the listed records from its disk. So the manifest loses none.
    Verification,
    /// As [`Purpose::Verification`], and all batches are read.
    Checksums,
    /// The partition begins and ends with segments that exist.
    Restore,
}

/// A difference between a manifest and the segments.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// It is missing or damaged.
    #[error("the manifest is {0}")]
    Manifest(&'static str),
    /// The manifest is older than the segments with these offsets.
    #[error("the manifest lacks the segments with the offsets {} to {}", .0.start, .0.end.plus(-1))]
    Unlisted(Range<Offset>),
    /// No intact segment has these offsets.
    #[error("the segments with the offsets {} to {} are missing or damaged", .0.start, .0.end.plus(-1))]
    Missing(Range<Offset>),
}

/// The records of a partition in the bucket, as they are after [`Inspection::repair`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Inspection {
    /// The partition.
    pub owner: Owner,
    /// From the log start offset to the tiered end offset.
    pub offsets: Range<Offset>,
    /// The number of segments.
    pub segments: usize,
    /// The time of the last record, in ms since the Unix epoch; `None` without segments.
    pub newest_ms: Option<i64>,
    /// The highest one in the manifest or a batch.
    pub leader_epoch: LeaderEpoch,
    /// Empty for an intact partition.
    pub faults: Vec<Fault>,
    /// Of the stored manifest, also a damaged one.
    pub(in crate::broker) version: Option<Version>,
    /// The predecessor of the next manifest, and its content.
    repair: Option<Box<(RemoteLog, Rebuild)>>,
}

impl Inspection {
    /// Writes nothing. `topic` is the name for a manifest that is rebuilt.
    ///
    /// # Errors
    /// A request has failed, or an object is of a newer release.
    pub async fn of(
        bucket: &Bucket,
        owner: Owner,
        topic: &str,
        purpose: Purpose,
        now_ms: i64,
    ) -> Result<Self, StoreError> {
        let key = keys::manifest(owner.partition, owner.tiered_epoch);
        let (mut log, version, fault) = read_manifest(bucket, &key, owner, topic).await?;
        let (is_intact, mut has_base) = (version.is_some() && fault.is_none(), true);
        if !is_intact {
            match read_manifest(
                bucket,
                &keys::first_manifest(owner.partition, owner.tiered_epoch),
                owner,
                topic,
            )
            .await?
            {
                (first, Some(_), None) => log = first,
                _ => has_base = false,
            }
        }
        let stored = StoredSegments::list(bucket, owner).await?;
        let mut content = Rebuild::of(&log);
        content.last_writer = content.last_writer.max(stored.last_writer);
        let untrimmed = content.untrimmed.take();
        if let Some(offsets) = untrimmed.clone() {
            gaps::widen(&mut content, offsets, now_ms);
        }
        let returned = gaps::fill(&mut content, &stored, now_ms).await?;
        let (listed, mut missing) = (content.clone(), find_missing(&content, &stored, purpose).await?);
        let first_upload = if has_base { (log.revision().writer, log.settled_attempts()) } else { (0, 0) };
        extend(&mut content, &mut missing, &stored, (first_upload, has_base), now_ms).await?;
        if !is_intact {
            // They may have expired.
            trim_start(&mut content, &missing);
            missing.retain(|range| range.end > content.log_start);
        }
        let added = content.segments.get(listed.segments.len()..).unwrap_or_default();
        let is_uploading = match added {
            _ if purpose == Purpose::Restore || !is_intact || added.is_empty() => false,
            [only] if only.writer == log.revision().writer => true,
            // A leader may have committed them during the listing.
            _ => read_manifest(bucket, &key, owner, topic).await?.1 != version,
        };
        let is_missing = version.is_none() && !content.segments.is_empty();
        let mut faults = Vec::from_iter(fault.or(is_missing.then_some(Fault::Manifest("missing"))));
        faults.extend(returned.into_iter().map(Fault::Unlisted));
        if is_uploading {
            content = listed;
        } else if is_intact && content.end() > listed.end() {
            faults.push(Fault::Unlisted(listed.end()..content.end()));
        }
        if purpose == Purpose::Restore || untrimmed.is_some() {
            let whole = content.log_start..content.end();
            trim(&mut content, &missing, &stored).await?;
            content.untrimmed = Some(whole).filter(|whole| *whole != (content.log_start..content.end()));
        }
        let needs_repair = !faults.is_empty() || content.segments != log.segments();
        faults.extend(missing.into_iter().map(Fault::Missing));
        Ok(Self {
            owner,
            offsets: content.log_start..content.end(),
            segments: content.segments.len(),
            newest_ms: content.segments.iter().map(|segment| segment.newest_ms).max(),
            leader_epoch: content.leader_epoch,
            faults,
            version,
            repair: needs_repair.then(|| Box::new((log, content))),
        })
    }

    /// Returns whether the stored manifest differs from this result.
    #[must_use]
    pub fn needs_repair(&self) -> bool {
        self.repair.is_some()
    }

    /// Replaces the manifest if it needs that.
    ///
    /// # Errors
    /// A request has failed, or the manifest has changed since the inspection.
    pub async fn repair(&self, bucket: &Bucket, runtime: &Runtime) -> Result<(), StoreError> {
        let Some((log, content)) = self.repair.as_deref() else { return Ok(()) };
        let key = keys::manifest(self.owner.partition, self.owner.tiered_epoch);
        let invalid =
            |error| StoreError::new(StoreErrorKind::Invalid, format!("{key} cannot be rebuilt: {error}"));
        let (rebuilt, pages) = log.rebuilt(content, runtime.rng.next_u64()).map_err(invalid)?;
        for (name, page) in pages {
            bucket.put(&name.key(self.owner), page, Condition::None).await?;
        }
        let put = |condition| bucket.put(&key, rebuilt.encode(), condition);
        match (put(self.version.clone().map_or(Condition::Absent, Condition::Matches)).await, &self.version) {
            // A command has not probed whether the store needs versions without their quotes.
            (Err(error), Some(version))
                if error.kind == StoreErrorKind::ConditionFailed && version.starts_with('"') =>
            {
                put(Condition::Matches(version.trim_matches('"').to_owned())).await.map(drop)
            }
            (written, _) => written.map(drop),
        }
    }
}

/// Returns a log without segments for a manifest that is missing or damaged.
async fn read_manifest(
    bucket: &Bucket,
    key: &str,
    owner: Owner,
    topic: &str,
) -> Result<(RemoteLog, Option<Version>, Option<Fault>), StoreError> {
    let empty = |start| RemoteLog::empty(owner, topic, start);
    let mut reads = 0;
    loop {
        reads += 1;
        let object = match bucket.get(key, OBJECT_BYTES_MAX).await {
            Err(error) if error.kind == StoreErrorKind::NotFound => {
                return Ok((empty(Offset(0)), None, None));
            }
            object => object?,
        };
        let (log_start, loaded) = match Manifest::decode(&object.bytes) {
            Ok(head) if head.owner() == owner => (head.log_start(), load::load_pages(bucket, head).await),
            other => {
                let error =
                    other.err().unwrap_or(FormatError::Invalid("it is the manifest of another partition"));
                (Offset(0), Err(LoadError::Format { key: key.to_owned(), error }))
            }
        };
        match loaded {
            Ok(log) => return Ok((log, Some(object.version), None)),
            Err(LoadError::Store(error)) => return Err(error),
            Err(error @ LoadError::Format { error: FormatError::NewerRelease(_), .. }) => {
                return Err(StoreError::new(StoreErrorKind::Rejected, error.to_string()));
            }
            Err(_) if reads < DAMAGED_READS => {}
            Err(_) => return Ok((empty(log_start), Some(object.version), Some(Fault::Manifest("damaged")))),
        }
    }
}

async fn find_missing(
    content: &Rebuild,
    stored: &StoredSegments<'_>,
    purpose: Purpose,
) -> Result<Vec<Range<Offset>>, StoreError> {
    let mut missing = Vec::new();
    for (at, segment) in content.segments.iter().enumerate() {
        // A new leader and a new replica need the index of the last one.
        let is_last = at + 1 == content.segments.len();
        if !stored.has(segment, is_last, purpose == Purpose::Checksums).await? {
            add_range(&mut missing, segment.base..segment.end);
        }
    }
    Ok(missing)
}

/// Appends the segments of the uploads from `first` on. Unless the content `has_base`, the lowest one begins the log.
async fn extend(
    content: &mut Rebuild,
    missing: &mut Vec<Range<Offset>>,
    stored: &StoredSegments<'_>,
    (mut first, has_base): (Upload, bool),
    now_ms: i64,
) -> Result<(), StoreError> {
    let listed = Vec::from_iter(stored.listed.iter().copied());
    for same_base in listed.chunk_by(|one, other| one.0 == other.0) {
        let is_first = !has_base && content.segments.is_empty();
        let mut found = None;
        for place in same_base
            .iter()
            .rev()
            .filter(|(base, upload)| *upload >= first && (is_first || *base >= content.end()))
        {
            found = stored.describe(*place, now_ms).await?;
            if found.is_some() {
                break;
            }
        }
        let Some((segment, epochs)) = found.filter(|(segment, _)| segment.end > content.log_start) else {
            continue;
        };
        if is_first {
            content.log_start = content.log_start.max(segment.base);
        } else if content.end() < segment.base {
            add_range(missing, content.end()..segment.base);
            content.segments.push(gap(content.end()..segment.base, segment.newest_ms));
        }
        content.leader_epoch =
            epochs.iter().map(|(epoch, _)| *epoch).fold(content.leader_epoch, LeaderEpoch::max);
        content.epochs.extend(epochs);
        content.segments.push(segment);
        first = (segment.writer, segment.attempt);
    }
    Ok(())
}

/// Removes the missing segments at both ends. Those in between stay, so that their offsets are neither skipped nor used again.
async fn trim(
    content: &mut Rebuild,
    missing: &[Range<Offset>],
    stored: &StoredSegments<'_>,
) -> Result<(), StoreError> {
    let is_missing = |segment: &RemoteSegment| missing.iter().any(|range| range.contains(&segment.base));
    if content.segments.last().is_some_and(is_missing) {
        while let Some(last) = content.segments.last()
            && (is_missing(last) || !stored.has(last, true, false).await?)
        {
            content.segments.pop();
        }
    }
    trim_start(content, missing);
    Ok(())
}

fn trim_start(content: &mut Rebuild, missing: &[Range<Offset>]) {
    let is_missing = |segment: &RemoteSegment| missing.iter().any(|range| range.contains(&segment.base));
    content.segments.drain(..content.segments.iter().take_while(|segment| is_missing(segment)).count());
    content.log_start =
        content.segments.first().map_or(content.log_start, |first| first.base.max(content.log_start));
}
