//! The shards of a coordinator: routes requests to them, and keeps a task running for each replica.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use arc_swap::ArcSwap;
use quorate_protocol::{errors::ErrorCode, transaction::Marker};
use tokio::sync::{mpsc, oneshot};

use super::{
    Coordinators,
    incoming_markers::WriteMarkers,
    shard_task::{Message, ShardTask},
    threads::Threads,
    writes::VerifiedTransaction,
};
use crate::{
    broker::node::NodeContext,
    coordinator::{Call, RequestId, Shard},
    ids::{NodeId, PartitionId},
    metadata::{Image, configs::keys},
    partition::{replica::Replica, transactions::IdleSince},
    runtime::watch,
};

/// The maximum number of requests that wait for a shard. Further ones wait before they are queued.
const QUEUED_REQUESTS_MAX: usize = 1000;

/// The time that a request waits for a new leader to load its partition. Clients repeat the request later than that.
const LOAD_WAIT_MAX: Duration = Duration::from_millis(500);

/// The interval in which replicas are looked up that this node has according to the metadata, but has not opened yet.
const REPLICA_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The shards of one internal topic on this node, with counters of the type `C`.
pub(crate) struct Shards<S: Shard, C> {
    topic: &'static str,
    /// Changed only by [`Shards::run_shards`].
    shards: ArcSwap<ShardHandles<S>>,
    next_request: AtomicU64,
    pub(crate) counters: Arc<C>,
}

type ShardHandles<S> = BTreeMap<PartitionId, Arc<ShardHandle<S>>>;

struct ShardHandle<S: Shard> {
    replica: Weak<Replica>,
    thread: usize,
    messages: mpsc::Sender<Message<S>>,
    state: watch::Receiver<ShardState>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ShardState {
    #[default]
    Follower,
    /// The leader applies the records of its log.
    Loading,
    Leader,
}

impl<S: Shard, C: Default> Shards<S, C> {
    pub(super) fn new(topic: &'static str) -> Self {
        Self {
            topic,
            shards: ArcSwap::default(),
            next_request: AtomicU64::default(),
            counters: Arc::default(),
        }
    }

    /// Sends a request to the shard of a partition, and returns its response.
    ///
    /// # Errors
    /// The error of the request, NOT_COORDINATOR if another node leads the partition, or COORDINATOR_LOAD_IN_PROGRESS.
    pub(super) async fn call(
        &self,
        node: &NodeContext,
        index: i32,
        request: S::Request,
        transaction: Option<VerifiedTransaction>,
    ) -> Result<S::Response, ErrorCode> {
        let messages = self.leader(node, index).await?;
        let id = RequestId(self.next_request.fetch_add(1, Ordering::Relaxed));
        let (respond, response) = oneshot::channel();
        let message = Message::Request { id, request, transaction: transaction.map(Box::new), respond };
        messages.send(message).await.map_err(|_| ErrorCode::NOT_COORDINATOR)?;
        let mut cancel = CancelOnDrop { messages: &messages, id, is_waiting: true };
        let response = response.await.unwrap_or(Err(ErrorCode::NOT_COORDINATOR));
        cancel.is_waiting = false;
        response
    }

    /// As [`Shards::call`], with the type of the response that belongs to the request.
    pub(crate) async fn call_partition<R: Call<S>>(
        &self,
        node: &NodeContext,
        index: i32,
        request: R,
    ) -> Result<R::Response, ErrorCode> {
        let response = self.call(node, index, request.into_request(), None).await?;
        R::response(response).ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)
    }

