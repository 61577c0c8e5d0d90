//! This broker's response to DescribeMirrors.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;

use super::{
    Mirrors,
    fetcher::{FAILURES_UNTIL_REPORT, MirrorFetcher},
    partition::FetchError,
};
use crate::{
    broker::replication::Replication,
    ids::{LeaderEpoch, PartitionId},
    metadata::{
        Image,
        image::{Partition, Topic},
        mirror::{
            MirrorState, MirroredTopic,
            report::{MirrorReport, MirrorsReport, PartitionProgress, TopicReport},
        },
    },
    partition::settings::Settings,
};

/// The time that a report waits for the replicas to have its image. After it, dormant leaders are left out.
const RECONCILE_TIMEOUT: Duration = Duration::from_secs(1);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Rates are those of this many intervals.
const SAMPLES_MAX: usize = 5;

impl Mirrors {
    /// Describes the mirror `name`, or all if that is empty. `None` if the node stops.
    pub(in crate::broker) async fn describe(
        &self,
        name: &str,
        imports_offsets: bool,
    ) -> Option<MirrorsReport> {
        let node = &self.replication.node;
        let mut names: Vec<Arc<str>> = node.image().mirrors.mirrors.keys().cloned().collect();
        names.retain(|found| name.is_empty() || **found == *name);
        let mut started = Vec::new();
        for name in &names {
            started.push(self.begin_report(name, imports_offsets));
        }
        let started = join_all(started).await;
        let mut report = MirrorsReport::default();
        (report.node, report.sources) = (node.id().0, node.mirror_sources.names().await);

        let permit = self.reports.clone().acquire_owned().await.ok()?;
        let (image, mut reconciled) = (node.image_arc(), self.replication.partitions.reconciled.subscribe());
        report.index = image.index.0;
        let reached = reconciled.wait_for(|index| *index >= image.index || names.is_empty());
        let is_reconciled = node.runtime.clock.timeout(RECONCILE_TIMEOUT, reached).await.is_ok();
        let (replication, fetchers) = (self.replication.clone(), self.fetchers.lock().clone());
        let complete = move || {
            let _permit = permit;
            for (name, mirror) in names.iter().zip(started) {
                let fetcher = fetchers.get(name).map(|fetcher| &**fetcher);
                let reader = Reader { replication: &replication, fetcher, image: &image, is_reconciled };
                report.mirrors.extend(reader.complete(name, mirror));
            }
            report
        };
        node.runtime.tasks.run_blocking(complete).await
    }

    async fn begin_report(&self, name: &str, imports_offsets: bool) -> MirrorReport {
        let mut report = MirrorReport::default();
        report.groups =
            if imports_offsets { self.offsets.import_now(name).await } else { self.offsets.report(name) };
        report.bootstrap_servers = self.replication.node.mirror_sources.bootstrap_servers(name).await;
        report
    }
}

/// Reads the progress of one mirror. It may wait for the lock of a replica.
struct Reader<'a> {
    replication: &'a Replication,
    fetcher: Option<&'a MirrorFetcher>,
    image: &'a Image,
    is_reconciled: bool,
}

