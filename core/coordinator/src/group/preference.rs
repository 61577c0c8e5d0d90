//! Selects a protocol or an assignor by the preferences of the members.

use std::{collections::BTreeMap, sync::Arc};

/// The name that occurs most often, the first in their order if there are several.
pub(super) fn most_preferred<'a>(names: impl Iterator<Item = &'a Arc<str>>) -> Option<&'a Arc<str>> {
    let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
    names.for_each(|name| *votes.entry(name).or_default() += 1);
    votes.into_iter().rev().max_by_key(|(_, count)| *count).map(|(name, _)| name)
}
