//! `quorate consensus rejoin`: returns a node to the generation that its cluster runs, and keeps its records.

use std::sync::Arc;

use super::{
    node::{CommandError, StoppedNode},
    survey::Survey,
};
use crate::{
    broker::{
        metadata_log::{
            record,
            stopped_node::{self, NextGeneration},
            succession,
        },
        storage::meta_properties::MetaProperties,
    },
    metadata::{
        Image,
        generation::Generation,
        recovery::{self, RecoveryError},
        report::NodeReport,
    },
};

/// The change that returns a node to its cluster.
#[non_exhaustive]
pub enum Rejoin {
    /// The node follows the cluster by itself.
    Nothing,
    /// The node drops the prepared generation with this number, which the cluster has not used.
    Abandon(u64),
    /// The node gives up its metadata.
    #[non_exhaustive]
    Join {
        /// The generation of the cluster.
        generation: Box<Generation>,
        /// The metadata that replaces the node's; empty if no node runs.
        image: Arc<Image>,
        /// The generation has voters, and this node is none of them.
        lacks_vote: bool,
    },
}

impl StoppedNode {
    /// Compares this node with the running cluster.
    ///
    /// # Errors
    /// If no controller of the cluster is active, or this node has another history.
    pub async fn plan_rejoin(&self) -> Result<Rejoin, CommandError> {
        self.check_is_no_drill()?;
        let mut survey = Survey::new(self, &[]);
        survey.collect().await;
        // Without an active controller, this node may have the last image of the cluster.
        let running = survey.nodes().map(|node| node.report).filter(|report| report.controller.is_some());
        let Some(report) = running.max_by_key(|report| (recovery::losses(report), report.number)) else {
            survey.check_complete()?;
            if let Some(generation) = self.superseding_in_registry().await? {
                return Ok(Rejoin::Join {
                    generation: generation.into(),
                    image: Arc::default(),
                    lacks_vote: false,
                });
            }
            return Err(CommandError::Refused(
                "no node of controller.quorum.voters has an active controller: start the recovered cluster first".to_owned(),
            ));
        };
        self.check_not_superseded(&report)?;
        let own = self.position();
        let prepared = own.prepared.as_deref();
        match report.generation.clone() {
            Some(running) if prepared.is_some_and(|own| record::descends(&running, own)) => {
                Ok(Rejoin::Nothing)
            }
            Some(running) if self.has_to_rejoin(&running)? => {
                let lacks_vote =
                    self.backends.stores_votes(&running.kind) && !report.voters.contains_key(&own.node.0);
                Ok(Rejoin::Join {
                    generation: running.into(),
                    image: survey.image(report.node).await?,
                    lacks_vote,
                })
            }
            _ => Ok(prepared.map_or(Rejoin::Nothing, |prepared| Rejoin::Abandon(prepared.number))),
        }
    }

    /// Carries out a plan. `dirs` are the node's log directories.
    ///
    /// # Errors
    /// [`CommandError::Disk`].
    pub async fn rejoin(&self, plan: &Rejoin, dirs: &mut [MetaProperties]) -> Result<(), CommandError> {
        match plan {
            Rejoin::Nothing => Ok(()),
            Rejoin::Abandon(_) => {
                Ok(succession::remove_prepared(&*self.runtime.disk, &self.config.metadata_dir)?)
            }
            Rejoin::Join { generation, .. } => self.join(generation, dirs).await,
        }
    }

    pub(super) async fn join(
        &self,
        generation: &Generation,
        dirs: &mut [MetaProperties],
    ) -> Result<(), CommandError> {
        let next = NextGeneration::Join(generation);
        Ok(stopped_node::enter_generation(&self.runtime, &self.config.metadata_dir, dirs, next).await?)
    }

    /// Returns the later generation in the backend's store, whose log needs no running node.
    async fn superseding_in_registry(&self) -> Result<Option<Generation>, CommandError> {
        let own = self.position();
        let backend =
            self.succession.superseded_by.as_ref().map_or(&self.config.backend, |record| &record.backend);
        let registry = self.open_registry(backend).await.ok().flatten();
        let started = registry.and_then(|registry| registry.found.started);
        let is_latest = |started: &Generation| {
            own.superseded_by.as_ref().is_none_or(|known| known.rank() <= started.rank())
        };
        match started.filter(|started| own.precedes_loss(started) && is_latest(started)) {
            Some(started) => Ok(self.has_to_rejoin(&started)?.then_some(started)),
            None => Ok(None),
        }
    }

    /// The running nodes may be an old majority that has not reached the recovered ones.
    fn check_not_superseded(&self, running: &NodeReport) -> Result<(), CommandError> {
        let own = self.describe(self.succession.superseded_by.as_ref()).report;
        if own.cluster.is_empty() || recovery::losses(&own) <= recovery::losses(running) {
            return Ok(());
        }
        if own.cluster != running.cluster {
            return Err(RecoveryError::OtherCluster(running.node).into());
        }
        Err(CommandError::Refused(format!(
            "node {} runs generation {}, which generation {} has replaced: stop the nodes of the old generation, and start \
             the recovered cluster first. If that is lost, run 'quorate consensus recover' here",
            running.node, running.number, own.number
        )))
    }

    pub(super) fn has_to_rejoin(&self, running: &Generation) -> Result<bool, CommandError> {
        let own = self.settled();
        let has_diverged = |served: &Generation| {
            record::have_diverged(served, running)
                && !record::has_considered(running, served, self.config.node)
        };
        if self.image.generation.as_deref().is_some_and(has_diverged) {
            let unused = own.number.max(running.number).saturating_add(1);
            return Err(RecoveryError::OtherHistory { own: own.number, unused }.into());
        }
        Ok(recovery::has_to_rejoin(&own, &self.image, running)? || self.is_record_damaged)
    }
}
