//! The output of `quorate consensus status`.

use quorate_metadata::{
    report::NodeReport,
    switch::{Switch, SwitchStep},
};
use serde_json::{Value, json};

use crate::{
    quorum::{Member, QuorumStatus},
    terminal::{
        Output,
        escape::escaped,
        json,
        table::{Row, cell_or, tabulate},
    },
};

pub(super) fn description(status: &QuorumStatus) -> Output {
    let QuorumStatus { leader, epoch, high_watermark, members, change, report, advice } = status;
    let mut text = format!("leader: node {leader}, epoch {epoch}, high watermark {high_watermark}\n");
    let header = ["NODE", "ROLE", "ENDPOINT", "LAG", "LAST CONTACT", "PROBLEM"];
    let (members, table) = tabulate(header, members.iter().map(row));
    text += &table;
    text += &format!("membership change: {}\n", escaped(change.as_deref().unwrap_or("none")));
    text.extend(report.iter().flat_map(generation_lines).map(|line| escaped(line) + "\n"));
    text.extend(advice.iter().map(|advice| format!("to do: {}\n", escaped(advice))));
    let report = report.as_ref();
    let switch = report.and_then(|report| report.switch.as_ref());
    let switch = switch.filter(|switch| switch.step != SwitchStep::Finalized);
    let fields = json!({
        "leader": leader,
        "leader_epoch": epoch,
        "high_watermark": high_watermark,
        "members": members,
        "membership_change": change,
        "backend": report.map(|report| &report.backend),
        "generation": report.map(|report| report.number),
        "switch": switch.map(switch_fields),
        "waiting_for": Vec::from_iter(report.iter().flat_map(|report| &report.waiting_for)),
        "warnings": advice,
    });
    Output::new(fields, text)
}

pub(super) fn switch_fields(switch: &Switch) -> Value {
    json!({
        "backend": switch.target.backend,
        "generation": switch.target.number,
        "source_backend": switch.source_backend,
        "step": switch.step.name(),
        "problem": json::non_empty(&switch.reason),
    })
}

fn generation_lines(report: &NodeReport) -> Vec<String> {
    let backend = format!("backend: {}, generation {}", report.backend, report.number);
    let switch =
        format!("switch: {}", report.switch.as_ref().and_then(switch_text).as_deref().unwrap_or("none"));
    let waiting = report.waiting_for.iter().map(|reason| format!("waiting for {reason}"));
    [backend, switch].into_iter().chain(waiting).collect()
}

fn switch_text(switch: &Switch) -> Option<String> {
    let step = match switch.step {
        SwitchStep::Preparing | SwitchStep::Prepared => switch.step.name(),
        SwitchStep::Barrier => "copying",
        SwitchStep::Adopted => "not finalized",
        SwitchStep::Finalized => return None,
        SwitchStep::Cancelled => &format!("cancelled: {}", switch.reason),
        SwitchStep::Rehearsed => "dry run passed",
    };
    Some(format!("to {}, {step}", switch.target.backend))
}

