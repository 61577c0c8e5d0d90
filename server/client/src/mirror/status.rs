//! The state of mirrors, combined from the reports of all brokers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use quorate_consensus::ids::TopicId;
use quorate_metadata::{
    command::Id,
    mirror::{
        CopiedConfigs, Fence, Halt, HaltReason, Leftover, MirrorSpec, MirrorState, MirroredPartition, Notice,
        PromotedGroup, ReturnRecord, TopicOptions,
        report::{GroupsReport, MirrorReport, PartitionProgress, TopicReport},
    },
};

use super::requests::{self, Reports};
use crate::cluster::{AttemptError, ClusterClient};

#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Overview {
    /// In order of their names.
    pub mirrors: Vec<MirrorStatus>,
    /// The sources that a broker has a file of, except those of `mirrors`.
    pub unused_sources: Vec<String>,
}

#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct MirrorStatus {
    pub spec: MirrorSpec,
    pub source_cluster: String,
    /// Empty if no broker can read the file of the source.
    pub bootstrap_servers: Vec<String>,
    pub notices: Vec<Notice>,
    /// In order of their names.
    pub topics: Vec<TopicStatus>,
    /// The brokers that cannot fetch from the source, with the reason.
    pub errors: Vec<(i32, String)>,
    /// The brokers that have sent no report, with the reason.
    pub absent_brokers: Vec<(i32, String)>,
    /// The bytes a second that all brokers copy.
    pub byte_rate: u64,
    /// The offsets a second by which the lag decreases.
    pub catch_up_rate: i64,
    /// Of all brokers: the age is the highest, and absent if a broker has completed no import.
    pub groups: GroupsReport,
    /// A coordinator has moved between the last imports of two brokers, so that neither has imported its groups.
    pub misses_groups: bool,
    /// The changes in the source that remain of topics which have left the mirror, by their names.
    pub leftovers: BTreeMap<String, Leftover>,
}

#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TopicStatus {
    pub name: String,
    pub id: Id,
    pub source_id: Option<Id>,
    pub state: MirrorState,
    /// Recorded when a promotion begins, also if the source has no authorizer.
    pub fence: Option<Fence>,
    /// The controller's time of the last promotion; 0 without one.
    pub promoted_ms: i64,
    pub return_record: Option<ReturnRecord>,
    /// It was a topic of this cluster until a resync.
    pub was_resynced: bool,
    /// Absent for a topic that an earlier release has promoted, or that was created here.
    pub copied_configs: Option<CopiedConfigs>,
    pub(super) promoted_groups: BTreeMap<String, PromotedGroup>,
    pub options: Arc<TopicOptions>,
    /// False until `quorate.mirror.version` is finalized: `options` then follow those of the mirror.
    pub has_own_options: bool,
    /// All partitions, by index.
    pub partitions: Vec<PartitionStatus>,
}

#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct PartitionStatus {
    pub index: i32,
    /// The halt, the promotion and the skipped range.
    pub mirrored: MirroredPartition,
    /// The broker that has reported `progress`.
    pub leader: Option<i32>,
    /// Absent unless a leader has reported it in the present state of the topic.
    pub progress: Option<PartitionProgress>,
}

/// Describes the named mirror, or all. An unknown name yields none.
///
/// # Errors
/// [`AttemptError`], if no broker responds.
pub async fn describe(
    cluster: &mut ClusterClient,
    name: Option<&str>,
) -> Result<Vec<MirrorStatus>, AttemptError> {
    Ok(overview(cluster, name).await?.mirrors)
}

/// As [`describe`], with the other sources.
///
/// # Errors
/// [`AttemptError`], if no broker responds.
pub async fn overview(cluster: &mut ClusterClient, name: Option<&str>) -> Result<Overview, AttemptError> {
    Ok(Overview::merge(Box::pin(requests::describe(cluster, name.unwrap_or_default(), false, 0)).await?))
}

/// Returns each partition of `topics` with its topic.
pub(crate) fn partitions(topics: &[TopicStatus]) -> impl Iterator<Item = (&TopicStatus, &PartitionStatus)> {
    topics.iter().flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
}

impl Overview {
    /// The newest image determines the mirrors, their topics and their states.
    pub(super) fn merge(Reports { mut reports, absent }: Reports) -> Self {
        reports.sort_by_key(|report| (std::cmp::Reverse(report.index), report.node));
        let newest = reports.first().map(|report| report.mirrors.as_slice()).unwrap_or_default();
        let mut mirrors = Vec::from_iter(newest.iter().map(|mirror| MirrorStatus::new(mirror, &absent)));
        for status in &mut mirrors {
            let own = reports
                .iter()
                .flat_map(|report| &report.mirrors)
                .filter(|own| own.spec.name == status.spec.name);
            status.misses_groups = GroupsReport::miss_groups(&Vec::from_iter(own.map(|own| &own.groups)));
        }
        let mut sources = BTreeSet::new();
        for report in reports {
            sources.extend(report.sources);
            for mirror in report.mirrors {
                if let Some(status) = mirrors.iter_mut().find(|status| status.spec.name == mirror.spec.name) {
                    status.add(report.node, mirror);
                }
            }
        }
        sources.retain(|name| mirrors.iter().all(|status| status.spec.name != *name));
        Self { mirrors, unused_sources: sources.into_iter().collect() }
    }
}

