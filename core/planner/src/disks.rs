//! Moves between the log directories of one broker. They cost no network, so they come before the moves between brokers.

use std::cmp::Reverse;

use crate::{
    LoadReport,
    cluster::{FILL_HIGH, FILL_LOW},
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

/// Moves replicas from the disks that are too full to the emptiest ones, the largest first.
#[must_use]
pub fn relieve_disks(report: &LoadReport) -> Vec<DiskMove> {
    let disks = &report.disks;
    let (mut bytes, mut moves) = (Vec::from_iter(disks.iter().map(|disk| disk.used_bytes)), Vec::new());
    let fill = |at: usize, bytes: u64| disks[at].space().fill(bytes);
    for (from, disk) in disks.iter().enumerate().filter(|(_, disk)| disk.space().needs_relief()) {
        let replicas =
            disk.topics.iter().flat_map(|topic| topic.replicas.iter().map(move |one| (topic, one)));
        let mut replicas = Vec::from_iter(replicas.filter(|(_, replica)| replica.bytes > 0));
        replicas.sort_by_key(|(_, replica)| Reverse(replica.bytes));
        for (topic, replica) in replicas {
            let after = |to: usize| fill(to, bytes[to].saturating_add(replica.bytes));
            let open =
                (0..disks.len()).filter(|to| !disks[*to].is_cordoned && !disks[*to].space().needs_relief());
            let to = open.min_by(|one, other| after(*one).total_cmp(&after(*other)));
            let present = fill(from, bytes[from]);
            if let Some(to) =
                to.filter(|to| present > FILL_LOW && after(*to) <= FILL_HIGH && after(*to) < present)
            {
                bytes[from] = bytes[from].saturating_sub(replica.bytes);
                bytes[to] += replica.bytes;
                moves.push(DiskMove {
                    topic: topic.name.clone(),
                    index: replica.index.cast_signed(),
                    bytes: replica.bytes,
                    write_rate: replica.write_rate,
                    from: disk.path.clone(),
                    to: disks[to].path.clone(),
                });
            }
        }
    }
    moves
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
        relieve_disks(&LoadReport { disks: disks.collect() })
            .into_iter()
            .map(|one| (one.bytes, one.to))
            .collect()
    }

    #[test]
    fn a_disk_is_relieved_from_80_to_70_percent_by_the_emptiest_one() {
        assert_eq!(moved(&[&[8; 10], &[]], 9), []);
        assert_eq!(moved(&[&[9; 9], &[30], &[]], 9), [(9, "/2".to_owned()), (9, "/2".to_owned())]);
        assert_eq!(moved(&[&[5, 30, 25, 25], &[30], &[]], 2), [(30, "/1".to_owned())]);
    }

    #[test]
    fn no_move_makes_another_disk_too_full() {
        assert_eq!(moved(&[&[90], &[]], 9), []);
        assert_eq!(moved(&[&[40, 40, 5], &[70]], 9), [(5, "/1".to_owned())]);
    }
}
