//! Cancels all reassignments.

use quorate_client::{reassign, terminal::plural::plural};

use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    params::Params,
    ui::{self, Form, Page, Section, Tone},
};

pub(super) const ACTION: Action =
    Action { confirmation: Some(|_| "all".to_owned()), ..action!(page, command, run) };

const WARNING: &str = "All moves between brokers end, also those of other tools, and their unfinished copies are deleted. \
                       The throttle is removed. Partitions that have completed their move stay where they are.";

async fn page(_: &Context, form: Form) -> Result<Page, Error> {
    let form = ui::form(&form, "Stop all moves", "/reassignments", ui::notice(Tone::Warning, WARNING));
    Ok(Page::new(Section::Reassignments, "Cancel reassignments").fixed(form))
}

fn command(_: &Params, quorate: Command) -> String {
    quorate.words("rebalance --cancel").to_string()
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let cluster = &mut context.cluster;
    let moves = cluster.with_retries(reassign::ongoing).await?;
    reassign::try_cancel(cluster, &moves).await?;
    let notice = format!("Cancelled {}", plural(moves.len(), "reassignment"));
    let incomplete = |error: quorate_client::Error| {
        error.map(|problem| format!("{notice}, but a throttle may remain: {problem}"))
    };
    reassign::try_remove_throttle(cluster).await.map_err(incomplete)?;
    cluster.with_retries(reassign::require_all_topics).await.map_err(incomplete)?;
    Ok(Done { location: "/reassignments".to_owned(), notice: notice + "." })
}