    /// Appends markers to the partition of a shard. Returns the code of each for WriteTxnMarkers, once they are committed.
    pub(super) async fn write_markers(
        &self,
        node: &NodeContext,
        index: i32,
        markers: Vec<Marker>,
        idle: Option<IdleSince>,
    ) -> Vec<ErrorCode> {
        let count = markers.len();
        let written = async {
            let (respond, response) = oneshot::channel();
            let messages = self.leader(node, index).await.ok()?;
            messages.send(Message::WriteMarkers(WriteMarkers { markers, idle, respond })).await.ok()?;
            response.await.ok()
        };
        match node.runtime.clock.timeout(node.value(keys::OFFSETS_COMMIT_TIMEOUT_MS), written).await {
            Ok(Some(results)) => results,
            Ok(None) => vec![ErrorCode::NOT_LEADER_OR_FOLLOWER; count],
            Err(_) => vec![ErrorCode::REQUEST_TIMED_OUT; count],
        }
    }

    /// Reserves a place in the queue of a shard that this node already leads; `None` if a request would have to wait. Requests
    /// are handled in the order of their reservations.
    pub(crate) fn reserve(&self, node: &NodeContext, partition: PartitionId) -> Option<ReservedCall<S>> {
        if node.image().partition(partition)?.leader != node.id() {
            return None;
        }
        let shards = self.shards.load();
        let shard = shards.get(&partition).filter(|shard| *shard.state.borrow() == ShardState::Leader)?;
        let permit = shard.messages.clone().try_reserve_owned().ok()?;
        Some(ReservedCall { permit, id: RequestId(self.next_request.fetch_add(1, Ordering::Relaxed)) })
    }

    /// Returns the queue of a shard that this node leads. Waits for a short time if it is about to lead it.
    pub(super) async fn leader(
        &self,
        node: &NodeContext,
        index: i32,
    ) -> Result<mpsc::Sender<Message<S>>, ErrorCode> {
        let clock = &node.runtime.clock;
        let deadline = clock.now().plus(LOAD_WAIT_MAX);
        loop {
            let image = node.image_arc();
            let topic = image.topic(self.topic).ok_or(ErrorCode::NOT_COORDINATOR)?;
            let partition = PartitionId { topic: topic.id, index };
            let leader = image.partition(partition).map_or(NodeId::NONE, |partition| partition.leader);
            if leader != node.id() {
                return Err(ErrorCode::NOT_COORDINATOR);
            }
            let shard =
                self.shards.load().get(&partition).map(|shard| (shard.messages.clone(), shard.state.clone()));
            let left = deadline.since(clock.now());
            if left.is_zero() {
                return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
            }
            let next_check = clock.now().plus(left.min(REPLICA_CHECK_INTERVAL));
            if let Some((messages, mut state)) = shard {
                let leads = state.wait_for(|state| *state == ShardState::Leader);
                if let Ok(Ok(_)) = clock.timeout(left.min(REPLICA_CHECK_INTERVAL), leads).await {
                    return Ok(messages);
                }
            }
            // The wait ends at once if the shard's task has ended, as during a move to another log directory.
            clock.sleep_until(next_check).await;
        }
    }

    /// The partitions in a state, in order of their index.
    pub(super) fn partitions_in(&self, state: ShardState) -> Vec<i32> {
        let shards = self.shards.load();
        let found = shards.iter().filter(|(_, shard)| *shard.state.borrow() == state);
        found.map(|(partition, _)| partition.index).collect()
    }

    /// Runs a task for each replica of the topic, until the node stops.
    pub(super) async fn run_shards(
        &self,
        coordinators: &Coordinators,
        mut threads: Threads,
        new_shard: impl Fn(&NodeContext, PartitionId) -> S + Clone + Send + Sync + 'static,
    ) {
        let (mut applied, mut moves) =
            (coordinators.node.applied(), coordinators.partitions.moves.changes.subscribe());
        loop {
            let is_complete = self.start_shards(coordinators, &mut threads, &new_shard).await;
            let retry = async {
                if is_complete {
                    std::future::pending::<()>().await;
                }
                coordinators.node.runtime.clock.sleep(REPLICA_CHECK_INTERVAL).await;
            };
            tokio::select! { biased;
                () = coordinators.node.runtime.tasks.stopping() => return,
                changed = applied.changed() => if changed.is_err() { return },
                // A move to another log directory replaces the replica.
                Ok(()) = moves.changed() => {}
                () = retry => {}
            }
        }
    }

