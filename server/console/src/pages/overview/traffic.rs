//! The charts of throughput and latency in the last minutes.

use std::time::Duration;

use maud::{Markup, html};
use quorate_client::status::{self, Activity, ClusterStatus, NodeStatus};

use crate::{
    context::Context,
    pages::recent::Recent,
    ui::{self, Unit},
};

/// The name of a line, and its value in an interval.
type Line = (&'static str, fn(&Activity) -> Option<f64>);
/// The value of each line of [`CHARTS`] in an interval.
type Values = [[Option<f64>; 2]; CHARTS.len()];

/// Fetch requests have no latency chart, because they wait for records.
const CHARTS: [(&str, Unit, &[Line]); 4] = [
    (
        "Throughput",
        Unit::ByteRate,
        &[
            ("Produced", |activity| Some(activity.produced_bytes)),
            ("Consumed", |activity| Some(activity.fetched_bytes)),
        ],
    ),
    ("Records", Unit::Rate, &[("Produced", |activity| Some(activity.produced_records))]),
    (
        "Produce latency",
        Unit::Millis,
        &[
            ("p50", |activity| activity.produce_latency.quantile(500).map(millis)),
            ("p99", |activity| activity.produce_latency.quantile(990).map(millis)),
        ],
    ),
    (
        "Disk sync latency",
        Unit::Millis,
        &[
            ("p50", |activity| activity.sync_latency.quantile(500).map(millis)),
            ("p99", |activity| activity.sync_latency.quantile(990).map(millis)),
        ],
    ),
];

#[derive(Default)]
struct History {
    previous: Vec<(i32, NodeStatus)>,
    recent: Recent<Values>,
}

/// Adds the activity of the brokers that have reported both now and the last time. The first run loads their history instead.
pub(super) async fn charts(context: &mut Context, cluster: &ClusterStatus) -> Markup {
    let (now_ms, wait) = (context.clock.wall_ms(), context.broker_wait());
    let History { previous, recent } = context.memory.get();
    if recent.is_loaded() {
        let earlier = |node| previous.iter().find(|(known, _)| *known == node).map(|(_, status)| status);
        let pairs: Vec<_> =
            cluster.reported().filter_map(|(node, later)| Some((earlier(node)?, later))).collect();
        recent.push(now_ms, values(Activity::between(&pairs).as_ref()));
    } else {
        let history = status::traffic_history(&mut context.cluster, None, wait).await.unwrap_or_default();
        recent.load(now_ms, history.iter().map(|(age, activity)| (*age, values(activity.as_ref()))));
    }
    *previous = cluster.reported().map(|(node, status)| (node, status.clone())).collect();
    let charts = CHARTS.iter().enumerate().map(|(chart, (title, unit, lines))| {
        let series = lines.iter().enumerate();
        let series =
            series.map(|(line, (name, _))| recent.series(name, |values| *values.get(chart)?.get(line)?));
        ui::chart(title, *unit, &series.collect::<Vec<_>>())
    });
    let charts: Vec<Markup> = charts.collect();
    html! { @for pair in charts.chunks(2) { (ui::columns(html! { @for chart in pair { (chart) } })) } }
}

fn values(activity: Option<&Activity>) -> Values {
    CHARTS.map(|(_, _, lines)| std::array::from_fn(|line| lines.get(line)?.1(activity?)))
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}
