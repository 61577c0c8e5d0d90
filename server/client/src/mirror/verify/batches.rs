//! Compares ranges of many partitions batch by batch.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use futures_util::future::join;
use quorate_protocol::batch::Batch;

use crate::{
    Error,
    cluster::ClusterClient,
    mirror::{
        reader::{Bound, Chunk, Reader},
        session::{Session, Wait},
        source,
        wording::counted,
    },
    offsets::TopicPartition,
    terminal::units::{duration, size},
};

/// The partitions of one round. It holds about 1 MB of each from both sides.
const WINDOW: usize = 32;

/// The same topics in this cluster and in the source.
pub(super) struct Sides<'a> {
    pub(super) ours: Reader,
    pub(super) theirs: Reader,
    pub(super) source: &'a mut ClusterClient,
}

/// The offsets of a partition that are not compared yet.
pub(super) struct Range {
    pub(super) partition: TopicPartition,
    pub(super) start: i64,
    pub(super) end: i64,
}

/// The first difference in a partition.
pub(super) struct Mismatch {
    pub(super) partition: TopicPartition,
    pub(super) offset: i64,
    pub(super) text: String,
    /// The batches have the same offsets, leader epoch and producer, as after a compaction of one of them.
    pub(super) is_same_append: bool,
}

#[derive(Default)]
pub(super) struct Comparison {
    pub(super) mismatches: Vec<Mismatch>,
    /// The size of the equal batches, and their offsets.
    pub(super) bytes: u64,
    pub(super) offsets: i64,
}

impl<'a> Sides<'a> {
    pub(super) async fn open(
        session: &mut Session<'_>,
        source: &'a mut ClusterClient,
        names: &[String],
    ) -> Result<Self, Error> {
        let ours = Reader::try_open(session.cluster, names).await?;
        Ok(Self { ours, theirs: Reader::try_open(source, names).await.map_err(source::attributed)?, source })
    }

    pub(super) async fn compare(
        &mut self,
        session: &mut Session<'_>,
        ranges: Vec<Range>,
    ) -> Result<Comparison, Error> {
        let mut pending = VecDeque::from_iter(ranges);
        let (mut comparison, begun, mut stall) = (Comparison::default(), session.now(), None::<Wait>);
        loop {
            pending.retain(|range| range.start < range.end);
            let Some(first) = pending.front().map(|range| range.partition.clone()) else {
                return Ok(comparison);
            };
            let before = (remaining(&pending), comparison.mismatches.len());
            self.round(session, &mut pending, &mut comparison).await?;
            let left = remaining(&pending);
            if before == (left, comparison.mismatches.len()) {
                let wait = *stall.get_or_insert(session.wait(Some(session.cluster.timeout)));
                session
                    .try_pause(wait, &format!("records of {}-{} from both clusters", first.0, first.1))
                    .await?;
                continue;
            }
            stall = None;
            if left == 0 {
                continue;
            }
            let (done, left) = ((comparison.offsets as f64).max(1.0), left as f64);
            let time = session.now().since(begun).as_secs_f64() * left / done;
            let time = duration(Duration::from_secs(time.ceil() as u64));
            let text = format!(
                "verifying: {} read, {} left, {time} remaining",
                size(comparison.bytes),
                counted(left as i64, "offset")
            );
            session.operator.progress(&text, Some(done / (done + left)));
            session.check_interrupt()?;
        }
    }

    pub(super) async fn source_offsets(
        &mut self,
        bound: Bound,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        self.theirs.try_offsets(self.source, bound).await.map_err(source::attributed)
    }

    /// Returns the higher of the two log start offsets of each partition.
    pub(super) async fn starts(
        &mut self,
        session: &mut Session<'_>,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let mut starts = self.ours.try_offsets(session.cluster, Bound::LogStart).await?;
        for (partition, theirs) in self.source_offsets(Bound::LogStart).await? {
            starts.entry(partition).and_modify(|ours| *ours = theirs.max(*ours));
        }
        Ok(starts)
    }

