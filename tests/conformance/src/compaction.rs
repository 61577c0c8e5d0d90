//! Snapshots, and the log after them.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use quorate_consensus::{
    Chain, Committed, CompactError, LogIndex, NodeId, SNAPSHOT_CHUNK_BYTES, Snapshot, SnapshotMeta,
};

use super::{
    Backend, Capability, CaseResult, NotPassed,
    cluster::{Cluster, Item, require},
    ensure,
};

/// Builds a snapshot at `index`, with the log's chain up to there as `node` reads it.
async fn snapshot(
    cluster: &Cluster,
    node: NodeId,
    index: LogIndex,
) -> Result<(SnapshotMeta, Bytes), NotPassed> {
    let chain = cluster.resume_at(node, index).await?.chain;
    let items = cluster.read(node, LogIndex(index.0 - 1), index).await?;
    let Some(item) = items.last() else { return Err(NotPassed::Failed(format!("no entry at {index}"))) };
    let state = Bytes::from(format!("the state at {index}. ").repeat(100_000));
    Ok((SnapshotMeta { index, epoch: item.epoch(), chain, bytes: state.len() as u64 }, state))
}

fn chunked((meta, state): &(SnapshotMeta, Bytes)) -> Snapshot {
    let chunks: Vec<_> =
        state.chunks(SNAPSHOT_CHUNK_BYTES).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect();
    Snapshot { meta: *meta, chunks: stream::iter(chunks).boxed() }
}

/// Calls `compact()` on `node`, and again while the backend is unavailable, as a broker does.
async fn store(
    cluster: &Cluster,
    node: NodeId,
    limit: Duration,
    snapshot: impl Fn() -> Snapshot,
) -> Result<Result<(), CompactError>, NotPassed> {
    let (running, mut last) = (cluster.node(node)?, String::new());
    let retried = async {
        loop {
            match running.compact(snapshot()).await {
                Err(error @ CompactError::Unavailable(_)) => last = format!(": {error}"),
                result => return result,
            }
            cluster.clock.sleep(cluster.nodes.quiet_period() / 10).await;
        }
    };
    let result = cluster.clock.timeout(limit, retried).await;
    result.map_err(|_| NotPassed::Failed(format!("compact() did not end within {limit:?}{last}")))
}

async fn store_in_time(
    cluster: &Cluster,
    node: NodeId,
    snapshot: &(SnapshotMeta, Bytes),
) -> Result<Result<(), CompactError>, NotPassed> {
    store(cluster, node, cluster.nodes.settle_timeout(), || chunked(snapshot)).await
}

/// Compacts the leader's log up to `index`.
async fn compact(cluster: &mut Cluster, index: LogIndex) -> Result<(SnapshotMeta, Bytes), NotPassed> {
    let node = cluster.leader().await?.node;
    compact_node(cluster, node, index).await
}

/// Compacts the log of `node` up to `index`.
pub(super) async fn compact_node(
    cluster: &Cluster,
    node: NodeId,
    index: LogIndex,
) -> Result<(SnapshotMeta, Bytes), NotPassed> {
    let snapshot = snapshot(cluster, node, index).await?;
    let kept = store_in_time(cluster, node, &snapshot).await?;
    kept.map_err(|error| NotPassed::Failed(format!("compact() up to {index}: {error}")))?;
    Ok(snapshot)
}

pub(super) async fn late_reader_gets_snapshot_then_tail(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::ShortTail)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    let mut last = LogIndex(0);
    for entry in 0..10 {
        last = cluster.commit(format!("entry {entry}")).await?;
    }
    let (meta, state) = compact(&mut cluster, last).await?;
    let tail = cluster.commit("tail").await?;
    let first = || cluster.node(NodeId(1)).ok().filter(|node| node.status().first > LogIndex(1)).map(drop);
    ensure!(cluster.wait(cluster.nodes.settle_timeout(), first).await.is_some(), "the log is not compacted");
    let items = cluster.read(NodeId(1), LogIndex(0), tail).await?;
    ensure!(
        items.first() == Some(&Item::Snapshot(meta, state)),
        "the first item of a late reader is {:?}, not the snapshot",
        items.first()
    );
    let indexes: Vec<u64> = items.iter().skip(1).map(|item| item.index().0).collect();
    let expected: Vec<u64> = (last.0 + 1..=tail.0).collect();
    ensure!(indexes == expected, "after the snapshot of {last}: the entries {indexes:?}, not {expected:?}");
    Ok(())
}

