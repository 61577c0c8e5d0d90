//! The first page: health, traffic and brokers.

mod brokers;
mod health;

use maud::{Markup, html};
use quorate_client::status::{self, Absence, BrokerStatus, ClusterStatus, Counts, NodeStatus};

use super::{tiers, traffic};
use crate::{
    context::Context,
    error::Error,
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
    Ok(page.live("brokers", brokers::render(&cluster, &context.params)))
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
