//! The log in etcd that a stopped node has used.

use std::time::Duration;

use quorate_consensus::{Epoch, LogIndex};
use quorate_consensus_etcd::{
    Continuation,
    restore::{ContinuedLog, LogCheck, Restore, StoredState},
};
use quorate_core::metadata::{Image, generation::Generation};

use super::local_node::LocalNode;
use crate::{
    backend::{self, selection},
    process::exit::Failure,
};

/// After this time without a response, a recovery counts etcd as lost.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the connection to the log of `record`, or to the node's own without one. The configuration must select its backend.
pub(super) fn open(local: &LocalNode, record: Option<&Generation>) -> Result<Restore, Failure> {
    let configured = &local.config.consensus.name;
    let kind = record.map_or(local.backend_kind(), |record| record.kind.as_str());
    if let Some(record) = record.filter(|record| record.backend != *configured) {
        let remedy = format!("set {}", selection::consensus_line(record));
        return Err(Failure::Config(selection::problem_of(Some(record), &remedy)));
    }
    let restore = backend::restore(&local.config, &local.runtime).map_err(Failure::Config)?;
    if kind != "etcd" {
        return Err(Failure::Config(format!(
            "the log directories belong to a cluster with consensus={kind}"
        )));
    }
    let Some(&Generation { cluster, number, id, base, log_id, ref loss, .. }) = record else {
        return Ok(restore);
    };
    Ok(restore.with_continued_log(ContinuedLog {
        continuation: Continuation { cluster, number, id, is_after_loss: loss.is_some() },
        id: log_id,
        base: (LogIndex(base.index), Epoch(base.epoch)),
    }))
}

/// Returns the position of `image` in the node's generation; that of an empty log if it is of another one.
pub(super) fn stored_state(local: &LocalNode, image: &Image) -> StoredState {
    let cluster = local.dirs.iter().find_map(|dir| dir.cluster);
    // An interrupted run may have updated some of the log directories to the next generation: continue with the others.
    let oldest = local.dirs.iter().map(|dir| dir.generation).min().unwrap_or(1);
    let generation = local.generation.as_ref().map_or(oldest, |record| record.number);
    let is_current = image.bootstrap.is_some_and(|bootstrap| bootstrap.generation == generation);
    let (index, chain) = if is_current { (image.index, image.chain) } else { Default::default() };
    StoredState { node: local.config.node, cluster, generation, index, chain }
}

/// Fails if etcd has all entries of `newest`: controllers that this node does not reach may still use them.
pub(super) async fn check_lost(local: &LocalNode, newest: &Image) -> Result<(), Failure> {
    let (Ok(restore), Some(bootstrap)) = (open(local, newest.generation.as_deref()), newest.bootstrap) else {
        return Ok(());
    };
    // The image names the log, because this node may be empty or behind. A log that it has left is of no use.
    if newest.barrier().is_some() || stored_state(local, newest).generation > bootstrap.generation {
        return Ok(());
    }
    let (node, cluster, generation) = (local.config.node, Some(bootstrap.cluster), bootstrap.generation);
    let stored = StoredState { node, cluster, generation, index: newest.index, chain: newest.chain };
    match local.runtime.clock.timeout(CHECK_TIMEOUT, restore.check(&stored)).await {
        Ok(Ok(LogCheck::Complete)) => Err(Failure::new(
            "the metadata log is not lost: etcd still has it. Start the nodes. If they report that it is damaged, give all \
             controllers a new consensus.etcd.prefix, and repeat this command",
        )),
        _ => Ok(()),
    }
}
