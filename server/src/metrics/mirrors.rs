//! Metrics of mirrors. The progress is that of this broker's leaders; the states are those of the cluster, equal on all brokers.

use std::fmt;

use prometheus_client::encoding::DescriptorEncoder;
use quorate_core::{
    broker::MirrorMetrics,
    metadata::{
        Image,
        mirror::{MirrorState, NoticeKind},
    },
};

use super::{
    encoding::{counters, gauges},
    size, wide,
};

const STATES: [MirrorState; 6] = [
    MirrorState::Mirroring,
    MirrorState::Stopped,
    MirrorState::FailingOver,
    MirrorState::Promoted,
    MirrorState::Returning,
    MirrorState::Returned,
];

const NOTICES: [(NoticeKind, &str); 5] = [
    (NoticeKind::SourceError, "source_error"),
    (NoticeKind::Conflict, "conflict"),
    (NoticeKind::Config, "config"),
    (NoticeKind::Access, "access"),
    (NoticeKind::SourceWritten, "source_written"),
];

pub(super) fn encode(
    encoder: &mut DescriptorEncoder<'_>,
    mirrors: &[MirrorMetrics],
    image: &Image,
) -> fmt::Result {
    let labeled = || mirrors.iter().map(|mirror| ([("mirror", &*mirror.name)], mirror));
    let help = "Offsets of the source that the partitions led by this broker lack, without halted ones";
    let lags = labeled().map(|(labels, mirror)| (labels, wide(mirror.lag_offsets)));
    gauges(encoder, "quorate_mirror_lag_offsets", help, lags)?;
    let help = "Longest time since a partition led by this broker had all records of the source";
    let lags = labeled().map(|(labels, mirror)| (labels, mirror.lag.as_secs_f64()));
    gauges(encoder, "quorate_mirror_lag_seconds", help, lags)?;
    let help = "Time since this broker's last complete import of committed offsets began";
    let ages = labeled().filter_map(|(labels, mirror)| Some((labels, mirror.import_age?.as_secs_f64())));
    gauges(encoder, "quorate_mirror_offset_import_age_seconds", help, ages)?;
    let mut count = |name: &str, help, value: fn(&MirrorMetrics) -> u64| {
        let series = labeled().map(|(labels, mirror)| (labels, value(mirror)));
        counters(encoder, &format!("quorate_mirror_{name}"), help, series)
    };
    count("copied_bytes", "Bytes of batches that this broker has copied", |mirror| mirror.copied_bytes)?;
    count("copied_records", "Records that this broker has copied", |mirror| mirror.copied_records)?;
    let help = "Offsets that the source has deleted before they were copied";
    count("skipped_offsets", help, |mirror| mirror.skipped_offsets)?;
    count("source_errors", "Connections and requests to the source that have failed", |mirror| {
        mirror.source_errors
    })?;
    encode_states(encoder, mirrors, image)
}

fn encode_states(
    encoder: &mut DescriptorEncoder<'_>,
    mirrors: &[MirrorMetrics],
    image: &Image,
) -> fmt::Result {
    let (mut topics, mut halted, mut notices) = (Vec::new(), Vec::new(), Vec::new());
    for name in mirrors.iter().map(|mirror| &*mirror.name) {
        let Some(mirror) = image.mirrors.mirrors.get(name) else { continue };
        let members: Vec<_> = image.mirrors.topics_of(name).map(|(_, topic)| topic).collect();
        topics.extend(STATES.map(|state| {
            let count = members.iter().filter(|topic| topic.state() == state).count();
            ([("mirror", name), ("state", state.name())], size(count))
        }));
        let copies = members.iter().filter(|topic| topic.state().is_copy());
        let halts =
            copies.flat_map(|topic| topic.partitions.values()).filter(|partition| partition.halt.is_some());
        halted.push(([("mirror", name)], size(halts.count())));
        notices.extend(NOTICES.map(|(kind, label)| {
            let count = mirror.notices.iter().filter(|notice| notice.kind() == kind).count();
            ([("mirror", name), ("kind", label)], size(count))
        }));
    }
    gauges(encoder, "quorate_mirror_topics", "Topics of a mirror by state; equal on all brokers", topics)?;
    let help = "Partitions that are not copied until a resync; equal on all brokers";
    gauges(encoder, "quorate_mirror_halted_partitions", help, halted)?;
    let help = "Differences from the source that the controller cannot remove; equal on all brokers";
    gauges(encoder, "quorate_mirror_notices", help, notices)
}

#[cfg(test)]
mod tests {
    use std::{sync::Arc, time::Duration};

    use quorate_consensus::ids::TopicId;
    use quorate_core::metadata::mirror::{Halt, Mirror, MirroredTopic, Notice};

    use super::*;
    use crate::metrics::{Format, Sample, render};

    #[test]
    fn a_mirror_is_reported_with_its_lag_and_the_states_of_the_image() {
        let (mut image, mut mirror, mut topic) =
            (Image::default(), Mirror::default(), MirroredTopic::default());
        mirror.notices.push(Notice::new(NoticeKind::Conflict, "t", "it exists"));
        topic.mirror = "m".into();
        topic.partitions.entry(3).or_default().halt = Some(Halt::default());
        Arc::make_mut(&mut image.mirrors).mirrors.insert("m".into(), Arc::new(mirror));
        Arc::make_mut(&mut image.mirrors).topics.insert(TopicId::default(), Arc::new(topic));
        let mut metrics = MirrorMetrics::default();
        (metrics.name, metrics.lag, metrics.skipped_offsets) = ("m".into(), Duration::from_millis(1500), 7);
        let sample = Sample { image: Arc::new(image), mirrors: vec![metrics], ..Sample::default() };
        let page = render(sample, Format::OpenMetrics).unwrap();
        for line in [
            r#"quorate_mirror_lag_seconds{mirror="m"} 1.5"#,
            r#"quorate_mirror_skipped_offsets_total{mirror="m"} 7"#,
            r#"quorate_mirror_topics{mirror="m",state="mirroring"} 1"#,
            r#"quorate_mirror_topics{mirror="m",state="promoted"} 0"#,
            r#"quorate_mirror_halted_partitions{mirror="m"} 1"#,
            r#"quorate_mirror_notices{mirror="m",kind="conflict"} 1"#,
        ] {
            assert!(page.lines().any(|have| have == line), "{line} is missing in\n{page}");
        }
    }
}
