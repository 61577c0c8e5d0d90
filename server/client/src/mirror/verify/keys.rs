//! Compares the last committed value of each key in a compacted partition, which both clusters clean independently.
//!
//! A pass reads both logs to their present ends, and keeps the keys of a range of hashes that fits in memory.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher as _},
    ops::RangeInclusive,
};

use super::batches::Sides;
use crate::{
    Error,
    mirror::{
        reader::{Bound, Chunk},
        session::Session,
        source,
        wording::counted,
    },
    offsets::TopicPartition,
    records::{StoredRecord, decompress, records_of},
};

/// About 100 MB.
const KEYS_MAX: usize = 1 << 20;
/// For the records of one batch.
const DECOMPRESSED_BYTES_MAX: u64 = 256 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Ours,
    Theirs,
}

/// The last records of a key.
#[derive(Clone, Copy, Default)]
struct Last {
    /// The highest offset on either side.
    offset: i64,
    /// A hash of the record; 0 for a tombstone or none, as a cleaner may turn one into the other.
    ours: u64,
    theirs: u64,
}

struct Pass {
    /// Shrinks when there are more than `keys_max`.
    hashes: RangeInclusive<u64>,
    keys_max: usize,
    keys: BTreeMap<u64, Last>,
}

/// Describes the difference, if there is one.
pub(super) async fn compare(
    session: &mut Session<'_>,
    sides: &mut Sides<'_>,
    partition: &TopicPartition,
) -> Result<Option<String>, Error> {
    let mut next = Some(0);
    while let Some(first) = next {
        let mut pass = Pass::new(first..=u64::MAX, KEYS_MAX);
        let suspects = pass.run(session, sides, partition).await?;
        next = pass.hashes.end().checked_add(1);
        if suspects.is_empty() {
            continue;
        }
        // A tombstone may have been removed between the reads of its key's value and of its own offset.
        pass = Pass::new(pass.hashes, usize::MAX);
        let mut confirmed = pass.run(session, sides, partition).await?;
        confirmed.retain(|key, _| suspects.contains_key(key));
        if let Some(offset) = confirmed.values().min() {
            let keys = counted(confirmed.len(), "key");
            return Ok(Some(format!(
                "the last value differs for at least {keys}, the first at offset {offset}"
            )));
        }
    }
    Ok(None)
}

impl Pass {
    fn new(hashes: RangeInclusive<u64>, keys_max: usize) -> Self {
        Self { hashes, keys_max, keys: BTreeMap::new() }
    }

    /// Returns the hashes and the offsets of the keys that differ.
    async fn run(
        &mut self,
        session: &mut Session<'_>,
        sides: &mut Sides<'_>,
        partition: &TopicPartition,
    ) -> Result<BTreeMap<u64, i64>, Error> {
        let our_end = self.scan(session, sides, Side::Ours, partition).await?;
        let their_end = self.scan(session, sides, Side::Theirs, partition).await?;
        let start = sides.starts(session).await?.get(partition).copied().unwrap_or_default();
        Ok(self.differences(start, our_end.min(their_end)))
    }

    /// Reads until it reaches the last stable offset of a response, so that it sees each record for which the cleaner has
    /// removed an earlier one. Returns that offset.
    async fn scan(
        &mut self,
        session: &mut Session<'_>,
        sides: &mut Sides<'_>,
        side: Side,
        partition: &TopicPartition,
    ) -> Result<i64, Error> {
        let (name, mut offset, mut stall) = (format!("{}-{}", partition.0, partition.1), 0, None);
        let failed = if side == Side::Ours { std::convert::identity } else { source::attributed };
        loop {
            let (reader, cluster) = match side {
                Side::Ours => (&mut sides.ours, &mut *session.cluster),
                Side::Theirs => (&mut sides.theirs, &mut *sides.source),
            };
            let chunk = reader
                .try_read(cluster, &[(partition.clone(), offset)], true)
                .await
                .map_err(failed)?
                .pop()
                .flatten();
            let next = match &chunk {
                Some(chunk) => chunk.end(),
                None => reader
                    .try_offsets(cluster, Bound::LogStart)
                    .await
                    .map_err(failed)?
                    .get(partition)
                    .copied(),
            };
            let next = next.filter(|next| *next > offset);
            offset = next.unwrap_or(offset);
            if let Some(chunk) = &chunk {
                self.add_chunk(side, chunk)
                    .await
                    .map_err(|problem| failed(format!("{name}: {problem}").into()))?;
                if (0..=offset).contains(&chunk.last_stable_offset) {
                    return Ok(chunk.last_stable_offset);
                }
                let read = offset as f64 / chunk.last_stable_offset.max(1) as f64;
                let fraction = (read + f64::from(side == Side::Theirs)) / 2.0;
                session.operator.progress(&format!("verifying the keys of {name}"), Some(fraction));
            }
            if next.is_some() {
                stall = None;
                session.check_interrupt()?;
            } else {
                let wait = *stall.get_or_insert(session.wait(Some(session.cluster.timeout)));
                session.try_pause(wait, &format!("the records of {name} from offset {offset} on")).await?;
            }
        }
    }

