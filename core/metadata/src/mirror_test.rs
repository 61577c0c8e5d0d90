//! The states of mirrored topics, their halts, and copied ACLs and quotas.

use std::sync::Arc;

use proptest::prelude::*;
use quorate_consensus::ids::{NodeId, PartitionId};

use super::{
    Command, CommandOutput, Rejection,
    command::*,
    mirror::{
        MirrorState::*,
        action::{Remove, Resume, SetFences, SetReturns, SetState, TopicEnds},
        command::MirrorChange,
        events::{MirrorEvent, PartitionEvent, PartitionEvents},
        *,
    },
    recovery::{NewLog, plan_restore},
    restore::first_image,
    security::*,
    snapshot,
    testing::{
        TestMetadata, creation,
        mirror::{MIRROR, original},
        topic_id,
    },
};

fn with_copy() -> TestMetadata {
    let mut metadata = TestMetadata::with_brokers(3, &[("min.insync.replicas", "2")]);
    metadata.create_copy("a", &[&[1, 2, 3], &[3]], &[]);
    metadata
}

fn id(name: &str) -> Id {
    topic_id(name).0.into()
}

fn epochs(metadata: &TestMetadata) -> Vec<i32> {
    metadata.topic("a").partitions.iter().map(|partition| partition.leader_epoch.0 - EPOCH_DISTANCE).collect()
}

fn first(metadata: &TestMetadata) -> MirroredPartition {
    let id = PartitionId { topic: metadata.topic("a").id, index: 0 };
    metadata.image.mirrors.partition(id).cloned().unwrap_or_default()
}

fn halt(metadata: &mut TestMetadata, common_end: Option<i64>) {
    metadata.report_mirror("a", MirrorEvent::Halted(Halt::new(HaltReason::Diverged, "diverged", common_end)));
}

fn resume(truncate_to: Option<i64>) -> MirrorChange {
    MirrorChange::Resume(Resume::new([(id("a"), 0, truncate_to)]))
}

fn promote(metadata: &mut TestMetadata) {
    metadata.set_mirror_state("a", Stopped, 0).unwrap();
    metadata.set_mirror_state("a", Promoted, 70).unwrap();
}

#[track_caller]
fn assert_rejected(result: Result<CommandOutput, Rejection>, text: &str) {
    let message = result.unwrap_err().to_string();
    assert!(message.contains(text), "{message}");
}

#[track_caller]
fn assert_stored(metadata: &TestMetadata) {
    assert_eq!(snapshot::decode(&snapshot::encode(metadata.image.clone())).unwrap(), *metadata.image);
}

#[test]
fn only_the_creation_of_a_mirror_skips_producer_ids() {
    let put = |gaps| MirrorChange::put(MirrorSpec::new(MIRROR), gaps);
    assert_rejected(TestMetadata::of_initial_version(1, &[]).alter_mirror(put(3)), "metadata version 16");
    let mut metadata = TestMetadata::with_brokers(1, &[]);
    assert_rejected(metadata.run(put(3).command(MIRROR, "", 0)), "there is no mirror");
    for gaps in [3, 5] {
        metadata.alter_mirror(put(gaps)).unwrap();
        assert_eq!(
            (metadata.image.next_producer_id, metadata.image.mirrors.producer_id_min),
            (3 << 40, 3 << 40)
        );
    }
    assert_rejected(metadata.run(put(3).command(MIRROR, "other", 0)), "its source is now \"other\"");
}

#[test]
fn exactly_the_transitions_of_a_migration_are_applied_and_each_raises_the_epochs() {
    let paths: [(&[MirrorState], &[MirrorState]); 6] = [
        (&[Mirroring], &[Stopped, FailingOver]),
        (&[Stopped], &[Mirroring, FailingOver, Promoted]),
        (&[FailingOver], &[Promoted]),
        (&[Stopped, Promoted], &[Returning]),
        (&[Stopped, Promoted, Returning], &[Returned]),
        (&[Stopped, Promoted, Returning, Returned], &[Returning]),
    ];
    for (path, next) in paths {
        for to in [Mirroring, Stopped, FailingOver, Promoted, Returning, Returned] {
            let mut metadata = with_copy();
            metadata.fence(3);
            path.iter().for_each(|state| drop(metadata.set_mirror_state("a", *state, 0).unwrap()));
            let raised: Vec<i32> =
                epochs(&metadata).iter().map(|epoch| epoch + i32::from(next.contains(&to))).collect();
            let is_applied = metadata.set_mirror_state("a", to, 0).is_ok();
            assert_eq!(is_applied, next.contains(&to) || path.last() == Some(&to), "{path:?} to {to:?}");
            assert_eq!(epochs(&metadata), raised, "{path:?} to {to:?}");
        }
    }
}

