//! The replica fetchers of a follower, and the partitions of each.

use crate::ids::PartitionId;

/// Limits the threads of a follower, and its fetch sessions on each leader.
pub(crate) const FETCHERS_MAX: usize = 64;

/// 2^64 divided by the golden ratio.
const GOLDEN_STEP: u64 = 0x9E37_79B9_7F4A_7C15;

/// One of the replica fetchers of a broker. Leaders read it from the client id of its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FetcherId {
    pub(crate) index: usize,
    /// The number of fetchers of the broker.
    pub(crate) count: usize,
}

impl FetcherId {
    pub(crate) const fn first(count: usize) -> Self {
        Self { index: 0, count }
    }

    /// Returns the fetcher of a partition. It does not depend on the leader, so that one thread appends to a log.
    ///
    /// Fibonacci hashing spreads consecutive indexes evenly, and also every second or third one. A remainder would leave
    /// fetchers idle if the leaders of the partitions alternate.
    pub(crate) fn of(partition: PartitionId, count: usize) -> Self {
        let (high, low) = partition.topic.0.as_u64_pair();
        let hash = (high ^ low).wrapping_add(partition.index.unsigned_abs().into()).wrapping_mul(GOLDEN_STEP);
        Self { index: ((u128::from(hash) * count as u128) >> u64::BITS) as usize, count }
    }

    /// Returns whether this fetcher receives the announcements of [first records](super::first_records), for all partitions.
    pub(crate) fn gets_announcements(self) -> bool {
        self.index == 0
    }

    /// Returns whether a new session of this fetcher ends one of `other` from the same broker.
    pub(crate) fn replaces(self, other: Self) -> bool {
        self.index == other.index || self.count != other.count
    }

    pub(crate) fn client_id(self) -> String {
        match self.count {
            1 => "replica".to_owned(),
            count => format!("replica-{}-of-{count}", self.index),
        }
    }

    /// Any other client id is that of a broker's only fetcher.
    pub(crate) fn from_client_id(client_id: &[u8]) -> Self {
        let parse = || {
            let (index, count) =
                str::from_utf8(client_id.strip_prefix(b"replica-")?).ok()?.split_once("-of-")?;
            Some(Self { index: index.parse().ok()?, count: count.parse().ok()? })
        };
        parse().filter(|id| id.index < id.count && id.count <= FETCHERS_MAX).unwrap_or(Self::first(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::TopicId;

    #[test]
    fn the_partitions_of_alternating_leaders_spread_evenly() {
        for (topic, brokers, count) in [(1, 3, 16), (2, 3, 3), (3, 3, 6), (4, 2, 2), (5, 4, 4), (6, 6, 8)] {
            let topic = TopicId(uuid::Uuid::from_u128(topic));
            let mut loads = vec![0; count];
            // With a replication factor of 3, a broker follows two of each round of partitions.
            let followed = (0..).filter(|index| (1..=2).contains(&(index % brokers)));
            for index in followed.take(6 * count) {
                loads[FetcherId::of(PartitionId { topic, index }, count).index] += 1;
            }
            assert!(loads.iter().all(|load| (3..=9).contains(load)), "{brokers} brokers: {loads:?}");
        }
    }

    #[test]
    fn a_client_id_names_a_fetcher_within_the_limit() {
        for id in [FetcherId::first(1), FetcherId::first(2), FetcherId { index: 63, count: 64 }] {
            assert_eq!(FetcherId::from_client_id(id.client_id().as_bytes()), id);
        }
        for other in ["", "replica-", "replica-2-of-2", "replica-0-of-65", "replica--1-of-2"] {
            assert_eq!(FetcherId::from_client_id(other.as_bytes()), FetcherId::first(1));
        }
    }
}
