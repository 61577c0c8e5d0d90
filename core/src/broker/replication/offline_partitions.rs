//! The file `quorate.offline-partitions` in the metadata directory: the partitions that may have files in the log directories that
//! went offline. After a start without those, the other partitions without files are known to be empty.
//!
//! The first line has the broker epoch and the directories, each further one a topic id and a partition, and the last one is `end`. Each
//! run writes its own list, because an earlier release may have used the directories in between.

use std::{collections::BTreeSet, io, path::PathBuf};

use super::Replication;
use crate::{
    ids::{BrokerEpoch, PartitionId, TopicId},
    metadata::Image,
    runtime::{read_file, replace_file},
};

const NAME: &str = "quorate.offline-partitions";
const END: &str = "end\n";
/// About a million lines.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// The partitions of the first image that must not start empty.
pub(super) enum OfflinePartitions {
    /// The directories have failed while this node was down.
    Unknown,
    Listed(BTreeSet<PartitionId>),
}

impl OfflinePartitions {
    pub(super) const NONE: Self = Self::Listed(BTreeSet::new());

    pub(super) fn load(replication: &Replication) -> Self {
        let (node, dirs) = (&replication.node, &replication.storage.dirs);
        if !dirs.has_unopened {
            return Self::NONE;
        }
        let listed = || {
            let is_unopened = |dir: &PathBuf| dirs.directories.iter().all(|opened| opened.path != *dir);
            let heading = heading(replication, replication.storage.previous_epoch?, is_unopened);
            let bytes =
                read_file(&*node.runtime.disk, &node.config.metadata_dir.join(NAME), FILE_BYTES_MAX).ok()?;
            parse(std::str::from_utf8(&bytes).ok()?.strip_prefix(&heading)?.strip_suffix(END)?)
        };
        replication.storage.went_offline.notify_one();
        listed().map_or(Self::Unknown, Self::Listed)
    }

    pub(super) fn contains(&self, partition: PartitionId) -> bool {
        match self {
            Self::Unknown => true,
            Self::Listed(listed) => listed.contains(&partition),
        }
    }
}

/// Lists the partitions of the applied `image` that are neither dormant nor served from a directory that works.
pub(super) fn store(replication: &Replication, image: &Image) -> io::Result<()> {
    let (node, partitions) = (&replication.node, &replication.partitions);
    let mut text = heading(replication, image.broker_epoch(node.id()), |dir| node.is_offline(dir));
    let is_served = |id| {
        partitions.get(id).is_some_and(|replica| {
            let is_online =
                replication.storage.dirs.online().any(|dir| replica.is_synced_by(&dir.sync_queue));
            is_online && !replica.is_stopped() && !replica.progress().is_out_of_service
        })
    };
    for topic in image.topics.values() {
        for (index, partition) in (0..).zip(&topic.partitions) {
            let id = PartitionId { topic: topic.id, index };
            if partition.has_replica(node.id()) && !partitions.is_dormant(id) && !is_served(id) {
                text += &format!("{} {index}\n", topic.id.0);
            }
        }
    }
    replace_file(&*node.runtime.disk, &node.config.metadata_dir.join(NAME), (text + END).as_bytes())
}

fn heading(replication: &Replication, epoch: BrokerEpoch, is_listed: impl Fn(&PathBuf) -> bool) -> String {
    format!(
        "{epoch} {:?}\n",
        Vec::from_iter(replication.node.config.log_dirs.iter().filter(|dir| is_listed(dir)))
    )
}

fn parse(lines: &str) -> Option<BTreeSet<PartitionId>> {
    let partition = |line: &str| {
        let (topic, index) = line.split_once(' ')?;
        Some(PartitionId { topic: TopicId(topic.parse().ok()?), index: index.parse().ok()? })
    };
    lines.lines().map(partition).collect()
}