#[test]
fn a_promotion_needs_the_current_ends_of_all_partitions_and_no_halt() {
    let mut metadata = with_copy();
    halt(&mut metadata, None);
    metadata.set_mirror_state("a", Stopped, 0).unwrap();
    let promotion = |epochs: &[i32]| {
        let ends = TopicEnds::new(id("a"), epochs.iter().map(|epoch| (EPOCH_DISTANCE + epoch, 70)));
        MirrorChange::SetState(SetState::new(Promoted, vec![ends]))
    };
    assert_rejected(metadata.alter_mirror(promotion(&[1, 1])), "a-0 is halted");
    metadata.alter_mirror(resume(None)).unwrap();
    assert_rejected(metadata.alter_mirror(promotion(&[1, 1])), "have changed");
    let added = vec![Assignment { replicas: vec![1] }];
    let update = MirrorChange::update((topic_id("a"), 2), added, original(&[0, 0, 9]), Vec::new());
    (0..2).for_each(|_| drop(metadata.alter_mirror(update.clone()).unwrap()));
    assert_rejected(metadata.alter_mirror(promotion(&[2, 1])), "have changed");
    metadata.alter_mirror(promotion(&[2, 1, 9])).unwrap();
    assert_eq!(first(&metadata).promotion, Some(Promotion { leader_epoch: EPOCH_DISTANCE + 3, end: 70 }));
    assert_eq!(epochs(&metadata), [3, 2, 10]);
    assert_rejected(metadata.alter_mirror(update), "has changed");
    assert_stored(&metadata);
}

#[test]
fn events_count_in_their_epoch_and_a_source_cannot_exhaust_the_epochs() {
    let mut metadata = with_copy();
    let partition = PartitionId { topic: topic_id("a"), index: 0 };
    let skipped = MirrorEvent::Skipped(OffsetRange::new(1, 2));
    let stale = PartitionEvent::new(partition, metadata.partition("a").leader_epoch, skipped);
    [40_000, 5].into_iter().for_each(|epoch| metadata.report_mirror("a", MirrorEvent::SourceEpoch(epoch)));
    metadata.alter_mirror(MirrorChange::Events(PartitionEvents::new(vec![stale]))).unwrap();
    assert_eq!((epochs(&metadata), first(&metadata)), (vec![40_000, 0], MirroredPartition::default()));
    metadata.report_mirror("a", MirrorEvent::SourceEpoch(i32::MAX - EPOCH_DISTANCE));
    assert_eq!(
        (epochs(&metadata)[0], first(&metadata).halt.unwrap().reason()),
        (40_000, HaltReason::Damaged)
    );
}

#[test]
fn copies_of_each_other_halt_instead_of_raising_their_epochs_in_turn() {
    let mut metadata = with_copy();
    metadata.report_mirror("a", MirrorEvent::SourceEpoch(2 * EPOCH_DISTANCE));
    assert_eq!((epochs(&metadata)[0], first(&metadata).halt.unwrap().reason()), (0, HaltReason::Circular));
}

