//! Recovery of acknowledged entries after crashes and disk faults.

use std::time::Duration;

use quorate_consensus::{Chain, Leader, LogId, LogIndex, NodeId, ProposeError, Resume, StartError};

use super::{
    Backend, Capability, CaseResult, DiskFault, NotPassed,
    cluster::{Cluster, Item, require},
    ensure,
};

pub(super) async fn acked_survives_kill_of_all(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let mut acked: Vec<(LogIndex, String)> = Vec::new();
    for round in 0..4 {
        for entry in 0..3 {
            let data = format!("entry {round}.{entry}");
            acked.push((cluster.commit(data.clone()).await?, data));
        }
        cluster.kill_all().await;
        cluster.start_all().await?;
        let leader = cluster.leader().await?;
        let items = cluster.read(leader.node, LogIndex(0), leader.opened_at).await?;
        for (index, data) in &acked {
            let found = items.iter().find(|item| item.index() == *index).map(Item::data);
            let there = found.is_some_and(|found| found == data.as_bytes());
            ensure!(there, "'{data}' was acknowledged at {index}; after the kill of all: {found:?}");
        }
    }
    Ok(())
}

pub(super) async fn resume_after_applied_repeats_nothing(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    for entry in 0..5 {
        cluster.commit(format!("entry {entry}")).await?;
    }
    let applied = cluster.commit("the last applied").await?;
    let node = cluster.leader().await?.node;
    let follower = cluster.voters().into_iter().find(|&other| other != node).unwrap_or(node);
    let resume = cluster.resume_at(follower, applied).await?;
    cluster.kill(follower).await;
    cluster.start_from(follower, resume).await?;
    let next = cluster.commit("the next").await?;
    let items = cluster.read(follower, applied, next).await?;
    let indexes: Vec<u64> = items.iter().map(|item| item.index().0).collect();
    let expected: Vec<u64> = (applied.0 + 1..=next.0).collect();
    ensure!(indexes == expected, "after {applied} was applied: the entries {indexes:?}, not {expected:?}");
    Ok(())
}

pub(super) async fn resume_of_another_history_is_rejected(backend: &dyn Backend, nodes: usize) -> CaseResult {
    let mut cluster = Cluster::started(backend, nodes).await?;
    let applied = cluster.commit("entry").await?;
    let resume = cluster.resume_at(NodeId(1), applied).await?;
    cluster.shut_down(NodeId(1)).await;
    let diverged = Resume { chain: Chain([0xEE; 16]), ..resume };
    let of_another_log = Resume { log_id: Some(LogId([0xEE; 16])), ..resume };
    for (what, foreign) in [("another chain", diverged), ("another log id", of_another_log)] {
        match cluster.try_start(NodeId(1), foreign).await? {
            Err(StartError::Foreign(_)) => {}
            Err(other) => return Err(NotPassed::Failed(format!("{what} is rejected with: {other}"))),
            Ok(running) => {
                // A backend that can compare the histories only later becomes fatal then.
                cluster.adopt(NodeId(1), running);
                let settle_timeout = cluster.nodes.settle_timeout();
                let fatal = || cluster.node(NodeId(1)).ok()?.status().fatal;
                let fatal = cluster.wait(settle_timeout, fatal).await;
                ensure!(fatal.is_some(), "the node runs with a state of {what}");
                cluster.kill(NodeId(1)).await;
            }
        }
        cluster.nodes.crash(NodeId(1)).await;
    }
    cluster.start_from(NodeId(1), resume).await?;
    cluster.leader().await.map(drop)
}

