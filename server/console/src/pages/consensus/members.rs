//! Voters, learners and observers.

use maud::{Markup, Render as _, html};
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
    let list = List::new(params, &["broker"], &status.members)
        .column("Node", |member| member.node)
        .column("Role", |member| member.role.name())
        .optional("Address", |member| member.endpoint.as_ref())
        .optional("#Lag in entries", |member| member.lag)
        .optional("#Last contact", |member| member.last_contact_ms)
        .optional("Problem", |member| member.problem.as_ref());
    let mut table = list.table("Members");
    for member in list.all() {
        table.row(&[
            &member.node,
            &ui::badge(tone(member), member.role.name()),
            &member.endpoint.as_deref().map_or(ui::absent(), ui::text),
            &member.lag.map_or(ui::absent(), |lag| ui::number(lag).render()),
            &member.last_contact_ms.map_or(ui::absent(), |ms| html! { (ui::millis(ms as f64)) " ago" }),
            &member.problem.as_deref().map_or(ui::absent(), |problem| {
                html! { (ui::message(problem)) " · " (runbook::link(Runbook::PeerUnresponsive)) }
            }),
        ]);
    }
    ui::card("Members", table)
}

/// Lists the voters in the report of any node. Only a leader has their lag.
pub(super) fn without_leader(report: Option<&NodeReport>, params: &Params) -> Markup {
    let voters = report.into_iter().flat_map(|report| &report.voters);
    let list = List::new(params, &["broker"], voters)
        .column("Node", |&(node, _)| node)
        .unsorted("Role")
        .column("Address", |&(_, endpoint)| endpoint);
    let mut table = list.table("Members");
    for (node, endpoint) in list.all() {
        table.row(&[node, &ui::badge(Tone::Neutral, Role::Voter.name()), &ui::text(endpoint)]);
    }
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
