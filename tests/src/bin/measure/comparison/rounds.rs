//! The rounds of a workload: when Kafka is warm, which round counts, and the ratios.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    contender::Contender,
    loads::{JIT, SECONDS},
};
use crate::{generator::Figures, median};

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
pub(crate) fn advantage(figure: &str, value: f64, other: f64) -> f64 {
    if figure.ends_with("_per_second") { value / other } else { other / value }
}

fn best(figure: &str, values: impl IntoIterator<Item = f64>) -> Option<f64> {
    values.into_iter().reduce(|best, value| if advantage(figure, value, best) > 1.0 { value } else { best })
}

/// Returns true if the compilers took a notable part of the machine in this round.
pub(crate) fn is_compiling(round: &Figures) -> bool {
    round.get(JIT).zip(round.get(SECONDS)).is_some_and(|(jit, seconds)| jit / seconds > JIT_CORES_MAX)
}

impl Rounds {
    pub(crate) fn values(&self, figure: &str) -> Vec<f64> {
        self.warm_up.iter().chain(&self.measured).filter_map(|round| round.get(figure).copied()).collect()
    }

    /// Returns true after `floor_seconds` of load, if the last round is less than 10 % better than the one before, and the
    /// compilers rest. While they take the cores, rounds are equally slow.
    pub(super) fn is_warm(&self, figure: &str, floor_seconds: f64) -> bool {
        let [.., before, last] = self.values(figure)[..] else { return false };
        self.values(SECONDS).iter().sum::<f64>() >= floor_seconds
            && advantage(figure, last, before) < IMPROVEMENT
            && !self.warm_up.last().is_some_and(is_compiling)
    }

    /// Returns true if one of the last two rounds is 10 % better than all before them. This catches a warm-up that one slow
    /// round has ended, and one that proceeds in small steps.
    pub(crate) fn is_improving(&self, figure: &str) -> bool {
        let values = self.values(figure);
        let Some((earlier, last)) = values.split_last_chunk::<2>() else { return true };
        best(figure, earlier.iter().copied())
            .is_none_or(|earlier| last.iter().any(|last| advantage(figure, *last, earlier) >= IMPROVEMENT))
    }
}

impl Measurement {
    /// The best round of Kafka or a bare loop, even if a later one failed. For Quorate the median, unless a round failed.
    pub(crate) fn value(&self, contender: Contender, figure: &str) -> Option<f64> {
        let rounds = self.contenders.get(&contender)?;
        let mut values = rounds.values(figure);
        if !matches!(contender, Contender::Synced | Contender::Replicated) {
            return best(figure, values);
        }
        values.sort_by(f64::total_cmp);
        (rounds.failure.is_none() && !values.is_empty()).then(|| median(&values))
    }

    pub(crate) fn best_of(&self, contenders: &[Contender], figure: &str) -> Option<f64> {
        best(figure, contenders.iter().filter_map(|contender| self.value(*contender, figure)))
    }

    /// The advantage over the better of Kafka's two settings.
    pub(crate) fn ratio(&self, contender: Contender, figure: &str) -> Option<f64> {
        let kafka = self.best_of(&[Contender::KafkaDefault, Contender::KafkaTuned], figure)?;
        Some(advantage(figure, self.value(contender, figure)?, kafka))
    }
}

#[cfg(test)]
mod tests {
    use super::{Contender::*, *};
    use crate::{
        comparison::loads::{CPU, named},
        generator::{MEGABYTES, P99},
    };

    /// Rounds of one second, of which the first is a warm-up.
    fn rounds(values: &[f64]) -> Rounds {
        let mut all = values
            .iter()
            .map(|&value| named([(MEGABYTES, value), (P99, value), (CPU, value), (SECONDS, 1.0)]));
        Rounds { warm_up: all.next().into_iter().collect(), measured: all.collect(), ..Rounds::default() }
    }

    fn measurement() -> Measurement {
        let contenders = [
            (Synced, rounds(&[900.0, 100.0, 400.0])),
            (KafkaDefault, rounds(&[200.0, 60.0, 70.0])),
            (KafkaTuned, rounds(&[90.0, 40.0, 80.0])),
        ];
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
    fn neither_a_slow_round_nor_small_steps_hide_an_improvement() {
        assert!(rounds(&[100.0, 90.0, 130.0, 95.0]).is_improving(MEGABYTES));
        assert!(rounds(&[100.0, 106.0, 112.0, 119.0]).is_improving(MEGABYTES));
        assert!(!rounds(&[100.0, 60.0, 70.0, 105.0]).is_improving(MEGABYTES));
    }

    #[test]
    fn the_median_of_quorate_meets_the_best_round_of_either_kafka() {
        assert_eq!(measurement().ratio(Synced, MEGABYTES), Some(2.0));
        assert_eq!(measurement().ratio(Synced, CPU), Some(0.1));
        assert_eq!(measurement().ratio(Replicated, CPU), None);
    }

    #[test]
    fn a_physical_limit_is_the_best_round_of_its_loop() {
        let contenders = [(BareUnsynced, rounds(&[700.0, 2000.0, 500.0]))].into();
        let measurement = Measurement { contenders, ..Measurement::default() };
        assert_eq!(measurement.value(BareUnsynced, MEGABYTES), Some(2000.0));
    }

    #[test]
    fn a_failure_voids_the_rounds_of_quorate_only() {
        for (failed, ratio) in [(KafkaDefault, Some(2.0)), (Synced, None)] {
            let mut measurement = measurement();
            measurement.contenders.get_mut(&failed).unwrap().failure = Some("timeout".to_owned());
            assert_eq!(measurement.ratio(Synced, MEGABYTES), ratio);
        }
    }
}
