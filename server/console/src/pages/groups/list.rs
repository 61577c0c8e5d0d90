//! `/groups`: the groups with their members and lag.

use std::collections::BTreeMap;

use maud::{Markup, html};
use quorate_client::groups::{self, GroupList, Report};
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

type Reports = BTreeMap<String, Result<Report, ErrorCode>>;

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let page = Page::new(Section::Groups, "Groups").lead("The consumer groups that you may describe.");
    let Some(list) = Paced::request(context, |list: &GroupList| list.groups.len(), groups::list).await?
    else {
        return Ok(page.fixed(denied(context, "list groups", "Describe")));
    };
    let params = context.params.clone();
    let search = Search::new(&params);
    let found: Vec<_> = list.value.groups.iter().filter(|(id, _)| search.matches(id)).collect();
    let paging = Paging::new(params.get("page"), found.len());
    let ids: Vec<String> = paging.slice(&found).iter().map(|&(id, _)| id.clone()).collect();
    // The first response does not wait for the lag, as one group may consume every partition of the cluster.
    let reports = if context.is_live && !ids.is_empty() {
        Paced::request(context, partition_count, async |cluster| groups::reports(cluster, &ids).await).await
    } else {
        Ok(None)
    };
    let mut table = Table::new("Groups", &["Group", "State", "Protocol", "Topics", "#Members", "#Lag"]);
    for &(id, group) in paging.slice(&found) {
        let [topics, members, lag] =
            details(reports.iter().flatten().find_map(|reports| reports.value.get(id)));
        let (link, state) = (ui::link(&cells::group_url(id), id), cells::state(&group.group_state));
        table.row(&[&link, &state, &ui::text(&group.group_type.to_lowercase()), &topics, &members, &lag]);
    }
    let first = html! {
        p { "A group appears when its first consumer joins it:" }
        (ui::command(&context.command().words("consume TOPIC --group GROUP").to_string()))
    };
    let content = html! {
        @if !list.value.is_complete {
            (ui::notice(Tone::Warning, "Groups may be missing: a partition of __consumer_offsets has no leader."))
        }
        (list.notice())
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

fn partition_count(reports: &Reports) -> usize {
    reports.values().flatten().map(|report| report.partitions.len()).sum()
}

/// The cells for topics, members and lag.
fn details(report: Option<&Result<Report, ErrorCode>>) -> [Markup; 3] {
    let reason = match report {
        Some(Ok(report)) => return [topics(report), cells::member_count(report), lag(report)],
        Some(Err(ErrorCode::GROUP_AUTHORIZATION_FAILED)) => "no permission",
        Some(Err(_)) => "not available",
        None => "…",
    };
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

fn lag(report: &Report) -> Markup {
    let (lag, missing) = cells::total_lag(report);
    html! { span { @if let Some(missing) = missing { (ui::badge(Tone::Warning, &missing)) " " } (lag) } }
}
