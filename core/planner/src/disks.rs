//! Moves between the log directories of one broker. They cost no network, so they come before the moves between brokers.

use std::cmp::Reverse;

use crate::{
    LoadReport, Space,
    cluster::{FILL_LOW, FILL_RELIEVING},
};

#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DiskMove {
    pub topic: String,
    pub index: i32,
    pub bytes: u64,
    pub write_rate: u64,
    /// The paths of both log directories.
    pub from: String,
    pub to: String,
}

/// Moves replicas from the disks that are too full to the emptiest ones, and marks those that give none. `available` returns the
/// free bytes that no copy needs for the position of a disk, or `None` if that disk takes no part.
pub fn relieve_disks(report: &mut LoadReport, available: &dyn Fn(usize) -> Option<u64>) -> Vec<DiskMove> {
    let used = report
        .disks
        .iter()
        .enumerate()
        .map(|(at, disk)| disk.used_bytes + disk.free_bytes.saturating_sub(available(at).unwrap_or(0)));
    let (mut used, mut moves) = (Vec::from_iter(used), Vec::new());
    let (sources, mut open): (Vec<_>, Vec<_>) = (0..used.len())
        .filter(|at| available(*at).is_some())
        .partition(|at| report.disks[*at].space().needs_relief());
    open.retain(|to| !report.disks[*to].is_cordoned);
    for from in sources {
        let (disks, disk) = (&report.disks, &report.disks[from]);
        let replicas = disk
            .topics
            .iter()
            .flat_map(|topic| topic.replicas.iter().map(move |one| (one.bytes, (topic, one))));
        let mut replicas = Vec::from_iter(replicas.filter(|(bytes, _)| *bytes > 0));
        let left = lower_fill(disk.space(), disk.used_bytes, &mut replicas, |(topic, replica)| {
            let after = |to: &usize| disks[*to].space().fill(used[*to].saturating_add(replica.bytes));
            let to = open.iter().copied().min_by(|one, other| after(one).total_cmp(&after(other)));
            let Some(to) = to.filter(|to| after(to) <= FILL_RELIEVING) else { return false };
            used[to] += replica.bytes;
            moves.push(DiskMove {
                topic: topic.name.clone(),
                index: replica.index.cast_signed(),
                bytes: replica.bytes,
                write_rate: replica.write_rate,
                from: disk.path.clone(),
                to: disks[to].path.clone(),
            });
            true
        });
        report.disks[from].is_unrelieved = left == disk.used_bytes;
    }
    moves
}

/// Offers replicas, each with its size, until a disk is at [`FILL_LOW`]: the largest that do not free too much, and then the
/// smallest. Removes those that are taken, and returns the bytes that stay.
pub(crate) fn lower_fill<T: Copy>(
    space: Space,
    mut used_bytes: u64,
    replicas: &mut Vec<(u64, T)>,
    mut take: impl FnMut(T) -> bool,
) -> u64 {
    replicas.sort_by_key(|(bytes, _)| Reverse(*bytes));
    for may_exceed in [false, true] {
        replicas.retain(|&(bytes, replica)| {
            let excess = space.fill(used_bytes) - FILL_LOW;
            let is_taken = excess > 0.0 && (may_exceed || space.fill(bytes) <= excess) && take(replica);
            used_bytes = used_bytes.saturating_sub(if is_taken { bytes } else { 0 });
            !is_taken
        });
        replicas.reverse();
    }
    used_bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DiskReport;

    /// Returns the sizes and destinations of the moves between disks of 100 bytes. The one at `cordoned` is.
    fn moved(disks: &[&[u64]], cordoned: usize) -> Vec<(u64, String)> {
        let disks = disks.iter().enumerate().map(|(at, sizes)| {
            let mut disk = DiskReport::new(format!("/{at}"), 100 - sizes.iter().sum::<u64>(), at == cordoned);
            (0..).zip(*sizes).for_each(|(index, bytes)| disk.add(("t", index), *bytes, [0; 2]));
            disk
        });
        let mut report = LoadReport { disks: disks.collect(), ..LoadReport::default() };
        assert_eq!(relieve_disks(&mut report, &|_| Some(25)), [], "copies in progress need the space");
        let moves = relieve_disks(&mut report, &|_| Some(100));
        assert_eq!(report.space().needs_relief(), moves.is_empty() && report.disks[0].used_bytes > 80);
        moves.into_iter().map(|one| (one.bytes, one.to)).collect()
    }

    #[test]
    fn a_disk_is_relieved_from_80_to_70_percent_by_the_emptiest_one() {
        assert_eq!(moved(&[&[8; 10], &[]], 9), []);
        assert_eq!(moved(&[&[9; 9], &[30], &[]], 9), [(9, "/2".to_owned()), (9, "/2".to_owned())]);
        assert_eq!(moved(&[&[5, 30, 25, 25], &[30], &[]], 2), [(5, "/1".to_owned()), (25, "/1".to_owned())]);
    }

    #[test]
    fn no_move_makes_another_disk_too_full() {
        assert_eq!(moved(&[&[90], &[]], 9), []);
        assert_eq!(moved(&[&[40, 40, 5], &[70]], 9), [(5, "/1".to_owned())]);
    }
}
