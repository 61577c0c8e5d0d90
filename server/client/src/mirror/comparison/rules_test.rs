use quorate_metadata::{
    mirror::{MirrorState, TopicOptions},
    security::{Acl, Operation, PatternType, PermissionType, ResourceType},
};

use super::*;
use crate::{
    groups::Position,
    mirror::testing::{mirror, topic},
};

fn set(cluster: &mut Description, key: &str, value: &str) {
    let config = Config { value: value.to_owned(), is_override: true };
    cluster.topics.get_mut("a").unwrap().configs.insert(key.to_owned(), config);
}

/// An open cluster with three replicas of the offsets 0 to 9 of `a`, which the group `g` has read up to 4.
fn cluster() -> Description {
    let topic = Topic { replicas: 3, ranges: [(0, 0..10)].into(), ..Topic::default() };
    let group = Position { offsets: [(("a".to_owned(), 0), 4)].into(), ..Position::default() };
    let mut cluster = Description {
        topics: [("a".to_owned(), topic)].into(),
        groups: [("g".to_owned(), group)].into(),
        group_configs: BTreeMap::new(),
        quotas: Some(BTreeSet::new()),
        access: Some(Access::OPEN),
        settings: [("offsets.retention.minutes".to_owned(), "10080".to_owned())].into(),
    };
    for (key, value) in [
        ("cleanup.policy", "delete"),
        ("retention.ms", "1000"),
        ("min.insync.replicas", "2"),
        ("delete.retention.ms", "9"),
    ] {
        set(&mut cluster, key, value);
    }
    cluster
}

fn equal_clusters() -> Comparison {
    let wanted = Wanted { options: MirrorSpec::new("").own_options().into(), keeps_replicas: false };
    let planned = Move { topics: [("a".to_owned(), wanted)].into(), is_complete: true, ..Move::default() };
    Comparison { ours: cluster(), theirs: cluster(), planned }
}

/// The kinds of the differences, with `!` for a loss.
fn found(comparison: &Comparison) -> String {
    let differences = comparison.differences().into_iter();
    Vec::from_iter(differences.map(|one| one.kind.name() + if one.is_loss { "!" } else { "" })).join(" ")
}

fn copy(comparison: &mut Comparison) -> &mut Topic {
    comparison.ours.topics.get_mut("a").unwrap()
}

fn options(comparison: &mut Comparison) -> &mut TopicOptions {
    Arc::make_mut(&mut comparison.planned.topics.get_mut("a").unwrap().options)
}

#[test]
fn only_a_difference_that_loses_something_is_a_loss() {
    type Change = fn(&mut Comparison);
    let cases: [(Change, &str); 15] = [
        (|_| {}, ""),
        (|one| one.ours.topics.clear(), "topics!"),
        (|one| copy(one).ranges = [(0, 3..10)].into(), "records!"),
        (|one| (copy(one).ranges, options(one).from_ms) = ([(0, 3..10)].into(), 1), "records!"),
        (|one| copy(one).ranges = [(0, 0..9)].into(), "records!"),
        (|one| one.ours.groups.clear(), "offsets!"),
        (|one| (one.ours.groups, options(one).groups) = Default::default(), "offsets"),
        (|one| set(&mut one.ours, "retention.ms", "999"), "configs!"),
        (|one| set(&mut one.ours, "retention.ms", "-1"), "configs"),
        (|one| set(&mut one.theirs, "retention.ms", "-1"), "configs!"),
        (|one| set(&mut one.ours, "delete.retention.ms", "1"), "configs"),
        (|one| set(&mut one.ours, "cleanup.policy", "compact,delete"), "configs!"),
        (|one| copy(one).replicas = 1, "replication! replication!"),
        (|one| (copy(one).replicas, options(one).replication_factor) = (1, 1), "replication replication"),
        (|one| one.ours.settings.values_mut().for_each(|value| *value = "60".to_owned()), "settings!"),
    ];
    for (number, (change, expected)) in cases.into_iter().enumerate() {
        let mut comparison = equal_clusters();
        change(&mut comparison);
        assert_eq!(found(&comparison), expected, "case {number}");
    }
}

