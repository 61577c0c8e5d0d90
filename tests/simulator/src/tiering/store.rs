//! The simulated object store. A request travels in a task of its own, so it takes effect also after its sender has crashed.

use std::{collections::BTreeMap, future::pending, ops::Range, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_consensus::{
    NodeId,
    runtime::{Clock, Moment, Rng, TaskScope},
};
use quorate_core::tiered::store::{
    Condition, Depth, Listing, Object, ObjectStore, StoreError, StoreErrorKind, Version,
};
use tokio::sync::oneshot;

use super::objects::{Change, Objects, Origin};

/// The longest time by which a listing is behind, in milliseconds.
pub(crate) const LISTING_AGE_MAX_MS: u64 = 600;

/// The origin of the changes that no node of the cluster has made.
pub(crate) const NO_NODE: NodeId = NodeId(0);

/// The longest time until a failed request takes effect, in milliseconds.
const LATE_MS_MAX: u64 = 3000;

/// The time after which a request without a response takes effect: its sender has given it up.
const STUCK_TIME: Duration = Duration::from_millis(10_500);

/// One of so many failed requests has no response. Each stops its sender for as long as the faults of a run last.
const FAILURES_PER_TIMEOUT: u64 = 40;

/// The faults of single requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Faults {
    /// The longest way of a request, and of its response.
    pub(crate) delay_ms_max: u64,
    /// The share of requests that fail in some way.
    pub(crate) failed_percent: u64,
    /// The same for conditional writes.
    pub(crate) failed_commits_percent: u64,
    /// The share of responses with a flipped bit.
    pub(crate) damaged_percent: u64,
}

impl Faults {
    pub(crate) const NONE: Self =
        Self { delay_ms_max: 10, failed_percent: 0, failed_commits_percent: 0, damaged_percent: 0 };
}

/// The way in which a request fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// An error, without an effect.
    Refused(StoreErrorKind),
    /// No response and no effect.
    Dropped,
    /// An error after the effect.
    LostResponse,
    /// An error, and the effect some time later.
    Late,
    /// No response, and the effect after the timeout.
    Stuck,
}

const FAILURES: [Failure; 6] = [
    Failure::Refused(StoreErrorKind::Throttled),
    Failure::Refused(StoreErrorKind::Unavailable),
    Failure::LostResponse,
    Failure::LostResponse,
    Failure::Late,
    Failure::Late,
];

pub(crate) struct SimulatedStore {
    clock: Clock,
    tasks: TaskScope,
    rng: Rng,
    objects: Mutex<Objects>,
    faults: Mutex<Faults>,
    /// The failure of all requests of a node, and its end.
    outages: Mutex<BTreeMap<NodeId, (Failure, Moment)>>,
    last_late_effect: Mutex<Moment>,
    /// Each request that gets no response has a clone, until its sender stops waiting.
    unanswered: Arc<()>,
}

/// The store as one node sees it.
pub(super) struct Connection {
    pub(super) store: Arc<SimulatedStore>,
    pub(super) node: NodeId,
    /// Gets the key of each object that the node begins to write.
    pub(super) on_write: Box<dyn Fn(&str) + Send + Sync>,
}

impl SimulatedStore {
    pub(super) fn new(clock: Clock, tasks: TaskScope, rng: Rng) -> Self {
        let (objects, outages, last_late_effect, unanswered) = Default::default();
        Self {
            clock,
            tasks,
            rng,
            objects,
            faults: Mutex::new(Faults::NONE),
            outages,
            last_late_effect,
            unanswered,
        }
    }

    pub(crate) fn set_faults(&self, faults: Faults) {
        *self.faults.lock() = faults;
    }

    pub(crate) fn cut_off(&self, node: NodeId, failure: Failure, time: Duration) {
        self.outages.lock().insert(node, (failure, self.clock.now().plus(time)));
    }

    pub(crate) fn heal(&self) {
        self.set_faults(Faults::NONE);
        self.outages.lock().clear();
    }

