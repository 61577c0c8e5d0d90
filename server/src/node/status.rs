//! The state of a node, as its HTTP listener reports it.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use quorate_consensus::{ids::LogIndex, runtime::Clock};
use quorate_core::{
    broker::{Broker, BrokerState},
    metadata::offline,
};
use tokio_util::sync::CancellationToken;

use crate::{
    health::{
        leader_tracker::LeaderTracker,
        readiness::{Progress, Readiness, readiness},
        warnings,
    },
    http::{Page, StatusSource},
    metrics::{Exporter, Format},
    network::certificates::Certificates,
};

/// Collects the state of the node for `/readyz` and `/metrics`.
pub(super) struct NodeStatus {
    broker: Arc<Broker>,
    pub(super) leader: LeaderTracker,
    exporter: Arc<Exporter>,
    certificates: Arc<Certificates>,
    pub(super) is_stopping: CancellationToken,
    /// The warnings about partitions, for the image of this index.
    partition_warnings: Mutex<(LogIndex, Vec<String>)>,
}

impl NodeStatus {
    pub(super) fn new(broker: Arc<Broker>, exporter: Arc<Exporter>, certificates: Arc<Certificates>) -> Self {
        Self {
            leader: LeaderTracker::new(broker.node(), Clock::system()),
            broker,
            exporter,
            certificates,
            is_stopping: CancellationToken::new(),
            partition_warnings: Mutex::default(),
        }
    }

    /// Caches the warnings. Readiness is checked several times in a second, and the image may be large.
    fn partition_warnings(&self) -> Vec<String> {
        let image = self.broker.image_arc();
        let mut described = self.partition_warnings.lock();
        if described.0 != image.index {
            let out_of_sync = warnings::out_of_sync_replicas(&image, self.broker.node());
            let all = [offline::summary(&image), out_of_sync, warnings::paused_cleanup(&image)];
            *described = (image.index, all.into_iter().flatten().collect());
        }
        described.1.clone()
    }
}

impl StatusSource for NodeStatus {
    fn readiness(&self) -> Readiness {
        let broker = &self.broker;
        let leader = self.leader.now();
        let applied = *broker.applied().borrow();
        let state = *broker.state().borrow();
        let hanging_disk = broker.hanging_disk_warning();
        let progress = Progress {
            cluster: broker.image().bootstrap.map(|bootstrap| bootstrap.cluster),
            status: broker.consensus().map(|consensus| consensus.status()),
            leader,
            generation: broker.generation_report(),
            switch: broker.image().switch.clone(),
            is_caught_up: applied.controller.is_some_and(|(epoch, _)| epoch == leader.epoch),
            is_unfenced: !broker.config.roles.broker
                || (state == BrokerState::Running && hanging_disk.is_none()),
            is_stopping: self.is_stopping.is_cancelled(),
            fatal: broker.fatal().borrow().clone(),
            full_dirs: broker.full_directories(),
            warnings: self
                .partition_warnings()
                .into_iter()
                .chain(hanging_disk)
                .chain(warnings::out_of_service_replicas(broker))
                .chain(warnings::unlisted_voters(broker))
                .chain(warnings::missing_vote(broker))
                .chain(self.certificates.errors())
                .collect(),
        };
        readiness(broker.node(), &progress)
    }

    fn metrics(&self, format: Format) -> BoxFuture<'_, Page> {
        Box::pin(self.exporter.node_page(self.leader.now(), format))
    }

    fn client_metrics(&self, format: Format) -> Option<Page> {
        self.exporter.clients_page(format)
    }
}
