//! The lag of a group in the last minutes.

use std::{collections::BTreeMap, time::Duration};

use maud::{Markup, html};
use quorate_client::{
    ClusterClient,
    groups::{DetailedReport, PartitionLag, TotalLag},
    status::{self, PastLag},
};

use super::partitions::sort_by_lag;
use crate::{
    pages::recent::Recent,
    ui::{self, Series, Unit},
};

/// More lines are hard to distinguish.
const LINES_MAX: usize = 6;
/// More than the lines, so that a partition has a past when it enters the chart.
const PARTITIONS_MAX: usize = 24;

#[derive(Default)]
pub(super) struct History {
    samples: Recent<Sample>,
    /// The partitions with the largest lag in the last sample, ordered by name so that they keep their colours.
    lines: Vec<String>,
}

struct Sample {
    total: Option<i64>,
    partitions: BTreeMap<String, i64>,
}

impl History {
    /// Loads the history of the brokers in the first run of the view.
    pub(super) async fn load(
        &mut self,
        cluster: &mut ClusterClient,
        group: &str,
        report: &DetailedReport,
        now_ms: i64,
        wait: Duration,
    ) {
        if self.samples.is_loaded() {
            return;
        }
        let history = status::lag_history(cluster, group, report.is_share(), wait).await.unwrap_or_default();
        let sample = |PastLag { total, partitions, .. }| {
            let partitions =
                partitions.into_iter().map(|((topic, index), lag)| (line_name(&topic, index), lag));
            Sample { total, partitions: partitions.collect() }
        };
        self.samples.load(now_ms, history.into_iter().map(|(age, lag)| (age, sample(lag))));
    }

    /// Adds the total of `report` and the largest lags among `charted`.
    pub(super) fn record(&mut self, time_ms: i64, report: &DetailedReport, mut charted: Vec<&PartitionLag>) {
        sort_by_lag(report, &mut charted);
        let largest = charted.iter().take(PARTITIONS_MAX).filter_map(|partition| {
            Some((line_name(&partition.topic, partition.index), report.lag(partition)?))
        });
        self.lines = largest.clone().take(LINES_MAX).map(|(name, _)| name).collect();
        self.lines.sort();
        // The loss of a leader must not look like progress.
        let TotalLag { known, leaderless, .. } = report.total_lag();
        let total = known.filter(|_| leaderless == 0);
        self.samples.push(time_ms, Sample { total, partitions: largest.collect() });
    }

    pub(super) fn charts(&self) -> Markup {
        let total = self.series("Sum of known lags", &|sample| sample.total);
        let lines =
            self.lines.iter().map(|name| self.series(name, &|sample| sample.partitions.get(name).copied()));
        ui::columns(html! {
            (ui::chart("Total lag", Unit::Count, &[total]))
            (ui::chart("Largest lags", Unit::Count, &lines.collect::<Vec<_>>()))
        })
    }

    fn series<'a>(&self, name: &'a str, lag: &dyn Fn(&Sample) -> Option<i64>) -> Series<'a> {
        self.samples.series(name, |sample| lag(sample).map(|lag| lag as f64))
    }
}

fn line_name(topic: &str, index: i32) -> String {
    format!("{topic}-{index}")
}

#[cfg(test)]
mod tests {
    use quorate_client::groups::{LogEnd, Report};

    use super::*;

    fn record(history: &mut History, time_ms: i64, offsets: &[(Option<i64>, LogEnd)]) {
        let partition = |(index, &(committed, log_end))| PartitionLag {
            topic: "t".to_owned(),
            index,
            committed,
            log_end,
        };
        let partitions = (0..).zip(offsets).map(partition).collect();
        let all = DetailedReport::from(Report {
            protocol: "classic",
            group: None,
            partitions,
            has_hidden_topics: false,
        });
        history.record(time_ms, &all, all.report.partitions.iter().collect());
    }

    #[test]
    fn an_unknown_lag_is_a_gap() {
        let (mut history, end) = (History::default(), LogEnd::Offset(5));
        record(&mut history, 1, &[(None, end), (None, end)]);
        assert!(history.lines.is_empty());
        record(&mut history, 2, &[(Some(1), end), (Some(2), end)]);
        record(&mut history, 3, &[(Some(1), end), (Some(2), LogEnd::NoLeader)]);
        assert_eq!(history.series("", &|sample| sample.total).points, [(1, None), (2, Some(7.0)), (3, None)]);
    }

    #[test]
    fn the_latest_samples_of_the_largest_lags_are_kept() {
        let mut history = History::default();
        let offsets: Vec<_> = (0..40).map(|end| (Some(0), LogEnd::Offset(end))).collect();
        (0..200).for_each(|tick| record(&mut history, tick * 2000, &offsets));
        let kept = history.samples.series("", |sample| Some(sample.partitions.len() as f64)).points;
        assert_eq!(kept[0], (98_000, Some(PARTITIONS_MAX as f64)));
        assert_eq!(history.lines, ["t-34", "t-35", "t-36", "t-37", "t-38", "t-39"]);
    }
}
