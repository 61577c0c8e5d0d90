use std::sync::Arc;

use quorate_consensus::ids::NodeId;

use super::{
    ApplyError, Command, Image, Rejection, apply,
    command::*,
    snapshot::{Chunks, DecodeError, Reader},
    testing::{TestMetadata, creation, metadata_versions, registration, uuid},
    version::{self, FEATURE, MetadataVersion},
};

const LATEST: MetadataVersion = MetadataVersion::LATEST;

fn update(level: u32) -> Command {
    let features = vec![FeatureLevel { name: FEATURE.to_owned(), level }];
    Command::UpdateFeatures(UpdateFeatures { features })
}

/// Returns the reason to reject a broker for this metadata version.
fn unsupported(node: i32, level: u32) -> Rejection {
    Rejection::UnsupportedFeature { node: NodeId(node), feature: FEATURE.to_owned(), level }
}

#[test]
fn the_version_rises_when_every_broker_supports_it_and_old_ones_are_rejected_from_then_on() {
    let mut metadata = TestMetadata::of_initial_version(2, &[]);
    metadata.supported = LATEST;
    metadata.register(1, 2);
    assert_eq!(metadata.run(update(LATEST.level())), Err(unsupported(2, LATEST.level())));
    assert_eq!(version::of(&metadata.image), MetadataVersion::Initial);
    metadata.register(2, 2);
    metadata.accept(update(LATEST.level()));
    assert_eq!(version::of(&metadata.image), LATEST);
    let old = RegisterBroker { features: metadata_versions(MetadataVersion::Initial), ..registration(2, 3) };
    assert_eq!(metadata.run(Command::RegisterBroker(old)), Err(unsupported(2, LATEST.level())));
    assert!(matches!(metadata.run(update(0)), Err(Rejection::FeatureLowered { .. })));
}

#[test]
fn a_build_stops_at_a_version_that_it_does_not_support() {
    let mut metadata = TestMetadata::with_brokers(1, &[]);
    let found = LATEST.level() + 1;
    let mut features = metadata_versions(LATEST);
    features[0].max = found;
    metadata.accept(Command::RegisterBroker(RegisterBroker { features, ..registration(1, 2) }));
    let (image, entry) = (&metadata.image, update(found).to_entry());
    let stopped = apply(image, image.index.next(), image.epoch, &entry).unwrap_err();
    assert_eq!(stopped, ApplyError::UnsupportedVersion { found });
    assert!(stopped.to_string().ends_with("upgrade this node"));

    let mut later = Image::clone(image);
    later.features.insert(FEATURE.into(), found);
    let mut reader = Reader::new();
    let read = Chunks::of(Arc::new(later)).try_for_each(|chunk| reader.push(&chunk));
    assert_eq!(read, Err(DecodeError::UnsupportedVersion { found }));
}

#[test]
fn a_change_of_the_durability_is_recorded_from_its_metadata_version_on() {
    let mut metadata = TestMetadata::of_initial_version(1, &[]);
    metadata.create("a", &[&[1]], &[]);
    let change_twice = |metadata: &mut TestMetadata| {
        for value in ["replicated", "synced"] {
            let (name, value) = ("quorate.durability".to_owned(), value.to_owned());
            let changes = vec![ConfigChange { name, value, operation: ConfigOperation::Set.into() }];
            let target = Some(ConfigTarget::Cluster(NoOp {}));
            metadata.accept(Command::SetConfigs(SetConfigs { target, changes }));
        }
        metadata.topic("a").synced_since
    };
    assert_eq!(change_twice(&mut metadata), None);
    metadata.supported = LATEST;
    metadata.register(1, 2);
    metadata.accept(update(LATEST.level()));
    assert_eq!(change_twice(&mut metadata), Some(metadata.image.index));

    let (image, mut reader) = (Arc::new(Image::clone(&metadata.image)), Reader::new());
    Chunks::of(image.clone()).try_for_each(|chunk| reader.push(&chunk)).unwrap();
    assert_eq!(reader.finish().unwrap().topics, image.topics);
}

#[test]
fn groups_have_configs_from_their_metadata_version_on() {
    let change = |operation: ConfigOperation| {
        let name = "consumer.session.timeout.ms".to_owned();
        let change = ConfigChange { name, value: "50000".to_owned(), operation: operation.into() };
        let target = Some(ConfigTarget::Group("billing".to_owned()));
        Command::SetConfigs(SetConfigs { target, changes: vec![change] })
    };
    let mut metadata = TestMetadata::of_initial_version(1, &[]);
    metadata.supported = LATEST;
    metadata.register(1, 2);
    metadata.accept(update(1));
    assert_eq!(
        metadata.run(change(ConfigOperation::Set)),
        Err(Rejection::MetadataVersion { required: 2, finalized: 1 })
    );
    assert!(metadata.image.group_configs.is_empty());

    metadata.accept(update(2));
    metadata.accept(change(ConfigOperation::Set));
    assert_eq!(metadata.image.group_configs["billing"]["consumer.session.timeout.ms"], "50000");
    let mut reader = Reader::new();
    Chunks::of(metadata.image.clone()).for_each(|chunk| reader.push(&chunk).unwrap());
    assert_eq!(reader.finish().as_ref(), Ok(&*metadata.image));
    metadata.accept(change(ConfigOperation::Delete));
    assert!(metadata.image.group_configs.is_empty());
}

