//! `quorate group describe`: the state of a group, its members, and its offsets.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::{
    groups::{DetailedReport, Group, LogEnd, Member, PartitionLag, StreamsDetails},
    terminal::{
        escape::escaped,
        json,
        plural::plural,
        table::{Row, cell_or, indented, list, table, tabulate},
    },
};

/// Returns a group with its members and partitions, as a JSON object and as text.
pub(super) fn description(group: &Group, report: &DetailedReport) -> (Value, String) {
    let (node, endpoint) = &group.coordinator;
    let streams = report.streams.as_ref();
    let mut text = group.name.clone();
    if report.is_share() || report.streams.is_some() {
        text += &format!("  type {}", report.report.protocol);
    }
    text += &format!("  state {}", group.state);
    if !group.assignor.is_empty() {
        text += &format!("  assignor {}", group.assignor);
    }
    text += &format!("  coordinator {node} ({endpoint})  {}", plural(group.members.len(), "member"));
    text += &match report.total_lag().known {
        None if report.is_share() => "  lag unknown".to_owned(),
        lag => format!("  lag {}", lag.unwrap_or(0)),
    };
    text = escaped(text) + "\n";
    if let Some(streams) = &report.streams {
        text += &indented(&tasks(group, streams));
    } else if !group.members.is_empty() {
        let rows: Vec<[String; 4]> = group.members.iter().map(member_row).collect();
        text += &indented(&table(["MEMBER", "CLIENT ID", "HOST", "PARTITIONS"], &rows));
    }
    let (subtopologies, topology) = topology(streams);
    if !subtopologies.is_empty() {
        text += &indented(&topology);
    }
    let header = ["TOPIC", "PARTITION", offset_column(report.is_share()).0, "LOG END OFFSET", "LAG"];
    let rows = report.report.partitions.iter().map(|partition| partition_row(report, partition));
    let (partitions, offsets) = tabulate(header, rows);
    if !partitions.is_empty() {
        text += &indented(&offsets);
    }
    let fields = json!({
        "group": group.name,
        "type": report.report.protocol,
        "state": group.state,
        "assignor": json::non_empty(&group.assignor),
        "coordinator": node,
        "coordinator_endpoint": endpoint,
        "lag": report.total_lag().known,
        "members": Vec::from_iter(group.members.iter().map(|one| member_json(one, streams))),
        "partitions": partitions,
        "hidden_topics": report.hidden_topics,
        "missing_topics": Vec::from_iter(streams.iter().flat_map(|streams| &streams.missing_topics)),
        "subtopologies": subtopologies,
    });
    (fields, text)
}

/// The title of the column with a group's offsets, and the cell of a partition without one.
pub(super) fn offset_column(is_share: bool) -> (&'static str, &'static str) {
    if is_share { ("START OFFSET", "not started") } else { ("COMMITTED OFFSET", "never committed") }
}

fn tasks(group: &Group, streams: &StreamsDetails) -> String {
    let mut text = String::new();
    if !streams.missing_topics.is_empty() {
        text += &(escaped(format!("missing topics: {}", streams.missing_topics.join(" "))) + "\n");
    }
    let members = group.members.iter().filter_map(|member| {
        let own = streams.members.get(&member.id)?;
        let [id, client_id, host, _] = member_row(member);
        Some([id, client_id, host, own.process_id.clone(), indexes(&own.active), indexes(&own.standby)])
    });
    if !group.members.is_empty() {
        let header = ["MEMBER", "CLIENT ID", "HOST", "PROCESS", "ACTIVE TASKS", "STANDBY TASKS"];
        text += &table(header, &Vec::from_iter(members));
    }
    text
}

fn topology(streams: Option<&StreamsDetails>) -> (Vec<Value>, String) {
    let names = |topics: &[String]| if topics.is_empty() { "none".to_owned() } else { topics.join(" ") };
    let rows = streams.iter().flat_map(|streams| &streams.subtopologies).map(|part| {
        row! {
            "subtopology": part.id,
            "source_topics": part.sources => names(&part.sources),
            "repartition_sink_topics": part.repartition_sinks => names(&part.repartition_sinks),
            "changelog_topics": part.changelogs => names(&part.changelogs),
        }
    });
    tabulate(["SUBTOPOLOGY", "SOURCE TOPICS", "REPARTITION SINKS", "CHANGELOGS"], rows)
}

