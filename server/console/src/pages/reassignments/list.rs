//! The table of reassignments, with the reasons why some do not complete.

use std::{collections::BTreeSet, time::Duration};

use maud::{Markup, html};
use quorate_client::{
    AttemptError, ClusterClient,
    reassign::{self, Move},
    status,
    terminal::plural::plural,
};

use super::progress::Progress;
use crate::{
    context::Context,
    error::Error,
    pages::{access::denied, paced::Paced, replicas::broker_ids, search::Search, topic_heading::Tab},
    params::Params,
    ui::{self, Page, Paging, Section, Table, Tone},
};

/// One stopped broker holds up many partitions, all with the same remedy.
const OBSTACLES_MAX: usize = 2;

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let (params, wait) = (context.params.clone(), context.broker_wait());
    let page = Page::new(Section::Reassignments, "Reassignments");
    let list = Paced::request(context, async |cluster| read(cluster, &params, wait).await).await?;
    let Some(list) = list else { return Ok(page.fixed(denied(context, "list reassignments", "Describe"))) };
    if list.entries == 0 {
        return Ok(page.live("reassignments", empty(context)));
    }
    Ok(page
        .fixed(ui::search("/reassignments", "Search by topic", params.text("q"), &[]))
        .live("reassignments", html! { (list.notice()) (list.value) }))
}

fn empty(context: &Context) -> Markup {
    let body = html! {
        p { "This prints a plan that spreads the replicas evenly over the brokers:" }
        (ui::command(&context.command().words("rebalance --dry-run").to_string()))
    };
    ui::empty("No reassignment is in progress", body)
}

/// Returns the card, and the number of reassignments and partitions that were read for it.
async fn read(
    cluster: &mut ClusterClient,
    params: &Params,
    wait: Duration,
) -> Result<(Markup, usize), AttemptError> {
    let mut moves = reassign::ongoing(cluster).await?;
    let (total, search) = (moves.len(), Search::new(params));
    moves.retain(|one| search.matches(&one.topic));
    let paging = Paging::new(params.get("page"), moves.len());
    let (table, partitions) = match paging.slice(&moves) {
        [] => (search.empty("No reassignments", ""), 0),
        shown => table(cluster, shown, wait).await?,
    };
    let body = html! { (table) (paging.links("/reassignments", &[("q", search.text)])) };
    let cancel = ui::button("/reassignments/cancel", "Cancel all", Tone::Danger);
    let title = format!("{} in progress", plural(total, "reassignment"));
    Ok((ui::card_with(&title, cancel, body), total + partitions))
}

async fn table(
    cluster: &mut ClusterClient,
    moves: &[Move],
    wait: Duration,
) -> Result<(Markup, usize), AttemptError> {
    let key = |one: &Move| (one.topic.clone(), one.index);
    let stopped = reassign::stopped_brokers(moves, &reassign::running_brokers(cluster).await?);
    let sizes = status::replica_sizes(cluster, &moves.iter().map(key).collect(), wait).await?;
    // The list needs a permission on the cluster only, and the progress one on the topics.
    let names = BTreeSet::from_iter(moves.iter().map(|one| one.topic.clone()));
    let described = cluster.retry(async |cluster| cluster.existing_topics(&names).await).await;
    let topics = described.as_deref().unwrap_or_default();

    let mut table = Table::new("Reassignments", &["Partition", "From", "To", "ISR", "Progress", "#Copied"]);
    let mut obstacles = Vec::new();
    for one in moves {
        let topic = topics.iter().find(|topic| topic.name == one.topic);
        let partition = topic.and_then(|topic| topic.partitions.get(usize::try_from(one.index).ok()?));
        let obstacle = partition.and_then(|partition| reassign::obstacle(one, partition, &stopped));
        let progress = partition.and_then(|partition| Progress::of(one, partition, sizes.get(&key(one))?));
        let name = format!("{}-{}", one.topic, one.index);
        let bar = match &progress {
            _ if obstacle.is_some() => ui::badge(Tone::Warning, "stalled"),
            Some(progress) => ui::progress(&name, progress.fraction(), Tone::Info),
            None => ui::absent(),
        };
        table.row(&[
            &ui::link(&Tab::Partitions.url(&one.topic), &name),
            &broker_ids(&one.from),
            &broker_ids(&one.to),
            &partition.map_or_else(ui::absent, |partition| broker_ids(&partition.isr)),
            &bar,
            &progress.map_or_else(ui::absent, copied),
        ]);
        obstacles.extend(obstacle);
    }
    let part = html! {
        @if let Err(problem) = &described { (ui::unavailable(problem)) }
        @for obstacle in obstacles.iter().take(OBSTACLES_MAX) { (ui::notice(Tone::Warning, ui::message(obstacle))) }
        (table)
    };
    Ok((part, topics.iter().map(|topic| topic.partitions.len()).sum()))
}

fn copied(progress: Progress) -> Markup {
    html! { (ui::size(progress.copied_bytes)) " of " (ui::size(progress.total_bytes)) }
}
