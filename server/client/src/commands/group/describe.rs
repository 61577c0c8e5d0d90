//! `quorate group describe`: the state of a group, its members, and its offsets.

use crate::{
    groups::{Group, LogEnd, Member, PartitionLag},
    terminal::{escape::escaped, plural::plural, table::table},
};

/// Formats a group with its members and partitions.
pub(super) fn description(group: &Group, partitions: &[PartitionLag]) -> String {
    let (node, endpoint) = &group.coordinator;
    let mut text = format!("{}  state {}", group.name, group.state);
    if !group.assignor.is_empty() {
        text += &format!("  assignor {}", group.assignor);
    }
    text += &format!("  coordinator {node} ({endpoint})  {}", plural(group.members.len(), "member"));
    text += &format!("  lag {}", partitions.iter().filter_map(PartitionLag::lag).sum::<i64>());
    text = escaped(text) + "\n";
    if !group.members.is_empty() {
        let rows: Vec<[String; 4]> = group.members.iter().map(member_row).collect();
        text += &indented(&table(["MEMBER", "CLIENT ID", "HOST", "PARTITIONS"], &rows));
    }
    if !partitions.is_empty() {
        let rows: Vec<[String; 5]> = partitions.iter().map(partition_row).collect();
        let header = ["TOPIC", "PARTITION", "COMMITTED OFFSET", "LOG END OFFSET", "LAG"];
        text += &indented(&table(header, &rows));
    }
    text
}

fn member_row(member: &Member) -> [String; 4] {
    let id = match &member.instance {
        Some(instance) => format!("{} (static: {instance})", member.id),
        None => member.id.clone(),
    };
    let partitions = match &member.assignment {
        None => "unknown".to_owned(),
        Some(assignment) if assignment.values().all(Vec::is_empty) => "none".to_owned(),
        Some(assignment) => {
            let topics = assignment.iter().filter(|(_, partitions)| !partitions.is_empty());
            let topics = topics.map(|(topic, partitions)| {
                let partitions: Vec<String> = partitions.iter().map(i32::to_string).collect();
                format!("{topic}:{}", partitions.join(","))
            });
            topics.collect::<Vec<_>>().join(" ")
        }
    };
    [id, member.client_id.clone(), member.host.clone(), partitions]
}

fn partition_row(partition: &PartitionLag) -> [String; 5] {
    let committed = partition.committed.map_or_else(|| "never committed".to_owned(), |at| at.to_string());
    let end = match partition.log_end {
        LogEnd::Offset(end) => end.to_string(),
        LogEnd::NoLeader => "no leader".to_owned(),
        LogEnd::Deleted => "topic deleted".to_owned(),
    };
    let lag = partition.lag().map_or_else(|| "unknown".to_owned(), |lag| lag.to_string());
    [partition.topic.clone(), partition.index.to_string(), committed, end, lag]
}

fn indented(table: &str) -> String {
    table.lines().map(|line| format!("  {line}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!(description(&group, &partitions), expected);
    }
}
