//! Configs of a tiered topic, as the replicas on this node use them.

use crate::{
    ids::NodeId,
    log::CopyLag,
    metadata::{
        Image,
        configs::{
            Values,
            keys::{self, topic},
        },
        image::{Configs, Topic},
    },
};

/// The value of a local retention that stands for the total one.
const AS_TOTAL: i64 = -2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TierSettings {
    pub(crate) tiered_epoch: u32,
    /// `local.retention.ms`; `None` sets no limit.
    pub(crate) local_retention_ms: Option<i64>,
    /// `local.retention.bytes`; `None` sets no limit.
    pub(crate) local_retention_bytes: Option<u64>,
    pub(crate) copy_lag: CopyLag,
    /// `remote.log.copy.disable`.
    pub(crate) is_copy_disabled: bool,
    /// `quorate.tiered.segment.ms`.
    pub(crate) segment_ms: i64,
    /// `follower.fetch.last.tiered.offset.enable`.
    pub(crate) starts_at_tiered_end: bool,
}

impl TierSettings {
    /// Returns the settings of a topic on a node with the config file `file`; `None` unless it is tiered.
    pub(crate) fn of(image: &Image, topic: &Topic, node: NodeId, file: &Configs) -> Option<Self> {
        let tiered_epoch = image.tiered.epoch(topic.id)?;
        let (values, broker) =
            (Values::of_topic(image, topic, node, file).trimmed(), Values::of_broker(image, node, file));
        let local = |local, total| {
            Some(values.get(local)).filter(|local| *local != AS_TOTAL).unwrap_or(values.get(total))
        };
        let local_retention_ms =
            Some(local(topic::LOCAL_RETENTION_MS, topic::RETENTION_MS)).filter(|ms| *ms >= 0);
        let local_retention_bytes =
            u64::try_from(local(topic::LOCAL_RETENTION_BYTES, topic::RETENTION_BYTES)).ok();
        Some(Self {
            tiered_epoch,
            local_retention_ms,
            local_retention_bytes,
            copy_lag: CopyLag {
                ms: Some(values.get(topic::REMOTE_COPY_LAG_MS)).filter(|ms| *ms >= 0).or(local_retention_ms),
                bytes: u64::try_from(values.get(topic::REMOTE_COPY_LAG_BYTES)).ok().or(local_retention_bytes),
            },
            is_copy_disabled: values.get(topic::REMOTE_LOG_COPY_DISABLE),
            segment_ms: i64::try_from(broker.get(keys::QUORATE_TIERED_SEGMENT_MS).as_millis())
                .unwrap_or(i64::MAX),
            starts_at_tiered_end: broker.get(keys::FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE),
        })
    }
}
