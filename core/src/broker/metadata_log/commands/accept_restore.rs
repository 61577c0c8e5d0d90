//! `quorate consensus accept-restore`: a recovery after the backend's store was restored from an old backup.
//!
//! It runs on every node while all are stopped, so the nodes meet in the registry: each run adds its node to the generation that
//! waits there, and makes its image the origin if that has more of the lost entries.

use uuid::Uuid;

use super::{
    node::{CommandError, Plan, StoppedNode},
    recover::{add_participants, lower_bound, waiting},
};
use crate::{
    broker::{metadata_log::stopped_node, storage::meta_properties::MetaProperties},
    ids::NodeId,
    metadata::{
        Image,
        generation::{Generation, Loss},
        recovery::{self, NewLog},
    },
};

/// The change that makes a node continue after the restore of the store.
#[non_exhaustive]
pub enum Acceptance {
    /// The store has all entries of this node, and no other node has found a loss.
    NoLoss,
    /// The node takes part in the generation with this number already.
    Nothing(u64),
    /// The generation has started without this node, which gives up its metadata.
    Join(Box<Generation>),
    /// The node joins the generation that waits, or begins one. It gives up an image that is beyond the origin.
    Prepare(Box<Plan>),
}

impl StoppedNode {
    /// Plans the acceptance onto `log`. `has_lost_entries` is the result of comparing this node's image with the store.
    ///
    /// # Errors
    /// If the backend has no registry, or the comparison has failed and is needed.
    pub async fn plan_acceptance(
        &self,
        log: NewLog,
        has_lost_entries: Result<bool, String>,
        id: Uuid,
    ) -> Result<Acceptance, CommandError> {
        let no_store =
            || CommandError::Refused(format!("{} keeps the metadata log on the nodes", log.backend));
        let (registry, own) =
            (self.open_registry(&log.backend).await?.ok_or_else(no_store)?, self.position());
        own.cluster.into_iter().try_for_each(|cluster| registry.check_cluster(cluster))?;
        let (waiting, origin) = waiting(Some(&registry)).await?.unzip();
        let origin = origin.unwrap_or_default();
        let started = registry.found.started.as_ref();
        if let Some(started) = started.filter(|started| waiting.is_none() && own.precedes_loss(started)) {
            let is_admitted = own.check_admission(started).is_ok() || !self.has_to_rejoin(started)?;
            return Ok(if is_admitted {
                Acceptance::Nothing(started.number)
            } else {
                Acceptance::Join(started.clone().into())
            });
        }
        let origin = match &waiting {
            Some(waiting)
                if own.cluster.is_none() || (is_survivor(waiting, own.node) && own.index <= origin.index) =>
            {
                return Ok(Acceptance::Nothing(waiting.number));
            }
            Some(_) if own.index <= origin.index => origin,
            _ if has_lost_entries.map_err(CommandError::Unavailable)? => self.image.clone(),
            Some(_) => origin,
            None => return Ok(Acceptance::NoLoss),
        };
        let node = self.describe_for(&log, true);
        let mut reports: Vec<_> = [node.as_survivor()].into_iter().chain(started.map(lower_bound)).collect();
        waiting.iter().for_each(|waiting| add_participants(&mut reports, waiting, &[]));
        let mut generation = recovery::plan_recovery(&reports, &origin, log, id)?;
        generation.loss.iter_mut().for_each(|loss| wait_for_complete_replicas(loss, &origin));
        let (nodes, registry) = (vec![node], Some(registry));
        Ok(Acceptance::Prepare(Box::new(Plan { generation, origin, nodes, remotes: Vec::new(), registry })))
    }

    /// Carries out a plan. `dirs` are the node's log directories, and `on_wait` is as in [`StoppedNode::prepare`].
    ///
    /// # Errors
    /// [`CommandError`].
    pub async fn accept(
        &self,
        plan: &Acceptance,
        dirs: &mut [MetaProperties],
        on_wait: impl FnOnce(NodeId),
    ) -> Result<(), CommandError> {
        match plan {
            Acceptance::NoLoss | Acceptance::Nothing(_) => Ok(()),
            Acceptance::Join(generation) => self.join(generation, dirs).await,
            Acceptance::Prepare(plan) => {
                self.prepare(plan, on_wait).await?;
                if self.image.index > plan.origin.index {
                    stopped_node::set_images_aside(&self.runtime, &self.config.metadata_dir)?;
                }
                Ok(())
            }
        }
    }
}

/// A node on which the command has not run may be down, or next in turn. It is not absent if an incomplete replica would lead.
fn wait_for_complete_replicas(loss: &mut Loss, origin: &Image) {
    for partition in origin.topics.values().flat_map(|topic| &topic.partitions) {
        let complete = || partition.isr.iter().chain(&partition.elr);
        let survives = |node: &NodeId| loss.survivors.contains(node);
        // A partition without any survivor waits for all its brokers anyway.
        if partition.replicas.iter().any(survives) && !complete().any(survives) {
            loss.absent.retain(|absent| !complete().any(|node| node == absent));
        }
    }
}

fn is_survivor(generation: &Generation, node: NodeId) -> bool {
    generation.loss.as_ref().is_some_and(|loss| loss.survivors.contains(&node))
}
