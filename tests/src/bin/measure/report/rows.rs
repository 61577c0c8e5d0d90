//! The rows of the comparison: one for each workload, pair of contenders and figure.

use std::cmp::Ordering;

use super::Measured;
use crate::comparison::{
    contender::{DEFAULTS, Pair, SYNCED, UNSYNCED},
    loads::MEMORY,
    rounds::Measurement,
    workloads::Workload,
};

/// Like with like comes first.
pub(super) const PAIRS: [Pair; 3] = [SYNCED, UNSYNCED, DEFAULTS];

const LARGE_RATIO: f64 = 5.0;

#[derive(Clone, Copy)]
pub(super) struct Row<'a> {
    pub(super) workload: &'a Workload,
    pub(super) measurement: &'a Measurement,
    pub(super) pair: Pair,
    pub(super) figure: &'static str,
}

impl Row<'_> {
    /// Memory has none, because Kafka's follows from its configured heap. A large ratio must hold for the two closest rounds too.
    pub(super) fn ratio(&self) -> Option<f64> {
        let is_steady = self
            .spreads()
            .is_some_and(|(ours, other)| (ours.0 / other.1).max(other.0 / ours.1) > LARGE_RATIO);
        self.ratio_of_medians().filter(|ratio| *ratio <= LARGE_RATIO || is_steady)
    }

    fn ratio_of_medians(&self) -> Option<f64> {
        self.measurement.ratio(self.pair, self.figure).filter(|_| self.figure != MEMORY)
    }

    fn spreads(&self) -> Option<((f64, f64), (f64, f64))> {
        let spread = |side| self.measurement.contenders.get(&side)?.spread(self.figure);
        spread(self.pair.ours).zip(spread(self.pair.other?))
    }

    /// Greater if Quorate is ahead, and equal if the ranges of the rounds overlap.
    pub(super) fn verdict(&self) -> Option<Ordering> {
        let overlap = self.spreads().is_some_and(|(ours, other)| ours.0 <= other.1 && other.0 <= ours.1);
        self.ratio_of_medians().map(|ratio| if overlap { Ordering::Equal } else { ratio.total_cmp(&1.0) })
    }
}

pub(super) fn by_workload<'a>(measured: &[Measured<'a>]) -> Vec<Row<'a>> {
    let mut rows = Vec::new();
    for &(workload, measurement) in measured {
        for &pair in &workload.pairs {
            // Both durabilities of Kafka run in the same processes.
            let figures = workload
                .figures
                .iter()
                .filter(|figure| **figure != MEMORY || workload.pairs.last() == Some(&pair));
            rows.extend(figures.map(|figure| Row { workload, measurement, pair, figure }));
        }
    }
    rows
}

pub(super) fn by_pair<'a>(measured: &[Measured<'a>]) -> Vec<Row<'a>> {
    let mut rows = by_workload(measured);
    rows.sort_by_key(|row| PAIRS.iter().position(|pair| *pair == row.pair));
    rows
}
