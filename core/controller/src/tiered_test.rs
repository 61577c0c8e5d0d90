use quorate_consensus::runtime::Rng;
use quorate_metadata::{
    command::DeleteTopic,
    mirror::command::MirrorChange,
    testing::{TestMetadata, creation, mirror::MIRROR, topic_id},
};

use super::*;
use crate::mirror::{SourceTopic, copied_configs, plan_copy};

const ENABLED: &str = "remote.storage.enable=true";

fn configs(text: &str) -> Configs {
    let pairs = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn plan<T>(metadata: &TestMetadata, plan: impl FnOnce(&TopicPlanner<'_>) -> T) -> T {
    let file = configs("quorate.tiered.url=file:///bucket");
    plan(&TopicPlanner { image: &metadata.image, node: NodeId(1), file: &file, rng: &Rng::seeded(1) })
}

fn problem(metadata: &TestMetadata, before: &str, after: &str) -> String {
    let checked = plan(metadata, |topics| {
        check_configs((topics.image, topics.node, topics.file), &configs(before), &configs(after))
    });
    checked.err().map(|error| error.message).unwrap_or_default()
}

fn with_deleted_topic() -> TestMetadata {
    let mut metadata = TestMetadata::with_brokers(2, &[]);
    let id = metadata.create("a", &[&[1, 2], &[2, 1]], &[("remote.storage.enable", "true")]);
    metadata.accept(Command::DeleteTopic(DeleteTopic { topic: Some(id.0.into()) }));
    metadata
}

#[test]
fn contradicting_configs_of_a_tiered_topic_are_rejected() {
    let metadata = TestMetadata::with_brokers(1, &[]);
    for (others, named) in [
        ("", ""),
        ("retention.ms=-1 local.retention.ms=-1", ""),
        ("retention.bytes=5 local.retention.bytes=5 remote.log.copy.disable=true", ""),
        ("local.retention.ms=5 remote.copy.lag.ms=5", ""),
        ("cleanup.policy=delete,compact", "cleanup.policy"),
        ("local.retention.ms=604800001", "local.retention.ms"),
        ("retention.bytes=5 local.retention.bytes=-1", "local.retention.bytes"),
        ("local.retention.ms=5 remote.copy.lag.ms=6", "remote.copy.lag.ms"),
        ("retention.bytes=5 remote.copy.lag.bytes=6", "remote.copy.lag.bytes"),
        ("local.retention.ms=5 remote.log.copy.disable=true", "remote.log.copy.disable"),
    ] {
        let problem = problem(&metadata, "", &format!("{ENABLED} {others}"));
        assert!(problem.contains(named) && problem.is_empty() == named.is_empty(), "{others}: {problem}");
    }
    assert_eq!(problem(&metadata, "", "cleanup.policy=compact local.retention.ms=-1"), "");
}

#[test]
fn tiering_ends_only_with_the_consent_to_delete_and_begins_only_after_an_upgrade() {
    let metadata = TestMetadata::with_brokers(1, &[]);
    assert!(problem(&metadata, ENABLED, "").contains("remote.log.delete.on.disable"));
    assert_eq!(problem(&metadata, ENABLED, "remote.log.delete.on.disable=true"), "");
    let older = TestMetadata::of_initial_version(1, &[]);
    assert!(problem(&older, "", ENABLED).contains("requires metadata version 18"));
}

#[test]
fn a_restore_needs_a_free_name_and_an_unambiguous_topic() {
    let mut metadata = with_deleted_topic();
    let heads = [(Offset(7), LeaderEpoch(3)), (Offset(0), LeaderEpoch(0))];
    let found = find_restorable(&metadata.image, "a").unwrap();
    let mut namesake = creation("a", &[&[1]], &[("remote.storage.enable", "true")]);
    namesake.topic = Some(topic_id("other").0.into());
    metadata.accept(Command::CreateTopic(namesake.clone()));
    let refused = plan(&metadata, |planner| plan_restore(planner, &found, "a", &heads)).err().unwrap();
    assert!(refused.code == ErrorCode::TOPIC_ALREADY_EXISTS && refused.message.contains("--as"));

    metadata.accept(Command::DeleteTopic(DeleteTopic { topic: namesake.topic }));
    assert_eq!(find_restorable(&metadata.image, "a").unwrap_err().code, ErrorCode::INVALID_REQUEST);
    assert_eq!(find_restorable(&metadata.image, &topic_id("a").to_string()), Ok(found.clone()));
    let (replicas, command) = plan(&metadata, |planner| plan_restore(planner, &found, "b", &heads)).unwrap();
    metadata.accept(command);
    assert_eq!((replicas, metadata.topic("b").id), (2, topic_id("a")));
    assert_eq!(metadata.image.tiered.restores[&topic_id("a")].ends, [Offset(7), Offset(0)]);
}

#[test]
fn a_copy_is_tiered_on_request_or_like_its_source_unless_it_is_compacted() {
    let tiered_source = format!("{ENABLED} local.retention.ms=5");
    for (is_requested, source, expected) in [
        (false, "", ""),
        (true, "local.retention.ms=5", ENABLED),
        (true, "cleanup.policy=compact", "cleanup.policy=compact"),
        (false, tiered_source.as_str(), tiered_source.as_str()),
    ] {
        let (mut metadata, mut spec) = (TestMetadata::with_brokers(1, &[]), MirrorSpec::new(MIRROR));
        (spec.is_tiered, spec.replication_factor) = (is_requested, 1);
        metadata.alter_mirror(MirrorChange::put(spec.clone(), 1)).unwrap();
        let source = SourceTopic::new("a", None, vec![0], configs(source));
        let (change, _) = plan(&metadata, |planner| plan_copy(planner, &spec, &source, None)).unwrap();
        metadata.alter_mirror(change.unwrap()).unwrap();
        assert_eq!(*metadata.topic("a").configs, configs(expected));
        assert_eq!(metadata.image.tiered.is_in_use(), expected.contains(ENABLED));
    }
    let (metadata, compacted) = (TestMetadata::with_brokers(1, &[]), configs("cleanup.policy=compact"));
    let (changes, rejected) =
        plan(&metadata, |planner| copied_configs(planner, &configs(ENABLED), &compacted));
    assert!(changes.is_empty() && rejected[0].0 == "cleanup.policy");
}
