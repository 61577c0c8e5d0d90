//! Voters, learners and observers.

use maud::{Markup, Render as _, html};
use quorate_client::{
    quorum::{Member, QuorumStatus, Role},
    status::Runbook,
};
use quorate_metadata::report::NodeReport;

use crate::{
    pages::runbook,
    ui::{self, Table, Tone},
};

pub(super) fn render(status: &QuorumStatus) -> Markup {
    let mut table =
        Table::new("Members", &["Node", "Role", "Address", "#Lag in entries", "#Last contact", "Problem"]);
    for member in &status.members {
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
pub(super) fn without_leader(report: Option<&NodeReport>) -> Markup {
    let mut table = Table::new("Members", &["Node", "Role", "Address"]);
    for (node, endpoint) in report.iter().flat_map(|report| &report.voters) {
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
