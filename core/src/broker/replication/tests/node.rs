//! The process of a broker with one real replica on a simulated disk. The script takes the place of its tasks.

use std::{path::Path, sync::Arc};

use quorate_protocol::{builder::BatchBuilder, compression::Codec};

use super::TOPIC;
use crate::{
    broker::replication::reconciler::active,
    ids::{NodeId, Offset, PartitionId},
    log::{FileCache, Log, LogContext, PageCache, ReadRequest, RecoveryOptions, SyncScope},
    metadata::{Image, testing::topic_id},
    partition::{
        last_request::LastRequest,
        replica::{FetchError, FetchQuery, FetchedData, LogReadResult, Reader, Replica, WorkQueues},
        settings::Settings,
    },
    runtime::{Clock, Rng, simulated::SimulatedDisk},
};

const DIR: &str = "/data/orders-0";

pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) disk: SimulatedDisk,
    pub(super) replica: Arc<Replica>,
    pub(super) image: Arc<Image>,
    pub(super) is_running: bool,
    pub(super) receives_metadata: bool,
    pub(super) syncs: bool,
    /// The high watermark after the last step.
    pub(super) high_watermark: Offset,
    clock: Clock,
}

pub(super) fn empty_disk(clock: &Clock) -> SimulatedDisk {
    let disk = SimulatedDisk::new(clock.clone(), Rng::seeded(1));
    disk.mount(Path::new(DIR)).unwrap();
    disk
}

/// A record is one letter in a batch of its own, so all batches have the same length.
pub(super) fn batch(record: char) -> Vec<u8> {
    let value = [u8::try_from(record).unwrap()];
    BatchBuilder::new(Codec::None.into()).simple(1_000_000, None, Some(&value)).build().unwrap()
}

/// Only the count of headers follows the letter.
fn letter_position() -> usize {
    batch('a').len() - 2
}

impl Node {
    /// Recovers the log without checkpoints, so that the high watermark begins at 0.
    pub(super) fn start(id: NodeId, disk: SimulatedDisk, page_cache: PageCache, clock: &Clock) -> Self {
        let context = LogContext {
            disk: Arc::new(disk.clone()),
            file_cache: FileCache::new(16),
            clock: clock.clone(),
            shared: Arc::default(),
        };
        let (settings, options) =
            (Settings::default(), RecoveryOptions { page_cache, ..RecoveryOptions::unknown() });
        let (log, report) = Log::open(Path::new(DIR), settings.log, &context, options).unwrap();
        let (partition, queues) = (PartitionId { topic: topic_id(TOPIC), index: 0 }, WorkQueues::default());
        let replica =
            Replica::new(partition, TOPIC.into(), log, settings, (id, clock.clone()), queues).unwrap();
        replica.restore(&report);
        Self {
            id,
            disk,
            replica,
            image: Arc::default(),
            is_running: true,
            receives_metadata: true,
            syncs: true,
            high_watermark: Offset(0),
            clock: clock.clone(),
        }
    }

    /// Applies an image in the order of the reconciler.
    pub(super) fn apply(&mut self, image: &Arc<Image>) {
        let before = std::mem::replace(&mut self.image, image.clone());
        let (replica, topic) = (&self.replica, image.topic(TOPIC).unwrap());
        let (old, new) = (before.partition(replica.partition), topic.partition(0).unwrap());
        if before.topic(TOPIC).is_none_or(|before| before.configs != topic.configs) {
            replica
                .reconfigure(Settings::of(image, topic, self.id, &Default::default()), new.partition_epoch);
        }
        if new.has_replica(self.id) {
            replica.apply_partition_state(new, active(image));
        } else if old.is_some_and(|old| old.has_replica(self.id)) {
            replica.mark_removed();
        }
    }

    /// The records of a `replicated` topic stay in the page cache.
    pub(super) async fn sync(&self) {
        if self.syncs
            && self.replica.settings().is_synced()
            && !self.replica.progress().is_out_of_service
            && let Some(job) = self.replica.begin_sync(SyncScope::Batches).unwrap()
        {
            job.run().await.unwrap();
            self.replica.finish_sync(job);
        }
    }

    /// Sends one Fetch request to the leader in this node's image. Returns whether the log has changed.
    pub(super) fn fetch(&self, nodes: &[Self], lines: &mut Vec<String>) -> Result<bool, FetchError> {
        let position = self.replica.position().expect("a follower in service");
        let leader = nodes.iter().find(|node| node.id == position.leader && node.is_running).unwrap();
        let result = leader.replica.read(&FetchQuery {
            reader: Reader::Replica {
                node: self.id,
                broker_epoch: self.image.broker_epoch(self.id),
                log_start: position.log_start,
                synced_end: self.replica.is_topic_synced().then_some(position.synced_end),
                is_disk_full: false,
                cleaned_end: position.cleaned_end,
                committed_end: position.committed_end,
                last_request: LastRequest::new(self.clock.now()),
            },
            from: position.offset,
            leader_epoch: position.leader_epoch,
            last_epoch: position.last_epoch,
            max_bytes: u32::MAX,
            at_least_one: true,
        })?;
        if let Some(diverging) = result.diverging {
            self.replica.truncate(&position, diverging).unwrap();
            lines.push(format!("{} truncates to offset {}", self.id, self.replica.progress().log_end));
            return Ok(true);
        }
        let records = result.region.map_or_else(Vec::new, |region| region.read().unwrap().into());
        let LogReadResult { high_watermark, log_start, removed_tombstones_end, cleaned_end, .. } = result;
        let data =
            FetchedData { records: &records, high_watermark, log_start, removed_tombstones_end, cleaned_end };
        self.replica.append_as_follower(&position, &data).unwrap();
        Ok(!records.is_empty())
    }

    pub(super) fn records(&self) -> Vec<char> {
        let region = self.replica.with_log(|log, _| {
            let (from, below) = (Offset(0), log.end_offset());
            log.read(ReadRequest { from, below, max_bytes: u32::MAX, at_least_one: true }).unwrap().region
        });
        let bytes: Vec<u8> = region.map_or_else(Vec::new, |region| region.read().unwrap().into());
        bytes.into_iter().skip(letter_position()).step_by(batch('a').len()).map(char::from).collect()
    }

    pub(super) fn damage_first_record(&self) {
        let segment = Path::new(DIR).join("00000000000000000000.log");
        self.disk.flip_bit(&segment, letter_position() as u64, 0).unwrap();
    }
}
