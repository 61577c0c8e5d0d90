//! The state of a node, as its HTTP listener and DescribeStatus report it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use quorate_client::status::{self, Runbook, Warning};
use quorate_consensus::{
    ids::LogIndex,
    runtime::{Clock, Moment},
};
use quorate_core::{
    broker::{Broker, BrokerState},
    handler::{Handlers, node_tiers},
    metadata::offline,
};
use tokio_util::sync::CancellationToken;

use crate::{
    health::{
        catch_up,
        leader_tracker::LeaderTracker,
        readiness::{Progress, Readiness, all_warnings, readiness},
        warnings,
    },
    http::{Page, StatusSource},
    metrics::{Exporter, Format, View},
    network::certificates::Certificates,
};

/// A description visits all running replicas, so all requests within this time share one.
const DESCRIPTION_AGE_MAX: Duration = Duration::from_secs(1);

/// Collects the state of the node for `/readyz`, `/metrics` and DescribeStatus.
pub(super) struct NodeStatus {
    broker: Arc<Broker>,
    pub(super) leader: LeaderTracker,
    exporter: Arc<Exporter>,
    certificates: Arc<Certificates>,
    pub(super) is_stopping: CancellationToken,
    /// Stays set, so that the failure of another node does not make this one unready. The readiness log polls it.
    has_caught_up: AtomicBool,
    /// The warnings about partitions, for the image of this index.
    partition_warnings: Mutex<(LogIndex, Vec<Warning>)>,
    /// The warnings about tiered storage, with their time.
    tier_warnings: Mutex<Option<(Moment, Vec<Warning>)>>,
    started: Moment,
    started_at_ms: i64,
    description: Mutex<Option<(Moment, Bytes)>>,
}

impl NodeStatus {
    pub(super) fn new(broker: Arc<Broker>, exporter: Arc<Exporter>, certificates: Arc<Certificates>) -> Self {
        Self {
            leader: LeaderTracker::new(broker.node(), Clock::system()),
            started: broker.runtime.clock.now(),
            started_at_ms: broker.runtime.clock.wall_ms(),
            description: Mutex::default(),
            broker,
            exporter,
            certificates,
            is_stopping: CancellationToken::new(),
            has_caught_up: AtomicBool::new(false),
            partition_warnings: Mutex::default(),
            tier_warnings: Mutex::default(),
        }
    }

    /// Serves the part of DescribeStatus that is about the node.
    pub(super) fn expose(self: &Arc<Self>, handlers: &Handlers) {
        // The exporter refers to the handlers.
        let status = Arc::downgrade(self);
        handlers.expose_node_status(move || Some(status.upgrade()?.recent_description()));
    }

    fn recent_description(&self) -> Bytes {
        let mut kept = self.description.lock();
        let now = self.broker.runtime.clock.now();
        kept.take_if(|(described_at, _)| now.since(*described_at) >= DESCRIPTION_AGE_MAX);
        kept.get_or_insert_with(|| (now, self.describe(now).to_bytes())).1.clone()
    }

    fn describe(&self, now: Moment) -> status::NodeStatus {
        let progress = self.progress();
        let readiness = readiness(self.broker.node(), &progress);
        let peers = progress.status.iter().flat_map(|status| &status.peers);
        let missing = peers.filter(|peer| peer.problem.is_some()).map(|peer| {
            Warning::new(
                Runbook::PeerUnresponsive,
                format!("a member of the quorum does not respond: {peer}"),
            )
        });
        status::NodeStatus {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            started_at_ms: self.started_at_ms,
            uptime_ms: now.since(self.started).as_millis() as u64,
            is_ready: readiness.ready,
            state: serde_json::json!(readiness.state).as_str().unwrap_or_default().to_owned(),
            reason: readiness.reason,
            warnings: all_warnings(&progress).into_iter().chain(missing).collect(),
            backend: readiness.backend.unwrap_or_default(),
            controller: readiness.leader,
            epoch: readiness.epoch,
            leaderless_ms: readiness.leaderless_ms,
            leader_changes: self.leader.history(),
            ..self.exporter.summary()
        }
    }

    /// Caches the warnings. Readiness is checked several times in a second, and the image may be large.
    fn partition_warnings(&self) -> Vec<Warning> {
        let image = self.broker.image_arc();
        let mut described = self.partition_warnings.lock();
        if described.0 != image.index {
            let (out_of_sync, has_offline) = self.broker.count(|tally| {
                (warnings::out_of_sync_replicas(tally, self.broker.node()), tally.cluster().offline > 0)
            });
            let all = warnings::with_runbooks(vec![
                (Runbook::OfflinePartitions, has_offline.then(|| offline::summary(&image)).flatten()),
                (Runbook::UnderReplicated, out_of_sync),
                (Runbook::UnderMinIsr, warnings::lowered_min_isr(&image)),
                (Runbook::PausedCleanup, warnings::paused_cleanup(&image)),
            ]);
            *described = (image.index, all.collect());
        }
        described.1.clone()
    }

    /// Caches the warnings, which need a visit of all tiered replicas.
    fn tier_warnings(&self) -> Vec<Warning> {
        let (mut kept, now) = (self.tier_warnings.lock(), self.broker.runtime.clock.now());
        kept.take_if(|(described_at, _)| now.since(*described_at) >= DESCRIPTION_AGE_MAX);
        kept.get_or_insert_with(|| (now, status::tier_warnings(&node_tiers(&self.broker)))).1.clone()
    }

    fn progress(&self) -> Progress {
        let broker = &self.broker;
        let leader = self.leader.now();
        let applied = *broker.applied().borrow();
        let state = *broker.state().borrow();
        let hanging_disk = broker.hanging_disk_warning();
        Progress {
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
            unaccepted_loss: broker.unaccepted_loss(),
            founding_problem: broker.founding_problem(),
            join_problem: broker.join_problem(),
            full_dirs: broker.full_directories(),
            warnings: self
                .partition_warnings()
                .into_iter()
                .chain(warnings::with_runbooks(vec![
                    (Runbook::HangingDisk, hanging_disk),
                    (Runbook::OfflineReplicas, warnings::offline_directories(broker)),
                    (Runbook::OfflineReplicas, warnings::out_of_service_replicas(broker)),
                    (Runbook::Voters, warnings::unlisted_voters(broker)),
                    (Runbook::Voters, warnings::missing_vote(broker)),
                ]))
                .chain(self.tier_warnings())
                .chain(self.certificates.errors().map(|error| Warning::new(Runbook::Certificates, error)))
                .collect(),
        }
    }
}

impl StatusSource for NodeStatus {
    fn readiness(&self) -> Readiness {
        let mut readiness = readiness(self.broker.node(), &self.progress());
        if !self.has_caught_up.load(Relaxed) {
            readiness.catching_up = catch_up::awaited(&self.broker);
            self.has_caught_up.fetch_or(readiness.ready && readiness.catching_up.is_none(), Relaxed);
        }
        readiness
    }

    fn metrics(&self, view: View, format: Format) -> BoxFuture<'_, Page> {
        Box::pin(self.exporter.node_page(self.leader.now(), view, format))
    }

    fn client_metrics(&self, format: Format) -> Option<Page> {
        self.exporter.clients_page(format)
    }
}
