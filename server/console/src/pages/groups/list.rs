//! `/groups`: the groups with their members and lag.

use std::collections::BTreeMap;

use maud::{Markup, html};
use quorate_client::{
    AttemptError, ClusterClient,
    groups::{self, DetailedReport, GroupList, Report},
};
use quorate_protocol::errors::ErrorCode;

use super::cells;
use crate::{
    context::Context,
    error::Error,
    pages::{access::denied, paced::Paced, search::Search},
    ui::{self, Page, Paging, Section, Table, Tone},
};

/// More topics would make a row several lines high.
const TOPICS_MAX: usize = 2;

/// The cells for topics, members and lag.
type Details = [Markup; 3];

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let page = Page::new(Section::Groups, "Groups")
        .lead("The consumer, share and streams groups that you may describe.");
    let params = context.params.clone();
    let search = Search::new(&params);
    let Some(listed) =
        Paced::request(context, async |cluster| read_list(cluster, &search, params.get("page")).await)
            .await?
    else {
        return Ok(page.fixed(denied(context, "list groups", "Describe")));
    };
    let (list, paging) = &listed.value;
    let ids: Vec<String> = list.groups.keys().cloned().collect();
    // The first response does not wait for the lag, as one group may consume every partition of the cluster.
    let reports = if context.is_live && !ids.is_empty() {
        Paced::request(context, async |cluster| read_details(cluster, &ids).await).await
    } else {
        Ok(None)
    };
    let mut table = Table::new("Groups", &["Group", "State", "Protocol", "Topics", "#Members", "#Lag"]);
    let pending = without_details("…");
    for (id, group) in &list.groups {
        let [topics, members, lag] =
            reports.iter().flatten().find_map(|reports| reports.value.get(id)).unwrap_or(&pending);
        let (link, state) = (ui::link(&cells::group_url(id), id), cells::state(&group.group_state));
        table.row(&[&link, &state, &ui::text(&group.group_type.to_lowercase()), topics, members, lag]);
    }
    let first = html! {
        p { "A group appears when its first consumer joins it:" }
        (ui::command(&context.command().words("consume TOPIC --group GROUP").to_string()))
    };
    let content = html! {
        @if !list.is_complete {
            (ui::notice(Tone::Warning, "Groups may be missing: a partition of __consumer_offsets has no leader."))
        }
        (listed.notice())
        @match &reports {
            Ok(Some(reports)) => { (reports.notice()) }
            Ok(None) => {}
            Err(error) => { (ui::unavailable(error)) }
        }
        (table.or(search.empty("No groups", first)))
        (paging.links("/groups", &[("q", search.text)]))
    };
    Ok(page.fixed(ui::search("/groups", "Search groups", search.text, &[])).live("groups", content))
}

/// Returns the groups of one page, and the number of all.
async fn read_list(
    cluster: &mut ClusterClient,
    search: &Search<'_>,
    page: Option<&str>,
) -> Result<((GroupList, Paging), usize), AttemptError> {
    let all = groups::list(cluster).await?;
    let found: Vec<_> = all.groups.iter().filter(|(id, _)| search.matches(id)).collect();
    let paging = Paging::new(page, found.len());
    let groups = paging.slice(&found).iter().map(|&(id, group)| (id.clone(), group.clone())).collect();
    Ok(((GroupList { groups, is_complete: all.is_complete }, paging), all.groups.len()))
}

/// Returns the details of each group, and the number of their partitions.
async fn read_details(
    cluster: &mut ClusterClient,
    ids: &[String],
) -> Result<(BTreeMap<String, Details>, usize), AttemptError> {
    let (mut details, mut partitions) = (BTreeMap::new(), 0);
    for (id, report) in groups::detailed_reports(cluster, ids).await? {
        partitions += report.as_ref().map_or(0, |detailed| detailed.report.partitions.len());
        let row = match report {
            Ok(detailed) => [topics(&detailed.report), cells::member_count(&detailed.report), lag(&detailed)],
            Err(ErrorCode::GROUP_AUTHORIZATION_FAILED) => without_details("no permission"),
            Err(_) => without_details("not available"),
        };
        details.insert(id, row);
        tokio::task::yield_now().await;
    }
    Ok((details, partitions))
}

fn without_details(reason: &str) -> Details {
    [ui::absent(), ui::absent(), ui::muted(reason)]
}

fn topics(report: &Report) -> Markup {
    let mut names: Vec<&str> = report.partitions.iter().map(|partition| partition.topic.as_str()).collect();
    names.dedup();
    html! {
        span {
            @for (position, name) in names.iter().take(TOPICS_MAX).enumerate() {
                @if position > 0 { ", " }
                (cells::topic(name))
            }
            @if names.len() > TOPICS_MAX { span.muted { " and " (ui::number(names.len() - TOPICS_MAX)) " more" } }
            @if names.is_empty() { (ui::absent()) }
        }
    }
}

fn lag(report: &DetailedReport) -> Markup {
    let (lag, missing) = cells::total_lag(report);
    html! { span { @if let Some(missing) = missing { (ui::badge(Tone::Warning, &missing)) " " } (lag) } }
}
