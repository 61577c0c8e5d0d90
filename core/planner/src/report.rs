//! The disks and replicas of a broker. Field numbers never change.

use prost::Message;

use crate::{Load, Space};

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct LoadReport {
    /// The file systems of the log directories that are not offline.
    #[prost(message, repeated, tag = "1")]
    pub disks: Vec<DiskReport>,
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
}

#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct TopicReport {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub replicas: Vec<ReplicaReport>,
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
    /// Sums the disks. A cordoned one counts as if its fill were 100 %, unless all are cordoned.
    #[must_use]
    pub fn space(&self) -> Space {
        let is_cordoned = self.disks.iter().all(|disk| disk.is_cordoned);
        let free =
            || self.disks.iter().filter(|disk| is_cordoned || !disk.is_cordoned).map(|disk| disk.free_bytes);
        Space {
            used_bytes: self.disks.iter().map(|disk| disk.used_bytes).fold(0, u64::saturating_add),
            free_bytes: free().fold(0, u64::saturating_add),
            largest_free_bytes: free().max().unwrap_or(0),
        }
    }

    #[must_use]
    pub fn has_full_disk(&self) -> bool {
        self.disks.iter().any(|disk| disk.free_bytes == 0)
    }

    /// Returns the report without its replicas.
    #[must_use]
    pub fn summary(&self) -> Self {
        let summary = |disk: &DiskReport| DiskReport { path: disk.path.clone(), topics: Vec::new(), ..*disk };
        Self { disks: self.disks.iter().map(summary).collect() }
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
            None => self.topics.push(TopicReport { name: topic.to_owned(), replicas: vec![replica] }),
        }
    }

    #[must_use]
    pub fn space(&self) -> Space {
        Space {
            used_bytes: self.used_bytes,
            free_bytes: self.free_bytes,
            largest_free_bytes: self.free_bytes,
        }
    }
}

impl ReplicaReport {
    /// Limits each number, so that no sum over a cluster overflows.
    const VALUE_MAX: u64 = 1 << 44;

    /// Combines this replica with the others of its partition. The write rate is the lowest, because that of a replica which has
    /// caught up includes its copy.
    pub(crate) fn merged_with(&self, others: Option<Load>) -> Load {
        let [bytes, write_rate, read_rate] =
            [self.bytes, self.write_rate, self.read_rate].map(|value| value.min(Self::VALUE_MAX));
        others.map_or(Load { bytes, write_rate, read_rate }, |others| Load {
            bytes: bytes.max(others.bytes),
            write_rate: write_rate.min(others.write_rate),
            read_rate: read_rate + others.read_rate,
        })
    }
}
