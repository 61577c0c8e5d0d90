use std::sync::Arc;

use quorate_consensus::{Chain, ids::NodeId};

use super::{
    Command, Image, Rejection,
    command::{FeatureLevel, NoOp, UpdateFeatures},
    snapshot::{self, Chunks, Reader},
    switch::*,
    testing::{TestMetadata, creation, switch::TARGET_LOG},
    version,
};

fn cluster() -> TestMetadata {
    let mut metadata = TestMetadata::with_brokers(3, &[]);
    metadata.create("orders", &[&[1, 2, 3]], &[]);
    metadata
}

/// Returns the step, which a snapshot must keep.
fn step(metadata: &TestMetadata) -> SwitchStep {
    let mut reader = Reader::new();
    Chunks::of(metadata.image.clone()).for_each(|chunk| reader.push(&chunk).unwrap());
    assert_eq!(reader.finish().unwrap(), *metadata.image);
    metadata.image.switch.as_ref().unwrap().step
}

fn barrier(number: u64) -> Command {
    Command::Barrier(Barrier { number, log_id: TARGET_LOG.0.to_vec() })
}

fn cancel(number: u64) -> Command {
    Command::CancelSwitch(CancelSwitch { number, reason: "why".to_owned() })
}

fn finalize(number: u64) -> Command {
    Command::FinalizeSwitch(FinalizeSwitch { number, abandoned: vec![3] })
}

#[test]
fn a_switch_keeps_the_state_and_positions_grow() {
    let mut metadata = cluster();
    for number in 2..=3 {
        let generation = metadata.pass_barrier();
        assert_eq!((generation.number, step(&metadata)), (number, SwitchStep::Barrier));
        let origin = metadata.image.clone();
        metadata.adopt(&generation);
        assert_eq!(step(&metadata), SwitchStep::Adopted);
        let image = metadata.image.clone();
        assert_eq!((&image.topics, &image.brokers), (&origin.topics, &origin.brokers));
        assert_eq!(
            (image.next_producer_id, image.bootstrap.unwrap().generation),
            (origin.next_producer_id, number)
        );
        assert!(image.index.0 > origin.index.0 + 1_000_000_000 && image.epoch.0 > origin.epoch.0 + 1_000_000);
        metadata.next_epoch(2);
        metadata.accept(finalize(number));
        assert_eq!(step(&metadata), SwitchStep::Finalized);
        let chain = metadata.log.iter().fold(Chain::start(TARGET_LOG), |chain, (epoch, entry)| {
            chain.link(generation.base.backend_epoch(*epoch).unwrap(), entry)
        });
        assert_eq!(metadata.image.chain, chain, "the backend computes the same chain");
    }
    assert!(metadata.register(4, 1).0 > metadata.image.broker_epoch(NodeId(3)).0 + (2 << 32));
}

#[test]
fn no_leader_of_the_source_changes_the_state_after_the_barrier() {
    let mut metadata = cluster();
    metadata.pass_barrier();
    let origin = metadata.image.clone();
    let late = Command::CreateTopic(creation("late", &[&[1]], &[]));
    for command in [late, cancel(2), barrier(2), finalize(2), Command::NoOp(NoOp {})] {
        assert_eq!(metadata.run(command), Err(Rejection::LogEnded));
    }
    metadata.epoch.0 += 1;
    assert_eq!(metadata.controller_up(2), Err(Rejection::LogEnded));
    let Image { index, epoch, chain, .. } = *origin;
    assert_eq!(Image { index, epoch, chain, ..Arc::unwrap_or_clone(metadata.image) }, *origin);
}

#[test]
fn late_commands_of_a_cancelled_switch_change_neither_it_nor_the_next() {
    let mut metadata = cluster();
    let first = metadata.prepare_switch(SwitchMode::Normal);
    metadata.accept(cancel(2));
    for late in [barrier(2), Command::PrepareSwitch(first)] {
        assert_eq!(metadata.run(late), Err(SwitchError::NotInProgress.into()));
    }
    assert_eq!(step(&metadata), SwitchStep::Cancelled);
    assert_eq!(metadata.prepare_switch(SwitchMode::Normal).number, 3);
    for late in [barrier(2), cancel(2)] {
        assert_eq!(metadata.run(late), Err(SwitchError::NotInProgress.into()));
    }
}

#[test]
fn only_the_normal_mode_has_a_barrier() {
    let mut metadata = cluster();
    let prepared = |number| Command::SwitchPrepared(SwitchPrepared { number });
    metadata.prepare_switch(SwitchMode::DryRun);
    assert!(metadata.run(barrier(2)).is_err());
    metadata.accept(prepared(2));
    assert_eq!(step(&metadata), SwitchStep::Rehearsed);
    let held = metadata.prepare_switch(SwitchMode::PrepareOnly);
    metadata.accept(prepared(3));
    assert!(metadata.run(barrier(3)).is_err());
    assert_eq!(step(&metadata), SwitchStep::Prepared);
    metadata.accept(Command::PrepareSwitch(PrepareSwitch { mode: SwitchMode::Normal.into(), ..held }));
    assert!(metadata.run(prepared(3)).is_err(), "a late command does not hold the switch again");
    metadata.accept(barrier(3));
}

#[test]
fn commands_that_do_not_fit_the_step_are_rejected() {
    let (mut metadata, etcd) = (cluster(), || "etcd".to_owned());
    let first = metadata.prepare_switch(SwitchMode::Normal);
    let other = |number| Command::PrepareSwitch(PrepareSwitch { number, id: vec![1; 16], ..first.clone() });
    for number in [2, 3] {
        assert_eq!(metadata.run(other(number)), Err(SwitchError::InProgress(etcd()).into()));
    }
    assert_eq!(metadata.run(finalize(2)), Err(SwitchError::BeforeBarrier(etcd()).into()));
    metadata.accept(barrier(2));
    metadata.adopt(&metadata.image.barrier().unwrap().clone());
    assert_eq!(metadata.run(cancel(2)), Err(SwitchError::PastBarrier(etcd()).into()));
    assert_eq!(metadata.run(other(3)), Err(SwitchError::NotFinalized(etcd()).into()));
    let too_old = Rejection::MetadataVersion { required: 14, finalized: 0 };
    assert_eq!(TestMetadata::of_initial_version(1, &[]).run(other(2)), Err(too_old));
    let path = PrepareSwitch { backend: "plugin:/tmp/x.so".to_owned(), ..first };
    assert_eq!(cluster().run(Command::PrepareSwitch(path)), Err(SwitchError::InvalidName.into()));
}

/// Clusters have these bytes on their disks. The chains in the image cover each entry of both logs.
#[test]
fn the_entries_and_the_image_of_a_switch_are_stable() {
    let mut metadata = TestMetadata::of_initial_version(0, &[]);
    let features = vec![FeatureLevel { name: version::FEATURE.to_owned(), level: 14 }];
    metadata.accept(Command::UpdateFeatures(UpdateFeatures { features }));
    metadata.prepare_switch(SwitchMode::PrepareOnly);
    metadata.accept(Command::SwitchPrepared(SwitchPrepared { number: 2 }));
    metadata.accept(cancel(2));
    let generation = metadata.pass_barrier();
    metadata.adopt(&generation);
    metadata.accept(finalize(3));
    let hash: String = snapshot::hash(&metadata.image).iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hash, "d2d1885c81e552a847ee5cce3586cdcf4bca92b67c49052a3fc66313bb897a1d");
}
