//! The successors of a manifest. Each is one commit, and lowers neither the leader epoch nor an offset.

use quorate_consensus::ids::{LeaderEpoch, Offset};
use thiserror::Error;

use super::{
    EPOCHS_MAX, Head, ObjectKind, ObjectName, Owner, PAGE_SEGMENTS, Page, RemoteLog, RemoteSegment, Revision,
    SEGMENTS_MAX,
};

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransitionError {
    #[error("the manifest has the higher leader epoch {0}")]
    Fenced(LeaderEpoch),
    #[error("the manifest has reached its limit of {0} {1}")]
    Full(usize, &'static str),
    #[error("the segment does not continue the manifest: {0}")]
    Discontinuous(&'static str),
}

impl RemoteLog {
    /// The predecessor of a partition's first manifest. It is never stored: [`RemoteLog::fenced`] follows.
    #[must_use]
    pub fn empty(owner: Owner, topic_name: &str, log_start: Offset) -> Self {
        let head = Head {
            owner,
            topic_name: topic_name.into(),
            revision: Revision::default(),
            settled_attempts: 0,
            kept_writers: 0,
            takeover: 0,
            untrimmed: None,
            log_start,
            end: log_start,
            epochs: Vec::new(),
            pages: Vec::new(),
        };
        Self::new(head, Vec::new())
    }

    /// Begins the next writer. See [`Revision::writer_id`].
    ///
    /// # Errors
    /// A later leader has fenced the manifest.
    pub fn fenced(&self, leader_epoch: LeaderEpoch, writer_id: u64) -> Result<Self, TransitionError> {
        if leader_epoch < self.leader_epoch() {
            return Err(TransitionError::Fenced(self.leader_epoch()));
        }
        let mut head = self.next_head();
        let full = TransitionError::Full(u32::MAX as usize, "writers");
        let writer = head.revision.writer.checked_add(1).ok_or(full)?;
        head.revision = Revision { leader_epoch, writer, writer_id, ..head.revision };
        head.settled_attempts = 0;
        Ok(Self::new(head, self.segments().to_vec()))
    }

    /// Appends a segment of the current writer. `epochs` are the leader's, with their first offsets, in order; those outside of
    /// the segment are ignored. The caller stores [`RemoteLog::new_page`] before it commits.
    ///
    /// # Errors
    /// [`TransitionError`].
    pub fn with_segment(
        &self,
        segment: RemoteSegment,
        epochs: &[(LeaderEpoch, Offset)],
    ) -> Result<Self, TransitionError> {
        if segment.base != self.end() || segment.end <= segment.base || segment.bytes == 0 {
            return Err(TransitionError::Discontinuous("it is empty, or begins at another offset"));
        }
        let is_unsettled = (self.settled_attempts()..u32::MAX).contains(&segment.attempt);
        if segment.writer != self.revision().writer || !is_unsettled {
            return Err(TransitionError::Discontinuous("its key may have been used before"));
        }
        if self.segments().len() >= SEGMENTS_MAX {
            return Err(TransitionError::Full(SEGMENTS_MAX, "segments"));
        }
        let mut head = Head { end: segment.end, settled_attempts: segment.attempt + 1, ..self.next_head() };
        extend_epochs(&mut head.epochs, within(epochs, segment.base, segment.end))?;
        if let tail @ [first, ..] = self.tail()
            && tail.len() + 1 == PAGE_SEGMENTS
        {
            let name = ObjectName::new(first.base, segment.writer, segment.attempt, ObjectKind::Page);
            head.pages.push(Page { name, end: segment.end });
        }
        Ok(Self::new(head, [self.segments(), &[segment]].concat()))
    }

    /// Raises the log start offset, and drops [`RemoteLog::objects_below`] it. The tiered end offset follows if it is lower.
    #[must_use]
    pub fn with_log_start(&self, offset: Offset) -> Self {
        let log_start = offset.max(self.log_start());
        let mut head = Head { log_start, end: self.end().max(log_start), ..self.next_head() };
        head.epochs = within(self.epochs(), log_start, head.end).collect();
        head.pages.retain(|page| page.end > log_start);
        Self::new(head, self.segments().get(self.count_below(log_start)..).unwrap_or_default().to_vec())
    }

    pub(super) fn next_head(&self) -> Head {
        let revision = Revision { sequence: self.revision().sequence.saturating_add(1), ..self.revision() };
        Head { revision, untrimmed: None, ..self.head.clone() }
    }
}

/// The epochs that have offsets in `start..end`, each with the first of them.
pub(super) fn within(
    epochs: &[(LeaderEpoch, Offset)],
    start: Offset,
    end: Offset,
) -> impl Iterator<Item = (LeaderEpoch, Offset)> {
    let ends = epochs.iter().skip(1).map(|(_, next)| *next).chain([end]);
    epochs.iter().zip(ends).filter_map(move |(&(epoch, first), next)| {
        (first.max(start) < next.min(end)).then_some((epoch, first.max(start)))
    })
}

pub(super) fn extend_epochs(
    epochs: &mut Vec<(LeaderEpoch, Offset)>,
    later: impl Iterator<Item = (LeaderEpoch, Offset)>,
) -> Result<(), TransitionError> {
    for (epoch, first) in later {
        match epochs.last() {
            Some(&(last, start)) if epoch < last || first <= start => {
                return Err(TransitionError::Discontinuous("its leader epochs are out of order"));
            }
            Some(&(last, _)) if epoch == last => {}
            _ if epochs.len() >= EPOCHS_MAX => {
                return Err(TransitionError::Full(EPOCHS_MAX, "leader epochs"));
            }
            _ => epochs.push((epoch, first)),
        }
    }
    Ok(())
}
