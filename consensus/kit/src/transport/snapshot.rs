//! Transfers one snapshot on a separate connection: a header, the chunks, and one byte as response.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::StreamExt as _;
use prost::Message;
use quorate_consensus::{
    Chain, SNAPSHOT_CHUNK_BYTES, SnapshotMeta,
    ids::{Epoch, LogIndex, NodeId},
    runtime::Connection,
};
use tokio::sync::oneshot;

use super::{
    ConnectionType, Event, Inner,
    dial::connect,
    frame::{read_frame, write_frame},
};
use crate::snapshot::{SnapshotFile, Snapshots, StagedSnapshot};

const HEADER_BYTES_MAX: usize = 2 << 20;
/// Limits the time in which a peer makes a snapshot durable. A slow disk syncs some 20 MB per second.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, PartialEq, Eq, Message)]
struct WireHeader {
    #[prost(bytes = "bytes", tag = "1")]
    body: Bytes,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint64, tag = "3")]
    epoch: u64,
    #[prost(bytes = "bytes", tag = "4")]
    chain: Bytes,
    #[prost(uint64, tag = "5")]
    bytes: u64,
    #[prost(bytes = "bytes", tag = "6")]
    membership: Bytes,
}

/// Sends a snapshot and waits until the peer has installed it.
pub(super) async fn send(
    inner: &Inner,
    to: NodeId,
    body: Bytes,
    file: Arc<SnapshotFile>,
) -> Result<(), String> {
    let member = inner.member(to).ok_or("it is not a member")?;
    let reached = connect(inner, to, member.directory_id, ConnectionType::Snapshot).await;
    let (mut connection, _) = reached.map_err(|error| error.problem)?;
    let meta = file.meta();
    let header = WireHeader {
        body,
        index: meta.index.0,
        epoch: meta.epoch.0,
        chain: Bytes::copy_from_slice(&meta.chain.0),
        bytes: meta.bytes,
        membership: file.membership().clone(),
    };
    inner.with_timeout("sending", write_frame(&mut connection, &header.encode_to_vec())).await?;
    let mut chunks = file.chunks();
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|error| error.to_string())?;
        inner.with_timeout("sending", write_frame(&mut connection, &chunk)).await?;
        inner.traffic.lock().sent_bytes += chunk.len() as u64;
    }
    let response = inner.runtime.clock.timeout(INSTALL_TIMEOUT, read_frame(&mut connection, 1)).await;
    let response = response.map_err(|_| "no response to the snapshot")?.map_err(|error| error.to_string())?;
    if response.first() == Some(&1) { Ok(()) } else { Err("it has not installed the snapshot".to_owned()) }
}

/// Receives a snapshot into a temporary file, and passes it to the backend.
pub(super) async fn receive(inner: &Inner, from: NodeId, mut connection: Connection) -> Result<(), String> {
    let snapshots = inner.snapshots.lock().clone().ok_or("this node accepts no snapshots yet")?;
    let header = inner.with_timeout("receiving", read_frame(&mut connection, HEADER_BYTES_MAX)).await?;
    let header = WireHeader::decode(header).map_err(|error| error.to_string())?;
    let (body, membership) = (header.body.clone(), header.membership.clone());
    let staged = stage(inner, &snapshots, header, &mut connection).await?;
    let (installed, response) = oneshot::channel();
    let event = Event::Snapshot { from, body, membership, staged, installed };
    inner.events.send(event).await.map_err(|_| "the backend has stopped")?;
    let is_installed = response.await.unwrap_or(false);
    inner.with_timeout("confirming", write_frame(&mut connection, &[u8::from(is_installed)])).await
}

async fn stage(
    inner: &Inner,
    snapshots: &Snapshots,
    header: WireHeader,
    connection: &mut Connection,
) -> Result<StagedSnapshot, String> {
    let chain = header.chain.as_ref().try_into().map_err(|_| "its header is malformed")?;
    let meta = SnapshotMeta {
        index: LogIndex(header.index),
        epoch: Epoch(header.epoch),
        chain: Chain(chain),
        bytes: header.bytes,
    };
    let mut writer = snapshots.begin(meta, header.membership).map_err(|error| error.to_string())?;
    let mut received = 0_u64;
    while received < meta.bytes {
        let chunk = inner.with_timeout("receiving", read_frame(connection, SNAPSHOT_CHUNK_BYTES)).await?;
        if chunk.is_empty() {
            return Err("it sent an empty chunk".to_owned());
        }
        received = received.saturating_add(chunk.len() as u64);
        inner.traffic.lock().received_bytes += chunk.len() as u64;
        writer.push(&chunk).map_err(|error| error.to_string())?;
    }
    writer.finish().map_err(|error| error.to_string())
}
