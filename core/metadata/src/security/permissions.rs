//! The permissions that a set of ACLs grants on a resource, for a comparison with those of another cluster.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use super::{Acl, Operation, PermissionType, ResourceType, WILDCARD, WILDCARD_PRINCIPAL};

/// The ACLs of one cluster, by resource.
pub struct AccessPolicy<'a> {
    /// By the type, whether the name is a prefix, and the name.
    acls: BTreeMap<(ResourceType, bool, &'a str), Vec<&'a Acl>>,
    allows_everyone: bool,
}

/// The principal, host and operation of an ACL.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Permission<'a> {
    pub principal: &'a str,
    pub host: &'a str,
    pub operation: Operation,
}

/// The permissions on one resource. The default grants none.
#[derive(Default)]
pub struct Permissions<'a> {
    allowed: BTreeSet<Permission<'a>>,
    denied: BTreeSet<Permission<'a>>,
}

impl<'a> AccessPolicy<'a> {
    /// `allows_everyone` is the cluster's `allow.everyone.if.no.acl.found`.
    pub fn new(all: impl IntoIterator<Item = &'a Acl>, allows_everyone: bool) -> Self {
        let mut acls = BTreeMap::<_, Vec<_>>::new();
        for acl in all {
            let pattern = (acl.resource_type, acl.prefix().is_some(), acl.prefix().unwrap_or(&acl.name));
            acls.entry(pattern).or_default().push(acl);
        }
        Self { acls, allows_everyone }
    }

    /// Returns the ACLs whose patterns match a resource.
    pub fn matching<'n>(&'n self, kind: ResourceType, name: &'n str) -> impl Iterator<Item = &'n Acl> {
        let acls: &'n BTreeMap<(ResourceType, bool, &'n str), Vec<&'n Acl>> = &self.acls;
        let prefixes = (0..=name.len()).filter_map(move |end| Some((kind, true, name.get(..end)?)));
        prefixes.chain([(kind, false, name)]).filter_map(move |pattern| acls.get(&pattern)).flatten().copied()
    }

    #[must_use]
    pub fn permissions<'n>(&'n self, kind: ResourceType, name: &'n str) -> Permissions<'n> {
        let (mut allowed, mut denied) = (BTreeSet::new(), BTreeSet::new());
        for Acl { principal, host, operation, permission, .. } in self.matching(kind, name) {
            let set = if *permission == PermissionType::Allow { &mut allowed } else { &mut denied };
            set.insert(Permission { principal, host: host.as_str(), operation: *operation });
        }
        if self.allows_everyone && allowed.is_empty() && denied.is_empty() {
            allowed.insert(Permission::EVERYTHING);
        }
        Permissions { allowed, denied }
    }
}

impl<'a> Permissions<'a> {
    /// Returns the permissions that these may grant and `other` does not.
    #[must_use]
    pub fn beyond(&self, other: &Self) -> BTreeSet<Permission<'a>> {
        let lacks = |set: &BTreeSet<Permission<'a>>, wanted: &Permission<'a>| {
            !set.contains(wanted) && !set.iter().any(|one| one.includes(wanted) == [true; 3])
        };
        let granted = self.allowed.iter().filter(|one| lacks(&other.allowed, one));
        let undenied =
            other.denied.iter().filter(|one| self.allowed.iter().any(|allowed| allowed.overlaps(one)));
        granted.chain(undenied).filter(|one| lacks(&self.denied, one)).copied().collect()
    }

    /// Returns the part that concerns one operation.
    #[must_use]
    pub fn of(self, operation: Operation) -> Self {
        let [allowed, denied] = [self.allowed, self.denied].map(|set| {
            let matching = set.into_iter().filter(|one| [Operation::All, operation].contains(&one.operation));
            BTreeSet::from_iter(matching.map(|one| Permission { operation, ..one }))
        });
        Self { allowed, denied }
    }
}

impl Permission<'_> {
    /// Every operation for every user.
    pub const EVERYTHING: Self =
        Self { principal: WILDCARD_PRINCIPAL, host: WILDCARD, operation: Operation::All };

    /// Returns for the principal, the host and the operation whether this one includes that of `other`.
    fn includes(&self, other: &Self) -> [bool; 3] {
        [
            [WILDCARD_PRINCIPAL, other.principal].contains(&self.principal),
            [WILDCARD, other.host].contains(&self.host),
            [Operation::All, other.operation].contains(&self.operation),
        ]
    }

    /// Hosts may be ranges, so different ones count as overlapping.
    fn overlaps(&self, other: &Self) -> bool {
        let ([principal, _, operation], [other_principal, _, other_operation]) =
            (self.includes(other), other.includes(self));
        (principal || other_principal) && (operation || other_operation)
    }
}

impl fmt::Display for Permission<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} for {}", self.operation, self.principal)?;
        if self.host == WILDCARD { Ok(()) } else { write!(formatter, " from {}", self.host) }
    }
}
