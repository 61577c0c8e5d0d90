//! Moves of replicas between the log directories of this node (KIP-113).
//!
//! The [`mover`] copies one log at a time while its replica serves. Then the reconciler closes the replica, the mover copies
//! the rest and [switches the directories](crate::broker::storage::layout::future_dir), and the reconciler loads the log. The
//! controller takes no part: the metadata does not contain the log directory of a replica.
//!
//! The rename of the old directory commits a move. The replica is closed for the switch so that it never has entries in
//! two WALs.

pub(super) mod mover;
#[cfg(test)]
mod moves_test;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use quorate_protocol::errors::ErrorCode;
use tokio::sync::oneshot;

use crate::{
    broker::{
        replication::Replication,
        storage::layout::{checkpoints::PartitionName, log_directory::LogDirectory},
    },
    ids::{Offset, PartitionId},
    metadata::{configs::keys::CORDONED_LOG_DIRS, cordon},
    partition::{replica::Replica, work_queue::WorkQueue},
    runtime::watch,
};

/// Limits the preferred directories. A forgotten one costs a move, because clients repeat their request.
const PREFERRED_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct Moves {
    /// Locked before the dormant replicas.
    moves: Mutex<BTreeMap<PartitionId, Arc<Move>>>,
    /// The log directories for replicas that this node does not have yet.
    preferred: Mutex<BTreeMap<PartitionName, Arc<LogDirectory>>>,
    /// Changes when a move is requested, and when a closed replica serves again.
    pub(crate) changes: watch::Sender<()>,
    pub(super) switches: WorkQueue<Switch>,
}

/// A request of the mover to the reconciler.
pub(super) enum Switch {
    /// The sender gets the result of [`Replica::close`].
    Close(Arc<Replica>, oneshot::Sender<bool>),
    Reopen {
        closed: Arc<Replica>,
        is_moved: bool,
    },
}

struct Move {
    replica: Arc<Replica>,
    source: Arc<LogDirectory>,
    destination: Arc<LogDirectory>,
    /// The bytes per second of the producers, for a move of the balancer; `None` for that of an operator.
    automatic_rate: Option<u64>,
    status: Mutex<Status>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Status {
    phase: Phase,
    size_bytes: u64,
    end: Offset,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Queued,
    Copying,
    /// The replica may be closed, and the move cannot be cancelled.
    Switching,
}

/// The copy of a moving replica.
pub(crate) struct FutureReplica {
    pub(crate) current: Arc<Replica>,
    pub(crate) directory: PathBuf,
    pub(crate) size_bytes: u64,
    pub(crate) end: Offset,
}

impl Move {
    fn phase(&self) -> Phase {
        self.status.lock().phase
    }
}

impl Moves {
    pub(crate) fn future_replicas(&self) -> Vec<FutureReplica> {
        let describe = |one: &Arc<Move>| {
            let Status { size_bytes, end, .. } = *one.status.lock();
            FutureReplica {
                current: one.replica.clone(),
                directory: one.destination.path.clone(),
                size_bytes,
                end,
            }
        };
        self.moves.lock().values().map(describe).collect()
    }

    /// Returns whether the log cleaner has to skip the partition: the copy could keep a record and miss its tombstone.
    pub(crate) fn is_copying(&self, partition: PartitionId) -> bool {
        self.moves.lock().get(&partition).is_some_and(|one| one.phase() != Phase::Queued)
    }

    /// Returns the source and the destination of each move, and whether it is automatic.
    pub(super) fn requested(&self) -> Vec<(PathBuf, PathBuf, bool)> {
        let describe = |one: &Arc<Move>| {
            (one.source.path.clone(), one.destination.path.clone(), one.automatic_rate.is_some())
        };
        self.moves.lock().values().map(describe).collect()
    }

    /// Returns whether a replica may be closed, so that a shutdown does not sync it.
    pub(crate) fn is_switching(&self) -> bool {
        self.moves.lock().values().any(|one| one.phase() == Phase::Switching)
    }

    /// Runs `work` unless the partition is moving. No move begins meanwhile.
    pub(super) fn unless_moving(&self, partition: PartitionId, work: impl FnOnce()) {
        let moves = self.moves.lock();
        if !moves.contains_key(&partition) {
            work();
        }
    }

    pub(super) fn take_preferred(&self, name: &PartitionName) -> Option<Arc<LogDirectory>> {
        self.preferred.lock().remove(name)
    }

    /// Cancels the move of a removed replica, unless it may be closed.
    pub(super) fn cancel(&self, partition: PartitionId) {
        let mut moves = self.moves.lock();
        if moves.get(&partition).is_some_and(|one| one.phase() != Phase::Switching) {
            moves.remove(&partition);
        }
    }

