//! The goals that concern safety: replicas of brokers that are gone, disk space and racks.

use std::{cmp::Reverse, collections::BTreeSet};

use quorate_consensus::ids::NodeId;

use crate::{
    Obstacle, Reason, Unplaced,
    cluster::{Disk, FILL_HIGH, FILL_LOW, FILL_RELIEVING, FILL_REPAIRING},
    disks::lower_fill,
    layout::{Layout, Places},
};

/// Takes back the copies in progress to [`Goals::abandon`](crate::Goals::abandon). The later goals find other destinations.
pub(crate) fn abandon(layout: &mut Layout<'_>) {
    for (at, partition) in layout.cluster.partitions.iter().enumerate() {
        let Some(target) = partition.target.as_ref().filter(|_| !partition.is_pinned) else { continue };
        let stalled = target.iter().filter(|node| {
            layout.goals.abandon.contains(node)
                && !partition.replicas.contains(node)
                && !partition.isr.contains(node)
        });
        let mut removed = Vec::from_iter(partition.replicas.iter().filter(|node| !target.contains(node)));
        removed.sort_by_key(|node| !partition.isr.contains(node));
        for (from, to) in Vec::from_iter(stalled.zip(removed)) {
            let places = (layout.place_of(*from), layout.place_of(*to));
            layout.shift(at, places, Reason::Stalled);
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

/// Replaces the replicas of [`Goals::evacuate`](crate::Goals::evacuate), and those on offline or slow disks. The
/// partitions in danger get the space first.
pub(crate) fn evacuate(layout: &mut Layout<'_>) -> Vec<Unplaced> {
    let (mut replicas, goals) = (Vec::new(), layout.goals);
    let reason = if goals.is_requested { Reason::Drain } else { Reason::LostBroker };
    for node in &goals.evacuate {
        let from = layout.place_of(*node);
        replicas.extend(layout.brokers[from].own().map(|replica| (replica.at(), from, reason)));
    }
    for node in goals.replace_offline.difference(&goals.evacuate) {
        let (from, offline) = (layout.place_of(*node), layout.cluster.offline.get(node));
        let offline = offline.into_iter().flatten().filter(|at| layout.planned[**at].contains(&from));
        replicas.extend(offline.map(|at| (*at, from, Reason::FailedDisk)));
    }
    for node in &goals.replace_slow {
        let from = layout.place_of(*node);
        let behind = layout.brokers[from].own().map(|replica| replica.at()).filter(|at| {
            let partition = layout.partition(*at);
            partition.target.is_none() && !partition.isr.contains(node)
        });
        replicas.extend(behind.map(|at| (at, from, Reason::SlowDisk)));
    }
    replicas.sort_by_key(|(at, from, _)| (layout.partition(*at).safety(), *at, *from));
    replicas.dedup_by_key(|(at, from, _)| (*at, *from));
    let mut unplaced = Vec::new();
    for (at, from, reason) in replicas {
        let (partition, node) = (layout.partition(at), layout.brokers[from].node);
        match replacement(layout, at, from, reason == Reason::Drain) {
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

fn replacement(layout: &Layout<'_>, at: usize, from: usize, is_requested: bool) -> Result<usize, Obstacle> {
    let partition = layout.partition(at);
    match (partition.is_pinned, partition.leader, partition.load) {
        (true, ..) => return Err(Obstacle::Pinned),
        (_, None, _) if !is_requested => return Err(Obstacle::NoLeader),
        (_, _, None) if !is_requested => return Err(Obstacle::UnknownSize),
        _ => {}
    }
    let free = || layout.members().filter(|to| layout.is_free(at, *to));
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

/// Lowers the fill of each disk of [`Goals::relieve`](crate::Goals::relieve), the fullest first. Returns the brokers with a disk
/// that stays too full.
pub(crate) fn relieve(layout: &mut Layout<'_>) -> Vec<NodeId> {
    let disks = layout.cluster.filling_disks.iter().filter(|disk| layout.goals.relieve.contains(&disk.node));
    let (mut disks, mut unrelieved) = (Vec::from_iter(disks), BTreeSet::new());
    disks.sort_by_key(|disk| Reverse(disk.space.fill(disk.space.used_bytes).to_bits()));
    for Disk { node, space, replicas } in disks {
        let (from, mut replicas) = (layout.place_of(*node), replicas.clone());
        let leaving = replicas.extract_if(.., |(_, at)| !layout.planned[*at].contains(&from));
        let mut used_bytes = leaving.map(|(bytes, _)| bytes).fold(space.used_bytes, u64::saturating_sub);
        // Two replicas share a rack only if the disk would still be too full.
        let stays_full = [true, false].into_iter().all(|keeps_racks| {
            used_bytes =
                lower_fill(*space, used_bytes, &mut replicas, |at| give(layout, at, from, keeps_racks));
            space.fill(used_bytes) > FILL_HIGH
        });
        unrelieved.extend(stays_full.then_some(*node));
    }
    unrelieved.into_iter().collect()
}

/// Returns whether another broker has taken a replica.
fn give(layout: &mut Layout<'_>, at: usize, from: usize, keeps_racks: bool) -> bool {
    let may_leave = layout.planned[at].contains(&from) && layout.may_leave(at, from);
    let to = layout.destination(at, from, FILL_RELIEVING);
    let Some(to) =
        to.filter(|to| may_leave && (!keeps_racks || layout.keeps_racks(at, from, layout.brokers[*to].rack)))
    else {
        return false;
    };
    layout.shift(at, (from, to), Reason::DiskSpace);
    true
}

/// Spreads each partition over as many racks as have space.
pub(crate) fn spread_over_racks(layout: &mut Layout<'_>) {
    let mut racks = Places::from_iter(layout.members().map(|place| layout.brokers[place].rack));
    racks.sort_unstable();
    racks.dedup();
    for at in 0..layout.planned.len() {
        let is_due =
            layout.goals.balances_replicas || layout.goals.spread.contains(&layout.partition(at).topic);
        while is_due && let Some(places) = move_to_other_rack(layout, at, &racks) {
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