pub(super) async fn restarted_node_gets_snapshot(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::ShortTail)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("before").await?;
    let leader = cluster.leader().await?;
    let offline_node =
        cluster.running_nodes().into_iter().find(|&node| node != leader.node).unwrap_or(leader.node);
    cluster.kill(offline_node).await;
    let mut last = LogIndex(0);
    for entry in 0..10 {
        last = cluster.commit(format!("entry {entry}")).await?;
    }
    let (meta, state) = compact(&mut cluster, last).await?;
    cluster.commit("more").await?;
    let tail = cluster.commit("tail").await?;
    cluster.start(offline_node).await?;
    let caught_up =
        || cluster.node(offline_node).ok().filter(|node| node.status().committed >= tail).map(drop);
    ensure!(
        cluster.wait(cluster.nodes.settle_timeout(), caught_up).await.is_some(),
        "node {offline_node} does not catch up"
    );
    let items = cluster.read(offline_node, LogIndex(0), tail).await?;
    let found = items.iter().find(|item| matches!(item, Item::Snapshot(..)));
    ensure!(
        found.is_none_or(|item| *item == Item::Snapshot(meta, state)),
        "another snapshot than the kept one"
    );
    ensure!(items.last().is_some_and(|item| item.data() == "tail"), "the last entry is not read");
    Ok(())
}

pub(super) async fn compact_behind_newer_is_idempotent(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let mut indexes = Vec::new();
    for entry in 0..6 {
        indexes.push(cluster.commit(format!("entry {entry}")).await?);
    }
    let (Some(&old), Some(&new)) = (indexes.get(1), indexes.get(4)) else { return Ok(()) };
    let older = snapshot(&cluster, NodeId(1), old).await?;
    let newer = snapshot(&cluster, NodeId(1), new).await?;
    for (round, snapshot) in [&newer, &newer, &older].into_iter().enumerate() {
        let kept = store_in_time(&cluster, NodeId(1), snapshot).await?;
        ensure!(kept.is_ok(), "compact() in round {round}: {kept:?}");
    }
    let last = cluster.commit("last").await?;
    let items = cluster.read(NodeId(1), LogIndex(0), last).await?;
    let older = items.iter().find(|item| matches!(item, Item::Snapshot(meta, _) if meta.index == old));
    ensure!(older.is_none(), "an older snapshot replaced a newer one");
    Ok(())
}

pub(super) async fn compact_keeps_entries_after_the_snapshot(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let first = cluster.commit("entry 0").await?;
    for entry in 1..6 {
        cluster.commit(format!("entry {entry}")).await?;
    }
    let node = cluster.node(NodeId(1))?.clone();
    let (meta, state) = snapshot(&cluster, NodeId(1), first).await?;
    let ahead = SnapshotMeta { index: LogIndex(node.status().committed.0 + 100), ..meta };
    let diverged = SnapshotMeta { chain: Chain([0xEE; 16]), ..meta };
    for (what, foreign) in [("ahead of the log", ahead), ("with another chain", diverged)] {
        let kept = store_in_time(&cluster, NodeId(1), &(foreign, state.clone())).await?;
        ensure!(kept == Err(CompactError::Foreign), "compact() {what}: {kept:?}");
    }
    let short = SnapshotMeta { bytes: meta.bytes + 1, ..meta };
    let kept = store_in_time(&cluster, NodeId(1), &(short, state)).await?;
    ensure!(matches!(kept, Err(CompactError::Snapshot(_))), "compact() with missing chunks: {kept:?}");
    compact(&mut cluster, first).await?;
    let last = cluster.commit("last").await?;
    let items = cluster.read(NodeId(1), first, last).await?;
    let indexes: Vec<u64> = items.iter().map(|item| item.index().0).collect();
    let expected: Vec<u64> = (first.0 + 1..=last.0).collect();
    ensure!(indexes == expected, "after the snapshot of {first}: the entries {indexes:?}, not {expected:?}");
    Ok(())
}

pub(super) async fn snapshot_survives_kill_of_all(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::ShortTail)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    let mut last = LogIndex(0);
    for entry in 0..10 {
        last = cluster.commit(format!("entry {entry}")).await?;
    }
    let (meta, state) = compact(&mut cluster, last).await?;
    cluster.commit("tail").await?;
    cluster.kill_all().await;
    cluster.start_all().await?;
    let until = cluster.commit("after").await?;
    let mut kept = 0;
    for node in cluster.running_nodes() {
        let items = cluster.read(node, LogIndex(0), until).await?;
        match items.first() {
            Some(Item::Snapshot(..)) => {
                ensure!(
                    items.first() == Some(&Item::Snapshot(meta, state.clone())),
                    "node {node} has another snapshot than the kept one"
                );
                kept += 1;
            }
            Some(Item::Entry(index, ..)) => {
                ensure!(*index == LogIndex(1), "the log of node {node} starts at {index}")
            }
            None => {}
        }
    }
    ensure!(kept > 0, "no node has the snapshot that compact() acknowledged");
    cluster.assert_same_log(until).await.map(drop)
}

/// The times from the start of a node that installs a snapshot to its kill, in milliseconds.
const KILL_DELAYS_MS: [u64; 6] = [0, 5, 20, 50, 120, 300];

