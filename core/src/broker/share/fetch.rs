//! A ShareFetch in progress: acquires records from the partitions of its session, and waits if there are too few.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use quorate_protocol::{errors::ErrorCode, outgoing::TransferableRecords, share::SharePartitionId};

use super::{
    cache::SharePartitions,
    config::ShareConfig,
    partition::REPLACED,
    read::ShareRead,
    sessions::{SessionPartition, SessionRequest},
    source::{Attempt, Delivery, Source, Supply},
};
use crate::{
    ids::PartitionId,
    metadata::configs::keys,
    partition::{
        replica::Replica,
        share::{AcquiredRange, Demand},
        work_queue::WorkQueue,
    },
    runtime::Moment,
};

/// A request without records waits this long for the load of a partition that it has added, even beyond its own deadline. So
/// the start offset is stored before the first response, unless the share coordinator is unavailable.
const LOAD_TIMEOUT: Duration = Duration::from_secs(5);

/// A request with records waits this long for the loads and checks of its other partitions. They end at different times, also
/// if they have begun together.
const LOAD_TIMEOUT_WITH_RECORDS: Duration = Duration::from_millis(250);

/// The limits of a request, for all its partitions together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchLimits {
    pub(crate) demand: Demand,
    pub(crate) bytes_min: usize,
    /// The first batch may exceed it.
    pub(crate) bytes_max: usize,
    pub(crate) deadline: Moment,
}

/// A partition of a response.
pub(crate) struct FetchedShare {
    pub(crate) partition: PartitionId,
    pub(crate) error: ErrorCode,
    pub(crate) acquired: Vec<AcquiredRange>,
    pub(crate) records: TransferableRecords,
}

pub(crate) struct ShareFetch {
    cache: Arc<SharePartitions>,
    session: SessionRequest,
    config: ShareConfig,
    limits: FetchLimits,
    slots: Vec<Slot>,
    /// The places in `slots` that may have records now.
    woken: Arc<WorkQueue<usize>>,
    records: i64,
    bytes: usize,
    /// The response is sent without waiting, because the client has to act.
    is_urgent: bool,
}

struct Slot {
    id: PartitionId,
    in_session: SessionPartition,
    source: Result<Source, ErrorCode>,
    /// This request waits for the load or the check that it has requested.
    is_loading: bool,
    /// Its next records are on their way from the bucket.
    is_downloading: bool,
    /// The request could have acquired records, had there been any.
    was_read: bool,
    /// The size of the batches that it could acquire, for `bytes_min`.
    available_bytes: usize,
    delivery: Option<Delivery>,
}

impl ShareFetch {
    /// `find_replica` returns the replica of each partition of the session, if the member may read it.
    pub(crate) fn new(
        cache: &Arc<SharePartitions>,
        session: SessionRequest,
        config: ShareConfig,
        limits: FetchLimits,
        mut find_replica: impl FnMut(PartitionId) -> Result<Arc<Replica>, ErrorCode>,
    ) -> Self {
        let partitions = session.partitions();
        let (cache, slots, woken) = (cache.clone(), Vec::with_capacity(partitions.len()), Arc::default());
        let mut fetch =
            Self { cache, session, config, limits, slots, woken, records: 0, bytes: 0, is_urgent: false };
        for (id, in_session) in partitions {
            let source = Err(ErrorCode::NONE);
            let mut slot = Slot {
                id,
                in_session,
                source,
                is_loading: false,
                is_downloading: false,
                was_read: false,
                available_bytes: 0,
                delivery: None,
            };
            slot.open(&fetch.cache, &fetch.session, find_replica(id));
            fetch.is_urgent |= slot.is_urgent();
            fetch.slots.push(slot);
        }
        fetch.is_urgent |= fetch.slots.iter().all(|slot| slot.source.is_err());
        fetch
    }

    /// False if the session has ended or has a later request. The response must have no records then.
    pub(crate) fn is_current(&self) -> bool {
        self.session.is_current()
    }

    /// The size of the acquired batches.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Acquires the records that are available, if they have `bytes_min`.
    pub(crate) async fn acquire(&mut self) {
        self.attempt((0..self.slots.len()).collect(), false).await;
    }

