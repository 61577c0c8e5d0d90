//! Settings of group coordinators.

use std::time::Duration;

use quorate_metadata::configs::{Configs, Values, items, keys};

use super::assignor::Assignor;

/// Settings of group coordinators, with Kafka's defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// `group.min.session.timeout.ms`.
    pub session_timeout_min: Duration,
    /// `group.max.session.timeout.ms`.
    pub session_timeout_max: Duration,
    /// `group.max.size`: the maximum number of members.
    pub members_max: usize,
    /// The maximum size of the metadata of a classic group's members together. The group's record must fit into a segment:
    /// `offsets.topic.segment.bytes`, but at least its default.
    pub metadata_bytes_max: usize,
    /// `group.initial.rebalance.delay.ms`: the time that an empty group waits for further members.
    pub initial_rebalance_delay: Duration,
    /// `offset.metadata.max.bytes`, for the metadata of one offset.
    pub offset_metadata_bytes_max: usize,
    /// `offsets.retention.minutes`, in ms.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`.
    pub offsets_retention_check_interval: Duration,
    pub consumer: ConsumerGroupConfig,
}

/// Settings of groups of the consumer protocol, `group.consumer.…`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupConfig {
    /// `session.timeout.ms`.
    pub session_timeout: GroupTime,
    /// `heartbeat.interval.ms`, for groups that do not change.
    pub heartbeat_interval: GroupTime,
    /// `assignment.interval.ms`: the minimum time between two target assignments.
    pub assignment_interval: GroupTime,
    /// `max.size`: the maximum number of members.
    pub members_max: usize,
    /// `assignors`: the first one is used by groups whose members prefer none.
    pub assignors: Vec<Assignor>,
    /// `migration.policy`.
    pub migration_policy: MigrationPolicy,
}

/// A time that groups can configure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupTime {
    /// The group config.
    pub key: &'static str,
    /// The value of groups without this config.
    pub default: Duration,
    /// The limits of this config.
    pub min: Duration,
    pub max: Duration,
}

impl GroupTime {
    /// Returns the value that the configs of a group set. The limits of the brokers may have changed since it was set.
    pub(super) fn set_by(&self, configs: Option<&Configs>) -> Option<Duration> {
        let value = Duration::from_millis(configs?.get(self.key)?.parse().ok()?);
        Some(value.min(self.max).max(self.min))
    }

    /// Returns the value for a group with these configs.
    pub(super) fn of(&self, configs: Option<&Configs>) -> Duration {
        self.set_by(configs).unwrap_or(self.default)
    }
}

/// The groups with members that may change their protocol. Empty groups always may.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MigrationPolicy {
    #[default]
    Bidirectional,
    /// From the classic to the consumer protocol.
    Upgrade,
    /// From the consumer to the classic protocol.
    Downgrade,
    Disabled,
}

impl MigrationPolicy {
    /// Returns `None` for an unknown name.
    #[must_use]
    pub fn find(name: &str) -> Option<Self> {
        match name {
            "bidirectional" => Some(Self::Bidirectional),
            "upgrade" => Some(Self::Upgrade),
            "downgrade" => Some(Self::Downgrade),
            "disabled" => Some(Self::Disabled),
            _ => None,
        }
    }

    pub(super) fn permits_upgrade(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Upgrade)
    }

    pub(super) fn permits_downgrade(self) -> bool {
        matches!(self, Self::Bidirectional | Self::Downgrade)
    }
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self::read(Values::DEFAULTS)
    }
}

impl GroupConfig {
    /// Reads the configs of a broker.
    #[must_use]
    pub fn read(values: Values<'_>) -> Self {
        let segment_bytes = values
            .get(keys::OFFSETS_TOPIC_SEGMENT_BYTES)
            .max(keys::OFFSETS_TOPIC_SEGMENT_BYTES.default_value());
        Self {
            session_timeout_min: values.get(keys::GROUP_MIN_SESSION_TIMEOUT_MS),
            session_timeout_max: values.get(keys::GROUP_MAX_SESSION_TIMEOUT_MS),
            members_max: values.get(keys::GROUP_MAX_SIZE),
            metadata_bytes_max: usize::try_from(segment_bytes).unwrap_or(usize::MAX),
            initial_rebalance_delay: values.get(keys::GROUP_INITIAL_REBALANCE_DELAY_MS),
            offset_metadata_bytes_max: values.get(keys::OFFSET_METADATA_MAX_BYTES),
            offsets_retention_ms: values.get(keys::OFFSETS_RETENTION_MINUTES).saturating_mul(60_000),
            offsets_retention_check_interval: values.get(keys::OFFSETS_RETENTION_CHECK_INTERVAL_MS),
            consumer: ConsumerGroupConfig::read(values),
        }
    }
}

impl Default for ConsumerGroupConfig {
    fn default() -> Self {
        Self::read(Values::DEFAULTS)
    }
}

impl ConsumerGroupConfig {
    fn read(values: Values<'_>) -> Self {
        let assignors = values.get(keys::GROUP_CONSUMER_ASSIGNORS);
        let policy = values.get(keys::GROUP_CONSUMER_MIGRATION_POLICY);
        Self {
            session_timeout: GroupTime {
                key: keys::group::CONSUMER_SESSION_TIMEOUT_MS.name,
                default: values.get(keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS),
                min: values.get(keys::GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS),
                max: values.get(keys::GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS),
            },
            heartbeat_interval: GroupTime {
                key: keys::group::CONSUMER_HEARTBEAT_INTERVAL_MS.name,
                default: values.get(keys::GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS),
                min: values.get(keys::GROUP_CONSUMER_MIN_HEARTBEAT_INTERVAL_MS),
                max: values.get(keys::GROUP_CONSUMER_MAX_HEARTBEAT_INTERVAL_MS),
            },
            assignment_interval: GroupTime {
                key: keys::group::CONSUMER_ASSIGNMENT_INTERVAL_MS.name,
                default: values.get(keys::GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS),
                min: values.get(keys::GROUP_CONSUMER_MIN_ASSIGNMENT_INTERVAL_MS),
                max: values.get(keys::GROUP_CONSUMER_MAX_ASSIGNMENT_INTERVAL_MS),
            },
            members_max: values.get(keys::GROUP_CONSUMER_MAX_SIZE),
            assignors: items(&assignors).into_iter().filter_map(Assignor::find).collect(),
            migration_policy: MigrationPolicy::find(&policy).unwrap_or_default(),
        }
    }

    pub(super) fn default_assignor(&self) -> Assignor {
        self.assignors.first().copied().unwrap_or(Assignor::Uniform)
    }
}
