//! Places the replicas of new topics, with the goals of Kafka's `StripedReplicaPlacer`: spread replicas over racks,
//! then over brokers; place adjacent partitions on different brokers; use fenced brokers only if no others are left,
//! and never as preferred leaders; use no cordoned broker.

use std::collections::BTreeMap;

use quorate_consensus::{ids::NodeId, runtime::Rng};
use quorate_metadata::{Image, cordon::is_cordoned, image::Nodes};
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

/// Returns the replicas of each of `partitions` partitions, the preferred leader first.
///
/// # Errors
/// [`PlacementError`].
pub fn place(
    image: &Image,
    partitions: usize,
    replicas: usize,
    rng: &Rng,
) -> Result<Vec<Nodes>, PlacementError> {
    let mut racks = Racks::of(image, rng);
    if racks.active == 0 {
        return Err(PlacementError::AllFenced);
    }
    if replicas > racks.registered {
        return Err(PlacementError::TooFewBrokers { wanted: replicas, registered: racks.registered });
    }
    Ok((0..partitions).map(|_| racks.next_partition(replicas, rng)).collect())
}

/// Number of leaderships and of replicas that have been placed on each broker.
type Shares = BTreeMap<NodeId, (u32, u32)>;

/// Brokers in a circular order. Each partition starts one broker further.
struct Ring {
    brokers: Vec<NodeId>,
    start: usize,
    /// Brokers that hold a replica of the current partition.
    used: Nodes,
}

impl Ring {
    fn new(brokers: Vec<NodeId>, rng: &Rng) -> Self {
        let start = usize::try_from(rng.below(brokers.len() as u64)).unwrap_or_default();
        Self { brokers, start, used: Nodes::new() }
    }

    /// Iterates over the brokers without a replica of the current partition, from its start.
    fn free(&self) -> impl Iterator<Item = NodeId> {
        let (before, after) = self.brokers.split_at(self.start.min(self.brokers.len()));
        after.iter().chain(before).copied().filter(|node| !self.used.contains(node))
    }

    /// Returns the next broker for the current partition: the one with the smallest share, and of several such the
    /// first.
    fn next(&mut self, shares: &Shares, lead: bool) -> Option<NodeId> {
        let share = |node: &NodeId| {
            let (led, held) = shares.get(node).copied().unwrap_or_default();
            (if lead { led } else { 0 }, held)
        };
        let node = self.free().min_by_key(share)?;
        self.used.push(node);
        Some(node)
    }

    /// Starts the next partition.
    fn advance(&mut self) {
        self.start = (self.start + 1).checked_rem(self.brokers.len()).unwrap_or_default();
        self.used.clear();
    }

    fn shuffle(&mut self, rng: &Rng) {
        for last in (1..self.brokers.len()).rev() {
            let other = usize::try_from(rng.below(last as u64 + 1)).unwrap_or_default();
            self.brokers.swap(last, other);
        }
    }
}

struct Rack {
    active: Ring,
    fenced: Ring,
}

impl Rack {
    fn next(&mut self, shares: &Shares) -> Option<NodeId> {
        self.active.next(shares, false).or_else(|| self.fenced.next(shares, false))
    }
}

/// The racks in a circular order.
struct Racks {
    racks: Vec<Rack>,
    start: usize,
    placed: usize,
    shares: Shares,
    active: usize,
    registered: usize,
}

impl Racks {
    fn of(image: &Image, rng: &Rng) -> Self {
        let mut by_rack: BTreeMap<Option<&str>, (Vec<NodeId>, Vec<NodeId>)> = BTreeMap::new();
        let (mut active, mut registered) = (0, 0);
        for broker in image.brokers.values().filter(|broker| !is_cordoned(image, broker.node)) {
            let (live, fenced) = by_rack.entry(broker.rack.as_deref()).or_default();
            registered += 1;
            if broker.is_active() {
                active += 1;
                live.push(broker.node);
            } else {
                fenced.push(broker.node);
            }
        }
        let rack = |(live, fenced)| Rack { active: Ring::new(live, rng), fenced: Ring::new(fenced, rng) };
        let racks: Vec<Rack> = by_rack.into_values().map(rack).collect();
        let start = usize::try_from(rng.below(racks.len() as u64)).unwrap_or_default();
        Self { racks, start, placed: 0, shares: Shares::new(), active, registered }
    }

    fn next_partition(&mut self, replicas: usize, rng: &Rng) -> Nodes {
        // Each broker has been the leader once. Without a new order, the same replica sets would repeat.
        if self.placed == self.active && self.active > 1 {
            self.placed = 0;
            self.racks.iter_mut().for_each(|rack| rack.active.shuffle(rng));
        }
        let count = self.racks.len();
        let mut nodes = Nodes::new();
        let mut at = self.start;
        for _ in 0..count {
            let leader = self.racks.get_mut(at).and_then(|rack| rack.active.next(&self.shares, true));
            at = (at + 1).checked_rem(count).unwrap_or_default();
            if let Some(leader) = leader {
                nodes.push(leader);
                break;
            }
        }
        // The followers come from the racks after the leader's, and from the leader's rack last.
        while nodes.len() < replicas {
            let mut found = false;
            for _ in 0..count {
                if nodes.len() == replicas {
                    break;
                }
                if let Some(node) = self.racks.get_mut(at).and_then(|rack| rack.next(&self.shares)) {
                    nodes.push(node);
                    found = true;
                }
                at = (at + 1).checked_rem(count).unwrap_or_default();
            }
            if !found {
                break;
            }
        }
        for (place, node) in nodes.iter().enumerate() {
            let (led, held) = self.shares.entry(*node).or_default();
            *led += u32::from(place == 0);
            *held += 1;
        }
        self.placed += 1;
        self.start = (self.start + 1).checked_rem(count).unwrap_or_default();
        for rack in &mut self.racks {
            rack.active.advance();
            rack.fenced.advance();
        }
        nodes
    }
}