    /// Starts the tasks of new replicas, and forgets those of removed ones. Returns false if a replica is not open yet.
    async fn start_shards(
        &self,
        coordinators: &Coordinators,
        threads: &mut Threads,
        new_shard: &(impl Fn(&NodeContext, PartitionId) -> S + Clone + Send + Sync + 'static),
    ) -> bool {
        let image = coordinators.node.image_arc();
        let mut shards = ShardHandles::clone(&self.shards.load());
        shards.retain(|_, shard| !shard.messages.is_closed());
        let mut is_complete = true;
        for (partition, replicas) in own_partitions(&image, self.topic, coordinators.node.id()) {
            let Some(replica) = coordinators.partitions.get(partition) else {
                is_complete = false;
                continue;
            };
            if shards.get(&partition).is_some_and(|shard| shard.replica.as_ptr() == Arc::as_ptr(&replica)) {
                continue;
            }
            shards.remove(&partition);
            let running = shards
                .iter()
                .filter_map(|(id, shard)| Some((shard.thread, image.partition(*id)?.replicas.as_slice())));
            let number = threads.choose(replicas, running);
            let Some(thread) = threads.get(number).await else { break };
            let (messages, received) = mpsc::channel(QUEUED_REQUESTS_MAX);
            let state = watch::Sender::new(ShardState::Follower);
            let handle = ShardHandle {
                replica: Arc::downgrade(&replica),
                thread: number,
                messages,
                state: state.subscribe(),
            };
            shards.insert(partition, Arc::new(handle));
            let new_shard = new_shard.clone();
            let node = coordinators.node.clone();
            let new_shard = move || new_shard(&node, partition);
            let task = ShardTask::new(coordinators, replica, thread.clone(), new_shard, (received, state));
            thread.tasks.spawn(task.run());
        }
        self.shards.store(Arc::new(shards));
        is_complete
    }

    /// The thread of each shard, by the index of its partition.
    #[cfg(test)]
    pub(super) fn threads(&self) -> BTreeMap<i32, usize> {
        self.shards.load().iter().map(|(partition, shard)| (partition.index, shard.thread)).collect()
    }
}

/// The partitions of a topic with a replica on `node`, and their assignments.
fn own_partitions<'a>(image: &'a Image, topic: &str, node: NodeId) -> Vec<(PartitionId, &'a [NodeId])> {
    let Some(topic) = image.topic(topic) else { return Vec::new() };
    let own = (0_i32..).zip(&topic.partitions).filter(|(_, partition)| partition.has_replica(node));
    own.map(|(index, partition)| (PartitionId { topic: topic.id, index }, partition.replicas.as_slice()))
        .collect()
}

/// A place in the queue of a shard.
pub(crate) struct ReservedCall<S: Shard> {
    permit: mpsc::OwnedPermit<Message<S>>,
    id: RequestId,
}

impl<S: Shard> ReservedCall<S> {
    /// Queues the request, and returns a future of its response.
    pub(super) fn send(
        self,
        request: S::Request,
    ) -> impl Future<Output = Result<S::Response, ErrorCode>> + Send + 'static {
        let (respond, response) = oneshot::channel();
        self.permit.send(Message::Request { id: self.id, request, transaction: None, respond });
        async move { response.await.unwrap_or(Err(ErrorCode::NOT_COORDINATOR)) }
    }
}

/// Notifies the shard that the client of a waiting request has disconnected.
struct CancelOnDrop<'a, S: Shard> {
    messages: &'a mpsc::Sender<Message<S>>,
    id: RequestId,
    is_waiting: bool,
}

impl<S: Shard> Drop for CancelOnDrop<'_, S> {
    fn drop(&mut self) {
        if self.is_waiting {
            // If the queue is full, the member's session ends it instead.
            let _ = self.messages.try_send(Message::Cancel(self.id));
        }
    }
}
