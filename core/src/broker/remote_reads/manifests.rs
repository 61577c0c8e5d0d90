//! Loads manifests for the readers of replicas that have none attached: followers, and leaders that cannot write their fence.
//!
//! A manifest never loses records at its end, and a key is never used twice. So any committed one that has the offsets of a read
//! can serve it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;

use crate::{
    broker::bucket::{Bucket, load},
    ids::PartitionId,
    partition::work_queue::WorkQueue,
    runtime::{Clock, Moment, Runtime},
    tiered::manifest::RemoteLog,
};

/// The time between two loads of a manifest.
const LOAD_INTERVAL: Duration = Duration::from_secs(1);

/// A manifest is dropped after this time without a reader.
const UNUSED_AGE: Duration = Duration::from_secs(30);

/// A partition and its tiered epoch.
type Place = (PartitionId, u32);

struct Entry {
    log: Option<Arc<RemoteLog>>,
    used_at: Moment,
    /// A reader has missed it since the last load began.
    is_wanted: bool,
}

/// Has at most one manifest for each replica of this node.
#[derive(Default)]
pub(super) struct Manifests {
    entries: Mutex<BTreeMap<Place, Entry>>,
    added: WorkQueue<Place>,
}

impl Manifests {
    /// Returns a loaded manifest that `is_sufficient` accepts. Otherwise it requests a newer one if `may_load`.
    pub(super) fn get(
        &self,
        place: Place,
        is_sufficient: impl Fn(&Arc<RemoteLog>) -> bool,
        may_load: bool,
        now: Moment,
    ) -> Option<Arc<RemoteLog>> {
        let mut entries = self.entries.lock();
        if may_load && !entries.contains_key(&place) {
            entries.insert(place, Entry { log: None, used_at: now, is_wanted: true });
            self.added.push(place);
        }
        let entry = entries.get_mut(&place)?;
        let log = entry.log.clone().filter(is_sufficient);
        (entry.used_at, entry.is_wanted) = (now, may_load && log.is_none());
        log
    }

    /// Runs until the node stops. The loads are tasks of the calling thread.
    pub(super) async fn run(self: Arc<Self>, bucket: Arc<Bucket>, runtime: Runtime) {
        let tasks = runtime.tasks.here();
        loop {
            let place = tokio::select! { biased;
                () = tasks.stopping() => return,
                place = self.added.next() => place,
            };
            let (manifests, bucket, runtime) = (self.clone(), bucket.clone(), runtime.clone());
            tasks.spawn(async move {
                tokio::select! { biased;
                    () = runtime.tasks.stopping() => {}
                    () = manifests.maintain(place, &bucket, &runtime.clock) => {}
                }
            });
        }
    }

    /// Loads a manifest whenever it is wanted, and removes it when its readers have left.
    async fn maintain(&self, place: Place, bucket: &Bucket, clock: &Clock) {
        loop {
            let take = |entry: &mut Entry| std::mem::take(&mut entry.is_wanted);
            let is_wanted = self.entries.lock().get_mut(&place).is_some_and(take);
            // The bucket reports an outage, and the leader a damaged manifest.
            if is_wanted
                && bucket.is_readable()
                && let Ok(log) = load::load(bucket, place.0, place.1).await
            {
                self.entries.lock().entry(place).and_modify(|entry| entry.log = log.map(Arc::new));
            }
            clock.sleep(LOAD_INTERVAL).await;
            let mut entries = self.entries.lock();
            if entries.get(&place).is_none_or(|entry| clock.now().since(entry.used_at) >= UNUSED_AGE) {
                entries.remove(&place);
                return;
            }
        }
    }
}
