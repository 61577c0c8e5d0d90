//! Settings of streams groups.

use std::time::Duration;

use quorate_metadata::configs::{Configs, Values, items, keys};

use crate::group::{config::GroupTime, topology::KeyValues};

/// The names of the assignor's configs in the record of a group.
const STANDBY_REPLICAS: &str = "num.standby.replicas";
const RACK_AWARE_TAGS: &str = "rack.aware.assignment.tags";

/// The settings `group.streams.…`. The methods apply the configs of a group.
#[derive(Clone, Debug)]
pub(in crate::group) struct StreamsConfig {
    pub(super) session_timeout: GroupTime,
    pub(super) heartbeat_interval: GroupTime,
    pub(super) initial_rebalance_delay: GroupTime,
    pub(super) task_offset_interval: GroupTime,
    pub(super) members_max: usize,
    pub(super) assignment_interval: GroupTime,
    standbys: usize,
    standbys_max: usize,
    acceptable_recovery_lag: i64,
    required_tags: String,
}

impl StreamsConfig {
    pub(in crate::group) fn read(values: Values<'_>) -> Self {
        Self {
            session_timeout: GroupTime {
                key: keys::group::STREAMS_SESSION_TIMEOUT_MS.name,
                default: values.get(keys::GROUP_STREAMS_SESSION_TIMEOUT_MS),
                min: values.get(keys::GROUP_STREAMS_MIN_SESSION_TIMEOUT_MS),
                max: values.get(keys::GROUP_STREAMS_MAX_SESSION_TIMEOUT_MS),
            },
            heartbeat_interval: GroupTime {
                key: keys::group::STREAMS_HEARTBEAT_INTERVAL_MS.name,
                default: values.get(keys::GROUP_STREAMS_HEARTBEAT_INTERVAL_MS),
                min: values.get(keys::GROUP_STREAMS_MIN_HEARTBEAT_INTERVAL_MS),
                max: values.get(keys::GROUP_STREAMS_MAX_HEARTBEAT_INTERVAL_MS),
            },
            initial_rebalance_delay: GroupTime {
                key: keys::group::STREAMS_INITIAL_REBALANCE_DELAY_MS.name,
                default: values.get(keys::GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS),
                min: Duration::ZERO,
                max: Duration::MAX,
            },
            task_offset_interval: GroupTime {
                key: keys::group::STREAMS_TASK_OFFSET_INTERVAL_MS.name,
                default: values.get(keys::GROUP_STREAMS_TASK_OFFSET_INTERVAL_MS),
                min: values.get(keys::GROUP_STREAMS_MIN_TASK_OFFSET_INTERVAL_MS),
                max: Duration::MAX,
            },
            members_max: values.get(keys::GROUP_STREAMS_MAX_SIZE),
            assignment_interval: GroupTime {
                key: keys::group::STREAMS_ASSIGNMENT_INTERVAL_MS.name,
                default: values.get(keys::GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS),
                min: values.get(keys::GROUP_STREAMS_MIN_ASSIGNMENT_INTERVAL_MS),
                max: values.get(keys::GROUP_STREAMS_MAX_ASSIGNMENT_INTERVAL_MS),
            },
            standbys: values.get(keys::GROUP_STREAMS_NUM_STANDBY_REPLICAS),
            standbys_max: values.get(keys::GROUP_STREAMS_MAX_STANDBY_REPLICAS),
            acceptable_recovery_lag: values.get(keys::GROUP_STREAMS_ACCEPTABLE_RECOVERY_LAG),
            required_tags: values.get(keys::GROUP_STREAMS_RACK_AWARE_ASSIGNMENT_TAGS),
        }
    }

    /// The number of standbys of each stateful task.
    pub(super) fn standbys(&self, configs: Option<&Configs>) -> usize {
        let own =
            own(configs, keys::group::STREAMS_NUM_STANDBY_REPLICAS.name).and_then(|text| text.parse().ok());
        own.map_or(self.standbys, |own: usize| own.min(self.standbys_max))
    }

    pub(super) fn acceptable_recovery_lag(&self, configs: Option<&Configs>) -> i64 {
        let own = own(configs, keys::group::STREAMS_ACCEPTABLE_RECOVERY_LAG.name);
        own.and_then(|text| text.parse().ok()).unwrap_or(self.acceptable_recovery_lag)
    }

    /// The client tags that each member is expected to have.
    pub(super) fn required_tags<'a>(&'a self, configs: Option<&'a Configs>) -> Vec<&'a str> {
        items(
            own(configs, keys::group::STREAMS_RACK_AWARE_ASSIGNMENT_TAGS.name).unwrap_or(&self.required_tags),
        )
    }

    /// The configs whose change begins a group epoch.
    pub(super) fn assignment_configs(&self, configs: Option<&Configs>) -> KeyValues {
        let all = [
            (STANDBY_REPLICAS, self.standbys(configs).to_string()),
            (RACK_AWARE_TAGS, self.required_tags(configs).join(",")),
        ];
        all.into_iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(key, value)| (key.into(), value.into()))
            .collect()
    }
}

fn own<'a>(configs: Option<&'a Configs>, key: &str) -> Option<&'a str> {
    configs?.get(key).map(String::as_str)
}
