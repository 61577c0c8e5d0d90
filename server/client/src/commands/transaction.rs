//! `quorate transaction`: lists, describes and aborts transactions.

use serde_json::json;

use super::{
    Context,
    args::{TransactionCommand, TransactionTarget},
};
use crate::{
    Error,
    cluster::ClusterClient,
    terminal::{
        Output,
        escape::escaped,
        json,
        table::{self, indented, table},
    },
    transactions::{self, OPEN_STATES, OpenTransaction, Owner, missing_coordinator},
};

/// Runs the command.
pub(crate) async fn run(command: &TransactionCommand, cx: &mut Context<'_>) -> Result<(), Error> {
    let output = match command {
        TransactionCommand::List { open, .. } => list(cx.cluster, *open).await?,
        TransactionCommand::Describe(args) => match args.target() {
            TransactionTarget::Id(id) => describe(cx.cluster, id).await?,
            TransactionTarget::Topic(topic, partition) => {
                describe_topic(cx.cluster, topic, partition).await?
            }
        },
        TransactionCommand::Abort(args) => match args.target() {
            TransactionTarget::Id(id) => {
                transactions::try_abort(cx.cluster, id).await?;
                Output::line(json!({ "transactional_id": id }), format!("aborted the transaction of '{id}'"))
            }
            TransactionTarget::Topic(topic, partition) => return abort_hanging(cx, topic, partition).await,
        },
    };
    cx.out.print(output);
    Ok(())
}

async fn list(cluster: &mut ClusterClient, only_open: bool) -> Result<Output, Error> {
    let states: &[&str] = if only_open { &OPEN_STATES } else { &[] };
    let listed =
        cluster.with_retries(async |cluster| transactions::list_in_states(cluster, states).await).await?;
    if !listed.is_complete {
        errorln!("quorate: transactional ids may be missing: {}", missing_coordinator());
    }
    let rows = listed.ids.iter().map(|(id, one)| {
        row! { "transactional_id": id, "state": one.state, "producer_id": one.producer_id, "coordinator": one.coordinator }
    });
    let header = ["TRANSACTIONAL ID", "STATE", "PRODUCER ID", "COORDINATOR"];
    Ok(Output::table("transactions", header, rows).with(json!({ "complete": listed.is_complete })))
}

async fn describe(cluster: &mut ClusterClient, id: &str) -> Result<Output, Error> {
    let described = cluster.with_retries(async |cluster| transactions::describe(cluster, id).await).await?;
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
    let fields = json!({
        "transactional_id": id,
        "state": state,
        "producer_id": described.producer_id.0,
        "producer_epoch": described.producer_epoch,
        "timeout_ms": described.transaction_timeout_ms,
        "age_ms": is_open.then_some(age_ms),
        "partitions": Vec::from_iter(partitions),
    });
    if !is_open {
        return Ok(Output::line(fields, summary));
    }
    let rows = described.topics.iter().map(|added| [added.topic.to_string(), table::list(&added.partitions)]);
    let topics = indented(&table(["TOPIC", "PARTITIONS"], &Vec::from_iter(rows)));
    Ok(Output::new(fields, format!("{}  open for {age_ms} ms\n{topics}", escaped(summary))))
}

async fn describe_topic(
    cluster: &mut ClusterClient,
    topic: &str,
    partition: Option<i32>,
) -> Result<Output, Error> {
    let found =
        cluster.with_retries(async |cluster| transactions::open_in(cluster, topic, partition).await).await?;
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
        row! {
            "partition": open.partition, "first_offset": open.first_offset, "producer_id": open.producer_id,
            "producer_epoch": open.producer_epoch, "state": state, "transactional_id": json::non_empty(&id),
        }
    });
    let header = ["PARTITION", "FIRST OFFSET", "PRODUCER ID", "EPOCH", "STATE", "TRANSACTIONAL ID"];
    Ok(Output::table("transactions", header, rows).with(json!({ "topic": topic })))
}

async fn abort_hanging(cx: &mut Context<'_>, topic: &str, partition: Option<i32>) -> Result<(), Error> {
    cx.out.set(json!({ "topic": topic, "transactions": [] }));
    let print = |open: &OpenTransaction| {
        let OpenTransaction { partition, first_offset, producer_id, producer_epoch, .. } = open;
        let item = json!({
            "partition": partition, "first_offset": first_offset, "producer_id": producer_id, "producer_epoch": producer_epoch,
        });
        cx.out.push("transactions", item);
        cx.out.line(format!(
            "aborted the hanging transaction of producer {producer_id} at offset {first_offset} of partition {partition}"
        ));
    };
    if transactions::abort_each_hanging(cx.cluster, topic, partition, print).await? == 0 {
        cx.out.line("no transaction is open");
    }
    Ok(())
}