    /// Waits until the request has records or an error, or its time has expired.
    pub(crate) async fn wait(&mut self) {
        let clock = self.cache.context.node.runtime.clock.clone();
        let begun = clock.now();
        let mut due: BTreeSet<usize> = (0..self.slots.len()).collect();
        let mut first_records = None;
        while !self.is_complete() {
            self.attempt(due, true).await;
            let timeout = self.load_timeout();
            let deadline = match timeout {
                _ if self.records > 0 => {
                    first_records.get_or_insert(clock.now()).plus(LOAD_TIMEOUT_WITH_RECORDS)
                }
                Some(timeout) => begun.plus(timeout).max(self.limits.deadline),
                None => self.limits.deadline,
            };
            if self.is_complete()
                || clock.now() >= deadline
                || (self.limits.bytes_min == 0 && timeout.is_none())
            {
                break;
            }
            due = tokio::select! { biased;
                places = self.woken.take() => places.into_iter().collect(),
                () = clock.sleep_until(deadline) => break,
            };
        }
        if self.limits.bytes_min > 1 && self.records == 0 && self.is_current() {
            self.limits.bytes_min = 1;
            self.acquire().await;
        }
    }

    /// Returns the partitions with records or errors, and those that are new to the client.
    pub(crate) fn into_partitions(self) -> Vec<FetchedShare> {
        let (mut fetched, now) = (Vec::new(), self.cache.context.node.runtime.clock.now());
        for Slot { id, mut in_session, source, was_read, delivery, .. } in self.slots {
            let error = source.as_ref().err().copied().unwrap_or_default();
            let mut share = FetchedShare {
                partition: id,
                error,
                acquired: Vec::new(),
                records: TransferableRecords::default(),
            };
            // A write of this request may have been fenced after the acquisition.
            if let (Ok(source), Some(mut delivery)) = (&source, delivery)
                && delivery.partition.closed().is_none()
            {
                source.replica.traffic.fetched(delivery.records.len(), false);
                share.acquired = std::mem::take(&mut delivery.acquired);
                share.records = std::mem::take(&mut delivery.records);
            }
            let has_records = !share.acquired.is_empty();
            if has_records || !error.is_none() || (was_read && in_session.is_due) {
                in_session.is_due = !error.is_none();
                fetched.push(share);
            }
            in_session.subscription.iter_mut().for_each(|subscription| subscription.last_used = now);
            self.session.record(id, in_session, has_records);
        }
        fetched
    }

    /// The time for which the request waits for share-partitions or for the bucket, even beyond its own deadline.
    fn load_timeout(&self) -> Option<Duration> {
        if self.slots.iter().any(|slot| slot.is_loading) {
            return Some(LOAD_TIMEOUT);
        }
        let is_downloading = self.slots.iter().any(|slot| slot.is_downloading);
        is_downloading.then(|| self.cache.context.node.value(keys::REMOTE_FETCH_MAX_WAIT_MS))
    }

    fn is_complete(&self) -> bool {
        let has_records = self.records > 0 && !self.slots.iter().any(|slot| slot.is_loading);
        has_records || self.is_full() || self.is_urgent || !self.is_current()
    }

    fn is_full(&self) -> bool {
        self.records >= self.limits.demand.records_max || self.bytes >= self.limits.bytes_max
    }

    async fn attempt(&mut self, mut due: BTreeSet<usize>, waits: bool) {
        due.retain(|place| self.slots.get(*place).is_some_and(|slot| slot.delivery.is_none()));
        for place in due.iter().filter(|_| waits) {
            if let Some(Slot { source: Ok(source), .. }) = self.slots.get_mut(*place) {
                source.wait(&self.woken, *place, self.limits.bytes_min);
            }
        }
        if self.limits.bytes_min > 1 && self.records == 0 {
            if !self.has_enough(&due).await {
                return;
            }
            due = (0..self.slots.len()).collect();
        }
        for place in due {
            if self.is_full() {
                return;
            }
            if let Err(error) = self.acquire_at(place).await {
                self.fail(place, error);
            }
        }
    }

    /// Returns whether the partitions have `bytes_min`. Nothing is acquired before that, so that other members can have it.
    async fn has_enough(&mut self, due: &BTreeSet<usize>) -> bool {
        for place in due {
            if let Err(error) = self.measure_at(*place).await {
                self.fail(*place, error);
            }
        }
        let has_enough =
            self.slots.iter().map(|slot| slot.available_bytes).sum::<usize>() >= self.limits.bytes_min;
        let left =
            due.iter().filter_map(|place| self.slots.get(*place)).filter(|slot| slot.available_bytes > 0);
        let left = left.filter(|_| !has_enough).filter_map(|slot| slot.source.as_ref().ok());
        left.for_each(|source| source.pass_on(self.limits.bytes_min));
        has_enough
    }

