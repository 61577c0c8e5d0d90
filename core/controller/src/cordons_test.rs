use std::path::PathBuf;

use quorate_consensus::{
    ids::{NodeId, TopicId},
    runtime::Rng,
};
use quorate_metadata::{
    Command, Rejection,
    command::{FeatureRange, UnregisterBroker},
    configs::{Configs, resource_type::BROKER},
    cordon,
    image::ProcessRoles,
    testing::*,
};
use quorate_protocol::errors::ErrorCode;

use super::*;

const KEY: &str = "cordoned.log.dirs";
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// Starts a broker that is a controller too. Without log directories, it is one of an earlier release.
fn start(metadata: &mut TestMetadata, node: i32, log_dirs: &[&str], in_file: &str) {
    let log_dirs: Vec<_> = log_dirs.iter().map(PathBuf::from).collect();
    let features = cordon::features(&log_dirs, &[(KEY.to_owned(), in_file.to_owned())].into()).into_iter();
    let mut command = registration(node, i32::try_from(metadata.image.index.0).unwrap());
    command.roles = ProcessRoles { broker: true, controller: true }.bits();
    command.features.extend(features.map(|(name, max)| FeatureRange {
        name,
        min: 0,
        max: max.unsigned_abs().into(),
    }));
    metadata.accept(Command::RegisterBroker(command));
    metadata.unfence(node);
}

fn three_brokers() -> TestMetadata {
    let mut metadata = TestMetadata::bootstrapped(&[]);
    (1..=3).for_each(|node| start(&mut metadata, node, &["/a", "/b"], ""));
    metadata
}

/// Changes the config of broker 3 on a controller whose own file cordons another directory.
fn alter(metadata: &mut TestMetadata, operation: i8, value: &str) -> Result<bool, ErrorCode> {
    let plans = [ConfigPlan {
        resource_type: BROKER,
        resource_name: "3".to_owned(),
        changes: vec![(KEY.to_owned(), operation, Some(value.to_owned()))],
        deletes_others: false,
    }];
    let file = [(KEY.to_owned(), "/controller".to_owned())].into();
    let planned =
        plan_configs(ConfigPlanner { image: &metadata.image, node: NodeId(1), file: &file }, &plans).next();
    metadata.accept(planned.unwrap().map_err(|error| error.code)?);
    Ok(is_cordoned(metadata))
}

fn is_cordoned(metadata: &TestMetadata) -> bool {
    cordon::is_cordoned(&metadata.image, NodeId(3))
}

/// Plans 12 partitions with a replication factor, or one with the replicas `manual`.
fn plan(metadata: &TestMetadata, factor: i16, manual: &[i32]) -> Result<Command, RequestError> {
    let (file, rng) = (Configs::new(), Rng::seeded(5));
    let mut request =
        TopicRequest { id: TopicId(uuid(9, 9, 9)), name: "t".to_owned(), ..TopicRequest::default() };
    (request.partitions, request.replication_factor) = (if manual.is_empty() { 12 } else { -1 }, factor);
    request
        .assignments
        .extend((!manual.is_empty()).then(|| (0, manual.iter().copied().map(NodeId).collect())));
    let planner = TopicPlanner { image: &metadata.image, node: NodeId(1), file: &file, rng: &rng };
    let planned = plan_topics(planner, std::slice::from_ref(&request)).next();
    planned.unwrap().map(|(_, command)| command)
}

#[test]
fn a_broker_is_cordoned_if_the_config_names_all_its_directories() {
    let mut metadata = three_brokers();
    metadata.fence(3);
    for (operation, value, expected) in [
        (APPEND, "/a", Ok(false)),
        (APPEND, "/c", Err(ErrorCode::INVALID_REQUEST)),
        (APPEND, "*", Err(ErrorCode::INVALID_REQUEST)),
        (APPEND, "/b/", Ok(true)),
        (SUBTRACT, "/a", Ok(false)),
        (SET, "/a,/a", Ok(false)),
        (SET, "*,/a", Err(ErrorCode::INVALID_REQUEST)),
        (SET, " * ", Ok(true)),
        (DELETE, "", Ok(false)),
    ] {
        assert_eq!(alter(&mut metadata, operation, value), expected, "{operation} {value}");
    }
}

#[test]
fn the_dynamic_config_overrides_the_file_and_follows_the_log_directories() {
    let mut metadata = three_brokers();
    start(&mut metadata, 3, &["/a", "/b"], "*");
    assert!(is_cordoned(&metadata));
    assert_eq!(alter(&mut metadata, SET, ""), Ok(false));
    assert_eq!(alter(&mut metadata, DELETE, ""), Ok(true));
    assert_eq!(alter(&mut metadata, SUBTRACT, "/b"), Ok(false));
    start(&mut metadata, 3, &["/b"], "");
    assert!(!is_cordoned(&metadata), "the cordoned directory was removed");
    assert_eq!(alter(&mut metadata, SET, "*"), Ok(true));
    metadata.fence(3);
    metadata.accept(Command::UnregisterBroker(UnregisterBroker { node: 3 }));
    start(&mut metadata, 3, &["/b"], "");
    assert!(!is_cordoned(&metadata));
}

#[test]
fn a_cordon_that_an_earlier_release_would_ignore_is_rejected() {
    let mut metadata = three_brokers();
    start(&mut metadata, 3, &[], "");
    assert_eq!(alter(&mut metadata, SET, "*"), Err(ErrorCode::INVALID_CONFIG));
    metadata.fence(3);
    assert_eq!(alter(&mut metadata, SET, "/a"), Err(ErrorCode::INVALID_CONFIG));
    assert_eq!(alter(&mut metadata, SET, "*"), Ok(true));
    start(&mut metadata, 2, &[], "");
    assert_eq!(alter(&mut metadata, DELETE, ""), Ok(false));
}

#[test]
fn a_cordoned_broker_gets_no_replica_of_a_new_topic() {
    let mut metadata = three_brokers();
    let planned_before = plan(&metadata, 2, &[]).unwrap();
    assert_eq!(alter(&mut metadata, SET, "*"), Ok(true));
    assert!(matches!(metadata.run(planned_before), Err(Rejection::InvalidAssignment(_))));
    let error = plan(&metadata, 3, &[]).unwrap_err();
    assert!(
        error.code == ErrorCode::INVALID_REPLICATION_FACTOR && error.message.contains("cordoned"),
        "{error:?}"
    );
    assert_eq!(plan(&metadata, -1, &[1, 3]).unwrap_err().code, ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    let planned = plan(&metadata, 2, &[]).unwrap();
    metadata.accept(planned);
    assert!(metadata.topic("t").partitions.iter().all(|partition| !partition.has_replica(NodeId(3))));
}
