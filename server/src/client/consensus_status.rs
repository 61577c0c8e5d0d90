//! `quorate consensus status`: describes the controller quorum.

use std::{collections::BTreeMap, fmt::Write as _};

use quorate_consensus::runtime::Runtime;
use quorate_core::{
    broker::{TAG_CHANGE, TAG_PROBLEM, TAG_WARNING},
    protocol::bodies::{
        DescribeQuorumResponse, MetadataRequest, MetadataResponse, describe_quorum_response::ReplicaState,
    },
};

use super::{
    cluster_client::{AttemptError, ClusterClient},
    describe_quorum::{describe_request, is_missing, metadata_partition, tagged_text},
    table::table,
};
use crate::{cli::ClusterArgs, escape::escaped};

/// Prints the leader, voters, learners and observers, a membership change in progress, and recommended actions.
///
/// # Errors
/// The message for the user.
pub(crate) async fn run(cluster: &ClusterArgs, runtime: Runtime) -> Result<(), String> {
    let mut cluster = ClusterClient::new(cluster, runtime);
    let described = cluster.retry(async |cluster| {
        let quorum = cluster.send(&describe_request()).await?;
        // Without an active controller, the reason for that is the status.
        let error = if cluster.has_controller() { AttemptError::Retriable } else { AttemptError::Fatal };
        metadata_partition(&quorum).map_err(error)?;
        let now_ms = cluster.runtime.clock.wall_ms();
        // It adds only the addresses of observers, and a broker that has not joined sends no response.
        let brokers = cluster.send(&MetadataRequest::default().with_topics(Some(Vec::new()))).await;
        describe(&quorum, &brokers.unwrap_or_default(), now_ms).map_err(error)
    });
    output!("{}", described.await?);
    Ok(())
}

/// A voter, learner or observer.
struct Row {
    node: i32,
    role: &'static str,
    endpoint: String,
    lag: Option<i64>,
    last_contact_ms: Option<i64>,
    problem: Option<String>,
    is_missing: bool,
}

fn describe(
    quorum: &DescribeQuorumResponse,
    brokers: &MetadataResponse,
    now_ms: i64,
) -> Result<String, String> {
    let partition = metadata_partition(quorum)?;
    let listed = quorum.nodes.iter().filter_map(|node| {
        let listener = node.listeners.first()?;
        Some((node.node_id.0, format!("{}:{}", listener.host.as_str(), listener.port)))
    });
    let members: BTreeMap<i32, String> = listed.collect();
    let endpoint = |node: i32| {
        let broker = brokers.brokers.iter().find(|broker| broker.node_id.0 == node);
        let broker = broker.map(|broker| format!("{}:{}", broker.host.as_str(), broker.port));
        members.get(&node).cloned().or(broker).unwrap_or_else(|| "-".to_owned())
    };
    let row = |role: &'static str, replica: &ReplicaState| Row {
        node: replica.replica_id.0,
        role,
        endpoint: endpoint(replica.replica_id.0),
        lag: (replica.log_end_offset >= 0)
            .then(|| (partition.high_watermark - replica.log_end_offset).max(0)),
        last_contact_ms: (replica.last_fetch_timestamp >= 0)
            .then(|| (now_ms - replica.last_fetch_timestamp).max(0)),
        problem: tagged_text(&replica.unknown_tagged_fields, TAG_PROBLEM),
        is_missing: is_missing(replica, now_ms),
    };
    let voters = partition.current_voters.iter().map(|replica| {
        row(if replica.replica_id == partition.leader_id { "leader" } else { "voter" }, replica)
    });
    let others = partition.observers.iter().map(|replica| {
        row(if members.contains_key(&replica.replica_id.0) { "learner" } else { "observer" }, replica)
    });
    let rows: Vec<Row> = voters.chain(others).collect();
    let change = tagged_text(&quorum.unknown_tagged_fields, TAG_CHANGE);
    let mut out = format!(
        "leader: node {}, epoch {}, high watermark {}\n",
        partition.leader_id.0, partition.leader_epoch, partition.high_watermark
    );
    let cells: Vec<[String; 6]> = rows.iter().map(cells).collect();
    out.push_str(&table(["NODE", "ROLE", "ENDPOINT", "LAG", "LAST CONTACT", "PROBLEM"], &cells));
    // Writing to a String does not fail.
    let _ = writeln!(out, "membership change: {}", escaped(change.as_deref().unwrap_or("none")));
    let warning = tagged_text(&quorum.unknown_tagged_fields, TAG_WARNING);
    for advice in advice(&rows, change.is_some()).into_iter().chain(warning) {
        let _ = writeln!(out, "to do: {}", escaped(advice));
    }
    Ok(out)
}

/// The cells of a member's row.
fn cells(row: &Row) -> [String; 6] {
    let or_none = |cell: Option<String>| cell.unwrap_or_else(|| "-".to_owned());
    #[expect(clippy::cast_precision_loss, reason = "a time to one decimal")]
    let contact = row.last_contact_ms.map(|ms| format!("{:.1} s", ms as f64 / 1000.0));
    [
        row.node.to_string(),
        row.role.to_owned(),
        row.endpoint.clone(),
        or_none(row.lag.map(|lag| lag.to_string())),
        or_none(contact),
        row.problem.clone().unwrap_or_default(),
    ]
}

/// Recommends actions, the most urgent first.
fn advice(rows: &[Row], is_changing: bool) -> Vec<String> {
    let is_voter = |row: &&Row| matches!(row.role, "leader" | "voter");
    let voters = rows.iter().filter(is_voter).count();
    let missing: Vec<&Row> = rows.iter().filter(|row| row.role == "voter" && row.is_missing).collect();
    let mut advice: Vec<String> = missing
        .iter()
        .map(|row| {
            format!(
                "voter {0} does not respond, see PROBLEM: start it, repair its network, or mount its disk. If its disk is \
                 lost, mount an empty one, run 'quorate log-dirs accept-loss FILE' there (FILE is its configuration), start \
                 it, and replace the voter: quorate consensus remove-voter {0}; quorate consensus add-voter {0} {1}",
                row.node, row.endpoint
            )
        })
        .collect();
    if !missing.is_empty() && (voters - missing.len() - 1) * 2 <= voters {
        advice.insert(
            0,
            format!(
                "{} of {voters} voters do not respond: restore them soon, as the metadata cannot change after the failure \
                 of one more",
                missing.len()
            ),
        );
    }
    let learners = rows.iter().filter(|row| row.role == "learner" && !is_changing);
    advice.extend(learners.map(|row| {
        format!(
            "node {0} is a learner and does not vote. Make it a voter: quorate consensus add-voter {0} {1}; or cancel its \
             addition: quorate consensus remove-voter {0}",
            row.node, row.endpoint
        )
    }));
    advice
}

#[cfg(test)]
mod tests {
    use quorate_core::protocol::{
        bodies::{describe_quorum_response::*, text as kafka_text},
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
        let text = describe(&quorum, &MetadataResponse::default(), 99_000).unwrap();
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
        let error = describe(&described(partition, &[]), &MetadataResponse::default(), 0).unwrap_err();
        assert_eq!(error, "There is no leader; waiting for an election.");
    }
}
