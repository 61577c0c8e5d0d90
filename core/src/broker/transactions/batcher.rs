//! Combines the entries of several transactions for one broker into one request, without a linger time.
//!
//! The first entry spawns a task, which sends all that are queued when it runs. The receiver does not let one entry delay the
//! others, see [`join_without_stragglers`].

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::{FutureExt as _, StreamExt as _, future::join_all, stream::FuturesUnordered};
use parking_lot::Mutex;
use quorate_protocol::{client::ClientError, errors::ErrorCode};
use tokio::sync::oneshot;

use crate::{
    broker::{node::NodeContext, storage::layout::checkpoints::PartitionName},
    ids::{NodeId, ProducerId},
    runtime::{Clock, TaskScope},
};

/// Keeps a shared request far below the limit of array elements, above which the receiver closes the connection.
pub(super) const REQUEST_PARTITIONS_MAX: usize = 10_000;

/// The time for which the completed entries of a request wait for the others: several rounds of replication.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(50);

/// Limits the connections of one API to a broker.
const BATCHERS_MAX: usize = 16;

/// The entries of a request: a header and the partitions that it applies to.
pub(super) type Entries<H> = Vec<(H, BTreeSet<PartitionName>)>;

/// The error of each partition, by the key of its entry.
pub(super) type Results<K> = BTreeMap<(K, PartitionName), ErrorCode>;

/// An API whose requests have entries of several transactions.
pub(super) trait BatchedApi: Send + Sync + 'static {
    /// An entry without its partitions. Entries with equal headers are merged.
    type Header: Clone + PartialEq + Send + Sync;
    /// Identifies an entry in the response, so it is unique in a request.
    type Key: Clone + Ord + Send + Sync;
    /// The state of the sender that a request carries.
    type Stamp: Send + Sync;

    fn key(header: &Self::Header) -> Self::Key;

    /// Reads the state for the next requests. It is older than the cancellation of any of their entries.
    fn stamp(&self) -> Self::Stamp;

    /// Sends one request. Returns within a timeout.
    fn exchange(
        &self,
        broker: NodeId,
        stamp: &Self::Stamp,
        entries: Entries<Self::Header>,
    ) -> impl Future<Output = Result<Results<Self::Key>, ClientError>> + Send;
}

/// The batchers of one API, as many as a coordinator has threads. Each has locks and connections of its own, so that several
/// threads of the receiver serve a broker.
pub(super) struct Batchers<A: BatchedApi>(Vec<Arc<Batcher<A>>>);

impl<A: BatchedApi> Batchers<A> {
    pub(super) fn new(node: &NodeContext, api: impl Fn() -> A) -> Self {
        let count = node.coordinator_threads().min(BATCHERS_MAX);
        Self((0..count).map(|_| Batcher::new(api(), node.runtime.tasks.child())).collect())
    }

    /// The entries of a producer share a connection.
    #[expect(clippy::indexing_slicing, reason = "there is at least one")]
    pub(super) fn of(&self, producer: ProducerId) -> &Arc<Batcher<A>> {
        &self.0[producer.0 as usize % self.0.len()]
    }
}

/// A queue for each broker. A caller waits for its entry, which limits their size.
pub(super) struct Batcher<A: BatchedApi> {
    api: A,
    tasks: TaskScope,
    queues: Mutex<BTreeMap<NodeId, Vec<Queued<A>>>>,
}

struct Queued<A: BatchedApi> {
    header: A::Header,
    partitions: Vec<PartitionName>,
    is_retry: bool,
    respond: oneshot::Sender<Vec<ErrorCode>>,
}

impl<A: BatchedApi> Batcher<A> {
    fn new(api: A, tasks: TaskScope) -> Arc<Self> {
        Arc::new(Self { api, tasks, queues: Mutex::default() })
    }

    /// Returns the error of each partition; NETWORK_EXCEPTION without a response. A retry gets a request of its own, so that a
    /// straggler delays others at most once, and has all the time that it needs.
    pub(super) async fn send(
        self: &Arc<Self>,
        broker: NodeId,
        header: A::Header,
        partitions: &[PartitionName],
        is_retry: bool,
    ) -> Vec<ErrorCode> {
        let (respond, response) = oneshot::channel();
        let is_first = {
            let mut queues = self.queues.lock();
            let queue = queues.entry(broker).or_default();
            queue.push(Queued { header, partitions: partitions.to_vec(), is_retry, respond });
            queue.len() == 1
        };
        if is_first {
            self.tasks.here().spawn(self.clone().flush(broker));
        }
        response.await.unwrap_or_else(|_| vec![ErrorCode::NETWORK_EXCEPTION; partitions.len()])
    }

