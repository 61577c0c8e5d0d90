//! Combines the entries of several callers for one broker into one request, without a linger time.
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
use quorate_protocol::client::ClientError;
use tokio::sync::oneshot;

use crate::{
    broker::{node::NodeContext, storage::layout::checkpoints::PartitionName},
    ids::NodeId,
    runtime::{Clock, TaskScope},
};

/// Keeps a shared request far below the limit of array elements, above which the receiver closes the connection.
pub(crate) const REQUEST_PARTITIONS_MAX: usize = 10_000;

/// The time for which the completed entries of a request wait for the others: several rounds of replication.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(50);

/// Limits the connections of one API to a broker.
const BATCHERS_MAX: usize = 16;

/// A header and the partitions that it applies to.
type Entry<H, P> = (H, BTreeSet<P>);

/// The entries of a request.
pub(crate) type Entries<H, P = PartitionName> = Vec<Entry<H, P>>;

/// The outcome of each partition, by the key of its entry.
pub(crate) type Results<A> =
    BTreeMap<(<A as BatchedApi>::Key, <A as BatchedApi>::Partition), <A as BatchedApi>::Outcome>;

/// An API whose requests have entries of several callers.
pub(crate) trait BatchedApi: Send + Sync + 'static {
    /// An entry without its partitions.
    type Header: Clone + PartialEq + Send + Sync;
    /// Identifies an entry in the response, so it is unique in a request.
    type Key: Clone + Ord + Send + Sync;
    /// Only the entries of one lane share a request.
    type Lane: Ord + Send;
    type Partition: Clone + Ord + Send + Sync;
    type Outcome: Clone + Send;
    /// The state of the sender that a request carries.
    type Stamp: Send + Sync;

    /// The outcome of a partition without a response.
    const LOST: Self::Outcome;

    fn key(header: &Self::Header) -> Self::Key;

    fn lane(header: &Self::Header) -> Self::Lane;

    /// Adds an entry to one with the same key. Returns false, without a change, if it needs another request.
    fn merge(header: &mut Self::Header, added: &Self::Header) -> bool {
        header == added
    }

    /// The number of array elements in a header.
    fn elements(_: &Self::Header) -> usize {
        0
    }

    /// Reads the state for the next requests. It is older than the cancellation of any of their entries.
    fn stamp(&self) -> Self::Stamp;

    /// Sends one request. Returns within a timeout.
    fn exchange(
        &self,
        broker: NodeId,
        stamp: &Self::Stamp,
        entries: Entries<Self::Header, Self::Partition>,
    ) -> impl Future<Output = Result<Results<Self>, ClientError>> + Send;
}

/// The batchers of one API, as many as a coordinator has threads. Each has locks and connections of its own, so that several
/// threads of the receiver serve a broker.
pub(crate) struct Batchers<A: BatchedApi>(Vec<Arc<Batcher<A>>>);

impl<A: BatchedApi> Batchers<A> {
    pub(crate) fn new(node: &NodeContext, api: impl Fn() -> A) -> Self {
        let count = node.coordinator_threads().min(BATCHERS_MAX);
        Self((0..count).map(|_| Batcher::new(api(), node.runtime.tasks.child())).collect())
    }

    /// The entries with the same number, such as a producer id, share a connection.
    #[expect(clippy::indexing_slicing, reason = "there is at least one")]
    pub(crate) fn of(&self, number: i64) -> &Arc<Batcher<A>> {
        &self.0[number as usize % self.0.len()]
    }
}

/// A queue for each broker. A caller waits for its entry, which limits their size.
pub(crate) struct Batcher<A: BatchedApi> {
    api: A,
    tasks: TaskScope,
    queues: Mutex<BTreeMap<NodeId, Vec<Queued<A>>>>,
}

struct Queued<A: BatchedApi> {
    header: A::Header,
    partitions: Vec<A::Partition>,
    is_retry: bool,
    respond: oneshot::Sender<Vec<A::Outcome>>,
}

