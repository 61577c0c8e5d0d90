//! The state of a local replica and its transitions. Pure: the reconciler performs the actions. The common paths:
//!
//! ```text
//!   Stored ──► Loading ──► Running ◄──► Dormant ◄──► Absent
//!     │           │         │   ▲                      ▲
//!     │           │         │   └─────► Closed         │
//!     │           ▼         ▼             │            │
//!     └────────►  Removing  ◄─────────────┘            │
//!                    └─────────────────────────────────┘
//! ```
//! Directories are named after topics, so a state belongs to a *name*, which a topic shares with a deleted predecessor. At
//! most one job uses the files of a name. Changes of the metadata wait for that job, and apply with its result.
//!
//! Activation and eviction are not events: they compete with requests under the locks of the [dormant](super::dormant)
//! replicas. `R` is the handle of an open replica, which is only passed on.

use std::{collections::BTreeMap, path::PathBuf};

use super::load_queue::Priority;
use crate::{
    broker::storage::layout::{checkpoints::PartitionName, partition_dirs::Disposal},
    ids::{NodeId, PartitionId},
    log::wal::WalEntries,
    metadata::{
        Image,
        image::{Partition, Topic},
        internal_topics::is_internal,
        tiered::is_backed_up,
        version::{self, MetadataVersion},
    },
};

#[derive(Clone, Debug)]
pub(super) enum ReplicaState<R> {
    Absent,
    /// The name is in use on the disks, without a replica or a job.
    Stored,
    Loading,
    Dormant,
    /// In memory, though its log may be out of service.
    Running,
    /// In memory and out of service: the process has no permission to use or rename the files.
    Denied,
    /// The log moves to another log directory, and is loaded there.
    Closed(R),
    Removing,
}

/// A partition that an image places on this node.
#[derive(Clone, Copy)]
pub(super) struct Placement<'a> {
    pub(super) image: &'a Image,
    pub(super) node: NodeId,
    pub(super) topic: &'a Topic,
    pub(super) id: PartitionId,
    pub(super) partition: &'a Partition,
}

