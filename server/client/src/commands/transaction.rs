//! `quorate transaction`: lists, describes and aborts transactions.

use serde_json::{Value, json};

use super::args::{TransactionCommand, TransactionTarget};
use crate::{
    cluster::ClusterClient,
    terminal::{
        json,
        table::{self, table},
    },
    transactions::{self, OPEN_STATES, OpenTransaction, Owner, missing_coordinator},
};

/// Runs the command.
///
/// # Errors
/// The message for the user.
pub(crate) async fn run(command: &TransactionCommand, mut cluster: ClusterClient) -> Result<(), String> {
    let cluster = &mut cluster;
    match command {
        TransactionCommand::List { open, .. } => list(cluster, if *open { &OPEN_STATES } else { &[] }).await,
        TransactionCommand::Describe(args) => match args.target() {
            TransactionTarget::Id(id) => describe(cluster, id).await,
            TransactionTarget::Topic(topic, partition) => describe_topic(cluster, topic, partition).await,
        },
        TransactionCommand::Abort(args) => match args.target() {
            TransactionTarget::Id(id) => {
                transactions::abort(cluster, id).await?;
                json::print(json!({ "transactional_id": id }));
                textln!("aborted the transaction of '{id}'");
                Ok(())
            }
            TransactionTarget::Topic(topic, partition) => abort_hanging(cluster, topic, partition).await,
        },
    }
}

async fn list(cluster: &mut ClusterClient, states: &[&str]) -> Result<(), String> {
    let listed = cluster.retry(async |cluster| transactions::list_in_states(cluster, states).await).await?;
    if !listed.is_complete {
        errorln!("quorate: transactional ids may be missing: {}", missing_coordinator());
    }
    let items = listed.ids.iter().map(|(id, one)| {
        json!({ "transactional_id": id, "state": one.state, "producer_id": one.producer_id, "coordinator": one.coordinator })
    });
    json::print(json!({ "transactions": Vec::from_iter(items), "complete": listed.is_complete }));
    let rows = listed.ids.into_iter().map(|(id, listed)| {
        [id, listed.state, listed.producer_id.to_string(), listed.coordinator.to_string()]
    });
    text!("{}", table(["TRANSACTIONAL ID", "STATE", "PRODUCER ID", "COORDINATOR"], &Vec::from_iter(rows)));
    Ok(())
}

async fn describe(cluster: &mut ClusterClient, id: &str) -> Result<(), String> {
    let described = cluster.retry(async |cluster| transactions::describe(cluster, id).await).await?;
    let state = described.transaction_state.as_str();
    let summary = format!(
        "{id}  state {state}  producer id {}  epoch {}  timeout {} ms",
        described.producer_id.0, described.producer_epoch, described.transaction_timeout_ms
    );
    let age_ms = cluster.runtime.clock.wall_ms().saturating_sub(described.transaction_start_time_ms).max(0);
    let is_open = OPEN_STATES.contains(&state);
    let partitions = described.topics.iter().filter(|_| is_open).flat_map(|added| {
        added.partitions.iter().map(|index| json!({ "topic": added.topic.as_str(), "partition": index }))
    });
    json::print(json!({
        "transactional_id": id,
        "state": state,
        "producer_id": described.producer_id.0,
        "producer_epoch": described.producer_epoch,
        "timeout_ms": described.transaction_timeout_ms,
        "age_ms": is_open.then_some(age_ms),
        "partitions": Vec::from_iter(partitions),
    }));
    if is_open {
        textln!("{summary}  open for {age_ms} ms");
        let rows =
            described.topics.iter().map(|added| [added.topic.to_string(), table::list(&added.partitions)]);
        table(["TOPIC", "PARTITIONS"], &Vec::from_iter(rows)).lines().for_each(|line| textln!("  {line}"));
    } else {
        textln!("{summary}");
    }
    Ok(())
}

async fn describe_topic(
    cluster: &mut ClusterClient,
    topic: &str,
    partition: Option<i32>,
) -> Result<(), String> {
    let found = cluster.retry(async |cluster| transactions::open_in(cluster, topic, partition).await).await?;
    if found.iter().any(|(_, owner)| *owner == Owner::Unknown) {
        errorln!("quorate: {}", missing_coordinator());
    }
    let found = Vec::from_iter(found.into_iter().map(|(open, owner)| {
        let (state, id) = match owner {
            Owner::Id { id, state } => (state, id),
            Owner::Hidden => ("hidden".to_owned(), String::new()),
            Owner::Hanging => ("hanging".to_owned(), String::new()),
            Owner::Unknown => ("unknown".to_owned(), String::new()),
        };
        (open, state, id)
    }));
    let items = found.iter().map(|(open, state, id)| {
        json::merged(open_json(open), json!({ "state": state, "transactional_id": json::non_empty(id) }))
    });
    json::print(json!({ "topic": topic, "transactions": Vec::from_iter(items) }));
    let rows = found.into_iter().map(|(open, state, id)| {
        [
            open.partition.to_string(),
            open.first_offset.to_string(),
            open.producer_id.to_string(),
            open.producer_epoch.to_string(),
            state,
            id,
        ]
    });
    let header = ["PARTITION", "FIRST OFFSET", "PRODUCER ID", "EPOCH", "STATE", "TRANSACTIONAL ID"];
    text!("{}", table(header, &Vec::from_iter(rows)));
    Ok(())
}

async fn abort_hanging(
    cluster: &mut ClusterClient,
    topic: &str,
    partition: Option<i32>,
) -> Result<(), String> {
    json::print(json!({ "topic": topic, "transactions": [] }));
    let print = |open: &OpenTransaction| {
        json::push("transactions", open_json(open));
        textln!(
            "aborted the hanging transaction of producer {} at offset {} of partition {}",
            open.producer_id,
            open.first_offset,
            open.partition
        );
    };
    if transactions::abort_all_hanging(cluster, topic, partition, print).await? == 0 {
        textln!("no transaction is open");
    }
    Ok(())
}

fn open_json(open: &OpenTransaction) -> Value {
    json!({
        "partition": open.partition,
        "first_offset": open.first_offset,
        "producer_id": open.producer_id,
        "producer_epoch": open.producer_epoch,
    })
}
