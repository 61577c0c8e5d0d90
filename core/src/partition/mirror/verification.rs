//! Verifies that the source's log continues ours, and otherwise finds the end of their common history.
//!
//! ```text
//!   a log with records:  EpochEnd, for each epoch back to a common one ─► OwnBatch ─► SourceBatch ─► Earliest, if that is deleted
//!   an empty log:        Earliest ─► SourceBatch, if the log has begun ─► Latest and Time, for `from_ms`
//! ```
//! Epochs alone are not enough: a broker may lose records and keep its epoch, and another topic has the same epochs.

use quorate_protocol::{
    batch::{BatchError, BatchHeader},
    fetch_response::EpochEndOffset,
};

use super::batches;
use crate::{
    ids::{LeaderEpoch, Offset},
    log::EpochEntry,
    metadata::mirror::{Halt, HaltReason, OffsetRange},
};

/// The facts that need no request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Facts {
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    /// The leader epochs of our batches, oldest first.
    pub(crate) epochs: Vec<EpochEntry>,
    /// The current leader epoch in the source.
    pub(crate) source_epoch: LeaderEpoch,
    pub(crate) has_topic_id: bool,
    /// The log has never followed the source, so it skips nothing by beginning later.
    pub(crate) is_first_start: bool,
    pub(crate) from_ms: i64,
    /// The time at which a topic with records began to follow the source. Its older batches may be the only ones.
    pub(crate) followed_ms: Option<i64>,
    /// The skipped range in the image.
    pub(crate) skipped: Option<OffsetRange>,
    /// The partition was in a request with an oversized response. It is read alone, its next batch included.
    pub(crate) may_be_oversized: bool,
}

/// A request to the source's leader, or to our log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Query {
    /// ListOffsets for the log start offset.
    Earliest,
    /// ListOffsets for the high watermark.
    Latest,
    /// ListOffsets for a timestamp.
    Time(i64),
    /// OffsetForLeaderEpoch.
    EpochEnd(LeaderEpoch),
    /// Our last batch that begins below the offset.
    OwnBatch(Offset),
    /// A fetch of the expected size. Only a partition that is alone in a request gets a larger batch.
    SourceBatch { offset: Offset, bytes: usize, is_alone: bool },
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Answer {
    /// Negative if no record has the timestamp.
    Offset(Offset),
    EpochEnd(Option<EpochEndOffset>),
    OwnBatch(Option<BatchHeader>),
    SourceBatch {
        first: Option<Result<BatchHeader, BatchError>>,
        high_watermark: Offset,
    },
    OutOfRange,
    /// The size of the response.
    Oversized(usize),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Continue {
        /// If it is beyond our log end, the log restarts there.
        offset: Offset,
        /// The source has lost our last epoch with its compacted batches, so a fetch must not name it.
        omits_epoch: bool,
    },
    /// The source has deleted these records. The log restarts once the image has the range.
    Skipped(OffsetRange),
    /// A deposed leader gives the same answers, so this needs a confirmation.
    Diverged(Halt),
    Halt(Halt),
    Retry(String),
}

pub(crate) enum Step {
    Ask(Query),
    Done(Verdict),
}

/// The purpose of the queries for a source's batch.
#[derive(Clone, Copy, Debug)]
enum Stage {
    /// Compares our batch with the source's.
    Compare(BatchHeader),
    /// The source lacks our epochs from this offset on: finds out whether it has other batches there.
    MissingEpochs(Offset),
    /// Only the bucket has our last batch: checks that the source has not deleted the next one.
    Uploaded,
    /// Checks that the source has the end of our empty log.
    Empty,
    /// Looks up the offset of `from_ms`, which is at most this high watermark.
    From(Offset),
    /// Checks the size of the next batch.
    Size,
}

