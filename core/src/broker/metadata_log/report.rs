//! Describes a node's generation and its target, for other nodes, the active controller and the operator.

use std::{sync::Arc, time::Duration};

use quorate_consensus::{Leader, Status};

use super::{MetadataLog, controllers, second_backend::Target};
use crate::{
    broker::node::ControllerLocation,
    metadata::{
        Image,
        report::{Description, Holdings, NodeReport, Stage, TargetReport},
    },
};

impl MetadataLog {
    /// Returns the report of this node.
    #[must_use]
    pub fn report(&self) -> NodeReport {
        let (own, status, stage) = (self.position(), self.consensus.status(), self.stage());
        let copy_problem = || self.adoption.borrow().problem.clone().filter(|_| stage == Stage::Adopting);
        let controller = match &*self.node.controller_location.borrow() {
            ControllerLocation::Unknown => None,
            ControllerLocation::Local { .. } => Some(self.node.id().0),
            ControllerLocation::Remote { node, .. } => Some(node.0),
        };
        let (target, record_problem) = (self.target.lock().clone(), self.record_problem.lock().clone());
        let latest = own.prepared.or(own.superseded_by);
        NodeReport {
            cluster: own.cluster.map(Vec::from).unwrap_or_default(),
            number: latest.as_ref().map_or(own.number, |latest| latest.number.max(own.number)),
            generation: latest.or(own.record).as_deref().cloned(),
            stage,
            problem: record_problem
                .or_else(copy_problem)
                .or_else(|| self.recovery.problem())
                .or_else(|| self.rival.lock().clone()),
            controller,
            quorum_contact_ms: quorum_contact_ms(&status),
            is_controller: self.node.config.roles.controller,
            backend: self.backend_name(),
            target: target.map(|target| self.target_report(&target)),
            voters: self
                .controller_listeners(status.voters)
                .into_iter()
                .map(|(node, listener)| (node.0, listener))
                .collect(),
            ..NodeReport::of(self.node.id(), &self.offered_image())
        }
    }

    /// Returns the report, with the data that this node could contribute to a recovery.
    pub(crate) fn description(&self) -> Description {
        let (status, source) = (self.consensus.status(), self.current.backends.source());
        let has_votes = source.is_some_and(|source| source.stores_votes(status.backend))
            && status.bootstrap.is_none()
            && self.has_adopted();
        Description::new(self.report(), Holdings::new(!has_votes, self.position().is_emptied))
    }

    /// Returns the image for other nodes: the origin of the prepared generation, or else this node's own.
    pub(crate) fn offered_image(&self) -> Arc<Image> {
        let origin = self.succession.lock().origin().cloned();
        origin.unwrap_or_else(|| self.node.image_arc())
    }

    /// Requests the report of the node with this controller listener.
    pub(crate) async fn describe(&self, endpoint: &str, timeout: Duration) -> Result<NodeReport, String> {
        Ok(controllers::describe_one(self, endpoint, timeout).await?.1.report)
    }

    /// The name of the current backend.
    pub(crate) fn backend_name(&self) -> String {
        self.current
            .record()
            .map_or_else(|| self.node.config.backend.clone(), |record| record.backend.clone())
    }

    /// Resolves the name of a backend in this node's configuration.
    pub(crate) async fn backend_kind(&self, name: &str) -> Result<String, String> {
        let name = name.to_owned();
        self.current.backends.call(move |backends| backends.kind(&name)).await
    }

    /// Completes a round trip to a quorum of the target. The caller limits the time.
    pub(crate) async fn confirm_target(&self) -> Result<(), String> {
        let id = self.target.lock().as_ref().map(|target| target.record.id);
        let backend = id
            .and_then(|id| self.current.backends.find(Some(id)))
            .ok_or("this node does not run the target")?;
        backend.handle.read_barrier().await.map(drop).map_err(|error| error.to_string())
    }

    pub(super) fn stage(&self) -> Stage {
        if self.recovery.is_waiting() {
            Stage::Recovery
        } else if !*self.has_discovered.borrow() {
            Stage::Discovering
        } else if self.has_adopted() {
            Stage::Running
        } else {
            Stage::Adopting
        }
    }

    fn target_report(&self, target: &Target) -> TargetReport {
        let (number, id, name) = (target.record.number, target.record.id, &target.record.backend);
        let report = TargetReport {
            number,
            id: id.into(),
            failure: target.failure.get().cloned(),
            ..TargetReport::default()
        };
        let Some(backend) = self.current.backends.find(Some(id)) else {
            return TargetReport { waiting_for: Some(format!("the start of {name}")), ..report };
        };
        let (status, progress) = (backend.handle.status(), target.progress.borrow().clone());
        let leader = backend.handle.leader_events().last().map_or(Leader::Unknown, |event| event.leader);
        let waiting_for = if leader == Leader::Unknown || status.is_observer {
            Some(status.waiting_for())
        } else {
            (!progress.is_rehearsed)
                .then(|| progress.problem.unwrap_or_else(|| format!("a copy of the metadata in {name}")))
        };
        TargetReport {
            log_id: status.log_id.map(|log_id| log_id.0.to_vec()).unwrap_or_default(),
            is_ready: waiting_for.is_none() && report.failure.is_none(),
            is_leader: matches!(leader, Leader::Me { .. }),
            quorum_contact_ms: quorum_contact_ms(&status),
            waiting_for,
            ..report
        }
    }
}

fn quorum_contact_ms(status: &Status) -> Option<u64> {
    status.quorum_contact_age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX))
}
