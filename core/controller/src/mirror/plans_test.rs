use std::collections::BTreeMap;

use quorate_consensus::{ids::NodeId, runtime::Rng};
use quorate_metadata::{
    Command,
    command::{ConfigChange, ConfigOperation, ConfigTarget, SetConfigs},
    configs::Configs,
    mirror::{
        EPOCH_DISTANCE, Fence, MirrorSpec, MirrorState,
        action::{Remove, SetFences},
        command::MirrorChange,
    },
    security::{
        EntityName, Operation, PatternType, PermissionType, QuotaEntity, QuotaKey, Quotas, ResourceType,
    },
    testing::{TestMetadata, mirror::MIRROR, topic_id},
};
use quorate_protocol::{
    bodies::{create_acls_request::AclCreation, text},
    errors::ErrorCode,
};

use super::*;
use crate::{PartitionsRequest, TopicPlanner, plan_deletion, plan_partitions};

fn configs(pairs: &[(&str, &str)]) -> Configs {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn plan<T>(metadata: &TestMetadata, node: i32, plan: impl FnOnce(&TopicPlanner<'_>) -> T) -> T {
    plan(&TopicPlanner {
        image: &metadata.image,
        node: NodeId(node),
        file: &Configs::new(),
        rng: &Rng::seeded(metadata.image.index.0),
    })
}

/// A mirror of the topics `a*`, with the copy `a` and the promoted topic `ap`. The topic `al` is local.
fn mirrored() -> TestMetadata {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    let mut spec = MirrorSpec::new(MIRROR);
    (spec.topics, spec.copies_access, spec.replication_factor) = (vec!["a*".into()], true, 2);
    metadata.alter_mirror(MirrorChange::put(spec, 1)).unwrap();
    metadata.create("al", &[&[1]], &[]);
    for name in ["a", "ap"] {
        metadata.create_copy(name, &[&[1]], &[]);
    }
    for state in [MirrorState::Stopped, MirrorState::Promoted] {
        metadata.set_mirror_state("ap", state, 0).unwrap();
    }
    metadata
}

#[test]
fn configs_that_differ_are_copied_and_those_of_old_releases_are_translated() {
    let source = configs(&[
        ("cleanup.policy", "compact"),
        ("flush.messages", "9223372036854775807"),
        ("message.downconversion.enable", "true"),
        ("message.format.version", "2.8-IV1"),
        ("message.timestamp.before.max.ms", "7"),
        ("message.timestamp.after.max.ms", "9223372036854775807"),
        ("message.timestamp.difference.max.ms", "5"),
        ("min.insync.replicas", "2"),
        ("preallocate", "true"),
        ("remote.storage.enable", "true"),
        ("retention.ms", "604800000"),
        ("segment.ms", "604800000"),
        ("vendor.key", "1"),
    ]);
    let changed = |node| {
        let present = configs(&[("retention.ms", "1")]);
        let (changes, rejected) =
            plan(&mirrored(), node, |planner| copied_configs(planner, &present, &source));
        assert!(rejected.iter().map(|(key, _)| key).eq(["preallocate", "vendor.key"]));
        changes.iter().map(|change| format!("{}={}", change.name, change.value)).collect::<Vec<_>>().join(" ")
    };
    let limits = "message.timestamp.after.max.ms=5 message.timestamp.before.max.ms=7";
    assert_eq!(changed(1), format!("cleanup.policy=compact retention.ms= {limits}"));
    let without_defaults =
        format!("cleanup.policy=compact retention.ms=604800000 segment.ms=604800000 {limits}");
    assert_eq!(changed(9), without_defaults, "node 9 is no broker");
}

#[test]
fn a_copy_gets_partitions_and_configs_until_nothing_differs() {
    let mut metadata = mirrored();
    let spec = metadata.image.mirrors.mirrors[MIRROR].spec.clone();
    let source =
        SourceTopic::new("a.b", None, vec![3], configs(&[("retention.ms", "5"), ("vendor.key", "1")]));
    let (change, notices) = plan(&metadata, 1, |planner| plan_copy(planner, &spec, &source, None)).unwrap();
    metadata.alter_mirror(change.unwrap()).unwrap();
    assert_eq!((&*metadata.topic("a.b").configs, notices.len()), (&configs(&[("retention.ms", "5")]), 1));
    let source = SourceTopic::new("a.b", None, vec![3, 4], configs(&[("retention.ms", "604800000")]));
    let update = |metadata: &TestMetadata| {
        plan(metadata, 1, |planner| plan_update(planner, metadata.topic("a.b"), &source))
    };
    metadata.alter_mirror(update(&metadata).unwrap().0.unwrap()).unwrap();
    let topic = metadata.topic("a.b");
    assert!(
        topic
            .partitions
            .iter()
            .map(|one| (one.leader_epoch.0, one.replicas.len()))
            .eq([(65_539, 2), (65_540, 2)])
    );
    assert!(topic.configs.is_empty() && update(&metadata) == Ok((None, Vec::new())));
    let conflicts =
        ["a", "an", "al", "a_b", "a/b"].map(|name| conflict(&metadata.image, MIRROR, name).is_some());
    assert_eq!(conflicts, [false, false, true, true, true]);
    assert!(conflict(&metadata.image, "other", "a").unwrap().contains("in mirror source"));
}

/// Plans and applies the creation or the update of a copy. Returns its configs, and the number of notices.
fn follow(metadata: &mut TestMetadata, source: &SourceTopic) -> (Configs, usize) {
    let (spec, copy) = (&metadata.image.mirrors.mirrors[MIRROR].spec, metadata.image.topic(&source.name));
    let planned = plan(metadata, 1, |planner| match copy {
        Some(copy) => plan_update(planner, copy, source),
        None => plan_copy(planner, spec, source, None),
    });
    let (change, notices) = planned.unwrap();
    change.into_iter().for_each(|change| drop(metadata.alter_mirror(change).unwrap()));
    (Configs::clone(&metadata.topic(&source.name).configs), notices.len())
}

#[test]
fn an_override_of_the_source_stays_one_and_a_change_here_is_not_reverted() {
    let (mut metadata, week) = (mirrored(), "604800000");
    metadata.finalize_mirror_version();
    let retention = |value| configs(&[("retention.ms", value)]);
    let mut source = SourceTopic::new("a1", None, vec![0], retention(week));
    source.overrides.insert("retention.ms".into());
    assert_eq!(follow(&mut metadata, &source), (retention(week), 0));
    let change = ConfigChange {
        name: "retention.ms".into(),
        value: "-1".into(),
        operation: ConfigOperation::Set.into(),
    };
    let target = Some(ConfigTarget::Topic(metadata.topic("a1").id.0.into()));
    metadata.accept(Command::SetConfigs(SetConfigs { target, changes: vec![change] }));
    for (there, here, notices) in [(week, "-1", 1), ("5", "-1", 1), ("-1", "-1", 0), ("7", "7", 0)] {
        source.configs = retention(there);
        assert_eq!(follow(&mut metadata, &source), (retention(here), notices), "{there}");
    }
}

#[test]
fn a_copy_has_the_replicas_of_its_source_as_far_as_there_are_brokers() {
    let mut metadata = TestMetadata::with_brokers(3, &[]);
    metadata.alter_mirror(MirrorChange::put(MirrorSpec::new(MIRROR), 1)).unwrap();
    for (name, replicas, min_isr, expected) in
        [("a", 3, "2", (3, true)), ("b", 5, "4", (3, false)), ("c", 1, "1", (1, false))]
    {
        let mut source = SourceTopic::new(name, None, vec![0], configs(&[("min.insync.replicas", min_isr)]));
        source.replication_factor = replicas;
        let has_minimum = follow(&mut metadata, &source).0 == source.configs;
        assert_eq!((metadata.partition(name).replicas.len(), has_minimum), expected);
    }
}

#[test]
fn a_copy_takes_the_id_of_an_original_once() {
    let (mut metadata, id) = (mirrored(), topic_id("in the source"));
    let takes = |metadata: &mut TestMetadata, epoch| {
        follow(metadata, &SourceTopic::new("a1", Some(id), vec![epoch], Configs::new()));
        let (own, spec) = (metadata.topic("a1").id, metadata.image.mirrors.mirrors[MIRROR].spec.clone());
        metadata.alter_mirror(MirrorChange::Remove(Remove::new(vec![own.0.into()], true))).unwrap();
        metadata.alter_mirror(MirrorChange::put(spec, 1)).unwrap();
        own == id
    };
    assert!(!takes(&mut metadata, 0), "an earlier release would not record it");
    metadata.finalize_mirror_version();
    assert_eq!([EPOCH_DISTANCE, 0, 0].map(|epoch| takes(&mut metadata, epoch)), [false, true, false]);
}

#[test]
fn clients_neither_delete_nor_extend_a_copy() {
    let codes = |name: &str| {
        let request = PartitionsRequest { topic: name.to_owned(), count: 2, assignments: None };
        plan(&mirrored(), 1, |planner| {
            let errors = [
                plan_partitions(planner, &request).err(),
                plan_deletion(planner, None, topic_id(name)).err(),
            ];
            errors.map(|error| error.map(|error| error.code))
        })
    };
    assert_eq!([codes("a"), codes("ap")], [[Some(ErrorCode::POLICY_VIOLATION); 2], [None; 2]]);
}

/// A name that ends with `-` is a prefix.
fn acl(permission: PermissionType, operation: Operation, name: &str) -> AclCreation {
    let pattern = if name.ends_with('-') { PatternType::Prefixed } else { PatternType::Literal };
    AclCreation::default()
        .with_resource_type(ResourceType::Topic.code())
        .with_resource_name(text(name))
        .with_resource_pattern_type(pattern.code())
        .with_principal(text("User:*"))
        .with_host(text("*"))
        .with_operation(operation.code())
        .with_permission_type(permission.code())
}

/// Copies a listing, and returns the numbers of DENY and ALLOW after each entry.
fn copy(metadata: &mut TestMetadata, listed: &[AclCreation]) -> Vec<[usize; 2]> {
    let (changes, _) = plan_acls(&metadata.image, &metadata.image.mirrors.mirrors[MIRROR], listed);
    let counts = changes.into_iter().map(|change| {
        assert!(change.clone().command(MIRROR, "", 0).to_entry().len() <= 64 << 10);
        metadata.alter_mirror(change).unwrap();
        PermissionType::VALUES
            .map(|kind| metadata.image.security.acls.iter().filter(|acl| acl.permission == kind).count())
    });
    counts.collect()
}

fn stored(metadata: &TestMetadata) -> Vec<String> {
    metadata.image.security.acls.iter().map(|acl| format!("{} {}", acl.name, acl.principal)).collect()
}

#[test]
fn acls_of_the_cluster_are_withheld_if_they_could_lock_out_the_nodes() {
    for (allows_everyone, permission, operation, is_copied) in [
        (false, PermissionType::Allow, Operation::Alter, true),
        (false, PermissionType::Deny, Operation::Create, true),
        (false, PermissionType::Deny, Operation::ClusterAction, false),
        (true, PermissionType::Allow, Operation::Alter, false),
    ] {
        let of_cluster =
            acl(permission, operation, "kafka-cluster").with_resource_type(ResourceType::Cluster.code());
        let mut listed = vec![of_cluster, acl(PermissionType::Deny, Operation::All, "a")];
        let notice = withhold_cluster_acls(&mirrored().image, allows_everyone, &mut listed);
        assert_eq!((listed.len(), notice.is_none()), (1 + usize::from(is_copied), is_copied));
    }
}

#[test]
fn a_topic_is_exposed_if_only_the_source_limits_its_readers() {
    let mut listed = vec![
        acl(PermissionType::Allow, Operation::Read, "open"),
        acl(PermissionType::Allow, Operation::Write, "closed"),
    ];
    listed.extend(PermissionType::VALUES.map(|kind| acl(kind, Operation::Read, "denied")));
    let (mut metadata, mut spec) = (mirrored(), MirrorSpec::new(MIRROR));
    let exposed = |metadata: &TestMetadata, spec: &MirrorSpec, allows_everyone, is_listed: bool| {
        let names = vec!["closed", "denied", "open", "plain"];
        exposed_topics((&metadata.image, allows_everyone), spec, is_listed.then_some(&listed[..]), names)
            .join(" ")
    };
    assert_eq!(exposed(&metadata, &spec, Some(true), true), "closed denied plain");
    spec.source_allows_everyone = Some(true);
    assert_eq!(exposed(&metadata, &spec, Some(true), true), "closed denied");
    assert_eq!(exposed(&metadata, &spec, Some(true), false), "closed denied open plain");
    assert_eq!(exposed(&metadata, &spec, Some(false), false), "");
    copy(&mut metadata, &[acl(PermissionType::Deny, Operation::Read, "*")]);
    assert_eq!(exposed(&metadata, &spec, None, true), "closed denied", "no authorizer enforces the DENY");
    copy(&mut metadata, &[acl(PermissionType::Allow, Operation::All, "*").with_principal(text("User:eve"))]);
    assert_eq!(exposed(&metadata, &spec, Some(false), true), "closed denied");
    (spec.exposed_topics, spec.source_allows_everyone) = (vec!["c*".into()], Some(false));
    assert_eq!(exposed(&metadata, &spec, Some(false), true), "denied plain");
}

fn promote(metadata: &mut TestMetadata, name: &str) {
    metadata.finalize_mirror_version();
    for state in [MirrorState::Stopped, MirrorState::Promoted] {
        metadata.set_mirror_state(name, state, 0).unwrap();
    }
}

#[test]
fn a_revoked_grant_stays_only_as_far_as_a_moved_application_had_it_at_the_promotion() {
    let grant = |user: &str, operation, kind: ResourceType, name: &str| {
        acl(PermissionType::Allow, operation, name)
            .with_resource_type(kind.code())
            .with_principal(text(format!("User:{user}")))
    };
    let mut listed = vec![
        grant("app", Operation::Read, ResourceType::Topic, "*"),
        grant("app", Operation::Read, ResourceType::Group, "g"),
        grant("app", Operation::Alter, ResourceType::Cluster, "kafka-cluster"),
        grant("other", Operation::Read, ResourceType::Topic, "a2"),
        grant("other", Operation::Read, ResourceType::Group, "h"),
    ];
    let mut metadata = mirrored();
    metadata.create_copy("a2", &[&[1]], &[]);
    copy(&mut metadata, &listed);
    promote(&mut metadata, "a");
    listed.push(grant("later", Operation::Read, ResourceType::Topic, "*"));
    copy(&mut metadata, &listed);
    copy(&mut metadata, &[]);
    assert_eq!(stored(&metadata), ["a User:app", "al User:app", "ap User:app", "g User:app"]);
    let (changes, notices) = plan_acls(&metadata.image, &metadata.image.mirrors.mirrors[MIRROR], &[]);
    assert_eq!((changes.len(), notices.len()), (0, 4));
}

#[test]
fn a_copy_that_loses_its_last_acl_is_closed_until_the_operator_opens_it() {
    let mut metadata = mirrored();
    metadata.finalize_mirror_version();
    copy(&mut metadata, &[acl(PermissionType::Allow, Operation::Write, "a")]);
    let refresh = |metadata: &mut TestMetadata, original: Option<&str>| {
        let (image, originals) = (&metadata.image, original.into_iter().collect());
        let (changes, notices) =
            plan_acls_for((image, true), &image.mirrors.mirrors[MIRROR], &[], &originals);
        changes.into_iter().for_each(|change| drop(metadata.alter_mirror(change).unwrap()));
        (stored(metadata).concat(), notices.len())
    };
    for original in [Some("a"), Some("a"), None] {
        assert_eq!(refresh(&mut metadata, original), ("a Unsupported:acl".to_owned(), 1));
    }
    metadata.accept(Command::DeleteAcls(metadata.image.security.acls.iter().collect()));
    assert_eq!(refresh(&mut metadata, Some("a")), (String::new(), 0));
}

#[test]
fn a_grant_that_was_deleted_here_is_not_copied_again() {
    let mut metadata = mirrored();
    metadata.finalize_mirror_version();
    let listed = PermissionType::VALUES.map(|kind| acl(kind, Operation::Read, "a"));
    copy(&mut metadata, &listed);
    metadata.accept(Command::DeleteAcls(metadata.image.security.acls.iter().collect()));
    assert_eq!(copy(&mut metadata, &listed), [[1, 0]]);
}

#[test]
fn denials_are_created_first_and_deleted_last() {
    let mut metadata = mirrored();
    let both =
        |number| PermissionType::VALUES.map(|kind| acl(kind, Operation::Read, &format!("a{number:0240}")));
    let listed: Vec<_> = (0..250).flat_map(both).collect();
    let created = copy(&mut metadata, &listed);
    assert!(copy(&mut metadata, &listed).is_empty());
    let deleted = copy(&mut metadata, &[]);
    for (steps, last) in [(created, [250, 250]), (deleted, [0, 0])] {
        assert!(steps.len() > 2 && steps.ends_with(&[last]), "{steps:?}");
        assert!(steps.iter().all(|[denials, allowances]| *denials == 250 || *allowances == 0), "{steps:?}");
    }
}

#[test]
fn fences_and_the_acls_of_other_topics_are_left_alone() {
    let mut metadata = mirrored();
    let fence = SetFences::new([(topic_id("a").0.into(), Some(Fence::new(true, true)))]);
    metadata.alter_mirror(MirrorChange::SetFences(fence)).unwrap();
    let mut listed = vec![
        acl(PermissionType::Deny, Operation::Write, "a"),
        acl(PermissionType::Allow, Operation::All, "a"),
    ];
    listed.extend(
        ["*", "a", "a-", "al", "an", "ap", "b", "b-"]
            .map(|name| acl(PermissionType::Allow, Operation::Read, name)),
    );
    copy(&mut metadata, &listed);
    assert_eq!(stored(&metadata), ["* User:*", "a User:*", "a- User:*", "an User:*"]);
    promote(&mut metadata, "a");
    copy(&mut metadata, &[]);
    assert_eq!(stored(&metadata), ["* User:*", "a User:*"], "both apply to the promoted topic");
    let is_copying =
        |metadata: &TestMetadata| copies_access(&metadata.image, &metadata.image.mirrors.mirrors[MIRROR]);
    assert!(is_copying(&metadata));
    let mut spec = metadata.image.mirrors.mirrors[MIRROR].spec.clone();
    spec.excluded_topics = vec!["*".into()];
    metadata.alter_mirror(MirrorChange::put(spec, 1)).unwrap();
    assert!(!is_copying(&metadata), "the source has no say after the last promotion");
}

#[test]
fn a_wildcard_does_not_open_a_promoted_topic_that_the_source_denies() {
    use PermissionType::{Allow, Deny};
    for (before, after, expected) in [
        (&[][..], &[(Deny, "a"), (Allow, "*")][..], &["* User:*", "a User:*"][..]),
        (&[], &[(Deny, "a")], &[]),
        (&[(Deny, "*"), (Allow, "a")], &[], &["* User:*", "a User:*"]),
        (&[(Deny, "*"), (Allow, "a")], &[(Allow, "a")], &["* User:*", "a User:*"]),
    ] {
        let listing = |acls: &[(PermissionType, &str)]| {
            Vec::from_iter(acls.iter().map(|(kind, name)| acl(*kind, Operation::Read, name)))
        };
        let mut metadata = mirrored();
        copy(&mut metadata, &listing(before));
        promote(&mut metadata, "a");
        copy(&mut metadata, &listing(after));
        assert_eq!(stored(&metadata), expected, "{before:?}, {after:?}");
    }
}

#[test]
fn an_acl_that_cannot_be_stored_is_replaced_by_a_denial() {
    let mut metadata = mirrored();
    let listed = [(PermissionType::Deny, "a"), (PermissionType::Allow, "an")];
    let listed = listed.map(|(kind, name)| acl(kind, Operation::Read, name).with_host(text("10.0.0.0/99")));
    assert_eq!(plan_acls(&metadata.image, &metadata.image.mirrors.mirrors[MIRROR], &listed).1.len(), 2);
    assert_eq!(copy(&mut metadata, &listed), [[2, 0]]);
    assert_eq!(stored(&metadata), ["a User:*", "an Unsupported:acl"]);
}

#[test]
fn quotas_follow_the_source() {
    let mut metadata = mirrored();
    let entity = QuotaEntity { user: Some(EntityName::Default), ..QuotaEntity::default() };
    for (value, entries) in [(Some(1.0), 1), (Some(1.0), 0), (Some(2.0), 1), (None, 1), (None, 0)] {
        let mut quotas = Quotas::default();
        quotas.set(QuotaKey::ProducerByteRate, value);
        let listed = BTreeMap::from_iter(value.map(|_| (entity.clone(), quotas)));
        let changes = plan_quotas(&metadata.image, &metadata.image.mirrors.mirrors[MIRROR], &listed);
        assert_eq!(
            changes
                .into_iter()
                .map(|change| metadata.alter_mirror(change).unwrap())
                .collect::<Vec<_>>()
                .len(),
            entries
        );
        assert!(metadata.image.security.quotas.iter().eq(&listed));
    }
}
