//! `quorate consensus status`, `add-voter` and `remove-voter`.

use super::args::QuorumCommand;
use crate::{
    cluster::ClusterClient,
    quorum::{self, Member, QuorumStatus, Role},
    terminal::{escape::escaped, table::table},
};

pub(super) async fn run(command: &QuorumCommand, mut cluster: ClusterClient) -> Result<(), String> {
    match command {
        QuorumCommand::AddVoter(args) => {
            let endpoint =
                args.endpoint.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
            let Some((host, port)) = endpoint.filter(|(host, _)| !host.is_empty()) else {
                return Err(format!("'{}' is not HOST:PORT", args.endpoint));
            };
            quorum::add_voter(&mut cluster, args.node, host, port).await?;
            outputln!("node {} is a voter", args.node);
        }
        QuorumCommand::RemoveVoter(args) => {
            quorum::remove_voter(&mut cluster, args.node).await?;
            outputln!("node {} is no longer a voter", args.node);
        }
        QuorumCommand::Status(_) => {
            output!("{}", description(&cluster.retry(quorum::status).await?));
        }
    }
    Ok(())
}

fn description(status: &QuorumStatus) -> String {
    let QuorumStatus { leader, epoch, high_watermark, members, change, advice } = status;
    let mut text = format!("leader: node {leader}, epoch {epoch}, high watermark {high_watermark}\n");
    let rows: Vec<[String; 6]> = members.iter().map(cells).collect();
    text += &table(["NODE", "ROLE", "ENDPOINT", "LAG", "LAST CONTACT", "PROBLEM"], &rows);
    text += &format!("membership change: {}\n", escaped(change.as_deref().unwrap_or("none")));
    text.extend(advice.iter().map(|advice| format!("to do: {}\n", escaped(advice))));
    text
}

/// The cells of a member's row.
fn cells(member: &Member) -> [String; 6] {
    let role = match member.role {
        Role::Leader => "leader",
        Role::Voter => "voter",
        Role::Learner => "learner",
        Role::Observer => "observer",
    };
    let or_none = |cell: Option<String>| cell.unwrap_or_else(|| "-".to_owned());
    #[expect(clippy::cast_precision_loss, reason = "a time to one decimal")]
    let contact = member.last_contact_ms.map(|ms| format!("{:.1} s", ms as f64 / 1000.0));
    [
        member.node.to_string(),
        role.to_owned(),
        or_none(member.endpoint.clone()),
        or_none(member.lag.map(|lag| lag.to_string())),
        or_none(contact),
        member.problem.clone().unwrap_or_default(),
    ]
}

#[cfg(test)]
mod tests {
    use quorate_protocol::{
        bodies::{MetadataResponse, describe_quorum_response::*, text as kafka_text},
        errors::ErrorCode,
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
        let text = description(&QuorumStatus::new(&quorum, &MetadataResponse::default(), 99_000).unwrap());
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
    fn without_a_leader_the_status_is_the_reason_for_that() {
        let partition = PartitionData::default()
            .with_error_code(ErrorCode::NOT_LEADER_OR_FOLLOWER.0)
            .with_error_message(Some(kafka_text("There is no leader; waiting for an election.")));
        let error =
            QuorumStatus::new(&described(partition, &[]), &MetadataResponse::default(), 0).unwrap_err();
        assert_eq!(error, "There is no leader; waiting for an election.");
    }
}
