//! The transactions as their coordinators report them.

use std::{collections::BTreeMap, convert::identity};

use maud::{Markup, Render as _, html};
use quorate_client::{
    AttemptError, ClusterClient, status,
    transactions::{self, ListedTransaction, OPEN_STATES},
};
use quorate_protocol::bodies::describe_transactions_response::TransactionState;

use super::cells::{abort_button, detail_url, duration, open_ms, partition_link, state_badge};
use crate::{
    context::Context,
    error::Error,
    pages::{
        list::{List, ROWS_PER_REQUEST, Search},
        paced::Paced,
    },
    params::Params,
    ui::{self, Page, Section, Tone},
};

/// Each leader reports this many, so a longer list would have gaps.
const BLOCKED_ROWS_MAX: usize = 20;

/// The transactional ids, and the partitions that have waited longest for a transaction.
pub(super) async fn list(context: &mut Context) -> Result<Page, Error> {
    let (params, now_ms) = (context.params.clone(), context.clock.wall_ms());
    let ids = Paced::request(context, async |cluster| read(cluster, &params, now_ms).await).await?;
    let blocked = blocked_partitions(context).await;
    let (query, open) = (params.text("q"), params.text("open"));
    let tabs = [
        ("All", ui::url("/transactions", &[("q", query)]), open.is_empty()),
        ("Open", ui::url("/transactions", &[("q", query), ("open", "on")]), !open.is_empty()),
    ];
    Ok(Page::new(Section::Transactions, "Transactions")
        .fixed(ui::tabs(&tabs))
        .fixed(Search::field(&params, "/transactions", "Search transactional ids", &["open"]))
        .live("ids", ids.map(|ids| ids.render()).unwrap_or_default())
        .live("blocked", blocked))
}

/// Returns the table, and the number of entries that were read for it. It omits the ids that the user may not describe.
async fn read(
    cluster: &mut ClusterClient,
    params: &Params,
    now_ms: i64,
) -> Result<(Markup, usize), AttemptError> {
    let (search, open) = (Search::new(params), params.text("open"));
    let states: &[&str] = if open.is_empty() { &[] } else { &OPEN_STATES };
    let listed = transactions::list_in_states(cluster, states).await?;
    let total = listed.ids.len();
    let ids = Vec::from_iter(listed.ids.into_iter().filter(|(id, _)| search.matches(id)));
    let (mut details, none) = (BTreeMap::new(), BTreeMap::new());
    for ids in columns(params, &ids, &none, now_ms).to_describe().chunks(ROWS_PER_REQUEST) {
        let described =
            transactions::describe_listed(cluster, &Vec::from_iter(ids.iter().copied().cloned())).await?;
        details.extend(described.into_iter().map(|detail| (detail.transactional_id.to_string(), detail)));
    }
    let list = columns(params, &ids, &details, now_ms);
    let described = Vec::from_iter(list.page().iter().copied().filter(|(id, _)| details.contains_key(id)));
    let empty = match open {
        "" => search
            .empty("No transactional ids", "A producer with a transactional.id appears here when it starts."),
        _ => search.empty("No transaction is open", ""),
    };
    let part = html! {
        @if !listed.is_complete {
            (ui::notice(Tone::Warning, format!("Ids may be missing: {}", transactions::missing_coordinator())))
        }
        (list.table("Transactional ids", &described).or(empty))
        (list.links())
    };
    Ok((part, total + details.values().map(partition_count).sum::<usize>()))
}

fn columns<'a>(
    params: &'a Params,
    ids: &'a [(String, ListedTransaction)],
    details: &'a BTreeMap<String, TransactionState>,
    now_ms: i64,
) -> List<'a, &'a (String, ListedTransaction)> {
    List::new(params, &["q", "open"], ids)
        .initial("Transactional id", |row| row.0.as_str(), |id| ui::link(&detail_url(id), id))
        .details(true)
        .optional("State", |(id, _)| Some(details.get(id)?.transaction_state.as_str()), state_badge)
        .optional("#Open for", move |(id, _)| open_ms(details.get(id)?, now_ms), duration)
        .optional("#Partitions", |(id, _)| details.get(id).map(partition_count), ui::number)
        .optional("#Producer id", |(id, _)| Some(details.get(id)?.producer_id.0), identity)
        .details(false)
        .column("#Coordinator", |(_, listed)| listed.coordinator, identity)
}

fn partition_count(transaction: &TransactionState) -> usize {
    transaction.topics.iter().map(|topic| topic.partitions.len()).sum()
}

/// The leaders report these, so hanging transactions count too.
async fn blocked_partitions(context: &mut Context) -> Markup {
    let wait = context.broker_wait();
    let read = async |cluster: &mut ClusterClient| status::blocked_partitions(cluster, wait).await;
    let blocked = match context.cluster.with_retries(read).await {
        Ok(blocked) if blocked.is_empty() => return Markup::default(),
        Ok(blocked) => blocked,
        Err(problem) => return Error::from(problem).notice(),
    };
    let list = List::new(&context.params, &["q", "open"], blocked.iter().take(BLOCKED_ROWS_MAX))
        .parameter("blocked-sort")
        .column("Partition", |one| (one.topic.as_str(), one.partition), partition_link)
        .column("#Blocked for", |one| one.age_ms, duration);
    let hint = ui::muted("Consumers with read_committed have waited longest here.");
    ui::card_with("Blocked partitions", hint, list.table("Blocked partitions", list.all()))
}

/// The ongoing or last transaction of an id.
pub(super) async fn detail(context: &mut Context) -> Result<Page, Error> {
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