#[test]
fn a_truncation_is_an_unclean_election_and_lasts_until_a_leader_has_recovered() {
    let mut metadata = with_copy();
    halt(&mut metadata, Some(40));
    assert_rejected(metadata.alter_mirror(resume(Some(39))), "has not diverged at offset 39");
    (0..2).for_each(|_| drop(metadata.alter_mirror(resume(Some(40))).unwrap()));
    assert_eq!((metadata.state("a"), epochs(&metadata)), ((1, vec![1], vec![]), vec![1, 0]));
    assert!(metadata.partition("a").was_passed_over(NodeId(2)) && metadata.image.unclean_elections == 1);
    metadata.fence(1);
    metadata.unfence(1);
    assert_eq!((first(&metadata).truncate_to, first(&metadata).halt), (Some(40), None));
    assert_stored(&metadata);
    let change = IsrChange {
        topic: Some(id("a")),
        leader_epoch: metadata.partition("a").leader_epoch.0,
        partition_epoch: metadata.partition("a").partition_epoch.0,
        isr: vec![IsrMember { node: 1, broker_epoch: -1 }],
        ..IsrChange::default()
    };
    let broker_epoch = metadata.image.broker_epoch(NodeId(1)).0;
    metadata.accept(Command::AlterPartitions(AlterPartitions {
        node: 1,
        broker_epoch,
        changes: vec![change],
    }));
    assert_eq!((first(&metadata).truncate_to, first(&metadata).truncation.unwrap().end), (None, 40));
}

#[test]
fn resyncs_record_the_leader_epochs_that_outdate_the_states_of_share_groups() {
    let mut metadata = with_copy();
    let mut before = Vec::new();
    for end in [10, 40, 30, 50, 60, 70, 80, 90, 100] {
        before.push(metadata.partition("a").leader_epoch);
        halt(&mut metadata, Some(end));
        metadata.alter_mirror(resume(Some(end))).unwrap();
    }
    before.push(metadata.partition("a").leader_epoch);
    let ends = before.iter().map(|epoch| first(&metadata).truncated_since(*epoch).unwrap_or(-1));
    assert_eq!(Vec::from_iter(ends), [10, 10, 30, 50, 60, 70, 80, 90, 100, -1]);
    assert_stored(&metadata);

    let mut metadata = with_copy();
    assert!(metadata.image.mirrors.imports(topic_id("a"), "g"));
    promote(&mut metadata);
    assert!(!metadata.image.mirrors.imports(topic_id("a"), "g"));
    metadata.alter_mirror(MirrorChange::follow(topic_id("a"), original(&[50]))).unwrap();
    assert_eq!(first(&metadata).since_epoch, metadata.partition("a").leader_epoch.0);
}

#[test]
fn following_and_replacing_never_lower_an_epoch() {
    let mut metadata = with_copy();
    promote(&mut metadata);
    let follow = MirrorChange::follow(topic_id("a"), original(&[0, 50]));
    (0..2).for_each(|_| drop(metadata.alter_mirror(follow.clone()).unwrap()));
    assert_eq!((epochs(&metadata), first(&metadata).promotion), (vec![3, 50], None));
    let fence = Some(Fence::new(true, false));
    metadata.alter_mirror(MirrorChange::SetFences(SetFences::new([(id("a"), fence)]))).unwrap();
    let replacement = |new| {
        let topic = CreateTopic { topic: Some(id(new)), ..creation("a", &[&[1], &[2]], &[]) };
        MirrorChange::create(topic, original(&[0, 60]), Some(topic_id("a")))
    };
    assert_rejected(metadata.alter_mirror(replacement("b")), "is halted, so it is not copied again");
    halt(&mut metadata, None);
    ["b", "c"].into_iter().for_each(|new| drop(metadata.alter_mirror(replacement(new)).unwrap()));
    let mirrored = &metadata.image.mirrors.topics[&topic_id("b")];
    assert_eq!(
        (epochs(&metadata), &mirrored.replaced, mirrored.fence),
        (vec![51, 60], &vec![id("a")], fence)
    );
    assert_eq!(metadata.image.mirrors.topics.len(), 1);
}

