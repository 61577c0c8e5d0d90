//! Metrics of transactions. Each node reports the ids that it coordinates and the partitions that it leads, so that a sum over
//! all nodes is correct.

use std::{
    cmp::Reverse,
    fmt,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use prometheus_client::encoding::DescriptorEncoder;
use quorate_client::status::BlockedPartition;
use quorate_core::{
    broker::{Broker, TransactionMetrics},
    metadata::configs::{Values, keys},
};

use super::{
    encoding::{counter, counters, gauge, gauges},
    latency::{Latencies, quantiles_of},
    size, wide,
};

/// Shorter transactions have no series, because each scrape would find other ones.
const BLOCKED_TIME_MIN: Duration = Duration::from_secs(1);
const BLOCKED_SERIES_MAX: usize = 20;

/// The time beyond `transaction.max.timeout.ms` after which Kafka counts a transaction as late (KIP-664).
const LATE_MARGIN: Duration = Duration::from_mins(5);

/// The partitions whose last stable offset an open transaction holds back.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct BlockedPartitions {
    /// The age of the oldest transaction, with topic and index.
    longest: Vec<(Duration, Arc<str>, i32)>,
    late: usize,
}

impl BlockedPartitions {
    pub(super) fn read(broker: &Broker) -> Self {
        let led = broker.partitions.all().into_iter().filter(|replica| replica.progress().leads);
        let blocked = led.filter_map(|replica| {
            Some((replica.oldest_open_transaction()?.age, replica.topic.clone(), replica.partition.index))
        });
        let timeout_max = Values::of_broker(&broker.image(), broker.node(), &broker.config.file)
            .get(keys::TRANSACTION_MAX_TIMEOUT_MS);
        Self::new(blocked, timeout_max)
    }

    fn new(blocked: impl Iterator<Item = (Duration, Arc<str>, i32)>, timeout_max: Duration) -> Self {
        let mut longest: Vec<_> = blocked.filter(|(age, ..)| *age >= BLOCKED_TIME_MIN).collect();
        let late = longest.iter().filter(|(age, ..)| *age > timeout_max + LATE_MARGIN).count();
        longest.sort_unstable_by_key(|(age, ..)| Reverse(*age));
        longest.truncate(BLOCKED_SERIES_MAX);
        Self { longest, late }
    }

    pub(super) fn into_longest(self) -> Vec<BlockedPartition> {
        let longest = self.longest.into_iter().map(|(age, topic, partition)| BlockedPartition {
            topic: topic.to_string(),
            partition,
            age_ms: age.as_millis() as u64,
        });
        longest.collect()
    }

    pub(super) fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Partitions led by this broker with a transaction that is open for 5 minutes more than transaction.max.timeout.ms";
        gauge(
            encoder,
            "kafka_server_replicamanager_partitionswithlatetransactionscount",
            help,
            size(self.late),
        )?;
        let series = self.longest.iter().map(|(age, topic, index)| {
            ([("topic", topic.to_string()), ("partition", index.to_string())], age.as_secs_f64())
        });
        let help = "Age of the open transaction that read_committed consumers wait for: the largest 20 values of this leader, from 1 s";
        gauges(encoder, "quorate_partition_blocked_seconds", help, series)
    }
}

pub(super) fn encode(
    encoder: &mut DescriptorEncoder<'_>,
    metrics: &TransactionMetrics,
    latencies: &Latencies,
) -> fmt::Result {
    let (shards, events) = (&metrics.shards, &metrics.counters);
    let partitions = [("active", metrics.partitions_active), ("loading", metrics.partitions_loading)];
    let partitions = partitions.map(|(state, count)| ([("state", state)], size(count)));
    let help = "Partitions of __transaction_state led by this broker, by the state of their coordinator";
    gauges(encoder, "quorate_transaction_state_partitions", help, partitions)?;
    let help = "Records of __transaction_state that were skipped, because this release cannot read them";
    gauge(encoder, "quorate_transaction_state_skipped_records", help, wide(shards.skipped_records))?;
    let help = "Transactional ids that this broker coordinates";
    gauge(encoder, "quorate_transactional_ids", help, size(shards.transactional_ids))?;
    let help = "New transactional ids that were rejected above quorate.transaction.state.max.bytes";
    counter(encoder, "quorate_transactional_ids_rejected", help, events.rejected_ids.load(Relaxed))?;
    let help = "Transactions that are ongoing or wait for their markers";
    gauge(encoder, "quorate_transactions_open", help, size(shards.open))?;
    let help = "Age of the oldest open transaction that this broker coordinates";
    gauge(encoder, "quorate_transaction_oldest_age_seconds", help, shards.oldest_age.as_secs_f64())?;
    let ended = [("commit", &events.committed), ("abort", &events.aborted)];
    let ended = ended.map(|(result, count)| ([("result", result)], count.load(Relaxed)));
    counters(encoder, "quorate_transactions_ended", "Transactions whose markers were written", ended)?;
    let help = "Transactions that were aborted after their transaction.timeout.ms";
    counter(encoder, "quorate_transaction_timeouts", help, events.timed_out.load(Relaxed))?;
    let series = latencies
        .transaction_ends
        .iter()
        .flat_map(quantiles_of)
        .map(|(quantile, millis)| ([("quantile", quantile)], millis / 1000.0));
    let help = "Time from the decision to commit or abort until all markers are written, in the last minute";
    gauges(encoder, "quorate_transaction_end_seconds", help, series)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_late_partitions_are_counted_and_the_longest_blocked_ones_named() {
        let blocked = |count: u8| {
            let ages = (0..count).map(|index| (Duration::from_mins(index.into()), "t".into(), index.into()));
            BlockedPartitions::new(ages, Duration::from_mins(15))
        };
        assert_eq!(blocked(1), BlockedPartitions::default());
        assert_eq!(blocked(50).late, 29);
        assert!(blocked(50).longest.iter().map(|(.., index)| *index).eq((30..50).rev()));
    }
}
