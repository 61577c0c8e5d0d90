//! Configs of a topic, as the replicas on this node use them.

use std::time::Duration;

use crate::{
    ids::NodeId,
    log::{CompactionConfig, LogConfig},
    metadata::{
        Image,
        configs::{broker_key, broker_setting, topic_key, topic_setting},
        image::{Configs, DurabilityLevel, Topic},
        settings,
    },
    protocol::{
        compression::{Codec, Compression},
        validate::{BatchRules, TimestampType},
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
    /// False until the configs are [on this node's disk](super::durable_metadata). Retention and compaction wait for that.
    pub is_durable: bool,
}

impl Default for Settings {
    /// Kafka's defaults, except for the durability.
    fn default() -> Self {
        Self {
            durability: DurabilityLevel::Synced,
            log: LogConfig::default(),
            leader: LeaderLimits { min_isr: 1, lag_max: Duration::from_secs(30) },
            timestamps: TimestampType::CreateTime { before_ms_max: i64::MAX, after_ms_max: 3_600_000 },
            compression: None,
            compacted: false,
            batch_bytes_max: 1_048_588,
            unclean_election: false,
            producer_expiration: Duration::from_hours(24),
            is_durable: true,
        }
    }
}

impl Settings {
    /// Returns the settings of a topic on a node with the config file `file`. Values are validated when they are set;
    /// an invalid one is replaced by Kafka's default.
    #[must_use]
    pub fn of(image: &Image, topic: &Topic, node: NodeId, file: &Configs) -> Self {
        let texts = Texts { image, topic, node, file };
        let default = Self::default();
        let policy = texts.topic("cleanup.policy").unwrap_or_default();
        let has_policy = |name: &str| policy.split(',').any(|part| part.trim() == name);
        Self {
            durability: settings::durability(image, topic),
            log: texts.log(default.log, has_policy("delete"), has_policy("compact")),
            leader: LeaderLimits {
                min_isr: settings::min_isr(image, topic),
                lag_max: texts
                    .broker("replica.lag.time.max.ms")
                    .and_then(|text| text.parse().ok())
                    .map_or(default.leader.lag_max, Duration::from_millis),
            },
            timestamps: texts.timestamps(),
            compression: texts.compression(),
            compacted: has_policy("compact"),
            batch_bytes_max: texts.number("max.message.bytes").unwrap_or(default.batch_bytes_max),
            unclean_election: settings::unclean_election(image, topic),
            producer_expiration: texts
                .broker("producer.id.expiration.ms")
                .and_then(|text| text.parse().ok())
                .map_or(default.producer_expiration, Duration::from_millis),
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

struct Texts<'a> {
    image: &'a Image,
    topic: &'a Topic,
    node: NodeId,
    file: &'a Configs,
}

impl Texts<'_> {
    fn topic(&self, name: &str) -> Option<String> {
        topic_setting(self.image, self.topic, self.node, self.file, topic_key(name).ok()?).value
    }

    fn broker(&self, name: &str) -> Option<String> {
        broker_setting(self.image, self.node, self.file, broker_key(name).ok()?).value
    }

    fn number<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.topic(name)?.trim().parse().ok()
    }

    /// Returns a number; `None` if it is negative.
    fn limit(&self, name: &str, default: Option<i64>) -> Option<i64> {
        self.number(name).map_or(default, |value: i64| Some(value)).filter(|value| *value >= 0)
    }

    fn log(&self, default: LogConfig, deletes: bool, compacts: bool) -> LogConfig {
        let compaction = compacts.then(|| self.compaction());
        // Records are cleaned once their segment is sealed.
        let segment_ms_max = compaction.map_or(i64::MAX, |compaction| compaction.lag_ms_max);
        LogConfig {
            segment_bytes: self.number("segment.bytes").unwrap_or(default.segment_bytes),
            segment_ms: self.number("segment.ms").unwrap_or(default.segment_ms).min(segment_ms_max),
            segment_jitter_ms: self.number("segment.jitter.ms").unwrap_or(default.segment_jitter_ms),
            index_interval_bytes: self.number("index.interval.bytes").unwrap_or(default.index_interval_bytes),
            index_bytes_max: self.number("segment.index.bytes").unwrap_or(default.index_bytes_max),
            retention_ms: self.limit("retention.ms", default.retention_ms),
            retention_bytes: self.limit("retention.bytes", None).and_then(|bytes| u64::try_from(bytes).ok()),
            deletes,
            compaction,
        }
    }

    fn compaction(&self) -> CompactionConfig {
        let default = CompactionConfig::default();
        CompactionConfig {
            dirty_ratio_min: self.number("min.cleanable.dirty.ratio").unwrap_or(default.dirty_ratio_min),
            lag_ms_min: self.number("min.compaction.lag.ms").unwrap_or(default.lag_ms_min),
            lag_ms_max: self.number("max.compaction.lag.ms").unwrap_or(default.lag_ms_max),
            delete_retention_ms: self.number("delete.retention.ms").unwrap_or(default.delete_retention_ms),
        }
    }

    fn timestamps(&self) -> TimestampType {
        if self.topic("message.timestamp.type").as_deref() == Some("LogAppendTime") {
            return TimestampType::LogAppendTime;
        }
        TimestampType::CreateTime {
            before_ms_max: self.number("message.timestamp.before.max.ms").unwrap_or(i64::MAX),
            after_ms_max: self.number("message.timestamp.after.max.ms").unwrap_or(3_600_000),
        }
    }

    fn compression(&self) -> Option<Compression> {
        let codec = Codec::from_name(&self.topic("compression.type")?)?;
        let level = match codec {
            Codec::Gzip => self.number("compression.gzip.level"),
            Codec::Zstd => self.number("compression.zstd.level"),
            _ => None,
        };
        Some(Compression { codec, level })
    }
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

    fn of(configs: &[(&str, &str)]) -> Settings {
        Settings::of(&Image::default(), &topic(configs), NodeId(1), &Configs::new())
    }

    #[test]
    fn defaults_apply_without_configs() {
        assert_eq!(of(&[]), Settings::default());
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
