//! The state that the tasks of one mirror share, and the ways of a partition from one task to the next.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;

use super::partition::{Contact, FetchError, LedPartition};
use crate::{
    broker::{
        mirror_source::{SourceClient, SourceError},
        node::NodeContext,
        replication::Replication,
    },
    ids::{NodeId, Offset, PartitionId},
    metadata::mirror::{Halt, HaltReason, Mirror, events::MirrorEvent},
    partition::{
        mirror::{batches::RESPONSE_BYTES_MAX, location::SourceLeader},
        work_queue::WorkQueue,
    },
    runtime::{Backoff, Moment, RateLimiter, TaskScope},
};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(400));
/// Every so many failures all brokers are asked, because the one that serves the metadata may be stale.
const FAILURES_PER_SURVEY: u32 = 8;
/// Fewer failures are normal in an election, and when a SASL session ends.
pub(super) const FAILURES_UNTIL_REPORT: u32 = 3;
/// The time for which all brokers must agree on a halt.
const CONFIRMATION_TIME: Duration = Duration::from_secs(2);
/// After a restart of a whole cluster with ZooKeeper, its brokers know each other before they know the topics.
const DELETION_CONFIRMATION_TIME: Duration = Duration::from_secs(10);
const CONFIRMATION_INTERVAL: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// Partitions with the time of their next lookup.
pub(super) type LookupQueue = WorkQueue<(Moment, Arc<LedPartition>)>;

/// A partition is in at most one of the queues.
pub(super) struct MirrorFetcher {
    pub(super) node: Arc<NodeContext>,
    pub(super) replication: Arc<Replication>,
    pub(super) name: Arc<str>,
    pub(super) source_cluster: String,
    pub(super) source: SourceClient,
    /// Stops when the mirror is deleted.
    pub(super) tasks: TaskScope,
    /// The partitions that this broker leads, whatever the state of their topics.
    pub(super) partitions: Mutex<BTreeMap<PartitionId, Arc<LedPartition>>>,
    /// Lookups at any broker of the source.
    pub(super) lookups: LookupQueue,
    /// Lookups at all of them.
    pub(super) surveys: LookupQueue,
    pub(super) links: Mutex<BTreeMap<NodeId, Arc<LinkHandle>>>,
    pub(super) events: WorkQueue<(Arc<LedPartition>, MirrorEvent)>,
    pub(super) throttle: Mutex<RateLimiter>,
    pub(super) counts: Mutex<Counts>,
    /// The counts of the last seconds, oldest first.
    pub(super) samples: Mutex<VecDeque<(Moment, Counts)>>,
    warned_at: Mutex<Option<Moment>>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) bytes: u64,
    pub(super) records: u64,
    /// The copied offsets without those that the source has gained.
    pub(super) lag_decrease: i64,
    pub(super) skipped_offsets: u64,
    pub(super) source_errors: u64,
}

#[derive(Default)]
pub(super) struct LinkHandle {
    pub(super) updates: WorkQueue<LinkUpdate>,
    pub(super) contact: Arc<Mutex<Contact>>,
}

pub(super) enum LinkUpdate {
    Add(Located),
    /// The leadership has ended on one of the sides.
    Release(Arc<LedPartition>),
}

pub(super) struct Located {
    pub(super) partition: Arc<LedPartition>,
    pub(super) leader: SourceLeader,
    /// All brokers of the source have responded, and none has a later leader.
    pub(super) is_surveyed: bool,
}

impl MirrorFetcher {
    pub(super) fn new(replication: &Arc<Replication>, mirror: &Mirror, tasks: TaskScope) -> Arc<Self> {
        let (node, name) = (&replication.node, &mirror.spec.name);
        let source = SourceClient::new(node, name, Some(&mirror.source_cluster));
        Arc::new(Self {
            node: node.clone(),
            replication: replication.clone(),
            name: name.as_str().into(),
            source_cluster: mirror.source_cluster.clone(),
            source: source.with_response_limit(RESPONSE_BYTES_MAX).with_tasks(tasks.clone()),
            tasks,
            partitions: Mutex::default(),
            lookups: WorkQueue::default(),
            surveys: WorkQueue::default(),
            links: Mutex::default(),
            events: WorkQueue::default(),
            throttle: Mutex::new(RateLimiter::new(0.0)),
            counts: Mutex::default(),
            samples: Mutex::default(),
            warned_at: Mutex::default(),
        })
    }

    pub(super) fn now(&self) -> Moment {
        self.node.runtime.clock.now()
    }

    /// Returns the mirror in the current image.
    pub(super) fn mirror(&self) -> Option<Arc<Mirror>> {
        self.node.image().mirrors.mirrors.get(&self.name).cloned()
    }