impl<A: BatchedApi> Queued<A> {
    fn elements(&self) -> usize {
        self.partitions.len() + A::elements(&self.header)
    }
}

impl<A: BatchedApi> Batcher<A> {
    fn new(api: A, tasks: TaskScope) -> Arc<Self> {
        Arc::new(Self { api, tasks, queues: Mutex::default() })
    }

    /// Returns the outcome of each partition. A retry gets a request of its own, so that a
    /// straggler delays others at most once, and has all the time that it needs.
    pub(crate) async fn send(
        self: &Arc<Self>,
        broker: NodeId,
        header: A::Header,
        partitions: &[A::Partition],
        is_retry: bool,
    ) -> Vec<A::Outcome> {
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
        response.await.unwrap_or_else(|_| vec![A::LOST; partitions.len()])
    }

    async fn flush(self: Arc<Self>, broker: NodeId) {
        let queue = self.queues.lock().remove(&broker).unwrap_or_default();
        // Before the cancelled entries are dropped: a caller on another thread may cancel its entry at any later time.
        let stamp = self.api.stamp();
        let mut requests = Vec::new();
        let mut lanes: BTreeMap<A::Lane, Batch<A>> = BTreeMap::new();
        for queued in queue.into_iter().filter(|queued| !queued.respond.is_closed()) {
            if queued.is_retry {
                requests.push(Batch::of(queued));
            } else if let Some(shared) = lanes.get_mut(&A::lane(&queued.header)) {
                requests
                    .extend(shared.add(queued).map(|refused| std::mem::replace(shared, Batch::of(refused))));
            } else {
                lanes.insert(A::lane(&queued.header), Batch::of(queued));
            }
        }
        requests.extend(lanes.into_values());
        tokio::select! { biased;
            () = self.tasks.stopping() => {}
            _ = join_all(requests.into_iter().map(|batch| batch.exchange(&self.api, broker, &stamp))) => {}
        }
    }
}

/// One request, and the callers that wait for its response.
struct Batch<A: BatchedApi> {
    entries: BTreeMap<A::Key, Entry<A::Header, A::Partition>>,
    elements: usize,
    callers: Vec<Queued<A>>,
}

impl<A: BatchedApi> Batch<A> {
    fn of(first: Queued<A>) -> Self {
        let entry = (first.header.clone(), first.partitions.iter().cloned().collect());
        Self {
            entries: [(A::key(&first.header), entry)].into(),
            elements: first.elements(),
            callers: vec![first],
        }
    }

    /// Returns the entry if it needs another request.
    fn add(&mut self, queued: Queued<A>) -> Option<Queued<A>> {
        if self.elements + queued.elements() > REQUEST_PARTITIONS_MAX {
            return Some(queued);
        }
        let (key, added) = (A::key(&queued.header), queued.partitions.iter().cloned());
        if let Some((header, partitions)) = self.entries.get_mut(&key) {
            if !A::merge(header, &queued.header) {
                return Some(queued);
            }
            partitions.extend(added);
        } else {
            self.entries.insert(key, (queued.header.clone(), added.collect()));
        }
        self.elements += queued.elements();
        self.callers.push(queued);
        None
    }

    async fn exchange(self, api: &A, broker: NodeId, stamp: &A::Stamp) {
        let entries = self.entries.into_values().collect();
        let results = api.exchange(broker, stamp, entries).await.unwrap_or_else(|error| {
            tracing::info!(%broker, %error, "a request to another broker failed");
            BTreeMap::new()
        });
        for Queued { header, partitions, respond, .. } in self.callers {
            let outcome = |partition| results.get(&(A::key(&header), partition)).cloned().unwrap_or(A::LOST);
            // The caller may have been cancelled.
            let _ = respond.send(partitions.into_iter().map(outcome).collect());
        }
    }
}

/// Groups partitions by topic, as requests list them.
pub(crate) fn by_topic(partitions: BTreeSet<PartitionName>) -> Vec<(Arc<str>, Vec<i32>)> {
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