pub(super) enum Event<'a, R> {
    /// The partition is new on this node, or has changed.
    Placed(Placement<'a>),
    /// The partition was deleted, or has no replica on this node.
    Unplaced(PartitionId),
    /// The log is damaged, and an empty one can take its place.
    Replaceable(Placement<'a>),
    /// A read error has interrupted a change of the log, and the ISR needs it.
    Interrupted(Placement<'a>),
    /// The files belong to no replica.
    Orphaned(Disposal, Option<WalEntries>),
    Closed(R),
    /// With the placement of the loaded partition.
    Loaded(Option<Placement<'a>>, Loaded<R>),
    /// With the placement of any partition of this name, and the reason if a directory stays.
    Removed(Option<Placement<'a>>, Result<(), String>),
}

/// The result of loading a log.
pub(super) enum Loaded<R> {
    Replica(R),
    /// An earlier topic of the same name, or an interrupted creation, has left the files.
    Obsolete,
    /// The checkpoints or the WAL list the partition, and this directory is missing or empty.
    Missing(PathBuf),
    /// The log cannot be opened. With `is_denied`, the operator has to correct its permissions.
    OutOfService {
        reason: String,
        is_denied: bool,
    },
}

pub(super) enum Action<'a, R> {
    None,
    Load(Placement<'a>, Priority),
    AddDormant(Placement<'a>),
    AddEmpty(Placement<'a>),
    /// `replica` continues in the role of `closed`.
    AddLoaded {
        placed: Placement<'a>,
        replica: R,
        closed: Option<R>,
    },
    AddOutOfService(Placement<'a>, String),
    UpdateDormant(Placement<'a>),
    UpdateRunning(Placement<'a>),
    /// Cancels the partition's move and its wait to join the ISR.
    Cancel(PartitionId),
    /// Also ends the replica. [`Event::Orphaned`] follows if it has files: an append may create them until then.
    Stop(PartitionId),
    /// As [`Action::Stop`], and the files are kept under another name.
    Replace(Placement<'a>),
    /// Ends the replica, and loads its log again.
    Reopen(Placement<'a>),
    Remove(Disposal, Option<WalEntries>),
    /// Reports the loss of the only copy of a log, and removes its checkpoints.
    RemoveLost(PathBuf),
    /// Reports the reason why files stay.
    Keep(String),
}

impl<R> ReplicaState<R> {
    pub(super) fn next(self, event: Event<'_, R>) -> (Self, Action<'_, R>) {
        use ReplicaState::{Absent, Closed, Denied, Dormant, Loading, Removing, Running, Stored};
        match (self, event) {
            (Absent, Event::Placed(placed)) | (Removing, Event::Removed(Some(placed), Ok(()))) => {
                match placed.may_be_dormant() {
                    true => (Dormant, Action::AddDormant(placed)),
                    false => (Running, Action::AddEmpty(placed)),
                }
            }
            (Stored, Event::Placed(placed)) => (Loading, Action::Load(placed, placed.priority())),
            (Dormant, Event::Placed(placed)) => (Dormant, Action::UpdateDormant(placed)),
            (state @ (Running | Denied), Event::Placed(placed)) => (state, Action::UpdateRunning(placed)),
            (state @ (Loading | Closed(_) | Removing), Event::Placed(_)) => (state, Action::None),

            (Dormant | Running | Denied, Event::Unplaced(id)) => (Absent, Action::Stop(id)),
            (state, Event::Unplaced(id)) => (state, Action::Cancel(id)),

            (Running, Event::Replaceable(placed)) => (Absent, Action::Replace(placed)),
            (Denied, Event::Replaceable(_)) => (Denied, Action::None),
            (Running, Event::Interrupted(placed)) => (Loading, Action::Reopen(placed)),
            (Absent | Stored, Event::Orphaned(disposal, wal)) => (Removing, Action::Remove(disposal, wal)),

            (Running, Event::Closed(replica)) => (Closed(replica), Action::None),
            (Loading, Event::Loaded(placed, loaded)) => Self::after_load(placed, loaded, None),
            (Closed(closed), Event::Loaded(placed, loaded)) => Self::after_load(placed, loaded, Some(closed)),

            (Removing, Event::Removed(None, Ok(()))) => (Absent, Action::None),
            (Removing, Event::Removed(None, Err(reason))) => (Stored, Action::Keep(reason)),
            (Removing, Event::Removed(Some(placed), Err(reason))) => {
                let reason = format!("{reason}; move the directory away, and start this node again");
                (Denied, Action::AddOutOfService(placed, reason))
            }

            (state, _) => {
                debug_assert!(false, "the event belongs to a job or a replica that this state does not have");
                (state, Action::None)
            }
        }
    }

    fn after_load(
        placed: Option<Placement<'_>>,
        loaded: Loaded<R>,
        closed: Option<R>,
    ) -> (Self, Action<'_, R>) {
        let delete = (Self::Removing, Action::Remove(Disposal::Delete, None));
        let Some(placed) = placed else { return delete };
        match loaded {
            Loaded::Replica(replica) => (Self::Running, Action::AddLoaded { placed, replica, closed }),
            Loaded::OutOfService { reason, is_denied } => (
                if is_denied { Self::Denied } else { Self::Running },
                Action::AddOutOfService(placed, reason),
            ),
            Loaded::Missing(path) if placed.partition.replicas.len() == 1 => {
                (Self::Removing, Action::RemoveLost(path))
            }
            // As a leader with an empty log, the replica would truncate records that only others have now.
            Loaded::Missing(path) if !placed.partition.can_refetch(placed.node) => {
                let reason = format!(
                    "{} is missing, although the checkpoints of its log directory list it. The replica is restored from another one \
                     that has all records; if there is none, stop this node, put the directory back and start again",
                    path.display()
                );
                (Self::Running, Action::AddOutOfService(placed, reason))
            }
            Loaded::Missing(_) | Loaded::Obsolete => delete,
        }
    }

    /// Returns whether requests find the replica.
    pub(super) fn is_added(&self) -> bool {
        matches!(self, Self::Dormant | Self::Running | Self::Denied)
    }

    fn has_job(&self) -> bool {
        matches!(self, Self::Loading | Self::Closed(_) | Self::Removing)
    }
}

impl<'a> Placement<'a> {
    /// Returns the partition of a name, if it has a replica on `node`.
    pub(super) fn of(image: &'a Image, node: NodeId, (topic, index): &PartitionName) -> Option<Self> {
        Self::in_topic(image, node, image.topic(topic)?, *index)
    }

    pub(super) fn in_topic(image: &'a Image, node: NodeId, topic: &'a Topic, index: i32) -> Option<Self> {
        let partition = topic.partition(index).filter(|partition| partition.has_replica(node))?;
        Some(Self { image, node, topic, id: PartitionId { topic: topic.id, index }, partition })
    }

    /// Returns whether an election after a loss of metadata waits for this replica, whose log may be in a stray directory.
    pub(super) fn may_adopt_stray(&self) -> bool {
        self.partition.is_isr_unknown && !self.partition.has_lost_log(self.node)
    }

    /// Returns whether a reassignment may be adding this replica.
    pub(super) fn is_being_added(&self) -> bool {
        self.image.reassignments.contains_key(&self.id) && !self.partition.isr.contains(&self.node)
    }

    /// Leaders of older releases announce nothing, and coordinators hold the replicas of their topics. The bucket may have
    /// records of an empty replica.
    pub(super) fn may_be_dormant(&self) -> bool {
        version::of(self.image) >= MetadataVersion::DormantReplicas
            && !is_internal(&self.topic.name)
            && self.image.tiered.epoch(self.topic.id).is_none()
            && !is_backed_up(self.image, self.topic)
    }

    fn priority(&self) -> Priority {
        match self.partition.has_leader() && self.partition.leader != self.node {
            true => Priority::Follower,
            // Requests for coordinators do not look up replicas.
            false if is_internal(&self.topic.name) => Priority::Requested,
            false => Priority::Leader,
        }
    }
}

/// The states by name, except for absent, dormant and running replicas: the maps in which requests look them up show those.
/// So the table of a healthy node is empty after its start, with any number of partitions.
pub(super) struct StateTable<R> {
    states: BTreeMap<PartitionName, ReplicaState<R>>,
    jobs: usize,
}

impl<R: Clone> StateTable<R> {
    pub(super) fn new(stored: Vec<PartitionName>) -> Self {
        let mut states = BTreeMap::new();
        states.extend(stored.into_iter().map(|name| (name, ReplicaState::Stored)));
        Self { states, jobs: 0 }
    }

    pub(super) fn get(&self, name: &PartitionName) -> Option<ReplicaState<R>> {
        self.states.get(name).cloned()
    }

    pub(super) fn set(&mut self, name: &PartitionName, state: ReplicaState<R>) {
        self.jobs += usize::from(state.has_job());
        let before = match state {
            ReplicaState::Absent | ReplicaState::Dormant | ReplicaState::Running => self.states.remove(name),
            _ => self.states.insert(name.clone(), state),
        };
        self.jobs -= usize::from(before.is_some_and(|before| before.has_job()));
    }

    pub(super) fn has_jobs(&self) -> bool {
        self.jobs > 0
    }

    pub(super) fn stored(&self) -> Vec<PartitionName> {
        let stored = self.states.iter().filter(|(_, state)| matches!(state, ReplicaState::Stored));
        stored.map(|(name, _)| name.clone()).collect()
    }
}
