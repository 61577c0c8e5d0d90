//! The disks and replicas of a broker. Field numbers never change.

use prost::Message;

use crate::{Load, Space};

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct LoadReport {
    /// The file systems of the log directories that are not offline.
    #[prost(message, repeated, tag = "1")]
    pub disks: Vec<DiskReport>,
    #[prost(bool, tag = "2")]
    pub has_offline_disk: bool,
    /// The automatic moves between the disks that have not ended.
    #[prost(uint64, tag = "3")]
    pub disk_moves: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct DiskReport {
    /// One of its log directories.
    #[prost(string, tag = "1")]
    pub path: String,
    /// The size of the replicas.
    #[prost(uint64, tag = "2")]
    pub used_bytes: u64,
    /// Without the reserve.
    #[prost(uint64, tag = "3")]
    pub free_bytes: u64,
    #[prost(bool, tag = "4")]
    pub is_cordoned: bool,
    /// The replicas with records or traffic; none in a summary.
    #[prost(message, repeated, tag = "5")]
    pub topics: Vec<TopicReport>,
    /// Equal for brokers that may share the disk; 0 if it is unknown.
    #[prost(fixed64, tag = "6")]
    pub file_system: u64,
    /// The disk is too full, and the other disks of its broker take none of its replicas.
    #[prost(bool, tag = "7")]
    pub is_unrelieved: bool,
}

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct TopicReport {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub replicas: Vec<ReplicaReport>,
    #[prost(bool, tag = "3")]
    pub is_tiered: bool,
}

/// The rates are in bytes per second.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct ReplicaReport {
    #[prost(uint32, tag = "1")]
    pub index: u32,
    /// The local size, if the topic is tiered.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    /// The appends, from producers or from the leader.
    #[prost(uint64, tag = "3")]
    pub write_rate: u64,
    /// The fetches of consumers.
    #[prost(uint64, tag = "4")]
    pub read_rate: u64,
}

impl LoadReport {
    /// Sums the disks. A cordoned one gets no replicas, unless all are cordoned.
    #[must_use]
    pub fn space(&self) -> Space {
        let next = self.disks.iter().max_by_key(|disk| (!disk.is_cordoned, disk.free_bytes));
        let Some(next) = next else { return Space::default() };
        let sum =
            |bytes: &dyn Fn(&DiskReport) -> u64| self.disks.iter().map(bytes).fold(0, u64::saturating_add);
        Space {
            used_bytes: sum(&|disk| disk.used_bytes),
            free_bytes: sum(&|disk| disk.free_bytes),
            cordoned_bytes: sum(&|disk| {
                if disk.is_cordoned && !next.is_cordoned { disk.free_bytes } else { 0 }
            }),
            next_disk: [next.used_bytes, next.free_bytes],
            file_system: next.file_system,
            has_unrelieved_disk: self.disks.iter().any(|disk| disk.is_unrelieved),
        }
    }

    #[must_use]
    pub fn has_full_disk(&self) -> bool {
        self.disks.iter().any(|disk| disk.free_bytes == 0)
    }

    /// Marks the topics whose names `is_tiered` accepts.
    pub fn mark_tiered(&mut self, is_tiered: &dyn Fn(&str) -> bool) {
        for topic in self.disks.iter_mut().flat_map(|disk| &mut disk.topics) {
            topic.is_tiered = is_tiered(&topic.name);
        }
    }

    /// Returns the report without its replicas.
    #[must_use]
    pub fn summary(&self) -> Self {
        let summary = |disk: &DiskReport| DiskReport { path: disk.path.clone(), topics: Vec::new(), ..*disk };
        Self { disks: self.disks.iter().map(summary).collect(), ..*self }
    }
}

impl DiskReport {
    #[must_use]
    pub fn new(path: String, free_bytes: u64, is_cordoned: bool) -> Self {
        Self { path, free_bytes, is_cordoned, ..Self::default() }
    }

    /// Adds a replica with its write rate and its read rate, unless it is empty and idle.
    pub fn add(&mut self, (topic, index): (&str, i32), bytes: u64, [write_rate, read_rate]: [u64; 2]) {
        let Ok(index) = u32::try_from(index) else { return };
        if [bytes, write_rate, read_rate] == [0; 3] {
            return;
        }
        self.used_bytes = self.used_bytes.saturating_add(bytes);
        let replica = ReplicaReport { index, bytes, write_rate, read_rate };
        match self.topics.last_mut().filter(|last| last.name == topic) {
            Some(last) => last.replicas.push(replica),
            None => self.topics.push(TopicReport {
                name: topic.to_owned(),
                replicas: vec![replica],
                is_tiered: false,
            }),
        }
    }

    #[must_use]
    pub fn space(&self) -> Space {
        Space::of_disk(self.used_bytes, self.free_bytes)
    }
}

impl ReplicaReport {
    /// Limits each number, so that no sum over a cluster overflows.
    const VALUE_MAX: u64 = 1 << 44;

    /// Combines this replica with the others of its partition. One that has just joined the ISR has no rates yet.
    pub(crate) fn merged_with(&self, is_tiered: bool, others: Option<Load>) -> Load {
        let [bytes, write_rate, read_rate] =
            [self.bytes, self.write_rate, self.read_rate].map(|value| value.min(Self::VALUE_MAX));
        let others = others.unwrap_or_default();
        Load {
            bytes: bytes.max(others.bytes),
            write_rate: write_rate.max(others.write_rate),
            read_rate: read_rate + others.read_rate,
            is_tiered: is_tiered || others.is_tiered,
        }
    }
}
