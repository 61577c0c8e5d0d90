//! The share-partitions and share sessions of a broker.

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_protocol::{errors::ErrorCode, share::SharePartitionId};
use tokio::sync::Notify;
use uuid::Uuid;

use super::{
    config::ShareConfig,
    load::Subscription,
    metrics::{ShareCounters, ShareMetrics},
    partition::{REPLACED, ShareContext, SharePartition},
    sessions::{SessionKey, Sessions},
};
use crate::{
    broker::{
        dead_letters::DeadLetterProducer, remote_reads::RemoteReads, replication::Replication,
        share_state::ShareStateClient,
    },
    ids::{LeaderEpoch, PartitionId, TopicId},
    metadata::{Image, configs::keys},
    metrics::Usage,
    partition::work_queue::WorkQueue,
};

/// Limits the memory of idle share-partitions to about 150 MB.
const PARTITIONS_MAX: usize = 200_000;

/// A share-partition without sessions and tasks is dropped at its second sweep.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// Limits the passes over all share-partitions while the metadata changes often. Requests do not depend on them.
const IMAGE_INTERVAL: Duration = Duration::from_millis(100);

/// Serves the members of share groups for the partitions that this node leads.
pub(crate) struct SharePartitions {
    pub(super) context: Arc<ShareContext>,
    /// Locked before a share-partition.
    cached: Mutex<BTreeMap<SharePartitionId, Arc<SharePartition>>>,
    added: Notify,
    pub(crate) sessions: Sessions,
}

impl SharePartitions {
    pub(in crate::broker) fn new(
        replication: &Arc<Replication>,
        remote_reads: &Arc<RemoteReads>,
        share_state: Arc<ShareStateClient>,
        dead_letters: Arc<DeadLetterProducer>,
    ) -> Arc<Self> {
        let context = Arc::new(ShareContext {
            node: replication.node.clone(),
            replication: replication.clone(),
            remote_reads: remote_reads.clone(),
            share_state,
            dead_letters,
            counters: ShareCounters::default(),
            closed: WorkQueue::default(),
        });
        let sessions = Sessions::new(context.node.value(keys::GROUP_SHARE_MAX_SHARE_SESSIONS));
        Arc::new(Self { context, cached: Mutex::default(), added: Notify::new(), sessions })
    }

    /// Spawns the task that removes share-partitions. It does not wake while there are none.
    pub(in crate::broker) fn spawn(self: &Arc<Self>) {
        let cache = self.clone();
        self.context.node.runtime.tasks.spawn(async move {
            tokio::select! { biased;
                () = cache.context.node.runtime.tasks.stopping() => {}
                () = cache.maintain() => {}
            }
        });
    }

    pub(crate) fn metrics(&self) -> ShareMetrics {
        let (partitions, mut metrics) = (self.all(), self.context.counters.snapshot());
        let mut pending = BTreeMap::<_, u64>::new();
        for partition in &partitions {
            let counts = partition.counts();
            metrics.records_in_flight += counts.unfinished().unsigned_abs();
            if counts.archiving > 0 {
                *pending.entry(partition.id.group.clone()).or_default() += counts.archiving.unsigned_abs();
            }
        }
        ShareMetrics {
            sessions: self.sessions.usage(),
            partitions: Usage { used: partitions.len(), limit: PARTITIONS_MAX },
            dead_letters_pending: pending.into_iter().collect(),
            ..metrics
        }
    }

    /// Ends the sessions that a connection has opened.
    pub(crate) fn connection_closed(&self, connection: u64) {
        self.sessions.remove_of(connection).iter().for_each(|key| self.release(key));
    }

    /// Releases the records of a member whose session has ended, also in the partitions that it has forgotten.
    pub(crate) fn release(&self, SessionKey { group, member }: &SessionKey) {
        let rules = ShareConfig::of(&self.context.node, group).rules;
        let of_group: Vec<_> = self.cached.lock().range(ids_of(group)).map(|(_, one)| one.clone()).collect();
        for partition in of_group {
            partition.update(|records| records.release(member, &rules));
        }
    }