#[test]
fn a_copy_is_removed_only_on_request_and_is_not_created_again() {
    let mut metadata = with_copy();
    let deletion = Command::DeleteTopic(DeleteTopic { topic: Some(id("a")) });
    let partitions = vec![Assignment { replicas: vec![1] }];
    let growth = Command::CreatePartitions(CreatePartitions { topic: Some(id("a")), first: 2, partitions });
    let remove = |topics, deletes| MirrorChange::Remove(Remove::new(topics, deletes));
    for command in [deletion.clone(), growth.clone(), remove(vec![], false).command(MIRROR, "", 0)] {
        assert_rejected(metadata.run(command), "'quorate mirror promote source'");
    }
    metadata.create_copy("b", &[&[1]], &[]);
    metadata.alter_mirror(remove(vec![id("b")], true)).unwrap();
    assert_rejected(
        metadata.alter_mirror(MirrorChange::create(creation("b", &[&[1]], &[]), original(&[]), None)),
        "changed",
    );
    promote(&mut metadata);
    [Returning, Returned]
        .into_iter()
        .for_each(|state| drop(metadata.set_mirror_state("a", state, 0).unwrap()));
    assert_rejected(metadata.run(growth.clone()), "'quorate mirror delete source --topics a'");
    let run = |run| {
        MirrorChange::SetReturns(SetReturns::new([(
            id("a"),
            ReturnRecord { run, ..ReturnRecord::default() },
        )]))
    };
    metadata.alter_mirror(run(2)).unwrap();
    assert_rejected(metadata.alter_mirror(run(1)), "has taken over");
    (0..2).for_each(|_| drop(metadata.alter_mirror(remove(vec![], false)).unwrap()));
    assert_eq!(
        (metadata.image.mirrors.state(topic_id("a")), epochs(&metadata)),
        (Some(Promoted), vec![5, 5])
    );
    assert!(first(&metadata).promotion.is_some() && metadata.image.mirrors.mirrors.is_empty());
    assert_stored(&metadata);
    metadata.accept(growth);
    metadata.accept(deletion);
    assert!(metadata.image.mirrors.topics.is_empty());
}

#[test]
fn after_a_loss_of_metadata_a_copy_neither_follows_nor_truncates() {
    let mut metadata = with_copy();
    halt(&mut metadata, Some(40));
    metadata.alter_mirror(resume(Some(40))).unwrap();
    let generation = plan_restore(&metadata.image, NewLog::default(), [].into(), None).unwrap();
    metadata.image = Arc::new(first_image(&metadata.image, &generation).unwrap());
    metadata.epoch = metadata.image.epoch;
    metadata.next_epoch(1);
    let partitions = vec![Assignment { replicas: vec![1] }];
    let adoption =
        AdoptPartitions { topic: Some(id("a")), first: 2, partitions, ..AdoptPartitions::default() };
    metadata.accept(Command::AdoptPartitions(adoption));
    let states = metadata.image.mirrors.topics[&topic_id("a")].partitions.values();
    let states: Vec<_> = states.map(|state| (state.halt.clone(), state.truncate_to)).collect();
    assert_eq!(states, vec![(Some(Halt::after_loss()), None); 3]);
    assert_stored(&metadata);
    [FailingOver, Promoted]
        .into_iter()
        .for_each(|state| drop(metadata.set_mirror_state("a", state, 0).unwrap()));
    assert_eq!(first(&metadata).halt, None);
}

fn deny(name: &str) -> Acl {
    Acl {
        resource_type: ResourceType::Topic,
        name: name.to_owned(),
        pattern_type: PatternType::Literal,
        principal: "User:a".to_owned(),
        host: Host::any(),
        operation: Operation::Read,
        permission: PermissionType::Deny,
    }
}

