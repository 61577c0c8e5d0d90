//! Scales the bytes that are fetched from a busy partition with the round trip to its leader. A partition has one response in
//! flight, because a fetch position acknowledges the records before it. So its rate is this size divided by the round trip.

use std::time::Duration;

use crate::{broker::settings::FetcherSettings, runtime::Moment};

/// The size is what a link of this rate carries in a round trip: 1 MiB up to 2.6 ms.
const BYTES_PER_SECOND: f64 = 400e6;
/// Limits the size to this multiple of `replica.fetch.max.bytes`.
const SCALE_MAX: f64 = 16.0;
/// Limits the size to this multiple of the partition's last records, so that only busy partitions have a large one.
const GROWTH_MAX: f64 = 4.0;
/// The raised partitions fill this part of a response together. Further busy ones fill the rest, which lowers the sizes until
/// all fit. Otherwise a partition would wait for a whole response of each of the others.
const RESPONSE_SHARE: f64 = 0.875;
/// On a slow link, a response does not grow beyond this time, which is far from the timeout.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(1);
/// The round trip is the shortest response time in the current and the previous window.
const WINDOW: Duration = Duration::from_secs(1);

/// The response times of one connection.
#[derive(Default)]
pub(super) struct FetchSize {
    window_start: Moment,
    shortest: Option<Duration>,
    shortest_before: Option<Duration>,
}

impl FetchSize {
    /// Records a response with `bytes` of records. Returns the function from the bytes of a partition in it to its next size.
    pub(super) fn record(
        &mut self,
        limits: &FetcherSettings,
        bytes: usize,
        (sent_at, now): (Moment, Moment),
    ) -> impl Fn(usize) -> i32 + use<> {
        if now.since(self.window_start) >= WINDOW {
            (self.window_start, self.shortest_before) = (now, self.shortest.take());
        }
        let elapsed = now.since(sent_at);
        let shortest = *self.shortest.insert(self.shortest.unwrap_or(elapsed).min(elapsed));
        let round_trip = self.shortest_before.unwrap_or(shortest).min(shortest);
        let configured = limits.partition_bytes_max;
        let size_max = (round_trip.as_secs_f64() * BYTES_PER_SECOND).min(f64::from(configured) * SCALE_MAX);
        let growth = GROWTH_MAX
            .min(f64::from(limits.bytes_max) * RESPONSE_SHARE / bytes as f64)
            .min(RESPONSE_TIME_MAX.div_duration_f64(elapsed));
        move |received| ((received as f64 * growth).min(size_max) as i32).max(configured)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: i32 = 1 << 20;
    const LIMITS: FetcherSettings = FetcherSettings {
        wait_ms: 500,
        idle_wait_ms: 10_000,
        bytes_min: 1,
        bytes_max: 8 * MIB,
        partition_bytes_max: MIB,
        timeout: Duration::from_secs(30),
    };

    /// Returns the size after 100 responses of partitions that are all behind.
    fn settled(limits: FetcherSettings, partitions: usize, round_trip_ms: u64, bytes_per_second: f64) -> i32 {
        let (mut sizes, mut size, mut now) = (FetchSize::default(), limits.partition_bytes_max, Moment(0));
        for _ in 0..100 {
            let (bytes, sent_at) = ((size as usize * partitions).min(limits.bytes_max as usize), now);
            let transfer = Duration::from_secs_f64(bytes as f64 / bytes_per_second);
            now = now.plus(Duration::from_millis(round_trip_ms) + transfer);
            size = sizes.record(&limits, bytes, (sent_at, now))(size as usize);
        }
        size
    }

    #[test]
    fn the_size_grows_with_the_round_trip_within_its_limits() {
        assert_eq!(settled(LIMITS, 1, 1, 1e9), MIB);
        assert!((7 * MIB - 1..=7 * MIB).contains(&settled(LIMITS, 1, 30, 1e9)));
        assert_eq!(settled(FetcherSettings { partition_bytes_max: 1000, ..LIMITS }, 1, 30, 1e9), 16_000);
    }

    #[test]
    fn busy_partitions_share_a_response() {
        assert!((3 * MIB..4 * MIB).contains(&settled(LIMITS, 2, 30, 1e9)));
        assert_eq!(settled(LIMITS, 100, 30, 1e9), MIB);
    }

    #[test]
    fn a_response_on_a_slow_link_takes_no_more_than_a_second() {
        assert!((MIB..2_000_000).contains(&settled(LIMITS, 1, 30, 2e6)));
        assert_eq!(settled(LIMITS, 1, 30, 1e5), MIB);
    }
}
