//! The main page of a topic: its size, its traffic and its partitions.

use std::{collections::BTreeSet, slice, time::Duration};

use maud::{Markup, html};
use quorate_client::{
    AttemptError, ClusterClient, PartitionDescription, TopicDescription,
    offsets::{EARLIEST, LATEST, list_offsets},
    status,
};
use quorate_consensus::runtime::Clock;

use super::{
    traffic::Traffic,
    usage::{Sample, or_absent},
};
use crate::{
    context::Context,
    error::Error,
    pages::{
        mirrors::topic_note,
        paced::Paced,
        replicas::broker_ids,
        tiers,
        topic_heading::{self, Tab},
    },
    params::Params,
    ui::{self, Page, Paging, Table, Tone},
};

/// Limits the time for which a leader that hangs delays the page.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq)]
enum State {
    InSync,
    UnderReplicated,
    Offline,
}

impl State {
    fn of(partition: &PartitionDescription) -> Self {
        if partition.leader < 0 && !partition.lacks_listener {
            Self::Offline
        } else if partition.isr.len() < partition.replicas.len() {
            Self::UnderReplicated
        } else {
            Self::InSync
        }
    }

    /// Also the value of the parameter `state`.
    fn name(self) -> &'static str {
        match self {
            Self::InSync => "in sync",
            Self::UnderReplicated => "under-replicated",
            Self::Offline => "offline",
        }
    }

    fn tone(self) -> Tone {
        match self {
            Self::InSync => Tone::Good,
            Self::UnderReplicated => Tone::Warning,
            Self::Offline => Tone::Danger,
        }
    }
}

pub(super) async fn view(context: &mut Context) -> Result<Page, Error> {
    let (params, clock, wait) = (context.params.clone(), context.clock.clone(), context.broker_wait());
    let name = params.required("name")?.to_owned();
    let page = topic_heading::page(&name, Tab::Partitions);
    let partitions =
        Paced::request(context, async |cluster| read(cluster, &params, &clock, wait).await).await?;
    let Some(partitions) = partitions else {
        return Ok(
            page.fixed(ui::empty("You may not describe this topic", "This needs Describe on the topic."))
        );
    };
    let sample = Sample::take(context, slice::from_ref(&name)).await?;
    let mirror = topic_note(context, &name).await;
    let tiers = tiers::of_topic(context, &name).await;
    let traffic = context.memory.get::<Traffic>();
    traffic.push(context.clock.wall_ms(), sample.rates(&name));
    let size = html! {
        @if let Some(usage) = sample.usage(&name) {
            p {
                strong { (ui::size(usage.leader_bytes)) } @if tiers.is_some() { " of local records, " } @else { " of records, " }
                (ui::size(usage.replica_bytes)) " with all replicas"
            }
        }
        (sample.warning())
    };
    Ok(page
        .live("mirror", mirror)
        .live("size", size)
        .live("tiers", tiers.unwrap_or_default())
        .live("traffic", traffic.charts())
        .live("partitions", html! { (partitions.notice()) (partitions.value) }))
}

/// Returns the cards, and the number of partitions that were read for them.
async fn read(
    cluster: &mut ClusterClient,
    params: &Params,
    clock: &Clock,
    wait: Duration,
) -> Result<(Markup, usize), AttemptError> {
    let (name, state) = (params.text("name"), params.text("state"));
    let mut topic = cluster.topic(name, false).await?;
    let (total, filters) = (topic.partitions.len(), filters(&topic, state));
    topic.partitions.retain(|partition| state.is_empty() || State::of(partition).name() == state);
    let paging = Paging::new(params.get("page"), topic.partitions.len());
    topic.partitions = paging.slice(&topic.partitions).to_vec();
    let table = table(cluster, &topic, clock, wait).await?;
    let body = html! { (table) (paging.links("/topic", &[("name", name), ("state", state)])) };
    let tiers = tiers::of_partitions(cluster, &topic, wait).await;
    Ok((html! { (ui::card_with("Partitions", filters, body)) (tiers) }, total))
}

/// The numbers of all partitions and of those with a problem, as links that select them.
fn filters(topic: &TopicDescription, selected: &str) -> Markup {
    let filter = |label: &str, state: &str, count: usize| {
        let href = ui::url("/topic", &[("name", &topic.name), ("state", state)]);
        let label = format!("{} {label}", ui::number(count));
        if state == selected { ui::muted(label) } else { ui::button(&href, &label, Tone::Neutral) }
    };
    html! {
        (filter("in total", "", topic.partitions.len()))
        @for state in [State::UnderReplicated, State::Offline] {
            @let count = topic.partitions.iter().filter(|partition| State::of(partition) == state).count();
            @if count > 0 { (filter(state.name(), state.name(), count)) }
        }
    }
}

/// `topic` has only the partitions of this page.
async fn table(
    cluster: &mut ClusterClient,
    topic: &TopicDescription,
    clock: &Clock,
    wait: Duration,
) -> Result<Markup, AttemptError> {
    let key = |partition: &PartitionDescription| (topic.name.clone(), partition.index);
    let sizes = status::replica_sizes(cluster, &topic.partitions.iter().map(key).collect(), wait).await?;
    let led: BTreeSet<_> =
        topic.partitions.iter().filter(|partition| partition.leader >= 0).map(key).collect();
    // Not retried: the leaders are most useful while one of them fails, and the next tick has the new ones.
    let offsets = async {
        let starts = list_offsets(cluster, slice::from_ref(topic), &led, EARLIEST).await.ok()?;
        Some([starts, list_offsets(cluster, slice::from_ref(topic), &led, LATEST).await.ok()?])
    };
    let offsets = clock.timeout(OFFSETS_TIMEOUT, offsets).await.ok().flatten();

    let columns =
        ["Partition", "State", "Leader", "Replicas", "ISR", "#Start offset", "#End offset", "#Size"];
    let mut table = Table::new("Partitions", &columns);
    for partition in &topic.partitions {
        let (key, index, state) = (key(partition), partition.index.to_string(), State::of(partition));
        let range = offsets.as_ref().and_then(|[starts, ends]| starts.get(&key).zip(ends.get(&key)));
        let size = sizes.get(&key).and_then(|replicas| replicas.get(&partition.leader));
        table.row(&[
            &ui::link(&ui::url("/records", &[("topic", &topic.name), ("partition", &index)]), &index),
            &ui::badge(state.tone(), state.name()),
            &leader(partition),
            &broker_ids(&partition.replicas),
            &broker_ids(&partition.isr),
            &or_absent(range.map(|(start, _)| ui::number(*start))),
            &or_absent(range.map(|(_, end)| ui::number(*end))),
            &or_absent(size.copied().map(ui::size)),
        ]);
    }
    Ok(html! {
        @if offsets.is_none() { (ui::unavailable("the offsets, because a leader has changed or does not respond")) }
        (table.or(ui::empty("No partition is in this state", "")))
    })
}

fn leader(partition: &PartitionDescription) -> Markup {
    match partition.leader {
        0.. => html! { span { (partition.leader) " " (ui::muted(format!("(epoch {})", partition.epoch))) } },
        _ if partition.lacks_listener => ui::muted("lacks this listener"),
        _ => ui::absent(),
    }
}
