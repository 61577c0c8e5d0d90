//! The partitions of a topic in the metadata image.

use std::{iter::FlatMap, slice, sync::Arc};

use super::image::Partition;

/// A change copies as many partitions.
const CHUNK_LEN: usize = 64;

/// Partitions in order of their index. Clones share their unchanged chunks. The last chunk has no spare capacity, because
/// most topics have few partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partitions(Vec<Chunk>);

type Chunk = Arc<Vec<Partition>>;

impl Partitions {
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.split_last().map_or(0, |(last, full)| full.len() * CHUNK_LEN + last.len())
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[must_use]
    pub fn get(&self, index: usize) -> Option<&Partition> {
        self.0.get(index / CHUNK_LEN)?.get(index % CHUNK_LEN)
    }

    pub fn iter(&self) -> <&Self as IntoIterator>::IntoIter {
        self.into_iter()
    }

    /// Replaces a partition. An index without one is ignored.
    pub fn set(&mut self, index: usize, partition: Partition) {
        let chunk = self.0.get_mut(index / CHUNK_LEN).map(Arc::make_mut);
        if let Some(place) = chunk.and_then(|chunk| chunk.get_mut(index % CHUNK_LEN)) {
            *place = partition;
        }
    }

    pub fn push(&mut self, partition: Partition) {
        match self.0.last_mut().filter(|last| last.len() < CHUNK_LEN).map(Arc::make_mut) {
            Some(last) => {
                last.reserve_exact(1);
                last.push(partition);
            }
            None => self.0.push(Arc::new(vec![partition])),
        }
    }

    /// Returns the partitions, with their indexes, of the chunks that are not shared with `other`.
    pub(super) fn unshared<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (usize, &'a Partition)> {
        let is_own =
            |(at, chunk): &(usize, &Chunk)| other.0.get(*at).is_none_or(|same| !Arc::ptr_eq(chunk, same));
        self.0.iter().enumerate().filter(is_own).flat_map(|(at, chunk)| (at * CHUNK_LEN..).zip(chunk.iter()))
    }
}

impl<'a> IntoIterator for &'a Partitions {
    type Item = &'a Partition;
    type IntoIter = FlatMap<
        slice::Iter<'a, Chunk>,
        slice::Iter<'a, Partition>,
        fn(&'a Chunk) -> slice::Iter<'a, Partition>,
    >;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter().flat_map(|chunk| chunk.iter())
    }
}

impl Extend<Partition> for Partitions {
    fn extend<I: IntoIterator<Item = Partition>>(&mut self, partitions: I) {
        partitions.into_iter().for_each(|partition| self.push(partition));
    }
}

impl FromIterator<Partition> for Partitions {
    fn from_iter<I: IntoIterator<Item = Partition>>(partitions: I) -> Self {
        let mut all = Self::default();
        all.extend(partitions);
        all
    }
}

#[cfg(test)]
mod tests {
    use quorate_consensus::ids::NodeId;

    use super::*;

    #[test]
    fn a_change_copies_one_chunk_and_leaves_the_clone_as_it_was() {
        let led_by = |node| Partition { leader: NodeId(node), ..Partition::default() };
        let before: Partitions = (0..130).map(led_by).collect();
        let mut after = before.clone();
        after.set(70, led_by(-1));
        assert!(before.iter().map(|partition| partition.leader.0).eq(0..130));
        assert_eq!((after.len(), after.get(70), after.get(130)), (130, Some(&led_by(-1)), None));
        assert!(after.unshared(&before).map(|(index, _)| index).eq(64..128));
        assert_eq!(after.0[2].capacity(), 2);
    }
}
