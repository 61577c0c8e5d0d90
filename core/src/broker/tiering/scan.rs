//! Inspects the tiered replicas, publishes their status, and starts the tasks of the leaders that have work.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;

use super::{
    Tiering,
    deletions::Deletions,
    leadership::{Context, Leadership},
    limits::Limits,
    status::PartitionTiers,
    sweep,
    writer::Writer,
};
use crate::{
    broker::replication::Replication,
    ids::PartitionId,
    metadata::configs::keys,
    partition::replica::{Replica, Tiers},
    runtime::{Moment, TaskScope},
    tiered::manifest::{Owner, RemoteLog},
};

/// The longest time from the roll of a segment to the begin of its upload. A new leader does not wait for it.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);
/// Limits the scans while the metadata changes quickly.
const SCAN_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// The time that a shutdown spends on aborting multipart uploads.
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);

/// A tiered replica at the time of a scan.
struct Inspected {
    replica: Arc<Replica>,
    tiers: Tiers,
    remote: Option<Arc<RemoteLog>>,
}

/// A leadership and its tasks, which end with it.
struct Led {
    leadership: Arc<Leadership>,
    tasks: TaskScope,
    /// `None` while its task runs.
    writer: Arc<Mutex<Option<Writer>>>,
    /// The end of the last sweep, or the begin of the leadership; `None` during a sweep.
    swept_at: Arc<Mutex<Option<Moment>>>,
    has_swept: bool,
    sweep_spread: f64,
}

struct Scanner {
    tiering: Arc<Tiering>,
    /// `None` on a node without a bucket, which only reports the status.
    context: Option<Arc<Context>>,
    tasks: TaskScope,
    led: BTreeMap<PartitionId, Led>,
}

/// Runs until the node stops. The tasks of the partitions run on the thread of this one.
pub(super) async fn run(tiering: Arc<Tiering>) {
    let node = tiering.replication.node.clone();
    let context = node.bucket().map(|bucket| {
        Arc::new(Context {
            node: node.clone(),
            storage: tiering.replication.storage.clone(),
            bucket: bucket.clone(),
            limits: Limits::new(),
            deletions: Deletions::new(&node, bucket, &tiering.counters),
            counters: tiering.counters.clone(),
            is_failure_logged: AtomicBool::new(false),
        })
    });
    let tasks = node.runtime.tasks.child().here();
    let mut scanner = Scanner { tiering, context: context.clone(), tasks, led: BTreeMap::new() };
    let delete = async {
        match &context {
            Some(context) => context.deletions.run().await,
            None => std::future::pending().await,
        }
    };
    tokio::select! { biased;
        () = node.runtime.tasks.stopping() => {}
        () = scanner.run() => {}
        () = delete => {}
    }
    scanner.tasks.kill();
    for led in scanner.led.values() {
        led.tasks.stop().await;
    }
    scanner.tiering.leaderships.lock().clear();
    if let Some(context) = context {
        let _ = node.runtime.clock.timeout(ABORT_TIMEOUT, context.deletions.abort_remaining()).await;
    }
}

impl Scanner {
    async fn run(&mut self) {
        let replication = self.tiering.replication.clone();
        let (runtime, mut reconciled) =
            (&replication.node.runtime, replication.partitions.reconciled.subscribe());
        loop {
            reconciled.borrow_and_update();
            let of_node = replication.clone();
            // The lock of a follower may be held for an fsync, which must not delay the requests on this thread.
            let Some(inspected) = runtime.tasks.run_blocking(move || inspect(&of_node)).await else { return };
            if let Some(context) = self.context.clone() {
                self.update_leaderships(&context, &inspected);
            }
            self.publish(&inspected);
            let is_idle = inspected.is_empty() && replication.node.image().tiered.enabled().next().is_none();
            drop(inspected);
            runtime.clock.sleep(SCAN_INTERVAL_MIN).await;
            tokio::select! { biased;
                changed = reconciled.changed() => if changed.is_err() { return },
                () = runtime.clock.sleep(SCAN_INTERVAL - SCAN_INTERVAL_MIN), if !is_idle => {}
            }
        }
    }

