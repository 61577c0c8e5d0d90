//! The results of the procedures with `--json`.

use quorate_metadata::mirror::report::{CheckReport, Finding, Severity, SourceTopic};
use serde_json::{Value, json};

use crate::{
    commands::args::MirrorCommand,
    mirror::{Session, StepResult, status::TopicStatus},
    offsets::TopicPartition,
    terminal::{Printer, json},
};

/// Gives the result the fields of the command's steps, so that it has them also if a step is skipped. `None` is `migrate`.
pub(super) fn begin(source: &str, command: Option<&MirrorCommand>, out: &mut Printer) {
    use MirrorCommand as C;
    let check = json!({ "source": null, "findings": [] });
    let verification = json!({ "verified": null, "differences": [] });
    let cut_over = json!({ "end_offsets": [], "group_offsets": [] });
    let (address, resync) = (json!({ "bootstrap_servers": [] }), json!({ "dropped": [] }));
    let steps = match command {
        None => vec![resync, check, verification, cut_over, address],
        Some(C::Check { .. }) => vec![check],
        Some(C::Verify { .. }) => vec![verification],
        Some(C::Promote { .. }) => vec![cut_over, address],
        Some(C::Return(_)) => vec![cut_over],
        Some(C::Resync(_)) => vec![resync],
        Some(C::Failover(_)) => vec![json!({ "lags": [], "aborted_transactions": [] }), address],
        Some(C::Delete { .. }) => {
            vec![json!({ "deleted_topics": [], "kept_topics": [], "fenced_topics": [] })]
        }
        Some(C::Create { .. } | C::Status(_)) => Vec::new(),
    };
    out.set(json!({ "name": source, "warnings": [] }));
    steps.into_iter().for_each(|fields| out.set(fields));
    if !matches!(command, Some(C::Resync(_) | C::Failover(_) | C::Delete { .. })) {
        out.set(json!({ "not_moved": [] }));
    }
}

/// Returns the state of the mirror after a procedure. The procedure has succeeded also if that cannot be read.
pub(super) async fn end(session: &mut Session<'_>) -> Value {
    if json::is_on() {
        match Box::pin(session.try_find()).await {
            Ok(status) => return json!({ "mirror": status.as_ref().map(super::json::mirror) }),
            Err(problem) => session.operator.warn(&format!("cannot describe the mirror: {problem}")),
        }
    }
    json!({})
}

pub(super) fn record(result: StepResult<'_>, out: &mut Printer) {
    match result {
        StepResult::Source(report, topics) => out.set(json!({ "source": source(report, topics) })),
        StepResult::Findings(findings) => findings.iter().for_each(|one| out.push("findings", finding(one))),
        StepResult::Difference { topic, partition, offset, text } => {
            let item = json!({ "topic": topic, "partition": partition, "offset": offset, "text": text });
            out.push("differences", item);
        }
        StepResult::Unmoved { kind, topic, text, is_error } => {
            let severity = if is_error { "error" } else { "warning" };
            let item = json!({ "severity": severity, "kind": kind.name(), "topic": json::non_empty(topic), "text": text });
            out.push("not_moved", item);
        }
        StepResult::Verified { topics, offsets, bytes, is_complete } => {
            let verified = json!({ "compared_topics": names(topics), "offset_count": offsets, "size_bytes": bytes, "complete": is_complete });
            out.set(json!({ "verified": verified }));
        }
        StepResult::End { partition, theirs, ours } => {
            out.push("end_offsets", offsets(partition, theirs, ours))
        }
        StepResult::GroupOffset { group, partition, theirs, ours } => {
            let item = json::merged(offsets(partition, theirs, ours), json!({ "group": group }));
            out.push("group_offsets", item);
        }
        StepResult::BootstrapServers(servers) => out.set(json!({ "bootstrap_servers": servers })),
        StepResult::FailingOver(topics) => topics.iter().for_each(|topic| out.push("lags", lag(topic))),
        StepResult::FailedOver(topics) => {
            topics.iter().flat_map(aborted).for_each(|one| out.push("aborted_transactions", one));
        }
        StepResult::Dropped { topic, from } => {
            let (partition, offset) = from.unzip();
            out.push("dropped", json!({ "topic": topic, "partition": partition, "first_offset": offset }));
        }
        StepResult::Removed { deleted, kept } => {
            let fenced = names(kept.iter().filter(|topic| topic.has_fence_acls()));
            out.set(
                json!({ "deleted_topics": names(deleted), "kept_topics": names(kept), "fenced_topics": fenced }),
            );
        }
    }
}

fn source(report: &CheckReport, topics: &[&SourceTopic]) -> Value {
    let topics = topics.iter().map(|topic| {
        json!({ "topic": topic.name, "partition_count": topic.partition_count, "size_bytes": topic.bytes })
    });
    json!({
        "cluster_id": report.source_cluster,
        "version": report.source_version,
        "bootstrap_servers": report.bootstrap_servers,
        "broker_count": report.source_brokers,
        "group_count": report.groups,
        "topics": Vec::from_iter(topics),
    })
}

fn finding(finding: &Finding) -> Value {
    let severity = if finding.severity() == Severity::Error { "error" } else { "warning" };
    json!({ "severity": severity, "topic": json::non_empty(&finding.topic), "text": finding.text })
}

fn offsets((topic, index): &TopicPartition, theirs: i64, ours: i64) -> Value {
    json!({ "topic": topic, "partition": index, "source_offset": json::known(theirs), "offset": json::known(ours) })
}

fn lag(topic: &TopicStatus) -> Value {
    let ages = topic.progress().filter_map(|led| led.source_age_ms);
    json!({ "topic": topic.name, "lag": topic.is_lag_known().then(|| topic.lag()), "contact_age_ms": ages.max() })
}

fn aborted(topic: &TopicStatus) -> impl Iterator<Item = Value> {
    topic.progress().flat_map(move |led| {
        let producers = led.aborted_producers.iter();
        producers.map(move |id| json!({ "topic": topic.name, "partition": led.index, "producer_id": id }))
    })
}

fn names<'a>(topics: impl IntoIterator<Item = &'a TopicStatus>) -> Vec<&'a str> {
    topics.into_iter().map(|topic| topic.name.as_str()).collect()
}
