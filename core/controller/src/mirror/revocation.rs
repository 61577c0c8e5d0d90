//! Deletes copied ACLs with their originals, except as far as topics here depend on them: their owners may only have tidied up the
//! source.

use std::{cell::LazyCell, collections::BTreeSet};

use quorate_metadata::{
    Image,
    internal_topics::is_internal,
    mirror::{Mirror, MirrorState},
    security::{
        AccessPolicy, Acl, Host, Operation, PatternType, PermissionType, ResourceType, WILDCARD_PRINCIPAL,
    },
};

use super::access::{NO_PRINCIPAL, matching, overrides};

/// The topics that the ACLs of a mirror apply to.
pub(super) struct Dependents<'a> {
    image: &'a Image,
    mirror: &'a Mirror,
    /// The names of its copies, also of those that are about to be created.
    copies: BTreeSet<&'a str>,
    /// The names of its topics that applications use here, also if they have left the mirror.
    moved: BTreeSet<&'a str>,
}

/// The changes for the copied ACLs that the source no longer has.
#[derive(Default)]
pub(super) struct Revocation<'a> {
    /// Each DENY after all ALLOWs.
    pub(super) deleted: Vec<&'a Acl>,
    /// ALLOWs of single writable topics. They replace a pattern which applies to copies too.
    pub(super) narrowed: BTreeSet<Acl>,
    /// The ALLOWs that stay.
    pub(super) kept: Vec<&'a Acl>,
}

impl<'a> Dependents<'a> {
    pub(super) fn of(image: &'a Image, mirror: &'a Mirror, copies: BTreeSet<&'a str>) -> Self {
        let writable =
            image.mirrors.topics_of(&mirror.spec.name).filter(|(_, topic)| topic.state().is_writable());
        let departed = mirror.spec.departed_topics.iter().filter_map(|name| image.topic(name));
        let moved = writable.filter_map(|(id, _)| image.topics.get(&id)).chain(departed);
        Self { image, mirror, copies, moved: moved.map(|topic| &*topic.name).collect() }
    }

    /// `follows` returns false for an ACL whose resource no longer follows the source.
    pub(super) fn revoke(
        &self,
        revoked: impl Iterator<Item = &'a Acl>,
        follows: &dyn Fn(&Acl) -> bool,
    ) -> Revocation<'a> {
        let (grants, denials): (Vec<_>, Vec<_>) =
            revoked.partition(|acl| acl.permission == PermissionType::Allow);
        let (mut revocation, principals) = (Revocation::default(), LazyCell::new(|| self.moved_principals()));
        let stays = |acl: &Acl| {
            !follows(acl) || (self.mirror.promoted_acls.contains(acl) && self.is_in_use(acl, &principals))
        };
        let writable = LazyCell::new(|| self.topics(|state| state.is_none_or(MirrorState::is_writable)));
        for grant in grants {
            if !stays(grant) || !self.image.security.acls.contains(grant) {
                revocation.deleted.push(grant);
            } else if matching(&self.copies, grant).next().is_none() {
                revocation.kept.push(grant);
            } else {
                revocation.deleted.push(grant);
                let literal = |name: &str| Acl {
                    name: name.to_owned(),
                    pattern_type: PatternType::Literal,
                    ..grant.clone()
                };
                revocation.narrowed.extend(matching(&writable, grant).map(literal));
            }
        }
        let Revocation { deleted, narrowed, kept } = &mut revocation;
        let limits = |deny: &Acl| kept.iter().copied().chain(&*narrowed).any(|allow| overrides(deny, allow));
        deleted.extend(denials.into_iter().filter(|deny| !stays(deny) && !limits(deny)));
        revocation
    }

    /// Returns an ACL for each read-only topic that would lose its last one, and so be open to everyone. Its original may be open
    /// only because it is about to be deleted.
    pub(super) fn closing(&self, created: &[&Acl], deleted: &[&Acl]) -> BTreeSet<Acl> {
        if deleted.is_empty() {
            return BTreeSet::new();
        }
        let topics = self.topics(|state| state.is_some_and(|state| !state.is_writable()));
        let deleted = BTreeSet::from_iter(deleted.iter().copied());
        let remaining = self.image.security.acls.iter().filter(|acl| !deleted.contains(acl));
        let after = AccessPolicy::new(remaining.chain(created.iter().copied()), true);
        let affected = BTreeSet::from_iter(deleted.iter().flat_map(|acl| matching(&topics, acl)));
        let opened =
            affected.into_iter().filter(|name| after.matching(ResourceType::Topic, name).next().is_none());
        let closing = opened.map(|name| Acl {
            resource_type: ResourceType::Topic,
            name: name.to_owned(),
            pattern_type: PatternType::Literal,
            principal: NO_PRINCIPAL.to_owned(),
            host: Host::any(),
            operation: Operation::All,
            permission: PermissionType::Deny,
        });
        closing.collect()
    }

    fn topics(&self, selects: fn(Option<MirrorState>) -> bool) -> BTreeSet<&'a str> {
        let topics = self.image.topics.values().filter(|topic| selects(self.image.mirrors.state(topic.id)));
        topics.map(|topic| &*topic.name).filter(|name| !is_internal(name)).collect()
    }

    /// Returns the principals that may read or write a topic which has moved.
    fn moved_principals(&self) -> BTreeSet<&'a str> {
        let grants = self.image.security.acls.iter().filter(|acl| {
            acl.permission == PermissionType::Allow
                && [Operation::All, Operation::Read, Operation::Write].contains(&acl.operation)
                && matching(&self.moved, acl).next().is_some()
        });
        grants.map(|acl| acl.principal.as_str()).collect()
    }

    /// Returns whether the applications of `principals` may depend on an ACL. None depends on the administration of the cluster.
    fn is_in_use(&self, acl: &Acl, principals: &BTreeSet<&str>) -> bool {
        let is_of_application = match acl.resource_type {
            ResourceType::Topic => return matching(&self.moved, acl).next().is_some(),
            ResourceType::Group | ResourceType::TransactionalId => true,
            ResourceType::Cluster => [Operation::Create, Operation::IdempotentWrite].contains(&acl.operation),
            ResourceType::DelegationToken | ResourceType::User => false,
        };
        is_of_application
            && match acl.principal.as_str() {
                WILDCARD_PRINCIPAL => !principals.is_empty(),
                principal => principals.contains(principal) || principals.contains(WILDCARD_PRINCIPAL),
            }
    }
}
