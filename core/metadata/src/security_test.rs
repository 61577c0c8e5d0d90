use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};
use quorate_consensus::{
    ids::{Epoch, LogIndex},
    runtime::Rng,
};

use super::{
    Command, CommandOutput, Rejection,
    restore::restored_image,
    security::{
        ScramMechanism::{Sha256, Sha512},
        *,
    },
    snapshot::{Chunks, DecodeError, Reader},
    testing::TestMetadata,
};

const ADDRESSES: [&str; 5] = ["10.0.0.1", "::ffff:10.0.0.1", "10.0.0.129", "11.0.0.1", "a00:1::"];
/// Hosts, each with the positions of the addresses that it matches.
const HOSTS: [(&str, &[usize]); 9] = [
    ("*", &[0, 1, 2, 3, 4]),
    ("10.0.0.1", &[0, 1]),
    ("10.0.0.77/25", &[0, 1]),
    ("10.0.0.0/8", &[0, 1, 2]),
    ("0.0.0.0/0", &[0, 1, 2, 3]),
    ("::ffff:11.0.0.1", &[3]),
    ("a00:1:0:0:0:0:0:0", &[4]),
    ("::/0", &[4]),
    ("localhost", &[]),
];
const NAMES: [&str; 9] = ["*", "*a", "a", "ab", "abab", "abb", "b", "é", "è"];
const PRINCIPALS: [&str; 3] = ["User:*", "User:a", "User:ab"];

fn denial(name: &str) -> Acl {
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

prop_compose! {
    fn any_acl()(
        resource_type in select(&[ResourceType::Topic, ResourceType::Topic, ResourceType::User]),
        name in select(&NAMES),
        pattern_type in select(&PatternType::VALUES),
        principal in select(&PRINCIPALS),
        (host, _) in select(&HOSTS),
        operation in select(&Operation::VALUES),
        permission in select(&PermissionType::VALUES),
    ) -> Acl {
        let (name, principal, host) = (name.into(), principal.into(), Host::parse(host).unwrap());
        Acl { resource_type, name, pattern_type, principal, host, operation, permission }
    }
}

/// Sets a credential with these iterations, or deletes it.
fn user(name: &str, mechanism: ScramMechanism, iterations: Option<u32>) -> AlterUsers {
    let credential = iterations.map(|iterations| ScramCredential {
        salt: vec![171; 4],
        stored_key: vec![171; 32],
        server_key: vec![171; 32],
        iterations,
    });
    AlterUsers::new(vec![CredentialChange::new(name, mechanism, credential)], &Rng::seeded(name.len() as u64))
}

fn token(id: &str, owner: &str) -> Command {
    let (id, owner) = (id.to_owned(), format!("User:{owner}"));
    Command::CreateToken(DelegationToken {
        id,
        owner,
        expiry_ms: 10,
        max_ms: 20,
        ..DelegationToken::default()
    })
}

fn quota(value: Option<f64>) -> Command {
    let (user, client_id) = (Some(EntityName::Default), Some(EntityName::Named("".into())));
    Command::AlterQuotas(AlterQuotas::new(
        &QuotaEntity { user, client_id, ip: None },
        [(QuotaKey::ProducerByteRate, value)],
    ))
}

fn one_of_each() -> [Command; 5] {
    [
        Command::CreateAcls([&denial("a")].into_iter().collect()),
        Command::CreateFirstUsers(user("a", Sha512, Some(4096))),
        Command::AlterUsers(user("a", Sha256, Some(8192))),
        token("t", "a"),
        quota(Some(0.5)),
    ]
}

fn reload(metadata: &mut TestMetadata) -> Result<(), DecodeError> {
    let mut reader = Reader::new();
    Chunks::of(metadata.image.clone()).try_for_each(|chunk| reader.push(&chunk))?;
    metadata.image = Arc::new(reader.finish()?);
    Ok(())
}

fn restore(metadata: &mut TestMetadata) {
    let generation = metadata.image.bootstrap.unwrap().generation + 1;
    metadata.image = Arc::new(restored_image(&metadata.image, generation, (LogIndex(0), Epoch(0))).unwrap());
    reload(metadata).unwrap();
    metadata.epoch = Epoch(metadata.image.epoch.0 + 1);
    metadata.controller_up(1).unwrap();
}

fn sorted<'a>(acls: impl Iterator<Item = &'a Acl>) -> Vec<&'a Acl> {
    let mut acls: Vec<_> = acls.collect();
    acls.sort();
    acls
}