#[derive(Debug)]
pub(crate) struct Verification {
    facts: Facts,
    /// The logs have nothing in common from here on.
    end: Offset,
    /// The offset of the first fetch.
    offset: Offset,
    omits_epoch: bool,
    /// Our last epoch ends in the source where our log ends. The log of another topic does not end at exactly this offset.
    has_same_end: bool,
    stage: Stage,
    query: Query,
}

impl Verification {
    pub(crate) fn begin(facts: Facts) -> (Self, Step) {
        let (end, is_empty) = (facts.log_end, facts.log_start == facts.log_end);
        let mut this = Self {
            facts,
            end,
            offset: end,
            omits_epoch: false,
            has_same_end: false,
            stage: Stage::Empty,
            query: Query::Earliest,
        };
        let step = if is_empty { this.ask(Query::Earliest) } else { this.find_common_epoch() };
        (this, step)
    }

    /// Takes the answer to the last query.
    pub(crate) fn advance(&mut self, answer: Answer) -> Step {
        match (self.query, answer) {
            (Query::Earliest, Answer::Offset(start)) => self.source_starts_at(start),
            (Query::Latest, Answer::Offset(end)) => match self.stage {
                Stage::Size if end > self.offset => self.fetch(self.offset, 0, true),
                Stage::Size => self.proceed(),
                _ => {
                    self.stage = Stage::From(end);
                    self.ask(Query::Time(self.facts.from_ms))
                }
            },
            (Query::Time(_), Answer::Offset(found)) => {
                if let Stage::From(end) = self.stage {
                    self.offset = self.offset.max(if found.0 < 0 { end } else { found });
                }
                self.finish()
            }
            (Query::EpochEnd(epoch), Answer::EpochEnd(found)) => self.epoch_ends_at(epoch, found),
            (Query::OwnBatch(_), Answer::OwnBatch(Some(own))) if own.next_offset() <= self.end => {
                self.stage = Stage::Compare(own);
                self.fetch(own.last_offset(), own.size_bytes, false)
            }
            (Query::OwnBatch(_), Answer::OwnBatch(None)) if self.end == self.facts.log_end => {
                self.stage = Stage::Uploaded;
                self.ask(Query::Earliest)
            }
            (Query::OwnBatch(_), Answer::OwnBatch(_)) => self.cannot_compare("it is not in this log"),
            (Query::SourceBatch { offset, is_alone, .. }, Answer::SourceBatch { first, high_watermark }) => {
                self.source_has(first, offset < high_watermark, (offset, is_alone))
            }
            (Query::SourceBatch { offset, .. }, Answer::OutOfRange) => match self.stage {
                Stage::Compare(_) | Stage::MissingEpochs(_) => self.ask(Query::Earliest),
                Stage::Empty => self.diverged(None, &format!("it ends below offset {offset}")),
                Stage::Uploaded | Stage::From(_) | Stage::Size => self.proceed(),
            },
            (Query::SourceBatch { offset, is_alone: true, .. }, Answer::Oversized(bytes)) => {
                Step::Done(Verdict::Halt(batches::oversized(offset, bytes)))
            }
            (query, answer) => {
                Step::Done(Verdict::Retry(format!("the source responds to {query:?} with {answer:?}")))
            }
        }
    }

    /// Asks for our last epoch below `end` that the source may have.
    fn find_common_epoch(&mut self) -> Step {
        self.end = self.end.min(self.start_above(self.facts.source_epoch));
        if self.end <= self.facts.log_start {
            // Two logs that begin at 0 have the empty history in common.
            let common_end = (self.end == Offset(0) && self.facts.has_topic_id).then_some(self.end);
            return self.diverged(common_end, "the logs have no batch in common");
        }
        self.ask(self.last_epoch().map_or(Query::OwnBatch(self.end), Query::EpochEnd))
    }

