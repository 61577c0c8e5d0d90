//! Serves the Observe API (key 32001) on a voter: the committed log after an index, read from the backend as the
//! applier reads it. During a switch both backends are served, each with its own indexes and epochs.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _};
use quorate_consensus::{Committed, Leader, LogId, Snapshot};
use quorate_protocol::observe::{ObserveContent, ObserveRequest, ObserveResponse};

use super::{MetadataLog, running_backends::Backend, snapshot_chunks::SnapshotChunks};
use crate::{
    broker::node::HasPart,
    ids::{Epoch, LogIndex},
};

/// Limits the wait time of a request.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// Limits the bytes of entries in a response; one entry is sent regardless of its size.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Responds to an observer; `None` while the backend does not run.
pub async fn observe(node: &impl HasPart<MetadataLog>, request: &ObserveRequest) -> Option<ObserveResponse> {
    let log = node.part()?;
    let backend = log.current.backends.find(request.generation);
    let Some(backend) = backend.filter(|backend| !backend.handle.status().is_observer) else {
        return Some(not_a_voter());
    };
    let consensus = &backend.handle;
    let content = match request.chunk {
        Some((index, number)) => ObserveContent::Chunk(chunk(&backend, index, number)),
        None => read_log(log, &backend, request).await,
    };
    let status = consensus.status();
    let event = consensus.leader_events().last();
    let leader = event.and_then(|event| match event.leader {
        Leader::Unknown => None,
        Leader::Other(node) => Some(node),
        Leader::Me { .. } => Some(log.node.id()),
    });
    Some(ObserveResponse {
        log_id: status.log_id.unwrap_or_default(),
        epoch: event.map_or(status.epoch, |event| event.epoch),
        leader,
        committed: status.committed,
        quorum_contact_age: status.quorum_contact_age,
        voters: if status.bootstrap.is_none() {
            log.node.config.controller_listeners(backend.record.as_deref(), status.voters)
        } else {
            BTreeMap::new()
        },
        content,
    })
}

/// The response of a node that reads the log from voters itself, so that two observers never read from each other.
fn not_a_voter() -> ObserveResponse {
    ObserveResponse {
        log_id: LogId::default(),
        epoch: Epoch(0),
        leader: None,
        committed: LogIndex(0),
        quorum_contact_age: None,
        voters: BTreeMap::new(),
        content: ObserveContent::Entries(Vec::new()),
    }
}

async fn read_log(log: &MetadataLog, backend: &Backend, request: &ObserveRequest) -> ObserveContent {
    let nothing = ObserveContent::Entries(Vec::new());
    let wait = WAIT_MAX.min(Duration::from_millis(request.wait_ms.into()));
    if backend.handle.status().log_id.unwrap_or_default() == LogId::default() {
        log.node.runtime.clock.sleep(wait).await;
        return nothing;
    }
    let mut committed = backend.handle.committed(request.after);
    let mut item = match log.node.runtime.clock.timeout(wait, committed.next()).await {
        Ok(item) => item,
        Err(_) => return nothing,
    };
    let bytes_max = usize::try_from(request.max_bytes).unwrap_or(usize::MAX).min(RESPONSE_BYTES_MAX);
    let mut entries: Vec<(Epoch, Bytes)> = Vec::new();
    let mut bytes = 0;
    loop {
        match item {
            Some(Committed::Entry { epoch, data, .. }) => {
                bytes += data.len();
                entries.push((epoch, data));
            }
            Some(Committed::Snapshot(snapshot)) if entries.is_empty() => {
                return keep(backend, snapshot).await.unwrap_or(nothing);
            }
            Some(Committed::Snapshot(_)) | None => break,
        }
        if bytes >= bytes_max {
            break;
        }
        match committed.next().now_or_never() {
            Some(next) => item = next,
            None => break,
        }
    }
    ObserveContent::Entries(entries)
}

/// Keeps a snapshot in memory for the requests that fetch its chunks.
async fn keep(backend: &Backend, snapshot: Snapshot) -> Option<ObserveContent> {
    let Snapshot { meta, chunks: mut stream } = snapshot;
    let kept = backend.observer_snapshot.lock().clone();
    if let Some(kept) = kept.filter(|kept| kept.meta == meta) {
        return Some(ObserveContent::Snapshot(meta, u32::try_from(kept.chunks.len()).ok()?));
    }
    let mut chunks = Vec::new();
    while let Some(chunk) = stream.next().await {
        chunks.push(chunk.ok()?);
    }
    let count = u32::try_from(chunks.len()).ok()?;
    *backend.observer_snapshot.lock() = Some(Arc::new(SnapshotChunks { meta, chunks }));
    Some(ObserveContent::Snapshot(meta, count))
}

fn chunk(backend: &Backend, index: LogIndex, number: u32) -> Bytes {
    let kept = backend.observer_snapshot.lock().clone().filter(|kept| kept.meta.index == index);
    let number = usize::try_from(number).unwrap_or(usize::MAX);
    kept.and_then(|kept| kept.chunks.get(number).cloned()).unwrap_or_default()
}
