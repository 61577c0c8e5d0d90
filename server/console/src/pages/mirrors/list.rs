//! `/mirrors`: the figures and the problems of every mirror.

use maud::{Markup, html};
use quorate_client::{AttemptError, ClusterClient, mirror::status};
use quorate_metadata::configs::keys;

use super::summary;
use crate::{
    command::Command,
    context::Context,
    error::Error,
    pages::{access::denied, paced::Paced},
    ui::{self, Page, Section, Tone},
};

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let page = Page::new(Section::Mirrors, "Mirrors")
        .lead("Copies of another cluster's topics, with the same offsets.");
    let base = context.command();
    Ok(match Paced::request(context, async |cluster| read(cluster, &base).await).await? {
        Some(list) => page.live("mirrors", &*list),
        None => page.denial(denied(context, "describe mirrors", "Describe")),
    })
}

/// Returns the cards, and the number of partitions that were read for them.
async fn read(cluster: &mut ClusterClient, base: &Command) -> Result<(Markup, usize), AttemptError> {
    let overview = match status::overview(cluster, None).await {
        // For example during an upgrade, after which the page continues.
        Err(AttemptError::Fatal(problem)) => return Ok((ui::unavailable(&problem), 0)),
        other => other?,
    };
    let cards = html! {
        @for mirror in &overview.mirrors {
            @let name = &mirror.spec.name;
            @let actions = html! { (summary::badges(mirror)) (ui::button(&summary::url(name), "Topics", Tone::Neutral)) };
            (ui::card_with(name, actions, html! { (summary::tiles(mirror)) (summary::problems(mirror, base)) }))
        }
        @if overview.mirrors.is_empty() { (empty(overview.unused_sources.first(), base)) }
    };
    Ok((cards, overview.mirrors.iter().map(summary::partition_count).sum()))
}

fn empty(source: Option<&String>, base: &Command) -> Markup {
    let name = source.map_or("SOURCE", String::as_str);
    let body = html! {
        @if source.is_none() {
            p {
                "First define a source: put the file " code { "SOURCE.properties" } " with its " code { "bootstrap.servers" }
                " into " code { (keys::QUORATE_MIRROR_SOURCES_DIR.key.name) } " on each node, or start "
                code { "quorate dev --mirror HOST:PORT" } "."
            }
        }
        p { "This lists what will not work, and changes nothing:" }
        (ui::command(&summary::command(base, "check", name).to_string()))
        p { "This copies the topics and offsets, and asks before it cuts over:" }
        (ui::command(&base.clone().words("migrate").operand(name).to_string()))
    };
    ui::empty("No mirror exists", body)
}