    /// Returns the changes after the first `skipped` ones.
    pub(crate) fn changes(&self, skipped: usize) -> Vec<Change> {
        self.objects.lock().changes.get(skipped..).unwrap_or_default().to_vec()
    }

    /// Returns whether a failed request has yet to take effect.
    pub(crate) fn has_late_requests(&self) -> bool {
        self.clock.now() <= *self.last_late_effect.lock()
    }

    /// Returns whether a node waits for a response that it will not get.
    pub(crate) fn has_unanswered_requests(&self) -> bool {
        Arc::strong_count(&self.unanswered) > 1
    }

    pub(crate) fn digest(&self) -> u64 {
        self.objects.lock().digest
    }

    /// Writes an object that no node has sent.
    pub(crate) fn insert(&self, key: String, bytes: Bytes) {
        let origin = Origin { node: NO_NODE, at: self.clock.now() };
        let _ = self.objects.lock().put(origin, key, bytes, &Condition::None);
    }

    /// Deletes an object without the request of a node.
    pub(crate) fn remove(&self, key: String) {
        self.objects.lock().delete(Origin { node: NO_NODE, at: self.clock.now() }, key);
    }

    pub(crate) fn object(&self, key: &str) -> Option<Bytes> {
        Some(self.objects.lock().get(key).ok()?.bytes)
    }

    fn failure(&self, node: NodeId, is_conditional: bool) -> Option<Failure> {
        if let Some((failure, _)) = self.outages.lock().get(&node).filter(|(_, end)| self.clock.now() < *end)
        {
            return Some(*failure);
        }
        let faults = *self.faults.lock();
        let percent = if is_conditional { faults.failed_commits_percent } else { faults.failed_percent };
        if self.rng.below(100) >= percent {
            return None;
        }
        if self.rng.below(FAILURES_PER_TIMEOUT) == 0 {
            return Some(if self.rng.below(2) == 0 { Failure::Dropped } else { Failure::Stuck });
        }
        // S3 returns 409 while another write of the key is in progress.
        let conflict = is_conditional.then_some(Failure::Refused(StoreErrorKind::ConditionFailed));
        FAILURES.get(self.rng.below(FAILURES.len() as u64 + 1) as usize).copied().or(conflict)
    }

    fn delay(&self) -> Duration {
        Duration::from_millis(1 + self.rng.below(self.faults.lock().delay_ms_max))
    }

    fn damage(&self, bytes: Bytes) -> Bytes {
        if self.rng.below(100) >= self.faults.lock().damaged_percent || bytes.is_empty() {
            return bytes;
        }
        let mut bytes = bytes.to_vec();
        // Half of the flips hit the fields of a batch that its checksum does not cover.
        let end = if self.rng.below(2) == 0 { bytes.len().min(17) } else { bytes.len() };
        if let Some(byte) = bytes.get_mut(self.rng.below(end as u64) as usize) {
            *byte ^= 1 << self.rng.below(8);
        }
        bytes.into()
    }
}

impl Connection {
    async fn send<T: Send + 'static>(
        &self,
        is_conditional: bool,
        effect: impl FnOnce(&mut Objects, Origin) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let (store, node) = (self.store.clone(), self.node);
        let (failure, (respond, response)) = (store.failure(node, is_conditional), oneshot::channel());
        let way = match failure {
            Some(Failure::Refused(_) | Failure::Dropped) => None,
            Some(Failure::Late) => {
                Some(Duration::from_millis(store.rng.below(LATE_MS_MAX >> store.rng.below(6))))
            }
            Some(Failure::Stuck) => Some(STUCK_TIME),
            Some(Failure::LostResponse) | None => Some(store.delay()),
        };
        if let Some(way) = way {
            if failure.is_some() {
                let mut last = store.last_late_effect.lock();
                *last = store.clock.now().plus(way).max(*last);
            }
            self.store.tasks.spawn(async move {
                store.clock.sleep(way).await;
                let origin = Origin { node, at: store.clock.now() };
                let _ = respond.send(effect(&mut store.objects.lock(), origin));
            });
        }
        let failed = |kind| Err(StoreError::new(kind, format!("{failure:?}")));
        let result = match failure {
            None => response.await.unwrap_or_else(|_| failed(StoreErrorKind::Unavailable)),
            Some(Failure::Dropped | Failure::Stuck) => {
                let _waiting = self.store.unanswered.clone();
                pending().await
            }
            Some(Failure::Refused(kind)) => failed(kind),
            Some(Failure::Late) => failed(StoreErrorKind::Unavailable),
            Some(Failure::LostResponse) => {
                drop(response.await);
                failed(StoreErrorKind::Unavailable)
            }
        };
        self.store.clock.sleep(self.store.delay()).await;
        result
    }

    async fn read(&self, key: &str) -> Result<Object, StoreError> {
        let key = key.to_owned();
        self.send(false, move |objects, _| objects.get(&key)).await
    }
}

