//! The open transactions that hold back the `read_committed` consumers of a topic.

use std::convert::identity;

use maud::{Markup, Render as _, html};
use quorate_client::{
    AttemptError, ClusterClient,
    terminal::plural::plural,
    transactions::{self, OpenTransaction, Owner},
};

use super::cells::{abort_button, detail_url, state_badge};
use crate::{
    context::Context,
    error::Error,
    pages::{
        list::List,
        paced::Paced,
        topic_heading::{self, Tab},
    },
    params::Params,
    ui::{self, Field, Page, Tone},
};

/// The search for hanging transactions describes the topic repeatedly.
const READS_PER_PARTITION: usize = 4;
/// The requests for the owner of a transaction cost about as much as this many partitions in a response.
const READS_PER_TRANSACTION: usize = 50;

const PERMISSIONS: &str = "This needs Read on the topic and Describe on the transactional ids. The search for hanging \
                           transactions also needs Describe on the cluster and on __transaction_state.";

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let params = context.params.clone();
    let (name, partition) = (params.required("name")?, params.number("partition")?);
    let page = topic_heading::page(name, Tab::Transactions);
    let open = Paced::request(context, async |cluster| read(cluster, &params, partition).await).await;
    let open = match open {
        Ok(Some(open)) => open.render(),
        Ok(None) => return Ok(page.denial(ui::empty("You may not describe these transactions", PERMISSIONS))),
        // The filter stays, to select a partition that has a leader.
        Err(problem) => problem.notice(),
    };
    let filter = Field::number("partition", "Partition", params.text("partition")).placeholder("all");
    let filter = ui::filters("/topic/transactions", "Show", html! { (ui::hidden("name", name)) (filter) });
    Ok(page.fixed(html! { div.toolbar { (filter) } }).live("transactions", open))
}

/// Returns the table, and an estimate of the entries that were read for it.
async fn read(
    cluster: &mut ClusterClient,
    params: &Params,
    partition: Option<i32>,
) -> Result<(Markup, usize), AttemptError> {
    let name = params.text("name");
    let topic = cluster.topic(name, false).await?;
    let found = transactions::open_in(cluster, name, partition).await?;
    let first = |open: &OpenTransaction| {
        let (index, offset) = (open.partition.to_string(), open.first_offset.to_string());
        let record = ui::url("/record", &[("topic", name), ("partition", &index), ("offset", &offset)]);
        ui::link(&record, &ui::number(open.first_offset))
    };
    let list = List::new(params, &["name", "partition"], &found)
        .initial("Partition", |(open, _)| open.partition, identity)
        .cell("First offset", |(open, _)| first(open))
        .sorted_by(|(open, _)| Some(open.first_offset))
        .cell("Transactional id", |(_, owner)| owner_cells(owner).0)
        .sorted_by(|(_, owner)| id_and_state(owner).map(|(id, _)| id))
        .cell("State", |(_, owner)| owner_cells(owner).1)
        .sorted_by(|(_, owner)| id_and_state(owner).map(|(_, state)| state))
        .column("#Producer id", |(open, _)| open.producer_id, identity)
        .column("#Epoch", |(open, _)| open.producer_epoch, identity)
        .cell("", |(open, owner)| abort(name, open, owner));
    let leaderless = topic.partitions.iter().filter(|one| partition.is_none() && one.leader < 0).count();
    let part = html! {
        @if leaderless > 0 {
            (ui::unavailable(&format!("the transactions of {} without a leader", plural(leaderless, "partition"))))
        }
        (list.paged("Open transactions", ui::empty("No transaction is open", "")))
        p.hint { "Consumers with read_committed read a partition only up to its first open transaction." }
    };
    Ok((part, topic.partitions.len() * READS_PER_PARTITION + found.len() * READS_PER_TRANSACTION))
}

fn id_and_state(owner: &Owner) -> Option<(&str, &str)> {
    if let Owner::Id { id, state } = owner { Some((id, state)) } else { None }
}

/// The id and the state.
fn owner_cells(owner: &Owner) -> (Markup, Markup) {
    match owner {
        Owner::Id { id, state } => (ui::link(&detail_url(id), id), state_badge(state)),
        Owner::Hidden => (ui::muted("you may not describe it"), ui::badge(Tone::Neutral, "hidden")),
        Owner::Unknown => (ui::muted("a coordinator is not available"), ui::badge(Tone::Warning, "unknown")),
        Owner::Hanging => (ui::muted("no coordinator will end it"), ui::badge(Tone::Danger, "hanging")),
    }
}

/// The button of the abort that is safe for this owner.
fn abort(topic: &str, open: &OpenTransaction, owner: &Owner) -> Markup {
    match owner {
        Owner::Id { id, state } => abort_button(id, state),
        Owner::Hidden | Owner::Unknown => Markup::default(),
        Owner::Hanging => {
            let query = [("name", topic), ("partition", &open.partition.to_string())];
            ui::button(&ui::url("/topic/abort-hanging", &query), "Abort", Tone::Danger)
        }
    }
}