    /// Runs `task` until it ends or the mirror does.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let tasks = self.tasks.clone();
        self.tasks.spawn(async move {
            tokio::select! { biased;
                () = tasks.stopping() => {}
                () = task => {}
            }
        });
    }

    /// Takes a partition from the session that has it.
    pub(super) fn release(&self, partition: &Arc<LedPartition>) {
        let leader = partition.status.lock().leader;
        if let Some(link) = leader.and_then(|leader| self.links.lock().get(&leader.node).cloned()) {
            link.updates.push(LinkUpdate::Release(partition.clone()));
        }
    }

    pub(super) fn retry(&self, partition: Arc<LedPartition>, error: impl Into<String>) {
        self.look_up_later(partition, FetchError::Partition(error.into()));
    }

    /// Retries the partitions of a connection or request that has failed.
    pub(super) fn retry_all(&self, partitions: Vec<Arc<LedPartition>>, error: &SourceError) {
        self.counts.lock().source_errors += 1;
        let text: Arc<str> = error.to_string().into();
        for partition in partitions {
            self.look_up_later(partition, FetchError::Source(text.clone()));
        }
    }

    /// Halts a partition if surveys have had this result for some time, and otherwise surveys the source again.
    pub(super) fn suspect(&self, partition: Arc<LedPartition>, halt: Halt, is_surveyed: bool) {
        let (now, reason, mut status) = (self.now(), halt.reason(), partition.status.lock());
        let since = status.suspicion.filter(|(suspected, _)| *suspected == reason).map_or(now, |(_, at)| at);
        let time =
            if reason == HaltReason::TopicDeleted { DELETION_CONFIRMATION_TIME } else { CONFIRMATION_TIME };
        if is_surveyed && now.since(since) >= time {
            drop(status);
            return self.report(partition, MirrorEvent::Halted(halt));
        }
        status.suspicion = is_surveyed.then_some((reason, since));
        let pause = if is_surveyed { CONFIRMATION_INTERVAL } else { BACKOFF.after(status.failures) };
        let error = format!("{}; the partition halts when all brokers of the source confirm that", halt.text);
        status.fail(FetchError::Partition(error));
        drop(status);
        self.surveys.push((aligned(now, pause), partition));
    }

    /// Halts a partition at the second invalid batch for `offset`. Returns false at the first, after which the caller closes
    /// its connection.
    pub(super) fn reject(&self, partition: Arc<LedPartition>, offset: Offset, halt: Halt) -> bool {
        let is_repeated = partition.status.lock().faulty_offset.replace(offset) == Some(offset);
        match is_repeated {
            true => self.report(partition, MirrorEvent::Halted(halt)),
            false => self.retry(partition, halt.text),
        }
        is_repeated
    }

    pub(super) fn report(&self, partition: Arc<LedPartition>, event: MirrorEvent) {
        let cause = match &event {
            MirrorEvent::Halted(halt) if partition.leadership.may_lack_tombstones => {
                return self.retry(partition, &halt.text);
            }
            MirrorEvent::Halted(halt) => halt.text.as_str(),
            MirrorEvent::Skipped(_) => "the source has deleted the next records",
            _ => "the source's leader epoch is close to ours",
        };
        partition.status.lock().fail(FetchError::Partition(format!("{cause}; waiting for the controller")));
        self.events.push((partition, event));
    }

    pub(super) fn look_up_later(&self, partition: Arc<LedPartition>, error: FetchError) {
        if partition.is_ended() {
            return;
        }
        let (now, mut status) = (self.now(), partition.status.lock());
        let pause = BACKOFF.after(status.failures);
        status.suspicion = None;
        status.fail(error.clone());
        let is_survey = status.failures.is_multiple_of(FAILURES_PER_SURVEY);
        drop(status);
        if is_survey {
            self.warn(&partition, &error, now);
        }
        if is_survey { &self.surveys } else { &self.lookups }.push((aligned(now, pause), partition));
    }

    fn warn(&self, partition: &LedPartition, error: &FetchError, now: Moment) {
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|at| now.since(at) >= WARNING_INTERVAL) {
            *warned_at = Some(now);
            let (mirror, topic, index) = (&self.name, &partition.topic, partition.id.index);
            let error: &str = match error {
                FetchError::Source(text) => text,
                FetchError::Partition(text) => text,
            };
            tracing::warn!("mirror {mirror}: {topic}-{index} is not copied at present: {error}");
        }
    }
}

/// Returns a time about `pause` from now, which partitions that fail one after the other share.
fn aligned(now: Moment, pause: Duration) -> Moment {
    let step = Moment(0).plus(pause / 2).0.max(1);
    Moment(now.plus(pause).0 / step * step)
}