    async fn measure_at(&mut self, place: usize) -> Result<(), ErrorCode> {
        let Some(slot) = self.slots.get_mut(place) else { return Ok(()) };
        slot.available_bytes = 0;
        let Ok(source) = &slot.source else { return Ok(()) };
        let (isolation, bytes_max) = (self.config.isolation, self.limits.bytes_min);
        let read = ShareRead {
            replica: &source.replica,
            isolation,
            bytes_max,
            at_least_one: true,
            woken: (&self.woken, place),
        };
        let mut supply = source.supply(&read, self.limits.demand, &self.config.rules)?;
        if let Supply::Offsets(offsets, _) = &supply {
            match source.subscription.partition.bytes_from(read, offsets.start).await? {
                Some(bytes) => slot.available_bytes = bytes,
                None => supply = Supply::Downloading,
            }
        }
        slot.observe(&supply);
        Ok(())
    }

    async fn acquire_at(&mut self, place: usize) -> Result<(), ErrorCode> {
        let Some(slot) = self.slots.get_mut(place) else { return Ok(()) };
        let Ok(source) = &mut slot.source else { return Ok(()) };
        let read = ShareRead {
            replica: &source.replica,
            isolation: self.config.isolation,
            bytes_max: self.limits.bytes_max - self.bytes,
            at_least_one: self.bytes == 0,
            woken: (&self.woken, place),
        };
        let demand =
            Demand { records_max: self.limits.demand.records_max - self.records, ..self.limits.demand };
        slot.available_bytes = 0;
        match source.acquire(read, (&self.session.key().member, demand), &self.config.rules).await? {
            Attempt::Without(supply) => slot.observe(&supply),
            Attempt::Unfinished => self.woken.push(place),
            Attempt::Acquired(delivery) => {
                self.records += delivery
                    .acquired
                    .iter()
                    .map(|range| range.offsets.end - range.offsets.start)
                    .sum::<i64>();
                self.bytes += delivery.records.len();
                // The next request in line may have the remaining records.
                source.stop_waiting();
                (slot.delivery, slot.is_loading) = (Some(delivery), false);
            }
        }
        Ok(())
    }

    fn fail(&mut self, place: usize, error: ErrorCode) {
        let Some(slot) = self.slots.get_mut(place) else { return };
        (slot.is_loading, slot.is_downloading) = (false, false);
        if let Ok(source) = std::mem::replace(&mut slot.source, Err(error))
            && error == REPLACED
        {
            slot.open(&self.cache, &self.session, Ok(source.replica.clone()));
            self.woken.push(place);
        }
        self.is_urgent |= slot.is_urgent();
    }
}

impl Slot {
    /// Finds the share-partition of the current leader epoch.
    fn open(
        &mut self,
        cache: &SharePartitions,
        session: &SessionRequest,
        replica: Result<Arc<Replica>, ErrorCode>,
    ) {
        let known = self.in_session.subscription.take();
        self.source = replica.and_then(|replica| {
            let epoch = cache.leader_epoch(&cache.context.node.image(), self.id);
            let epoch = epoch.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
            let known = known.filter(|known| known.is_valid(epoch));
            self.is_loading = known.is_none();
            let id = SharePartitionId::new(session.key().group.clone(), self.id);
            Ok(Source::new(replica, known.map_or_else(|| cache.subscribe(id, epoch), Ok)?))
        });
        self.is_loading &= self.source.is_ok();
        self.in_session.subscription = self.source.as_ref().ok().map(|source| source.subscription.clone());
    }

    fn observe(&mut self, supply: &Supply) {
        self.is_loading &= matches!(supply, Supply::Loading);
        self.is_downloading = matches!(supply, Supply::Downloading);
        self.was_read |= matches!(supply, Supply::Empty | Supply::Downloading | Supply::Offsets(..));
    }

    /// As in Kafka, the other errors of a partition do not end the wait for the rest, so that a client does not spin.
    fn is_urgent(&self) -> bool {
        matches!(self.source, Err(ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::KAFKA_STORAGE_ERROR))
    }
}
