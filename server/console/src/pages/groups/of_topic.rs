//! `/topic/consumers`: the groups with offsets or assignments in a topic. Kafka's APIs have no index by topic, so this
//! describes every group.

use std::convert::identity;

use maud::{Markup, html};
use quorate_client::{AttemptError, ClusterClient, groups, terminal::plural::plural};
use quorate_protocol::errors::ErrorCode;

use super::{cells, summary::Summary};
use crate::{
    context::Context,
    error::Error,
    pages::{
        list::{COMPARED_ROWS_MAX, List, ROWS_PER_REQUEST},
        paced::Paced,
        search::{self, Search},
        topic_heading::{self, Tab},
    },
    params::Params,
    ui::{self, Page, Tone},
};

/// The description and the offsets of a group cost about as much as this many partitions in a response.
const READS_PER_GROUP: usize = 5;

struct Consumer {
    id: String,
    state: String,
    protocol: &'static str,
    summary: Summary,
}

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let (params, is_live) = (context.params.clone(), context.is_live);
    let name = params.required("name")?;
    let page = topic_heading::page(name, Tab::Consumers);
    let first = context.command().words("consume").operand(name).option("--group", "GROUP").to_string();
    let table =
        Paced::request(context, async |cluster| read(cluster, &params, is_live, &first).await).await?;
    let Some(table) = table else {
        return Ok(page.denial(topic_heading::denied()));
    };
    Ok(page
        .fixed(search::field(&params, "/topic/consumers", "Search groups", &["name"]))
        .live("consumers", &*table))
}

/// Returns the table, and an estimate of the entries that were read for it. `first` is the command that starts a consumer.
async fn read(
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
        @if !listed.is_complete { (cells::incomplete_list()) }
        @if skipped > 0 {
            (ui::notice(Tone::Warning, format!("Consumers may be missing: {} could not be searched.", plural(skipped, "group"))))
        }
        (table(&consumers, params, search.empty("No consumers", empty)))
    };
    Ok((content, searched.len() * READS_PER_GROUP + consumers.len() * topic.partitions.len()))
}

fn table(consumers: &[Consumer], params: &Params, empty: Markup) -> Markup {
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
