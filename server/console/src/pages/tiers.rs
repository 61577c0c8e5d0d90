//! Tiered storage on the overview and on the page of a topic. Those pages do not depend on these requests.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    convert::identity,
    slice,
    time::Duration,
};

use maud::{Markup, html};
use quorate_client::{
    ClusterClient,
    status::{self, PartitionTiers, TierRunbook, TierUsage},
    terminal::plural::plural,
};

use super::{list::List, runbook};
use crate::{
    context::Context,
    params::Params,
    ui::{self, Tone},
};

/// Empty for a cluster without a bucket.
pub(super) async fn of_cluster(context: &mut Context) -> Markup {
    let wait = context.broker_wait();
    let nodes = status::node_tiers(&mut context.cluster, wait).await.unwrap_or_default();
    let Some(topics) = nodes.values().map(|node| node.topics).max() else { return Markup::default() };
    let mut sum = TierUsage::default();
    nodes.values().for_each(|node| sum.include(&node.usage));
    let age = nodes.values().filter_map(|node| u64::try_from(node.backup_age_ms).ok()).max();
    let partitions = format!("with {}", plural(sum.partitions, "partition"));
    let topics = ui::tile("Tiered topics", ui::number(topics), partitions);
    let backup = ui::tile("Backup age", ui::or_absent(age.map(seconds)), "of metadata and offsets");
    ui::stats(&[&[topics][..], &tiles(&sum), &[backup]].concat())
}

/// `None` for a topic that is not tiered.
pub(super) async fn of_topic(context: &mut Context, name: &String) -> Option<Markup> {
    let wait = context.broker_wait();
    let topic =
        status::topic_tiers(&mut context.cluster, slice::from_ref(name), wait).await.ok()?.remove(name)?;
    Some(html! {
        @if let Some(problem) = &topic.usage.problem {
            (runbook::notice(Tone::Danger, "Tiering has stopped", problem, TierRunbook::TieringStopped))
        }
        @if topic.is_restoring {
            (ui::notice(Tone::Info, "This topic is restored, and the offsets of its groups are not imported yet."))
        }
        (ui::stats(&tiles(&topic.usage)))
    })
}

/// The card with the tiers of partitions of the topic in `params`; empty if it is not tiered. It has the same page as the
/// table of the partitions, and their order unless it has its own.
pub(super) async fn of_partitions(
    cluster: &mut ClusterClient,
    params: &Params,
    indexes: &[i32],
    wait: Duration,
) -> Markup {
    let name = params.text("name");
    if indexes.is_empty() || !status::is_tiered(cluster, name).await {
        return Markup::default();
    }
    let described = columns(params, indexes, &BTreeMap::new()).to_describe().to_vec();
    let keys = BTreeSet::from_iter(described.into_iter().map(|index| (name.to_owned(), index)));
    let found = status::partition_tiers(cluster, &keys, wait).await.unwrap_or_default();
    let found = BTreeMap::from_iter(found.into_iter().map(|((_, index), one)| (index, one)));
    let list = columns(params, indexes, &found);
    ui::card("Tiers", list.table("Tiers", list.page()))
}

fn columns<'a>(
    params: &'a Params,
    indexes: &[i32],
    found: &'a BTreeMap<i32, PartitionTiers>,
) -> List<'a, i32> {
    let known = |offset: i64| (offset >= 0).then_some(offset);
    let usage = |index: &i32| found.get(index).map(|one| &one.usage);
    List::new(params, &["name", "state"], indexes.iter().copied())
        .parameter("tiers-sort")
        .column("Partition", |index| *index, identity)
        .details(true)
        .cell("Uploads", move |index| ui::or_absent(usage(index).map(state)))
        .sorted_by(|index| usage(index).map(|usage| Reverse((usage.stopped, usage.lag_ms))))
        .optional("#Log start", move |index| known(found.get(index)?.log_start), ui::number)
        .optional("#Local start", move |index| known(found.get(index)?.local_start), ui::number)
        .optional("#Tiered end", move |index| known(found.get(index)?.tiered_end), ui::number)
        .optional("#Local", move |index| Some(usage(index)?.local_bytes), ui::size)
        .optional("#Remote", move |index| Some(usage(index)?.remote_bytes), ui::size)
        .optional("#Upload lag", move |index| Some(usage(index)?.lag_bytes), ui::size)
}

/// The badge of uploads that need attention.
pub(super) fn warning(usage: &TierUsage) -> Option<Markup> {
    if usage.stopped > 0 {
        return Some(ui::badge(Tone::Danger, "tiering stopped"));
    }
    status::is_lagging(usage).then(|| ui::badge(Tone::Warning, "uploads lag"))
}

fn state(usage: &TierUsage) -> Markup {
    let label = if usage.lag_bytes > 0 { "uploading" } else { "up to date" };
    warning(usage).unwrap_or_else(|| ui::badge(Tone::Good, label))
}

fn tiles(usage: &TierUsage) -> [Markup; 3] {
    let segments = format!("in {}", plural(usage.remote_segments, "segment"));
    let wait = match usage.lag_bytes {
        0 => "no closed segment waits".to_owned(),
        _ => format!("waiting for up to {}", seconds(usage.lag_ms)),
    };
    let tone = if status::is_lagging(usage) { Tone::Warning } else { Tone::Neutral };
    [
        ui::tile("Local tier", ui::size(usage.local_bytes), "on the leaders' disks"),
        ui::tile("Remote tier", ui::size(usage.remote_bytes), segments),
        ui::stat("Upload lag", ui::size(usage.lag_bytes), wait, tone),
    ]
}

fn seconds(millis: u64) -> String {
    ui::duration(Duration::from_secs(millis.div_ceil(1000)))
}
