//! Keeps the order of batches of idempotent producers that have no state in a partition.
//!
//! Such a producer may send any sequence number if its state has expired, its batches were deleted, or the topic was created
//! again. But it may also be new, and have pipelined the batch behind one that this node or an earlier leader has rejected.
//! Appending the later batch would lose the earlier one for good (KAFKA-15591).
//!
//! Only the producer can distinguish the two cases, and it does by retrying its batches in order. So the first attempt of a
//! batch that does not start at 0 gets a retriable error, and the retry is appended unless an earlier batch has arrived.
//!
//! Until a leader has appended a batch of a known producer, one beyond a gap gets that error too. It is out of order only if the
//! producer begins its retries with it. After that error librdkafka raises its epoch, and sends batches of other partitions again
//! that an earlier leader has appended.

use std::{cmp::Ordering, collections::BTreeMap, time::Duration};

use quorate_protocol::batch::BatchHeader;

use crate::{ids::ProducerId, runtime::Moment};

/// Time after which a producer has given up a batch that it has not retried: the default of `delivery.timeout.ms`.
const RETRY_TIMEOUT: Duration = Duration::from_mins(2);

/// Limits the memory of a partition to less than 1 MB. Further producers retry until others have left.
const PRODUCERS_MAX: usize = 10_000;

/// The earliest batch of each unknown producer that has arrived in a leader epoch and is not appended, and the last such
/// batch of a known one.
#[derive(Clone, Debug, Default)]
pub struct UnknownProducers(BTreeMap<ProducerId, Attempt>);

#[derive(Clone, Copy, Debug)]
struct Attempt {
    epoch: i16,
    sequence: i32,
    connection: ProducingSince,
    at: Moment,
}

/// The time of the first Produce request of a connection, which identifies it among those of a producer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProducingSince(pub Moment);

impl UnknownProducers {
    /// Records a batch of an unknown producer. Returns whether it is the producer's next one.
    pub fn is_next(&mut self, header: &BatchHeader, connection: ProducingSince, now: Moment) -> bool {
        let attempt =
            Attempt { epoch: header.producer_epoch, sequence: header.base_sequence, connection, at: now };
        let is_retry = match self.0.get(&header.producer_id) {
            Some(earliest) => match attempt.compare(earliest) {
                Ordering::Greater => return false,
                // On another connection that was in use, a late request may follow an earlier batch that was not recorded.
                Ordering::Equal => connection == earliest.connection || connection.0 > earliest.at,
                Ordering::Less => false,
            },
            None if self.0.len() >= PRODUCERS_MAX => return attempt.sequence == 0,
            None => false,
        };
        self.0.insert(header.producer_id, attempt);
        is_retry || attempt.sequence == 0
    }

    /// Records a batch of a known producer. Returns whether the producer has gone back to it, and so has no earlier one to retry.
    pub(crate) fn begins_retry(
        &mut self,
        header: &BatchHeader,
        connection: ProducingSince,
        now: Moment,
    ) -> bool {
        if self.0.len() >= PRODUCERS_MAX && !self.0.contains_key(&header.producer_id) {
            return true;
        }
        let attempt =
            Attempt { epoch: header.producer_epoch, sequence: header.base_sequence, connection, at: now };
        let previous = self.0.insert(header.producer_id, attempt);
        previous.is_some_and(|previous| previous.epoch == attempt.epoch && attempt.compare(&previous).is_le())
    }

    /// Removes a producer whose batch was appended.
    pub fn remove(&mut self, producer: ProducerId) {
        self.0.remove(&producer);
    }

    /// Removes the batches that were not retried, so that later ones can be appended.
    pub fn expire(&mut self, now: Moment) {
        self.0.retain(|_, earliest| now.since(earliest.at) < RETRY_TIMEOUT);
    }
}

