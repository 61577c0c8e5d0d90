//! Requests the reports of the other nodes of a cluster, which need not have a controller.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::{StreamExt as _, stream};
use quorate_protocol::{endpoint::Endpoint, errors::ErrorCode};

use super::node::{CommandError, StoppedNode};
use crate::{
    broker::metadata_log::remote_node::{RemoteError, RemoteNode},
    ids::NodeId,
    metadata::{
        Image,
        recovery::{self, RecoveryError},
        report::{Description, NodeReport},
        version::MetadataVersion,
    },
    runtime::NodeListener,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const IMAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// The time within which a node detects that its controller has lost its quorum or its process.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(4);
/// The time within which a majority of voters elects a controller, even after split votes.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Connections that are opened at the same time.
const CONCURRENCY_MAX: usize = 64;

/// A listener of a node, whose id may be unknown.
struct Address {
    node: Option<NodeId>,
    listener: NodeListener,
    endpoint: String,
}

pub(super) struct Survey<'a> {
    local: &'a StoppedNode,
    /// Nodes that are not contacted.
    without: &'a [i32],
    pending: Vec<Address>,
    endpoints: BTreeSet<String>,
    responses: BTreeMap<NodeId, (Description, RemoteNode)>,
    /// Listeners that accept connections and send no report, with the reason.
    failures: Vec<(Address, String)>,
    /// The listeners of all controllers that the configuration or a node lists.
    pub(super) controllers: BTreeMap<NodeId, String>,
}

impl<'a> Survey<'a> {
    /// Begins with the controllers in the node's configuration and record.
    pub(super) fn new(local: &'a StoppedNode, without: &'a [i32]) -> Self {
        let (pending, endpoints, responses, failures, controllers) = Default::default();
        let mut survey = Self { local, without, pending, endpoints, responses, failures, controllers };
        survey.add_controllers(local.config.voters.clone());
        let records = local.record.iter().chain(local.succession.record());
        survey.add_controllers(records.flat_map(|record| record.voters.clone()));
        for endpoint in local.backends.bootstrap_servers() {
            survey.add(None, NodeListener::Controller, endpoint);
        }
        survey
    }

    pub(super) fn add(&mut self, node: Option<NodeId>, listener: NodeListener, endpoint: String) {
        if node.is_none_or(|node| self.lacks(node)) && self.endpoints.insert(endpoint.clone()) {
            self.pending.push(Address { node, listener, endpoint });
        }
    }

    /// Adds the brokers of an image. A dedicated controller may not have the name of their listener, and then tries all.
    fn add_brokers(&mut self, image: &Image) {
        let config = &self.local.config;
        for broker in image.brokers.values() {
            let named = broker.endpoint(&config.inter_broker_listener);
            for endpoint in named.map_or(broker.endpoints.as_slice(), std::slice::from_ref) {
                let endpoint = Endpoint { host: endpoint.host.clone(), port: endpoint.port };
                self.add(Some(broker.node), NodeListener::InterBroker, endpoint.to_string());
            }
        }
    }

    /// Requests the reports of the added nodes, and of the voters in these reports. Returns whether any node was added.
    pub(super) async fn collect(&mut self) -> bool {
        let has_pending = !self.pending.is_empty();
        while !self.pending.is_empty() {
            let local = self.local;
            let requests = stream::iter(std::mem::take(&mut self.pending))
                .map(async |address| (request(local, &address).await, address));
            for (response, address) in requests.buffered(CONCURRENCY_MAX).collect::<Vec<_>>().await {
                match response {
                    Ok(Some((node, remote))) => self.record(address, node, remote),
                    Ok(None) => {}
                    Err(reason) => self.failures.push((address, reason)),
                }
            }
        }
        has_pending
    }

    /// Requests the reports that name an active controller again for a while: it may have failed a moment ago.
    async fn wait_for_detection(&mut self) {
        let clock = &self.local.runtime.clock;
        let deadline = clock.now().plus(DETECTION_TIMEOUT);
        for (node, remote) in self.responses.values_mut() {
            while node.report.controller.is_some() && clock.now() < deadline {
                clock.sleep(POLL_INTERVAL).await;
                let Ok(next) = remote.description(REQUEST_TIMEOUT).await else { break };
                *node = next;
            }
        }
    }

    /// Requests the reports again for a while if the `selected` voters are a majority without a controller: they may be
    /// electing one.
    pub(super) async fn wait_for_election(&mut self, selected: impl Fn(&NodeReport) -> bool) {
        let clock = &self.local.runtime.clock;
        let deadline = clock.now().plus(ELECTION_TIMEOUT);
        while clock.now() < deadline {
            let reports: Vec<_> = self.nodes().map(|node| node.report).filter(&selected).collect();
            if !matches!(recovery::check_no_majority(&reports), Err(RecoveryError::MajorityRemains(_))) {
                return;
            }
            clock.sleep(POLL_INTERVAL).await;
            for (node, remote) in self.responses.values_mut() {
                if let Ok(next) = remote.description(REQUEST_TIMEOUT).await {
                    *node = next;
                }
            }
        }
    }

