use quorate_consensus::ids::{LeaderEpoch, NodeId, TopicId};
use uuid::Uuid;

use super::*;
use crate::{
    Command, Rejection, check,
    command::{ConfigChange, ConfigTarget, DeleteTopic, NoOp, SetConfigs},
    internal_topics::CONSUMER_OFFSETS,
    snapshot,
    testing::{TestMetadata, creation},
};

const TIERED: &[(&str, &str)] = &[("remote.storage.enable", "true"), ("retention.ms", "-1")];

fn tiered() -> (TestMetadata, TopicId) {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    let id = metadata.create("a", &[&[1, 2]], TIERED);
    (metadata, id)
}

/// Also checks that the resulting image is valid, and survives its encoding.
fn act(metadata: &mut TestMetadata, action: TieredAction) -> Result<(), Rejection> {
    let result = metadata.run(action.command()).map(drop);
    assert_eq!(check::violation(&metadata.image), None);
    assert_eq!(snapshot::decode(&snapshot::encode(metadata.image.clone())).as_ref(), Ok(&*metadata.image));
    result
}

fn set(metadata: &mut TestMetadata, target: ConfigTarget, name: &str, value: bool) {
    let changes = vec![ConfigChange { name: name.to_owned(), value: value.to_string(), operation: 0 }];
    metadata.accept(Command::SetConfigs(SetConfigs { target: Some(target), changes }));
}

fn delete(metadata: &mut TestMetadata, id: TopicId) {
    metadata.accept(Command::DeleteTopic(DeleteTopic { topic: Some(id.0.into()) }));
}

fn restore(id: TopicId) -> TieredAction {
    let mut command = RestoreTopic::new(Prefix::new((id, 1)), "a", Uuid::from_u128(9));
    (command.partitions, command.ends) = (creation("a", &[&[2, 1]], &[]).partitions, vec![40]);
    command.leader_epoch = 5;
    TieredAction::RestoreTopic(command)
}

#[test]
fn a_topic_gets_a_new_prefix_whenever_it_becomes_tiered() {
    let (mut metadata, id) = tiered();
    let internal = metadata.create(CONSUMER_OFFSETS, &[&[1]], TIERED);
    assert_eq!([id, internal].map(|id| metadata.image.tiered.epoch(id)), [Some(1), None]);
    for (is_enabled, epoch) in [(true, Some(1)), (false, None), (true, Some(2))] {
        set(&mut metadata, ConfigTarget::Topic(id.0.into()), "remote.storage.enable", is_enabled);
        assert_eq!(metadata.image.tiered.epoch(id), epoch);
    }
    assert!(metadata.image.tiered.has_prefix(id, 1) && !metadata.image.tiered.is_restorable(id));
    assert_eq!(act(&mut metadata, restore(id)), Err(Rejection::UnknownTopic));
}

#[test]
fn a_restored_topic_has_its_id_and_configs_and_recovers_above_all_epochs() {
    let (mut metadata, id) = tiered();
    let configs = metadata.topic("a").configs.clone();
    delete(&mut metadata, id);
    act(&mut metadata, TieredAction::DateRetired(1)).unwrap();
    act(&mut metadata, restore(id)).unwrap();
    assert_eq!((metadata.topic("a").id, &metadata.topic("a").configs), (id, &configs));
    let partition = metadata.partition("a");
    assert!(partition.recovering && partition.leader == NodeId(2));
    assert_eq!(partition.leader_epoch, LeaderEpoch(5 + (1 << 20)));
    assert_eq!((metadata.image.tiered.epoch(id), metadata.image.tiered.retired.len()), (Some(1), 0));
    for (finished, left) in [(8, 1), (9, 0)] {
        act(&mut metadata, TieredAction::FinishRestore(Uuid::from_u128(finished).into())).unwrap();
        assert_eq!(metadata.image.tiered.restores.len(), left);
    }
}

#[test]
fn a_removal_follows_the_delay_excludes_a_restore_and_waits_during_a_pause() {
    let (mut metadata, id) = tiered();
    let prefix = Prefix::new((id, 1));
    assert!(act(&mut metadata, TieredAction::BeginRemoval(prefix)).is_err(), "the topic exists");
    delete(&mut metadata, id);
    assert!(act(&mut metadata, TieredAction::BeginRemoval(prefix)).is_err(), "the prefix has no time");
    for action in
        [TieredAction::DateRetired(1), TieredAction::DateRetired(2), TieredAction::EndRemoval(prefix)]
    {
        act(&mut metadata, action).unwrap();
    }
    assert_eq!(metadata.image.tiered.retired[&(id, 1)].since_ms, Some(1));
    for is_paused in [true, false] {
        set(&mut metadata, ConfigTarget::Cluster(NoOp {}), "quorate.log.cleanup.paused", is_paused);
        assert_eq!(act(&mut metadata, TieredAction::BeginRemoval(prefix)).is_err(), is_paused);
    }
    assert_eq!(act(&mut metadata, restore(id)), Err(Rejection::UnknownTopic));
    act(&mut metadata, TieredAction::EndRemoval(prefix)).unwrap();
    assert_eq!(*metadata.image.tiered, TieredMetadata::default());
}

#[test]
fn a_confirmed_bucket_with_topics_is_not_replaced() {
    let (mut metadata, _) = tiered();
    let [first, second] = [1, 2].map(|id| Uuid::from_u128(id).into());
    act(&mut metadata, TieredAction::ClaimBucket(first)).unwrap();
    assert!(act(&mut metadata, TieredAction::ConfirmBucket(second)).is_err());
    act(&mut metadata, TieredAction::ConfirmBucket(first)).unwrap();
    act(&mut metadata, TieredAction::ClaimBucket(first)).unwrap();
    assert!(act(&mut metadata, TieredAction::ClaimBucket(second)).is_err());
    assert_eq!(metadata.image.tiered.bucket, Some(BucketClaim { id: first.into(), is_confirmed: true }));
}