    fn epoch_ends_at(&mut self, epoch: LeaderEpoch, found: Option<EpochEndOffset>) -> Step {
        let Some(found) = found else {
            self.omits_epoch = true;
            return self.ask(Query::OwnBatch(self.end));
        };
        self.has_same_end = (found.epoch, found.end) == (epoch, self.facts.log_end);
        let missing_from = self.start_above(found.epoch.min(epoch));
        self.end = self.end.min(found.end);
        if found.epoch < epoch && self.end == self.facts.log_end {
            // A replica that has copied a compacted log lacks the epochs of which no batch was left.
            self.stage = Stage::MissingEpochs(missing_from);
            return self.fetch(missing_from.max(self.facts.log_start), 0, true);
        }
        self.end = self.end.min(missing_from);
        if self.last_epoch() == Some(epoch) && self.end > self.facts.log_start {
            return self.ask(Query::OwnBatch(self.end));
        }
        self.find_common_epoch()
    }

    /// `has_more` is true if the source's high watermark is above the fetched offset.
    fn source_has(
        &mut self,
        first: Option<Result<BatchHeader, BatchError>>,
        has_more: bool,
        (offset, is_alone): (Offset, bool),
    ) -> Step {
        let is_old = matches!(first, Some(Err(BatchError::Magic(0 | 1))));
        let may_skip_old = self.facts.from_ms > 0;
        match (self.stage, first) {
            (Stage::Empty, None) if has_more && may_skip_old && !is_alone => self.fetch(offset, 0, true),
            (Stage::Empty, _) if is_old && may_skip_old => self.ask(Query::Latest),
            (Stage::Empty, _) => self.finish(),
            (Stage::Uploaded | Stage::From(_) | Stage::Size, _) => self.proceed(),
            (_, None) if !has_more => Step::Done(Verdict::Retry(format!(
                "the high watermark of the source's leader has not passed offset {offset} yet"
            ))),
            (_, None) if !is_alone => self.fetch(offset, 0, true),
            (_, Some(Err(error))) if !is_old => {
                Step::Done(Verdict::Halt(batches::damaged(offset, &error.to_string())))
            }
            (Stage::Compare(own), Some(Ok(source))) if batches::is_same(&own, &source) => {
                if self.end == self.facts.log_end {
                    return self.finish();
                }
                self.diverged(Some(self.end), &format!("the logs are equal below offset {}", self.end))
            }
            (Stage::Compare(_), None) => self.cannot_compare("the source has compacted it"),
            (Stage::Compare(_), Some(Ok(source))) if source.base_offset > offset || source.count == 0 => {
                self.cannot_compare("the source has compacted it")
            }
            (Stage::Compare(_), Some(_)) => {
                self.diverged(None, &format!("it has another batch at offset {offset}"))
            }
            (Stage::MissingEpochs(start), Some(source))
                if self.facts.followed_ms.is_some()
                    || !source.is_ok_and(|source| source.base_offset >= self.end) =>
            {
                self.end = start;
                self.find_common_epoch()
            }
            (Stage::MissingEpochs(_), _) => {
                self.omits_epoch = true;
                self.finish()
            }
        }
    }

    fn source_starts_at(&mut self, start: Offset) -> Step {
        let log_end = self.facts.log_end;
        // A log reports its start as the end of every earlier epoch, also of one that it never had.
        self.has_same_end &= start < log_end;
        match self.stage {
            Stage::Empty if self.facts.is_first_start => {
                self.offset = self.offset.max(start);
                if self.facts.from_ms > 0 { self.ask(Query::Latest) } else { self.finish() }
            }
            Stage::Compare(_) if start > log_end && self.may_be_unrelated() => {
                self.diverged(None, &format!("it starts at offset {start}, so the logs cannot be compared"))
            }
            _ if self.end == log_end && start > log_end => self.skip_to(start),
            Stage::Uploaded => self.finish(),
            Stage::Empty if start == log_end && self.facts.from_ms <= 0 => self.finish(),
            Stage::Empty if self.facts.followed_ms.is_some() && self.facts.from_ms <= 0 => {
                self.diverged(None, &format!("it has records from offset {start} on, and this log has none"))
            }
            Stage::Empty => self.fetch(log_end, 0, false),
            Stage::Compare(own) if start > own.last_offset() => {
                self.cannot_compare("the source has deleted it")
            }
            Stage::Compare(own) => {
                self.diverged(None, &format!("it ends below offset {}", own.last_offset()))
            }
            Stage::MissingEpochs(_) if start == log_end => {
                self.omits_epoch = true;
                self.finish()
            }
            Stage::MissingEpochs(from) if start > from.max(self.facts.log_start) => {
                self.facts.log_start = start;
                self.fetch(start, 0, true)
            }
            _ => Step::Done(Verdict::Retry("the source's log has changed during the comparison".to_owned())),
        }
    }

