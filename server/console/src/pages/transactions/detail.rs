//! The ongoing or last transaction of an id.

use maud::html;
use quorate_client::transactions;

use super::cells::{abort_button, duration, open_ms, partition_link, state_badge};
use crate::{
    context::Context,
    error::Error,
    pages::list::List,
    ui::{self, Page, Section},
};

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let id = context.params.required("id")?;
    let transaction =
        context.cluster.with_retries(async |cluster| transactions::describe(cluster, id).await).await?;
    let state = transaction.transaction_state.as_str();
    let start_ms = transaction.transaction_start_time_ms;
    let started = html! { @if start_ms >= 0 { "started " (ui::time(start_ms)) } };
    let epoch = format!("epoch {}", transaction.producer_epoch);
    let stats = ui::stats(&[
        ui::tile(
            "Open for",
            ui::or_absent(open_ms(&transaction, context.clock.wall_ms()).map(duration)),
            started,
        ),
        ui::tile("Timeout", duration(transaction.transaction_timeout_ms), "transaction.timeout.ms"),
        ui::tile("Producer id", transaction.producer_id.0, epoch),
    ]);

    let topics = transaction.topics.iter();
    let partitions =
        topics.flat_map(|added| added.partitions.iter().map(|index| (added.topic.as_str(), *index)));
    let empty =
        ui::empty("No partitions", "An open transaction lists those of the topics that you may describe.");
    let partitions = List::new(&context.params, &["id"], partitions)
        .initial("Partition", |partition| *partition, partition_link)
        .paged("Partitions", empty);
    Ok(Page::new(Section::Transactions, id)
        .lead(state_badge(state))
        .actions(abort_button(id, state))
        .live("stats", stats)
        .live("partitions", partitions))
}