#[async_trait]
impl ObjectStore for Connection {
    fn location(&self) -> &str {
        "s3://simulated"
    }

    async fn get(&self, key: &str, bytes_max: u64) -> Result<Object, StoreError> {
        let object = self.read(key).await?;
        if object.bytes.len() as u64 > bytes_max {
            return Err(StoreError::new(StoreErrorKind::Invalid, format!("{key} is too large")));
        }
        Ok(Object::new(self.store.damage(object.bytes), object.version))
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        let bytes = self.read(key).await?.bytes;
        if range.is_empty() || range.end > bytes.len() as u64 {
            return Err(StoreError::new(StoreErrorKind::Invalid, format!("{key} lacks the range {range:?}")));
        }
        Ok(self.store.damage(bytes.slice(range.start as usize..range.end as usize)))
    }

    async fn put(&self, key: &str, bytes: Bytes, condition: Condition) -> Result<Version, StoreError> {
        (self.on_write)(key);
        let (key, is_conditional) = (key.to_owned(), condition != Condition::None);
        self.send(is_conditional, move |objects, origin| objects.put(origin, key, bytes, &condition)).await
    }

    async fn begin_upload(&self, key: &str) -> Result<String, StoreError> {
        (self.on_write)(key);
        self.send(false, |objects, _| Ok(objects.begin_upload())).await
    }

    async fn put_part(
        &self,
        _: &str,
        upload: &str,
        index: usize,
        bytes: Bytes,
    ) -> Result<String, StoreError> {
        let upload = upload.to_owned();
        self.send(false, move |objects, _| objects.put_part(&upload, index, bytes)).await
    }

    async fn complete_upload(&self, key: &str, upload: &str, _: Vec<String>) -> Result<(), StoreError> {
        let (key, upload) = (key.to_owned(), upload.to_owned());
        let complete = move |objects: &mut Objects, origin| {
            let bytes = objects.take_upload(&upload)?;
            objects.put(origin, key, bytes, &Condition::None).map(drop)
        };
        self.send(false, complete).await
    }

    async fn abort_upload(&self, _: &str, upload: &str) -> Result<(), StoreError> {
        let upload = upload.to_owned();
        self.send(false, move |objects, _| objects.take_upload(&upload).map(drop)).await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        let key = key.to_owned();
        let delete = move |objects: &mut Objects, origin| {
            objects.delete(origin, key);
            Ok(())
        };
        self.send(false, delete).await
    }

    /// Listings are stale and have short pages also without faults, because the port permits that.
    async fn list(&self, prefix: &str, depth: Depth, token: Option<&str>) -> Result<Listing, StoreError> {
        let (prefix, token, rng) = (prefix.to_owned(), token.map(str::to_owned), &self.store.rng);
        let age = Duration::from_millis(rng.below(2) * rng.below(LISTING_AGE_MAX_MS));
        let count = if rng.below(2) == 0 { 1000 } else { rng.below(8) as usize };
        let list = move |objects: &mut Objects, origin: Origin| {
            Ok(objects.list((&prefix, depth, token.as_deref()), (origin.at, age), count))
        };
        self.send(false, list).await
    }
}
