//! Derives the progress and the outcome of a switch from reports, which may skip steps or be outdated.

use std::{cmp::Ordering, mem};

use quorate_metadata::{report::NodeReport, switch::SwitchStep};
use quorate_protocol::generations::SwitchAction;

use crate::{
    cluster::{AttemptError, describe_quorum::switch_advice},
    switch::Observation,
};

/// Follows the switch to the generation `number`.
pub(super) struct Progress {
    number: u64,
    action: SwitchAction,
    has_printed_start: bool,
    has_printed_barrier: bool,
    waiting_for: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Switched,
    Prepared,
    Rehearsed,
    Failed(String),
}

impl Progress {
    pub(super) fn new(number: u64, action: SwitchAction) -> Self {
        Self { number, action, has_printed_start: false, has_printed_barrier: false, waiting_for: Vec::new() }
    }

    /// Describes the changes since the last report.
    pub(super) fn new_lines(&mut self, report: &NodeReport) -> Vec<String> {
        let mut lines = Vec::new();
        let target = report.switch.as_ref().map(|switch| &switch.target);
        let Some(target) = target.filter(|target| target.number == self.number && !self.has_printed_barrier)
        else {
            return lines;
        };
        if !mem::replace(&mut self.has_printed_start, true) {
            lines.push(format!("preparing generation {} on {}", target.number, target.backend));
        }
        if let Some(origin) = target.origin {
            self.has_printed_barrier = true;
            lines.push(format!("barrier at index {}: copying the metadata", origin.index));
        } else {
            // A reason that differs only in a duration or a count is not new.
            let kind = |reason: &String| match reason.split_once(':') {
                Some((node, cause)) => node.to_owned() + &cause.replace(|c: char| c.is_ascii_digit(), ""),
                None => reason.clone(),
            };
            let printed = mem::replace(&mut self.waiting_for, report.waiting_for.iter().map(kind).collect());
            let new = report.waiting_for.iter().filter(|reason| !printed.contains(&kind(reason)));
            lines.extend(new.map(|reason| format!("waiting for {reason}")));
        }
        lines
    }

    /// Returns `None` while an active controller prepares the switch.
    ///
    /// # Errors
    /// [`AttemptError::Retriable`] if this node shows no progress: another one may.
    pub(super) fn outcome(&self, observation: &Observation) -> Result<Option<Outcome>, AttemptError> {
        let Observation { report, missing_controller } = observation;
        let outdated =
            || AttemptError::Retriable(format!("the metadata of node {} is outdated", report.node));
        if report.image_generation == self.number {
            return Ok(Some(Outcome::Switched));
        }
        let switch = report.switch.as_ref().ok_or_else(outdated)?;
        let failed = |result: &str| {
            let (target, source) = (&switch.target.backend, &switch.source_backend);
            Outcome::Failed(format!("the switch to {target} {result}. The cluster continues on {source}"))
        };
        Ok(Some(match (switch.target.number.cmp(&self.number), switch.step) {
            (Ordering::Less, _) => return Err(outdated()),
            (Ordering::Greater, _) => Outcome::Failed(
                "this switch has ended, and another one has begun: see 'quorate consensus status'".to_owned(),
            ),
            (_, SwitchStep::Adopted | SwitchStep::Finalized) => Outcome::Switched,
            (_, SwitchStep::Cancelled) => {
                failed(&format!("was cancelled: {}", switch.reason.trim_end_matches('.')))
            }
            (_, SwitchStep::Rehearsed) if self.action == SwitchAction::DryRun => Outcome::Rehearsed,
            (_, SwitchStep::Rehearsed) => failed("has ended as the dry run of another command"),
            (_, SwitchStep::Prepared) if self.action != SwitchAction::Switch => Outcome::Prepared,
            (_, SwitchStep::Prepared | SwitchStep::Barrier) => {
                let reasons: Vec<String> =
                    switch_advice(switch).into_iter().chain(report.problem.clone()).collect();
                return Err(AttemptError::Retriable(reasons.join(": ")));
            }
            (_, SwitchStep::Preparing) => {
                return missing_controller
                    .as_deref()
                    .map_or(Ok(None), |reason| Err(AttemptError::no_controller(reason)));
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use quorate_metadata::{
        generation::{Generation, Origin},
        switch::{Switch, SwitchStep::*},
    };

    use super::*;

    fn report(number: u64, step: SwitchStep, waiting_for: &[&str]) -> NodeReport {
        let origin = matches!(step, Barrier | Adopted).then(Origin::default);
        let target = Generation { number, backend: "etcd".into(), origin, ..Generation::default() };
        let switch = Switch {
            target,
            step,
            source_backend: "raftrs".into(),
            reason: "Full.".into(),
            ..Switch::default()
        };
        let waiting_for = waiting_for.iter().map(ToString::to_string).collect();
        NodeReport { switch: Some(switch), waiting_for, ..NodeReport::default() }
    }

    #[test]
    fn each_step_is_printed_once_even_if_no_report_shows_it() {
        let mut progress = Progress::new(3, SwitchAction::Switch);
        let reports = [
            report(2, Adopted, &[]),
            report(3, Preparing, &["node 1: silent for 9 s"]),
            report(3, Preparing, &["node 1: silent for 10 s", "node 2: silent for 9 s"]),
            report(3, Adopted, &[]),
            report(3, Preparing, &["node 3: outdated"]),
            report(3, Barrier, &[]),
        ];
        let lines: Vec<String> = reports.iter().flat_map(|report| progress.new_lines(report)).collect();
        let expected = [
            "preparing generation 3 on etcd",
            "waiting for node 1: silent for 9 s",
            "waiting for node 2: silent for 9 s",
            "barrier at index 0: copying the metadata",
        ];
        assert_eq!(lines, expected);
    }

    #[test]
    fn only_the_requested_end_of_the_own_attempt_is_a_success() {
        use SwitchAction::{DryRun, PrepareOnly, Switch};
        for (action, report, expected) in [
            (Switch, report(3, Preparing, &[]), "Ok(None)"),
            (Switch, report(3, Adopted, &[]), "Switched"),
            (Switch, NodeReport { image_generation: 3, ..report(4, Preparing, &[]) }, "Switched"),
            (Switch, report(4, Adopted, &[]), "another one has begun"),
            (Switch, report(2, Adopted, &[]), "Retriable"),
            (Switch, NodeReport::default(), "Retriable"),
            (Switch, report(3, Barrier, &[]), "Retriable"),
            (Switch, report(3, Prepared, &[]), "Retriable"),
            (Switch, report(3, Rehearsed, &[]), "Failed"),
            (DryRun, report(3, Rehearsed, &[]), "Rehearsed"),
            (DryRun, report(3, Cancelled, &[]), "was cancelled: Full. The cluster continues on raftrs"),
            (PrepareOnly, report(3, Prepared, &[]), "Some(Prepared)"),
        ] {
            let outcome = Progress::new(3, action).outcome(&Observation { report, missing_controller: None });
            assert!(format!("{outcome:?}").contains(expected), "{outcome:?} is not {expected}");
        }
    }

    #[test]
    fn a_broker_without_a_controller_is_left_for_another_one() {
        let cut_off =
            Observation { report: report(3, Preparing, &[]), missing_controller: Some(String::new()) };
        let outcome = Progress::new(3, SwitchAction::Switch).outcome(&cut_off);
        assert!(matches!(outcome, Err(AttemptError::Retriable(_))), "{outcome:?}");
    }
}