impl Attempt {
    /// The order in which the batches must be appended. Sequence numbers wrap after 2³¹, and a newer epoch comes first because it
    /// replaces the batches of older ones.
    fn compare(&self, other: &Self) -> Ordering {
        let distance = self.sequence.wrapping_sub(other.sequence) << 1;
        other.epoch.cmp(&self.epoch).then(distance.cmp(&0))
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::{builder::BatchBuilder, compression::Codec};

    use super::*;

    const CONNECTION: ProducingSince = ProducingSince(Moment(1));
    const NOW: Moment = Moment(10);

    fn batch(epoch: i16, sequence: i32) -> BatchHeader {
        let builder = BatchBuilder::new(Codec::None.into()).producer(ProducerId(7), epoch, sequence);
        BatchHeader::parse(&builder.simple(0, None, None).build().unwrap()).unwrap()
    }

    /// The results for batches, given by epoch and sequence number, of which none is appended.
    fn results(batches: &[(i16, i32)]) -> Vec<bool> {
        let mut producers = UnknownProducers::default();
        let is_next = |&(epoch, sequence): &_| producers.is_next(&batch(epoch, sequence), CONNECTION, NOW);
        batches.iter().map(is_next).collect()
    }

    #[test]
    fn no_batch_passes_an_earlier_one() {
        assert_eq!(results(&[(0, 0), (0, 1), (0, 1), (0, 0)]), [true, false, false, true]);
        assert_eq!(results(&[(0, 1), (0, 0), (0, 1)]), [false, true, false]);
        assert_eq!(results(&[(0, 6), (0, 5), (0, 6), (0, 5)]), [false, false, false, true]);
        assert_eq!(results(&[(0, i32::MAX), (0, 0), (0, i32::MAX)]), [false, false, true]);
    }

    #[test]
    fn a_gap_is_final_only_where_a_known_producer_begins_its_retries() {
        let results = |sequences: [i32; 4]| {
            let mut producers = UnknownProducers::default();
            sequences.map(|sequence| producers.begins_retry(&batch(0, sequence), CONNECTION, NOW))
        };
        assert_eq!(results([6, 5, 6, 7]), [false, true, false, false], "batch 5 is refused again");
        assert_eq!(results([5, 6, 7, 7]), [false, false, false, true], "5 and 6 are given up");
    }

    #[test]
    fn a_newer_epoch_replaces_the_batches_of_an_older_one() {
        assert_eq!(results(&[(0, 1), (1, 1), (0, 1), (0, 0), (1, 0)]), [false, false, false, false, true]);
    }

    #[test]
    fn a_retry_counts_on_the_same_connection_and_on_a_later_one() {
        for (since, is_retry) in [(0, false), (1, true), (5, false), (11, true)] {
            let (mut producers, connection) = (UnknownProducers::default(), ProducingSince(Moment(since)));
            assert!(!producers.is_next(&batch(0, 5), CONNECTION, NOW));
            assert_eq!(producers.is_next(&batch(0, 5), connection, Moment(20)), is_retry, "{since}");
            assert!(producers.is_next(&batch(0, 5), connection, Moment(30)));
        }
    }

    #[test]
    fn a_batch_that_was_given_up_stops_blocking_later_ones() {
        let mut producers = UnknownProducers::default();
        producers.is_next(&batch(0, 0), CONNECTION, NOW);
        for (waited, is_next) in [(RETRY_TIMEOUT / 2, false), (RETRY_TIMEOUT, true)] {
            producers.expire(NOW.plus(waited));
            assert!(!producers.is_next(&batch(0, 1), CONNECTION, NOW.plus(waited)));
            assert_eq!(producers.is_next(&batch(0, 1), CONNECTION, NOW.plus(waited)), is_next);
        }
    }

    #[test]
    fn the_number_of_producers_is_limited() {
        let (mut producers, later) = (UnknownProducers::default(), batch(0, 5));
        for id in (100..).take(PRODUCERS_MAX + 1) {
            producers.is_next(&BatchHeader { producer_id: ProducerId(id), ..later }, CONNECTION, NOW);
        }
        assert_eq!(producers.0.len(), PRODUCERS_MAX);
        assert!(producers.is_next(&batch(0, 0), CONNECTION, NOW));
        producers.remove(ProducerId(100));
        assert!(!producers.is_next(&later, CONNECTION, NOW));
        assert!(producers.is_next(&later, CONNECTION, NOW));
    }
}
