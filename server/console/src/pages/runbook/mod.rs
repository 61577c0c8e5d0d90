//! Runbooks: sections of the manual, which the binary contains so that they match its release and need no network.

mod manual;
mod markdown;

use maud::{Markup, html};

use self::manual::Reference;
use crate::{
    context::Context,
    error::Error,
    route::{Handler, Route},
    ui::{self, Page, Section, Tone},
};

pub(super) const ROUTES: &[Route] = &[("/runbook", Handler::View(|context| Box::pin(view(context))))];

async fn view(context: &mut Context) -> Result<Page, Error> {
    let reference = Reference {
        page: context.params.get("page").unwrap_or("runbooks"),
        section: context.params.text("section"),
    };
    let (title, events) =
        reference.read().ok_or_else(|| Error::not_found("the manual has no such section"))?;
    let whole = Reference { section: "", ..reference };
    Ok(Page::new(Section::Overview, &title)
        .lead(html! { "From " a href=(whole.url()) { "docs/" (whole.page) ".md" } " of this release" })
        .fixed(ui::card("", html! { div.prose { (markdown::render(whole.page, &mut events.into_iter())) } })))
}

/// A problem of `subject` with the link to its runbook. The message may come from a node.
pub(super) fn notice(
    tone: Tone,
    subject: &str,
    message: &str,
    runbook: impl Into<Reference<'static>>,
) -> Markup {
    ui::notice(tone, html! { strong { (subject) ": " } (ui::message(message)) " · " (link(runbook)) })
}

pub(super) fn link(runbook: impl Into<Reference<'static>>) -> Markup {
    ui::link(&runbook.into().url(), "Runbook")
}
