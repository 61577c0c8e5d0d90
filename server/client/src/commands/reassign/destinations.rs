//! Finds space for copies just before they start. The balancer may have used it since the plan, and a broker with several disks does
//! not know their sizes.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use quorate_consensus::ids::NodeId;
use quorate_planner::{DiskReport, Move, Reason};
use quorate_protocol::{
    bodies::{
        AlterReplicaLogDirsRequest,
        alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic},
        describe_log_dirs_request::DescribableLogDirTopic,
        text, topic_name,
    },
    client::Client,
};

use crate::{
    cluster::{ClusterClient, REQUEST_TIMEOUT},
    disks::Disks,
    reassign::balancer_status,
};

/// Requests a disk for each copy of `moves`, beside those of the `started` moves and of the balancer. Returns the moves that do not
/// fit, each with its broker. A broker that is full or does not respond is left out: a copy only waits there.
pub(super) async fn request<'a>(
    cluster: &mut ClusterClient,
    moves: &[&'a Move],
    started: &[&Move],
) -> Vec<(&'a Move, NodeId)> {
    // An operator who names the replicas may have named their disks too.
    let is_planned = |one: &&Move| size(one) > 0 && one.reason != Reason::Requested;
    let (mut moves, mut misfits) = (Vec::from_iter(moves.iter().copied().filter(is_planned)), Vec::new());
    if moves.is_empty() {
        return misfits;
    }
    moves.sort_by_key(|one| Reverse(size(one)));
    let automatic = balancer_status(cluster).await.ok().flatten().unwrap_or_default().moves;
    for node in BTreeSet::from_iter(moves.iter().flat_map(|one| one.adding())) {
        let adds = |one: &&&Move| one.adding().any(|added| added == node);
        let own = started.iter().filter(adds).map(|one| ((&*one.topic, one.index), size(one)));
        let others = automatic.iter().filter(|one| one.to.contains(&node.0) && !one.from.contains(&node.0));
        let copies = own.chain(others.map(|one| ((&*one.topic, one.index), one.bytes))).collect();
        let Ok(client) = cluster.broker(node.0).await else { continue };
        let Some(mut disks) = open_disks(&client, node, copies).await else { continue };
        let mut dirs = Vec::new();
        for one in moves.iter().filter(adds) {
            match reserve(&mut disks, size(one)) {
                Some(path) => dirs.push(log_dir(one, path)),
                None => misfits.push((*one, node)),
            }
        }
        if disks.len() > 1 {
            // The broker responds that it has no such replicas, and keeps the directories for them.
            drop(client.call(&AlterReplicaLogDirsRequest::default().with_dirs(dirs), REQUEST_TIMEOUT).await);
        }
    }
    misfits
}

fn size(one: &Move) -> u64 {
    one.load.unwrap_or_default().bytes
}

/// Returns the disks that take replicas, without the space that the `copies` in progress still need.
async fn open_disks(
    client: &Client,
    node: NodeId,
    mut copies: BTreeMap<(&str, i32), u64>,
) -> Option<Vec<DiskReport>> {
    let names = Vec::from_iter(copies.keys().copied());
    let topics = names.chunk_by(|one, next| one.0 == next.0).filter_map(|topic| {
        let indexes = topic.iter().map(|(_, index)| *index).collect();
        Some(
            DescribableLogDirTopic::default()
                .with_topic(topic_name(topic.first()?.0))
                .with_partitions(indexes),
        )
    });
    let mut disks = Disks::read(client, node.0, Some(topics.collect())).await.ok()?.report()?.disks;
    disks.retain(|disk| !disk.is_cordoned && disk.free_bytes > 0);
    for disk in &mut disks {
        copies.retain(|(name, index), bytes| {
            let mut replicas =
                disk.topics.iter().filter(|topic| topic.name == *name).flat_map(|topic| &topic.replicas);
            let Some(replica) = replicas.find(|one| one.index.cast_signed() == *index) else { return true };
            disk.free_bytes = disk.free_bytes.saturating_sub(bytes.saturating_sub(replica.bytes));
            false
        });
    }
    // These are still empty.
    copies.into_values().for_each(|bytes| _ = reserve(&mut disks, bytes));
    (!disks.is_empty()).then_some(disks)
}

/// Takes space from the disk with the most, and returns its path.
fn reserve(disks: &mut [DiskReport], bytes: u64) -> Option<&str> {
    let disk = disks.iter_mut().max_by_key(|disk| disk.free_bytes)?;
    disk.free_bytes = disk.free_bytes.checked_sub(bytes)?;
    Some(&disk.path)
}

fn log_dir(one: &Move, path: &str) -> AlterReplicaLogDir {
    let topic = AlterReplicaLogDirTopic::default()
        .with_name(topic_name(&*one.topic))
        .with_partitions(vec![one.index]);
    AlterReplicaLogDir::default().with_path(text(path)).with_topics(vec![topic])
}
