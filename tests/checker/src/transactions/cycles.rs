//! Finds cycles in a directed graph by a depth-first search. It does not recurse: a path may be as long as the history.

use std::collections::{BTreeMap, BTreeSet};

/// Returns at least one cycle of each strongly connected component that has one. `unvisited` has the successors of each node.
pub(super) fn find<'a>(mut unvisited: BTreeMap<&'a str, BTreeSet<&'a str>>) -> Vec<Vec<String>> {
    let mut cycles = Vec::new();
    while let Some(root) = unvisited.pop_first() {
        let mut depths = BTreeMap::from([(root.0, 0)]);
        let mut path = vec![root];
        while let Some((node, successors)) = path.last_mut() {
            let Some(next) = successors.pop_first() else {
                depths.remove(node);
                path.pop();
                continue;
            };
            if let Some(&depth) = depths.get(next) {
                cycles.push(path.iter().skip(depth).map(|(node, _)| (*node).to_owned()).collect());
            } else if let Some(entry) = unvisited.remove_entry(next) {
                depths.insert(next, path.len());
                path.push(entry);
            }
        }
    }
    cycles
}
