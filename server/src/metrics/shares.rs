//! Metrics of share groups. Each node reports the share-partitions that it leads and the states that it coordinates, so that a
//! sum over all nodes is correct.

use std::{cmp::Reverse, fmt};

use prometheus_client::encoding::DescriptorEncoder;
use quorate_core::broker::{ShareMetrics, ShareStateMetrics};

use super::{
    encoding::{counter, counters, gauge, gauges},
    size, wide,
};

/// The share-partitions whose lag a node computes, which takes a few ms.
pub(super) const OFFSETS_MAX: usize = 50_000;
/// As many as the series of lags.
const DEAD_LETTER_SERIES_MAX: usize = 200;

pub(super) fn encode_deliveries(encoder: &mut DescriptorEncoder<'_>, metrics: &ShareMetrics) -> fmt::Result {
    let by_type = metrics.acknowledgements.iter().map(|(kind, records)| ([("type", *kind)], *records));
    let help = "Records that members of share groups have acknowledged";
    counters(encoder, "quorate_share_acknowledgements", help, by_type)?;
    for (name, help, value) in [
        ("lock_timeouts", "Records whose lock has expired before an acknowledgement", metrics.lock_timeouts),
        ("dead_letters", "Records that were written to dead-letter topics", metrics.dead_letters_written),
        (
            "state_write_failures",
            "Writes of delivery states that no coordinator has confirmed",
            metrics.failed_writes,
        ),
    ] {
        counter(encoder, &format!("quorate_share_{name}"), help, value)?;
    }
    for (name, help, value) in [
        (
            "records_in_flight",
            "Records that were delivered and are not finished",
            wide(metrics.records_in_flight),
        ),
        ("sessions", "Share sessions on this broker", size(metrics.sessions.used)),
        ("sessions_limit", "The value of group.share.max.share.sessions", size(metrics.sessions.limit)),
        ("partitions", "Share-partitions that this leader has in memory", size(metrics.partitions.used)),
        ("partitions_limit", "Maximum number of share-partitions in memory", size(metrics.partitions.limit)),
    ] {
        gauge(encoder, &format!("quorate_share_{name}"), help, value)?;
    }
    let mut pending =
        Vec::from_iter(metrics.dead_letters_pending.iter().map(|(group, records)| (&**group, *records)));
    pending.sort_by_key(|(_, records)| Reverse(*records));
    pending.truncate(DEAD_LETTER_SERIES_MAX);
    // A dashboard shows 0 while no group waits.
    pending.extend(pending.is_empty().then_some(("", 0)));
    let pending = pending.into_iter().map(|(group, records)| ([("group", group)], wide(records)));
    let help = "Records that wait until their dead letter is written: the largest 200 values of this leader";
    gauges(encoder, "quorate_share_dead_letters_pending", help, pending)
}

pub(super) fn encode_states(encoder: &mut DescriptorEncoder<'_>, metrics: &ShareStateMetrics) -> fmt::Result {
    let partitions = [("active", metrics.partitions_active), ("loading", metrics.partitions_loading)];
    let partitions = partitions.map(|(state, count)| ([("state", state)], size(count)));
    let help = "Partitions of __share_group_state led by this broker, by the state of their coordinator";
    gauges(encoder, "quorate_share_state_partitions", help, partitions)?;
    let help = "Share-partitions whose delivery state this broker coordinates";
    gauge(encoder, "quorate_share_states", help, size(metrics.share_partitions))?;
    let help = "Records of __share_group_state that were skipped, because this release cannot read them";
    gauge(encoder, "quorate_share_state_skipped_records", help, wide(metrics.skipped_records))?;
    let lags =
        metrics.lags.iter().map(|((group, topic), lag)| ([("group", &**group), ("topic", &**topic)], *lag));
    let help = "Records that a share group has not finished, in the partitions whose state this broker coordinates: \
                the largest 200 values";
    gauges(encoder, "quorate_share_group_lag", help, lags)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::{Format, Sample, render};

    #[test]
    fn the_groups_with_the_most_pending_dead_letters_are_named() {
        let series = |groups: u64| {
            let mut sample = Sample::default();
            sample.shares.dead_letters_pending = (1..=groups).map(|n| (format!("g{n}").into(), n)).collect();
            let page = render(sample, Format::OpenMetrics).unwrap();
            let lines =
                page.lines().filter_map(|line| line.strip_prefix("quorate_share_dead_letters_pending"));
            Vec::from_iter(lines.map(str::to_owned))
        };
        assert_eq!(series(0), [r#"{group=""} 0"#]);
        let many = series(300);
        assert_eq!((many.len(), many[0].as_str()), (DEAD_LETTER_SERIES_MAX, r#"{group="g300"} 300"#));
    }
}
