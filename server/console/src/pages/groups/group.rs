//! `/group`: the state and lag of a group, with its partitions or its members.

use maud::{Markup, html};
use quorate_client::{
    groups::{self, DetailedReport},
    terminal::plural::plural,
};

use super::{cells, history::History, members, partitions, streams};
use crate::{
    context::Context,
    error::Error,
    pages::{paced::Paced, search::Search},
    params::Params,
    ui::{self, Page, Paging, Section, Tone},
};

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let id = &context.params.string("id")?.to_owned();
    let page = Page::new(Section::Groups, id);
    let (params, now_ms) = (&context.params.clone(), context.clock.wall_ms());
    let tab = params.get("tab").unwrap_or("partitions");
    let mut history = std::mem::take(context.memory.get::<History>());
    let paced = Paced::request(context, async |cluster| {
        let Some(report) = groups::detailed_report(cluster, id).await? else { return Ok((None, 0)) };
        let regions = regions(&report, params, tab, &mut history, now_ms);
        Ok((Some((regions, report.streams.is_some())), report.report.partitions.len()))
    })
    .await;
    *context.memory.get::<History>() = history;
    let Some(paced) = paced? else {
        let remedy = "This needs an ACL that allows Describe on the group and on its topics.";
        return Ok(page.fixed(ui::empty("You may not describe this group", remedy)));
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
        (ui::button(&ui::url("/group/reset", &[("id", id)]), "Reset offsets", Tone::Neutral))
        (ui::button(&ui::url("/group/delete", &[("id", id)]), "Delete", Tone::Danger))
    };
    Ok(page
        .actions(actions)
        .live("summary", html! { (summary) (paced.notice()) })
        .live("charts", charts)
        .fixed(html! { (ui::tabs(&tabs)) (ui::search("/group", label, params.text("q"), &[("id", id), ("tab", tab)])) })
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
    let (table, paging, charted) = match (tab, &detailed.streams) {
        ("members", details) => {
            let found = members::find(report, &search);
            let paging = Paging::new(params.get("page"), found.len());
            let table = match details.as_ref().filter(|_| !found.is_empty()) {
                Some(details) => streams::members(details, paging.slice(&found)),
                None => members::table(report, paging.slice(&found), &search),
            };
            (table, paging, all())
        }
        ("topology", Some(details)) => {
            let found = streams::find(details, &search);
            let paging = Paging::new(params.get("page"), found.len());
            (streams::topology(paging.slice(&found), &search), paging, all())
        }
        _ => {
            let found = partitions::find(detailed, &search, tab == "lagging");
            let paging = Paging::new(params.get("page"), found.len());
            (partitions::table(detailed, paging.slice(&found), &search), paging, found)
        }
    };
    history.record(now_ms, detailed, charted);
    let kept = [("id", params.text("id")), ("tab", tab), ("q", search.text)];
    [summary(detailed), history.charts(), html! { (table) (paging.links("/group", &kept)) }]
}

fn summary(detailed: &DetailedReport) -> Markup {
    let (report, (lag, missing)) = (&detailed.report, cells::total_lag(detailed));
    let tone = if missing.is_some() { Tone::Warning } else { Tone::Neutral };
    let partitions = plural(report.partitions.len(), "partition");
    let hint = html! { (partitions) @if let Some(missing) = missing { ", " (missing) } };
    let mut tiles = vec![
        ui::stat("Lag", lag, hint, tone),
        ui::stat(
            "Members",
            cells::member_count(report),
            format!("{} protocol", report.protocol),
            Tone::Neutral,
        ),
    ];
    if let Some(group) = &report.group {
        let assignor = html! { @if !group.assignor.is_empty() { (ui::text(&group.assignor)) " assignor" } };
        let (node, endpoint) = &group.coordinator;
        tiles.push(ui::stat("State", cells::state(&group.state), assignor, Tone::Neutral));
        tiles.push(ui::stat("Coordinator", format!("Broker {node}"), ui::text(endpoint), Tone::Neutral));
    }
    html! {
        @if report.has_hidden_topics {
            (ui::notice(Tone::Warning, "The group consumes topics that you may not describe. Their lag is missing."))
        }
        @if let Some(details) = &detailed.streams { (streams::missing_topics(details)) }
        (ui::stats(&tiles))
    }
}
