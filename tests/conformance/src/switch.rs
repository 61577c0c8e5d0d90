//! The use of a backend in a switch: a new log starts beside the old one, receives the metadata in large entries, and is
//! compacted at once. Then one of the two logs ends.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::join_all;
use quorate_consensus::{LogId, LogIndex, NodeId, ProposeError};

use super::{
    Backend, Capability, CaseResult, NotPassed,
    cluster::{Cluster, Item, require},
    compaction::compact_node,
    ensure,
};

/// Limits the size of an entry in a burst, for a backend without a practical limit of its own.
const ENTRY_BYTES_MAX: usize = 4 << 20;

pub(super) async fn new_log_is_empty_and_has_its_own_id(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut old = Cluster::started(backend, nodes).await?;
    commit_and_read_own(&mut old, "old log").await?;
    let old_id = log_id(&old).await?;
    old.kill_all().await;
    let mut new = Cluster::started(backend, nodes).await?;
    commit_and_read_own(&mut new, "new log").await?;
    // Simulated clusters draw the same numbers from their seed.
    ensure!(log_id(&new).await? != old_id || backend.is_simulated(), "two logs have the id {old_id}");
    Ok(())
}

pub(super) async fn two_logs_run_and_end_independently(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut old = Cluster::started(backend, nodes).await?;
    let mut new = Cluster::started(backend, nodes).await?;
    for _ in 0..3 {
        commit_and_read_own(&mut old, "old log").await?;
        commit_and_read_own(&mut new, "new log").await?;
    }
    for node in old.running_nodes() {
        old.shut_down(node).await;
    }
    commit_and_read_own(&mut new, "new log").await
}

pub(super) async fn shutdown_of_a_new_log_needs_no_quorum(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::new(backend, nodes).await;
    if backend.supports(Capability::External).is_ok() {
        cluster.nodes.stop_external(true).await;
    }
    cluster.start(NodeId(1)).await?;
    cluster.in_time("shutdown() without a quorum", cluster.node(NodeId(1))?.shutdown()).await
}

pub(super) async fn burst_of_largest_entries_is_read_everywhere(
    backend: &dyn Backend,
    nodes: usize,
) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let (acknowledged, last) = commit_burst(&mut cluster, 6).await?;
    for node in cluster.running_nodes() {
        let items = cluster.read(node, LogIndex(0), last).await?;
        for (index, data) in &acknowledged {
            let is_read = items.iter().any(|item| item.index() == *index && item.data() == data);
            ensure!(
                is_read,
                "node {node} does not yield the {} bytes that were acknowledged as entry {index}",
                data.len()
            );
        }
    }
    Ok(())
}

pub(super) async fn first_snapshot_reaches_a_late_node(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::ShortTail)?;
    let (mut cluster, late) = started_without_one(backend, nodes).await?;
    let (_, last) = commit_burst(&mut cluster, 3).await?;
    let mut kept = None;
    for node in cluster.running_nodes() {
        let (meta, state) = compact_node(&cluster, node, last).await?;
        kept = Some(Item::Snapshot(meta, state));
    }
    cluster.start(late).await?;
    let items = cluster.read(late, LogIndex(0), last).await?;
    // A leader may have kept the entries for this node.
    let is_complete = items.last() == kept.as_ref() || items.iter().map(|item| item.index().0).eq(1..=last.0);
    ensure!(is_complete, "node {late} yields neither the kept snapshot of {last} nor all entries up to it");
    Ok(())
}

/// Starts a cluster, and returns it with a node that is down. That node has run only if the bootstrap needs it.
async fn started_without_one(backend: &dyn Backend, nodes: usize) -> Result<(Cluster, NodeId), NotPassed> {
    let mut cluster = Cluster::new(backend, nodes).await;
    if backend.supports(Capability::Bootstrap).is_ok() {
        cluster.start_all().await?;
        let leader = cluster.leader().await?;
        let late = cluster.follower(leader)?;
        cluster.kill(late).await;
        return Ok((cluster, late));
    }
    for node in cluster.voters().into_iter().skip(1) {
        cluster.start(node).await?;
    }
    Ok((cluster, NodeId(1)))
}

/// Commits `name`, and checks that the log of each node begins at index 1 and contains no other data.
async fn commit_and_read_own(cluster: &mut Cluster, name: &'static str) -> CaseResult {
    let last = cluster.commit(name).await?;
    for node in cluster.running_nodes() {
        let items = cluster.read(node, LogIndex(0), last).await?;
        let begins = matches!(items.first(), Some(Item::Entry(LogIndex(1), ..)));
        ensure!(begins, "the {name} of node {node} does not begin with entry 1");
        let foreign = items.iter().find(|item| !item.data().is_empty() && item.data() != name);
        ensure!(
            foreign.is_none(),
            "the {name} of node {node} has an entry that was not proposed to it: {foreign:?}"
        );
    }
    Ok(())
}

/// Returns the log id, which all nodes must report.
async fn log_id(cluster: &Cluster) -> Result<LogId, NotPassed> {
    let of_node = |node| cluster.node(node).ok()?.status().log_id;
    let ids = || cluster.running_nodes().into_iter().map(of_node).collect::<Vec<_>>();
    let common = || of_node(NodeId(1)).filter(|first| ids().iter().all(|id| *id == Some(*first)));
    let common = cluster.wait(cluster.nodes.settle_timeout(), common).await;
    common.ok_or_else(|| NotPassed::Failed(format!("the nodes of one log report the log ids {:?}", ids())))
}

/// Proposes `count` largest entries at once, and repeats those that fail. Returns them by index, and the last index.
async fn commit_burst(
    cluster: &mut Cluster,
    count: u8,
) -> Result<(BTreeMap<LogIndex, Bytes>, LogIndex), NotPassed> {
    let leader = cluster.leader().await?;
    let running = cluster.node(leader.node)?.clone();
    let size = running.status().max_entry_bytes.min(ENTRY_BYTES_MAX);
    let entries: Vec<Bytes> = (1..=count).map(|fill| vec![fill; size].into()).collect();
    let proposals = join_all(entries.iter().map(|entry| running.propose(leader.epoch, entry.clone())));
    let results = cluster.in_time("a burst of proposals", proposals).await?;
    let mut acknowledged = BTreeMap::new();
    for (entry, result) in entries.into_iter().zip(results) {
        let index = match result {
            Ok(index) => index,
            Err(error @ (ProposeError::TooLarge | ProposeError::Stopped)) => {
                return Err(NotPassed::Failed(format!(
                    "one of {count} concurrent entries of {size} bytes: {error}"
                )));
            }
            Err(_) => cluster.commit(entry.clone()).await?,
        };
        ensure!(
            acknowledged.insert(index, entry).is_none(),
            "two proposals were acknowledged as entry {index}"
        );
    }
    let last = acknowledged.keys().next_back().copied().unwrap_or_default();
    Ok((acknowledged, last))
}