#[test]
fn a_replication_factor_on_the_command_line_accepts_no_lower_one() {
    let mut comparison = equal_clusters();
    options(&mut comparison).replication_factor = 3;
    set(&mut comparison.ours, "min.insync.replicas", "1");
    assert_eq!(found(&comparison), "replication!");
    copy(&mut comparison).replicas = 2;
    assert_eq!(found(&comparison), "replication! replication!");
}

#[test]
fn only_the_records_that_the_origin_is_about_to_delete_may_be_missing() {
    for (expired, expected) in [(2, "records!"), (3, "records")] {
        let mut comparison = equal_clusters();
        copy(&mut comparison).ranges = [(0, 3..10)].into();
        comparison.theirs.topics.get_mut("a").unwrap().expired = [(0, expired)].into();
        assert_eq!(found(&comparison), expected);
    }
}

/// Each word is an ACL for Read: `+user` allows and `-user` denies it on `a`, `>user` on all topics, and `guser` on a group.
fn secured(allows_everyone: Option<bool>, acls: &str) -> Option<Access> {
    let acl = |word: &str| Acl {
        principal: format!("User:{}", &word[1..]),
        operation: Operation::Read,
        permission: if word.starts_with('-') { PermissionType::Deny } else { PermissionType::Allow },
        resource_type: if word.starts_with('g') { ResourceType::Group } else { ResourceType::Topic },
        pattern_type: PatternType::Literal,
        ..fence::deny_write(if word.starts_with('>') { "*" } else { "a" })
    };
    Some(Access { acls: acls.split_whitespace().map(acl).collect(), has_authorizer: true, allows_everyone })
}

#[test]
fn a_permission_that_only_the_destination_grants_is_a_loss() {
    let (open, closed) = (Some(true), Some(false));
    for (theirs, ours, expected) in [
        (secured(open, "+ops"), secured(open, ""), true),
        (secured(open, "+ops"), Some(Access::OPEN), true),
        (secured(open, "+ops"), secured(closed, ">ops"), false),
        (secured(open, "+ops"), secured(closed, ""), false),
        (secured(open, ""), Some(Access::OPEN), false),
        (secured(None, ""), Some(Access::OPEN), true),
        (secured(closed, ">* -eve"), secured(closed, ">*"), true),
        (secured(closed, "+ops -eve"), secured(closed, "+ops"), false),
        (secured(open, "gops"), secured(open, ""), true),
        (secured(closed, "+ops"), secured(open, "+ops"), true),
        (None, Some(Access::OPEN), true),
        (None, secured(closed, ""), false),
    ] {
        let mut comparison = equal_clusters();
        (comparison.theirs.access, comparison.ours.access) = (theirs.clone(), ours.clone());
        comparison.planned.is_preview = true;
        assert_eq!(found(&comparison).contains('!'), expected, "{theirs:?} {ours:?}");
    }
}

#[test]
fn a_return_carries_the_configs_that_have_changed_only_here() {
    let mut status = mirror(vec![topic("a", MirrorState::Promoted)]);
    let mut copied = CopiedConfigs::default();
    copied.overrides.insert("retention.ms".into(), "1000".into());
    for (here, there, has_record, carried, expected) in [
        ("-1", "1000", true, Some("-1"), ""),
        ("5", "1000", true, None, ""),
        ("-1", "1000", false, None, "configs!"),
        ("1000", "2000", true, None, "configs"),
        ("1000", "500", true, None, "configs!"),
        ("-1", "2000", true, None, "configs!"),
    ] {
        let mut comparison = equal_clusters();
        (comparison.planned.is_return, status.topics[0].copied_configs) =
            (true, has_record.then(|| copied.clone()));
        set(&mut comparison.ours, "retention.ms", here);
        set(&mut comparison.theirs, "retention.ms", there);
        let changes = comparison.plan_return(&status, 3).early;
        assert_eq!(
            (changes.get("a").map(|changes| changes["retention.ms"].as_str()), found(&comparison).as_str()),
            (carried, expected)
        );
    }
}

