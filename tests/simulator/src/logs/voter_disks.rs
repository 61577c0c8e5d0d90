//! Identifies each voter by its disk, as the Raft backends do. A node with another disk is cut off in the log until it is added,
//! and observes meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{MembershipChange, MembershipError, NodeId, Status, ids::DirectoryId};

use super::{Location, MetadataLogs, Quorum};

#[derive(Default)]
pub(crate) struct VoterDisks {
    /// The disk with which each node has last become a voter.
    voted: BTreeMap<NodeId, DirectoryId>,
    running: BTreeMap<NodeId, DirectoryId>,
    removed_intact: Option<NodeId>,
}

impl MetadataLogs {
    /// Records the start of a process, or with `None` its end.
    pub(crate) fn set_running_disk(&self, node: NodeId, disk: Option<DirectoryId>) {
        let Some(mut disks) = self.voter_disks.as_ref().map(|disks| disks.lock()) else { return };
        disks.running.remove(&node);
        if let Some(disk) = disk.filter(|_| self.first.voters.contains_key(&node)) {
            disks.running.insert(node, disk);
            disks.voted.entry(node).or_insert(disk);
        }
    }

    /// Returns whether the node runs with another disk than the one with its votes.
    pub(crate) fn lacks_votes(&self, node: NodeId) -> bool {
        let Some(disks) = self.voter_disks.as_ref().map(|disks| disks.lock()) else { return false };
        disks.running.get(&node).is_some_and(|disk| disks.voted.get(&node) != Some(disk))
    }

    pub(crate) fn is_voter(&self, node: NodeId) -> bool {
        self.of(None).is_voter(node)
    }

    /// Returns whether the nodes have `controller.quorum.auto.join.enable`.
    pub(crate) fn replaces_voters(&self) -> bool {
        self.voter_disks.is_some() || self.is_real
    }

    /// Returns whether the other voters can replace a node that loses its disk.
    pub(crate) fn survives_loss_of(&self, node: NodeId) -> bool {
        // Only other controllers or a registry show an empty controller that the cluster has left its first generation.
        let is_first = self.begun().iter().all(|(_, record)| record.id.is_nil());
        let finds_log = self.first.voters.len() > 1 || self.location == Location::Store || is_first;
        (!self.is_real && finds_log) || self.first.voters.len() > 2 || !self.first.voters.contains_key(&node)
    }

    /// Returns whether no replacement of a voter is due or in progress in a log.
    pub(crate) fn has_all_votes(&self, log: &Quorum) -> bool {
        let is_empty =
            |node| self.lacks_votes(node) || matches!(log, Quorum::Raft(raft) if raft.is_empty(node));
        !self.replaces_voters()
            || self.first.voters.keys().all(|node| log.is_voter(*node) && !is_empty(*node))
    }

    pub(crate) fn removed_intact_voter(&self) -> Option<NodeId> {
        self.voter_disks.as_ref()?.lock().removed_intact
    }

    pub(super) fn emptied_voters(&self, status: &Status) -> Option<BTreeSet<NodeId>> {
        let is_emptied = |node: &NodeId| self.lacks_votes(*node) && !self.cut_off.lock().contains(node);
        self.voter_disks.as_ref().map(|_| status.voters.keys().copied().filter(is_emptied).collect())
    }

    /// Checks a removal, and admits the disk of a node that is added.
    pub(super) fn begin_change(
        &self,
        change: &MembershipChange,
        status: &Status,
    ) -> Result<(), MembershipError> {
        let Some(disks) = &self.voter_disks else { return Ok(()) };
        match change {
            MembershipChange::Remove(node)
                if status.voters.contains_key(node) && !self.lacks_votes(*node) =>
            {
                disks.lock().removed_intact = Some(*node);
            }
            MembershipChange::Add { node, .. } if !status.voters.contains_key(node) => {
                let disk = disks.lock().running.get(node).copied();
                let Some(disk) = disk.filter(|_| !self.cut_off.lock().contains(node)) else {
                    return Err(MembershipError::Rejected(format!("node {node} does not respond")));
                };
                disks.lock().voted.insert(*node, disk);
                self.of(None).heal(*node);
            }
            _ => {}
        }
        Ok(())
    }
}
