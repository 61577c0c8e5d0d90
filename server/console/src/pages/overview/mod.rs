//! The first page: health, traffic and brokers.

mod health;

use std::time::Duration;

use maud::{Markup, html};
use quorate_client::status::{self, Absence, BrokerStatus, ClusterStatus, Counts, Disk, NodeStatus};

use super::{configs, list::List, tiers, traffic};
use crate::{
    context::Context,
    error::Error,
    params::Params,
    route::{Handler, Route},
    ui::{self, Page, Section, Tone},
};

pub(super) const ROUTES: &[Route] = &[("/", Handler::View(|context| Box::pin(view(context))))];

async fn view(context: &mut Context) -> Result<Page, Error> {
    let wait = context.broker_wait();
    let cluster = context.cluster.with_retries(async |cluster| status::describe(cluster, wait).await).await?;
    let mut page = Page::new(Section::Overview, "Overview")
        .lead(html! { "Cluster " span.mono { (ui::text(&cluster.id)) } })
        .live("health", health::render(&cluster));
    if let Some(newest) = cluster.newest() {
        if newest.counts.topics == 0 {
            page = page.fixed(first_record(context));
        }
        let (charts, tiers) =
            (traffic::of_cluster(context, &cluster).await, tiers::of_cluster(context).await);
        page = page.live("totals", totals(&cluster, newest)).live("tiers", tiers).live("traffic", charts);
    }
    Ok(page.live("brokers", brokers(&cluster, &context.params)))
}

fn first_record(context: &Context) -> Markup {
    let [create, produce, consume] = ["topic create", "produce", "consume"]
        .map(|words| context.command().words(words).operand("greetings"));
    let body = html! {
        p { "This cluster has no topics yet. Paste these commands into a terminal, or connect any Kafka client to a broker below." }
        (ui::command(&format!("{create} &&\n  echo hello | {produce} &&\n  {consume}")))
        p.hint {
            "They need " code { "quorate" } " on the PATH"
            @if context.user.is_some() { ", and the path of your client config in " code { (quorate_client::config::VARIABLE) } }
            "."
        }
    };
    ui::card_with("Write the first record", ui::button("/topic/create", "Create topic", Tone::Info), body)
}

fn totals(cluster: &ClusterStatus, newest: &NodeStatus) -> Markup {
    let Counts { topics, partitions, offline, .. } = newest.counts;
    let is_down =
        |broker: &&BrokerStatus| broker.is_fenced || matches!(broker.status, Err(Absence::Failed(_)));
    let (registered, down) = (cluster.brokers.len(), cluster.brokers.iter().filter(is_down).count());
    let under_replicated: i64 = cluster.reported().map(|(_, status)| status.counts.under_replicated).sum();
    let is_complete = cluster.brokers.iter().all(|broker| broker.is_fenced || broker.status.is_ok());
    let tone_if = |is_problem: bool, tone| if is_problem { tone } else { Tone::Neutral };
    let controller = newest.controller.map_or("none".to_owned(), |node| format!("node {node}"));
    ui::stats(&[
        ui::stat(
            "Brokers",
            registered - down,
            format!("of {registered} registered"),
            tone_if(down > 0, Tone::Warning),
        ),
        ui::stat(
            "Controller",
            ui::link("/consensus", &controller),
            ui::text(&format!("{}, epoch {}", newest.backend, newest.epoch)),
            tone_if(newest.controller.is_none(), Tone::Danger),
        ),
        ui::tile("Topics", ui::link("/topics", &ui::number(topics)), "not internal"),
        ui::tile("Partitions", ui::number(partitions), "of all topics"),
        ui::stat(
            "Under-replicated",
            ui::number(under_replicated),
            if is_complete { "partitions" } else { "on the leaders that report" },
            tone_if(under_replicated > 0, Tone::Warning),
        ),
        ui::stat("Offline", ui::number(offline), "partitions", tone_if(offline > 0, Tone::Danger)),
    ])
}

/// The share of a disk from which the alert QuorateDiskFilling fires.
const FILLING_SHARE: f64 = 0.85;

fn brokers(cluster: &ClusterStatus, params: &Params) -> Markup {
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
