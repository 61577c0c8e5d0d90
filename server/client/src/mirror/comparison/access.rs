//! Compares the permissions that two clusters grant. Pure.

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::security::{
    Acl, CLUSTER_NAME, Operation, PermissionType, ResourceType, WILDCARD, WILDCARD_PRINCIPAL,
};

use super::{
    description::{Access, Description},
    rules::Found,
};
use crate::mirror::{difference_kind::DifferenceKind, wording::some_of};

/// Grants everything to everyone.
const EVERYTHING: Rule<'static> =
    Rule { principal: WILDCARD_PRINCIPAL, host: WILDCARD, operation: Operation::All };

pub(super) struct Sides<'a> {
    origin: Option<Side<'a>>,
    destination: Option<Side<'a>>,
}

struct Side<'a> {
    /// By the type, whether the name is a prefix, and the name.
    acls: BTreeMap<(ResourceType, bool, &'a str), Vec<&'a Acl>>,
    is_open_without_acls: bool,
    has_authorizer: bool,
    hides_default: bool,
}

/// An ACL without its resource.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rule<'a> {
    principal: &'a str,
    host: &'a str,
    operation: Operation,
}

/// The rules of one resource.
struct Rules<'a> {
    allowed: BTreeSet<Rule<'a>>,
    denied: BTreeSet<Rule<'a>>,
}

/// The permissions that users gain and lose by a move.
#[derive(Default)]
struct Change<'a> {
    gained: BTreeSet<Rule<'a>>,
    lost: BTreeSet<Rule<'a>>,
}

impl<'a> Sides<'a> {
    /// A hidden default counts as the one that reports a gain.
    pub(super) fn new(origin: &'a Description, destination: &'a Description) -> Self {
        Self {
            origin: origin.access.as_ref().map(|access| Side::new(access, false)),
            destination: destination.access.as_ref().map(|access| Side::new(access, true)),
        }
    }

    pub(super) fn compare_topic(&self, found: &mut Found<'_>, name: &str, is_preview: bool) {
        let Some(destination) = &self.destination else { return };
        let after = destination.rules(ResourceType::Topic, name);
        match &self.origin {
            Some(origin) => {
                self.report(found, "", &Change::between(&origin.rules(ResourceType::Topic, name), &after))
            }
            None if is_preview && after.allowed.iter().any(|rule| rule.exposes()) => {
                let text = "users may read it here, and the ACLs of the source are unknown: add --source-config with a login that \
                            has Describe on its cluster, or --access";
                found.add(DifferenceKind::Access, true, text.to_owned());
            }
            None => {}
        }
    }

    /// Compares the cluster, the groups and transactional ids that ACLs of the origin name, and those that none names.
    pub(super) fn compare_others(&self, found: &mut Found<'_>) {
        let Some((origin, destination)) = self.origin.as_ref().zip(self.destination.as_ref()) else {
            let text = "ACLs are not compared, which needs Describe on both clusters";
            return found.add(DifferenceKind::Access, false, text.to_owned());
        };
        let mut changes = BTreeMap::<ResourceType, Change<'_>>::new();
        let always = [
            (ResourceType::Cluster, CLUSTER_NAME),
            (ResourceType::Group, ""),
            (ResourceType::TransactionalId, ""),
        ];
        let named = origin
            .acls
            .keys()
            .map(|(kind, _, name)| (*kind, *name))
            .filter(|(kind, _)| *kind != ResourceType::Topic);
        for (kind, name) in named.chain(always) {
            let Change { gained, lost } =
                Change::between(&origin.rules(kind, name), &destination.rules(kind, name));
            let change = changes.entry(kind).or_default();
            change.gained.extend(gained);
            change.lost.extend(lost);
        }
        changes.iter().for_each(|(kind, change)| {
            self.report(found, &format!(" on the resources of the type {kind}"), change)
        });
    }

