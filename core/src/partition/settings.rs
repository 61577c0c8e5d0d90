//! Configs of a topic, as the replicas on this node use them.

use std::time::Duration;

use quorate_protocol::{
    compression::{Codec, Compression},
    validate::{BatchRules, TimestampType},
};

use crate::{
    ids::NodeId,
    log::{CompactionConfig, LogConfig},
    metadata::{
        Image,
        configs::{
            Values, items,
            keys::{self, topic},
        },
        image::{Configs, DurabilityLevel, Topic},
        internal_topics::SHARE_GROUP_STATE,
        mirror::CopiedConfigs,
        settings,
    },
};

use super::leader::LeaderLimits;

/// Settings of a topic, shared by its replicas and replaced as a whole.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Settings {
    /// Selects the ack end offset.
    pub durability: DurabilityLevel,
    pub log: LogConfig,
    pub leader: LeaderLimits,
    /// `message.timestamp.type`, with the permitted range.
    pub timestamps: TimestampType,
    /// The topic's own codec; `None` keeps the producer's.
    pub compression: Option<Compression>,
    /// `cleanup.policy` contains `compact`: every record needs a key.
    pub compacted: bool,
    /// `max.message.bytes`.
    pub batch_bytes_max: usize,
    /// `unclean.leader.election.enable`.
    pub unclean_election: bool,
    /// `producer.id.expiration.ms`.
    pub producer_expiration: Duration,
    /// False until the configs are [on this node's disk](super::durable_metadata), and until the operator has confirmed them
    /// after a loss of metadata. Retention and compaction wait for that.
    pub is_durable: bool,
}

impl Default for Settings {
    /// Kafka's defaults, except for the durability.
    fn default() -> Self {
        Self::read(Values::DEFAULTS, Values::DEFAULTS)
    }
}

impl Default for LogConfig {
    fn default() -> Self {
        log(Values::DEFAULTS)
    }
}

impl Default for CompactionConfig {
    fn default() -> Self {
        compaction(Values::DEFAULTS)
    }
}

impl Settings {
    /// Returns the settings of a topic on a node with the config file `file`. Values are validated when they are set;
    /// an invalid one is replaced by Kafka's default.
    #[must_use]
    pub fn of(image: &Image, topic: &Topic, node: NodeId, file: &Configs) -> Self {
        let values = Values::of_topic(image, topic, node, file).trimmed();
        let mut local = Self::read(values, Values::of_broker(image, node, file));
        // Only its coordinator can decide which records are needed.
        if *topic.name == *SHARE_GROUP_STATE {
            let (retention_ms, retention_bytes, compaction) = (None, None, None);
            local.log = LogConfig { retention_ms, retention_bytes, compaction, deletes: true, ..local.log };
            local.compacted = false;
        }
        // The bucket keeps the batches as they are, whichever `cleanup.policy` the topic inherits later.
        if image.tiered.epoch(topic.id).is_some() {
            (local.log.compaction, local.compacted) = (None, false);
        }
        // A copy lacks no record of its source. The topic's own compaction begins with the promotion, as its retention does.
        let copy = image.mirrors.topics.get(&topic.id).filter(|mirrored| mirrored.state().is_copy());
        if let Some(copied) = copy.and_then(|copy| copy.copied_configs.as_ref()) {
            local.log.compaction = local.log.compaction.and_then(|own| limited(own, copied));
        }
        // All nodes must agree on these, so they come from the image alone.
        Self {
            durability: settings::durability(image, topic),
            leader: LeaderLimits { min_isr: settings::min_isr(image, topic), ..local.leader },
            unclean_election: settings::unclean_election(image, topic),
            is_durable: !settings::is_cleanup_paused(image),
            ..local
        }
    }

    fn read(values: Values<'_>, broker: Values<'_>) -> Self {
        let log = log(values);
        Self {
            durability: DurabilityLevel::Synced,
            log,
            leader: LeaderLimits {
                min_isr: topic::MIN_INSYNC_REPLICAS.default_value(),
                lag_max: broker.get(keys::REPLICA_LAG_TIME_MAX_MS),
            },
            timestamps: timestamps(values),
            compression: compression(values),
            compacted: log.compaction.is_some(),
            batch_bytes_max: values.get(topic::MAX_MESSAGE_BYTES),
            unclean_election: topic::UNCLEAN_LEADER_ELECTION_ENABLE.default_value(),
            producer_expiration: broker.get(keys::PRODUCER_ID_EXPIRATION_MS),
            is_durable: true,
        }
    }

