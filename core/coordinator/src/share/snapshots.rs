//! The leader's own records, which let the log be pruned: snapshots, and the tombstones of deleted topics.

use std::collections::BTreeSet;

use quorate_consensus::{
    ids::{Offset, TopicId},
    runtime::Moment,
};
use quorate_metadata::settings::is_cleanup_paused;
use quorate_protocol::share::SharePartitionId;

use super::{
    config::ShareStateConfig,
    record::{self, Change},
    table::{Entry, StateTable},
};
use crate::{Context, Record};

/// The number of share-partitions and ranges that are examined or written before requests get a turn.
const STEP_ITEMS_MAX: usize = 2000;

#[derive(Debug)]
pub(super) struct Snapshots {
    config: ShareStateConfig,
    /// The share-partitions with enough updates for a snapshot. It has a batch of its own, because a snapshot in the batch of
    /// the updates would lack them.
    due: BTreeSet<SharePartitionId>,
    next_scan: Moment,
    /// The end of the log when the previous scan began.
    scanned_end: Offset,
    scan: Option<Scan>,
    /// Topics whose deletion is durable. Each scan repeats their tombstones, in case those were not appended.
    deleted_topics: BTreeSet<TopicId>,
}

/// A pass over all share-partitions, in steps.
#[derive(Debug)]
struct Scan {
    /// Snapshots below this offset are written again.
    cold_below: Offset,
    /// The last share-partition of the previous step.
    position: Option<SharePartitionId>,
}

impl Snapshots {
    pub(super) fn new(config: ShareStateConfig, table: &StateTable, now: Moment) -> Self {
        let mut snapshots = Self {
            next_scan: now.plus(config.cold_snapshot_interval),
            config,
            due: BTreeSet::new(),
            scanned_end: table.end(),
            scan: None,
            deleted_topics: BTreeSet::new(),
        };
        table.scan(None).for_each(|(id, entry)| snapshots.applied(id, entry));
        snapshots
    }

    pub(super) fn applied(&mut self, id: &SharePartitionId, entry: &Entry) {
        if entry.updates >= self.config.updates_per_snapshot.max(1) {
            self.due.insert(id.clone());
        }
    }

    /// Begins a scan that removes the share-partitions of the topics that the image lacks.
    pub(super) fn remove_deleted_topics(&mut self, table: &StateTable, context: &Context<'_>) {
        // The topics may be lost ones, which are adopted later.
        if is_cleanup_paused(context.image) {
            return;
        }
        let topics = table.scan(None).map(|(id, _)| id.partition.topic);
        self.deleted_topics = topics.filter(|topic| !context.image.topics.contains_key(topic)).collect();
        if !self.deleted_topics.is_empty() {
            let cold_below = self.scan.as_ref().map_or(Offset(0), |scan| scan.cold_below);
            self.scan = Some(Scan { cold_below, position: None });
        }
    }

    pub(super) fn deadline(&self) -> Moment {
        if self.due.is_empty() && self.scan.is_none() { self.next_scan } else { Moment::default() }
    }

    /// Returns the next records, each of which is correct alone.
    pub(super) fn step(&mut self, table: &StateTable, context: &Context<'_>) -> Vec<Record> {
        if let Some(id) = self.due.pop_first() {
            let snapshot = |entry: &Entry| Change::Snapshot(entry.state.next_snapshot(context.wall_ms));
            return table.get(&id).map(|entry| record::encode(&id, &snapshot(entry))).into_iter().collect();
        }
        let scan = self.scan.take().or_else(|| self.begin_scan(table, context.now));
        scan.map(|scan| self.continue_scan(scan, table, context)).unwrap_or_default()
    }

    fn begin_scan(&mut self, table: &StateTable, now: Moment) -> Option<Scan> {
        if now < self.next_scan {
            return None;
        }
        self.next_scan = now.plus(self.config.cold_snapshot_interval);
        let previous_end = std::mem::replace(&mut self.scanned_end, table.end());
        // New snapshots free nothing in a log that has only snapshots in use, so an idle cluster writes none.
        let is_minimal = usize::try_from(table.end().0 - table.pruning_offset().0) == Ok(table.len());
        Some(Scan { cold_below: if is_minimal { Offset(0) } else { previous_end }, position: None })
    }

    fn continue_scan(&mut self, scan: Scan, table: &StateTable, context: &Context<'_>) -> Vec<Record> {
        let (mut records, mut items) = (Vec::new(), 0);
        for (id, entry) in table.scan(scan.position.as_ref()) {
            let topic = id.partition.topic;
            if self.deleted_topics.contains(&topic)
                && !context.image.topics.contains_key(&topic)
                && !is_cleanup_paused(context.image)
            {
                records.push(record::encode(id, &Change::Tombstone));
            } else if entry.snapshot < scan.cold_below {
                records
                    .push(record::encode(id, &Change::Snapshot(entry.state.next_snapshot(context.wall_ms))));
                items += entry.state.ranges.len();
            }
            items += 1;
            if items >= STEP_ITEMS_MAX {
                self.scan = Some(Scan { cold_below: scan.cold_below, position: Some(id.clone()) });
                break;
            }
        }
        records
    }
}
