//! The connection of the active controller to the source of one mirror, and the jobs that requests give it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use futures_util::FutureExt as _;
use parking_lot::Mutex;
use quorate_protocol::errors::ErrorCode;

use super::{log_change, on_own_thread};
use crate::{
    broker::{
        controller::{ControllerServer, active_controller::ActiveController, request::not_controller},
        mirror_source::{SourceClient, SourceError, TopicConfigs, TopicMetadata},
    },
    controller::{RequestError, TopicPlanner, mirror::SourceTopic},
    ids::base64_id,
    metadata::{
        ApplyResult, Image, Rejection,
        mirror::{Mirror, MirrorError, action::TopicIds, command::MirrorChange},
    },
    planner::Placer,
};

/// The work of a request that needs the source.
pub(in crate::broker::controller) enum Job {
    /// Reads the cluster id for a new mirror.
    Identify,
    Refresh,
    Follow(TopicIds),
    Recreate(TopicIds),
}

/// The refreshes of a mirror run one at a time, so that an older state of the source does not replace a newer one.
#[derive(Default)]
pub(in crate::broker::controller) struct Turns(Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<Memory>>>>);

/// The state that one refresh leaves for the next.
#[derive(Default)]
pub(super) struct Memory {
    /// The last topic whose configs were compared in turn.
    pub(super) configs_after: String,
    /// The errors since the source was last reached.
    pub(super) errors: BTreeSet<String>,
    /// The log ends in the source at which the last batch was one of a return.
    pub(super) returned_ends: BTreeMap<(String, i32), i64>,
}

pub(in crate::broker::controller) struct Task {
    pub(super) server: Arc<ControllerServer>,
    controller: Arc<ActiveController>,
    pub(super) name: String,
    /// `None` before the mirror exists.
    cluster: Option<String>,
    pub(super) source: SourceClient,
    pub(super) turn: Arc<tokio::sync::Mutex<Memory>>,
}

impl Turns {
    fn of(&self, mirror: &str) -> Arc<tokio::sync::Mutex<Memory>> {
        let mut turns = self.0.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(mirror).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(mirror.to_owned(), Arc::downgrade(&turn));
        turn
    }
}

impl Task {
    /// Its connections run on the thread of the caller.
    pub(super) fn new(
        server: &Arc<ControllerServer>,
        controller: &Arc<ActiveController>,
        name: &str,
    ) -> Self {
        let cluster =
            server.node.image().mirrors.mirrors.get(name).map(|mirror| mirror.source_cluster.clone());
        Self {
            source: SourceClient::new(&server.node, name, cluster.as_deref())
                .with_tasks(server.node.runtime.tasks.here()),
            turn: controller.mirror_turns.of(name),
            server: server.clone(),
            controller: controller.clone(),
            name: name.to_owned(),
            cluster,
        }
    }

    /// Returns the cluster id of the source, and the changes that the request has to apply.
    pub(in crate::broker::controller) async fn run_job(
        server: &Arc<ControllerServer>,
        controller: &Arc<ActiveController>,
        name: &str,
        job: Job,
    ) -> Result<(String, Vec<MirrorChange>), RequestError> {
        let (owner, controller, name) = (server.clone(), controller.clone(), name.to_owned());
        let work = async move {
            let task = Self::new(&owner, &controller, &name);
            let changes = match job {
                Job::Identify => return Ok((task.identify().await?, Vec::new())),
                Job::Refresh => task.refresh(true).await.map(|()| Vec::new()),
                Job::Follow(ids) => task.plan_follow(&ids).await,
                Job::Recreate(ids) => task.plan_recreation(&ids).await,
            };
            Ok((task.cluster.unwrap_or_default(), changes?))
        };
        on_own_thread(&server.node, work.boxed()).await.unwrap_or_else(|| Err(not_controller()))
    }

    async fn identify(&self) -> Result<String, RequestError> {
        let cluster =
            self.source.metadata(Some(&[])).await.map_err(|error| self.unreadable(&error))?.cluster_id;
        if self.server.node.image().bootstrap.is_some_and(|own| base64_id(own.cluster) == cluster) {
            let message = format!(
                "The source {} is this cluster ({cluster}): correct bootstrap.servers in the source's file.",
                self.name
            );
            return Err(RequestError::new(ErrorCode::INVALID_REQUEST, message));
        }
        Ok(cluster)
    }

    /// Returns the mirror, unless it was deleted or has another source by now.
    pub(super) fn mirror(&self, image: &Image) -> Result<Arc<Mirror>, RequestError> {
        let mirror = image.mirrors.mirrors.get(self.name.as_str());
        let mirror = mirror.filter(|mirror| self.cluster.as_ref() == Some(&mirror.source_cluster));
        Ok(mirror.cloned().ok_or_else(|| MirrorError::UnknownMirror(self.name.clone()))?)
    }

    pub(super) fn planner<'a>(&'a self, image: &'a Image) -> TopicPlanner<'a> {
        let node = &self.server.node;
        TopicPlanner { image, node: node.id(), file: &node.config.file, rng: &node.runtime.rng }
    }

    pub(super) fn placer(&self) -> Placer {
        self.server.placer(&self.controller)
    }

    pub(super) fn unreadable(&self, error: &SourceError) -> RequestError {
        let code = match error {
            SourceError::OtherCluster { .. } => ErrorCode::INCONSISTENT_CLUSTER_ID,
            _ => ErrorCode::BROKER_NOT_AVAILABLE,
        };
        let name = &self.name;
        RequestError::new(
            code,
            format!("the source {name} cannot be read: {error}; see 'quorate mirror check {name}'"),
        )
    }

    /// Proposes a change, and waits until it is applied.
    pub(super) async fn commit(&self, change: MirrorChange) -> Result<(), RequestError> {
        let node = &self.server.node;
        let cluster = self.cluster.as_deref().unwrap_or_default();
        let command = change.command(&self.name, cluster, node.runtime.clock.wall_ms());
        match self.server.log.propose(self.controller.epoch, command.to_entry()).await? {
            // The next refresh finds the conflict.
            (_, ApplyResult::Rejected(Rejection::TopicExists(_) | Rejection::TopicCollides { .. })) => {}
            (_, ApplyResult::Rejected(rejection)) => return Err(rejection.into()),
            (index, _) => log_change(&node.image(), index, &command),
        }
        Ok(())
    }
}

pub(super) fn source_topic(name: &str, topic: &TopicMetadata, configs: TopicConfigs) -> SourceTopic {
    let leader_epochs = topic.partitions.iter().map(|partition| partition.leader_epoch.0).collect();
    let mut source = SourceTopic::new(name, topic.id, leader_epochs, configs.values);
    (source.overrides, source.replication_factor) = (configs.overrides, topic.replication_factor);
    source
}
