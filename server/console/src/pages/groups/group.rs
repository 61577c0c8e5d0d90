//! `/group`: the state and lag of a group, with its partitions or its members.

use maud::{Markup, html};
use quorate_client::{
    groups::{self, DetailedReport},
    terminal::plural::plural,
};

use super::{cells, history::History, members, partitions};
use crate::{
    context::Context,
    error::Error,
    pages::{list::Search, paced::Paced},
    params::Params,
    ui::{self, Page, Section, Tone},
};

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let id = &context.params.string("id")?.to_owned();
    let page = Page::new(Section::Groups, id);
    let (params, now_ms) = (&context.params.clone(), context.clock.wall_ms());
    let wait = context.broker_wait();
    let tab = params.get("tab").unwrap_or("partitions");
    let mut history = std::mem::take(context.memory.get::<History>());
    let paced = Paced::request(context, async |cluster| {
        let Some(report) = groups::detailed_report(cluster, id).await? else { return Ok((None, 0)) };
        history.load(cluster, id, &report, now_ms, wait).await;
        let regions = regions(&report, params, tab, &mut history, now_ms);
        Ok((Some((regions, report.streams.is_some())), report.report.partitions.len()))
    })
    .await;
    *context.memory.get::<History>() = history;
    let Some(paced) = paced? else {
        let remedy = "This needs an ACL that allows Describe on the group and on its topics.";
        return Ok(page.denial(ui::empty("You may not describe this group", remedy)));
    };
    let ([summary, charts, rows], has_topology) =
        paced.value.as_ref().ok_or_else(|| Error::not_found(format!("unknown group '{id}'")))?;
    let label = if tab == "members" { "Search members" } else { "Search topics" };
    let tabs = [("Partitions", "partitions"), ("By lag", "lagging"), ("Members", "members")]
        .into_iter()
        .chain(has_topology.then_some(("Topology", "topology")))
        .map(|(label, name)| (label, ui::url("/group", &[("id", id), ("tab", name)]), name == tab));
    let tabs = Vec::from_iter(tabs);
    let actions = html! {
        (ui::button(&ui::url("/group/configs", &[("id", id)]), "Configs", Tone::Neutral))
        (ui::button(&ui::url("/group/reset", &[("id", id)]), "Reset offsets", Tone::Neutral))
        (ui::button(&ui::url("/group/delete-offsets", &[("id", id)]), "Delete offsets", Tone::Danger))
        (ui::button(&ui::url("/group/delete", &[("id", id)]), "Delete", Tone::Danger))
    };
    Ok(page
        .actions(actions)
        .live("summary", html! { (summary) (paced.notice()) })
        .live("charts", charts)
        .fixed(html! { (ui::tabs(&tabs)) (Search::field(params, "/group", label, &["id", "tab"])) })
        .live("rows", rows))
}

/// Returns the summary, the charts and the table.
fn regions(
    detailed: &DetailedReport,
    params: &Params,
    tab: &str,
    history: &mut History,
    now_ms: i64,
) -> [Markup; 3] {
    let (report, search) = (&detailed.report, Search::new(params));
    let all = || report.partitions.iter().collect();
    let (table, charted) = match (tab, &detailed.streams) {
        ("members", details) => {
            let found = members::find(report, &search);
            match details.as_ref().filter(|_| !found.is_empty()) {
                Some(details) => (members::tasks(details, found, params), all()),
                None => (members::table(report, found, params), all()),
            }
        }
        ("topology", Some(details)) => {
            (members::topology(members::find_subtopologies(details, &search), params), all())
        }
        _ => {
            let found = partitions::find(detailed, &search, tab == "lagging");
            (partitions::table(detailed, &found, params), found)
        }
    };
    history.record(now_ms, detailed, charted);
    [summary(detailed), history.charts(), table]
}

fn summary(detailed: &DetailedReport) -> Markup {
    let (report, (lag, missing)) = (&detailed.report, cells::total_lag(detailed));
    let tone = if missing.is_some() { Tone::Warning } else { Tone::Neutral };
    let partitions = plural(report.partitions.len(), "partition");
    let hint = html! { (partitions) @if let Some(missing) = missing { ", " (missing) } };
    let mut tiles = vec![
        ui::stat("Lag", lag, hint, tone),
        ui::tile(
            "Members",
            ui::or_absent(report.group.as_ref().map(|group| ui::number(group.members.len()))),
            format!("{} protocol", report.protocol),
        ),
    ];
    if let Some(group) = &report.group {
        let assignor = html! { @if !group.assignor.is_empty() { (ui::text(&group.assignor)) " assignor" } };
        let (node, endpoint) = &group.coordinator;
        tiles.push(ui::tile("State", cells::state(&group.state), assignor));
        tiles.push(ui::tile("Coordinator", format!("Broker {node}"), ui::text(endpoint)));
    }
    html! {
        @if report.has_hidden_topics {
            (ui::notice(Tone::Warning, "The group consumes topics that you may not describe. Their lag is missing."))
        }
        @if let Some(details) = &detailed.streams { (members::missing_topics(details)) }
        (ui::stats(&tiles))
    }
}