    /// Returns whether the compared batch is from before the topic began to follow the source. Its epoch proves nothing then.
    fn may_be_unrelated(&self) -> bool {
        !self.has_same_end
            && matches!(self.stage, Stage::Compare(own) if Some(own.last_timestamp()) < self.facts.followed_ms)
    }

    /// A copied batch before our end need not be compared if the epochs agree. Every other one must.
    fn cannot_compare(&mut self, reason: &str) -> Step {
        if self.end == self.facts.log_end && !self.may_be_unrelated() {
            return self.finish();
        }
        self.diverged(None, &format!("the batch before offset {} cannot be compared: {reason}", self.end))
    }

    fn skip_to(&mut self, start: Offset) -> Step {
        let log_end = self.facts.log_end.0;
        let is_reported =
            |range: &OffsetRange| range.start == log_end && (log_end + 1..=start.0).contains(&range.end);
        let Some(range) = self.facts.skipped.filter(is_reported) else {
            return Step::Done(Verdict::Skipped(OffsetRange::new(log_end, start.0)));
        };
        self.offset = Offset(range.end);
        self.finish()
    }

    fn diverged(&self, common_end: Option<Offset>, observation: &str) -> Step {
        let Facts { log_end, source_epoch, has_topic_id, .. } = self.facts;
        let epoch = self.facts.epochs.last().map(|last| format!(" in leader epoch {}", last.epoch));
        let (reason, finding) = match common_end {
            None if !has_topic_id => (HaltReason::TopicRecreated, "has probably created the topic again"),
            _ => (HaltReason::Diverged, "does not continue this log"),
        };
        let text = format!(
            "the source, in leader epoch {source_epoch}, {finding}: {observation}. This log ends at offset {log_end}{}",
            epoch.unwrap_or_default()
        );
        Step::Done(Verdict::Diverged(Halt::new(reason, text, common_end.map(|end| end.0))))
    }

    fn finish(&mut self) -> Step {
        if !self.facts.may_be_oversized {
            return self.proceed();
        }
        self.stage = Stage::Size;
        self.ask(Query::Latest)
    }

    fn proceed(&self) -> Step {
        Step::Done(Verdict::Continue { offset: self.offset, omits_epoch: self.omits_epoch })
    }

    fn fetch(&mut self, offset: Offset, bytes: usize, is_alone: bool) -> Step {
        self.ask(Query::SourceBatch { offset, bytes, is_alone: is_alone || self.facts.may_be_oversized })
    }

    fn ask(&mut self, query: Query) -> Step {
        self.query = query;
        Step::Ask(query)
    }

    /// Returns the epoch of our batch before `end`.
    fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.facts.epochs.iter().rfind(|entry| entry.start < self.end).map(|entry| entry.epoch)
    }

    /// Returns the offset at which our batches exceed `epoch`.
    fn start_above(&self, epoch: LeaderEpoch) -> Offset {
        self.facts
            .epochs
            .iter()
            .find(|entry| entry.epoch > epoch)
            .map_or(self.facts.log_end, |entry| entry.start)
    }
}