/// Compares every look-up of topics with a scan of the model.
fn assert_look_ups(acls: &Acls, model: &BTreeSet<Acl>) {
    const TOPIC: ResourceType = ResourceType::Topic;
    assert!(acls.iter().eq(model));
    let topics = || model.iter().filter(|acl| acl.resource_type == TOPIC);
    for principal in PRINCIPALS {
        assert_eq!(
            sorted(acls.of_principal(principal, TOPIC)),
            sorted(topics().filter(|acl| acl.principal == principal))
        );
    }
    for name in NAMES.into_iter().chain(["", "aba", "ababa"]) {
        let of_name = sorted(topics().filter(|acl| match acl.pattern_type {
            PatternType::Literal => acl.name == name || acl.name == "*",
            PatternType::Prefixed => name.starts_with(&acl.name),
        }));
        assert_eq!(acls.has_acl_for(TOPIC, name), !of_name.is_empty());
        let filter = AclFilter { resource_type: Some(TOPIC), name: Some(name), ..AclFilter::default() };
        assert!(acls.filtered(&filter).eq(topics().filter(|acl| acl.name == name)));
        assert_eq!(sorted(acls.filtered(&AclFilter { pattern: PatternFilter::Match, ..filter })), of_name);
        for (at, address) in ADDRESSES.iter().map(|text| text.parse::<IpAddr>().unwrap()).enumerate() {
            let has_host = |acl: &Acl| {
                HOSTS.iter().any(|(host, matched)| *host == acl.host.as_str() && matched.contains(&at))
            };
            for principal in PRINCIPALS {
                let expected =
                    of_name.iter().copied().filter(|acl| acl.principal == principal && has_host(acl));
                assert_eq!(sorted(acls.matching(principal, TOPIC, name, &address.into())), sorted(expected));
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn no_acl_is_lost_by_changes_snapshots_or_restores(steps in vec((vec(any_acl(), 0..30), 1..6_usize, 0..4), 1..8)) {
        let (mut metadata, mut model) = (TestMetadata::bootstrapped(&[]), BTreeSet::new());
        let mut history = Vec::new();
        for (created, stride, event) in steps {
            metadata.accept(Command::CreateAcls(created.iter().collect()));
            model.extend(created);
            history.push((metadata.image.clone(), model.clone()));
            let deleted: Vec<Acl> = model.iter().step_by(stride).cloned().collect();
            let output = metadata.accept(Command::DeleteAcls(deleted.iter().chain(&deleted).collect()));
            model.retain(|acl| !deleted.contains(acl));
            prop_assert_eq!(output, CommandOutput::Acls(deleted.into_iter().map(Arc::new).collect()));
            match event {
                0 => reload(&mut metadata).unwrap(),
                1 => restore(&mut metadata),
                _ => {}
            }
            history.push((metadata.image.clone(), model.clone()));
        }
        // Earlier images share nodes with later ones, and must not have changed.
        history.iter().for_each(|(image, model)| assert_look_ups(&image.security.acls, model));
    }

    #[test]
    fn a_range_has_the_addresses_with_its_prefix(network: u32, length in 0..40_u32, flipped in 0..32_u32) {
        let address = |bits: u32| IpAddr::from(bits.to_be_bytes());
        let host = Host::parse(&format!("{}/{length}", address(network)));
        let matches = host.ok().map(|host| host.matches(address(network ^ (1 << 31 >> flipped))));
        prop_assert_eq!(matches, (length <= 32).then_some(flipped >= length));
    }
}

#[test]
fn a_host_with_a_slash_must_be_a_range() {
    for host in ["", "/", "a/8", "10.0.0.0/", "10.0.0.0/-1", "10.0.0.0/8/8", "::/129", "::ffff:10.0.0.0/8"] {
        assert_eq!(Host::parse(host), Err(InvalidHost), "{host}");
    }
}

#[test]
fn the_deepest_index_fits_on_a_stack() {
    let nested = (6..=NAME_BYTES_MAX).rev().flat_map(|length| {
        let principal = |length: usize| format!("User:{}", "a".repeat(length - 5));
        [
            Acl { principal: principal(length), ..denial("a") },
            Acl { principal: principal(NAME_BYTES_MAX), ..denial(&"a".repeat(length)) },
        ]
    });
    let mut acls: Acls = nested.collect();
    let deepest = acls.iter().last().unwrap().clone();
    assert!(acls.remove(&deepest).is_some());
}

#[test]
fn an_invalid_acl_is_never_skipped() {
    let (mut metadata, invalid) = (TestMetadata::bootstrapped(&[]), denial(&"a".repeat(NAME_BYTES_MAX + 1)));
    assert!(metadata.run(Command::CreateAcls([&denial("a"), &invalid].into_iter().collect())).is_err());
    assert!(metadata.image.security.acls.is_empty());
    Arc::make_mut(&mut Arc::make_mut(&mut metadata.image).security).acls.insert(invalid);
    assert!(matches!(reload(&mut metadata), Err(DecodeError::Damaged(_))));
}

#[test]
fn nothing_is_stored_before_the_metadata_version() {
    let mut metadata = TestMetadata::of_initial_version(1, &[]);
    for command in one_of_each() {
        assert_eq!(metadata.run(command), Err(Rejection::MetadataVersion { required: 12, finalized: 0 }));
    }
    assert_eq!(metadata.image.security, Arc::default());
}

#[test]
fn everything_survives_a_restore_and_debug_shows_no_hash() {
    let mut metadata = TestMetadata::bootstrapped(&[]);
    for command in one_of_each() {
        metadata.accept(command);
        assert_eq!(metadata.image.security.version, metadata.image.index);
    }
    let before = metadata.image.security.clone();
    restore(&mut metadata);
    assert_eq!(metadata.image.security, before);
    let text = format!("{before:?} {:?}", one_of_each());
    assert!(!text.contains("171") && !text.contains(&format!("{:?}", before.secret.expose())), "{text}");
}

#[test]
fn first_users_replace_their_namesakes_once() {
    let mut metadata = TestMetadata::bootstrapped(&[]);
    metadata.accept(Command::AlterUsers(user("other", Sha256, Some(4096))));
    let secret = metadata.image.security.secret.clone();
    metadata.accept(Command::AlterUsers(user("a", Sha256, Some(4096))));
    let first = Command::CreateFirstUsers(user("a", Sha512, Some(4096)));
    metadata.accept(first.clone());
    metadata.accept(Command::AlterUsers(user("a", Sha512, None)));
    reload(&mut metadata).unwrap();
    assert!(metadata.run(first).is_err());
    assert!(metadata.image.security.users.names().eq(["other"]));
    assert_eq!(metadata.image.security.secret, secret);
}

#[test]
fn tokens_end_by_their_maximum_and_with_the_last_credential_of_their_owner() {
    let mut metadata = TestMetadata::bootstrapped(&[]);
    one_of_each().into_iter().for_each(|command| drop(metadata.accept(command)));
    let renewal = AlterToken { id: "u".to_owned(), expiry_ms: 99, removes: false };
    for (command, count) in [
        (token("u", "b"), 2),
        (Command::AlterUsers(user("a", Sha256, None)), 2),
        (Command::AlterUsers(user("a", Sha512, None)), 1),
        (Command::AlterToken(renewal.clone()), 1),
        (Command::RemoveExpiredTokens(RemoveExpiredTokens { now_ms: 20 }), 1),
        (Command::RemoveExpiredTokens(RemoveExpiredTokens { now_ms: 21 }), 0),
    ] {
        metadata.accept(command);
        assert_eq!(metadata.image.security.tokens.len(), count);
    }
    assert_eq!(metadata.run(Command::AlterToken(renewal)), Err(Rejection::UnknownToken));
}

#[test]
fn one_owner_cannot_use_up_the_tokens() {
    let mut metadata = TestMetadata::bootstrapped(&[]);
    let created = (0..1010).filter(|id| metadata.run(token(&id.to_string(), "a")).is_ok()).count();
    assert_eq!(created, 1000);
    metadata.accept(token("other", "b"));
}

#[test]
fn an_entity_exists_while_it_has_a_positive_quota() {
    let mut metadata = TestMetadata::bootstrapped(&[]);
    metadata.accept(quota(Some(1.0)));
    assert!([0.0, -1.0, f64::NAN].into_iter().all(|value| metadata.run(quota(Some(value))).is_err()));
    assert_eq!(metadata.image.security.quotas.len(), 1);
    metadata.accept(quota(None));
    assert!(metadata.image.security.quotas.is_empty());
}
