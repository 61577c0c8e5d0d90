//! The free space in the log directories of a broker.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::{
    metadata::configs::resource_type::BROKER,
    protocol::{
        bodies::{
            DescribeConfigsRequest, DescribeLogDirsRequest,
            describe_configs_request::DescribeConfigsResource,
            describe_log_dirs_response::DescribeLogDirsResult, text,
        },
        client::{Client, ClientError},
    },
};

use super::cluster_client::{ClusterClient, REQUEST_TIMEOUT};

pub(super) const MIB: i64 = 1 << 20;
pub(super) const FREE_SPACE: &str = "enlarge the disk, delete topics, or reduce their retention";

const RESERVE: &str = "quorate.log.reserve.bytes";
/// A disk with less free space counts as full, also if its broker keeps no reserve.
const FREE_BYTES_MIN: i64 = 16 * MIB;

pub(super) struct Disks {
    broker: i32,
    required_bytes: i64,
    pub(super) directories: Vec<DescribeLogDirsResult>,
}

impl Disks {
    /// `client` is connected to `broker`.
    pub(super) async fn describe(client: &Client, broker: i32) -> Result<Self, ClientError> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER)
            .with_resource_name(text(broker.to_string()))
            .with_configuration_keys(Some(vec![text(RESERVE)]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let results = client.call(&request, REQUEST_TIMEOUT).await?.results;
        let mut configs = results.iter().flat_map(|result| &result.configs);
        let reserve = configs.find_map(|config| config.value.as_ref()?.parse().ok()).unwrap_or(0);
        let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
        let directories = client.call(&request, REQUEST_TIMEOUT).await?.results;
        Ok(Self { broker, required_bytes: FREE_BYTES_MIN.max(reserve), directories })
    }

    pub(super) fn name(&self, directory: &DescribeLogDirsResult) -> String {
        format!("{} of broker {}", &*directory.log_dir, self.broker)
    }

    pub(super) fn is_full(&self, directory: &DescribeLogDirsResult) -> bool {
        (0..self.required_bytes).contains(&directory.usable_bytes)
    }

    pub(super) fn required_mib(&self) -> i64 {
        self.required_bytes / MIB
    }
}

/// Names a full log directory of each broker that has one. Skips brokers that do not respond.
pub(super) async fn full_directories(
    cluster: &mut ClusterClient,
    brokers: BTreeSet<i32>,
) -> BTreeMap<i32, String> {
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
