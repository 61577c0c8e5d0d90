//! `quorate mirror status --json`. Scripts depend on the names of the fields, and of the states, reasons and kinds.

use quorate_metadata::mirror::{HaltReason, NoticeKind, TopicOptions};
use serde_json::{Value, json};

use crate::{
    mirror::status::{MirrorStatus, Overview, PartitionStatus, TopicStatus},
    terminal::json::{line, merged, non_empty},
};

/// Returns one line without control characters.
pub(super) fn text(overview: &Overview) -> String {
    let mirrors = Vec::from_iter(overview.mirrors.iter().map(mirror));
    line(&json!({ "mirrors": mirrors, "unused_sources": overview.unused_sources }))
}

pub(super) fn mirror(mirror: &MirrorStatus) -> Value {
    let (spec, groups) = (&mirror.spec, &mirror.groups);
    let errors = mirror.errors.iter().chain(&mirror.absent_brokers);
    let errors = errors.map(|(broker, text)| json!({ "broker": broker, "text": text }));
    let notices = mirror.notices.iter().map(|notice| {
        json!({ "kind": notice_kind(notice.kind()), "topic": non_empty(&notice.topic), "text": notice.text })
    });
    let waves =
        spec.waves.iter().map(|wave| merged(json!({ "topics": wave.topics }), options(&wave.options)));
    json!({
        "name": spec.name,
        "source_cluster": mirror.source_cluster,
        "bootstrap_servers": mirror.bootstrap_servers,
        "options": {
            "topics": spec.topics,
            "exclude_topics": spec.excluded_topics,
            "groups": spec.groups,
            "access": spec.copies_access,
            "throttle": spec.throttle,
            "from_ms": spec.from_ms,
            "replication_factor": spec.replication_factor,
            "tiered": spec.is_tiered,
            "waves": Vec::from_iter(waves),
        },
        "lag": mirror.is_lag_known().then(|| mirror.lag()),
        "bytes_per_second": mirror.byte_rate,
        "seconds_remaining": mirror.time_remaining().map(|time| time.as_secs()),
        "halted_partitions": mirror.topics.iter().map(|topic| topic.halts().count()).sum::<usize>(),
        "groups": { "count": groups.count, "age_ms": groups.age_ms, "moved": groups.moved, "error": groups.error },
        "errors": Vec::from_iter(errors),
        "notices": Vec::from_iter(notices),
        "leftovers": Vec::from_iter(mirror.leftovers.keys()),
        "topics": Vec::from_iter(mirror.topics.iter().map(topic)),
    })
}

fn options(options: &TopicOptions) -> Value {
    let TopicOptions { groups, from_ms, replication_factor, is_tiered, .. } = options;
    json!({ "groups": groups, "from_ms": from_ms, "replication_factor": replication_factor, "tiered": is_tiered })
}

fn topic(topic: &TopicStatus) -> Value {
    json!({
        "name": topic.name,
        "state": topic.state.name().replace(' ', "_"),
        "options": options(&topic.options),
        "source_fenced": topic.has_fence_acls(),
        "lag": topic.is_lag_known().then(|| topic.lag()),
        "partitions": Vec::from_iter(topic.partitions.iter().map(|one| partition(one, topic.state.is_copy()))),
    })
}

fn partition(partition: &PartitionStatus, is_copy: bool) -> Value {
    let (led, mirrored) = (partition.progress.as_ref(), &partition.mirrored);
    let halt = mirrored.halt.as_ref();
    json!({
        "index": partition.index,
        "leader": partition.leader,
        "start": led.map(|led| led.log_start),
        "end": led.map(|led| led.high_watermark),
        "source_end": led.and_then(|led| led.source_end).filter(|_| is_copy),
        "lag": if is_copy { partition.lag() } else { Some(0) },
        "error": led.and_then(|led| led.error.as_ref()),
        "halt": halt.map(|halt| json!({ "reason": reason(halt.reason()), "text": halt.text, "common_end": halt.common_end })),
        "skipped": mirrored.skipped.map(|range| json!({ "start": range.start, "end": range.end })),
        "promoted_at": mirrored.promotion.map(|promotion| promotion.end),
    })
}

fn reason(reason: HaltReason) -> &'static str {
    match reason {
        HaltReason::Diverged => "diverged",
        HaltReason::OtherCluster => "other_cluster",
        HaltReason::TopicRecreated => "topic_recreated",
        HaltReason::TopicDeleted => "topic_deleted",
        HaltReason::OldFormat => "old_format",
        HaltReason::Damaged => "damaged",
        HaltReason::Oversized => "oversized",
        HaltReason::MissedTombstones => "missed_tombstones",
        HaltReason::MetadataLost => "metadata_lost",
        HaltReason::Circular => "circular",
        _ => "other",
    }
}

fn notice_kind(kind: NoticeKind) -> &'static str {
    match kind {
        NoticeKind::SourceError => "source_error",
        NoticeKind::Conflict => "conflict",
        NoticeKind::Config => "config",
        NoticeKind::Access => "access",
        NoticeKind::SourceWritten => "source_written",
        _ => "other",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::terminal::escape::escaped;

    #[test]
    fn text_of_a_source_survives_the_escaping_of_the_output() {
        let source_cluster = "a\n\u{1b}\u{9b}\u{202e}\"ä".to_owned();
        let mirrors =
            vec![MirrorStatus { source_cluster: source_cluster.clone(), ..MirrorStatus::default() }];
        let printed = escaped(text(&Overview { mirrors, ..Overview::default() }));
        assert_eq!(
            serde_json::from_str::<Value>(&printed).unwrap()["mirrors"][0]["source_cluster"],
            source_cluster
        );
    }
}
