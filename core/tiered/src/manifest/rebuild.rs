//! A manifest that does not follow from its predecessor: after a repair, and after a takeover.

use std::ops::Range;

use bytes::Bytes;
use quorate_consensus::ids::{LeaderEpoch, Offset};

use super::{
    Head, ObjectKind, ObjectName, PAGE_SEGMENTS, Page, RemoteLog, RemoteSegment, Revision, TransitionError,
    format::{chain_end, check_head, encode_page},
    transitions::{extend_epochs, within},
};

/// The content of a rebuilt manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rebuild {
    pub leader_epoch: LeaderEpoch,
    /// The highest writer that has an object in the partition's prefix.
    pub last_writer: u32,
    pub log_start: Offset,
    /// Contiguous. The first one contains the log start offset.
    pub segments: Vec<RemoteSegment>,
    /// As in [`RemoteLog::with_segment`].
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The offsets before a restore gave up the missing segments at both ends. Those may return until a leader fences the manifest.
    pub untrimmed: Option<Range<Offset>>,
}

impl Rebuild {
    /// The content of `log`.
    #[must_use]
    pub fn of(log: &RemoteLog) -> Self {
        Self {
            leader_epoch: log.leader_epoch(),
            last_writer: log.revision().writer,
            log_start: log.log_start(),
            segments: log.segments().to_vec(),
            epochs: log.epochs().to_vec(),
            untrimmed: log.head.untrimmed.clone(),
        }
    }

    /// The tiered end offset.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.segments.last().map_or(self.log_start, |last| last.end)
    }
}

impl RemoteLog {
    /// Begins the next writer with other content. Returns the pages too, which the caller stores before it commits.
    ///
    /// # Errors
    /// The content is not that of a manifest.
    pub fn rebuilt(
        &self,
        content: &Rebuild,
        writer_id: u64,
    ) -> Result<(Self, Vec<(ObjectName, Bytes)>), TransitionError> {
        let (&Rebuild { leader_epoch, log_start, .. }, segments, end) =
            (content, &content.segments, content.end());
        let kept_writers = content.last_writer.max(self.revision().writer);
        let writer =
            kept_writers.checked_add(1).ok_or(TransitionError::Full(u32::MAX as usize, "writers"))?;
        let mut head =
            Head { kept_writers, log_start, end, epochs: Vec::new(), pages: Vec::new(), ..self.next_head() };
        head.revision = Revision { leader_epoch, writer, writer_id, ..head.revision };
        head.untrimmed.clone_from(&content.untrimmed);
        // Two rebuilds of one manifest have the same writer, and must not have the same keys.
        head.settled_attempts = (writer_id >> 34) as u32;
        extend_epochs(&mut head.epochs, within(&content.epochs, log_start, end))?;
        let ((paged, tail), mut pages) = (segments.as_chunks::<PAGE_SEGMENTS>(), Vec::new());
        for page @ [first, .., last] in paged {
            let name = ObjectName::new(first.base, writer, head.settled_attempts, ObjectKind::Page);
            head.settled_attempts += 1;
            head.pages.push(Page { name, end: last.end });
            pages.push((name, encode_page(name, head.owner, page)));
        }
        let ranges = segments.iter().map(|segment| (segment.base, segment.end));
        let is_valid = segments
            .first()
            .is_none_or(|first| log_start < first.end && chain_end(first.base, ranges).is_some());
        if !is_valid || check_head(&head, tail).is_err() {
            return Err(TransitionError::Discontinuous("the segments overlap, or exceed the limits"));
        }
        Ok((Self::new(head, segments.clone()), pages))
    }
}

#[cfg(test)]
mod tests {
    use quorate_consensus::ids::PartitionId;

    use super::*;
    use crate::manifest::{Manifest, Owner};

    #[test]
    fn a_rebuilt_manifest_is_read_back_and_supersedes_no_earlier_object() {
        let segment = |base, writer| RemoteSegment::new(Offset(base)..Offset(base + 10), 1, 0, 0, writer, 7);
        let empty =
            RemoteLog::empty(Owner::new(uuid::Uuid::nil(), PartitionId::default(), 1), "a", Offset(0));
        for count in [1, 999, 1000, 2001] {
            let content = Rebuild {
                leader_epoch: LeaderEpoch(4),
                last_writer: 3,
                log_start: Offset(5),
                untrimmed: Some(Offset(1)..Offset(30_000)),
                segments: (0..count).map(|at| segment(at * 10, 2)).collect(),
                epochs: vec![
                    (LeaderEpoch(1), Offset(0)),
                    (LeaderEpoch(1), Offset(7)),
                    (LeaderEpoch(4), Offset(8)),
                ],
            };
            let (log, pages) = empty.rebuilt(&content, u64::MAX).unwrap();
            let pages = Vec::from_iter(pages.into_iter().map(|(_, page)| page));
            assert_eq!(
                RemoteLog::assemble(Manifest::decode(&log.encode()).unwrap(), &pages).as_ref(),
                Ok(&log)
            );
            assert_eq!(
                (log.segments(), log.epochs().len(), log.revision().writer),
                (&content.segments[..], 2, 4)
            );
            assert!(!log.supersedes(&segment(0, 3).name(ObjectKind::Log)));
        }
        let apart = Rebuild { segments: vec![segment(0, 0), segment(11, 0)], ..Rebuild::default() };
        assert!(empty.rebuilt(&apart, 0).is_err());
    }
}
