//! Invariant 53: each replica equals one history of the source, byte for byte, apart from compaction.
//!
//! Every batch is recorded with its predecessor when it first appears in the cluster that has written it. Unclean elections,
//! failovers and topics of the same name make these chains fork. A log must follow one of them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use quorate_consensus::{
    NodeId,
    ids::{LeaderEpoch, Offset, PartitionId, TopicId},
};
use quorate_core::{
    metadata::{Image, mirror::MirrorState},
    partition::replica::{Progress, Replica},
    protocol::{
        batch::{Batch, BatchHeader, Batches},
        records::Records,
    },
};

use super::{content, epochs};
use crate::{
    Violation,
    invariants::{ensure, scan::read_from},
    mirrors::{ClusterState, Side, State},
    topics::is_internal,
};

/// The name of a topic and an index, which are the same in both clusters.
pub(super) type Place = (Arc<str>, i32);

/// State of the check. A copy can have the id of its source.
#[derive(Default)]
pub(super) struct Observed {
    pub(super) chains: BTreeMap<Place, Chains>,
    cursors: BTreeMap<(NodeId, PartitionId), Cursor>,
    /// Topics that follow their source, also deleted ones.
    following: BTreeSet<(Side, TopicId)>,
    /// The last leader epoch in which a partition has not followed a source.
    own_epochs: BTreeMap<(Side, PartitionId), LeaderEpoch>,
    pub(super) high_watermarks: BTreeMap<(Side, PartitionId), Offset>,
    /// Copies whose log has started again beyond this high watermark.
    pub(super) skipped: BTreeSet<(Side, PartitionId, Offset)>,
}

/// All batches that the clusters have written to a partition.
#[derive(Default)]
pub(super) struct Chains {
    pub(super) batches: Vec<Written>,
    positions: BTreeMap<(Offset, LeaderEpoch), Vec<usize>>,
    pub(super) writers: BTreeMap<LeaderEpoch, Side>,
    /// The highest log start offset of a replica that is no copy.
    pub(super) log_start: Offset,
    /// An injected error has hidden the new batches of a replica from this observation.
    is_incomplete: bool,
}

pub(super) struct Written {
    pub(super) side: Side,
    pub(super) header: BatchHeader,
    bytes: Vec<u8>,
    /// `None` if the log had no batch right before it.
    previous: Option<usize>,
}

/// The part of a log that has been checked.
#[derive(Default)]
struct Cursor {
    replica: Weak<Replica>,
    progress: Progress,
    end: Offset,
    last: Option<usize>,
    is_copy: bool,
}

/// A replica of a running process.
struct Subject<'a> {
    side: Side,
    node: NodeId,
    replica: Arc<Replica>,
    /// The newest image of its cluster.
    image: &'a Image,
    /// By the image of its own node.
    is_copy: bool,
    /// The other cluster.
    source: &'a ClusterState,
}

/// Checks what the replicas have appended since the last call.
pub(super) fn follow(State { clusters, observed, .. }: &mut State) -> Result<(), Violation> {
    let (observed, mut subjects) = (&mut observed.history, Vec::new());
    observed.chains.values_mut().for_each(|chains| chains.is_incomplete = false);
    for side in Side::BOTH {
        let image = &*clusters.of(side).image;
        observed.follow_image(side, image);
        for (&node, broker) in &clusters.of(side).brokers {
            let own = broker.image_arc();
            for replica in broker.partitions.all().into_iter().filter(|one| !is_internal(&one.topic)) {
                let is_copy = own.mirrors.state(replica.partition.topic).is_some_and(MirrorState::is_copy);
                subjects.push(Subject {
                    side,
                    node,
                    replica,
                    image,
                    is_copy,
                    source: clusters.of(side.other()),
                });
            }
        }
    }
    subjects
        .sort_by_key(|subject| observed.following.contains(&(subject.side, subject.replica.partition.topic)));
    subjects.iter().try_for_each(|subject| observed.follow_replica(subject))
}

impl Observed {
    fn follow_image(&mut self, side: Side, image: &Image) {
        for topic in image.topics.values() {
            if matches!(image.mirrors.state(topic.id), Some(MirrorState::Mirroring | MirrorState::Stopped)) {
                self.following.insert((side, topic.id));
                continue;
            }
            self.following.remove(&(side, topic.id));
            for (index, partition) in (0..).zip(topic.partitions.iter()) {
                self.own_epochs
                    .insert((side, PartitionId { topic: topic.id, index }), partition.leader_epoch);
            }
        }
    }

