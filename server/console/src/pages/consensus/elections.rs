//! The timeline of elections and leaderless gaps. Each broker has its own, from its start on.

use std::time::Duration;

use maud::{Markup, html};
use quorate_client::status::{ClusterStatus, LeaderChange};

use crate::ui::{self, Tone};

const TITLE: &str = "Elections";

/// Shows the timeline of the broker `observer`, or else of the one that has run longest.
pub(super) fn render(cluster: &ClusterStatus, observer: Option<i32>) -> Markup {
    let selected =
        cluster.reported().min_by_key(|(node, status)| (Some(*node) != observer, status.started_at_ms));
    let Some((selected, status)) = selected else {
        return ui::card(TITLE, ui::unavailable("no broker has reported its status"));
    };
    let labels: Vec<_> = cluster.reported().map(|(node, _)| (node, format!("Broker {node}"))).collect();
    let tabs = labels
        .iter()
        .map(|(node, label)| (label.as_str(), format!("/consensus?broker={node}"), *node == selected));
    let mut entries: Vec<_> = status.leader_changes.iter().rev().map(entry).collect();
    // Otherwise the broker has dropped its oldest changes.
    if status.leader_changes.first().is_none_or(|first| first.leader.is_some() && first.gap_ms.is_none()) {
        let title = html! { "Broker " (selected) " started" };
        entries.push((Tone::Neutral, title, ui::time(status.started_at_ms)));
    }
    ui::card(TITLE, html! { (ui::tabs(&tabs.collect::<Vec<_>>())) (ui::timeline(&entries)) })
}

fn entry(change: &LeaderChange) -> (Tone, Markup, Markup) {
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
