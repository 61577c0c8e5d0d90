//! The free space in the log directories of a broker.

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::configs::{keys, resource_type::BROKER};
use quorate_protocol::{
    bodies::{DescribeLogDirsRequest, describe_log_dirs_response::DescribeLogDirsResult},
    client::{Client, ClientError},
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
    pub directories: Vec<DescribeLogDirsResult>,
}

impl Disks {
    /// `client` is connected to `broker`.
    pub async fn describe(client: &Client, broker: i32) -> Result<Self, ClientError> {
        let request = configs_request(BROKER, [broker], Some(&[keys::QUORATE_LOG_RESERVE_BYTES.name]));
        let results = client.call(&request, REQUEST_TIMEOUT).await?.results;
        let mut configs = results.iter().flat_map(|result| &result.configs);
        let reserve = configs.find_map(|config| config.value.as_ref()?.parse().ok()).unwrap_or(0);
        let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
        let directories = client.call(&request, REQUEST_TIMEOUT).await?.results;
        Ok(Self { broker, required_bytes: FREE_BYTES_MIN.max(reserve), directories })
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
}

/// Names a full log directory of each broker that has one. Skips brokers that do not respond.
pub async fn full_directories(cluster: &mut ClusterClient, brokers: BTreeSet<i32>) -> BTreeMap<i32, String> {
    let mut names = BTreeMap::new();
    for node in brokers {
        if let Ok(client) = cluster.broker(node).await
            && let Ok(disks) = Disks::describe(&client, node).await
            && let Some(full) = disks.directories.iter().find(|directory| disks.is_full(directory))
        {
            names.insert(node, disks.name(full));
        }
    }
    names
}
