//! Runs coordinators: the state machines of [`crate::coordinator`] in the partitions of an internal topic.
//!
//! Each replica of such a partition has a task. As a follower, it applies the committed records, so that it can take over at
//! once. As the leader, it handles requests, appends their records, and responds when these are committed. All tasks of a
//! coordinator share a thread, so that a slow disk does not delay other requests.

mod groups;
mod leader;
mod metrics;
mod replay;
mod shard_task;
mod steady_clock;
mod writes;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::RwLock;
use tokio::sync::{mpsc, oneshot};

use self::{
    metrics::GroupCounters,
    shard_task::{Message, ShardTask},
    steady_clock::SteadyClock,
};
use super::Broker;
use crate::{
    coordinator::{RequestId, Shard},
    ids::{NodeId, PartitionId},
    partition::replica::Replica,
    protocol::errors::ErrorCode,
    runtime::watch,
};

pub(crate) use groups::{GroupCoordinators, run};
pub use metrics::GroupMetrics;

/// The maximum number of requests that wait for a shard. Further ones wait before they are queued.
const QUEUED_REQUESTS_MAX: usize = 1000;

/// The time that a request waits for a new leader to load its partition. Clients repeat the request later than that.
const LOAD_WAIT_MAX: Duration = Duration::from_millis(500);

/// The interval in which replicas are looked up that this node has according to the metadata, but has not opened yet.
const REPLICA_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The coordinators of one internal topic on this node.
pub(crate) struct Coordinators<S: Shard> {
    topic: &'static str,
    shards: RwLock<BTreeMap<PartitionId, ShardHandle<S>>>,
    next_request: AtomicU64,
    counters: GroupCounters,
}

struct ShardHandle<S: Shard> {
    replica: Arc<Replica>,
    messages: mpsc::Sender<Message<S>>,
    state: watch::Receiver<ShardState>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ShardState {
    #[default]
    Follower,
    /// The leader applies the records of its log.
    Loading,
    Leader,
}

impl<S: Shard> Coordinators<S> {
    fn new(topic: &'static str) -> Self {
        Self {
            topic,
            shards: RwLock::default(),
            next_request: AtomicU64::default(),
            counters: GroupCounters::default(),
        }
    }

    /// Sends a request to the shard of a partition, and returns its response.
    ///
    /// # Errors
    /// The error of the request, NOT_COORDINATOR if another node leads the partition, or COORDINATOR_LOAD_IN_PROGRESS.
    async fn call(&self, broker: &Broker, index: i32, request: S::Request) -> Result<S::Response, ErrorCode> {
        let messages = self.leader(broker, index).await?;
        let id = RequestId(self.next_request.fetch_add(1, Ordering::Relaxed));
        let (respond, response) = oneshot::channel();
        let message = Message::Request { id, request, respond };
        messages.send(message).await.map_err(|_| ErrorCode::NOT_COORDINATOR)?;
        let mut cancel = CancelOnDrop { messages: &messages, id, is_waiting: true };
        let response = response.await.unwrap_or(Err(ErrorCode::NOT_COORDINATOR));
        cancel.is_waiting = false;
        response
    }

    /// Reserves a place in the queue of a shard that this node already leads; `None` if a request would have to wait. Requests
    /// are handled in the order of their reservations.
    fn reserve(&self, broker: &Broker, partition: PartitionId) -> Option<ReservedCall<S>> {
        if broker.image().partition(partition)?.leader != broker.node() {
            return None;
        }
        let shards = self.shards.read();
        let shard = shards.get(&partition).filter(|shard| *shard.state.borrow() == ShardState::Leader)?;
        let permit = shard.messages.clone().try_reserve_owned().ok()?;
        Some(ReservedCall { permit, id: RequestId(self.next_request.fetch_add(1, Ordering::Relaxed)) })
    }

