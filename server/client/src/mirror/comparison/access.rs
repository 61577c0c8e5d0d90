//! Compares the permissions that two clusters grant. Pure.

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::security::{
    AccessPolicy, CLUSTER_NAME, Operation, Permission, Permissions, ResourceType,
};

use super::{
    description::{Access, Description},
    rules::{Found, Move},
};
use crate::mirror::{difference_kind::DifferenceKind, wording::some_of};

pub(super) struct Sides<'a> {
    origin: Option<Side<'a>>,
    destination: Option<Side<'a>>,
    /// See [`Move::writer`]. The command needs its permissions in the destination.
    writer: Option<&'a str>,
}

struct Side<'a> {
    access: &'a Access,
    policy: AccessPolicy<'a>,
}

/// The permissions that users gain and lose by a move.
#[derive(Default)]
struct Change<'a> {
    gained: BTreeSet<Permission<'a>>,
    lost: BTreeSet<Permission<'a>>,
}

impl<'a> Sides<'a> {
    /// A hidden default counts as the one that reports a gain.
    pub(super) fn new(
        origin: &'a Description,
        destination: &'a Description,
        writer: Option<&'a str>,
    ) -> Self {
        let side = |cluster: &'a Description, is_open_if_hidden| {
            let access = cluster.access.as_ref()?;
            let is_open = access.allows_everyone.unwrap_or(is_open_if_hidden);
            Some(Side { access, policy: AccessPolicy::new(&access.acls, is_open) })
        };
        Self { origin: side(origin, false), destination: side(destination, true), writer }
    }

    pub(super) fn compare_topic(&self, found: &mut Found<'_>, name: &str, planned: &Move) {
        let Some(destination) = &self.destination else { return };
        let after = destination.policy.permissions(ResourceType::Topic, name);
        match &self.origin {
            Some(origin) => {
                let mut change = Change::default();
                change.add(&origin.policy.permissions(ResourceType::Topic, name), &after);
                self.report(found, "", &change);
            }
            None if planned.is_preview && after.beyond(&Permissions::default()).iter().any(exposes) => {
                let remedy = match (destination.access.has_authorizer, planned.has_copied_access) {
                    (true, _) => "--access",
                    (false, true) => "set authorizer.class.name here",
                    (false, false) => "set authorizer.class.name here and add --access",
                };
                let text = format!(
                    "users may read it here, and the ACLs of the source are unknown: add --source-config with a login that \
                     has Describe on its cluster, or {remedy}"
                );
                found.add(DifferenceKind::Access, true, text);
            }
            None => {}
        }
    }

    /// Compares the cluster, the moving `groups`, the groups and transactional ids that ACLs of the origin name, and those that none
    /// names. Those that only the destination names belong to its other applications, unless both clusters `had_same_acls`.
    pub(super) fn compare_others(&self, found: &mut Found<'_>, groups: &[&str], had_same_acls: bool) {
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
        let named = origin.access.acls.iter().chain(destination.access.acls.iter().filter(|_| had_same_acls));
        let named = named.filter(|acl| acl.resource_type != ResourceType::Topic);
        let named = named.map(|acl| (acl.resource_type, acl.prefix().unwrap_or(&acl.name)));
        for (kind, name) in BTreeSet::from_iter(
            named.chain(always).chain(groups.iter().map(|name| (ResourceType::Group, *name))),
        ) {
            let [before, after] = [origin, destination].map(|side| side.policy.permissions(kind, name));
            changes.entry(kind).or_default().add(&before, &after);
        }
        changes.iter().for_each(|(kind, change)| {
            self.report(found, &format!(" on the resources of the type {kind}"), change)
        });
    }

    fn report(&self, found: &mut Found<'_>, resources: &str, Change { gained, lost }: &Change<'_>) {
        let [origin, destination] = found.places;
        let list = |rules: &BTreeSet<Permission<'_>>| some_of(rules.iter().map(ToString::to_string));
        let (own, gained): (BTreeSet<Permission<'_>>, BTreeSet<Permission<'_>>) =
            gained.iter().copied().partition(|permission| Some(permission.principal) == self.writer);
        if !own.is_empty() {
            let text = format!(
                "these permissions of your login{resources} are granted {destination}, and not {origin}: {}",
                list(&own)
            );
            found.add(DifferenceKind::Access, false, text);
        }
        if !gained.is_empty() {
            let hides_default = [&self.origin, &self.destination]
                .into_iter()
                .flatten()
                .any(|side| side.access.allows_everyone.is_none());
            let remedy = match self.destination.as_ref().is_some_and(|side| side.access.has_authorizer) {
                _ if hides_default && gained.contains(&Permission::EVERYTHING) => {
                    "allow.everyone.if.no.acl.found is hidden: give the source's value with --allow-everyone, and your login \
                     DescribeConfigs on this cluster"
                        .to_owned()
                }
                true => "create the same ACLs, which --access does for the copies of a mirror".to_owned(),
                false => format!("set authorizer.class.name {destination}"),
            };
            let text = format!(
                "these permissions{resources} are granted {destination}, and not {origin}: {}; {remedy}",
                list(&gained)
            );
            found.add(DifferenceKind::Access, gained.iter().any(exposes), text);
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

impl<'a> Change<'a> {
    /// Adds the change on one resource.
    fn add(&mut self, before: &Permissions<'a>, after: &Permissions<'a>) {
        self.gained.extend(after.beyond(before));
        self.lost.extend(before.beyond(after));
    }
}

/// Returns false for the permissions that reveal no record and change nothing.
fn exposes(permission: &Permission<'_>) -> bool {
    !matches!(permission.operation, Operation::Describe | Operation::DescribeConfigs)
}
