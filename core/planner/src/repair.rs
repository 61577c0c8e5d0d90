//! The goals that concern safety: replicas of brokers that are gone, disk space and racks.

use std::cmp::Reverse;

use quorate_consensus::ids::NodeId;

use crate::{
    Obstacle, Reason, Unplaced,
    cluster::{FILL_HIGH, FILL_LOW, FILL_RELIEVING, FILL_REPAIRING},
    layout::{Layout, Places},
};

/// Takes back the reassignments in progress that add a replica on one of [`Goals::abandon`](crate::Goals::abandon). The later
/// goals find other destinations.
pub(crate) fn abandon(layout: &mut Layout<'_>) {
    for (at, partition) in layout.cluster.partitions.iter().enumerate() {
        let Some(target) = partition.target.as_ref().filter(|_| !partition.is_pinned) else { continue };
        let added = || target.iter().filter(|node| !partition.replicas.contains(node));
        if added().any(|node| layout.goals.abandon.contains(node)) {
            let removed = partition.replicas.iter().filter(|node| !target.contains(node));
            for (from, to) in added().zip(removed) {
                let places = (layout.place_of(*from), layout.place_of(*to));
                layout.shift(at, places, Reason::Stalled);
            }
        }
    }
}

/// Where possible, other brokers replace the full ones that reassignments in progress wait for.
pub(crate) fn redirect(layout: &mut Layout<'_>) {
    for (at, partition) in layout.cluster.partitions.iter().enumerate() {
        if partition.is_pinned || *partition.next_replicas() == partition.replicas {
            continue;
        }
        let is_kept =
            |layout: &Layout<'_>, place: usize| partition.replicas.contains(&layout.brokers[place].node);
        let mut full = layout.planned[at].clone();
        full.retain(|place| layout.brokers[*place].state.is_disk_full);
        full.sort_by_key(|place| is_kept(layout, *place));
        for from in full {
            if (!is_kept(layout, from) || layout.lacks_space(at))
                && let Some(to) = layout.destination(at, from, FILL_REPAIRING)
            {
                layout.shift(at, (from, to), Reason::Stalled);
            }
        }
    }
}

/// Replaces the replicas of [`Goals::evacuate`](crate::Goals::evacuate). The partitions in danger get the space first.
pub(crate) fn evacuate(layout: &mut Layout<'_>) -> Vec<Unplaced> {
    let mut replicas = Vec::new();
    for node in &layout.goals.evacuate {
        let from = layout.place_of(*node);
        replicas.extend(layout.partitions_of(from).into_iter().map(|at| (at, from)));
    }
    replicas.sort_by_key(|(at, _)| (layout.partition(*at).safety(), *at));
    let mut unplaced = Vec::new();
    for (at, from) in replicas {
        let (partition, node) = (layout.partition(at), layout.brokers[from].node);
        let reason = if layout.goals.is_requested { Reason::Drain } else { Reason::LostBroker };
        match replacement(layout, at, from) {
            Ok(to) => layout.shift(at, (from, to), reason),
            Err(obstacle) => {
                unplaced.push(Unplaced {
                    topic: partition.topic.clone(),
                    index: partition.index,
                    node,
                    obstacle,
                });
            }
        }
    }
    unplaced
}

fn replacement(layout: &Layout<'_>, at: usize, from: usize) -> Result<usize, Obstacle> {
    let (partition, is_requested) = (layout.partition(at), layout.goals.is_requested);
    match (partition.is_pinned, partition.leader, partition.load) {
        (true, ..) => return Err(Obstacle::Pinned),
        (_, None, _) if !is_requested => return Err(Obstacle::NoLeader),
        (_, _, None) if !is_requested => return Err(Obstacle::UnknownSize),
        _ => {}
    }
    let free = || layout.members().filter(|to| !layout.planned[at].contains(to));
    free().next().ok_or(Obstacle::NoBroker)?;
    let strain = |to: usize| match (layout.peak_fill(at, to), &layout.brokers[to].state) {
        // A copy to a full disk only waits, whereas one that fills a disk stops the producers of its other partitions.
        (_, state) if state.is_disk_full => is_requested.then_some(3),
        (fill, state) if fill <= FILL_HIGH && !state.is_slow => Some(0),
        (fill, _) if fill <= FILL_REPAIRING => Some(1),
        (fill, _) => (is_requested && fill < 1.0).then_some(2),
    };
    let ranked = free().filter_map(|to| Some((strain(to)?, layout.rank(at, from, to), to)));
    ranked.min().map(|(.., to)| to).ok_or(Obstacle::NoSpace)
}

