//! Places the replicas of new partitions with the [`Placer`], and gives its failures Kafka's errors.

use quorate_consensus::runtime::Rng;
use quorate_metadata::{Image, cordon::is_cordoned, image::Nodes};
use quorate_planner::{Broker, Placer};
use thiserror::Error;

#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum PlacementError {
    #[error(
        "The target replication factor of {wanted} cannot be reached because only {registered} broker(s) are \
         registered."
    )]
    TooFewBrokers { wanted: usize, registered: usize },
    #[error("All brokers are currently fenced.")]
    AllFenced,
}

/// Returns the replicas of each of `partitions` partitions, the preferred leader first. It takes all brokers for empty.
///
/// # Errors
/// [`PlacementError`].
pub fn place(
    image: &Image,
    partitions: usize,
    replicas: usize,
    rng: &Rng,
) -> Result<Vec<Nodes>, PlacementError> {
    place_with(&mut placer_without_loads(image), partitions, replicas, rng)
}

/// Takes all brokers for empty.
pub(super) fn placer_without_loads(image: &Image) -> Placer {
    let mut placer = Placer::default();
    for (node, registered) in &image.brokers {
        let mut broker = Broker::default();
        broker.rack.clone_from(&registered.rack);
        (broker.is_running, broker.is_cordoned) = (registered.is_active(), is_cordoned(image, *node));
        placer.add(*node, broker, 0, 0);
    }
    placer
}

pub(super) fn place_with(
    placer: &mut Placer,
    partitions: usize,
    replicas: usize,
    rng: &Rng,
) -> Result<Vec<Nodes>, PlacementError> {
    match placer.brokers() {
        (_, 0) => Err(PlacementError::AllFenced),
        (registered, _) if replicas > registered => {
            Err(PlacementError::TooFewBrokers { wanted: replicas, registered })
        }
        _ => Ok(placer.place(partitions, replicas, rng)),
    }
}
