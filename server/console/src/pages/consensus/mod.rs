//! The metadata log: its backend, its members, its elections, and a switch of the backend.

mod elections;
mod members;
mod switch;

use std::time::Duration;

use maud::{Markup, html};
use quorate_client::{
    AttemptError, ClusterClient,
    quorum::{self, Observation},
    status::{self, ClusterStatus, Runbook},
};

use super::{access::denied, runbook};
use crate::{
    context::Context,
    error::Error,
    route::{Handler, Route},
    ui::{self, Page, Section, Tone},
};

pub(super) const ROUTES: &[Route] = &[("/consensus", Handler::View(|context| Box::pin(view(context))))];

async fn view(context: &mut Context) -> Result<Page, Error> {
    let (observer, wait) = (context.params.number("broker")?, context.broker_wait());
    let page = Page::new(Section::Consensus, "Consensus")
        .lead("The log of the cluster's metadata. Records do not pass through it.");
    let Some((cluster, quorum)) =
        context.cluster.with_retries(async |client| observe(client, wait).await).await?
    else {
        return Ok(page.denial(denied(context, "describe the metadata log", "Describe")));
    };
    let members = match &quorum.status {
        Ok(status) => members::render(status, &context.params),
        Err(_) => members::without_leader(quorum.report.as_ref(), &context.params),
    };
    let history = html! {
        (elections::render(&cluster, observer))
        @if let Some(report) = &quorum.report { (switch::render(report, &context.command())) }
    };
    Ok(page
        .live("state", state(&cluster, &quorum))
        .live("members", members)
        .live("history", ui::columns(history)))
}

/// Returns `None` without the permission.
async fn observe(
    client: &mut ClusterClient,
    wait: Duration,
) -> Result<Option<(ClusterStatus, Observation)>, AttemptError> {
    let cluster = status::describe(client, wait).await?;
    Ok(if cluster.is_allowed { Some((cluster, quorum::observe(client).await?)) } else { None })
}

fn state(cluster: &ClusterStatus, Observation { status, report }: &Observation) -> Markup {
    let backend = match report {
        Some(report) => {
            ui::tile("Backend", ui::text(&report.backend), format!("generation {}", report.number))
        }
        // An active controller of an earlier release sends no report.
        None => ui::tile("Backend", ui::or_absent(cluster.newest().map(|one| ui::text(&one.backend))), ""),
    };
    let mut tiles = vec![backend];
    let notices = match status {
        Ok(status) => {
            tiles.extend([
                ui::stat("Controller", format!("node {}", status.leader), "leads the log", Tone::Good),
                ui::tile("Epoch", status.epoch, "rises with each election"),
                ui::tile("Committed index", ui::number(status.high_watermark), "the end of the log"),
            ]);
            members::advice(status)
        }
        Err(reason) => {
            let gap = cluster.reported().filter_map(|(_, status)| status.leaderless_ms).min();
            let gap = gap.map(|ms| format!("for {}", ui::duration(Duration::from_millis(ms))));
            tiles.push(ui::stat("Controller", "none", gap.unwrap_or_default(), Tone::Danger));
            runbook::notice(Tone::Danger, "No active controller", reason, Runbook::NoActiveController)
        }
    };
    html! { (notices) (ui::stats(&tiles)) }
}
