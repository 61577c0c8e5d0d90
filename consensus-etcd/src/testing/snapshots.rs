//! Tests of interrupted and of large snapshots.

use std::sync::{Arc, atomic::Ordering};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use quorate_consensus::{
    Committed, ConsensusHandle as _, Leader, LogIndex, NodeId, SNAPSHOT_CHUNK_BYTES, Snapshot, SnapshotMeta,
};

use super::cluster::{SETTLE_TIMEOUT, SimulatedCluster, state};
use crate::storage::{KeyValue, records::SnapshotRecord};

/// The prefix of the snapshot's keys.
const SNAPSHOTS: &str = "/quorate/default/1/snap";
/// Entries before each snapshot.
const ENTRIES: u64 = 60;
/// The size of a snapshot that no node may hold in memory.
const LARGE_BYTES: u64 = 32 << 20;
/// The size of its chunks.
pub(super) const LARGE_CHUNK_BYTES: usize = 512 << 10;

/// The snapshot record, if etcd has exactly one complete snapshot.
fn single_snapshot(found: &[(String, Bytes)]) -> Result<SnapshotRecord, String> {
    let (key, value) = found.first().ok_or("etcd has no snapshot")?;
    let kv = KeyValue { key: key.clone(), value: value.clone(), mod_revision: 1 };
    let record = SnapshotRecord::read(&kv).map_err(|damaged| damaged.to_string())?;
    let expected: Vec<String> =
        (0..record.chunks).map(|number| format!("{SNAPSHOTS}/{:020}/{number:010}", record.index.0)).collect();
    let keys: Vec<&String> = found.iter().skip(1).map(|(key, _)| key).collect();
    if !expected.iter().eq(keys.iter().copied()) {
        return Err(format!("etcd has the snapshot keys {keys:?}, {record:?} needs {expected:?}"));
    }
    let whole: Vec<u8> = found.iter().skip(1).flat_map(|(_, chunk)| chunk.to_vec()).collect();
    match whole == state(record.index) {
        true => Ok(record),
        false => Err(format!("the chunks of {record:?} have a wrong content")),
    }
}

impl SimulatedCluster {
    /// Waits for a leader.
    async fn leader(&self) -> Result<NodeId, String> {
        let end = self.clock.now().plus(SETTLE_TIMEOUT);
        while self.clock.now() < end {
            let leads = |id: &NodeId| {
                let event = self.nodes.get(id).and_then(|node| node.handle.leader_events().last());
                event.is_some_and(|event| matches!(event.leader, Leader::Me { .. }))
            };
            if let Some(leader) = self.nodes.keys().find(|id| leads(id)) {
                return Ok(*leader);
            }
            self.advance(50).await;
            self.model.tick();
        }
        Err("no leader".to_owned())
    }

    /// After the next compaction etcd has one complete snapshot, and no keys of an interrupted one.
    pub(super) async fn check_compaction(&mut self) -> Result<(), String> {
        // Requests in flight arrive.
        for _ in 0..100 {
            self.advance(200).await;
            self.model.tick();
        }
        self.settle().await?;
        let end = self.clock.now().plus(SETTLE_TIMEOUT);
        loop {
            let leader = self.leader().await?;
            let snapshot = self.applied.get(&leader).unwrap().lock().snapshot();
            let index = snapshot.meta.index;
            let compacted = self.nodes.get(&leader).unwrap().handle.compact(snapshot).await;
            self.violation()?;
            let kept = single_snapshot(&self.model.with_prefix(SNAPSHOTS));
            if compacted.is_ok() && kept.as_ref().is_ok_and(|kept| kept.index == index) {
                return Ok(());
            }
            // A compaction on a node that has lost its leadership does nothing.
            if self.clock.now() > end {
                return Err(format!("{compacted:?} on node {leader} at {index}: {kept:?}"));
            }
            self.settle().await?;
        }
    }

    async fn grow(&mut self, entries: u64) -> Result<(), String> {
        let before = self.tail();
        while self.tail().0 < before.0 + entries {
            self.propose();
            self.advance(50).await;
            self.model.tick();
            self.violation()?;
        }
        self.settle().await
    }

    fn tail(&self) -> LogIndex {
        self.nodes.values().map(|node| node.handle.status().committed).max().unwrap_or_default()
    }

