//! The rounds of a workload: when Kafka is warm, the medians and their ratios.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    contender::{Contender, Pair},
    loads::{JIT, SECONDS},
};
use crate::{
    generator::{Figures, part_names},
    median,
};

/// A round that is better by this factor shows that the JVM still warms up.
const IMPROVEMENT: f64 = 1.1;

/// The cores that the compilers of warm JVMs use at most.
const JIT_CORES_MAX: f64 = 0.2;

/// The result of a workload.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Measurement {
    pub(crate) machine: String,
    pub(crate) command: String,
    pub(crate) contenders: BTreeMap<Contender, Rounds>,
}

/// The rounds of one contender, in their order.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Rounds {
    /// The time under load of these processes before this workload.
    pub(crate) earlier_load_seconds: f64,
    pub(crate) warm_up: Vec<Figures>,
    pub(crate) measured: Vec<Figures>,
    /// The output of the client and the end of the logs, after an error or a timeout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) failure: Option<String>,
}

/// The factor by which `value` is better than `other`. A rate is better if it is higher, any other figure if it is lower.
fn advantage(figure: &str, value: f64, other: f64) -> f64 {
    if figure.ends_with("_per_second") { value / other } else { other / value }
}

/// Returns true if the compilers took a notable part of the machine in this round.
pub(crate) fn is_compiling(round: &Figures) -> bool {
    round.get(JIT).zip(round.get(SECONDS)).is_some_and(|(jit, seconds)| jit / seconds > JIT_CORES_MAX)
}

impl Rounds {
    /// The values of the measured rounds, in ascending order.
    fn sorted(&self, figure: &str) -> Vec<f64> {
        let mut values = values(&self.measured, figure);
        values.sort_by(f64::total_cmp);
        values
    }

    /// The least and the greatest value of the rounds, or of the parts of a single round.
    pub(crate) fn spread(&self, figure: &str) -> Option<(f64, f64)> {
        let mut values = self.sorted(figure);
        if values.len() == 1 {
            values = part_names(figure).iter().flat_map(|name| self.sorted(name)).collect();
        }
        values.first().copied().zip(values.last().copied())
    }

    /// Returns true after `floor_seconds` of load, if the last round is less than 10 % better than the one before, and the
    /// compilers rest. While they take the cores, rounds are equally slow.
    pub(super) fn is_warm(&self, figure: &str, floor_seconds: f64) -> bool {
        let [.., before, last] = values(&self.warm_up, figure)[..] else { return false };
        values(&self.warm_up, SECONDS).iter().sum::<f64>() >= floor_seconds
            && advantage(figure, last, before) < IMPROVEMENT
            && !self.warm_up.last().is_some_and(is_compiling)
    }
}

fn values(rounds: &[Figures], figure: &str) -> Vec<f64> {
    rounds.iter().filter_map(|round| round.get(figure).copied()).collect()
}

impl Measurement {
    /// The median of the measured rounds, unless one has failed.
    pub(crate) fn value(&self, contender: Contender, figure: &str) -> Option<f64> {
        let rounds = self.contenders.get(&contender).filter(|rounds| rounds.failure.is_none())?;
        Some(median(&rounds.sorted(figure))).filter(|value| !value.is_nan())
    }

    /// The advantage of Quorate over the other side.
    pub(crate) fn ratio(&self, pair: Pair, figure: &str) -> Option<f64> {
        let ratio = advantage(figure, self.value(pair.ours, figure)?, self.value(pair.other?, figure)?);
        ratio.is_normal().then_some(ratio)
    }
}

#[cfg(test)]
mod tests {
    use super::{Contender::*, *};
    use crate::{
        comparison::{
            contender::{DEFAULTS, SYNCED, UNSYNCED},
            loads::{CPU, named},
        },
        generator::{MEGABYTES, P99},
    };

    /// Rounds of one second.
    fn figures(values: &[f64]) -> Vec<Figures> {
        values
            .iter()
            .map(|&value| named([(MEGABYTES, value), (P99, value), (CPU, value), (SECONDS, 1.0)]))
            .collect()
    }

    fn rounds(values: &[f64]) -> Rounds {
        Rounds { warm_up: figures(values), ..Rounds::default() }
    }

    fn measurement() -> Measurement {
        let contenders = [
            (Synced, [900.0, 100.0, 400.0]),
            (KafkaSynced, [90.0, 40.0, 80.0]),
            (Kafka, [800.0, 60.0, 200.0]),
        ];
        let contenders = contenders.map(|(contender, values)| {
            (contender, Rounds { measured: figures(&values), ..rounds(&[1.0, 2.0]) })
        });
        Measurement { contenders: contenders.into(), ..Measurement::default() }
    }

    #[test]
    fn the_warm_up_ends_with_a_round_that_is_less_than_a_tenth_better() {
        assert!(!rounds(&[100.0]).is_warm(MEGABYTES, 0.0));
        assert!(!rounds(&[100.0, 111.0]).is_warm(MEGABYTES, 0.0));
        assert!(rounds(&[50.0, 100.0, 109.0]).is_warm(MEGABYTES, 0.0));
        assert!(!rounds(&[100.0, 80.0]).is_warm(P99, 0.0));
        assert!(rounds(&[100.0, 120.0]).is_warm(P99, 0.0));
    }

    #[test]
    fn the_warm_up_lasts_while_the_compilers_work() {
        for (jit, is_warm) in [(0.9, false), (0.1, true)] {
            let warm_up = vec![named([(MEGABYTES, 100.0), (SECONDS, 1.0), (JIT, jit)]); 2];
            assert_eq!(Rounds { warm_up, ..Rounds::default() }.is_warm(MEGABYTES, 0.0), is_warm);
        }
    }

    #[test]
    fn the_warm_up_lasts_for_its_floor() {
        assert!(!rounds(&[100.0; 4]).is_warm(MEGABYTES, 5.0));
        assert!(rounds(&[100.0; 5]).is_warm(MEGABYTES, 5.0));
    }

    #[test]
    fn a_median_meets_a_median_without_the_warm_up() {
        assert_eq!(measurement().ratio(SYNCED, MEGABYTES), Some(5.0));
        assert_eq!(measurement().ratio(DEFAULTS, MEGABYTES), Some(2.0));
        assert_eq!(measurement().ratio(DEFAULTS, CPU), Some(0.5));
        assert_eq!(measurement().ratio(UNSYNCED, CPU), None);
    }

    #[test]
    fn the_spread_is_that_of_the_rounds_or_of_the_parts_of_one() {
        assert_eq!(measurement().contenders[&Kafka].spread(MEGABYTES), Some((60.0, 800.0)));
        let line = |p99| format!(r#"{{"end_to_end_us":{{"p99":{p99}}}}}"#);
        let run = crate::generator::figures(&[9000, 2000, 4000, 5000].map(line).join("\n"));
        assert_eq!(run[P99], 5.0);
        assert_eq!(Rounds { measured: vec![run], ..Rounds::default() }.spread(P99), Some((2.0, 9.0)));
    }

    #[test]
    fn a_failure_voids_the_rounds_of_its_contender_only() {
        for (failed, ratio) in [(KafkaSynced, Some(2.0)), (Kafka, None), (Synced, None)] {
            let mut measurement = measurement();
            measurement.contenders.get_mut(&failed).unwrap().failure = Some("timeout".to_owned());
            assert_eq!(measurement.ratio(DEFAULTS, MEGABYTES), ratio);
        }
    }
}
