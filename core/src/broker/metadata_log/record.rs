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
    /// `None` on an empty node.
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
        is_later && next.is_decided() && self.cluster.is_none_or(|cluster| cluster == next.cluster)
    }

    /// Whether a log was lost between the node's generation and `next`.
    pub(super) fn precedes_loss(&self, next: &Generation) -> bool {
        match &self.record {
            Some(own) => next.losses > own.losses,
            None => next.loss.as_ref().is_some_and(|loss| loss.number > self.number),
        }
    }

    /// Rejects a node that may have acted on lost entries.
    pub(super) fn check_admission(&self, next: &Generation) -> Result<(), String> {
        let loss = next.loss.as_ref().filter(|_| self.cluster.is_some() && self.precedes_loss(next));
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
