//! The table of the brokers.

use std::time::Duration;

use maud::{Markup, html};
use quorate_client::status::{Absence, BrokerStatus, ClusterStatus, Disk, NodeStatus};

use crate::{
    pages::{configs, list::List},
    params::Params,
    ui::{self, Tone},
};

/// The share of a disk from which the alert QuorateDiskFilling fires.
const FILLING_SHARE: f64 = 0.85;

pub(super) fn render(cluster: &ClusterStatus, params: &Params) -> Markup {
    let controller = cluster.newest().and_then(|status| status.controller);
    let badges = |broker: &&BrokerStatus| {
        let (tone, label) = state(broker);
        html! { (ui::badge(tone, label)) @if controller == Some(broker.node) { " " (ui::badge(Tone::Info, "controller")) } }
    };
    let disks = |status: &NodeStatus| html! { @for disk in &status.disks { (usage(disk)) } };
    let list = List::new(params, &[], &cluster.brokers)
        .initial("Broker", |broker| broker.node, configs::broker_link)
        .cell("State", badges)
        .sorted_by(|broker| Some(state(broker).1))
        .column("Address", |broker| broker.endpoint.as_str(), ui::text)
        .optional("Rack", |broker| broker.rack.as_deref(), ui::text)
        .optional("#Leaders", |broker| Some(broker.status.as_ref().ok()?.counts.led), ui::number)
        .optional("#Replicas", |broker| Some(broker.status.as_ref().ok()?.counts.replicas), ui::number)
        .cell("Disks", |broker| broker.status.as_ref().map_or(ui::absent(), disks))
        .sorted_by(|broker| broker.status.as_ref().ok()?.disks.iter().map(|disk| disk.free_bytes).min())
        .cell("Process", |broker| broker.status.as_ref().map_or(ui::absent(), process))
        .sorted_by(|broker| Some(broker.status.as_ref().ok()?.uptime_ms));
    let table = list.table("Brokers", list.all());
    ui::card_with("Brokers", ui::button("/cluster/configs", "Configs", Tone::Neutral), table)
}

fn state(broker: &BrokerStatus) -> (Tone, &str) {
    match &broker.status {
        Ok(status) if !status.is_ready => (Tone::Warning, &status.state),
        _ if broker.is_fenced => (Tone::Danger, "fenced"),
        Ok(status) => (Tone::Good, &status.state),
        Err(Absence::NotRequested) => (Tone::Neutral, "registered"),
        Err(Absence::EarlierRelease) => (Tone::Neutral, "earlier release"),
        Err(Absence::Late) => (Tone::Warning, "no response yet"),
        Err(Absence::Failed(_)) => (Tone::Danger, "unreachable"),
    }
}

fn usage(disk: &Disk) -> Markup {
    let used = 1.0 - disk.free_bytes as f64 / disk.total_bytes as f64;
    let tone = if used > FILLING_SHARE { Tone::Warning } else { Tone::Info };
    html! {
        div {
            @if disk.total_bytes == 0 {
                (ui::badge(Tone::Danger, "not readable"))
            } @else {
                (ui::progress(&disk.path, used, tone)) " " (ui::size(disk.free_bytes)) " free"
            }
            div.hint { (ui::text(&disk.path)) }
        }
    }
}

fn process(status: &NodeStatus) -> Markup {
    html! { (ui::text(&status.version)) div.hint { "up " (ui::duration(Duration::from_secs(status.uptime_ms.div_ceil(1000)))) } }
}
