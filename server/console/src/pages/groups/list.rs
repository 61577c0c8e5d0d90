//! `/groups`: the groups with their members and lag.

use maud::{Markup, html};
use quorate_client::{AttemptError, ClusterClient, groups};
use quorate_protocol::bodies::list_groups_response::ListedGroup;

use super::{
    cells,
    summary::{Summaries, Summary},
};
use crate::{
    context::Context,
    error::Error,
    pages::{
        access::denied,
        list::{List, ROWS_PER_REQUEST},
        paced::Paced,
        search::{self, Search},
    },
    params::Params,
    ui::{self, Page, Section},
};

/// The groups of the page.
struct Listed {
    groups: Vec<ListedGroup>,
    /// The number of groups on all pages.
    matches: usize,
    notices: Markup,
    /// Empty unless they decide the order.
    summaries: Summaries,
}

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let page = Page::new(Section::Groups, "Groups")
        .lead("The consumer, share and streams groups that you may describe.");
    let params = context.params.clone();
    let Some(listed) = Paced::request(context, async |cluster| read_list(cluster, &params).await).await?
    else {
        return Ok(page.denial(denied(context, "list groups", "Describe")));
    };
    let Listed { groups, matches, notices, summaries } = &listed.value;
    // The first response does not wait for the lag, as one group may consume every partition of the cluster.
    let reports = if context.is_live && !groups.is_empty() && summaries.is_empty() {
        Paced::request(context, async |cluster| summarize(cluster, &Vec::from_iter(groups)).await).await
    } else {
        Ok(None)
    };
    let summaries = reports.iter().flatten().next().map_or(summaries, |reports| &reports.value);
    let list = columns(&params, Vec::from_iter(groups), summaries).page_of(Some(*matches));

    let first = html! {
        p { "A group appears when its first consumer joins it:" }
        (ui::command(&context.command().words("consume TOPIC --group GROUP").to_string()))
    };
    let content = html! {
        (notices)
        (listed.notice())
        @match &reports {
            Ok(Some(reports)) => { (reports.notice()) }
            Ok(None) => {}
            Err(problem) => { (problem.notice()) }
        }
        (list.paged("Groups", Search::new(&params).empty("No groups", first)))
    };
    Ok(page.fixed(search::field(&params, "/groups", "Search groups", &[])).live("groups", content))
}

fn columns<'a>(
    params: &'a Params,
    groups: Vec<&'a ListedGroup>,
    summaries: &'a Summaries,
) -> List<'a, &'a ListedGroup> {
    let summary = |group: &ListedGroup| summaries.get(group.group_id.as_str());
    List::new(params, &["q"], groups)
        .initial("Group", |group| group.group_id.as_str(), |id| ui::link(&cells::group_url(id), id))
        .column("State", |group| group.group_state.as_str(), cells::state)
        .column("Protocol", |group| group.group_type.to_lowercase(), |protocol| ui::text(&protocol))
        .details(true)
        .cell("Topics", move |group| summary(group).unwrap_or(&Summary::default()).topics_cell())
        .sorted_by(|group| summary(group)?.topics.first())
        .optional("#Members", move |group| summary(group)?.members, ui::number)
        .cell("#Lag", move |group| summary(group).map_or_else(|| ui::muted("…"), |one| one.lag_cell.clone()))
        .sorted_by(|group| summary(group)?.lag)
}

/// Also returns the number of groups and partitions that were read.
async fn read_list(cluster: &mut ClusterClient, params: &Params) -> Result<(Listed, usize), AttemptError> {
    let (all, search) = (groups::list(cluster).await?, Search::new(params));
    let found = Vec::from_iter(all.groups.values().filter(|group| search.matches(&group.group_id)));
    let (mut summaries, mut read, none) = (Summaries::new(), 0, Summaries::new());
    let mut list = columns(params, found.clone(), &none);
    if list.is_sorted_by_detail() {
        (summaries, read) = summarize(cluster, list.to_describe()).await?;
        read += summaries.len();
        list = columns(params, found, &summaries);
    }
    let (groups, matches) = (Vec::from_iter(list.page().iter().copied().cloned()), list.all().len());
    drop(list);
    summaries.retain(|id, _| groups.iter().any(|group| group.group_id.as_str() == id));
    let notices = html! { @if !all.is_complete { (cells::incomplete_list()) } };
    Ok((Listed { groups, matches, notices, summaries }, all.groups.len() + read))
}

/// Also returns the number of the groups' partitions.
async fn summarize(
    cluster: &mut ClusterClient,
    groups: &[&ListedGroup],
) -> Result<(Summaries, usize), AttemptError> {
    let (mut summaries, mut partitions) = (Summaries::new(), 0);
    for groups in groups.chunks(ROWS_PER_REQUEST) {
        let ids = Vec::from_iter(groups.iter().map(|group| group.group_id.to_string()));
        for (id, report) in groups::detailed_reports(cluster, &ids).await? {
            partitions += report.as_ref().map_or(0, |detailed| detailed.report.partitions.len());
            summaries.insert(id, Summary::new(&report));
            tokio::task::yield_now().await;
        }
    }
    Ok((summaries, partitions))
}
