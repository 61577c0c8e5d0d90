//! The network link between a node and the model, with delays and losses.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use quorate_consensus::{Peer, StoreSpace};
use tokio::sync::oneshot;

use super::model::{LeaseRequest, Model, rejected};
use crate::storage::{
    Lease, Op, Range, RangeResponse, Rejection, Revision, Store, StoreError, Txn, TxnResponse, Watch,
};

/// A link with its faults. `lost_…` and `repeated_…` are percentages of the requests.
#[derive(Default)]
pub(super) struct Link {
    pub(super) cut: AtomicBool,
    pub(super) lost_requests: AtomicU64,
    pub(super) lost_replies: AtomicU64,
    pub(super) lost_events: AtomicU64,
    /// Watch events that are repeated or out of date.
    pub(super) repeated_events: AtomicU64,
    /// The longest delay in one direction.
    pub(super) delay_ms: AtomicU64,
    /// Cuts the link when the model has carried out this number of writes; 0 for never. The response to the last one is
    /// lost.
    pub(super) cut_at: AtomicU64,
    /// An additional delay of responses to reads of the log state.
    pub(super) log_state_delay_ms: AtomicU64,
    /// Bytes of snapshot chunks that were written over the link, and chunks that were read.
    pub(super) stored: AtomicU64,
    pub(super) read: AtomicU64,
}

/// The [`Store`] of a node.
#[derive(Clone)]
pub(super) struct ModelStore {
    pub(super) model: Arc<Model>,
    pub(super) link: Arc<Link>,
}

/// The timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(600);

impl ModelStore {
    /// Carries out a request, possibly long after its sender has timed out or was killed.
    async fn request<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&Model) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let (model, link) = (self.model.clone(), self.link.clone());
        let (response, received) = oneshot::channel();
        self.model.tasks.spawn(async move {
            link.travel(&model, &link.lost_requests).await;
            while model.down.load(Ordering::Relaxed) {
                // A restarted server may still receive a request that was in flight.
                model.clock.sleep(Duration::from_millis(50)).await;
                if model.rng.below(4) == 0 {
                    return;
                }
            }
            let result = operation(&model);
            let cut_at = link.cut_at.load(Ordering::Relaxed);
            if cut_at > 0 && model.writes.load(Ordering::Relaxed) >= cut_at {
                link.cut.store(true, Ordering::Relaxed);
            }
            link.travel(&model, &link.lost_replies).await;
            let _ = response.send(result);
        });
        let unknown = || StoreError::Unknown("no response".to_owned());
        match self.model.clock.timeout(REQUEST_TIMEOUT, received).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) | Err(_) => Err(unknown()),
        }
    }
}

impl Link {
    /// Delays a message in one direction. A lost message never arrives; one on a cut link arrives after the link is
    /// healed, or is lost.
    async fn travel(&self, model: &Model, lost: &AtomicU64) {
        let mut gone = model.rng.below(100) < lost.load(Ordering::Relaxed);
        while self.cut.load(Ordering::Relaxed) && !gone {
            model.clock.sleep(Duration::from_millis(40)).await;
            gone = model.rng.below(20) == 0;
        }
        if gone {
            return std::future::pending().await;
        }
        // Some messages take ten times as long, which exceeds every timeout.
        let longer = if model.rng.below(10) == 0 { 10 } else { 1 };
        let delay = model.rng.below(self.delay_ms.load(Ordering::Relaxed) + 1) * longer;
        model.clock.sleep(Duration::from_millis(delay)).await;
    }
}

#[async_trait]
impl Store for ModelStore {
    async fn txn(&self, txn: &Txn) -> Result<TxnResponse, StoreError> {
        let chunks = txn.success.iter().map(|op| match op {
            Op::Put { key, value, .. } if key.contains("/snap/") => value.len() as u64,
            _ => 0,
        });
        let (bytes, txn, reads) = (chunks.sum::<u64>(), txn.clone(), !txn.is_write());
        let response = self.request(move |model| model.txn(&txn)).await?;
        let late_ms = self.link.log_state_delay_ms.load(Ordering::Relaxed);
        if reads && late_ms > 0 {
            self.model.clock.sleep(Duration::from_millis(late_ms)).await;
        }
        self.link.stored.fetch_add(bytes, Ordering::Relaxed);
        Ok(response)
    }

    async fn range(&self, range: &Range) -> Result<RangeResponse, StoreError> {
        self.link.read.fetch_add(u64::from(range.from.contains("/snap/")), Ordering::Relaxed);
        let range = range.clone();
        self.request(move |model| model.range(&range)).await
    }

    async fn grant(&self, ttl_s: i64) -> Result<(Lease, i64), StoreError> {
        let ttl = Duration::from_secs(ttl_s.unsigned_abs());
        let lease = self.request(move |model| model.lease(&LeaseRequest::Grant(ttl))).await?;
        Ok((lease, ttl_s))
    }

    async fn revoke(&self, lease: Lease) -> Result<(), StoreError> {
        self.request(move |model| model.lease(&LeaseRequest::Revoke(lease))).await.map(drop)
    }

    async fn keep_alive(&self, lease: Lease) -> Result<(), StoreError> {
        self.request(move |model| model.lease(&LeaseRequest::KeepAlive(lease))).await.map(drop)
    }

    async fn lease_age(&self, lease: Lease) -> Result<Duration, StoreError> {
        self.request(move |model| model.lease_age(lease)).await
    }

    async fn watch(&self, ranges: &[Range], after: Revision) -> Result<Box<dyn Watch>, StoreError> {
        self.request(|_| Ok(())).await?;
        Ok(Box::new(ModelWatch { store: self.clone(), ranges: ranges.to_vec(), after }))
    }

    fn peers(&self) -> Vec<Peer> {
        vec![Peer { endpoint: "model".to_owned(), ..Peer::default() }]
    }

    fn space(&self) -> Option<StoreSpace> {
        None
    }
}

struct ModelWatch {
    store: ModelStore,
    ranges: Vec<Range>,
    after: Revision,
}

impl ModelWatch {
    fn concerns(&self, key: &str) -> bool {
        self.ranges.iter().any(|range| match &range.to {
            Some(to) => *range.from <= *key && *key < **to,
            None => range.from == key,
        })
    }
}

#[async_trait]
impl Watch for ModelWatch {
    async fn changed(&mut self) -> Result<(), StoreError> {
        let (model, link) = (self.store.model.clone(), self.store.link.clone());
        let mut changed = model.changed.subscribe();
        loop {
            let revision = *changed.borrow_and_update();
            if link.cut.load(Ordering::Relaxed) || model.down.load(Ordering::Relaxed) {
                return Err(StoreError::Unknown("connection lost".to_owned()));
            }
            let (seen, compacted) = model.changes(self.after, |key| self.concerns(key));
            if compacted {
                return Err(rejected(Rejection::Compacted));
            }
            self.after = self.after.max(revision);
            let lost = model.rng.below(100) < link.lost_events.load(Ordering::Relaxed);
            if model.rng.below(100) < link.repeated_events.load(Ordering::Relaxed) {
                model.clock.sleep(Duration::from_millis(1)).await;
                return Ok(());
            }
            if seen && !lost {
                let delay = model.rng.below(link.delay_ms.load(Ordering::Relaxed) + 1);
                model.clock.sleep(Duration::from_millis(delay)).await;
                return Ok(());
            }
            let _ = model.clock.timeout(Duration::from_millis(500), changed.changed()).await;
        }
    }
}