    fn update_leaderships(&mut self, context: &Arc<Context>, inspected: &[Inspected]) {
        let Some(cluster) = context.node.image().bootstrap.map(|bootstrap| bootstrap.cluster) else { return };
        let interval = context.node.value(keys::QUORATE_TIERED_SWEEP_INTERVAL_MS);
        let mut ended = std::mem::take(&mut self.led);
        for one @ Inspected { replica, tiers, .. } in inspected {
            let Some(epoch) = tiers.leader_epoch else { continue };
            let is_same =
                |led: &Led| Arc::ptr_eq(&led.leadership.replica, replica) && led.leadership.matches(tiers);
            let mut led = ended.remove(&replica.partition).filter(is_same).unwrap_or_else(|| {
                let owner = Owner::new(cluster, replica.partition, tiers.tiered_epoch);
                let leadership = Arc::new(Leadership::new(replica.clone(), owner, epoch));
                self.tiering.leaderships.lock().insert(replica.partition, leadership.clone());
                Led::new(context, leadership, self.tasks.child())
            });
            led.write_if_due(one);
            led.sweep_if_due(context, one, interval);
            self.led.insert(replica.partition, led);
        }
        for partition in ended.keys() {
            self.tiering.leaderships.lock().remove(partition);
        }
    }

    fn publish(&self, inspected: &[Inspected]) {
        let node = &self.tiering.replication.node;
        let of_bucket = node.bucket_problem();
        let status = inspected.iter().map(|Inspected { replica, tiers, remote }| {
            let own = self.led.get(&replica.partition).and_then(|led| led.leadership.problem());
            PartitionTiers {
                topic: replica.topic.clone(),
                partition: replica.partition,
                leads: tiers.leader_epoch.is_some(),
                log_start: tiers.log_start,
                local_start: tiers.local_start,
                tiered_end: tiers.tiered_end,
                local_bytes: tiers.local_bytes,
                remote_bytes: remote.as_ref().map_or(0, |remote| remote.size_bytes()),
                remote_segments: remote.as_ref().map_or(0, |remote| remote.segments().len()),
                pending_bytes: tiers.pending_bytes,
                lag_bytes: tiers.lag_bytes,
                lag: tiers.lag,
                problem: tiers.leader_epoch.and_then(|_| of_bucket.clone().or(own)),
            }
        });
        let status = status.collect();
        *self.tiering.status.lock() = status;
        self.tiering.counters.retain_tiered(&node.image());
    }
}

impl Led {
    fn new(context: &Arc<Context>, leadership: Arc<Leadership>, tasks: TaskScope) -> Self {
        let runtime = &context.node.runtime;
        Self {
            writer: Arc::new(Mutex::new(Some(Writer::new(context.clone(), leadership.clone())))),
            leadership,
            tasks,
            swept_at: Arc::new(Mutex::new(Some(runtime.clock.now()))),
            has_swept: false,
            sweep_spread: (500 + runtime.rng.below(500)) as f64 / 1000.0,
        }
    }

    fn write_if_due(&self, Inspected { tiers, remote, .. }: &Inspected) {
        let due = self.writer.lock().take_if(|writer| writer.has_work(tiers, remote.as_deref()));
        let (Some(mut writer), place) = (due, self.writer.clone()) else { return };
        self.tasks.spawn(async move {
            writer.run().await;
            *place.lock() = Some(writer);
        });
    }

    fn sweep_if_due(&mut self, context: &Arc<Context>, inspected: &Inspected, interval: Duration) {
        let Some(remote) = inspected.remote.as_ref().filter(|_| context.bucket.check().is_ok()) else {
            return;
        };
        let has_predecessor = !self.has_swept && remote.revision().writer > 1;
        let is_early = has_predecessor || self.leadership.has_orphans.load(Relaxed);
        let (delay, now) =
            (sweep::delay(interval, is_early, self.sweep_spread), context.node.runtime.clock.now());
        if self.swept_at.lock().take_if(|swept_at| now.since(*swept_at) >= delay).is_none() {
            return;
        }
        self.has_swept = true;
        self.leadership.has_orphans.store(false, Relaxed);
        let (context, leadership, swept_at) =
            (context.clone(), self.leadership.clone(), self.swept_at.clone());
        self.tasks.spawn(async move {
            sweep::run(&context, &leadership).await;
            *swept_at.lock() = Some(context.node.runtime.clock.now());
        });
    }
}

impl Drop for Led {
    fn drop(&mut self) {
        self.tasks.kill();
    }
}

/// Blocks on the locks of the replicas.
fn inspect(replication: &Replication) -> Vec<Inspected> {
    let image = replication.node.image_arc();
    let replicas = image.tiered.enabled().flat_map(|(topic, _)| replication.partitions.of_topic(topic).0);
    let inspect = |replica: Arc<Replica>| {
        let tiers = replica.tiering().describe()?;
        let remote = tiers.leader_epoch.and_then(|_| replica.tiering().remote_log());
        Some(Inspected { replica, tiers, remote })
    };
    replicas.filter_map(inspect).collect()
}
