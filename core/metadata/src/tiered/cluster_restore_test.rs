//! Restores from a bucket.

use quorate_consensus::ids::Epoch;

use super::*;
use crate::{
    check,
    generation::Origin,
    restore::first_image,
    security::{DelegationToken, ScramCredential, ScramMechanism, SecretBytes},
    testing::{TestMetadata, topic_id},
};

const TIERED: &[(&str, &str)] = &[("remote.storage.enable", "true")];

fn cluster() -> TestMetadata {
    let mut metadata = TestMetadata::with_brokers(3, &[]);
    metadata.create("orders", &[&[1, 2, 3], &[2, 3, 1]], TIERED);
    metadata.create("single", &[&[1]], TIERED);
    metadata.create("local", &[&[1]], &[]);
    metadata.create("__consumer_offsets", &[&[1, 2, 3]], &[]);
    metadata
}

fn found(end: i64, epoch: i32) -> Found {
    let partition = PartitionId { topic: topic_id("orders"), index: 0 };
    Found { manifests: [(partition, (Offset(end), LeaderEpoch(epoch)))].into(), ..Found::default() }
}

fn planned(backup: &Image, found: &Found) -> (Generation, Arc<Image>) {
    plan(backup, found, NewLog::default(), BTreeSet::new(), None).unwrap()
}

#[test]
fn elections_and_restarts_need_no_backup() {
    let mut metadata = cluster();
    let before = metadata.image.clone();
    metadata.fence(1);
    metadata.register(1, 2);
    metadata.unfence(1);
    metadata.next_epoch(2);
    assert!(before.topics != metadata.image.topics && !needs_backup(&before, &metadata.image));
    let changes: [fn(&mut TestMetadata); 3] = [
        |metadata| _ = metadata.register(4, 1),
        |metadata| _ = metadata.create("new", &[&[2]], &[]),
        |metadata| {
            let command = crate::testing::reassignment("local", Some(&[1, 2]));
            metadata.accept(crate::Command::ReassignPartitions(command));
        },
    ];
    for change in changes {
        let before = metadata.image.clone();
        change(&mut metadata);
        assert!(needs_backup(&before, &metadata.image));
    }
}

#[test]
fn no_credential_is_in_the_encoding() {
    let mut image = Image::clone(&cluster().image);
    let (secret, security) = (b"SECRET".to_vec(), Arc::make_mut(&mut image.security));
    let credential = ScramCredential { stored_key: secret.clone(), ..ScramCredential::default() };
    security.users.set("alice", ScramMechanism::Sha256, Some(credential));
    let token = DelegationToken { id: "SECRET".to_owned(), ..DelegationToken::default() };
    security.tokens.insert("SECRET".into(), token.into());
    (security.secret, security.has_first_users) = (SecretBytes::new(secret), true);
    let configs = |name: &str| Arc::new(Configs::from([(name.to_owned(), "SECRET".to_owned())]));
    image.broker_configs.insert(NodeId(1), configs("sasl.jaas.config"));
    image.broker_configs.insert(NodeId(2), configs("listener.name.a.plain.sasl.jaas.config"));
    Arc::make_mut(&mut image.cluster_configs).insert("log.retention.ms".to_owned(), "5".to_owned());
    let (public, omitted) = without_credentials(&image);
    let encoded = snapshot::encode(Arc::new(public.clone()));
    assert!(!String::from_utf8_lossy(&encoded).contains("SECRET") && !public.security.has_first_users);
    assert_eq!((omitted, &public.cluster_configs), (4, &image.cluster_configs));
    assert_eq!(snapshot::decode(&encoded), Ok(public));
}

#[test]
fn every_topic_waits_for_its_offsets_and_every_tiered_leader_recovers() {
    let mut metadata = cluster();
    let (generation, origin) = planned(&metadata.image, &found(70, 3));
    assert_eq!((generation.number, &generation), (11, &planned(&metadata.image, &found(70, 3)).0));
    assert_ne!(generation.id, planned(&metadata.image, &found(71, 3)).0.id);
    assert_ne!(generation.origin, Some(Origin::of(&metadata.image)));
    let first = first_image(&origin, &generation).unwrap();
    assert_eq!(check::violation(&first), None);
    let ends = |name| first.tiered.restores.get(&topic_id(name)).map(|restore| restore.ends.clone());
    assert_eq!(
        ["orders", "local", "__consumer_offsets"].map(ends),
        [Some(vec![Offset(70), Offset(0)]), Some(Vec::new()), None]
    );
    (metadata.epoch, metadata.image) = (Epoch(first.epoch.0), first.into());
    metadata.next_epoch(1);
    for node in 1..=3 {
        metadata.register(node, 2);
        metadata.unfence(node);
    }
    for name in ["orders", "single"] {
        assert!(metadata.partition(name).has_leader() && metadata.partition(name).recovering, "{name}");
    }
}

#[test]
fn the_epochs_exceed_those_of_an_earlier_restore() {
    let backup = cluster().image;
    let mut epoch = 5;
    for number in [11, 21, 31] {
        let (generation, origin) = planned(&backup, &found(70, epoch));
        let first = first_image(&origin, &generation).unwrap();
        let restored = first.topics[&topic_id("orders")].partition(0).unwrap().leader_epoch.0;
        assert!(generation.number == number && restored > epoch + EPOCH_GAP, "{generation:?}");
        epoch = restored + 1;
    }
    assert_eq!(planned(&backup, &Found { losses: 10, ..Found::default() }).0.number, 21);
}

#[test]
fn the_ends_of_an_unfinished_restore_stay() {
    let (_, backup) = planned(&cluster().image, &found(70, 3));
    let (orders, mut later) = (backup.topic("orders").unwrap(), found(90, 3));
    assert_eq!(later.ends(&backup, orders), [Offset(70), Offset(0)]);
    later.imported.insert(backup.tiered.restores[&orders.id].id);
    assert_eq!(later.ends(&backup, orders), [Offset(90), Offset(0)]);
}