    async fn add_chunk(&mut self, side: Side, chunk: &Chunk) -> Result<(), Error> {
        for batch in chunk.committed_batches().iter().filter(|batch| batch.header().count > 0) {
            let payload = decompress(batch, DECOMPRESSED_BYTES_MAX).await?;
            for record in records_of(batch.header(), &payload) {
                let StoredRecord { offset, record, .. } = record.map_err(|error| error.to_string())?;
                record.key.into_iter().for_each(|key| self.add(side, offset, key, record.value));
            }
        }
        Ok(())
    }

    fn add(&mut self, side: Side, offset: i64, key: &[u8], value: Option<&[u8]>) {
        let key = hash(key);
        if !self.hashes.contains(&key) {
            return;
        }
        let last = self.keys.entry(key).or_default();
        last.offset = last.offset.max(offset);
        *(if side == Side::Ours { &mut last.ours } else { &mut last.theirs }) =
            value.map_or(0, |value| hash((offset, value)) | 1);
        if self.keys.len() > self.keys_max
            && let Some(middle) = self.keys.keys().nth(self.keys.len() / 2).copied()
        {
            self.keys.split_off(&middle);
            self.hashes = *self.hashes.start()..=middle - 1;
        }
    }

    /// Omits a key whose last record is outside of the offsets that both sides have.
    fn differences(&self, start: i64, end: i64) -> BTreeMap<u64, i64> {
        let differing = self
            .keys
            .iter()
            .filter(|(_, last)| last.ours != last.theirs && (start..end).contains(&last.offset));
        differing.map(|(key, last)| (*key, last.offset)).collect()
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter is a value of that key, an upper case one its tombstone, and a dot a removed record. Returns the offsets of
    /// the differences from offset 1 to 5, in passes of at most two keys.
    fn differences(ours: &str, theirs: &str) -> Vec<i64> {
        let (mut found, mut next) = (Vec::new(), Some(0));
        while let Some(first) = next {
            let mut pass = Pass::new(first..=u64::MAX, 2);
            for (side, log) in [(Side::Ours, ours), (Side::Theirs, theirs)] {
                for (offset, key) in (0..).zip(log.bytes()).filter(|(_, key)| *key != b'.') {
                    pass.add(
                        side,
                        offset,
                        &[key.to_ascii_lowercase()],
                        key.is_ascii_lowercase().then_some(b"v"),
                    );
                    assert!(pass.keys.len() <= 2);
                }
            }
            found.extend(pass.differences(1, 6).into_values());
            next = pass.hashes.end().checked_add(1);
        }
        found.sort_unstable();
        found
    }

    #[test]
    fn compaction_retention_and_later_records_are_no_difference() {
        for (ours, theirs) in [("abcabc", "...abc"), (".abAcd", "..b.cd"), ("xabcde", "..bcdea")] {
            assert_eq!((differences(ours, theirs), differences(theirs, ours)), (vec![], vec![]), "{ours}");
        }
    }

    #[test]
    fn a_missed_tombstone_or_value_is_found_in_any_pass() {
        assert_eq!(differences(".ab.cd", ".abAcd"), [3]);
        assert_eq!(differences(".ab.cd", "..b.cd"), [1]);
        assert_eq!(differences(".abcde", "......"), [1, 2, 3, 4, 5]);
        assert_eq!(differences(".a....", "..a..."), [2]);
    }
}
