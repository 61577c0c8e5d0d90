//! Voters, learners and observers.

use std::convert::identity;

use maud::{Markup, html};
use quorate_client::{
    quorum::{Member, QuorumStatus, Role},
    status::Runbook,
};
use quorate_metadata::report::NodeReport;

use crate::{
    pages::{list::List, runbook},
    params::Params,
    ui::{self, Tone},
};

pub(super) fn render(status: &QuorumStatus, params: &Params) -> Markup {
    let problem = |problem| html! { (ui::message(problem)) " · " (runbook::link(Runbook::PeerUnresponsive)) };
    let ago = |ms| html! { (ui::millis(ms as f64)) " ago" };
    let list = List::new(params, &["broker"], &status.members)
        .column("Node", |member| member.node, identity)
        .cell("Role", |member| ui::badge(tone(member), member.role.name()))
        .sorted_by(|member| Some(member.role.name()))
        .optional("Address", |member| member.endpoint.as_deref(), ui::text)
        .optional("#Lag in entries", |member| member.lag, ui::number)
        .optional("#Last contact", |member| member.last_contact_ms, ago)
        .optional("Problem", |member| member.problem.as_deref(), problem);
    ui::card("Members", list.table("Members", list.all()))
}

/// Lists the voters in the report of any node. Only a leader has their lag.
pub(super) fn without_leader(report: Option<&NodeReport>, params: &Params) -> Markup {
    let voters = report.into_iter().flat_map(|report| &report.voters);
    let list = List::new(params, &["broker"], voters)
        .column("Node", |&(node, _)| node, identity)
        .cell("Role", |_| ui::badge(Tone::Neutral, Role::Voter.name()))
        .column("Address", |&(_, endpoint)| endpoint.as_str(), ui::text);
    let table = list.table("Members", list.all());
    ui::card("Members", table.or(ui::unavailable("only the active controller reports them")))
}

/// The change of the voters that is in progress, and the advice of `quorate consensus status`.
pub(super) fn advice(status: &QuorumStatus) -> Markup {
    html! {
        @if let Some(change) = &status.change { (runbook::notice(Tone::Info, "Membership change", change, Runbook::Voters)) }
        @for advice in &status.advice {
            (ui::notice(Tone::Warning, html! { strong { "To do: " } (ui::message(advice)) }))
        }
    }
}

fn tone(member: &Member) -> Tone {
    match member.role {
        _ if member.is_missing || member.problem.is_some() => Tone::Danger,
        Role::Leader => Tone::Info,
        Role::Voter => Tone::Good,
        Role::Learner | Role::Observer => Tone::Neutral,
    }
}