#[test]
fn only_a_cleanup_of_both_clusters_runs_during_a_return() {
    for (there, here, expected) in [
        ("delete", "compact", [Some(""), Some("compact")]),
        ("", "delete", [None, Some("delete")]),
        ("compact,delete", "compact", [Some("compact"), None]),
    ] {
        let (mut comparison, mut status) =
            (equal_clusters(), mirror(vec![topic("a", MirrorState::Promoted)]));
        status.topics[0]
            .copied_configs
            .get_or_insert_default()
            .overrides
            .insert("cleanup.policy".into(), there.into());
        set(&mut comparison.ours, "cleanup.policy", here);
        set(&mut comparison.theirs, "cleanup.policy", there);
        let ChangedConfigs { early, late } = comparison.plan_return(&status, 3);
        assert_eq!(
            [&early, &late].map(|step| step.get("a").map(|set| set["cleanup.policy"].as_str())),
            expected
        );
    }
}

#[test]
fn a_return_does_not_lower_an_offset_of_the_source_unnoticed() {
    for (there, expected) in [(3, ""), (4, ""), (5, "offsets!")] {
        let mut comparison = equal_clusters();
        (comparison.planned.is_return, comparison.planned.is_complete) = (true, false);
        comparison
            .theirs
            .groups
            .get_mut("g")
            .unwrap()
            .offsets
            .values_mut()
            .for_each(|offset| *offset = there);
        assert_eq!(found(&comparison), expected);
    }
}

#[test]
fn a_grant_on_a_group_that_was_revoked_here_stops_a_return() {
    for (has_copied_access, expected) in [(true, "access!"), (false, "")] {
        let mut comparison = equal_clusters();
        (comparison.planned.is_return, comparison.planned.has_copied_access) = (true, has_copied_access);
        (comparison.ours.access, comparison.theirs.access) =
            (secured(Some(false), ""), secured(Some(false), "geve"));
        assert_eq!(found(&comparison), expected);
    }
}

#[test]
fn a_mirror_that_copies_acls_is_advised_to_get_an_authorizer() {
    let mut comparison = equal_clusters();
    (comparison.planned.is_preview, comparison.planned.has_copied_access) = (true, true);
    comparison.theirs.access = None;
    let text = comparison.differences().remove(0).text;
    assert!(text.contains("authorizer.class.name") && !text.contains("--access"), "{text}");
}

#[test]
fn the_grants_of_its_own_login_do_not_stop_a_return() {
    for (grants, expected) in [("+op gop", "access access"), ("+op +eve", "access access!")] {
        let mut comparison = equal_clusters();
        (comparison.planned.is_return, comparison.planned.has_copied_access) = (true, true);
        comparison.planned.writer = Some("User:op".to_owned());
        (comparison.ours.access, comparison.theirs.access) =
            (secured(Some(false), ""), secured(Some(false), grants));
        assert_eq!(found(&comparison), expected);
    }
}

#[test]
fn quotas_and_configs_of_groups_that_stay_behind_are_warnings() {
    fn quota() -> BTreeSet<String> {
        ["request_percentage=1 for the default user".to_owned()].into()
    }
    fn timeout(value: &str) -> BTreeMap<String, Option<Overrides>> {
        [("g".to_owned(), Some([("consumer.session.timeout.ms".to_owned(), value.to_owned())].into()))].into()
    }
    type Change = fn(&mut Comparison);
    let cases: [(Change, &str); 7] = [
        (|one| one.theirs.quotas = Some(quota()), "settings"),
        (|one| one.theirs.quotas = None, "settings"),
        (|one| one.ours.quotas = Some(quota()), ""),
        (|one| one.theirs.group_configs = timeout("1"), "configs"),
        (|one| (one.theirs.group_configs, one.ours.group_configs) = (timeout("1"), timeout("2")), "configs"),
        (|one| (one.theirs.group_configs, one.ours.group_configs) = (timeout("1"), timeout("1")), ""),
        (|one| one.theirs.group_configs = [("g".to_owned(), None)].into(), "configs"),
    ];
    for (number, (change, expected)) in cases.into_iter().enumerate() {
        let mut comparison = equal_clusters();
        change(&mut comparison);
        assert_eq!(found(&comparison), expected, "case {number}");
    }
}
