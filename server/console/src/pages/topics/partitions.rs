//! The main page of a topic: its size, its traffic and its partitions.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    slice,
    time::Duration,
};

use maud::{Markup, html};
use quorate_client::{
    AttemptError, ClusterClient, PartitionDescription, TopicDescription,
    offsets::{EARLIEST, LATEST, list_available_offsets},
    status::{self, PartitionCount},
};

use super::{
    counts::{self, Count},
    usage::{Previous, Sample},
};
use crate::{
    context::Context,
    error::Error,
    pages::{
        list::{self, List},
        mirrors::topic_note,
        paced::Paced,
        replicas::{broker_ids, isr_key},
        tiers,
        topic_heading::{self, Tab},
        traffic,
    },
    params::Params,
    ui::{self, Page, Tone},
};

/// By the indexes of the partitions.
type Counts = BTreeMap<i32, PartitionCount>;

/// In the count of a leader that has not reported its size.
const UNKNOWN_BYTES: u64 = u64::MAX;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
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
    let (params, wait) = (context.params.clone(), context.broker_wait());
    let name = params.required("name")?.to_owned();
    let page = topic_heading::page(&name, Tab::Partitions);
    let partitions = Paced::request(context, async |cluster| read(cluster, &params, wait).await).await?;
    let Some(partitions) = partitions else {
        return Ok(page.denial(topic_heading::denied()));
    };
    let (names, previous, clock) = (slice::from_ref(&name), context.memory.get::<Previous>(), &context.clock);
    let totals = context.cluster.with_retries(async |cluster| {
        let counts = status::topic_counts(cluster, names, wait).await?;
        Ok((counts, Sample::take(cluster, names, (clock.now(), wait), previous).await?))
    });
    let (counts, sample) = totals.await?;
    let mirror = topic_note(context, &name).await;
    let tiers = tiers::of_topic(context, &name).await;
    let charts = traffic::of_topic(context, &name, sample.rates(&name)).await;
    let (count, usage) = (counts.get(&name).and_then(Count::of_topic), sample.usage(&name));
    let [own, all] = [usage.map(|usage| usage.leader_bytes), usage.map(|usage| usage.replica_bytes)];
    let size = if tiers.is_some() { "of local records" } else { "of one replica" };
    let totals = ui::stats(&[
        ui::tile("Records", counts::cell(count), count.map_or("no leader reports them", Count::hint)),
        ui::tile("Size", ui::or_absent(own.map(ui::size)), size),
        ui::tile("On disk", ui::or_absent(all.map(ui::size)), "with all replicas"),
    ]);
    Ok(page
        .live("mirror", mirror)
        .live("size", html! { (totals) (sample.warning()) })
        .live("tiers", tiers.unwrap_or_default())
        .live("traffic", charts)
        .live("partitions", &*partitions))
}

/// Returns the cards, and the number of partitions that were read for them.
async fn read(
    cluster: &mut ClusterClient,
    params: &Params,
    wait: Duration,
) -> Result<(Markup, usize), AttemptError> {
    let (name, state) = (params.text("name"), params.text("state"));
    let mut topic = cluster.topic(name, false).await?;
    let (total, filters) = (topic.partitions.len(), filters(&topic, params));
    topic.partitions.retain(|partition| state.is_empty() || State::of(partition).name() == state);
    let indexes =
        |partitions: &[&PartitionDescription]| Vec::from_iter(partitions.iter().map(|one| one.index));
    let none = Counts::new();
    let described = indexes(columns(params, &topic, &none, &none).to_describe());
    let counts = status::partition_counts(cluster, name, &described, wait).await?;
    let page = columns(params, &topic, &counts, &none).page().to_vec();
    let missing = page.iter().filter(|one| one.leader >= 0 && !counts.contains_key(&one.index));
    let missing = BTreeSet::from_iter(missing.map(|one| (name.to_owned(), one.index)));
    let listed = if missing.is_empty() { none } else { listed(cluster, &topic, &missing, wait).await? };
    let list = columns(params, &topic, &counts, &listed);
    let table = list.paged("Partitions", ui::empty("No partition is in this state", ""));
    let card = ui::card_with("Partitions", filters, table);
    let tiers = tiers::of_partitions(cluster, params, &indexes(list.all()), wait).await;
    Ok((html! { (card) (tiers) }, total + described.len()))
}