    /// Returns the rules that produced batches are validated with.
    #[must_use]
    pub fn rules(&self, now_ms: i64) -> BatchRules {
        BatchRules {
            now_ms,
            timestamps: self.timestamps,
            compression: self.compression,
            requires_key: self.compacted,
            batch_bytes_max: self.batch_bytes_max,
        }
    }

    /// Returns whether the ack end offset is the synced end.
    #[must_use]
    pub fn is_synced(&self) -> bool {
        self.durability == DurabilityLevel::Synced
    }
}

fn log(values: Values<'_>) -> LogConfig {
    let policy = values.get(topic::CLEANUP_POLICY);
    let policies = items(&policy);
    let compaction = policies.contains(&"compact").then(|| compaction(values));
    // Records are cleaned once their segment is sealed.
    let segment_ms_max = compaction.map_or(i64::MAX, |compaction| compaction.lag_ms_max);
    LogConfig {
        segment_bytes: values.get(topic::SEGMENT_BYTES),
        segment_ms: values.get(topic::SEGMENT_MS).min(segment_ms_max),
        segment_jitter_ms: values.get(topic::SEGMENT_JITTER_MS),
        index_interval_bytes: values.get(topic::INDEX_INTERVAL_BYTES),
        index_bytes_max: values.get(topic::SEGMENT_INDEX_BYTES),
        retention_ms: Some(values.get(topic::RETENTION_MS)).filter(|ms| *ms >= 0),
        retention_bytes: u64::try_from(values.get(topic::RETENTION_BYTES)).ok(),
        deletes: policies.contains(&"delete"),
        compaction,
    }
}

fn compaction(values: Values<'_>) -> CompactionConfig {
    CompactionConfig {
        dirty_ratio_min: values.get(topic::MIN_CLEANABLE_DIRTY_RATIO),
        lag_ms_min: values.get(topic::MIN_COMPACTION_LAG_MS),
        lag_ms_max: values.get(topic::MAX_COMPACTION_LAG_MS),
        delete_retention_ms: values.get(topic::DELETE_RETENTION_MS),
    }
}

/// Returns the compaction that removes no more than the source's.
fn limited(own: CompactionConfig, copied: &CopiedConfigs) -> Option<CompactionConfig> {
    let of_source = |key| copied.value(key).and_then(|value| value.parse().ok()).unwrap_or(0);
    items(copied.value(topic::CLEANUP_POLICY.name)?).contains(&"compact").then(|| CompactionConfig {
        lag_ms_min: own.lag_ms_min.max(of_source(topic::MIN_COMPACTION_LAG_MS.name)),
        delete_retention_ms: own.delete_retention_ms.max(of_source(topic::DELETE_RETENTION_MS.name)),
        ..own
    })
}

fn timestamps(values: Values<'_>) -> TimestampType {
    if values.text(topic::MESSAGE_TIMESTAMP_TYPE).as_deref() == Some("LogAppendTime") {
        return TimestampType::LogAppendTime;
    }
    TimestampType::CreateTime {
        before_ms_max: values.get(topic::MESSAGE_TIMESTAMP_BEFORE_MAX_MS),
        after_ms_max: values.get(topic::MESSAGE_TIMESTAMP_AFTER_MAX_MS),
    }
}

