//! The status of mirrors for tests.

use quorate_metadata::{
    command::Id,
    mirror::{MirrorSpec, MirrorState, report::PartitionProgress},
};

use super::status::{MirrorStatus, PartitionStatus, TopicStatus};

/// A verified partition that has just had a response of the source.
pub(super) fn progress(index: i32, end: i64, source_end: i64) -> PartitionProgress {
    let mut progress = PartitionProgress::default();
    (progress.index, progress.high_watermark, progress.log_end) = (index, end, end);
    (progress.source_end, progress.source_age_ms, progress.is_verified) = (Some(source_end), Some(0), true);
    progress
}

/// A topic with one partition, which ends at 10 on both sides.
pub(super) fn topic(name: &str, state: MirrorState) -> TopicStatus {
    let partitions =
        vec![PartitionStatus { progress: Some(progress(0, 10, 10)), ..PartitionStatus::default() }];
    TopicStatus {
        name: name.to_owned(),
        id: Id::default(),
        source_id: None,
        state,
        fence: None,
        promoted_ms: 0,
        return_record: None,
        was_resynced: false,
        copied_configs: None,
        promoted_groups: [].into(),
        options: MirrorSpec::new("source").own_options().into(),
        has_own_options: true,
        partitions,
    }
}

pub(super) fn mirror(topics: Vec<TopicStatus>) -> MirrorStatus {
    MirrorStatus { spec: MirrorSpec::new("source"), topics, ..MirrorStatus::default() }
}