fn member_json(member: &Member, streams: Option<&StreamsDetails>) -> Value {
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
    let lists = assignment.into_iter().flatten();
    lists.flat_map(|(name, indexes)| indexes.iter().map(move |index| (name, index)))
}

fn member_row(member: &Member) -> [String; 4] {
    let id = match &member.instance {
        Some(instance) => format!("{} (static: {instance})", member.id),
        None => member.id.clone(),
    };
    let partitions = member.assignment.as_ref().map_or_else(|| "unknown".to_owned(), indexes);
    [id, member.client_id.clone(), member.host.clone(), partitions]
}

/// Formats partitions by topic or subtopology: `a:0,1 b:2`.
fn indexes(assignment: &BTreeMap<String, Vec<i32>>) -> String {
    let assigned = assignment.iter().filter(|(_, partitions)| !partitions.is_empty());
    let assigned = assigned.map(|(name, partitions)| format!("{name}:{}", list(partitions)));
    assigned.reduce(|first, next| first + " " + &next).unwrap_or_else(|| "none".to_owned())
}

fn partition_row(report: &DetailedReport, partition: &PartitionLag) -> Row<5> {
    let absent =
        if report.is_unavailable(partition) { "not available" } else { offset_column(report.is_share()).1 };
    let (end, status) = match partition.log_end {
        LogEnd::Offset(end) if report.is_unavailable(partition) => (Some(end), "unavailable"),
        LogEnd::Offset(end) => (Some(end), "ok"),
        LogEnd::NoLeader => (None, "no_leader"),
        LogEnd::Deleted => (None, "topic_deleted"),
    };
    let row = row! {
        "topic": partition.topic, "partition": partition.index,
        "committed_offset": partition.committed => cell_or(partition.committed, absent),
        "end_offset": end => cell_or(end, &status.replace('_', " ")),
        "lag": report.lag(partition) => cell_or(report.lag(partition), "unknown"),
    };
    row.with(json!({ "status": status }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::groups::Report;

    #[test]
    fn a_description_contains_members_and_the_reason_of_an_unknown_lag() {
        let member = Member {
            id: "c-1".to_owned(),
            instance: Some("i".to_owned()),
            client_id: "c".to_owned(),
            host: "10.0.0.7".to_owned(),
            assignment: Some([("t".to_owned(), vec![0, 1])].into()),
        };
        let group = Group {
            name: "g".to_owned(),
            state: "Stable".to_owned(),
            assignor: "range".to_owned(),
            coordinator: (2, "h:9092".to_owned()),
            members: vec![member.clone(), Member { instance: None, assignment: Some([].into()), ..member }],
        };
        let partition =
            |index, committed, log_end| PartitionLag { topic: "t".to_owned(), index, committed, log_end };
        let partitions = [
            partition(0, Some(4), LogEnd::Offset(7)),
            partition(1, None, LogEnd::Offset(7)),
            partition(2, Some(1), LogEnd::NoLeader),
        ];
        let expected = "\
g  state Stable  assignor range  coordinator 2 (h:9092)  2 members  lag 3
  MEMBER           CLIENT ID  HOST      PARTITIONS
  c-1 (static: i)  c          10.0.0.7  t:0,1
  c-1              c          10.0.0.7  none
  TOPIC  PARTITION  COMMITTED OFFSET  LOG END OFFSET  LAG
  t      0          4                 7               3
  t      1          never committed   7               unknown
  t      2          1                 no leader       unknown
";
        let report = Report {
            protocol: "classic",
            group: None,
            partitions: partitions.into(),
            has_hidden_topics: false,
        };
        assert_eq!(description(&group, &report.into()).1, expected);
    }
}
