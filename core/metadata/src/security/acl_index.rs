//! The set of ACLs, indexed for authorization.
//!
//! ```text
//! resource type ─► principal ─► name or prefix ─► address or range ─► ACLs
//!              └─► name or prefix ─► number of ACLs
//! ```
//! Each step is a radix tree, so a look-up reads each of its keys once, however many ACLs there are.

use std::{fmt, ops::Bound, sync::Arc};

use imbl::OrdSet;
use smallvec::SmallVec;

use super::{
    acl::{Acl, Operation, PatternType, PermissionType, ResourceType},
    acl_filter::{AclFilter, PatternFilter},
    host::{AddressBits, Host},
    trie::{Trie, Value},
};

/// All ACLs of a cluster. A clone shares its memory with the original.
#[derive(Clone, Default)]
pub struct Acls {
    sorted: OrdSet<Arc<Acl>>,
    types: [Arc<TypeIndex>; ResourceType::VALUES.len()],
}

#[derive(Clone, Default)]
struct TypeIndex {
    principals: Trie<Trie<Patterns<Trie<Rules>>>>,
    counts: Trie<Patterns<usize>>,
}

/// The values of the two patterns with one name. The wildcard is the empty prefix.
#[derive(Clone, Default)]
struct Patterns<V> {
    prefixed: V,
    literal: V,
}

/// The ACLs of one principal, pattern and key of a host, sorted.
type Rules = SmallVec<[Arc<Acl>; 2]>;

impl Acls {
    /// Returns the ACLs of exactly this principal whose pattern matches the resource and whose host matches the address.
    pub fn matching<'a>(
        &'a self,
        principal: &str,
        resource_type: ResourceType,
        name: &str,
        address: &AddressBits,
    ) -> impl Iterator<Item = &'a Acl> {
        let patterns = self.of_type(resource_type).principals.get(principal.as_bytes());
        let hosts = patterns.into_iter().flat_map(|patterns| patterns.matching(name));
        let acls = hosts
            .flat_map(|hosts| hosts.prefixes(address.key()))
            .flat_map(|(rules, _)| rules)
            .map(Arc::as_ref);
        acls.filter(|acl| acl.host.matches_after_key(address))
    }

    /// Returns whether the pattern of any ACL matches the resource.
    #[must_use]
    pub fn has_acl_for(&self, resource_type: ResourceType, name: &str) -> bool {
        self.of_type(resource_type).counts.matching(name).next().is_some()
    }

    /// Returns the ACLs of exactly this principal for resources of one type.
    pub fn of_principal<'a>(
        &'a self,
        principal: &str,
        resource_type: ResourceType,
    ) -> impl Iterator<Item = &'a Acl> + use<'a> {
        let patterns = self.of_type(resource_type).principals.get(principal.as_bytes());
        let hosts =
            patterns.into_iter().flat_map(Trie::values).flat_map(|both| [&both.prefixed, &both.literal]);
        hosts.flat_map(Trie::values).flatten().map(Arc::as_ref)
    }

    /// Returns the ACLs that match a filter, in order. It scans all ACLs unless the filter names a pattern.
    pub fn filtered<'a>(&'a self, filter: &AclFilter<'_>) -> impl Iterator<Item = &'a Acl> {
        let pattern =
            filter.resource_type.zip(filter.name).filter(|_| filter.pattern != PatternFilter::Match);
        let start = pattern.map_or(Bound::Unbounded, |(resource_type, name)| {
            Bound::Included(lowest_acl(resource_type, name))
        });
        let candidates = self.sorted.range::<_, Acl>((start, Bound::Unbounded)).map(Arc::as_ref);
        candidates
            .take_while(move |acl| pattern.is_none_or(|pattern| pattern == (acl.resource_type, &acl.name)))
            .filter(|acl| filter.matches(acl))
    }

    /// Returns all ACLs in order.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.sorted.iter().map(Arc::as_ref)
    }

    /// As [`Acls::iter`], without a borrow.
    pub(crate) fn to_iter(&self) -> impl Iterator<Item = Arc<Acl>> + use<> {
        self.sorted.clone().into_iter()
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.sorted.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.sorted.is_empty()
    }

    #[must_use]
    pub fn contains(&self, acl: &Acl) -> bool {
        self.sorted.contains(acl)
    }

    /// Adds an ACL, and returns it if it is new.
    pub fn insert(&mut self, acl: Acl) -> Option<Arc<Acl>> {
        if self.sorted.contains(&acl) {
            return None;
        }
        let acl = Arc::new(acl);
        self.sorted.insert(acl.clone());
        self.update(&acl, 1, |rules| rules.insert(rules.partition_point(|rule| *rule < acl), acl.clone()));
        Some(acl)
    }

    /// Removes an ACL, and returns it if it existed.
    pub fn remove(&mut self, acl: &Acl) -> Option<Arc<Acl>> {
        let removed = self.sorted.remove(acl)?;
        self.update(acl, -1, |rules| rules.retain(|rule| *rule != removed));
        Some(removed)
    }

    #[expect(clippy::indexing_slicing, reason = "every resource type has a position")]
    fn of_type(&self, resource_type: ResourceType) -> &TypeIndex {
        &self.types[position(resource_type)]
    }

    #[expect(clippy::indexing_slicing, reason = "every resource type has a position")]
    fn update(&mut self, acl: &Acl, added: isize, change: impl FnOnce(&mut Rules)) {
        let index = Arc::make_mut(&mut self.types[position(acl.resource_type)]);
        index.counts.update_pattern(acl, |count| *count = count.saturating_add_signed(added));
        index.principals.update(acl.principal.as_bytes(), |patterns| {
            patterns.update_pattern(acl, |hosts| hosts.update(acl.host.key(), change));
        });
    }
}

