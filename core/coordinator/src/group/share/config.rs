//! Settings of share groups.

use std::time::Duration;

use quorate_metadata::configs::{Values, keys};

use crate::group::config::GroupTime;

/// The pause after a share coordinator has failed to change a state. The request itself was repeated for several seconds.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The settings `group.share.…` of the group coordinator.
#[derive(Clone, Debug)]
pub(in crate::group) struct ShareConfig {
    pub(super) session_timeout: GroupTime,
    pub(super) heartbeat_interval: GroupTime,
    pub(super) assignment_interval: GroupTime,
    pub(in crate::group) members_max: usize,
    pub(super) retry_interval: Duration,
}

impl ShareConfig {
    pub(in crate::group) fn read(values: Values<'_>) -> Self {
        Self {
            session_timeout: GroupTime {
                key: keys::group::SHARE_SESSION_TIMEOUT_MS.name,
                default: values.get(keys::GROUP_SHARE_SESSION_TIMEOUT_MS),
                min: values.get(keys::GROUP_SHARE_MIN_SESSION_TIMEOUT_MS),
                max: values.get(keys::GROUP_SHARE_MAX_SESSION_TIMEOUT_MS),
            },
            heartbeat_interval: GroupTime {
                key: keys::group::SHARE_HEARTBEAT_INTERVAL_MS.name,
                default: values.get(keys::GROUP_SHARE_HEARTBEAT_INTERVAL_MS),
                min: values.get(keys::GROUP_SHARE_MIN_HEARTBEAT_INTERVAL_MS),
                max: values.get(keys::GROUP_SHARE_MAX_HEARTBEAT_INTERVAL_MS),
            },
            assignment_interval: GroupTime {
                key: keys::group::SHARE_ASSIGNMENT_INTERVAL_MS.name,
                default: values.get(keys::GROUP_SHARE_ASSIGNMENT_INTERVAL_MS),
                min: values.get(keys::GROUP_SHARE_MIN_ASSIGNMENT_INTERVAL_MS),
                max: values.get(keys::GROUP_SHARE_MAX_ASSIGNMENT_INTERVAL_MS),
            },
            members_max: values.get(keys::GROUP_SHARE_MAX_SIZE),
            retry_interval: values.get(keys::GROUP_SHARE_INITIALIZE_RETRY_INTERVAL_MS).min(RETRY_INTERVAL),
        }
    }
}