/// Counts by ListOffsets, for leaders of an earlier release. It does not show whether a log has gaps.
async fn listed(
    cluster: &mut ClusterClient,
    topic: &TopicDescription,
    partitions: &BTreeSet<(String, i32)>,
    wait: Duration,
) -> Result<Counts, AttemptError> {
    let starts = list_available_offsets(cluster, slice::from_ref(topic), partitions, EARLIEST).await?;
    let ends = list_available_offsets(cluster, slice::from_ref(topic), partitions, LATEST).await?;
    let sizes = status::replica_sizes(cluster, partitions, wait).await?;
    let counts = topic.partitions.iter().filter_map(|one| {
        let (key, mut count) = ((topic.name.clone(), one.index), PartitionCount::default());
        (count.log_start, count.high_watermark, count.has_gaps) =
            (*starts.get(&key)?, *ends.get(&key)?, true);
        let size = sizes.get(&key).and_then(|replicas| replicas.get(&one.leader));
        count.bytes = size.copied().unwrap_or(UNKNOWN_BYTES);
        Some((one.index, count))
    });
    Ok(counts.collect())
}

/// The counts in `listed` are shown but do not sort, because they exist only for one page.
fn columns<'a>(
    params: &'a Params,
    topic: &'a TopicDescription,
    counts: &'a Counts,
    listed: &'a Counts,
) -> List<'a, &'a PartitionDescription> {
    let count = |one: &PartitionDescription| counts.get(&one.index).or(listed.get(&one.index));
    let end = move |one: &&PartitionDescription| match count(one) {
        None if one.leader >= 0 => ui::muted("no response"),
        count => ui::or_absent(count.map(|count| ui::number(count.high_watermark))),
    };
    let bytes =
        move |one: &PartitionDescription| Some(count(one)?.bytes).filter(|bytes| *bytes != UNKNOWN_BYTES);
    let link = |index: i32| {
        let index = index.to_string();
        ui::link(&ui::url("/records", &[("topic", &topic.name), ("partition", &index)]), &index)
    };
    List::new(params, &["name", "state"], &topic.partitions)
        .initial("Partition", |one| one.index, link)
        .column("State", |one| Reverse(State::of(one)), |state| ui::badge(state.0.tone(), state.0.name()))
        .cell("Leader", |one| leader(one))
        .sorted_by(|one| (one.leader >= 0).then_some(one.leader))
        .column("Replicas", |one| one.replicas.as_slice(), broker_ids)
        .column("ISR", |one| isr_key(&one.isr), |(_, isr)| broker_ids(isr))
        .details(true)
        .cell("#Start offset", move |one| ui::or_absent(count(one).map(|count| ui::number(count.log_start))))
        .sorted_by(|one| Some(counts.get(&one.index)?.log_start))
        .cell("#End offset", end)
        .sorted_by(|one| Some(counts.get(&one.index)?.high_watermark))
        .cell("#Records", move |one| counts::cell(count(one).map(Count::of_partition)))
        .sorted_by(|one| Some(counts.get(&one.index)?.offsets()))
        .cell("#Size", move |one| ui::or_absent(bytes(one).map(ui::size)))
        .sorted_by(|one| Some(counts.get(&one.index)?.bytes))
}

/// The numbers of all partitions and of those with a problem, as links that select them.
fn filters(topic: &TopicDescription, params: &Params) -> Markup {
    let selected = params.text("state");
    let filter = |label: &str, state: &str, count: usize| {
        let href = ui::url("/topic", &[list::kept(params, &["name"]), vec![("state", state)]].concat());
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

fn leader(partition: &PartitionDescription) -> Markup {
    match partition.leader {
        0.. => html! { span { (partition.leader) " " (ui::muted(format!("(epoch {})", partition.epoch))) } },
        _ if partition.lacks_listener => ui::muted("lacks this listener"),
        _ => ui::absent(),
    }
}
