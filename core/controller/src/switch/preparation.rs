//! Decides from the reports of a target's voters how the preparation of a switch ends.

use std::{collections::BTreeMap, time::Duration};

use quorate_consensus::ids::NodeId;
use quorate_metadata::{
    Command,
    report::{NodeReport, TargetReport},
    switch::{Barrier, CancelSwitch, Switch, SwitchMode, SwitchPrepared},
};

use super::voters::SourceVoters;

/// Limits the reason of a cancellation, which has texts of backends and stays in the image.
const REASON_CHARS_MAX: usize = 1000;

/// For each voter, its report or the error of the request.
pub type VoterReports = BTreeMap<NodeId, Result<NodeReport, String>>;

/// The state of a target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Preparation {
    /// Describes each problem that may pass.
    Waiting(Vec<String>),
    /// All voters are ready on the log with this id.
    Ready(Vec<u8>),
    /// Describes a problem that waiting does not solve.
    Failed(String),
}

impl Preparation {
    /// Requires all voters and not a majority: after the barrier, the cluster cannot return to the source if one fails.
    #[must_use]
    pub fn of(switch: &Switch, source: &SourceVoters, reports: &VoterReports) -> Self {
        // A change may have begun while the command of the switch was being committed.
        if let Err(reason) = source.check_unchanged() {
            return Self::Failed(reason);
        }
        if !switch.target.voters.contains_key(&source.active) {
            return Self::Failed(source.active_left_out());
        }
        let (mut waiting_for, mut first) = (Vec::new(), None);
        for node in switch.target.voters.keys() {
            match target_report(switch, *node, reports) {
                Ok(TargetReport { failure: Some(failure), .. }) => {
                    return Self::Failed(format!("node {node}: {failure}"));
                }
                Ok(TargetReport { is_ready: true, log_id, .. }) => {
                    let (other, other_log) = *first.get_or_insert((node, log_id));
                    if other_log != log_id {
                        return Self::Failed(format!(
                            "nodes {other} and {node} use different logs: configure the same location for {} on all controllers",
                            switch.target.backend
                        ));
                    }
                }
                Ok(target) => {
                    waiting_for.push(format!(
                        "node {node}: {}",
                        target.waiting_for.as_deref().unwrap_or("not ready")
                    ));
                }
                Err(problem) => waiting_for.push(format!("node {node}: {problem}")),
            }
        }
        match first {
            Some((_, log_id)) if waiting_for.is_empty() => Self::Ready(log_id.clone()),
            _ => Self::Waiting(waiting_for),
        }
    }

    /// Returns the problems that the switch waits for.
    #[must_use]
    pub fn waiting_for(&self) -> &[String] {
        if let Self::Waiting(problems) = self { problems } else { &[] }
    }

    /// Returns the command that ends the preparation; `None` if it continues.
    #[must_use]
    pub fn command(self, switch: &Switch, elapsed: Duration) -> Option<Command> {
        let (number, timeout) = (switch.target.number, Duration::from_millis(switch.timeout_ms.into()));
        let reason = match self {
            Self::Ready(log_id) if switch.mode == SwitchMode::Normal => {
                return Some(Command::Barrier(Barrier { number, log_id }));
            }
            Self::Ready(_) => return Some(Command::SwitchPrepared(SwitchPrepared { number })),
            Self::Waiting(_) if elapsed < timeout => return None,
            Self::Waiting(problems) => {
                format!(
                    "the target was not ready within {} s: {}",
                    timeout.as_secs_f64(),
                    problems.join("; ")
                )
            }
            Self::Failed(reason) => reason,
        };
        let reason = reason.replace(char::is_control, " ").chars().take(REASON_CHARS_MAX).collect();
        Some(Command::CancelSwitch(CancelSwitch { number, reason }))
    }
}

fn target_report<'a>(
    switch: &Switch,
    node: NodeId,
    reports: &'a VoterReports,
) -> Result<&'a TargetReport, String> {
    let report = reports.get(&node).ok_or("no report")?.as_ref();
    let report = report.map_err(|error| format!("{error} (start it, or switch with '--without {node}')"))?;
    if report.node != node.0 {
        return Err(format!("node {} responds on its controller listener", report.node));
    }
    let target = report.target.as_ref().filter(|target| target.id == switch.target.id.as_bytes());
    target.ok_or_else(|| format!("{} is not started yet", switch.target.backend))
}