/// Lowers the fill of [`Goals::relieve`](crate::Goals::relieve), the fullest first. Returns the brokers that stay too full.
pub(crate) fn relieve(layout: &mut Layout<'_>) -> Vec<NodeId> {
    let mut sources = Vec::from_iter(layout.goals.relieve.iter().map(|node| layout.place_of(*node)));
    sources.sort_by_key(|from| Reverse(layout.fill(*from).to_bits()));
    for from in sources.iter().copied() {
        let mut own = layout.partitions_of(from);
        own.retain(|at| layout.partition(*at).known_load().bytes > 0);
        own.sort_by_key(|at| Reverse(layout.partition(*at).known_load().bytes));
        relieve_by(layout, from, &own, true);
        // Two replicas share a rack only if the disk would still be too full.
        if layout.fill(from) > FILL_HIGH {
            relieve_by(layout, from, &own, false);
        }
    }
    sources.retain(|from| layout.fill(*from) > FILL_HIGH);
    sources.into_iter().map(|from| layout.brokers[from].node).collect()
}

/// Moves the largest replicas that do not free too much, and then the smallest. `own` is in descending order of size.
fn relieve_by(layout: &mut Layout<'_>, from: usize, own: &[usize], keeps_racks: bool) {
    let Some(space) = layout.brokers[from].state.space else { return };
    let largest = own.iter().map(|at| (*at, false));
    for (at, may_exceed) in largest.chain(own.iter().rev().map(|at| (*at, true))) {
        let excess = layout.fill(from) - FILL_LOW;
        if excess <= 0.0 {
            return;
        }
        let is_suitable = may_exceed || space.fill(layout.partition(at).known_load().bytes) <= excess;
        let mates = |place: usize| layout.in_rack(at, from, layout.brokers[place].rack);
        if is_suitable
            && layout.planned[at].contains(&from)
            && layout.may_leave(at, from)
            && let Some(to) = layout.destination(at, from, FILL_RELIEVING)
            && (!keeps_racks || mates(to) <= mates(from))
        {
            layout.shift(at, (from, to), Reason::DiskSpace);
        }
    }
}

/// Spreads each partition over as many racks as have space.
pub(crate) fn spread_over_racks(layout: &mut Layout<'_>) {
    let mut racks = Places::from_iter(layout.members().map(|place| layout.brokers[place].rack));
    racks.sort_unstable();
    racks.dedup();
    for at in 0..layout.planned.len() {
        while let Some(places) = move_to_other_rack(layout, at, &racks) {
            layout.shift(at, places, Reason::Racks);
        }
    }
}

fn move_to_other_rack(layout: &Layout<'_>, at: usize, racks: &[usize]) -> Option<(usize, usize)> {
    let movable = layout.planned[at].iter().copied().filter(|from| layout.brokers[*from].is_member);
    let ranked = movable.filter(|from| layout.may_leave(at, *from)).map(|from| {
        let broker = &layout.brokers[from];
        (layout.in_rack(at, from, broker.rack), broker.replicas, from)
    });
    let (mates, _, from) = ranked.max().filter(|(mates, ..)| *mates > 0)?;
    racks.iter().find(|rack| layout.in_rack(at, from, **rack) < mates)?;
    let to = layout.destination(at, from, FILL_LOW)?;
    (layout.in_rack(at, from, layout.brokers[to].rack) < mates).then_some((from, to))
}