    /// Advances the first ranges. One without progress moves to the front, where a batch of any size is returned.
    async fn round(
        &mut self,
        session: &mut Session<'_>,
        pending: &mut VecDeque<Range>,
        comparison: &mut Comparison,
    ) -> Result<(), Error> {
        let window = Vec::from_iter(pending.drain(..pending.len().min(WINDOW)));
        let wanted = Vec::from_iter(window.iter().map(|range| (range.partition.clone(), range.start)));
        let reads = join(
            self.ours.try_read(session.cluster, &wanted, false),
            self.theirs.try_read(self.source, &wanted, false),
        );
        let (ours, theirs) = reads.await;
        let (ours, theirs) = (ours?, theirs.map_err(source::attributed)?);
        let is_in_range = ours.iter().chain(&theirs).all(Option::is_some);
        let starts = if is_in_range { None } else { Some(self.starts(session).await?) };
        // The high watermark of a new leader may be below that of the previous one.
        let is_short = |(chunk, range): (&Option<Chunk>, &Range)| {
            chunk.as_ref().is_some_and(|chunk| (0..=range.start).contains(&chunk.high_watermark))
        };
        let mut ends = BTreeMap::new();
        if theirs.iter().zip(&window).any(is_short) {
            ends = self.source_offsets(Bound::LogEnd).await?;
        }
        for (mut range, chunks) in window.into_iter().zip(ours.iter().zip(&theirs)) {
            let before = range.start;
            let retained =
                starts.as_ref().and_then(|starts| starts.get(&range.partition)).copied().unwrap_or(before);
            let mismatch = match chunks {
                (Some(ours), Some(theirs)) if ends.get(&range.partition).is_none_or(|end| *end > before) => {
                    comparison.advance(&mut range, &mut ours.batches(), &mut theirs.batches())
                }
                _ if retained > before => {
                    range.start = retained;
                    None
                }
                (None, _) => Some(range.mismatch("the copy has no such offset", false)),
                _ => Some(range.mismatch("the source ends before it", false)),
            };
            match mismatch {
                Some(mismatch) => comparison.mismatches.push(mismatch),
                None if range.start == before => pending.push_front(range),
                None => pending.push_back(range),
            }
        }
        Ok(())
    }
}

impl Comparison {
    /// Moves the start of `range` behind the batches that both sides have returned, up to the first that differs.
    fn advance<'b>(
        &mut self,
        range: &mut Range,
        ours: &mut dyn Iterator<Item = Batch<'b>>,
        theirs: &mut dyn Iterator<Item = Batch<'b>>,
    ) -> Option<Mismatch> {
        for (ours, theirs) in ours.zip(theirs) {
            if range.start >= range.end {
                break;
            }
            if ours.bytes() != theirs.bytes() {
                let [here, there] = [ours, theirs].map(|batch| {
                    let header = batch.header();
                    (
                        header.base_offset.0,
                        header.last_offset().0,
                        header.leader_epoch.0,
                        header.producer_id.0,
                    )
                });
                let text = format!(
                    "the batch has offsets {} to {} and leader epoch {} here, and {} to {} and {} in the source{}",
                    here.0,
                    here.1,
                    here.2,
                    there.0,
                    there.1,
                    there.2,
                    if here == there { ", with other bytes" } else { "" }
                );
                return Some(range.mismatch(&text, here == there));
            }
            let next = ours.header().next_offset().0.clamp(range.start, range.end);
            self.bytes += ours.bytes().len() as u64;
            self.offsets = self.offsets.saturating_add(next - range.start);
            range.start = next;
        }
        None
    }
}

impl Range {
    fn mismatch(&self, text: &str, is_same_append: bool) -> Mismatch {
        Mismatch {
            partition: self.partition.clone(),
            offset: self.start,
            text: text.to_owned(),
            is_same_append,
        }
    }
}

fn remaining(ranges: &VecDeque<Range>) -> i64 {
    ranges.iter().map(|range| range.end.saturating_sub(range.start).max(0)).fold(0, i64::saturating_add)
}

#[cfg(test)]
mod tests {
    use quorate_consensus::ids::{LeaderEpoch, Offset};
    use quorate_protocol::{batch::Batches, builder::BatchBuilder, compression::Codec};

    use super::*;

    /// Each letter is the value of a batch. An upper case one has another leader epoch.
    fn compare(ours: &str, theirs: &str, end: i64) -> (i64, Option<bool>) {
        let [ours, theirs] = [ours, theirs].map(|values| {
            let batches = (0..).zip(values.bytes()).flat_map(|(offset, value)| {
                let epoch = LeaderEpoch(value.is_ascii_uppercase().into());
                let batch = BatchBuilder::new(Codec::None.into()).position(Offset(offset), epoch);
                batch.simple(0, None, Some(&[value.to_ascii_lowercase()])).build_uncompressed()
            });
            Vec::from_iter(batches)
        });
        let mut range = Range { partition: TopicPartition::default(), start: 0, end };
        let (mut ours, mut theirs) = (Batches::of(&ours).flatten(), Batches::of(&theirs).flatten());
        let mismatch = Comparison::default().advance(&mut range, &mut ours, &mut theirs);
        (range.start, mismatch.map(|mismatch| mismatch.is_same_append))
    }

    #[test]
    fn the_batches_of_both_sides_are_compared_up_to_the_end() {
        assert_eq!([compare("abc", "ab", 3), compare("abc", "abx", 2)], [(2, None); 2]);
        assert_eq!([compare("abc", "axc", 3), compare("abc", "aBc", 3)], [(1, Some(true)), (1, Some(false))]);
    }
}