    /// Returns the queue of a shard that this node leads. Waits for a short time if it is about to lead it.
    async fn leader(&self, broker: &Broker, index: i32) -> Result<mpsc::Sender<Message<S>>, ErrorCode> {
        let clock = &broker.runtime.clock;
        let deadline = clock.now().plus(LOAD_WAIT_MAX);
        loop {
            let image = broker.image_arc();
            let topic = image.topic(self.topic).ok_or(ErrorCode::NOT_COORDINATOR)?;
            let partition = PartitionId { topic: topic.id, index };
            let leader = image.partition(partition).map_or(NodeId::NONE, |partition| partition.leader);
            if leader != broker.node() {
                return Err(ErrorCode::NOT_COORDINATOR);
            }
            let shard =
                self.shards.read().get(&partition).map(|shard| (shard.messages.clone(), shard.state.clone()));
            let left = deadline.since(clock.now());
            if left.is_zero() {
                return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
            }
            match shard {
                Some((messages, mut state)) => {
                    let leads = state.wait_for(|state| *state == ShardState::Leader);
                    if let Ok(Ok(_)) = clock.timeout(left.min(REPLICA_CHECK_INTERVAL), leads).await {
                        return Ok(messages);
                    }
                }
                None => clock.sleep(left.min(REPLICA_CHECK_INTERVAL)).await,
            }
        }
    }

    /// Runs a task for each replica of the topic, until the node stops.
    async fn run_shards(
        &self,
        broker: Arc<Broker>,
        new_shard: impl Fn(&Broker) -> S + Clone + Send + 'static,
    ) {
        let clock = Arc::new(SteadyClock::new(broker.runtime.clock.clone()));
        let tasks = broker.runtime.tasks.here();
        let ticks = clock.clone();
        let stopping = broker.runtime.tasks.clone();
        tasks.spawn(async move {
            tokio::select! { biased;
                () = stopping.stopping() => {}
                () = ticks.run() => {}
            }
        });
        let (mut applied, mut moves) = (broker.applied(), broker.moves.changes.subscribe());
        loop {
            let is_complete = self.start_shards(&broker, &clock, &new_shard);
            let retry = async {
                if is_complete {
                    std::future::pending::<()>().await;
                }
                broker.runtime.clock.sleep(REPLICA_CHECK_INTERVAL).await;
            };
            tokio::select! { biased;
                () = broker.runtime.tasks.stopping() => return,
                changed = applied.changed() => if changed.is_err() { return },
                // A move to another log directory replaces the replica.
                Ok(()) = moves.changed() => {}
                () = retry => {}
            }
        }
    }

    /// Starts the tasks of new replicas, and forgets those of removed ones. Returns false if a replica is not open yet.
    fn start_shards(
        &self,
        broker: &Arc<Broker>,
        clock: &Arc<SteadyClock>,
        new_shard: &(impl Fn(&Broker) -> S + Clone + Send + 'static),
    ) -> bool {
        let image = broker.image_arc();
        let topic = image.topic(self.topic);
        let partitions = topic.into_iter().flat_map(|topic| {
            let partitions = (0_i32..).zip(&topic.partitions);
            let own = partitions.filter(|(_, partition)| partition.has_replica(broker.node()));
            own.map(|(index, _)| PartitionId { topic: topic.id, index })
        });
        let mut shards = self.shards.write();
        shards.retain(|_, shard| !shard.messages.is_closed());
        let mut is_complete = true;
        for partition in partitions {
            let Some(replica) = broker.partitions.get(partition) else {
                is_complete = false;
                continue;
            };
            if shards.get(&partition).is_some_and(|shard| Arc::ptr_eq(&shard.replica, &replica)) {
                continue;
            }
            let (messages, received) = mpsc::channel(QUEUED_REQUESTS_MAX);
            let state = watch::Sender::new(ShardState::Follower);
            let handle = ShardHandle { replica: replica.clone(), messages, state: state.subscribe() };
            shards.insert(partition, handle);
            let new_shard = new_shard.clone();
            let owner = broker.clone();
            let new_shard = move || new_shard(&owner);
            let task = ShardTask::new(broker, replica, clock.clone(), new_shard, (received, state));
            broker.runtime.tasks.here().spawn(task.run());
        }
        is_complete
    }
}

/// A place in the queue of a shard.
pub(crate) struct ReservedCall<S: Shard> {
    permit: mpsc::OwnedPermit<Message<S>>,
    id: RequestId,
}

impl<S: Shard> ReservedCall<S> {
    /// Queues the request, and returns a future of its response.
    fn send(
        self,
        request: S::Request,
    ) -> impl Future<Output = Result<S::Response, ErrorCode>> + Send + 'static {
        let (respond, response) = oneshot::channel();
        self.permit.send(Message::Request { id: self.id, request, respond });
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
