//! `/group`: the state and lag of a group, with its partitions or its members.

use maud::{Markup, html};
use quorate_client::{
    AttemptError, ClusterClient,
    groups::{self, Report},
    terminal::plural::plural,
};
use quorate_protocol::errors::ErrorCode;

use super::{cells, history::History, members, partitions};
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
        let Some(report) = report(cluster, id).await? else { return Ok((None, 0)) };
        Ok((Some(regions(&report, params, tab, &mut history, now_ms)), report.partitions.len()))
    })
    .await;
    *context.memory.get::<History>() = history;
    let Some(paced) = paced? else {
        let remedy = "This needs an ACL that allows Describe on the group and on its topics.";
        return Ok(page.fixed(ui::empty("You may not describe this group", remedy)));
    };
    let [summary, charts, rows] =
        paced.value.as_ref().ok_or_else(|| Error::not_found(format!("unknown group '{id}'")))?;
    let label = if tab == "members" { "Search members" } else { "Search topics" };
    let tabs = [("Partitions", "partitions"), ("By lag", "lagging"), ("Members", "members")]
        .map(|(label, name)| (label, ui::url("/group", &[("id", id), ("tab", name)]), name == tab));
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
fn regions(report: &Report, params: &Params, tab: &str, history: &mut History, now_ms: i64) -> [Markup; 3] {
    let search = Search::new(params);
    let (table, paging, charted) = if tab == "members" {
        let found = members::find(report, &search);
        let paging = Paging::new(params.get("page"), found.len());
        (members::table(report, paging.slice(&found), &search), paging, report.partitions.iter().collect())
    } else {
        let found = partitions::find(report, &search, tab == "lagging");
        let paging = Paging::new(params.get("page"), found.len());
        (partitions::table(report, paging.slice(&found), &search), paging, found)
    };
    history.record(now_ms, &report.partitions, charted);
    let kept = [("id", params.text("id")), ("tab", tab), ("q", search.text)];
    [summary(report), history.charts(), html! { (table) (paging.links("/group", &kept)) }]
}

/// Returns `None` for an unknown group.
async fn report(cluster: &mut ClusterClient, id: &str) -> Result<Option<Report>, AttemptError> {
    match groups::reports(cluster, &[id.to_owned()]).await?.next().map(|(_, report)| report).transpose() {
        Err(ErrorCode::GROUP_ID_NOT_FOUND) => Ok(None),
        report => report.map_err(|error| AttemptError::new(error, &format!("group '{id}'"), None)),
    }
}

fn summary(report: &Report) -> Markup {
    let (lag, missing) = cells::total_lag(report);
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
        (ui::stats(&tiles))
    }
}