    /// Returns the leader epoch of a partition that this node leads. The image decides, because the replica may lag behind it.
    pub(super) fn leader_epoch(&self, image: &Image, partition: PartitionId) -> Option<LeaderEpoch> {
        let state = image.partition(partition).filter(|state| state.leader == self.context.node.id())?;
        Some(state.leader_epoch)
    }

    pub(super) fn get(&self, id: &SharePartitionId) -> Option<Arc<SharePartition>> {
        self.cached.lock().get(id).cloned()
    }

    /// Adds a session to a share-partition, and loads that if necessary.
    pub(super) fn subscribe(
        &self,
        id: SharePartitionId,
        epoch: LeaderEpoch,
    ) -> Result<Subscription, ErrorCode> {
        let mut cached = self.cached.lock();
        match cached.get(&id) {
            Some(known) if known.leader_epoch > epoch => return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
            Some(known) if known.leader_epoch == epoch && known.closed().is_none() => {
                return Ok(known.subscribe());
            }
            Some(known) => known.close(ErrorCode::NOT_LEADER_OR_FOLLOWER),
            None if cached.len() >= PARTITIONS_MAX => {
                tracing::warn!(
                    "a share-partition is not loaded: this broker has its limit of {PARTITIONS_MAX}"
                );
                return Err(ErrorCode::UNKNOWN_SERVER_ERROR);
            }
            None => self.added.notify_one(),
        }
        let partition = SharePartition::new(id.clone(), epoch, &self.context);
        cached.insert(id, partition.clone());
        Ok(partition.subscribe())
    }

    fn all(&self) -> Vec<Arc<SharePartition>> {
        self.cached.lock().values().cloned().collect()
    }

    async fn maintain(&self) {
        let (node, clock) = (&self.context.node, &self.context.node.runtime.clock);
        let (mut applied, mut next_sweep) = (node.applied(), clock.now());
        loop {
            while self.cached.lock().is_empty() {
                self.added.notified().await;
            }
            tokio::select! { biased;
                () = clock.sleep_until(next_sweep) => {
                    self.sweep();
                    next_sweep = clock.now().plus(SWEEP_INTERVAL);
                }
                closed = self.context.closed.take() => self.remove(&closed),
                Ok(()) = applied.changed() => {
                    self.close_former_leaderships();
                    clock.sleep(IMAGE_INTERVAL).await;
                }
            }
        }
    }

    fn close_former_leaderships(&self) {
        // In this order, no share-partition is newer than the image.
        let (partitions, image) = (self.all(), self.context.node.image_arc());
        for partition in partitions {
            if self.leader_epoch(&image, partition.id.partition) != Some(partition.leader_epoch) {
                partition.close(ErrorCode::NOT_LEADER_OR_FOLLOWER);
            }
        }
    }

    fn remove(&self, closed: &[SharePartitionId]) {
        let mut cached = self.cached.lock();
        for id in closed {
            if cached.get(id).is_some_and(|partition| partition.closed().is_some()) {
                cached.remove(id);
            }
        }
    }

    fn sweep(&self) {
        // Without the lock of the cache, only the holder of a reference gets another.
        for partition in self.cached.lock().values() {
            let is_unused = Arc::strong_count(partition) == 1;
            let was_idle = std::mem::replace(&mut partition.lock().is_idle, is_unused);
            if is_unused && was_idle {
                partition.close(REPLACED);
            }
        }
    }
}

fn ids_of(group: &Arc<str>) -> RangeInclusive<SharePartitionId> {
    let id =
        |topic, index| SharePartitionId::new(group.clone(), PartitionId { topic: TopicId(topic), index });
    id(Uuid::nil(), 0)..=id(Uuid::max(), i32::MAX)
}
