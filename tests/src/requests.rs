//! Single requests of the Kafka protocol, each on a new connection.

use std::time::Duration;

use quorate_consensus::runtime::Runtime;
use quorate_core::protocol::{
    bodies::RequestBody,
    client::Client,
    tiers::{DescribeTiersRequest, NodeTiers},
};

use crate::cluster::Cluster;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns `None` without a response.
pub fn send<R: RequestBody>(address: &str, request: &R) -> Option<R::Response> {
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let runtime = Runtime::real();
        let client = Client::connect(&runtime, address, "test", TIMEOUT).await.ok()?;
        client.call(request, TIMEOUT).await.ok()
    })
}

/// The state of tiered storage on each running broker.
#[must_use]
pub fn node_tiers(cluster: &Cluster) -> Vec<NodeTiers> {
    let mut request = DescribeTiersRequest::default();
    request.include_node = true;
    cluster.bootstrap().split(',').filter_map(|address| Some(send(address, &request)?.node)).collect()
}
