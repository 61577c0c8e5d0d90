//! The transactional ids, and the partitions that have waited longest for a transaction.

use maud::{Markup, html};
use quorate_client::{
    AttemptError, ClusterClient, status,
    transactions::{self, OPEN_STATES},
};

use super::cells::{detail_url, duration, open_for, partition_link, state_badge};
use crate::{
    context::Context,
    error::Error,
    pages::{paced::Paced, search::Search},
    params::Params,
    ui::{self, Page, Paging, Section, Table, Tone},
};

/// Each leader reports this many, so a longer list would have gaps.
const BLOCKED_ROWS_MAX: usize = 20;

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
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
        .fixed(ui::search("/transactions", "Search transactional ids", query, &[("open", open)]))
        .live("ids", html! { @if let Some(ids) = ids { (ids.notice()) (ids.value) } })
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
    let paging = Paging::new(params.get("page"), ids.len());
    let shown = paging.slice(&ids);
    let details = transactions::describe_listed(cluster, shown).await?;

    let columns = ["Transactional id", "State", "#Open for", "#Partitions", "#Producer id", "#Coordinator"];
    let mut table = Table::new("Transactional ids", &columns);
    let mut partitions_read = 0;
    for (id, listed) in shown {
        let Some(detail) = details.iter().find(|detail| detail.transactional_id.as_str() == id) else {
            continue;
        };
        let partitions: usize = detail.topics.iter().map(|topic| topic.partitions.len()).sum();
        partitions_read += partitions;
        table.row(&[
            &ui::link(&detail_url(id), id),
            &state_badge(&detail.transaction_state),
            &open_for(detail, now_ms),
            &ui::number(partitions),
            &detail.producer_id.0,
            &listed.coordinator,
        ]);
    }
    let empty = match open {
        "" => search
            .empty("No transactional ids", "A producer with a transactional.id appears here when it starts."),
        _ => search.empty("No transaction is open", ""),
    };
    let part = html! {
        @if !listed.is_complete {
            (ui::notice(Tone::Warning, format!("Ids may be missing: {}", transactions::missing_coordinator())))
        }
        (table.or(empty))
        (paging.links("/transactions", &[("q", search.text), ("open", open)]))
    };
    Ok((part, total + partitions_read))
}

/// The leaders report these, so hanging transactions count too.
async fn blocked_partitions(context: &mut Context) -> Markup {
    let wait = context.broker_wait();
    let blocked =
        match context.cluster.retry(async |cluster| status::blocked_partitions(cluster, wait).await).await {
            Ok(blocked) if blocked.is_empty() => return Markup::default(),
            Ok(blocked) => blocked,
            Err(problem) => return ui::unavailable(&problem),
        };
    let mut table = Table::new("Blocked partitions", &["Partition", "#Blocked for"]);
    for one in blocked.iter().take(BLOCKED_ROWS_MAX) {
        table.row(&[&partition_link(&one.topic, one.partition), &duration(one.age_ms)]);
    }
    let hint = ui::muted("Consumers with read_committed have waited longest here.");
    ui::card_with("Blocked partitions", hint, table)
}