pub(super) async fn slow_sync_commits_or_loses_leadership(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Disk)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    let leader = cluster.leader().await?;
    cluster.nodes.inject_disk_fault(leader.node, DiskFault::Slow).await;
    let proposed = cluster.node(leader.node)?.propose(leader.epoch, "slow".into());
    let proposed = cluster.in_time("a proposal on a slow disk", proposed).await?;
    let clean = matches!(proposed, Ok(_) | Err(ProposeError::Unknown | ProposeError::NotLeader { .. }));
    ensure!(clean, "a proposal on a slow disk: {proposed:?}");
    cluster.nodes.inject_disk_fault(leader.node, DiskFault::Healed).await;
    let last = cluster.commit("healed").await?;
    for node in cluster.running_nodes() {
        cluster.read(node, LogIndex(0), last).await?;
    }
    Ok(())
}

pub(super) async fn failed_sync_is_fatal_not_retried(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Disk)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    let leader = cluster.leader().await?;
    cluster.nodes.inject_disk_fault(leader.node, DiskFault::FailSync).await;
    let proposed = cluster.node(leader.node)?.propose(leader.epoch, "never synced here".into());
    let proposed = cluster.in_time("a proposal on a failing disk", proposed).await?;
    ensure!(!matches!(proposed, Err(ProposeError::Busy)), "a proposal on a failing disk: {proposed:?}");
    let fatal = || cluster.node(leader.node).ok()?.status().fatal;
    let fatal = cluster.wait(cluster.nodes.settle_timeout(), fatal).await;
    ensure!(fatal.is_some(), "the node continues after a failed fsync");
    let proposed = cluster.node(leader.node)?.propose(leader.epoch, "after".into()).await;
    ensure!(proposed == Err(ProposeError::Stopped), "a proposal after a fatal failure: {proposed:?}");
    cluster.kill(leader.node).await;
    cluster.nodes.inject_disk_fault(leader.node, DiskFault::Healed).await;
    cluster.start(leader.node).await?;
    cluster.commit("healed").await.map(drop)
}

pub(super) async fn torn_last_record_is_truncated(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Disk)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    let acked = cluster.commit("acked").await?;
    let leader = cluster.leader().await?;
    let node = leader.node;
    // The node crashes during this write.
    cluster.nodes.inject_disk_fault(node, DiskFault::Slow).await;
    let torn = cluster.node(node)?.propose(leader.epoch, "torn".into());
    let _ = cluster.clock.timeout(Duration::from_millis(50), torn).await;
    cluster.kill(node).await;
    cluster.nodes.inject_disk_fault(node, DiskFault::Healed).await;
    cluster.nodes.inject_disk_fault(node, DiskFault::TornTail).await;
    cluster.start(node).await?;
    let last = cluster.commit("after").await?;
    let items = cluster.read(node, LogIndex(0), last).await?;
    let found = items.iter().find(|item| item.index() == acked).map(Item::data);
    ensure!(found.is_some_and(|data| data == "acked"), "with a torn tail, the entry at {acked} is {found:?}");
    Ok(())
}

pub(super) async fn flipped_bit_in_the_middle_fails_start(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Disk)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    for entry in 0..20 {
        cluster.commit(format!("entry {entry}")).await?;
    }
    let node = cluster.leader().await?.node;
    cluster.kill(node).await;
    cluster.nodes.inject_disk_fault(node, DiskFault::FlippedBit).await;
    let started = cluster.try_start(node, Resume::default()).await?;
    let rejected = matches!(started, Err(StartError::Storage(_)));
    ensure!(rejected, "start() succeeds with a flipped bit in the middle of the log");
    Ok(())
}

