//! The table of the brokers.

use std::time::Duration;

use maud::{Markup, Render as _, html};
use quorate_client::status::{Absence, BrokerStatus, ClusterStatus, Disk, NodeStatus};

use crate::ui::{self, Table, Tone};

/// The share of a disk from which the alert QuorateDiskFilling fires.
const FILLING_SHARE: f64 = 0.85;

pub(super) fn render(cluster: &ClusterStatus) -> Markup {
    let controller = cluster.newest().and_then(|status| status.controller);
    let mut table = Table::new(
        "Brokers",
        &["Broker", "State", "Address", "Rack", "#Leaders", "#Replicas", "Disks", "Process"],
    );
    for broker in &cluster.brokers {
        let reported = |cell: fn(&NodeStatus) -> Markup| broker.status.as_ref().map_or(ui::absent(), cell);
        table.row(&[
            &broker.node,
            &html! { (state(broker)) @if controller == Some(broker.node) { " " (ui::badge(Tone::Info, "controller")) } },
            &ui::text(&broker.endpoint),
            &broker.rack.as_deref().map_or(ui::absent(), ui::text),
            &reported(|status| ui::number(status.counts.led).render()),
            &reported(|status| ui::number(status.counts.replicas).render()),
            &reported(|status| html! { @for disk in &status.disks { (usage(disk)) } }),
            &reported(process),
        ]);
    }
    ui::card("Brokers", table)
}

fn state(broker: &BrokerStatus) -> Markup {
    match &broker.status {
        Ok(status) if !status.is_ready => ui::badge(Tone::Warning, &status.state),
        _ if broker.is_fenced => ui::badge(Tone::Danger, "fenced"),
        Ok(status) => ui::badge(Tone::Good, &status.state),
        Err(Absence::NotRequested) => ui::badge(Tone::Neutral, "registered"),
        Err(Absence::EarlierRelease) => ui::badge(Tone::Neutral, "earlier release"),
        Err(Absence::Late) => ui::badge(Tone::Warning, "no response yet"),
        Err(Absence::Failed(_)) => ui::badge(Tone::Danger, "unreachable"),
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
