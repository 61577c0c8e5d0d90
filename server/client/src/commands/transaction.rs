//! `quorate transaction`: lists, describes and aborts transactions.

use super::args::{TransactionCommand, TransactionTarget};
use crate::{
    cluster::ClusterClient,
    terminal::table::{self, table},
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
            TransactionTarget::Id(id) => transactions::abort(cluster, id)
                .await
                .map(|()| outputln!("aborted the transaction of '{id}'")),
            TransactionTarget::Topic(topic, partition) => abort_hanging(cluster, topic, partition).await,
        },
    }
}

async fn list(cluster: &mut ClusterClient, states: &[&str]) -> Result<(), String> {
    let listed = cluster.retry(async |cluster| transactions::list_in_states(cluster, states).await).await?;
    if !listed.is_complete {
        errorln!("quorate: transactional ids may be missing: {}", missing_coordinator());
    }
    let rows = listed.ids.into_iter().map(|(id, listed)| {
        [id, listed.state, listed.producer_id.to_string(), listed.coordinator.to_string()]
    });
    output!("{}", table(["TRANSACTIONAL ID", "STATE", "PRODUCER ID", "COORDINATOR"], &Vec::from_iter(rows)));
    Ok(())
}

async fn describe(cluster: &mut ClusterClient, id: &str) -> Result<(), String> {
    let described = cluster.retry(async |cluster| transactions::describe(cluster, id).await).await?;
    let state = described.transaction_state.as_str();
    let summary = format!(
        "{id}  state {state}  producer id {}  epoch {}  timeout {} ms",
        described.producer_id.0, described.producer_epoch, described.transaction_timeout_ms
    );
    if OPEN_STATES.contains(&state) {
        let age_ms =
            cluster.runtime.clock.wall_ms().saturating_sub(described.transaction_start_time_ms).max(0);
        outputln!("{summary}  open for {age_ms} ms");
        let rows =
            described.topics.iter().map(|added| [added.topic.to_string(), table::list(&added.partitions)]);
        table(["TOPIC", "PARTITIONS"], &Vec::from_iter(rows)).lines().for_each(|line| outputln!("  {line}"));
    } else {
        outputln!("{summary}");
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
    let rows = found.into_iter().map(|(open, owner)| {
        let (state, id) = match owner {
            Owner::Id { id, state } => (state, id),
            Owner::Hidden => ("hidden".to_owned(), String::new()),
            Owner::Hanging => ("hanging".to_owned(), String::new()),
            Owner::Unknown => ("unknown".to_owned(), String::new()),
        };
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
    output!("{}", table(header, &Vec::from_iter(rows)));
    Ok(())
}

async fn abort_hanging(
    cluster: &mut ClusterClient,
    topic: &str,
    partition: Option<i32>,
) -> Result<(), String> {
    let print = |open: &OpenTransaction| {
        outputln!(
            "aborted the hanging transaction of producer {} at offset {} of partition {}",
            open.producer_id,
            open.first_offset,
            open.partition
        );
    };
    if transactions::abort_all_hanging(cluster, topic, partition, print).await? == 0 {
        outputln!("no transaction is open");
    }
    Ok(())
}