    fn follow_replica(&mut self, subject: &Subject<'_>) -> Result<(), Violation> {
        let (replica, id) = (&subject.replica, subject.replica.partition);
        let (now, identity) = (replica.progress(), Arc::downgrade(replica));
        let cursor = self.cursors.entry((subject.node, id)).or_default();
        let is_same = cursor.replica.ptr_eq(&identity);
        if (is_same && cursor.progress == now && cursor.end >= now.log_end) || replica.is_removed() {
            return Ok(());
        }
        let is_following = self.following.contains(&(subject.side, id.topic));
        let chains = self.chains.entry((replica.topic.clone(), id.index)).or_default();
        if now.is_out_of_service {
            // Its last response may have had a higher log start offset than the last observation.
            chains.log_start = chains.log_start.max(if is_following { Offset(0) } else { now.log_start });
            return Ok(());
        }
        let name = format!("{}-{} on node {}", replica.topic, id.index, subject.node);
        let last = std::mem::replace(&mut cursor.progress, now);
        let is_copy = subject.is_copy && is_following;
        // The topic's own retention may have run since the last check.
        let was_copy = std::mem::replace(&mut cursor.is_copy, is_copy) || !is_same;
        let is_truncated = last.truncations != now.truncations || now.log_end < cursor.end;
        if !is_same
            || is_truncated
            || now.log_start.max(replica.with_log(|log, _| log.local_start())) >= cursor.end
        {
            *cursor = Cursor { replica: identity, progress: now, end: now.log_start, last: None, is_copy };
        }
        let has_led = is_same && last.leads && now.leads && last.leader_epoch == now.leader_epoch;
        let has_dropped = is_truncated && last.log_start.max(now.log_start) < last.log_end;
        ensure!(
            53,
            !(is_following && has_led && has_dropped),
            "{name} has dropped copied records without a resync: {last:?}, {now:?}"
        );
        let high_watermark = self.high_watermarks.entry((subject.side, id)).or_default();
        if is_following && now.log_start > *high_watermark {
            self.skipped.insert((subject.side, id, *high_watermark));
        }
        *high_watermark = now.high_watermark.max(*high_watermark);

        let bytes = replica.with_log(|log, _| read_from(log, cursor.end.max(log.local_start())));
        chains.is_incomplete |= bytes.is_none();
        let is_compacted = replica.settings().compacted;
        for batch in Batches::of(&bytes.unwrap_or_default()).map_while(Result::ok) {
            let header = batch.header();
            epochs::check_batch(&name, header, subject.image.partition(id))?;
            let found = chains.find(&batch, is_compacted);
            if let Some(found) = found {
                chains.check_order(&name, cursor.last, found, is_compacted)?;
            } else {
                let is_own =
                    !is_following || Some(&header.leader_epoch) <= self.own_epochs.get(&(subject.side, id));
                // A move to another log directory closes the source's leader before this check has seen its last batches.
                let original = subject.source.partition_id(&replica.topic, id.index);
                let is_closed = original.is_some_and(|id| subject.source.leader(id).is_none());
                if !is_own && (is_closed || chains.is_incomplete) {
                    break;
                }
                // A marker changes what `read_committed` returns.
                ensure!(
                    55,
                    is_own || !header.attributes.is_control(),
                    "{name} has its own marker {header:?}"
                );
                ensure!(53, is_own, "{name} has a batch that the source has not written: {header:?}");
                epochs::check_writer(&name, chains, header.leader_epoch, subject.side)?;
            }
            cursor.last = Some(found.unwrap_or_else(|| chains.add(subject.side, &batch, cursor.last)));
            cursor.end = header.next_offset();
        }
        content::check_log_start(&name, chains, now.log_start, is_copy && was_copy)
    }
}

impl Chains {
    fn find(&self, batch: &Batch<'_>, is_compacted: bool) -> Option<usize> {
        let candidates = self.positions.get(&(batch.header().base_offset, batch.header().leader_epoch))?;
        let is_same = |one: &Written| one.bytes == batch.bytes() || (is_compacted && one.contains(batch));
        candidates.iter().copied().find(|at| self.batches.get(*at).is_some_and(is_same))
    }

    fn add(&mut self, side: Side, batch: &Batch<'_>, last: Option<usize>) -> usize {
        let (header, at) = (*batch.header(), self.batches.len());
        let is_adjacent = |last: &Written| last.header.next_offset() == header.base_offset;
        let previous = last.filter(|last| self.batches.get(*last).is_some_and(is_adjacent));
        self.batches.push(Written { side, header, bytes: batch.bytes().to_vec(), previous });
        self.positions.entry((header.base_offset, header.leader_epoch)).or_default().push(at);
        at
    }

    /// Checks that `next` was written after `last`, in the same history.
    fn check_order(
        &self,
        name: &str,
        last: Option<usize>,
        next: usize,
        is_compacted: bool,
    ) -> Result<(), Violation> {
        let (Some(last), Some(next)) = (last.and_then(|at| self.batches.get(at)), self.batches.get(next))
        else {
            return Ok(());
        };
        let (end, base) = (last.header.next_offset(), next.header.base_offset);
        ensure!(53, end == base || (is_compacted && end < base), "{name}: offset {base} follows {end}");
        let mut chain = std::iter::successors(Some(next), |one| self.batches.get(one.previous?));
        let ancestor = chain.find(|one| one.header.base_offset < end);
        ensure!(
            53,
            ancestor.is_none_or(|ancestor| std::ptr::eq(ancestor, last)),
            "{name} mixes two histories: {:?} follows {:?}, but was written after {:?}",
            next.header,
            last.header,
            ancestor.map(|ancestor| ancestor.header)
        );
        Ok(())
    }
}

impl Written {
    /// Returns whether the log cleaner may have made `batch` of this one.
    fn contains(&self, batch: &Batch<'_>) -> bool {
        let Ok((whole, _)) = Batch::split_first(&self.bytes) else { return false };
        let identity = |header: &BatchHeader| {
            let kind = (header.attributes.is_transactional(), header.attributes.is_control());
            (header.last_offset_delta, header.producer_id, header.producer_epoch, header.base_sequence, kind)
        };
        let all = records(&whole);
        identity(&self.header) == identity(batch.header())
            && records(batch).iter().all(|one| all.contains(one))
    }
}

/// Offset delta, key and value.
type Content<'a> = (i32, Option<&'a [u8]>, Option<&'a [u8]>);

fn records<'a>(batch: &Batch<'a>) -> Vec<Content<'a>> {
    let records = Records::of(batch.payload(), batch.header().count).map_while(Result::ok);
    records.map(|record| (record.offset_delta, record.key, record.value)).collect()
}