    fn report(&self, found: &mut Found<'_>, resources: &str, Change { gained, lost }: &Change<'_>) {
        let [origin, destination] = found.places;
        let list = |rules: &BTreeSet<Rule<'_>>| some_of(rules.iter().map(Rule::describe));
        if !gained.is_empty() {
            let hides_default =
                [&self.origin, &self.destination].into_iter().flatten().any(|side| side.hides_default);
            let remedy = match self.destination.as_ref().is_some_and(|side| side.has_authorizer) {
                _ if hides_default && gained.contains(&EVERYTHING) => {
                    "Kafka hides its allow.everyone.if.no.acl.found: give its value with --allow-everyone"
                        .to_owned()
                }
                true => "create the same ACLs, or let the mirror copy the source's with --access".to_owned(),
                false => format!("set authorizer.class.name {destination}"),
            };
            let text = format!(
                "these permissions{resources} are granted {destination}, and not {origin}: {}; {remedy}",
                list(gained)
            );
            found.add(DifferenceKind::Access, gained.iter().any(|rule| rule.exposes()), text);
        }
        if !lost.is_empty() {
            let text = format!(
                "these permissions{resources} are granted {origin}, and not {destination}: {}",
                list(lost)
            );
            found.add(DifferenceKind::Access, false, text);
        }
    }
}

impl<'a> Side<'a> {
    fn new(access: &'a Access, is_open_if_hidden: bool) -> Self {
        let mut acls = BTreeMap::<_, Vec<_>>::new();
        for acl in &access.acls {
            let pattern = (acl.resource_type, acl.prefix().is_some(), acl.prefix().unwrap_or(&acl.name));
            acls.entry(pattern).or_default().push(acl);
        }
        let is_open_without_acls = access.allows_everyone.unwrap_or(is_open_if_hidden);
        Self {
            acls,
            is_open_without_acls,
            has_authorizer: access.has_authorizer,
            hides_default: access.allows_everyone.is_none(),
        }
    }

    fn rules<'n>(&'n self, kind: ResourceType, name: &'n str) -> Rules<'n> {
        let prefixes = (0..=name.len()).filter_map(|end| Some((kind, true, name.get(..end)?)));
        let acls = Vec::from_iter(
            prefixes.chain([(kind, false, name)]).filter_map(|pattern| self.acls.get(&pattern)).flatten(),
        );
        let [mut allowed, denied] = [PermissionType::Allow, PermissionType::Deny].map(|permission| {
            let acls = acls.iter().filter(|acl| acl.permission == permission);
            BTreeSet::from_iter(acls.map(|acl| Rule {
                principal: &acl.principal,
                host: acl.host.as_str(),
                operation: acl.operation,
            }))
        });
        allowed.extend((acls.is_empty() && self.is_open_without_acls).then_some(EVERYTHING));
        Rules { allowed, denied }
    }
}

impl<'a> Change<'a> {
    fn between(before: &Rules<'a>, after: &Rules<'a>) -> Self {
        Self { gained: after.beyond(before), lost: before.beyond(after) }
    }
}

impl<'a> Rules<'a> {
    /// Returns the permissions that these rules may grant and `other` does not.
    fn beyond(&self, other: &Self) -> BTreeSet<Rule<'a>> {
        let lacks = |rules: &BTreeSet<Rule<'a>>, rule: &Rule<'a>| {
            !rules.contains(rule) && !rules.iter().any(|one| one.covers(rule))
        };
        let granted = self.allowed.iter().filter(|rule| lacks(&other.allowed, rule));
        let undenied =
            other.denied.iter().filter(|rule| self.allowed.iter().any(|allowed| allowed.overlaps(rule)));
        granted.chain(undenied).filter(|rule| lacks(&self.denied, rule)).copied().collect()
    }
}

impl Rule<'_> {
    /// Returns for the principal, the host and the operation whether this one includes that of `other`.
    fn includes(&self, other: &Self) -> [bool; 3] {
        [
            [WILDCARD_PRINCIPAL, other.principal].contains(&self.principal),
            [WILDCARD, other.host].contains(&self.host),
            [Operation::All, other.operation].contains(&self.operation),
        ]
    }

    fn covers(&self, other: &Self) -> bool {
        self.includes(other) == [true; 3]
    }

    /// Hosts may be ranges, so different ones count as overlapping.
    fn overlaps(&self, other: &Self) -> bool {
        let ([principal, _, operation], [other_principal, _, other_operation]) =
            (self.includes(other), other.includes(self));
        (principal || other_principal) && (operation || other_operation)
    }

    /// Returns false for the permissions that reveal no record and change nothing.
    fn exposes(self) -> bool {
        !matches!(self.operation, Operation::Describe | Operation::DescribeConfigs)
    }

    fn describe(&self) -> String {
        let host = if self.host == WILDCARD { String::new() } else { format!(" from {}", self.host) };
        format!("{} for {}{host}", self.operation, self.principal)
    }
}