    /// Kills the leader after the `step`-th write of its compaction, before the response. Returns false if the
    /// compaction has fewer writes.
    pub(super) async fn run_interrupted(&mut self, step: u64) -> Result<bool, String> {
        self.heal();
        self.grow(ENTRIES).await?;
        self.check_compaction().await?;
        let older = single_snapshot(&self.model.with_prefix(SNAPSHOTS))?;
        self.grow(ENTRIES).await?;
        let leader = self.leader().await?;
        let link = self.links.get(&leader).unwrap().clone();
        link.cut_at.store(self.model.writes.load(Ordering::Relaxed) + step, Ordering::Relaxed);
        let snapshot = self.applied.get(&leader).unwrap().lock().snapshot();
        let newer = snapshot.meta.index;
        let compacting = self.nodes.get(&leader).unwrap().handle.clone();
        let compacted = self.clock.timeout(SETTLE_TIMEOUT, compacting.compact(snapshot)).await;
        if !link.cut.load(Ordering::Relaxed) {
            return compacted.map(|_| false).map_err(|_| "the compaction does not complete".to_owned());
        }
        self.kill(leader);
        drop(compacting);
        // A node without state starts from the old snapshot or the new one, never from a mixture.
        let kept = self.model.with_prefix(SNAPSHOTS);
        let record = kept.first().map(|(key, value)| {
            SnapshotRecord::read(&KeyValue { key: key.clone(), value: value.clone(), mod_revision: 1 })
        });
        let index = record.and_then(Result::ok).map(|record| record.index);
        if index != Some(older.index) && index != Some(newer) {
            return Err(format!("after write {step} etcd has the snapshot at {index:?}"));
        }
        let fresh = self.nodes.keys().next().copied().unwrap();
        self.kill(fresh);
        self.applied.insert(fresh, Arc::default());
        self.start(fresh);
        let before = self.oracle.lock().installed;
        link.cut_at.store(0, Ordering::Relaxed);
        self.heal();
        self.settle().await?;
        if self.oracle.lock().installed == before {
            return Err("the node without state has installed no snapshot".to_owned());
        }
        self.check_compaction().await?;
        Ok(true)
    }

    /// A reader on the leader starts at the first entry during a compaction, while the published log state is the one
    /// before the compaction.
    pub(super) async fn run_reader_behind_compaction(&mut self) -> Result<(), String> {
        self.heal();
        self.grow(ENTRIES).await?;
        let leader = self.leader().await?;
        self.links.get(&leader).unwrap().log_state_delay_ms.store(300, Ordering::Relaxed);
        let snapshot = self.applied.get(&leader).unwrap().lock().snapshot();
        let handle = self.nodes.get(&leader).unwrap().handle.clone();
        handle.compact(snapshot).await.map_err(|error| error.to_string())?;
        let mut committed = handle.committed(LogIndex(0));
        let growing = async {
            loop {
                self.propose();
                self.advance(10).await;
            }
        };
        let first = tokio::select! { biased; first = committed.next() => first, () = growing => None };
        self.no_fatal_error()?;
        match first {
            Some(Committed::Snapshot(_)) => Ok(()),
            Some(Committed::Entry { index, .. }) => Err(format!("the first item is the entry {index}")),
            None => Err("the stream has ended".to_owned()),
        }
    }

    /// A large snapshot is written and read one chunk at a time.
    pub(super) async fn run_large(&mut self) -> Result<(), String> {
        self.heal();
        self.grow(ENTRIES).await?;
        let leader = self.leader().await?;
        let link = self.links.get(&leader).unwrap().clone();
        let applied = self.applied.get(&leader).unwrap().lock().clone();
        let meta = SnapshotMeta {
            index: applied.index,
            epoch: applied.epoch,
            chain: applied.chain,
            bytes: LARGE_BYTES,
        };
        let piece = Bytes::from(vec![7; SNAPSHOT_CHUNK_BYTES]);
        let pieces = LARGE_BYTES / piece.len() as u64;
        let (writing, oracle) = (link.clone(), self.oracle.clone());
        let chunks = stream::iter(0..pieces).map(move |number| {
            let held = number * piece.len() as u64 - writing.stored.load(Ordering::Relaxed);
            if held > LARGE_CHUNK_BYTES as u64 {
                oracle.lock().violation =
                    Some(format!("{held} bytes are in memory when piece {number} is read"));
            }
            Ok(piece.clone())
        });
        let handle = self.nodes.get(&leader).unwrap().handle.clone();
        handle.compact(Snapshot { meta, chunks: chunks.boxed() }).await.map_err(|error| error.to_string())?;
        self.violation()?;
        let reader = self.nodes.iter().find(|(id, _)| **id != leader).map(|(id, node)| (*id, node));
        let (reader, node) = reader.unwrap();
        let link = self.links.get(&reader).unwrap().clone();
        let mut committed = node.handle.committed(LogIndex(0));
        let Some(Committed::Snapshot(mut snapshot)) = committed.next().await else {
            return Err("the reader has received no snapshot".to_owned());
        };
        let (before, mut taken, mut bytes) = (link.read.load(Ordering::Relaxed), 0, 0);
        while let Some(chunk) = snapshot.chunks.next().await {
            bytes += chunk.map_err(|error| error.to_string())?.len() as u64;
            taken += 1;
            let read = link.read.load(Ordering::Relaxed) - before;
            if read > taken {
                return Err(format!("{read} chunks were read from etcd when {taken} had been consumed"));
            }
        }
        let chunk_bytes = LARGE_CHUNK_BYTES as u64;
        match (bytes, taken) {
            (LARGE_BYTES, chunks) if chunks == LARGE_BYTES / chunk_bytes => Ok(()),
            other => Err(format!("the snapshot was read as {other:?}")),
        }
    }
}
