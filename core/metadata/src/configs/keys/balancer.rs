//! Configs of the automatic repair and balance.

use std::time::Duration;

use super::{
    ConfigScope::ClusterOnly,
    Kind::{Long, OneOf},
    key,
};

/// A year, so that multiples of these times do not overflow.
const TIME_MAX_MS: i64 = 365 * 24 * 3_600_000;

keys! {
    table BALANCER_KEYS;

    /// Time for which a broker must be away before its replicas are replaced, in milliseconds.
    QUORATE_BALANCER_BROKER_TIMEOUT_MS: Duration =
        key("quorate.balancer.broker.timeout.ms", Long(100, TIME_MAX_MS), Some("900000"), ClusterOnly);

    /// End of a hold, in milliseconds since 1970. Until then no automatic move starts, and no broker is demoted for a slow disk.
    QUORATE_BALANCER_HOLD_UNTIL_MS: i64 = key("quorate.balancer.hold.until.ms", Long(0, i64::MAX), Some("0"), ClusterOnly);

    /// Interval at which brokers report their disks, in milliseconds. A disk that is slow for this time is demoted.
    QUORATE_BALANCER_INTERVAL_MS: Duration =
        key("quorate.balancer.interval.ms", Long(100, 3_600_000), Some("10000"), ClusterOnly);

    /// With 'repair', the controller replaces the replicas of lost brokers, relieves filling disks and demotes slow ones. With
    /// 'balance', it also evens out the brokers. The default is 'off' in a cluster that was created before 0.4.0.
    QUORATE_BALANCER_MODE: String =
        key("quorate.balancer.mode", OneOf(&["off", "repair", "balance"]), Some("repair"), ClusterOnly);

    /// Time for which a slow disk must be healthy before it returns, and the brokers unchanged before a balance, in milliseconds.
    /// Traffic is averaged over this time.
    QUORATE_BALANCER_PROBATION_MS: Duration =
        key("quorate.balancer.probation.ms", Long(100, TIME_MAX_MS), Some("300000"), ClusterOnly);

    /// Bytes per second at which each broker copies the logs of automatic moves, in addition to their new records.
    QUORATE_BALANCER_THROTTLED_RATE: u64 =
        key("quorate.balancer.throttled.rate", Long(1024, i64::MAX), Some("52428800"), ClusterOnly);
}