impl MirrorStatus {
    /// Returns the offsets that the copies lack, as far as their leaders have seen the source's ends.
    pub fn lag(&self) -> i64 {
        self.topics.iter().map(TopicStatus::lag).fold(0, i64::saturating_add)
    }

    /// Returns false if [`MirrorStatus::lag`] omits a partition.
    pub fn is_lag_known(&self) -> bool {
        self.topics.iter().all(TopicStatus::is_lag_known)
    }

    /// Returns `None` while the lag does not decrease.
    pub fn time_remaining(&self) -> Option<Duration> {
        match (self.lag().unsigned_abs(), u64::try_from(self.catch_up_rate)) {
            (0, _) => self.is_lag_known().then_some(Duration::ZERO),
            (lag, Ok(rate @ 1..)) => Some(Duration::from_secs(lag.div_ceil(rate))),
            _ => None,
        }
    }

    /// Returns the topics that are not promoted.
    pub fn copies(&self) -> impl Iterator<Item = &TopicStatus> {
        self.topics.iter().filter(|topic| topic.state.is_copy())
    }

    pub fn topic(&self, name: &str) -> Option<&TopicStatus> {
        self.topics.get(self.topics.binary_search_by(|topic| topic.name.as_str().cmp(name)).ok()?)
    }

    fn new(report: &MirrorReport, absent: &[(i32, String)]) -> Self {
        let (recorded, own) = (
            Vec::from_iter(report.topic_options.iter().cloned().map(Arc::new)),
            Arc::new(report.spec.own_options()),
        );
        let options = |topic: &TopicReport| {
            topic.mirrored.options.and_then(|index| recorded.get(index as usize)).unwrap_or(&own).clone()
        };
        let mut topics =
            Vec::from_iter(report.topics.iter().map(|topic| TopicStatus::new(topic, options(topic))));
        topics.sort_by(|one, other| one.name.cmp(&other.name));
        let mut groups = GroupsReport::default();
        groups.age_ms = Some(0);
        Self {
            spec: report.spec.clone(),
            source_cluster: report.source_cluster.clone(),
            notices: report.notices.clone(),
            absent_brokers: absent.to_vec(),
            leftovers: report.leftovers.clone(),
            topics,
            groups,
            ..Self::default()
        }
    }

    fn add(&mut self, node: i32, report: MirrorReport) {
        if self.bootstrap_servers.is_empty() {
            self.bootstrap_servers = report.bootstrap_servers;
        }
        self.errors.extend(report.error.map(|error| (node, error)));
        self.byte_rate = self.byte_rate.saturating_add(report.byte_rate);
        self.catch_up_rate = self.catch_up_rate.saturating_add(report.catch_up_rate);
        let groups = &mut self.groups;
        groups.count = groups.count.saturating_add(report.groups.count);
        groups.age_ms = groups.age_ms.zip(report.groups.age_ms).map(|(one, other)| one.max(other));
        let concerns_all = report.groups.error.is_some() && report.groups.failed_topics.is_empty();
        groups
            .failed_topics
            .extend(report.groups.failed_topics.into_iter().chain(concerns_all.then(|| "*".to_owned())));
        groups.error = groups.error.take().or(report.groups.error);
        groups.moved.extend(report.groups.moved);
        groups.moved.sort();
        groups.moved.dedup();
        let mut reported =
            BTreeMap::from_iter(report.topics.into_iter().map(|topic| (topic.name.clone(), topic)));
        for topic in &mut self.topics {
            if let Some(report) = reported.remove(&topic.name) {
                topic.add(node, report);
            }
        }
    }
}

impl TopicStatus {
    /// See [`MirrorStatus::lag`]. It is 0 after the promotion.
    pub fn lag(&self) -> i64 {
        let copied = self.partitions.iter().filter(|_| self.state.is_copy());
        copied.filter_map(PartitionStatus::lag).fold(0, i64::saturating_add)
    }

    pub fn is_lag_known(&self) -> bool {
        !self.state.is_copy() || self.partitions.iter().all(|partition| partition.lag().is_some())
    }

    /// Returns false if the source's topic with this id is another one than that which was copied.
    pub fn follows(&self, source_id: TopicId) -> bool {
        source_id.0.is_nil() || self.source_id.is_none_or(|id| id == Id::from(source_id.0))
    }

    /// Returns whether a promotion has created ACLs in the source that it has not deleted.
    pub fn has_fence_acls(&self) -> bool {
        self.fence.is_some_and(|fence| fence.denies_write || fence.allows_all)
    }

    /// Returns whether a promotion has begun, and has neither completed nor been aborted.
    pub fn is_being_promoted(&self) -> bool {
        self.state == MirrorState::Stopped || (self.state == MirrorState::Mirroring && self.fence.is_some())
    }

