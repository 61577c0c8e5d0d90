//! The rules that place a node in a generation of the metadata log; pure.

use std::sync::Arc;

use uuid::Uuid;

use crate::{
    ids::{LogIndex, NodeId},
    metadata::{
        Image,
        generation::{Generation, Origin},
    },
};

/// Returns the record of the generation in which a node starts. A crash may leave the generation file behind the image, or
/// the image behind the file.
#[must_use]
pub fn latest(file: Option<Generation>, image: &Image) -> Option<Arc<Generation>> {
    // Of equal ones the last is taken.
    let records = [image.barrier(), image.generation.as_deref(), file.as_ref()];
    records.into_iter().flatten().max_by_key(|record| record.rank()).cloned().map(Arc::new)
}

/// Whether `image` is from the log of this generation.
pub(super) fn contains(record: Option<&Generation>, image: &Image) -> bool {
    record.map(|record| record.id) == image.generation.as_ref().map(|own| own.id)
}

/// Whether the log of this generation begins with `image`.
pub(super) fn continues(record: &Generation, image: &Image) -> bool {
    record.origin == Some(Origin::of(image))
}

/// The place of a node's data in the history of its cluster.
pub(super) struct Position {
    pub(super) node: NodeId,
    /// `None` on a node without data, even if it has found a generation: that one may be lost.
    pub(super) cluster: Option<Uuid>,
    pub(super) number: u64,
    pub(super) record: Option<Arc<Generation>>,
    /// The last applied entry.
    pub(super) index: LogIndex,
}

impl Position {
    /// Whether `next` replaces the node's generation.
    pub(super) fn precedes(&self, next: &Generation) -> bool {
        // A node that has lost its metadata directory has the number of its generation, but not the record.
        let is_later =
            self.record.as_ref().map_or(next.number >= self.number, |own| next.rank() > own.rank());
        let cluster = self.cluster.or(self.record.as_ref().map(|own| own.cluster));
        is_later && next.is_decided() && cluster.is_none_or(|cluster| cluster == next.cluster)
    }

    /// Whether the node has data, and a log was lost between its generation and `next`.
    pub(super) fn precedes_loss(&self, next: &Generation) -> bool {
        match &self.record {
            _ if self.cluster.is_none() => false,
            Some(own) => next.losses > own.losses,
            None => next.loss.as_ref().is_some_and(|loss| loss.number > self.number),
        }
    }

    /// Rejects a node that may have acted on lost entries.
    pub(super) fn check_admission(&self, next: &Generation) -> Result<(), String> {
        let loss = next.loss.as_ref().filter(|_| self.precedes_loss(next));
        let Some(loss) = loss else { return Ok(()) };
        let reason = if !loss.survivors.contains(&self.node) {
            "without this node".to_owned()
        } else if self.index > loss.origin {
            format!("from index {}, and this node has applied index {}", loss.origin, self.index)
        } else {
            return Ok(());
        };
        Err(format!(
            "the cluster has lost its metadata log and has started generation {} {reason}: run 'quorate consensus rejoin FILE' \
             (FILE is this node's configuration) and start the node again; a former voter then needs 'quorate consensus add-voter'",
            loss.number
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::generation::Loss;

    /// Generation 3 began after a loss at index 10, which node 1 has survived.
    fn record(number: u64, losses: u64) -> Generation {
        let loss = Loss { number: 3, origin: LogIndex(10), survivors: [NodeId(1)].into(), ..Loss::default() };
        Generation {
            number,
            losses,
            loss: (losses > 0).then_some(loss),
            origin: Some(Origin::default()),
            ..Generation::default()
        }
    }

    fn position(node: i32, record: Option<Generation>) -> Position {
        let (number, record) = (record.as_ref().map_or(1, |record| record.number), record.map(Arc::new));
        Position { node: NodeId(node), cluster: Some(Uuid::nil()), number, record, index: LogIndex(10) }
    }

    #[test]
    fn only_a_later_decided_generation_of_the_own_cluster_is_followed() {
        let own = position(1, Some(record(4, 0)));
        assert!(own.precedes(&record(5, 0)) && own.precedes(&record(3, 1)));
        assert!(!own.precedes(&record(4, 0)) && !position(1, Some(record(3, 1))).precedes(&record(5, 0)));
        assert!(!own.precedes(&Generation { origin: None, ..record(5, 0) }));
        assert!(!own.precedes(&Generation { cluster: Uuid::max(), ..record(5, 0) }));
    }

    #[test]
    fn a_node_with_data_from_before_a_loss_is_admitted_only_as_a_survivor() {
        let is_admitted = |own: Position| own.check_admission(&record(4, 1)).is_ok();
        assert!(is_admitted(position(1, None)) && !is_admitted(position(2, None)));
        assert!(!is_admitted(Position { index: LogIndex(11), ..position(1, None) }));
        assert!(is_admitted(Position { cluster: None, ..position(2, None) }));
        assert!(
            is_admitted(position(2, Some(record(3, 1)))) && !is_admitted(position(2, Some(record(3, 0))))
        );
        assert!(
            is_admitted(Position { number: 3, ..position(2, None) }),
            "it has lost its metadata directory"
        );
    }
}
