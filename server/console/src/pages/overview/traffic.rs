//! The charts of throughput and latency, from the statuses that an open page has received.

use std::{collections::VecDeque, time::Duration};

use maud::{Markup, html};
use quorate_client::status::{Activity, ClusterStatus, NodeStatus};

use crate::ui::{self, Series, Unit};

/// About two minutes.
const SAMPLES_MAX: usize = 58;

/// The name of a line, and its value in an interval.
type Line = (&'static str, fn(&Activity) -> Option<f64>);
type Points = VecDeque<(i64, Option<f64>)>;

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
pub(super) struct History {
    previous: Vec<(i32, NodeStatus)>,
    /// The points of each line of [`CHARTS`].
    points: [[Points; 2]; CHARTS.len()],
}

impl History {
    /// Adds the activity of the brokers that have reported both now and the last time.
    pub(super) fn sample(&mut self, now_ms: i64, cluster: &ClusterStatus) {
        let earlier = |node| self.previous.iter().find(|(known, _)| *known == node).map(|(_, status)| status);
        let pairs: Vec<_> =
            cluster.reported().filter_map(|(node, later)| Some((earlier(node)?, later))).collect();
        let activity = Activity::between(&pairs);
        self.previous = cluster.reported().map(|(node, status)| (node, status.clone())).collect();
        for ((_, _, lines), points) in CHARTS.iter().zip(&mut self.points) {
            for ((_, value), points) in lines.iter().zip(points) {
                if points.len() == SAMPLES_MAX {
                    points.pop_front();
                }
                points.push_back((now_ms, activity.as_ref().and_then(value)));
            }
        }
    }

    pub(super) fn charts(&self) -> Markup {
        let charts = CHARTS.iter().zip(&self.points).map(|((title, unit, lines), points)| {
            let series = lines
                .iter()
                .zip(points)
                .map(|((name, _), points)| Series { name, points: points.clone().into() });
            ui::chart(title, *unit, &series.collect::<Vec<_>>())
        });
        let charts: Vec<Markup> = charts.collect();
        html! { @for pair in charts.chunks(2) { (ui::columns(html! { @for chart in pair { (chart) } })) } }
    }
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}