fn compression(values: Values<'_>) -> Option<Compression> {
    let codec = Codec::from_name(&values.text(topic::COMPRESSION_TYPE)?)?;
    let level = match codec {
        Codec::Gzip => values.try_get(topic::COMPRESSION_GZIP_LEVEL),
        Codec::Zstd => values.try_get(topic::COMPRESSION_ZSTD_LEVEL),
        _ => None,
    };
    Some(Compression { codec, level })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(configs: &[(&str, &str)]) -> Topic {
        let configs = configs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Topic {
            id: crate::ids::TopicId::default(),
            name: "orders".into(),
            partitions: crate::metadata::image::Partitions::default(),
            configs: std::sync::Arc::new(configs.collect()),
            synced_since: None,
        }
    }

    #[test]
    fn a_copy_is_compacted_no_more_than_its_source() {
        use crate::metadata::mirror::{MirrorState, MirroredTopic};
        let own = topic(&[("cleanup.policy", "compact"), ("delete.retention.ms", "1")]);
        for (state, policy, retention_ms) in [
            (MirrorState::Mirroring, "delete", None),
            (MirrorState::Mirroring, "compact", Some(86_400_000)),
            (MirrorState::Promoted, "delete", Some(1)),
        ] {
            let (mut image, mut mirrored) = (Image::default(), MirroredTopic::default());
            mirrored.set_state(state);
            mirrored
                .copied_configs
                .get_or_insert_default()
                .overrides
                .insert("cleanup.policy".into(), policy.into());
            std::sync::Arc::make_mut(&mut image.mirrors).topics.insert(own.id, mirrored.into());
            let compaction = Settings::of(&image, &own, NodeId(1), &Configs::new()).log.compaction;
            assert_eq!(compaction.map(|compaction| compaction.delete_retention_ms), retention_ms);
        }
    }

    fn of(configs: &[(&str, &str)]) -> Settings {
        Settings::of(&Image::default(), &topic(configs), NodeId(1), &Configs::new())
    }

    #[test]
    fn defaults_apply_without_configs() {
        const DAY_MS: i64 = 86_400_000;
        let log = LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * DAY_MS,
            segment_jitter_ms: 0,
            index_interval_bytes: 4096,
            index_bytes_max: 10 << 20,
            retention_ms: Some(7 * DAY_MS),
            retention_bytes: None,
            deletes: true,
            compaction: None,
        };
        let expected = Settings {
            durability: DurabilityLevel::Synced,
            log,
            leader: LeaderLimits { min_isr: 1, lag_max: Duration::from_secs(30) },
            timestamps: TimestampType::CreateTime { before_ms_max: i64::MAX, after_ms_max: 3_600_000 },
            compression: None,
            compacted: false,
            batch_bytes_max: 1_048_588,
            unclean_election: false,
            producer_expiration: Duration::from_hours(24),
            is_durable: true,
        };
        assert_eq!([of(&[]), Settings::default()], [expected; 2]);
        let expected = CompactionConfig {
            dirty_ratio_min: 0.5,
            lag_ms_min: 0,
            lag_ms_max: i64::MAX,
            delete_retention_ms: DAY_MS,
        };
        assert_eq!(CompactionConfig::default(), expected);
    }

    #[test]
    fn topic_configs_override_defaults() {
        let settings = of(&[
            ("cleanup.policy", "compact"),
            ("compression.type", "gzip"),
            ("compression.gzip.level", "9"),
            ("retention.ms", "-1"),
            ("segment.jitter.ms", "60000"),
            ("retention.bytes", "1000000"),
            ("message.timestamp.type", "LogAppendTime"),
            ("min.insync.replicas", "2"),
            ("max.message.bytes", "500"),
            ("flush.messages", "9223372036854775807"),
        ]);
        assert!(settings.compacted && !settings.log.deletes);
        assert_eq!(settings.compression, Some(Compression { codec: Codec::Gzip, level: Some(9) }));
        assert_eq!(settings.log.retention_ms, None);
        assert_eq!(settings.log.segment_jitter_ms, 60_000);
        assert_eq!(settings.log.retention_bytes, Some(1_000_000));
        assert_eq!(settings.timestamps, TimestampType::LogAppendTime);
        assert_eq!(settings.leader.min_isr, 2);
        assert_eq!(settings.batch_bytes_max, 500);
        assert!(!settings.is_synced());
    }

    #[test]
    fn max_compaction_lag_limits_the_age_of_segments() {
        let settings = of(&[("cleanup.policy", "delete,compact"), ("max.compaction.lag.ms", "60000")]);
        assert_eq!((settings.log.segment_ms, settings.log.deletes), (60_000, true));
        let compaction = CompactionConfig { lag_ms_max: 60_000, ..CompactionConfig::default() };
        assert_eq!(settings.log.compaction, Some(compaction));
        assert_eq!(of(&[("max.compaction.lag.ms", "60000")]).log, LogConfig::default());
    }

    #[test]
    fn the_config_file_of_the_broker_has_the_defaults_of_topics() {
        let file = Configs::from([
            ("log.retention.minutes".to_owned(), "5".to_owned()),
            ("replica.lag.time.max.ms".to_owned(), "1000".to_owned()),
        ]);
        let settings = Settings::of(&Image::default(), &topic(&[]), NodeId(1), &file);
        assert_eq!(settings.log.retention_ms, Some(300_000));
        assert_eq!(settings.leader.lag_max, Duration::from_secs(1));
    }
}