fn row(member: &Member) -> Row<6> {
    #[expect(clippy::cast_precision_loss, reason = "a time to one decimal")]
    let contact = member.last_contact_ms.map(|ms| format!("{:.1} s", ms as f64 / 1000.0));
    row! {
        "node": member.node,
        "role": member.role.name(),
        "endpoint": member.endpoint => cell_or(member.endpoint.as_ref(), "-"),
        "lag": member.lag => cell_or(member.lag, "-"),
        "contact_age_ms": member.last_contact_ms => cell_or(contact, "-"),
        "problem": member.problem,
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::{
        bodies::{MetadataResponse, describe_quorum_response::*, text as kafka_text},
        errors::ErrorCode,
        tags::TAG_REPORT,
    };

    use super::*;

    fn replica(node: i32, end: i64, at: i64) -> ReplicaState {
        ReplicaState::default()
            .with_replica_id(node.into())
            .with_log_end_offset(end)
            .with_last_fetch_timestamp(at)
    }

    fn described(partition: PartitionData, members: &[i32]) -> DescribeQuorumResponse {
        let node = |node: &i32| {
            let listener = Listener::default().with_host(kafka_text(format!("h{node}"))).with_port(9093);
            Node::default().with_node_id((*node).into()).with_listeners(vec![listener])
        };
        let topic = TopicData::default().with_partitions(vec![partition]);
        DescribeQuorumResponse::default()
            .with_topics(vec![topic])
            .with_nodes(members.iter().map(node).collect())
    }

    #[test]
    fn the_status_contains_commands_for_missing_voters_and_remaining_learners() {
        let partition = PartitionData::default()
            .with_leader_id(1.into())
            .with_leader_epoch(7)
            .with_high_watermark(120)
            .with_current_voters(vec![replica(1, 120, 99_000), replica(2, 118, 98_000), replica(3, 5, 1_000)])
            .with_observers(vec![replica(4, -1, -1), replica(5, 119, 98_500)]);
        let quorum = described(partition, &[1, 2, 3, 4]);
        let text =
            description(&QuorumStatus::new(&quorum, &MetadataResponse::default(), 99_000).unwrap()).text;
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines[0], "leader: node 1, epoch 7, high watermark 120");
        assert_eq!(
            lines[3].split_whitespace().collect::<Vec<_>>(),
            ["2", "voter", "h2:9093", "2", "1.0", "s"]
        );
        assert!(lines[5].starts_with("4     learner   h4:9093"), "{text}");
        assert!(lines[6].starts_with("5     observer"), "{text}");
        assert_eq!(lines[7], "membership change: none");
        assert!(lines[8].starts_with("to do: 1 of 3 voters do not respond"), "{text}");
        assert!(text.contains("to do: voter 3 does not respond, see PROBLEM"), "{text}");
        assert!(
            text.contains("quorate consensus remove-voter 3; quorate consensus add-voter 3 h3:9093"),
            "{text}"
        );
        assert!(text.contains("Make it a voter: quorate consensus add-voter 4 h4:9093"), "{text}");
    }

    #[test]
    fn the_status_has_the_step_of_a_switch_and_its_next_command() {
        let status = |step, error: ErrorCode| {
            let mut switch = Switch { step, reason: "a\nb".into(), ..Switch::default() };
            switch.target.backend = "etcd".into();
            let report = NodeReport {
                backend: "raftrs".into(),
                number: 1,
                switch: Some(switch),
                ..Default::default()
            };
            let quorum = described(PartitionData::default().with_error_code(error.0), &[])
                .with_unknown_tagged_field(TAG_REPORT, report.to_bytes());
            QuorumStatus::new(&quorum, &MetadataResponse::default(), 0)
        };
        for (step, end) in [
            (SwitchStep::Preparing, "\nbackend: raftrs, generation 1\nswitch: to etcd, preparing\n"),
            (SwitchStep::Prepared, "quorate consensus cancel\n"),
            (SwitchStep::Adopted, "quorate consensus finalize\n"),
            (SwitchStep::Finalized, "switch: none\n"),
            (SwitchStep::Cancelled, &format!("to etcd, cancelled: {}\n", escaped("a\nb"))),
        ] {
            let text = description(&status(step, ErrorCode::NONE).unwrap()).text;
            assert!(text.ends_with(end), "{text}");
        }
        let error = status(SwitchStep::Barrier, ErrorCode::NOT_LEADER_OR_FOLLOWER).unwrap_err();
        assert!(error.starts_with("the switch to etcd has passed its barrier"), "{error}");
    }

    #[test]
    fn without_a_leader_the_status_is_the_reason_for_that() {
        let partition = PartitionData::default()
            .with_error_code(ErrorCode::NOT_LEADER_OR_FOLLOWER.0)
            .with_error_message(Some(kafka_text("There is no leader; waiting for an election.")));
        let error =
            QuorumStatus::new(&described(partition, &[]), &MetadataResponse::default(), 0).unwrap_err();
        assert_eq!(error, "There is no leader; waiting for an election.");
    }
}
