//! Metrics of tiered storage. Sizes and lags are those of this broker's leaders, so that sums over the brokers are correct.

use std::{cmp::Reverse, collections::BTreeMap, fmt, time::Duration};

use prometheus_client::encoding::DescriptorEncoder;
use quorate_core::broker::{
    BackupStatus, Broker, PartitionTiers, RemoteReadMetrics, UploadMetrics, bucket::BucketMetrics,
};

use super::encoding::{counter, counters, gauge, gauges};

/// Limits the topics with series, and so this part of the page to about 1 MB.
const TOPICS_MAX: usize = 1000;
const KAFKA: &str = "kafka_server_brokertopicmetrics";

#[derive(Debug, Default)]
pub(super) struct Tiers {
    has_problem: bool,
    bucket: BucketMetrics,
    partitions: Vec<PartitionTiers>,
    uploads: UploadMetrics,
    reads: RemoteReadMetrics,
    backups: BackupStatus,
    restores: usize,
}

#[derive(Clone, Copy, Default)]
struct TopicSums {
    stopped: u64,
    lag: Duration,
    lag_bytes: u64,
    pending_bytes: u64,
    local_bytes: u64,
    remote_bytes: u64,
    remote_segments: u64,
    copied_bytes: u64,
    copied_segments: u64,
    copy_errors: u64,
}

type TopicMetric = (&'static str, &'static str, fn(&TopicSums) -> u64);

impl Tiers {
    /// `None` on a node that has no bucket, and needs none.
    pub(super) fn read(broker: &Broker) -> Option<Self> {
        let has_problem = broker.bucket_problem().is_some();
        (has_problem || broker.bucket().is_some()).then(|| Self {
            has_problem,
            bucket: broker.bucket().map(|bucket| bucket.metrics()).unwrap_or_default(),
            partitions: broker.tiering_status(),
            uploads: broker.upload_metrics(),
            reads: broker.remote_read_metrics(),
            backups: broker.backup_status(),
            restores: broker.image().tiered.restores.len(),
        })
    }

    pub(super) fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        encode_topics(encoder, &most_urgent(self.topics()))?;
        self.encode_bucket(encoder)?;
        self.encode_reads(encoder)?;
        let (uploads, backups) = (&self.uploads, &self.backups);
        let help = "Objects of expired segments and failed uploads that this broker has deleted";
        counter(encoder, &format!("{KAFKA}_remotedeleterequests"), help, uploads.deleted_objects)?;
        let help = "Deletions of objects in the bucket that have failed";
        counter(encoder, &format!("{KAFKA}_remotedeleteerrors"), help, uploads.delete_errors)?;
        let ages = [("metadata", backups.metadata_age), ("offsets", backups.offsets_age)];
        let ages = ages.into_iter().filter_map(|(name, age)| Some(([("backup", name)], age?.as_secs_f64())));
        let help = "Time since a backup that this node writes to the bucket was last current";
        gauges(encoder, "quorate_tiered_backup_age_seconds", help, ages)?;
        let help = "Restored topics whose group offsets are not imported yet; equal on all nodes";
        gauge(encoder, "quorate_tiered_pending_restores", help, self.restores)
    }

    fn topics(&self) -> BTreeMap<&str, TopicSums> {
        let mut topics = BTreeMap::<&str, TopicSums>::new();
        for partition in self.partitions.iter().filter(|partition| partition.leads) {
            let sums = topics.entry(&partition.topic).or_default();
            sums.stopped += u64::from(partition.problem.is_some() && !self.has_problem);
            sums.lag = sums.lag.max(partition.lag);
            sums.lag_bytes += partition.lag_bytes;
            sums.pending_bytes += partition.pending_bytes;
            sums.local_bytes += partition.local_bytes;
            sums.remote_bytes += partition.remote_bytes;
            sums.remote_segments += partition.remote_segments as u64;
        }
        for (topic, counts) in &self.uploads.topics {
            let sums = topics.entry(topic).or_default();
            (sums.copied_bytes, sums.copied_segments) = (counts.bytes, counts.segments);
            sums.copy_errors = counts.errors;
        }
        topics
    }

    fn encode_bucket(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let help = "0 while this node cannot use the bucket";
        gauge(encoder, "quorate_bucket_available", help, u64::from(!self.has_problem))?;
        let labeled = || self.bucket.operations.iter().map(|counts| ([("operation", counts.name)], counts));
        let requests = labeled().map(|(labels, counts)| (labels, counts.requests));
        counters(encoder, "quorate_bucket_requests", "Requests to the bucket, with retries", requests)?;
        let errors = labeled().map(|(labels, counts)| (labels, counts.errors));
        counters(encoder, "quorate_bucket_errors", "Requests to the bucket that have failed", errors)?;
        counter(encoder, "quorate_bucket_read_bytes", "Bytes read from the bucket", self.bucket.bytes_read)?;
        let help = "Bytes written to the bucket";
        counter(encoder, "quorate_bucket_written_bytes", help, self.bucket.bytes_written)
    }

    fn encode_reads(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let reads = &self.reads;
        let help = "Size of the batches that were fetched from the remote tier";
        counter(encoder, &format!("{KAFKA}_remotefetchbytes"), help, reads.read_bytes)?;
        let help = "Reads of a partition in the remote tier that have returned records or an error";
        counter(encoder, &format!("{KAFKA}_remotefetchrequests"), help, reads.hits + reads.errors)?;
        let help = "Reads of a partition in the remote tier that have returned KAFKA_STORAGE_ERROR";
        counter(encoder, &format!("{KAFKA}_remotefetcherrors"), help, reads.errors)?;
        let help = "Remote reads that have waited for the bucket";
        counter(encoder, "quorate_tiered_cache_misses", help, reads.misses)?;
        let help = "Memory of the cache of remote reads, with the loads in flight";
        gauge(encoder, "quorate_tiered_cache_used_bytes", help, reads.cache.used)?;
        let help = "The value of quorate.tiered.cache.bytes";
        gauge(encoder, "quorate_tiered_cache_limit_bytes", help, reads.cache.limit)
    }
}

