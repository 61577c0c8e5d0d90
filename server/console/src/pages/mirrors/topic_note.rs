//! The note on the page of a topic that belongs to a mirror.

use maud::{Markup, html};
use quorate_client::{
    AttemptError, ClusterClient,
    mirror::{status, wording::counted},
};
use quorate_metadata::mirror::MirrorState;

use super::summary;
use crate::{
    command::Command,
    context::Context,
    pages::paced::Paced,
    ui::{self, Tone},
};

/// A type of its own, for the memory of the page.
#[derive(Default)]
struct Note(Markup);

/// Empty for other topics, and if the mirrors cannot be described: the page does not depend on it.
pub(in crate::pages) async fn topic_note(context: &mut Context, topic: &str) -> Markup {
    // The document does not wait for the slowest broker.
    if !context.is_live {
        return Markup::default();
    }
    let base = context.command();
    let (clock, wait) = (context.clock.clone(), context.broker_wait());
    let note = Paced::request(context, async |cluster| {
        let read = clock.timeout(wait, read(cluster, topic, &base)).await;
        Ok(read.ok().and_then(Result::ok).unwrap_or_default())
    });
    note.await.ok().flatten().map(|note| note.value.0.clone()).unwrap_or_default()
}

async fn read(
    cluster: &mut ClusterClient,
    name: &str,
    base: &Command,
) -> Result<(Note, usize), AttemptError> {
    // Each denial would be a line of the audit log.
    if !cluster.may_describe_cluster().await {
        return Ok((Note::default(), 0));
    }
    let mirrors = status::describe(cluster, None).await?;
    let entries = mirrors.iter().map(summary::partition_count).sum();
    let found = mirrors.iter().find_map(|mirror| Some((&mirror.spec.name, mirror.topic(name)?)));
    let Some((mirror, topic)) = found else { return Ok((Note::default(), entries)) };
    let link = ui::link(&summary::url(mirror), mirror);
    let text = html! {
        @match topic.state {
            MirrorState::Promoted => { "This topic was copied by the mirror " (link) ", and is promoted." }
            MirrorState::Returning => { "The new records of this topic are being returned to the source of " (link) "." }
            MirrorState::Returned => { strong { "Read-only: " } "this topic has returned to the source of " (link) "." }
            _ => {
                strong { "Read-only: " } "this topic is a copy in the mirror " (link) ", "
                @if !topic.is_lag_known() || topic.halts().next().is_some() { "at least " }
                (counted(topic.lag(), "offset")) " behind. " code { "quorate mirror promote" } " makes it writable."
            }
        }
    };
    Ok((Note(html! { (ui::notice(Tone::Info, text)) (summary::halt(topic, mirror, base)) }), entries))
}