#[test]
fn subscriptions_to_client_metrics_need_their_version_are_limited_and_are_in_snapshots() {
    let subscribe = |number: u32| {
        let (name, value) = ("metrics".to_owned(), "*".to_owned());
        let changes = vec![ConfigChange { name, value, operation: ConfigOperation::Set.into() }];
        Command::SetConfigs(SetConfigs {
            target: Some(ConfigTarget::ClientMetrics(number.to_string())),
            changes,
        })
    };
    let rejected = TestMetadata::of_initial_version(1, &[]).run(subscribe(0));
    assert!(matches!(rejected, Err(Rejection::MetadataVersion { .. })));
    let mut metadata = TestMetadata::with_brokers(1, &[]);
    for number in 0..=100 {
        assert_eq!(metadata.run(subscribe(number)).is_ok(), number < 100);
    }
    assert_eq!(metadata.image.client_metrics_configs.len(), 100);
    let mut reader = Reader::new();
    Chunks::of(metadata.image.clone()).for_each(|chunk| reader.push(&chunk).unwrap());
    assert_eq!(reader.finish().as_ref(), Ok(&*metadata.image));
}

#[test]
fn rules_change_with_the_version_alone() {
    for (mut metadata, is_latest) in
        [(TestMetadata::of_initial_version(2, &[]), false), (TestMetadata::with_brokers(2, &[]), true)]
    {
        metadata.create("a.b", &[&[1]], &[]);
        let colliding = metadata.run(Command::CreateTopic(creation("a_b", &[&[1]], &[])));
        let rejection = Rejection::TopicCollides { name: "a_b".to_owned(), existing: "a.b".into() };
        assert_eq!(colliding.err(), is_latest.then_some(rejection));

        // Both replicas have lost records, and that of node 2 its log.
        metadata.create("orders", &[&[1, 2]], &[("flush.messages", "9223372036854775807")]);
        let features = metadata_versions(metadata.supported);
        let directories = vec![uuid(2, 2, 9).into()];
        metadata.fence(2);
        let replaced = RegisterBroker { directories, features: features.clone(), ..registration(2, 2) };
        metadata.accept(Command::RegisterBroker(replaced));
        let rebooted = RegisterBroker { page_cache_lost: true, features, ..registration(1, 2) };
        metadata.accept(Command::RegisterBroker(rebooted));
        let partition = metadata.partition("orders");
        let recorded = (partition.last_leader, partition.lost_logs.as_slice());
        let expected = (Some(NodeId(1)), &[NodeId(2)][..]);
        assert_eq!(recorded, if is_latest { expected } else { (None, &[][..]) });
        metadata.unfence(1);
        assert_eq!(metadata.state("orders").0, if is_latest { 1 } else { -1 });
    }
}

#[test]
fn a_snapshot_has_a_record_that_releases_without_a_metadata_version_reject() {
    const LAST_TYPE_OF_FIRST_RELEASE: u8 = 6;
    let has_later_type = |metadata: TestMetadata| {
        let bytes: Vec<u8> = Chunks::of(metadata.image).flatten().collect();
        let mut records = &bytes[8..];
        let mut types = Vec::new();
        while let Some((length, rest)) = records.split_first_chunk() {
            // The field number of protobuf.
            types.push(rest[0] >> 3);
            records = &rest[u32::from_be_bytes(*length) as usize..];
        }
        types.iter().any(|found| *found > LAST_TYPE_OF_FIRST_RELEASE)
    };
    assert!(has_later_type(TestMetadata::with_brokers(1, &[])));
    assert!(!has_later_type(TestMetadata::of_initial_version(1, &[])));
}

#[test]
fn names_collide_if_they_differ_only_in_their_separators() {
    let mut metadata = TestMetadata::with_brokers(1, &[]);
    for name in ["a.b_c", "a_b.cd", "a.b-c", "_"] {
        metadata.create(name, &[&[1]], &[]);
    }
    let colliding = |name| metadata.image.colliding_topic(name).map(|other| &**other);
    assert_eq!(["a_b.c", "a.b.c", "a.b.cd", "."].map(colliding), ["a.b_c", "a.b_c", "a_b.cd", "_"].map(Some));
    assert_eq!(["a.b_c", "a.b", "a.b.c.", "abc"].map(colliding), [None; 4]);
}
