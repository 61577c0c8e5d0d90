//! The charts of throughput and latency in the last minutes.

use std::collections::BTreeMap;

use maud::{Markup, html};
use quorate_client::status::{self, Activity, ClusterStatus, NodeStatus};

use super::recent::Recent;
use crate::{
    context::Context,
    ui::{self, Unit},
};

/// The names of the lines of a latency chart, with their quantiles in thousandths.
const QUANTILES: [(&str, u64); 2] = [("p50", 500), ("p99", 990)];

/// All per second.
#[derive(Clone, Copy)]
pub(super) struct Rates {
    pub(super) produced_records: f64,
    pub(super) produced_bytes: f64,
    pub(super) fetched_bytes: f64,
}

/// In milliseconds, for each of [`QUANTILES`].
type Latencies = [Option<f64>; QUANTILES.len()];

/// The values of an interval. Fetch requests have no latency, because they wait for records.
#[derive(Default)]
struct Sample {
    rates: Option<Rates>,
    produce: Latencies,
    sync: Latencies,
}

impl Sample {
    fn of(activity: Option<&Activity>) -> Self {
        let Some(activity) = activity else { return Self::default() };
        let Activity { produced_records, produced_bytes, fetched_bytes, .. } = *activity;
        let [produce, sync] = [&activity.produce_latency, &activity.sync_latency].map(|latency| {
            QUANTILES.map(|(_, quantile)| Some(latency.quantile(quantile)?.as_secs_f64() * 1000.0))
        });
        Self { rates: Some(Rates { produced_records, produced_bytes, fetched_bytes }), produce, sync }
    }
}

/// Adds the activity of the brokers that have reported both now and the last time.
pub(super) async fn of_cluster(context: &mut Context, cluster: &ClusterStatus) -> Markup {
    let previous = context.memory.get::<BTreeMap<i32, NodeStatus>>();
    let pairs = cluster.reported().filter_map(|(node, later)| Some((previous.get(&node)?, later)));
    let sample = Sample::of(Activity::between(&Vec::from_iter(pairs)).as_ref());
    *previous = cluster.reported().map(|(node, status)| (node, status.clone())).collect();
    let recent = record(context, None, sample).await;
    let chart = |title, of: fn(&Sample) -> Latencies| {
        let lines = QUANTILES.iter().enumerate();
        let lines = lines.map(|(line, (name, _))| recent.series(name, |sample| *of(sample).get(line)?));
        ui::chart(title, Unit::Millis, &Vec::from_iter(lines))
    };
    let produce = chart("Produce latency", |sample| sample.produce);
    let sync = chart("Disk sync latency", |sample| sample.sync);
    html! { (rate_charts(recent)) (ui::columns(html! { (produce) (sync) })) }
}

/// Adds the `rates` since the previous run of the view.
pub(super) async fn of_topic(context: &mut Context, topic: &str, rates: Option<Rates>) -> Markup {
    rate_charts(record(context, Some(topic), Sample { rates, ..Sample::default() }).await)
}

/// Keeps `sample` in the memory of the page. The first run has no interval, and loads the history of the brokers instead.
async fn record<'a>(context: &'a mut Context, topic: Option<&str>, sample: Sample) -> &'a Recent<Sample> {
    let (now_ms, wait) = (context.clock.wall_ms(), context.broker_wait());
    let recent = context.memory.get::<Recent<Sample>>();
    if recent.is_loaded() {
        recent.push(now_ms, sample);
    } else {
        let history = status::traffic_history(&mut context.cluster, topic, wait).await.unwrap_or_default();
        recent.load(now_ms, history.iter().map(|(age, activity)| (*age, Sample::of(activity.as_ref()))));
    }
    recent
}

fn rate_charts(recent: &Recent<Sample>) -> Markup {
    let series = |name, value: fn(Rates) -> f64| recent.series(name, |sample| sample.rates.map(value));
    let bytes =
        [series("Produced", |rates| rates.produced_bytes), series("Consumed", |rates| rates.fetched_bytes)];
    ui::columns(html! {
        (ui::chart("Throughput", Unit::ByteRate, &bytes))
        (ui::chart("Records", Unit::Rate, &[series("Produced", |rates| rates.produced_records)]))
    })
}
