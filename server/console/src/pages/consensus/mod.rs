//! The metadata log: its backend, its members, its elections, and a switch of the backend.

mod switch;

use std::{convert::identity, time::Duration};

use maud::{Markup, html};
use quorate_client::{
    AttemptError, ClusterClient,
    quorum::{self, Member, Observation, QuorumStatus, Role},
    status::{self, ClusterStatus, LeaderChange, Runbook},
};
use quorate_metadata::report::NodeReport;

use super::{access::denied, list::List, runbook};
use crate::{
    context::Context,
    error::Error,
    params::Params,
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
        Ok(status) => members(status, &context.params),
        Err(_) => voters(quorum.report.as_ref(), &context.params),
    };
    let history = html! {
        (elections(&cluster, observer))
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
            advice(status)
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

fn members(status: &QuorumStatus, params: &Params) -> Markup {
    let problem = |problem| html! { (ui::message(problem)) " · " (runbook::link(Runbook::PeerUnresponsive)) };
    let ago = |ms| html! { (ui::millis(ms as f64)) " ago" };
    let list = List::new(params, &["broker"], &status.members)
        .column("Node", |member| member.node, identity)
        .cell("Role", |member| ui::badge(member_tone(member), member.role.name()))
        .sorted_by(|member| Some(member.role.name()))
        .optional("Address", |member| member.endpoint.as_deref(), ui::text)
        .optional("#Lag in entries", |member| member.lag, ui::number)
        .optional("#Last contact", |member| member.last_contact_ms, ago)
        .optional("Problem", |member| member.problem.as_deref(), problem);
    ui::card("Members", list.table("Members", list.all()))
}

/// Lists the voters in the report of any node. Only a leader has their lag.
fn voters(report: Option<&NodeReport>, params: &Params) -> Markup {
    let voters = report.into_iter().flat_map(|report| &report.voters);
    let list = List::new(params, &["broker"], voters)
        .column("Node", |&(node, _)| node, identity)
        .cell("Role", |_| ui::badge(Tone::Neutral, Role::Voter.name()))
        .column("Address", |&(_, endpoint)| endpoint.as_str(), ui::text);
    let table = list.table("Members", list.all());
    ui::card("Members", table.or(ui::unavailable("only the active controller reports them")))
}

/// The change of the voters that is in progress, and the advice of `quorate consensus status`.
fn advice(status: &QuorumStatus) -> Markup {
    html! {
        @if let Some(change) = &status.change { (runbook::notice(Tone::Info, "Membership change", change, Runbook::Voters)) }
        @for advice in &status.advice {
            (ui::notice(Tone::Warning, html! { strong { "To do: " } (ui::message(advice)) }))
        }
    }
}

fn member_tone(member: &Member) -> Tone {
    match member.role {
        _ if member.is_missing || member.problem.is_some() => Tone::Danger,
        Role::Leader => Tone::Info,
        Role::Voter => Tone::Good,
        Role::Learner | Role::Observer => Tone::Neutral,
    }
}

const ELECTIONS: &str = "Elections";

/// The timeline of elections and leaderless gaps. Each broker has its own, from its start on: this is that of `observer`, or
/// else of the one that has run longest.
fn elections(cluster: &ClusterStatus, observer: Option<i32>) -> Markup {
    let selected =
        cluster.reported().min_by_key(|(node, status)| (Some(*node) != observer, status.started_at_ms));
    let Some((selected, status)) = selected else {
        return ui::card(ELECTIONS, ui::unavailable("no broker has reported its status"));
    };
    let labels: Vec<_> = cluster.reported().map(|(node, _)| (node, format!("Broker {node}"))).collect();
    let tabs = labels
        .iter()
        .map(|(node, label)| (label.as_str(), format!("/consensus?broker={node}"), *node == selected));
    let mut entries: Vec<_> = status.leader_changes.iter().rev().map(election).collect();
    // Otherwise the broker has dropped its oldest changes.
    if status.leader_changes.first().is_none_or(|first| first.leader.is_some() && first.gap_ms.is_none()) {
        let title = html! { "Broker " (selected) " started" };
        entries.push((Tone::Neutral, title, ui::time(status.started_at_ms)));
    }
    ui::card(ELECTIONS, html! { (ui::tabs(&tabs.collect::<Vec<_>>())) (ui::timeline(&entries)) })
}

fn election(change: &LeaderChange) -> (Tone, Markup, Markup) {
    let Some(leader) = change.leader else {
        return (Tone::Danger, html! { "No active controller" }, ui::time(change.at_ms));
    };
    let title = html! {
        strong { "Node " (leader) } " leads epoch " (change.epoch)
        @match change.gap_ms {
            None => {}
            Some(0) => { ", with no observed gap" }
            Some(ms) => { ", after a gap of " strong { (ui::duration(Duration::from_millis(ms))) } }
        }
    };
    (Tone::Good, title, ui::time(change.at_ms))
}