pub(super) async fn kill_during_snapshot_install_is_all_or_nothing(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    require(backend, Capability::ShortTail)?;
    require(backend, Capability::Votes)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("before").await?;
    let leader = cluster.leader().await?;
    let offline_node = cluster.follower(leader)?;
    cluster.kill(offline_node).await;
    let mut last = LogIndex(0);
    for entry in 0..10 {
        last = cluster.commit(format!("entry {entry}")).await?;
    }
    let (meta, state) = compact(&mut cluster, last).await?;
    let tail = cluster.commit("tail").await?;
    for after in KILL_DELAYS_MS {
        cluster.start(offline_node).await?;
        cluster.clock.sleep(Duration::from_millis(after)).await;
        cluster.kill(offline_node).await;
    }
    cluster.start(offline_node).await?;
    let items = cluster.read(offline_node, LogIndex(0), tail).await?;
    let found = items.iter().find(|item| matches!(item, Item::Snapshot(..)));
    ensure!(
        found.is_none_or(|item| *item == Item::Snapshot(meta, state)),
        "a partly installed snapshot, or another one"
    );
    cluster.assert_same_log(tail).await.map(drop)
}

/// The number of chunks in a large snapshot, and the memory that a node may use to stream it.
const LARGE_SNAPSHOT_CHUNKS: u64 = 256;
const STREAMING_MEMORY_BYTES: u64 = 128 << 20;

fn large_chunk(number: u64) -> Bytes {
    let seed = number.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_le_bytes();
    Bytes::from(seed.repeat(SNAPSHOT_CHUNK_BYTES / seed.len()))
}

pub(super) async fn large_snapshot_256_mib_streams_in_bounded_memory(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    require(backend, Capability::ShortTail)?;
    require(backend, Capability::Memory)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("before").await?;
    let leader = cluster.leader().await?;
    let offline_node = cluster.follower(leader)?;
    cluster.kill(offline_node).await;
    let last = cluster.commit("entry").await?;
    let (meta, _) = snapshot(&cluster, leader.node, last).await?;
    let meta = SnapshotMeta { bytes: LARGE_SNAPSHOT_CHUNKS * SNAPSHOT_CHUNK_BYTES as u64, ..meta };
    let chunks = || stream::iter((0..LARGE_SNAPSHOT_CHUNKS).map(|number| Ok(large_chunk(number)))).boxed();
    let settle_timeout = cluster.nodes.settle_timeout() * 6;
    let kept = store(&cluster, leader.node, settle_timeout, || Snapshot { meta, chunks: chunks() }).await?;
    ensure!(kept.is_ok(), "compact() with a large snapshot: {kept:?}");
    let tail = cluster.commit("tail").await?;
    cluster.start(offline_node).await?;
    let caught_up =
        || cluster.node(offline_node).ok().filter(|node| node.status().committed >= tail).map(drop);
    ensure!(cluster.wait(settle_timeout, caught_up).await.is_some(), "node {offline_node} does not catch up");
    let read = cluster.clock.timeout(settle_timeout, read_large(&cluster, leader.node, meta)).await;
    read.map_err(|_| NotPassed::Failed(format!("a large snapshot is not read within {settle_timeout:?}")))??;
    for node in cluster.running_nodes() {
        let peak = cluster.nodes.memory_peak(node).unwrap_or_default();
        ensure!(
            peak < STREAMING_MEMORY_BYTES,
            "node {node} used {} MiB for a snapshot of 256 MiB",
            peak >> 20
        );
    }
    Ok(())
}

async fn read_large(cluster: &Cluster, node: NodeId, meta: SnapshotMeta) -> CaseResult {
    let mut stream = cluster.node(node)?.committed(LogIndex(0));
    let Some(Committed::Snapshot(mut snapshot)) = stream.next().await else {
        return Err(NotPassed::Failed("the first item of a late reader is not the snapshot".to_owned()));
    };
    ensure!(snapshot.meta == meta, "another snapshot: {:?}", snapshot.meta);
    let (mut number, mut rest) = (0, Bytes::new());
    while let Some(chunk) = snapshot.chunks.next().await {
        let chunk = chunk.map_err(|error| NotPassed::Failed(error.to_string()))?;
        let mut whole = [rest, chunk].concat();
        while whole.len() >= SNAPSHOT_CHUNK_BYTES {
            let left = whole.split_off(SNAPSHOT_CHUNK_BYTES);
            ensure!(whole == large_chunk(number), "MiB {number} of the snapshot differs");
            (number, whole) = (number + 1, left);
        }
        rest = whole.into();
    }
    ensure!(number == LARGE_SNAPSHOT_CHUNKS && rest.is_empty(), "the snapshot ends after {number} MiB");
    Ok(())
}
