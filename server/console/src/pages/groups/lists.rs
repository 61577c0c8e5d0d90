//! The lists of groups: all of them, and the consumers of a topic.

use std::{collections::BTreeMap, convert::identity};

use maud::{Markup, html};
use quorate_client::{
    AttemptError, ClusterClient,
    groups::{self, DetailedReport, Report},
    terminal::plural::plural,
};
use quorate_protocol::{bodies::list_groups_response::ListedGroup, errors::ErrorCode};

use super::cells;
use crate::{
    context::Context,
    error::Error,
    pages::{
        access::denied,
        list::{COMPARED_ROWS_MAX, List, ROWS_PER_REQUEST, Search},
        paced::Paced,
        topic_heading::{self, Tab},
    },
    params::Params,
    ui::{self, Page, Section, Tone},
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

/// `/groups`: the groups with their members and lag.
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
    Ok(page.fixed(Search::field(&params, "/groups", "Search groups", &[])).live("groups", content))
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
    let notices = html! { @if !all.is_complete { (incomplete_list()) } };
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

/// The description and the offsets of a group cost about as much as this many partitions in a response.
const READS_PER_GROUP: usize = 5;

struct Consumer {
    id: String,
    state: String,
    protocol: &'static str,
    summary: Summary,
}

/// `/topic/consumers`: the groups with offsets or assignments in a topic. Kafka's APIs have no index by topic, so this
/// describes every group.
pub(super) async fn of_topic(context: &mut Context) -> Result<Page, Error> {
    let (params, is_live) = (context.params.clone(), context.is_live);
    let name = params.required("name")?;
    let page = topic_heading::page(name, Tab::Consumers);
    let first = context.command().words("consume").operand(name).option("--group", "GROUP").to_string();
    let read = async |cluster: &mut ClusterClient| read_consumers(cluster, &params, is_live, &first).await;
    let Some(table) = Paced::request(context, read).await? else {
        return Ok(page.denial(topic_heading::denied()));
    };
    Ok(page
        .fixed(Search::field(&params, "/topic/consumers", "Search groups", &["name"]))
        .live("consumers", &*table))
}

/// Returns the table, and an estimate of the entries that were read for it. `first` is the command that starts a consumer.
async fn read_consumers(
    cluster: &mut ClusterClient,
    params: &Params,
    is_live: bool,
    first: &str,
) -> Result<(Markup, usize), AttemptError> {
    let (topic, search) = (cluster.topic(params.text("name"), false).await?, Search::new(params));
    let listed = groups::list(cluster).await?;
    let ids = Vec::from_iter(listed.groups.keys().filter(|id| search.matches(id)).cloned());
    if !is_live && ids.len() > ROWS_PER_REQUEST {
        return Ok((ui::empty(&format!("Searching {}…", plural(ids.len(), "group")), ""), 0));
    }
    let searched = ids.get(..COMPARED_ROWS_MAX).unwrap_or(&ids);
    let (mut consumers, mut skipped) = (Vec::new(), ids.len() - searched.len());
    for ids in searched.chunks(ROWS_PER_REQUEST) {
        for (id, report) in groups::topic_reports(cluster, ids, &topic.name).await? {
            match &report {
                Ok(detailed) => {
                    let state = listed.groups.get(&id).map_or("", |group| &group.group_state).to_owned();
                    let (protocol, summary) = (detailed.report.protocol, Summary::new(&report));
                    consumers.push(Consumer { id, state, protocol, summary });
                }
                Err(ErrorCode::GROUP_ID_NOT_FOUND) => {}
                Err(_) => skipped += 1,
            }
            tokio::task::yield_now().await;
        }
    }
    let empty = html! {
        p { "No group that you may describe has offsets or assignments in this topic. To start one:" }
        (ui::command(first))
    };
    let content = html! {
        @if !listed.is_complete { (incomplete_list()) }
        @if skipped > 0 {
            (ui::notice(Tone::Warning, format!("Consumers may be missing: {} could not be searched.", plural(skipped, "group"))))
        }
        (consumer_table(&consumers, params, search.empty("No consumers", empty)))
    };
    Ok((content, searched.len() * READS_PER_GROUP + consumers.len() * topic.partitions.len()))
}

fn consumer_table(consumers: &[Consumer], params: &Params, empty: Markup) -> Markup {
    let link = |id| ui::link(&ui::url("/group", &[("id", id), ("q", params.text("name"))]), id);
    let list = List::new(params, &["name", "q"], consumers)
        .initial("Group", |one| one.id.as_str(), link)
        .column("State", |one| one.state.as_str(), cells::state)
        .column("Protocol", |one| one.protocol, identity)
        .optional("#Members", |one| one.summary.members, ui::number)
        .cell("#Lag", |one| &one.summary.lag_cell)
        .sorted_by(|one| one.summary.lag);
    html! {
        (list.paged("Consumers", empty))
        @if !consumers.is_empty() {
            p.hint { "Members and lag are those in this topic. Consumers without a group are not listed." }
        }
    }
}

fn incomplete_list() -> Markup {
    ui::notice(Tone::Warning, "Groups may be missing: a partition of __consumer_offsets has no leader.")
}

/// More topics would make a row several lines high.
const TOPICS_MAX: usize = 2;

/// By the ids of the groups.
type Summaries = BTreeMap<String, Summary>;

/// A group in a row of a list. A report may have every partition of the cluster, so a list keeps only this.
#[derive(Default)]
struct Summary {
    /// The first of the topics.
    topics: Vec<String>,
    topic_count: usize,
    members: Option<usize>,
    lag: Option<i64>,
    /// Has the reason if the lag is unknown or incomplete.
    lag_cell: Markup,
}

impl Summary {
    fn new(report: &Result<DetailedReport, ErrorCode>) -> Self {
        let detailed = match report {
            Ok(detailed) => detailed,
            Err(ErrorCode::GROUP_AUTHORIZATION_FAILED) => return Self::unknown("no permission"),
            Err(_) => return Self::unknown("not available"),
        };
        let Report { group, partitions, .. } = &detailed.report;
        let mut topics = Vec::from_iter(partitions.iter().map(|partition| &partition.topic));
        topics.dedup();
        let (lag, missing) = cells::total_lag(detailed);
        Self {
            topic_count: topics.len(),
            topics: topics.into_iter().take(TOPICS_MAX).cloned().collect(),
            members: group.as_ref().map(|group| group.members.len()),
            lag: detailed.total_lag().known,
            lag_cell: html! { span { @if let Some(missing) = missing { (ui::badge(Tone::Warning, &missing)) " " } (lag) } },
        }
    }

    fn unknown(reason: &str) -> Self {
        Self { lag_cell: ui::muted(reason), ..Self::default() }
    }

    fn topics_cell(&self) -> Markup {
        html! {
            span {
                @for (position, name) in self.topics.iter().enumerate() {
                    @if position > 0 { ", " }
                    (topic_heading::link(name))
                }
                @if self.topic_count > TOPICS_MAX {
                    span.muted { " and " (ui::number(self.topic_count - TOPICS_MAX)) " more" }
                }
                @if self.topics.is_empty() { (ui::absent()) }
            }
        }
    }
}