    async fn flush(self: Arc<Self>, broker: NodeId) {
        let queue = self.queues.lock().remove(&broker).unwrap_or_default();
        // Before the cancelled entries are dropped: a caller on another thread may cancel its entry at any later time.
        let stamp = self.api.stamp();
        let mut requests = Vec::new();
        let mut shared = Batch::new();
        for queued in queue.into_iter().filter(|queued| !queued.respond.is_closed()) {
            if queued.is_retry {
                requests.push(Batch::new().with(queued));
            } else if shared.accepts(&queued) {
                shared = shared.with(queued);
            } else {
                requests.push(std::mem::replace(&mut shared, Batch::new().with(queued)));
            }
        }
        requests.push(shared);
        requests.retain(|batch| !batch.callers.is_empty());
        tokio::select! { biased;
            () = self.tasks.stopping() => {}
            _ = join_all(requests.into_iter().map(|batch| batch.exchange(&self.api, broker, &stamp))) => {}
        }
    }
}

/// One request, and the callers that wait for its response.
struct Batch<A: BatchedApi> {
    entries: BTreeMap<A::Key, (A::Header, BTreeSet<PartitionName>)>,
    partitions: usize,
    callers: Vec<Queued<A>>,
}

impl<A: BatchedApi> Batch<A> {
    fn new() -> Self {
        Self { entries: BTreeMap::new(), partitions: 0, callers: Vec::new() }
    }

    fn accepts(&self, queued: &Queued<A>) -> bool {
        self.partitions + queued.partitions.len() <= REQUEST_PARTITIONS_MAX
            && self.entries.get(&A::key(&queued.header)).is_none_or(|(header, _)| *header == queued.header)
    }

    fn with(mut self, queued: Queued<A>) -> Self {
        let entry = self.entries.entry(A::key(&queued.header));
        let (_, partitions) = entry.or_insert_with(|| (queued.header.clone(), BTreeSet::new()));
        partitions.extend(queued.partitions.iter().cloned());
        self.partitions += queued.partitions.len();
        self.callers.push(queued);
        self
    }

    async fn exchange(self, api: &A, broker: NodeId, stamp: &A::Stamp) {
        let entries = self.entries.into_values().collect();
        let results = api.exchange(broker, stamp, entries).await.unwrap_or_else(|error| {
            tracing::info!(%broker, %error, "a request for transactions failed");
            Results::new()
        });
        for Queued { header, partitions, respond, .. } in self.callers {
            let errors = partitions.into_iter().map(|partition| {
                results.get(&(A::key(&header), partition)).copied().unwrap_or(ErrorCode::NETWORK_EXCEPTION)
            });
            // The caller may have been cancelled.
            let _ = respond.send(errors.collect());
        }
    }
}

/// Groups partitions by topic, as requests list them.
pub(super) fn by_topic(partitions: BTreeSet<PartitionName>) -> Vec<(Arc<str>, Vec<i32>)> {
    let mut topics: Vec<(Arc<str>, Vec<i32>)> = Vec::new();
    for (topic, index) in partitions {
        match topics.last_mut() {
            Some((last, indexes)) if *last == topic => indexes.push(index),
            _ => topics.push((topic, vec![index])),
        }
    }
    topics
}

/// Serves the entries of one request concurrently. One that takes [`STRAGGLER_TIMEOUT`] longer than the fastest is dropped and has
/// no result: it gets a retriable error, and its sender repeats it alone.
pub(crate) async fn join_without_stragglers<F: Future>(
    clock: &Clock,
    entries: Vec<F>,
) -> Vec<Option<F::Output>> {
    let mut results: Vec<_> = entries.iter().map(|_| None).collect();
    let mut running: FuturesUnordered<_> = (entries.into_iter().zip(&mut results))
        .map(|(entry, result)| entry.map(move |output| *result = Some(output)))
        .collect();
    running.next().await;
    // The results show which entries have timed out.
    let _ = clock.timeout(STRAGGLER_TIMEOUT, running.count()).await;
    results
}

#[cfg(test)]
#[path = "batcher_test.rs"]
mod tests;
