//! Finds what a request names more than once.

use std::collections::BTreeSet;

/// Returns the items that occur at least twice. A request may have 100,000, so they are not compared in pairs.
pub fn duplicates<T: Copy + Ord>(items: impl IntoIterator<Item = T>) -> BTreeSet<T> {
    let mut seen = BTreeSet::new();
    items.into_iter().filter(|item| !seen.insert(*item)).collect()
}

/// Returns the first item with each key. A short request must not get a large description many times.
pub fn distinct<T, K: Ord>(mut items: Vec<T>, key: impl Fn(&T) -> K) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items.retain(|item| seen.insert(key(item)));
    items
}