#[test]
fn a_mirror_changes_only_the_acls_and_quotas_that_it_has_copied() {
    let mut metadata = with_copy();
    let spec = MirrorSpec { copies_access: true, ..MirrorSpec::new(MIRROR) };
    metadata.alter_mirror(MirrorChange::put(spec, 1)).unwrap();
    let entity = QuotaEntity { user: Some(EntityName::Default), ..QuotaEntity::default() };
    let (local, copied) = (QuotaKey::ProducerByteRate, QuotaKey::ConsumerByteRate);
    let both = |value| vec![AlterQuotas::new(&entity, [(local, value), (copied, value)])];
    let (all, none) = (AclList::from_iter(&["local", "copied", "taken over"].map(deny)), AclList::default());
    metadata.accept(Command::CreateAcls([&deny("local")].into_iter().collect()));
    metadata.accept(Command::AlterQuotas(AlterQuotas::new(&entity, [(local, Some(1.0))])));
    metadata.alter_mirror(MirrorChange::access(0, all.clone(), none.clone(), both(Some(2.0)))).unwrap();
    assert_eq!(
        (metadata.image.security.acls.len(), metadata.image.security.quotas[&entity].get(copied)),
        (3, Some(2.0))
    );
    assert_stored(&metadata);
    metadata.accept(Command::CreateAcls([&deny("taken over")].into_iter().collect()));
    metadata.alter_mirror(MirrorChange::access(0, none.clone(), all.clone(), both(None))).unwrap();
    assert!(metadata.image.security.acls.iter().eq(&["local", "taken over"].map(deny)));
    assert!(metadata.image.security.quotas[&entity].iter().eq([(local, 1.0)]));
    for fence in [Some(Fence::new(true, true)), None] {
        metadata.alter_mirror(MirrorChange::SetFences(SetFences::new([(id("a"), fence)]))).unwrap();
    }
    assert_rejected(
        metadata.alter_mirror(MirrorChange::access(0, all, none, Vec::new())),
        "while its source was read",
    );
}

#[test]
fn specs_and_notices_have_limits() {
    let valid = MirrorSpec::new(MIRROR);
    for (spec, rule) in [
        (MirrorSpec::new("../etc"), "the name of a source"),
        (MirrorSpec { topics: vec!["a".into(); 10_001], ..valid.clone() }, "at most 10000 patterns"),
        (MirrorSpec { groups: vec!["a".repeat(255); 3000], ..valid.clone() }, "bytes in all"),
        (MirrorSpec { excluded_topics: vec![String::new()], ..valid.clone() }, "a pattern has"),
        (MirrorSpec { replication_factor: -1, ..valid.clone() }, "replication factor"),
        (MirrorSpec { from_ms: -1, ..valid }, "before 1970"),
    ] {
        assert_rejected(with_copy().alter_mirror(MirrorChange::put(spec, 1)), rule);
    }
    let notice = |number: i32| Notice {
        was_promoted: false,
        kind: number % 6,
        topic: format!("{number:300}"),
        text: format!("{number}{:é<400}", ""),
    };
    let notices = Notice::limited((0..6000).map(notice).collect());
    assert_eq!(notices.len(), 1000);
    assert!(MirrorChange::notices(notices).command(MIRROR, "", 0).to_entry().len() < 1 << 20);
}

/// Clusters have these bytes on their disks.
#[test]
fn the_encodings_of_entries_and_images_are_stable() {
    let mut metadata = TestMetadata::of_initial_version(1, &[]);
    Arc::make_mut(&mut metadata.image).features.insert(super::version::FEATURE.into(), 16);
    let spec = MirrorSpec { copies_access: true, throttle: 5, from_ms: 6, ..MirrorSpec::new(MIRROR) };
    metadata.alter_mirror(MirrorChange::put(spec, 2)).unwrap();
    metadata.create_copy("a", &[&[1][..]; 1001], &[]);
    let entity = QuotaEntity { user: Some(EntityName::Default), ..QuotaEntity::default() };
    let quotas = vec![AlterQuotas::new(&entity, [(QuotaKey::RequestPercentage, Some(1.0))])];
    let acls = AclList::from_iter([&deny("a")]);
    let retention = ConfigChange { name: "retention.ms".into(), value: "5".into(), operation: 0 };
    promote(&mut metadata);
    for change in [
        MirrorChange::access(0, acls, AclList::default(), quotas),
        MirrorChange::notices(vec![Notice::new(NoticeKind::Config, "a", "text")]),
        MirrorChange::SetFences(SetFences::new([(id("a"), Some(Fence::new(true, true)))])),
        MirrorChange::follow(topic_id("a"), original(&[7])),
        MirrorChange::update((topic_id("a"), 1001), Vec::new(), original(&[]), vec![retention]),
        MirrorChange::Remove(Remove::new(vec![id("b")], true)),
    ] {
        metadata.alter_mirror(change).unwrap();
    }
    metadata.report_mirror("a", MirrorEvent::Skipped(OffsetRange::new(1, 2)));
    halt(&mut metadata, Some(3));
    metadata.alter_mirror(resume(None)).unwrap();
    promote(&mut metadata);
    assert_stored(&metadata);
    let hash: String = snapshot::hash(&metadata.image).iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(metadata.image.chain.to_string(), "981325cbf14843b902435001edf2dc73");
    assert_eq!(hash, "94516c02f4b645bb6c05c8edb0d1f81a4ff6130693df8a943dbe2be209720527");
}

