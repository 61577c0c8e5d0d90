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
        tiered::{is_backed_up, is_configured, ownership::is_drill},
    },
};

/// The value of a local retention that stands for the total one.
const AS_TOTAL: i64 = -2;

/// The use that a topic makes of the bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BucketUse {
    /// `None` unless the topic is tiered.
    pub(crate) tiers: Option<TierSettings>,
    /// The highest tiered epoch that the image has had. A log with a higher one is tiered by entries that the image lacks.
    pub(crate) last_epoch: u32,
    /// `quorate.tiered.backup.enable`, on a node with a bucket.
    pub(crate) is_backed_up: bool,
}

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

impl BucketUse {
    /// Returns that of a topic on a node with the config file `file`.
    pub(crate) fn of(image: &Image, topic: &Topic, node: NodeId, file: &Configs) -> Self {
        Self {
            tiers: TierSettings::of(image, topic, node, file),
            last_epoch: image.tiered.last_epoch(topic.id),
            is_backed_up: is_configured(file) && is_backed_up(image, topic),
        }
    }

    /// Returns whether the bucket may have records of an empty replica.
    pub(crate) fn is_any(&self) -> bool {
        self.tiers.is_some() || self.is_backed_up
    }
}

impl TierSettings {
    /// The settings of a log whose tiered epoch the image lacks: it keeps its log start offset, and changes neither tier.
    pub(crate) fn frozen(tiered_epoch: u32) -> Self {
        Self {
            tiered_epoch,
            local_retention_ms: None,
            local_retention_bytes: None,
            copy_lag: CopyLag::NONE,
            is_copy_disabled: true,
            segment_ms: i64::MAX,
            starts_at_tiered_end: false,
        }
    }

    /// Returns `None` unless the topic is tiered.
    fn of(image: &Image, topic: &Topic, node: NodeId, file: &Configs) -> Option<Self> {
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
            is_copy_disabled: values.get(topic::REMOTE_LOG_COPY_DISABLE) || is_drill(image),
            segment_ms: i64::try_from(broker.get(keys::QUORATE_TIERED_SEGMENT_MS).as_millis())
                .unwrap_or(i64::MAX),
            starts_at_tiered_end: broker.get(keys::FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE),
        })
    }
}