fn position(resource_type: ResourceType) -> usize {
    resource_type as usize - ResourceType::Topic as usize
}

/// Returns a lower bound of the ACLs with this name.
fn lowest_acl(resource_type: ResourceType, name: &str) -> Acl {
    Acl {
        resource_type,
        name: name.to_owned(),
        pattern_type: PatternType::Literal,
        principal: String::new(),
        host: Host::any(),
        operation: Operation::All,
        permission: PermissionType::Deny,
    }
}

impl<V: Value> Trie<Patterns<V>> {
    /// Returns the values of the patterns that match `name`, without empty ones.
    fn matching<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a V> {
        let (mut prefixes, mut literal) = (self.prefixes(name.as_bytes()), None);
        let values = std::iter::from_fn(move || {
            let Some((patterns, is_whole)) = prefixes.next() else { return literal.take() };
            literal = is_whole.then_some(&patterns.literal);
            Some(&patterns.prefixed)
        });
        values.filter(|value| !value.is_empty())
    }

    fn update_pattern(&mut self, acl: &Acl, change: impl FnOnce(&mut V)) {
        let prefix = acl.prefix();
        self.update(prefix.unwrap_or(&acl.name).as_bytes(), |patterns| {
            change(if prefix.is_some() { &mut patterns.prefixed } else { &mut patterns.literal });
        });
    }
}

impl<V: Value> Value for Patterns<V> {
    fn is_empty(&self) -> bool {
        self.literal.is_empty() && self.prefixed.is_empty()
    }
}

impl Value for Rules {
    fn is_empty(&self) -> bool {
        self.as_slice().is_empty()
    }
}

impl Value for usize {
    fn is_empty(&self) -> bool {
        *self == 0
    }
}

impl FromIterator<Acl> for Acls {
    fn from_iter<I: IntoIterator<Item = Acl>>(acls: I) -> Self {
        let mut index = Self::default();
        for acl in acls {
            index.insert(acl);
        }
        index
    }
}

impl PartialEq for Acls {
    fn eq(&self, other: &Self) -> bool {
        self.sorted == other.sorted
    }
}

impl Eq for Acls {}

impl fmt::Debug for Acls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.sorted.fmt(formatter)
    }
}