/// Keeps the topics that an alert may be about, and then the largest.
fn most_urgent(topics: BTreeMap<&str, TopicSums>) -> BTreeMap<&str, TopicSums> {
    let mut topics = Vec::from_iter(topics);
    topics.sort_by_key(|(_, sums)| Reverse((sums.stopped, sums.lag.as_secs() / 60, sums.remote_bytes)));
    topics.into_iter().take(TOPICS_MAX).collect()
}

fn encode_topics(encoder: &mut DescriptorEncoder<'_>, topics: &BTreeMap<&str, TopicSums>) -> fmt::Result {
    let labeled = || topics.iter().map(|(topic, sums)| ([("topic", *topic)], sums));
    let series = |value: fn(&TopicSums) -> u64| labeled().map(move |(labels, sums)| (labels, value(sums)));
    let of_kafka: [TopicMetric; 3] = [
        ("remotelogsizebytes", "Size of the remote segments of the led partitions", |sums| sums.remote_bytes),
        ("remotelogmetadatacount", "Remote segments of the led partitions", |sums| sums.remote_segments),
        ("remotecopylagbytes", "Size of the closed segments that wait for their upload", |sums| {
            sums.lag_bytes
        }),
    ];
    for (name, help, value) in of_kafka {
        gauges(encoder, &format!("{KAFKA}_{name}"), help, series(value))?;
    }
    let counted: [TopicMetric; 3] = [
        ("remotecopybytes", "Size of the segments that this broker has uploaded", |sums| sums.copied_bytes),
        ("remotecopyrequests", "Uploads of segments, also failed ones", |sums| {
            sums.copied_segments + sums.copy_errors
        }),
        ("remotecopyerrors", "Uploads of segments that have failed", |sums| sums.copy_errors),
    ];
    for (name, help, value) in counted {
        counters(encoder, &format!("{KAFKA}_{name}"), help, series(value))?;
    }
    let own: [TopicMetric; 3] = [
        ("local_bytes", "Size of the local logs of the led partitions", |sums| sums.local_bytes),
        ("pending_bytes", "Size of the records that are not in the bucket, with active segments", |sums| {
            sums.pending_bytes
        }),
        (
            "stopped_partitions",
            "Led partitions that do not upload although the bucket is available",
            |sums| sums.stopped,
        ),
    ];
    for (name, help, value) in own {
        gauges(encoder, &format!("quorate_tiered_{name}"), help, series(value))?;
    }
    let lags = labeled().map(|(labels, sums)| (labels, sums.lag.as_secs_f64()));
    gauges(
        encoder,
        "quorate_tiered_upload_lag_seconds",
        "Longest wait of a closed segment for its upload",
        lags,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_topic_with_a_problem_displaces_a_large_one() {
        let names = Vec::from_iter((0..=TOPICS_MAX).map(|number| number.to_string()));
        let sums = |remote_bytes| TopicSums { remote_bytes, ..TopicSums::default() };
        let mut topics = BTreeMap::from_iter(names.iter().map(String::as_str).zip((0..).map(sums)));
        topics.entry("0").or_default().stopped = 1;
        let kept = most_urgent(topics);
        assert_eq!((kept.len(), kept.contains_key("0"), kept.contains_key("1")), (TOPICS_MAX, true, false));
    }
}
