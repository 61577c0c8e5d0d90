//! Generations of the metadata log. A [switch](super::switch) of the consensus backend and a recovery from a loss both
//! continue an image in a fresh log, which [adopts](super::adoption) it.
//!
//! A backend has no notion of generations: it counts indexes and epochs from the start. Images add a [`Base`] to both, so
//! that they grow for the whole life of the cluster.
//!
//! ```text
//! generation 1   1 2 3 … origin ┐
//! generation 2                  └ gap ─ base + 1, base + 2, …
//! ```

use std::collections::BTreeSet;

use quorate_consensus::ids::NodeId;

pub use super::lineage::generation::{
    BACKEND_NAME_BYTES_MAX, Base, Generation, InvalidGeneration, Loss, Origin, is_backend_name,
};
use super::{image::Image, switch::SwitchStep};

/// Gap of log indexes between generations: more entries than any log can have lost.
pub(crate) const LOG_INDEX_GAP: u64 = 1 << 32;
/// Gap of the log's epochs between generations: more elections than any log can have lost.
pub(crate) const LOG_EPOCH_GAP: u64 = 1 << 20;
/// A recovery skips at least this many producer ids: more than a block of a thousand for every entry that may have been lost.
pub const PRODUCER_ID_GAP: i64 = 1 << 40;

impl Generation {
    /// Returns the undecided successor of an image's generation, without id, backend and voters. `None` if the cluster is
    /// not bootstrapped.
    #[must_use]
    pub fn after(image: &Image) -> Option<Self> {
        Some(Self {
            cluster: image.bootstrap?.cluster,
            number: next_number(image),
            losses: losses(image),
            loss: image.generation.as_ref().and_then(|current| current.loss.clone()),
            ..Self::default()
        })
    }

    /// Makes `image` the origin. The base leaves a gap for each number since the image's generation, because each of them
    /// may have had a log. `None` if the image is not of an earlier generation, or the range of a number is exhausted.
    #[must_use]
    pub fn decide(self, image: &Image) -> Option<Self> {
        let gaps = self.number.checked_sub(image.bootstrap?.generation).filter(|gaps| *gaps > 0)?;
        let base = Base {
            index: image.index.0.checked_add(gaps.checked_mul(LOG_INDEX_GAP)?)?,
            epoch: image.epoch.0.checked_add(gaps.checked_mul(LOG_EPOCH_GAP)?)?,
        };
        base.is_in_range().then(|| Self { origin: Some(Origin::of(image)), base, ..self })
    }

    /// As [`Generation::decide`], for an image whose log is lost.
    #[must_use]
    pub fn decide_after_loss(self, image: &Image, survivors: BTreeSet<NodeId>) -> Option<Self> {
        let loss = Loss { number: self.number, origin: image.index, survivors, ..Loss::default() };
        Self { losses: self.losses.max(losses(image)).checked_add(1)?, loss: Some(loss), ..self }
            .decide(image)
    }
}

impl Image {
    /// Returns the base of the image's index and epoch.
    #[must_use]
    pub fn base(&self) -> Base {
        self.generation.as_ref().map(|generation| generation.base).unwrap_or_default()
    }

    /// Returns the next generation if a barrier has ended the image's log.
    #[must_use]
    pub fn barrier(&self) -> Option<&Generation> {
        self.switch.as_ref().filter(|switch| switch.step == SwitchStep::Barrier).map(|switch| &switch.target)
    }
}

impl Origin {
    #[must_use]
    pub fn of(image: &Image) -> Self {
        Self { log_id: image.log_id, index: image.index, epoch: image.epoch, chain: image.chain }
    }
}

/// Returns the lowest number that no generation or attempt in `image` has.
#[must_use]
pub fn next_number(image: &Image) -> u64 {
    let current = image.bootstrap.map_or(0, |bootstrap| bootstrap.generation);
    let attempted = image.switch.as_ref().map_or(0, |switch| switch.target.number);
    current.max(attempted).saturating_add(1)
}

/// Returns the number of losses in the history of `image`. Without a record, each generation after the first followed one.
#[must_use]
pub fn losses(image: &Image) -> u64 {
    let unrecorded = image.bootstrap.map_or(0, |bootstrap| bootstrap.generation.saturating_sub(1));
    image.generation.as_ref().map_or(unrecorded, |current| current.losses)
}
