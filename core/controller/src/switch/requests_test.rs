use std::{fmt::Debug, sync::Arc};

use quorate_consensus::ids::NodeId;
use quorate_metadata::{
    Command,
    switch::{SwitchError, SwitchMode},
    testing::TestMetadata,
};
use quorate_protocol::errors::ErrorCode;
use uuid::Uuid;

use super::*;
use crate::RequestError;

fn to(backend: &str) -> SwitchPlanner<'_> {
    let listeners = (1..=3).map(|node| (NodeId(node), format!("host{node}:9093"))).collect();
    SwitchPlanner {
        backend,
        kind: Ok(backend.to_owned()),
        mode: SwitchMode::Normal,
        without: &[],
        timeout_ms: 1000,
        id: Uuid::max(),
        source_backend: "raftrs".to_owned(),
        voters: SourceVoters { active: NodeId(1), listeners, ..SourceVoters::default() },
    }
}

#[track_caller]
fn assert_rejected(result: Result<impl Debug, RequestError>, remedy: &str) {
    let error = result.unwrap_err();
    assert!(error.code == ErrorCode::INVALID_REQUEST && error.message.contains(remedy), "{error:?}");
}

#[test]
fn an_invalid_request_is_rejected_with_its_remedy() {
    let image = TestMetadata::bootstrapped(&[]).image;
    for name in ["", "plugin:/tmp/x.so", "../x", "libx.so", "a\\b", "a\nb", &"x".repeat(65)] {
        assert_eq!(SwitchPlanner::check(&image, name), Err(SwitchError::InvalidName.into()));
    }
    let old = SwitchPlanner::check(&TestMetadata::of_initial_version(1, &[]).image, "etcd").unwrap_err();
    let remedy = "upgrade all nodes, then run 'quorate feature upgrade'";
    assert!(old.to_string().ends_with(&format!("version 14, and the cluster has version 0: {remedy}")));
    let changing = SourceVoters { change: Some("adding node 4".to_owned()), ..to("etcd").voters };
    for (planner, remedy) in [
        (to("raftrs"), "already runs on raftrs: name another backend"),
        (SwitchPlanner { kind: Err("define it".to_owned()), ..to("other") }, "node 1: define it"),
        (SwitchPlanner { timeout_ms: 0, ..to("etcd") }, "must be more than 0"),
        (SwitchPlanner { without: &[NodeId(7)], ..to("etcd") }, "not a voter: omit '--without 7'"),
        (SwitchPlanner { without: &[NodeId(1)], ..to("etcd") }, "active controller: stop it"),
        (SwitchPlanner { voters: changing, ..to("etcd") }, "(adding node 4): switch once it is complete"),
    ] {
        assert_rejected(planner.plan(&image), remedy);
    }
}

#[test]
fn a_stopped_controller_of_an_external_store_is_left_out_only_on_request() {
    let mut image = Arc::unwrap_or_clone(TestMetadata::with_brokers(4, &[]).image);
    Arc::make_mut(&mut image.brokers[&NodeId(4)]).roles.controller = true;
    let mut planner = to("openraft");
    planner.voters.is_external = true;
    assert_rejected(planner.plan(&image), "start it, or add '--without 4'");
    planner.without = &[NodeId(3), NodeId(4)];
    let Ok((2, Command::PrepareSwitch(command))) = planner.plan(&image) else { panic!("no switch") };
    assert!(command.voters.into_keys().eq([1, 2]));
}

#[test]
fn a_repeated_request_attaches_and_any_other_switch_or_change_of_voters_is_rejected() {
    let mut metadata = TestMetadata::bootstrapped(&[]);
    metadata.prepare_switch(SwitchMode::PrepareOnly);
    metadata.accept(to("etcd").plan(&metadata.image).unwrap().1);
    let mut switched = TestMetadata::bootstrapped(&[]);
    let generation = switched.pass_barrier();
    switched.adopt(&generation);
    for (image, remedy) in [(metadata.image, "consensus cancel"), (switched.image, "consensus finalize")] {
        assert!(matches!(to("etcd").plan(&image), Ok((2, Command::NoOp(_)))));
        assert_rejected(to("openraft").plan(&image), remedy);
        assert_rejected(SwitchPlanner { mode: SwitchMode::DryRun, ..to("etcd") }.plan(&image), remedy);
        assert_rejected(SwitchPlanner { without: &[NodeId(3)], ..to("etcd") }.plan(&image), remedy);
        assert_rejected(check_change_of_voters(&image), remedy);
    }
}

#[test]
fn a_switch_can_be_cancelled_until_its_barrier() {
    let mut metadata = TestMetadata::bootstrapped(&[]);
    assert_rejected(plan_cancellation(&metadata.image), "no switch is in progress");
    metadata.prepare_switch(SwitchMode::DryRun);
    assert_rejected(to("etcd").plan(&metadata.image), "is in progress");
    assert_rejected(plan_finalization(&metadata.image, &[].into(), &[]), "has not passed its barrier");
    metadata.accept(plan_cancellation(&metadata.image).unwrap().1);
    assert!(matches!(plan_cancellation(&metadata.image), Ok((2, Command::NoOp(_)))));
    assert_eq!(check_change_of_voters(&metadata.image), Ok(()));
    let generation = metadata.pass_barrier();
    assert_eq!(plan_cancellation(&metadata.image).unwrap_err().code, ErrorCode::NOT_CONTROLLER);
    metadata.adopt(&generation);
    assert_rejected(plan_cancellation(&metadata.image), "cannot be cancelled: to go back");
}

#[test]
fn the_finalization_waits_for_each_voter_and_broker_that_is_not_abandoned() {
    let mut metadata = TestMetadata::with_brokers(1, &[]);
    metadata.register(4, 1);
    let generation = metadata.pass_barrier();
    metadata.adopt(&generation);
    let entered = [1, 2].map(NodeId).into();
    let error = plan_finalization(&metadata.image, &entered, &[]).unwrap_err();
    assert_eq!(error.code, ErrorCode::REQUEST_TIMED_OUT);
    assert!(error.message.ends_with("add '--abandon 3 --abandon 4'"), "{error:?}");
    metadata.accept(plan_finalization(&metadata.image, &entered, &[2, 3, 4].map(NodeId)).unwrap().1);
    assert_eq!(metadata.image.switch.as_ref().unwrap().abandoned, [3, 4].map(NodeId));
    assert!(matches!(plan_finalization(&metadata.image, &entered, &[]), Ok((2, Command::NoOp(_)))));
}