    /// Checks that every running node has responded: one that has not may have the newest metadata, or a majority.
    pub(super) fn check_complete(&self) -> Result<(), CommandError> {
        let mut failures =
            self.failures.iter().filter(|(address, _)| address.node.is_none_or(|node| self.lacks(node)));
        let Some((Address { node, endpoint, .. }, reason)) = failures.next() else { return Ok(()) };
        let alternative = node.map(|node| format!(", or give the node up with --without {node}"));
        Err(CommandError::Unavailable(format!(
            "{endpoint} accepts connections, and sends no report: {reason}. A dedicated controller of a secured cluster needs \
             the brokers' inter.broker.listener.name and its credentials. Repeat the command{}",
            alternative.unwrap_or_default()
        )))
    }

    /// Checks that every node can read the first image of a new generation.
    pub(super) async fn check_releases(&self) -> Result<(), CommandError> {
        for (node, (_, remote)) in &self.responses {
            let supported = remote.require(MetadataVersion::Adoptions, REQUEST_TIMEOUT).await;
            if let Err(error @ RemoteError::EarlierRelease) = supported {
                return Err(CommandError::Refused(format!("node {node}: {error}")));
            }
        }
        Ok(())
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = Description> {
        self.responses.values().map(|(node, _)| node.clone())
    }

    pub(super) fn remotes(&self) -> Vec<(NodeId, RemoteNode)> {
        self.responses.iter().map(|(node, (_, remote))| (*node, remote.clone())).collect()
    }

    /// Returns `image`, or the newest one of the nodes. That may have further brokers, and one of them an even newer image.
    pub(super) async fn newest_image(&mut self, mut image: Arc<Image>) -> Result<Arc<Image>, CommandError> {
        loop {
            self.wait_for_detection().await;
            let reports: Vec<_> = self.nodes().map(|node| node.report).collect();
            if let Some(newest) = recovery::newest(&reports).filter(|newest| newest.index > image.index.0) {
                image = self.image(newest.node).await?;
            }
            self.add_brokers(&image);
            if !self.collect().await {
                return Ok(image);
            }
        }
    }

    /// Returns the image of a node that has responded, or of the local one.
    pub(super) async fn image(&self, node: i32) -> Result<Arc<Image>, CommandError> {
        let Some((_, remote)) = self.responses.get(&NodeId(node)) else {
            return Ok(self.local.image.clone());
        };
        let image = remote.image(IMAGE_TIMEOUT).await;
        image.map_err(|error| {
            CommandError::Unavailable(format!(
                "node {node} has not sent its metadata: {error}. Repeat the command; after a denial, first restart that node \
                 with --recovery"
            ))
        })
    }

    fn lacks(&self, node: NodeId) -> bool {
        node != self.local.config.node
            && !self.without.contains(&node.0)
            && !self.responses.contains_key(&node)
    }

    fn add_controllers(&mut self, controllers: impl IntoIterator<Item = (NodeId, String)>) {
        for (node, endpoint) in controllers {
            self.controllers.entry(node).or_insert_with(|| endpoint.clone());
            self.add(Some(node), NodeListener::Controller, endpoint);
        }
    }

    fn record(&mut self, address: Address, description: Description, remote: RemoteNode) {
        let node = NodeId(description.report.node);
        if !self.lacks(node) {
            return;
        }
        if matches!(address.listener, NodeListener::Controller) {
            self.controllers.insert(node, address.endpoint);
        }
        let voters = description.report.voters.clone();
        self.responses.insert(node, (description, remote));
        self.add_controllers(voters.into_iter().map(|(node, endpoint)| (NodeId(node), endpoint)));
    }
}

/// Returns `None` if the address accepts no connection.
async fn request(
    local: &StoppedNode,
    address: &Address,
) -> Result<Option<(Description, RemoteNode)>, String> {
    let (runtime, Address { listener, endpoint, .. }) = (&local.runtime, address);
    let probe = runtime.network.connect_within(endpoint, &runtime.clock, REQUEST_TIMEOUT).await;
    if !matches!(probe, Ok(Ok(_))) {
        return Ok(None);
    }
    let remote = RemoteNode::connect(runtime, *listener, endpoint, REQUEST_TIMEOUT).await;
    let remote = remote.map_err(|error| error.to_string())?;
    let deadline = runtime.clock.now().plus(REQUEST_TIMEOUT);
    loop {
        match remote.description(REQUEST_TIMEOUT).await {
            // The node is starting.
            Err(RemoteError::Rejected { error: ErrorCode::BROKER_NOT_AVAILABLE, .. })
                if runtime.clock.now() < deadline =>
            {
                runtime.clock.sleep(POLL_INTERVAL).await;
            }
            described => return Ok(Some((described.map_err(|error| error.to_string())?, remote))),
        }
    }
}