#[test]
fn the_topics_of_coordinators_and_excluded_ones_are_not_selected() {
    let spec = MirrorSpec { excluded_topics: vec!["*.tmp".into()], ..MirrorSpec::new(MIRROR) };
    let names =
        ["a", "_schemas", "a.tmp", "__consumer_offsets", "__transaction_state", "__share_group_state"];
    assert_eq!(names.map(|name| spec.selects_topic(name)), [true, true, false, false, false, false]);
}

fn matches_slowly(pattern: &[char], name: &[char]) -> bool {
    match pattern {
        [] => name.is_empty(),
        ['*', rest @ ..] => (0..=name.len()).any(|skipped| matches_slowly(rest, &name[skipped..])),
        [first, rest @ ..] => name.first() == Some(first) && matches_slowly(rest, &name[1..]),
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 3000,
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_star_matches_any_characters(pattern in "[aé*]{0,6}", name in "[aé]{0,6}") {
        let [pattern_chars, name_chars] = [&pattern, &name].map(|text| text.chars().collect::<Vec<_>>());
        prop_assert_eq!(matches_any(&[pattern], &name), matches_slowly(&pattern_chars, &name_chars));
    }
}

#[test]
fn the_fence_of_a_deleted_topic_stays_recorded_until_its_name_is_copied_again() {
    let (mut metadata, fence) = (with_copy(), Fence::new(true, false));
    metadata.finalize_mirror_version();
    metadata.alter_mirror(MirrorChange::SetFences(SetFences::new([(id("a"), Some(fence))]))).unwrap();
    for state in [Stopped, Promoted] {
        metadata.set_mirror_state("a", state, 0).unwrap();
    }
    metadata.accept(Command::DeleteTopic(DeleteTopic { topic: Some(id("a")) }));
    assert_eq!(metadata.image.mirrors.mirrors[MIRROR].leftovers["a"].fence, fence);
    assert!(!metadata.image.mirrors.selects_topic("a"));
    Arc::make_mut(&mut Arc::make_mut(&mut metadata.image).mirrors).taken_ids.insert(topic_id("b"));
    assert_eq!(snapshot::decode(&snapshot::encode(metadata.image.clone())).unwrap(), *metadata.image);

    metadata.alter_mirror(MirrorChange::put(MirrorSpec::new(MIRROR), 1)).unwrap();
    let copy = metadata.create_copy("a", &[&[1]], &[]);
    assert_eq!(metadata.image.mirrors.topics[&copy].fence, Some(fence));
    assert!(metadata.image.mirrors.mirrors[MIRROR].leftovers.is_empty());
}

#[test]
fn with_the_feature_a_copy_keeps_the_options_of_its_wave() {
    let (mut metadata, mut spec) = (with_copy(), MirrorSpec::new(MIRROR));
    spec.waves.push(Wave::new(vec!["*".into()], TopicOptions { from_ms: 7, ..spec.own_options() }));
    assert_eq!(metadata.alter_mirror(MirrorChange::put(spec.clone(), 1)), Err(MirrorError::NoWaves.into()));
    metadata.finalize_mirror_version();
    metadata.alter_mirror(MirrorChange::put(spec, 1)).unwrap();
    metadata.create_copy("b", &[&[1]], &[]);
    metadata.alter_mirror(MirrorChange::put(MirrorSpec::new(MIRROR), 1)).unwrap();
    assert_eq!(["a", "b"].map(|name| metadata.image.mirror_options(topic_id(name)).unwrap().from_ms), [0, 7]);
    assert_eq!(snapshot::decode(&snapshot::encode(metadata.image.clone())).unwrap(), *metadata.image);
}
