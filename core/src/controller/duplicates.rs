//! Finds what a request names more than once.

use std::collections::BTreeSet;

/// Returns the items that occur at least twice. A request may have 100,000, so they are not compared in pairs.
pub fn duplicates<T: Copy + Ord>(items: impl IntoIterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    items.into_iter().filter(|item| !seen.insert(*item)).collect()
}