pub(super) async fn disk_full_is_reported_and_recovers(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::Disk)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    let leader = cluster.leader().await?;
    cluster.nodes.inject_disk_fault(leader.node, DiskFault::Full).await;
    let proposed = cluster.node(leader.node)?.propose(leader.epoch, vec![7; 4096].into());
    let result = cluster.in_time("a proposal on a full disk", proposed).await?;
    let reported = || {
        let status = cluster.node(leader.node).ok()?.status();
        let deposed = cluster.last_event(leader.node)?.leader != Leader::Me { opened_at: leader.opened_at };
        // A cluster of one node may acknowledge what it wrote before the disk was full.
        status.fatal.or_else(|| (deposed || (nodes == 1 && result.is_ok())).then(String::new))
    };
    let reported = cluster.wait(cluster.nodes.settle_timeout(), reported).await;
    ensure!(reported.is_some(), "{result:?}: a full disk is neither fatal nor ends the leadership");
    cluster.kill(leader.node).await;
    cluster.nodes.inject_disk_fault(leader.node, DiskFault::Healed).await;
    cluster.start(leader.node).await?;
    let last = cluster.commit("healed").await?;
    cluster.read(leader.node, LogIndex(0), last).await.map(drop)
}

pub(super) async fn lost_sync_on_a_minority_loses_no_ack(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::LyingDisk)?;
    require(backend, Capability::Votes)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("before").await?;
    let leader = cluster.leader().await?;
    let faulty_nodes: Vec<NodeId> = cluster.followers(leader).into_iter().take((nodes - 1) / 2).collect();
    for &node in &faulty_nodes {
        cluster.nodes.inject_disk_fault(node, DiskFault::LoseSyncs).await;
    }
    let mut acked = Vec::new();
    for entry in 0..10 {
        acked.push((cluster.commit(format!("entry {entry}")).await?, format!("entry {entry}")));
    }
    for &node in &faulty_nodes {
        cluster.kill(node).await;
        // start() may reject a log that has lost synced data.
        if let Ok(running) = cluster.try_start(node, Resume::default()).await? {
            cluster.adopt(node, running);
        }
    }
    let last = cluster.commit("after").await?;
    let node = cluster.leader().await?.node;
    let items = cluster.read(node, LogIndex(0), last).await?;
    for (index, data) in acked {
        let found = items.iter().find(|item| item.index() == index).map(Item::data);
        let there = found.is_some_and(|found| found == data.as_bytes());
        ensure!(
            there,
            "'{data}' was acknowledged at {index}; {} disks lost synced data: {found:?}",
            faulty_nodes.len()
        );
    }
    Ok(())
}

pub(super) async fn lost_sync_on_one_node_is_detected(backend: &dyn Backend, nodes: usize) -> CaseResult {
    require(backend, Capability::LyingDisk)?;
    let mut cluster = Cluster::started(backend, nodes).await?;
    cluster.commit("before").await?;
    let leader = cluster.leader().await?;
    let faulty_node = cluster.followers(leader).first().copied().unwrap_or(leader.node);
    cluster.nodes.inject_disk_fault(faulty_node, DiskFault::LoseSyncs).await;
    let mut last = LogIndex(0);
    for entry in 0..10 {
        last = cluster.commit(format!("entry {entry}")).await?;
    }
    let resume = cluster.resume_at(faulty_node, last).await?;
    cluster.kill(faulty_node).await;
    match cluster.try_start(faulty_node, resume).await? {
        Err(StartError::Foreign(_) | StartError::Storage(_)) => return Ok(()),
        Err(error) => {
            return Err(NotPassed::Failed(format!(
                "a log behind the applied index is rejected with: {error}"
            )));
        }
        Ok(running) => cluster.adopt(faulty_node, running),
    }
    let until = if nodes > 1 { Some(cluster.commit("after").await?) } else { None };
    let reported = || {
        let status = cluster.node(faulty_node).ok()?.status();
        let mended = until.is_some_and(|until| status.committed >= until);
        (status.fatal.is_some() || mended).then_some(status)
    };
    let Some(status) = cluster.wait(cluster.nodes.settle_timeout(), reported).await else {
        let reason = format!("node {faulty_node} has lost entries that are applied, and does not report it");
        return Err(NotPassed::Failed(reason));
    };
    if let (None, Some(until)) = (status.fatal, until) {
        // The node has replicated the lost entries from the others.
        cluster.assert_same_log(until).await?;
    }
    Ok(())
}
