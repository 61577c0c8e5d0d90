//! A persistent radix tree. One descent finds the values of all prefixes of a key, however many keys there are.

use std::{iter, mem, sync::Arc};

use smallvec::SmallVec;

/// A value whose default means that its key is absent.
pub(super) trait Value: Clone + Default {
    fn is_empty(&self) -> bool;
}

/// A node with its subtree. Every node but an empty root has a value or several children. A clone shares the children.
#[derive(Clone, Default)]
#[repr(C)]
pub(super) struct Trie<V> {
    /// The bytes of the key between the edge from the parent and this node.
    label: SmallVec<[u8; 16]>,
    /// The next byte of the keys of each child, sorted.
    edges: SmallVec<[u8; 16]>,
    /// One allocation, so that a step of a descent follows one pointer.
    children: Arc<[Self]>,
    /// Spares a descent the cache lines of an empty value.
    has_value: bool,
    value: V,
}

impl<V: Value> Value for Trie<V> {
    fn is_empty(&self) -> bool {
        self.children.is_empty() && !self.has_value
    }
}

impl<V: Value> Trie<V> {
    pub(super) fn get(&self, key: &[u8]) -> Option<&V> {
        self.prefixes(key).find_map(|(value, is_whole)| is_whole.then_some(value))
    }

    /// Returns the values of the prefixes of `key`, and for each whether it is the whole key.
    pub(super) fn prefixes<'a>(&'a self, key: &[u8]) -> impl Iterator<Item = (&'a V, bool)> {
        let mut next = Some((self, key));
        iter::from_fn(move || {
            loop {
                let (node, key) = next.take()?;
                let rest = if node.label.is_empty() { key } else { key.strip_prefix(node.label.as_slice())? };
                next = rest.split_first().and_then(|(edge, rest)| {
                    Some((node.children.get(node.edges.binary_search(edge).ok()?)?, rest))
                });
                if node.has_value {
                    return Some((&node.value, rest.is_empty()));
                }
            }
        })
    }

    /// Returns all values in order of their keys. Values may be empty.
    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        let mut pending: SmallVec<[&Self; 16]> = iter::once(self).collect();
        iter::from_fn(move || {
            let node = pending.pop()?;
            pending.extend(node.children.iter().rev());
            Some(&node.value)
        })
    }

    /// Changes the value of `key`, and copies the shared nodes on its path.
    pub(super) fn update(&mut self, key: &[u8], change: impl FnOnce(&mut V)) {
        if self.is_empty() {
            self.label = key.into();
        }
        let common = self.label.iter().zip(key).take_while(|(one, other)| one == other).count();
        self.split(common);
        match key.get(common..).and_then(<[u8]>::split_first) {
            None => {
                change(&mut self.value);
                self.has_value = !self.value.is_empty();
            }
            Some((edge, rest)) => {
                let at = self.find_or_add_child(*edge);
                if let Some(child) = Arc::make_mut(&mut self.children).get_mut(at) {
                    child.update(rest, change);
                }
                self.remove_if_empty(at);
            }
        }
        self.merge();
    }

    /// Returns the position of the child of an edge.
    fn find_or_add_child(&mut self, edge: u8) -> usize {
        self.edges.binary_search(&edge).unwrap_or_else(|at| {
            let (before, after) = self.children.split_at(at);
            self.children = before.iter().chain([&Self::default()]).chain(after).cloned().collect();
            self.edges.insert(at, edge);
            at
        })
    }

    fn remove_if_empty(&mut self, at: usize) {
        if self.children.get(at).is_some_and(Self::is_empty) {
            self.children = self.children.iter().filter(|child| !child.is_empty()).cloned().collect();
            self.edges.remove(at);
        }
    }

    /// Shortens the label to `length`, by moving the content into a child.
    fn split(&mut self, length: usize) {
        if length < self.label.len() {
            let mut child = mem::take(self);
            self.label = child.label.drain(..length).collect();
            self.edges.push(child.label.remove(0));
            child.label.shrink_to_fit();
            self.children = Arc::new([child]);
        }
    }

    /// Replaces a node without a value by its only child.
    fn merge(&mut self) {
        if let ([child], false) = (&*self.children, self.has_value) {
            let label = self.label.iter().chain(&self.edges).chain(&child.label).copied().collect();
            *self = Self { label, ..child.clone() };
        }
    }
}
