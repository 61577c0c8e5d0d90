//! The voters of a target are those of the source, so a switch and a change of the voters exclude each other.

use std::collections::BTreeMap;

use quorate_consensus::ids::NodeId;
use quorate_metadata::Image;
use quorate_protocol::errors::ErrorCode;

use crate::RequestError;

/// The voters of the current backend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceVoters {
    /// The active controller.
    pub active: NodeId,
    /// Controller listeners of the voters.
    pub listeners: BTreeMap<NodeId, String>,
    /// The backend is an external store, which lists only the controllers that run.
    pub is_external: bool,
    /// Describes a change of the voters in progress.
    pub change: Option<String>,
}

impl SourceVoters {
    /// Returns the voters of a target, or the reason why the switch is rejected.
    pub(super) fn of_target(
        &self,
        image: &Image,
        without: &[NodeId],
    ) -> Result<BTreeMap<i32, String>, String> {
        self.check_unchanged()?;
        let is_unlisted = |node: &NodeId| {
            let is_controller = image.brokers.get(node).is_some_and(|broker| broker.roles.controller);
            self.is_external && is_controller && !self.listeners.contains_key(node)
        };
        if let Some(node) =
            without.iter().find(|node| !self.listeners.contains_key(node) && !is_unlisted(node))
        {
            return Err(format!("node {node} is not a voter: omit '--without {node}'"));
        }
        if let Some(node) = image.brokers.keys().find(|node| is_unlisted(node) && !without.contains(node)) {
            return Err(format!("controller {node} is not running: start it, or add '--without {node}'"));
        }
        if without.contains(&self.active) {
            return Err(self.active_left_out());
        }
        let voters = self.listeners.iter().filter(|(node, _)| !without.contains(node));
        Ok(voters.map(|(node, listener)| (node.0, listener.clone())).collect())
    }

    pub(super) fn check_unchanged(&self) -> Result<(), String> {
        let Some(change) = &self.change else { return Ok(()) };
        Err(format!(
            "a change of the voters is in progress ({change}): switch once it is complete, or after removing the node with \
             'quorate consensus remove-voter'"
        ))
    }

    pub(super) fn active_left_out(&self) -> String {
        format!("node {0} is the active controller: stop it, or omit '--without {0}'", self.active)
    }
}

/// Checks that the voters may be changed.
///
/// # Errors
/// A switch is in progress.
pub fn check_change_of_voters(image: &Image) -> Result<(), RequestError> {
    let Some(switch) = image.switch.as_ref().filter(|switch| !switch.step.is_over()) else { return Ok(()) };
    let message = format!("the voters cannot change, because {}", switch.conflict());
    Err(RequestError::new(ErrorCode::INVALID_REQUEST, message))
}
