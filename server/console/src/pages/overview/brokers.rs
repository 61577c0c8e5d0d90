//! The table of the brokers.

use std::time::Duration;

use maud::{Markup, Render as _, html};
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
    let list = List::new(params, &[], &cluster.brokers)
        .initial("Broker", |broker| broker.node)
        .column("State", |broker| state(broker).1)
        .column("Address", |broker| &broker.endpoint)
        .optional("Rack", |broker| broker.rack.as_ref())
        .optional("#Leaders", |broker| Some(broker.status.as_ref().ok()?.counts.led))
        .optional("#Replicas", |broker| Some(broker.status.as_ref().ok()?.counts.replicas))
        .optional("Disks", |broker| {
            broker.status.as_ref().ok()?.disks.iter().map(|disk| disk.free_bytes).min()
        })
        .optional("Process", |broker| Some(broker.status.as_ref().ok()?.uptime_ms));
    let mut table = list.table("Brokers");
    for broker in list.all() {
        let reported = |cell: fn(&NodeStatus) -> Markup| broker.status.as_ref().map_or(ui::absent(), cell);
        let (tone, label) = state(broker);
        table.row(&[
            &configs::broker_link(broker.node),
            &html! { (ui::badge(tone, label)) @if controller == Some(broker.node) { " " (ui::badge(Tone::Info, "controller")) } },
            &ui::text(&broker.endpoint),
            &broker.rack.as_deref().map_or(ui::absent(), ui::text),
            &reported(|status| ui::number(status.counts.led).render()),
            &reported(|status| ui::number(status.counts.replicas).render()),
            &reported(|status| html! { @for disk in &status.disks { (usage(disk)) } }),
            &reported(process),
        ]);
    }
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
