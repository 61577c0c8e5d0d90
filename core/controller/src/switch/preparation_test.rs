use std::time::Duration;

use quorate_consensus::ids::NodeId;
use quorate_metadata::{
    report::{NodeReport, TargetReport},
    switch::{Switch, SwitchMode, SwitchStep},
    testing::TestMetadata,
};

use super::{Preparation, SourceVoters};

type Fault = fn(&mut Result<NodeReport, String>, &mut SourceVoters);

/// Returns the switch after one decision. All voters are ready, unless `fault` changes the report of node 3.
fn decide(mode: SwitchMode, seconds: u64, fault: Fault) -> Switch {
    let mut metadata = TestMetadata::bootstrapped(&[]);
    let id = metadata.prepare_switch(mode).id;
    let target = TargetReport { id, log_id: vec![9; 16], is_ready: true, ..TargetReport::default() };
    let report = |node| NodeReport { node, target: Some(target.clone()), ..NodeReport::default() };
    let mut reports = [1, 2, 3].map(|node| (NodeId(node), Ok(report(node))));
    let mut source = SourceVoters { active: NodeId(1), ..SourceVoters::default() };
    fault(&mut reports[2].1, &mut source);
    let switch = metadata.image.switch.clone().unwrap();
    let preparation = Preparation::of(&switch, &source, &reports.into());
    if let Some(command) = preparation.command(&switch, Duration::from_secs(seconds)) {
        metadata.accept(command);
    }
    metadata.image.switch.as_deref().unwrap().clone()
}

fn target(report: &mut Result<NodeReport, String>) -> &mut TargetReport {
    report.as_mut().unwrap().target.as_mut().unwrap()
}

#[test]
fn the_mode_selects_the_step_after_all_voters_are_ready() {
    assert_eq!(decide(SwitchMode::Normal, 0, |_, _| {}).step, SwitchStep::Barrier);
    assert_eq!(decide(SwitchMode::DryRun, 0, |_, _| {}).step, SwitchStep::Rehearsed);
    assert_eq!(decide(SwitchMode::PrepareOnly, 0, |_, _| {}).step, SwitchStep::Prepared);
}

#[test]
fn one_voter_that_is_not_ready_delays_the_barrier_until_the_timeout_cancels() {
    let faults: [(Fault, &str); 4] = [
        (|report, _| *report = Err("refused".into()), "refused (start it, or switch with '--without 3')"),
        (|report, _| target(report).is_ready = false, "not ready"),
        (|report, _| target(report).id = vec![1; 16], "etcd is not started yet"),
        (|report, _| report.as_mut().unwrap().node = 2, "node 2 responds on its controller listener"),
    ];
    for (fault, problem) in faults {
        assert_eq!(decide(SwitchMode::Normal, 59, fault).step, SwitchStep::Preparing);
        let reason = decide(SwitchMode::Normal, 60, fault).reason;
        assert_eq!(reason, format!("the target was not ready within 60 s: node 3: {problem}"));
    }
}

#[test]
fn a_definite_problem_cancels_at_once() {
    let faults: [(Fault, &str); 4] = [
        (|report, _| target(report).failure = Some("disk\nfull".repeat(999)), "node 3: disk full"),
        (|report, _| target(report).log_id = vec![1; 16], "nodes 1 and 3 use different logs"),
        (|_, source| source.change = Some("adding node 4".into()), "a change of the voters is in progress"),
        (|_, source| source.active = NodeId(4), "node 4 is the active controller"),
    ];
    for (fault, start) in faults {
        let Switch { step, reason, .. } = decide(SwitchMode::Normal, 0, fault);
        assert!(
            step == SwitchStep::Cancelled && reason.starts_with(start) && reason.len() <= 1000,
            "{reason}"
        );
    }
}