    /// Ends a move whose replica was closed.
    pub(super) fn complete(&self, partition: PartitionId) {
        self.moves.lock().remove(&partition);
        self.changes.send_replace(());
    }

    fn prefer(&self, name: PartitionName, directory: &Arc<LogDirectory>) {
        let mut preferred = self.preferred.lock();
        preferred.insert(name, directory.clone());
        if preferred.len() > PREFERRED_MAX {
            preferred.pop_first();
        }
    }

    fn next_queued(&self) -> Option<Arc<Move>> {
        self.moves.lock().values().find(|one| one.phase() == Phase::Queued).cloned()
    }

    /// Returns false if the move was cancelled.
    fn enter(&self, one: &Arc<Move>, phase: Phase) -> bool {
        let moves = self.moves.lock();
        one.status.lock().phase = phase;
        moves.get(&one.replica.partition).is_some_and(|current| Arc::ptr_eq(current, one))
    }

    fn abandon(&self, one: &Arc<Move>) {
        self.moves.lock().retain(|_, other| !Arc::ptr_eq(other, one));
    }
}

impl Replication {
    /// Requests the move of a replica, in place of an earlier one. Its current log directory cancels a move.
    ///
    /// # Errors
    /// Kafka's error code. If the replica does not exist, it will be created in this directory.
    pub(crate) fn alter_replica_log_dir(&self, name: &PartitionName, path: &Path) -> Result<(), ErrorCode> {
        let (topic, index) = (&name.0, name.1);
        if self.node.offline_directories().any(|(dir, _)| dir == path) {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        let directories = &self.storage.dirs.directories;
        let destination =
            directories.iter().find(|one| one.path == path).ok_or(ErrorCode::LOG_DIR_NOT_FOUND)?;
        let image = self.node.image_arc();
        let topic = image.topic(topic).filter(|topic| topic.partition(index).is_some());
        let partition = topic.map(|topic| PartitionId { topic: topic.id, index });
        if cordon::includes(&self.node.value(CORDONED_LOG_DIRS), path) {
            // The move out of a cordoned directory can be cancelled.
            let replica = partition.and_then(|partition| self.replica(partition));
            let source = replica.as_ref().and_then(|replica| self.storage.log_directory_of(replica));
            if source.is_none_or(|source| source.path != path) {
                return Err(ErrorCode::INVALID_REPLICA_ASSIGNMENT);
            }
        }
        self.partitions.moves.prefer(name.clone(), destination);
        let result =
            self.request_move(partition.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?, destination, None);
        if result != Err(ErrorCode::REPLICA_NOT_AVAILABLE) {
            self.partitions.moves.take_preferred(name);
        }
        result
    }

    /// Requests a move for the balancer, unless the replica has one. `rate` is that of its producers.
    pub(super) fn relieve_log_dir(&self, (topic, index): (&str, i32), path: &Path, rate: u64) -> Option<()> {
        let destination = self.storage.dirs.online().find(|one| one.path == path)?;
        let partition = PartitionId { topic: self.node.image().topic(topic)?.id, index };
        self.request_move(partition, destination, Some(rate)).ok()
    }

    fn request_move(
        &self,
        partition: PartitionId,
        destination: &Arc<LogDirectory>,
        automatic_rate: Option<u64>,
    ) -> Result<(), ErrorCode> {
        let mut moves = self.partitions.moves.moves.lock();
        let earlier = moves.get(&partition);
        if earlier.is_some_and(|one| one.phase() == Phase::Switching || automatic_rate.is_some()) {
            return Err(ErrorCode::REPLICA_NOT_AVAILABLE);
        }
        let replica = self.replica(partition).ok_or(ErrorCode::REPLICA_NOT_AVAILABLE)?;
        let source =
            self.storage.log_directory_of(&replica).filter(|_| !replica.progress().is_out_of_service);
        let source = source.ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?.clone();
        let is_repeated = earlier.is_some_and(|one| {
            Arc::ptr_eq(&one.replica, &replica) && Arc::ptr_eq(&one.destination, destination)
        });
        if Arc::ptr_eq(&source, destination) {
            moves.remove(&partition);
        } else if destination.shared.health.is_full() {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        } else if !is_repeated {
            let requested = Move {
                replica,
                source,
                destination: destination.clone(),
                automatic_rate,
                status: Mutex::default(),
            };
            moves.insert(partition, Arc::new(requested));
            self.partitions.moves.changes.send_replace(());
        }
        Ok(())
    }
}
