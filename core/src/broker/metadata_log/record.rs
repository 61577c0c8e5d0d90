//! The rules that place a node in a generation of the metadata log; pure.

use std::sync::Arc;

use uuid::Uuid;

use crate::{
    broker::{config::BrokerConfig, storage::previous_run::StorageState},
    ids::{LogIndex, NodeId},
    metadata::{
        Image,
        generation::{Generation, Origin},
        report::NodeReport,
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

/// Whether the log of this generation has its first image, as far as the record shows. A switch is decided before that.
pub(super) fn has_served(record: &Generation) -> bool {
    !record.follows_loss() || record.log_id.is_some()
}

/// Whether `record` is the generation `ancestor`, or follows it by switches alone.
pub(super) fn descends(record: &Generation, ancestor: &Generation) -> bool {
    record.id == ancestor.id || (record.loss == ancestor.loss && record.number > ancestor.number)
}

/// Whether two recoveries have replaced the same log, so that neither has the records of the other. A restore is no rival of a
/// generation with fewer losses: it replaces that on purpose.
pub(super) fn are_rivals(one: &Generation, other: &Generation) -> bool {
    if one.cluster != other.cluster || one.losses.min(other.losses) == 0 {
        return false;
    }
    if one.losses == other.losses {
        // Two restores of one backup differ only in their logs.
        let is_other_log =
            one.id != other.id || one.log_id.zip(other.log_id).is_some_and(|(one, other)| one != other);
        return one.loss != other.loss || (one.number == other.number && is_other_log);
    }
    let (earlier, later) = if one.losses < other.losses { (one, other) } else { (other, one) };
    let (Some(earlier), Some(later)) = (&earlier.loss, &later.loss) else { return false };
    // The indexes of a generation begin at least 2³² after its origin.
    !later.is_from_backup && earlier != later && later.origin.0.abs_diff(earlier.origin.0) < 1 << 32
}

/// Whether the recovery of `later` has counted `node`, which is in `earlier`, among its survivors.
pub(super) fn has_considered(later: &Generation, earlier: &Generation, node: NodeId) -> bool {
    later.losses > earlier.losses && later.loss.as_ref().is_some_and(|loss| loss.survivors.contains(&node))
}

/// Whether `own` is a rival of `other`, or of the generation that `other` continues after one more loss.
pub(super) fn have_diverged(own: &Generation, other: &Generation) -> bool {
    // Rivals with the same number begin near the same index, and the next generation about 2³² later.
    let is_other_log = |origin: Origin| {
        origin.index.0.abs_diff(own.base.index) < 1 << 31 && own.log_id.is_some_and(|id| id != origin.log_id)
    };
    are_rivals(own, other)
        || (own.losses > 0 && other.follows_loss() && other.origin.is_some_and(is_other_log))
}

/// Whether the node is a broker without any of the log directories that `image` has registered for it.
pub(crate) fn is_emptied(config: &BrokerConfig, storage: &StorageState, image: &Image) -> bool {
    let registered =
        image.brokers.get(&config.node).map(|broker| broker.directories.as_slice()).unwrap_or_default();
    config.roles.broker
        && !registered.is_empty()
        && !registered.iter().any(|dir| storage.directories.contains(dir))
}

/// The message for a node that `next` does not admit.
pub(super) fn rejection(next: &Generation, reason: &str) -> String {
    format!(
        "the cluster has lost its metadata log and has started generation {} {reason}: run 'quorate consensus rejoin FILE' \
         (FILE is this node's configuration) and start the node again; a former voter then needs 'quorate consensus add-voter'",
        next.loss.as_ref().map_or(next.number, |loss| loss.number)
    )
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
    /// See [`is_emptied`]. Such a node has read entries, and has not acted on them.
    pub(super) is_emptied: bool,
    /// The node has not entered this generation yet, so the other fields are those from before it.
    pub(super) prepared: Option<Arc<Generation>>,
    pub(super) superseded_by: Option<Arc<Generation>>,
}

impl Position {
    /// Whether `next` replaces the node's generation.
    pub(super) fn precedes(&self, next: &Generation) -> bool {
        if let Some(prepared) = &self.prepared {
            return next.id != prepared.id && next.cluster == prepared.cluster && descends(next, prepared);
        }
        if self.is_rival(next) || self.superseded_by.as_ref().is_some_and(|known| next.rank() <= known.rank())
        {
            return false;
        }
        // A node that has lost its metadata directory has the number of its generation, but not the record.
        let is_later =
            self.record.as_ref().map_or(next.number >= self.number, |own| next.rank() > own.rank());
        let cluster = self.cluster.or(self.record.as_ref().map(|own| own.cluster));
        is_later && next.is_decided() && cluster.is_none_or(|cluster| cluster == next.cluster)
    }

    /// Whether the node has data of a rival of `other`.
    pub(super) fn is_rival(&self, other: &Generation) -> bool {
        self.cluster.is_some()
            && self
                .record
                .as_ref()
                .is_some_and(|own| are_rivals(own, other) && !has_considered(other, own, self.node))
    }

    /// Whether another node is in the generation of this one, and has an active controller.
    pub(super) fn runs_on(&self, other: &NodeReport) -> bool {
        let is_same = other.generation.as_ref().map(|record| record.id)
            == self.record.as_ref().map(|own| own.id)
            && self.cluster.is_none_or(|own| other.cluster == own.as_bytes() && other.number == self.number);
        is_same && other.controller.is_some()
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
        let has_acted = !self.is_emptied && self.prepared.is_none();
        let loss = next.loss.as_ref().filter(|_| has_acted && self.precedes_loss(next));
        let Some(loss) = loss else { return Ok(()) };
        let reason = if !loss.survivors.contains(&self.node) {
            "without this node".to_owned()
        } else if self.index > loss.origin {
            format!("from index {}, and this node has applied index {}", loss.origin, self.index)
        } else {
            return Ok(());
        };
        Err(rejection(next, &reason))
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
        Position {
            node: NodeId(node),
            cluster: Some(Uuid::nil()),
            number,
            record,
            index: LogIndex(10),
            is_emptied: false,
            prepared: None,
            superseded_by: None,
        }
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
    fn a_rival_is_not_followed_whatever_its_number() {
        let (own, mut rival) = (position(1, Some(record(3, 1))), record(4, 1));
        assert!(own.precedes(&rival), "a switch after the same loss");
        rival.loss.as_mut().unwrap().survivors = [NodeId(2)].into();
        assert!(own.is_rival(&rival) && !own.precedes(&rival));
        assert!(
            own.is_rival(&Generation { id: Uuid::max(), ..record(3, 1) }) && !own.is_rival(&record(3, 1))
        );
    }

    #[test]
    fn a_recovery_with_more_losses_is_a_rival_unless_it_continues_or_has_considered_this_one() {
        let later = |origin, is_from_backup| {
            let loss = Loss {
                number: 5,
                origin: LogIndex(origin),
                survivors: [NodeId(2)].into(),
                is_from_backup,
                ..Loss::default()
            };
            Generation { loss: Some(loss), ..record(5, 2) }
        };
        let is_rival = |node, other| position(node, Some(record(3, 1))).is_rival(&other);
        assert!(is_rival(1, later(9, false)) && are_rivals(&later(9, false), &record(3, 1)));
        assert!(
            !is_rival(1, later(15 + (1 << 32), false))
                && !is_rival(1, later(9, true))
                && !is_rival(2, later(9, false))
        );
    }

    #[test]
    fn a_superseded_node_follows_nothing_below_the_generation_that_has_superseded_it() {
        let own = Position { superseded_by: Some(record(4, 1).into()), ..position(2, None) };
        assert!(!own.precedes(&record(5, 0)) && !own.precedes(&record(4, 1)) && own.precedes(&record(5, 2)));
    }

    #[test]
    fn a_node_with_data_from_before_a_loss_is_admitted_only_as_a_survivor() {
        let is_admitted = |own: Position| own.check_admission(&record(4, 1)).is_ok();
        assert!(is_admitted(position(1, None)) && !is_admitted(position(2, None)));
        assert!(!is_admitted(Position { index: LogIndex(11), ..position(1, None) }));
        assert!(is_admitted(Position { cluster: None, ..position(2, None) }));
        assert!(is_admitted(Position { is_emptied: true, ..position(2, None) }));
        assert!(
            is_admitted(position(2, Some(record(3, 1)))) && !is_admitted(position(2, Some(record(3, 0))))
        );
        assert!(
            is_admitted(Position { number: 3, ..position(2, None) }),
            "it has lost its metadata directory"
        );
    }
}
