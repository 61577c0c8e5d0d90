//! `quorate group describe --json`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::{
    groups::{DetailedReport, Group, LogEnd, Member, PartitionLag, StreamsDetails},
    terminal::json,
};

pub(super) fn description(group: &Group, report: &DetailedReport) -> Value {
    let streams = report.streams.as_ref();
    let subtopologies = streams.iter().flat_map(|streams| &streams.subtopologies).map(|part| {
        json!({
            "subtopology": part.id,
            "source_topics": part.sources,
            "repartition_sink_topics": part.repartition_sinks,
            "changelog_topics": part.changelogs,
        })
    });
    json!({
        "group": group.name,
        "type": report.report.protocol,
        "state": group.state,
        "assignor": json::non_empty(&group.assignor),
        "coordinator": group.coordinator.0,
        "coordinator_endpoint": group.coordinator.1,
        "lag": report.total_lag().known,
        "members": Vec::from_iter(group.members.iter().map(|one| member(one, streams))),
        "partitions": Vec::from_iter(report.report.partitions.iter().map(|one| partition(one, report))),
        "hidden_topics": report.hidden_topics,
        "missing_topics": Vec::from_iter(streams.iter().flat_map(|streams| &streams.missing_topics)),
        "subtopologies": Vec::from_iter(subtopologies),
    })
}

fn member(member: &Member, streams: Option<&StreamsDetails>) -> Value {
    let own = streams.and_then(|streams| streams.members.get(&member.id));
    let task = |(id, index)| json!({ "subtopology": id, "partition": index });
    let assigned =
        pairs(member.assignment.as_ref()).map(|(topic, index)| json!({ "topic": topic, "partition": index }));
    json!({
        "member_id": member.id,
        "instance_id": member.instance,
        "client_id": member.client_id,
        "host": member.host,
        "assignment": Vec::from_iter(assigned),
        "assignment_known": member.assignment.is_some(),
        "process_id": own.map(|own| &own.process_id),
        "active_tasks": Vec::from_iter(pairs(own.map(|own| &own.active)).map(task)),
        "standby_tasks": Vec::from_iter(pairs(own.map(|own| &own.standby)).map(task)),
    })
}

/// Iterates over the partitions of each topic or subtopology.
fn pairs(assignment: Option<&BTreeMap<String, Vec<i32>>>) -> impl Iterator<Item = (&String, &i32)> {
    assignment
        .into_iter()
        .flatten()
        .flat_map(|(name, indexes)| indexes.iter().map(move |index| (name, index)))
}

fn partition(partition: &PartitionLag, report: &DetailedReport) -> Value {
    let (end, state) = match partition.log_end {
        LogEnd::Offset(end) if report.is_unavailable(partition) => (Some(end), "unavailable"),
        LogEnd::Offset(end) => (Some(end), "ok"),
        LogEnd::NoLeader => (None, "no_leader"),
        LogEnd::Deleted => (None, "topic_deleted"),
    };
    json!({
        "topic": partition.topic,
        "partition": partition.index,
        "committed_offset": partition.committed,
        "end_offset": end,
        "lag": report.lag(partition),
        "status": state,
    })
}
