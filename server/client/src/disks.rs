//! The free space in the log directories of a broker.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use bytes::Bytes;
use prost::Message as _;
use quorate_metadata::{
    configs::{keys, resource_type::BROKER},
    cordon,
};
use quorate_planner::{DiskReport, LoadReport};
use quorate_protocol::{
    bodies::{
        DescribeLogDirsRequest, describe_log_dirs_request::DescribableLogDirTopic,
        describe_log_dirs_response::DescribeLogDirsResult,
    },
    client::{Client, ClientError},
    tags::TAG_LOAD,
};

use crate::cluster::{ClusterClient, REQUEST_TIMEOUT, configs_request};

pub(crate) const MIB: i64 = 1 << 20;
pub(crate) const FREE_SPACE: &str = "enlarge the disk, delete topics, or reduce their retention";

/// A disk with less free space counts as full, also if its broker keeps no reserve.
const FREE_BYTES_MIN: i64 = 16 * MIB;

/// The log directories of a broker.
pub struct Disks {
    broker: i32,
    required_bytes: i64,
    /// The value of `cordoned.log.dirs`.
    cordoned: String,
    /// The broker's own report, which is some seconds old and has the traffic.
    measured: Option<LoadReport>,
    pub directories: Vec<DescribeLogDirsResult>,
}

impl Disks {
    /// `client` is connected to `broker`.
    pub async fn describe(client: &Client, broker: i32) -> Result<Self, ClientError> {
        Self::read(client, broker, Some(Vec::new())).await
    }

    /// As [`Disks::describe`], with the sizes of all replicas.
    pub(crate) async fn with_replicas(client: &Client, broker: i32) -> Result<Self, ClientError> {
        Self::read(client, broker, None).await
    }

    /// As [`Disks::describe`], with the sizes of some replicas, or of all.
    pub(crate) async fn read(
        client: &Client,
        broker: i32,
        topics: Option<Vec<DescribableLogDirTopic>>,
    ) -> Result<Self, ClientError> {
        let names = [keys::QUORATE_LOG_RESERVE_BYTES.name, keys::CORDONED_LOG_DIRS.name];
        let results =
            client.call(&configs_request(BROKER, [broker], Some(&names)), REQUEST_TIMEOUT).await?.results;
        let [reserve, cordoned] = names.map(|name| {
            let config =
                results.iter().flat_map(|result| &result.configs).find(|config| &*config.name == name);
            config.and_then(|config| config.value.as_deref()).unwrap_or_default()
        });
        let required_bytes = FREE_BYTES_MIN.max(reserve.parse().unwrap_or(0));
        let tags = topics.is_none().then(|| (TAG_LOAD, Bytes::new()));
        let request = DescribeLogDirsRequest::default()
            .with_topics(topics)
            .with_unknown_tagged_fields(tags.into_iter().collect());
        let mut response = client.call(&request, REQUEST_TIMEOUT).await?;
        let measured =
            response.unknown_tagged_fields.remove(&TAG_LOAD).and_then(|bytes| LoadReport::decode(bytes).ok());
        Ok(Self {
            broker,
            required_bytes,
            cordoned: cordoned.to_owned(),
            measured,
            directories: response.results,
        })
    }

    pub fn name(&self, directory: &DescribeLogDirsResult) -> String {
        format!("{} of broker {}", &*directory.log_dir, self.broker)
    }

    pub fn is_full(&self, directory: &DescribeLogDirsResult) -> bool {
        (0..self.required_bytes).contains(&directory.usable_bytes)
    }

    pub fn required_mib(&self) -> i64 {
        self.required_bytes / MIB
    }

    /// Names a full directory.
    pub(crate) fn full_directory(&self) -> Option<String> {
        self.directories.iter().find(|directory| self.is_full(directory)).map(|full| self.name(full))
    }

    /// Returns `None` if the broker has refused the request, or does not know its free space.
    pub(crate) fn report(&self) -> Option<LoadReport> {
        let (mut report, measured) =
            (LoadReport::default(), self.measured.iter().flat_map(|report| &report.disks));
        let topics = measured.flat_map(|disk| &disk.topics);
        let tiered = BTreeSet::from_iter(
            topics.clone().filter(|topic| topic.is_tiered).map(|topic| topic.name.as_str()),
        );
        let rates = topics.flat_map(|topic| {
            topic
                .replicas
                .iter()
                .map(|one| ((topic.name.as_str(), one.index.cast_signed()), [one.write_rate, one.read_rate]))
        });
        let rates = BTreeMap::from_iter(rates);
        // The broker names one directory of each file system. The others add only their replicas, to any disk.
        let is_shared = |directory: &&DescribeLogDirsResult| {
            self.measured
                .as_ref()
                .is_some_and(|own| own.disks.iter().all(|disk| disk.path != *directory.log_dir))
        };
        let mut online =
            Vec::from_iter(self.directories.iter().filter(|directory| directory.error_code == 0));
        report.has_offline_disk = online.len() < self.directories.len();
        online.sort_by_key(is_shared);
        for directory in online {
            if !is_shared(&directory) || report.disks.is_empty() {
                let usable_bytes = u64::try_from(directory.usable_bytes).ok()?;
                let free_bytes = usable_bytes.saturating_sub(self.required_bytes.cast_unsigned());
                let is_cordoned = cordon::includes(&self.cordoned, Path::new(&*directory.log_dir));
                report.disks.push(DiskReport::new(directory.log_dir.to_string(), free_bytes, is_cordoned));
            }
            let disk = report.disks.last_mut()?;
            for topic in &directory.topics {
                for replica in &topic.partitions {
                    let bytes = u64::try_from(replica.partition_size).unwrap_or(0);
                    let name = (topic.name.as_str(), replica.partition_index);
                    disk.add(name, bytes, rates.get(&name).copied().unwrap_or_default());
                }
            }
        }
        report.mark_tiered(&|name| tiered.contains(name));
        (!report.disks.is_empty()).then_some(report)
    }
}

/// Names a full log directory of each broker that has one. Skips brokers that do not respond.
pub async fn full_directories(cluster: &mut ClusterClient, brokers: BTreeSet<i32>) -> BTreeMap<i32, String> {
    let mut names = BTreeMap::new();
    for node in brokers {
        if let Ok(client) = cluster.broker(node).await
            && let Ok(disks) = Disks::describe(&client, node).await
            && let Some(full) = disks.full_directory()
        {
            names.insert(node, full);
        }
    }
    names
}