impl Reader<'_> {
    fn complete(&self, name: &str, mut report: MirrorReport) -> Option<MirrorReport> {
        let mirror = self.image.mirrors.mirrors.get(name)?;
        report.spec = mirror.spec.clone();
        report.source_cluster.clone_from(&mirror.source_cluster);
        report.notices.clone_from(&mirror.notices);
        report.topic_options.clone_from(&mirror.topic_options);
        report.leftovers = mirror.leftovers.clone().into_iter().collect();
        (report.byte_rate, report.catch_up_rate) = self.fetcher.and_then(rates).unwrap_or_default();
        for (id, mirrored) in self.image.mirrors.topics_of(name) {
            let Some(topic) = self.image.topics.get(&id) else { continue };
            let mut described = TopicReport::default();
            (described.name, described.id) = (topic.name.to_string(), id.0.into());
            (described.partition_count, described.mirrored) =
                (topic.partitions.len() as i32, self.with_remedies(topic, mirrored));
            for (index, partition) in (0..).zip(&topic.partitions) {
                let id = PartitionId { topic: id, index };
                let Some(mut progress) = self.log_of(id, partition, mirrored.state()) else { continue };
                self.add_source(id, &mut progress, &mut report.error);
                described.partitions.push(progress);
            }
            report.topics.push(described);
        }
        report.topics.sort_by(|left, right| left.name.cmp(&right.name));
        Some(report)
    }

    /// Makes a resync copy a compacted topic again. The records after a common end may have superseded earlier ones, and a
    /// replica that has fetched a cleaned log with an earlier release does not know that.
    fn with_remedies(&self, topic: &Topic, mirrored: &MirroredTopic) -> MirroredTopic {
        let (node, mut mirrored) = (&self.replication.node, mirrored.clone());
        let mut halts = mirrored.partitions.values_mut().filter_map(|one| one.halt.as_mut()).peekable();
        if halts.peek().is_some() && Settings::of(self.image, topic, node.id(), &node.config.file).compacted {
            halts.for_each(|halt| halt.common_end = None);
        }
        mirrored
    }

    /// Returns `None` unless this broker serves the partition in the leader epoch of the image.
    fn log_of(
        &self,
        id: PartitionId,
        partition: &Partition,
        state: MirrorState,
    ) -> Option<PartitionProgress> {
        if partition.leader != self.replication.node.id() || partition.recovering {
            return None;
        }
        let mut described = PartitionProgress::default();
        (described.index, described.leader_epoch) = (id.index, partition.leader_epoch.0);
        // In this order, because another thread may activate the replica.
        if self.replication.partitions.is_dormant(id) {
            return self.is_reconciled.then_some(described);
        }
        let replica = self.replication.partitions.get(id)?;
        let (committed, progress) = (replica.mirror().replicated_end(), replica.progress());
        if !progress.leads || progress.is_out_of_service || progress.leader_epoch != partition.leader_epoch {
            return None;
        }
        (described.log_start, described.log_end) = (progress.log_start.0, progress.log_end.0);
        (described.high_watermark, described.open_transactions) = (committed.0, progress.open_transactions);
        if matches!(state, MirrorState::FailingOver | MirrorState::Promoted) {
            described.aborted_producers =
                replica.mirror().aborted_in_failover().iter().map(|producer| producer.0).collect();
        }
        Some(described)
    }

    fn add_source(
        &self,
        id: PartitionId,
        progress: &mut PartitionProgress,
        source_error: &mut Option<String>,
    ) {
        let Some(partition) = self.fetcher.and_then(|fetcher| fetcher.partitions.lock().get(&id).cloned())
        else {
            return;
        };
        let (now, mut status) = (self.replication.node.runtime.clock.now(), partition.status.lock());
        progress.source_age_ms = status.settle().responded_at.map(|at| now.since(at).as_millis() as u64);
        progress.source_end = status.source_end.map(|end| end.0);
        progress.is_verified =
            status.session.is_some() && partition.leadership.epoch == LeaderEpoch(progress.leader_epoch);
        match status.error.as_ref().filter(|_| status.failures >= FAILURES_UNTIL_REPORT) {
            Some(FetchError::Source(error)) => _ = source_error.get_or_insert_with(|| error.to_string()),
            Some(FetchError::Partition(error)) => progress.error = Some(error.clone()),
            None => {}
        }
    }
}

/// Returns the bytes and the decrease of the lag in a second.
fn rates(fetcher: &MirrorFetcher) -> Option<(u64, i64)> {
    let (at, before) = *fetcher.samples.lock().front()?;
    let (seconds, counts) =
        (fetcher.now().since(at).max(SAMPLE_INTERVAL).as_secs_f64(), *fetcher.counts.lock());
    let decrease = counts.lag_decrease.wrapping_sub(before.lag_decrease);
    Some((((counts.bytes - before.bytes) as f64 / seconds) as u64, (decrease as f64 / seconds) as i64))
}

pub(super) async fn sample_rates(fetcher: Arc<MirrorFetcher>) {
    loop {
        let sample = (fetcher.now(), *fetcher.counts.lock());
        {
            let mut samples = fetcher.samples.lock();
            if samples.len() == SAMPLES_MAX {
                samples.pop_front();
            }
            samples.push_back(sample);
        }
        fetcher.node.runtime.clock.sleep(SAMPLE_INTERVAL).await;
    }
}