    /// Returns whether `quorate mirror return` has left temporary configs in the source, or is in its cut-over.
    pub fn is_being_returned(&self) -> bool {
        let record = self.return_record.as_ref();
        record.is_some_and(|record| !record.saved_configs.is_empty())
            || (self.state == MirrorState::Returned && !record.is_some_and(|record| record.is_complete))
    }

    /// Returns whether it has returned to the source, and no resync has completed since.
    pub(super) fn awaits_resync(&self) -> bool {
        self.state == MirrorState::Returned
            || self.return_record.as_ref().is_some_and(|record| record.is_complete)
    }

    /// Returns false for a topic that was created in this cluster.
    pub(super) fn was_promoted(&self) -> bool {
        self.partitions.iter().any(|partition| partition.mirrored.promotion.is_some())
    }

    /// Returns the progress of those partitions whose leader has reported it.
    pub(crate) fn progress(&self) -> impl Iterator<Item = &PartitionProgress> {
        self.partitions.iter().filter_map(|partition| partition.progress.as_ref())
    }

    /// Returns the halted partitions with their indexes.
    pub fn halts(&self) -> impl Iterator<Item = (i32, &Halt)> {
        self.partitions
            .iter()
            .filter_map(|partition| Some((partition.index, partition.mirrored.halt.as_ref()?)))
    }

    fn new(report: &TopicReport, options: Arc<TopicOptions>) -> Self {
        let partition = |index| PartitionStatus {
            index,
            mirrored: report.mirrored.partitions.get(&index).cloned().unwrap_or_default(),
            ..PartitionStatus::default()
        };
        Self {
            name: report.name.clone(),
            id: report.id,
            source_id: report.mirrored.source_id,
            state: report.mirrored.state(),
            fence: report.mirrored.fence,
            promoted_ms: report.mirrored.promoted_ms,
            return_record: report.mirrored.return_record.clone(),
            was_resynced: report.mirrored.had_records,
            options,
            has_own_options: report.mirrored.options.is_some(),
            copied_configs: report.mirrored.copied_configs.clone(),
            promoted_groups: report.mirrored.promoted_groups.clone(),
            partitions: (0..report.partition_count).map(partition).collect(),
        }
    }

    fn add(&mut self, node: i32, report: TopicReport) {
        if report.id != self.id || report.mirrored.state() != self.state {
            return;
        }
        for progress in report.partitions {
            let found = usize::try_from(progress.index).ok().and_then(|index| self.partitions.get_mut(index));
            if let Some(partition) = found
                && partition.progress.as_ref().is_none_or(|other| other.leader_epoch < progress.leader_epoch)
            {
                (partition.leader, partition.progress) = (Some(node), Some(progress));
            }
        }
    }
}

impl PartitionStatus {
    /// Returns whether it has a halt under which it is still copied, and which `verify` ends.
    pub(super) fn awaits_verification(&self) -> bool {
        self.mirrored.halt.as_ref().is_some_and(|halt| halt.reason() == HaltReason::MissedTombstones)
            && self.progress.as_ref().is_none_or(|progress| progress.error.is_none())
    }

    /// Returns the distance of the high watermark from the source's, as the leader has last seen it.
    pub fn lag(&self) -> Option<i64> {
        let progress = self.progress.as_ref()?;
        Some(progress.source_end?.saturating_sub(progress.high_watermark).max(0))
    }
}

#[cfg(test)]
mod tests {
    use quorate_metadata::mirror::report::MirrorsReport;

    use super::*;
    use crate::mirror::testing::progress;

    fn report(node: i32, index: u64, state: MirrorState, led: PartitionProgress) -> MirrorsReport {
        let (mut topic, mut mirror, mut report) =
            (TopicReport::default(), MirrorReport::default(), MirrorsReport::default());
        (topic.partition_count, topic.partitions, topic.mirrored.state) = (3, vec![led], state.into());
        (mirror.spec, mirror.topics, mirror.catch_up_rate) = (MirrorSpec::new("a"), vec![topic], 5);
        (report.node, report.index, report.mirrors) = (node, index, vec![mirror]);
        report.sources = vec!["a".into(), "b".into()];
        report
    }

    #[test]
    fn progress_of_an_earlier_state_or_leader_epoch_is_ignored() {
        let mut later = progress(0, 10, 50);
        later.leader_epoch = 1;
        let reports = vec![
            report(1, 7, MirrorState::Mirroring, progress(1, 0, 9)),
            report(2, 9, MirrorState::Stopped, progress(0, 0, 50)),
            report(3, 8, MirrorState::Stopped, later),
        ];
        let overview = Overview::merge(Reports { reports, absent: Vec::new() });
        let status = &overview.mirrors[0];
        let leaders = Vec::from_iter(status.topics[0].partitions.iter().map(|partition| partition.leader));
        assert_eq!((status.topics[0].state, leaders), (MirrorState::Stopped, vec![Some(3), None, None]));
        assert_eq!((status.lag(), status.is_lag_known()), (40, false));
        assert_eq!(status.time_remaining(), Some(Duration::from_secs(3)));
        assert_eq!(overview.unused_sources, ["b"]);
    }
}
