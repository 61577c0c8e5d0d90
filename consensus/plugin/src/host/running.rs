//! A running node of a library, as the port's [`ConsensusHandle`].

use std::{collections::VecDeque, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream::BoxStream};
use quorate_consensus::{
    Committed, CompactError, ConsensusHandle, Epoch, LeaderEvents, LogIndex, MembershipChange,
    MembershipError, ProposeError, SNAPSHOT_CHUNK_BYTES, Snapshot, SnapshotError, Status, Unavailable,
    runtime::TaskScope,
};
use tokio::sync::OnceCell;

use super::{
    call_thread::BlockedEntry,
    calls::{CallError, PendingCall},
    committed::LogReader,
    node_state::NodeState,
};
use crate::{Capability, raw::status, reply::Reply};

/// A running node. Dropping it without a shutdown destroys the node, as a crash does.
pub(super) struct PluginHandle {
    state: Arc<NodeState>,
    tasks: TaskScope,
    stopped: OnceCell<()>,
}

impl PluginHandle {
    pub(super) fn new(state: Arc<NodeState>, tasks: TaskScope) -> Self {
        Self { state, tasks, stopped: OnceCell::new() }
    }

    /// Makes a call that contacts a quorum.
    async fn call(&self, entry: &str, send: impl FnOnce(&NodeState) -> PendingCall) -> Result<Reply, String> {
        if self.state.is_stopped() {
            return Err("the backend has stopped".to_owned());
        }
        if let Some(BlockedEntry { entry, for_s }) = self.state.node.blocked() {
            return Err(format!("the backend has not returned from {entry} for {for_s} s"));
        }
        let timeout = self.state.library.timeouts.call;
        let result = send(&self.state).reply_within(timeout).await;
        self.state.check_reply(entry, result).map_err(|error| match error {
            CallError::TimedOut => format!("the backend has not responded within {} s", timeout.as_secs()),
            _ => "the backend has stopped".to_owned(),
        })
    }

    async fn compaction(
        &self,
        entry: &str,
        send: impl FnOnce(&NodeState) -> PendingCall,
    ) -> Result<Reply, CompactError> {
        let reply = self.call(entry, send).await.map_err(CompactError::Unavailable)?;
        Err(match reply.status {
            status::OK => return Ok(reply),
            status::UNAVAILABLE | status::STOPPED => CompactError::Unavailable(reply.message()),
            status::FOREIGN => CompactError::Foreign,
            status::SNAPSHOT => SnapshotError(reply.message()).into(),
            status::STORAGE => CompactError::Storage(reply.message()),
            _ => {
                self.state.fail_status(entry, &reply);
                CompactError::Unavailable("the backend has failed".to_owned())
            }
        })
    }

    async fn stop_node(&self) {
        if !self.state.is_stopped() && !self.state.node.is_shut_down() {
            self.shut_down_node().await;
        }
        self.state.stop();
        self.tasks.stop().await;
        self.state.node.destroy().await;
    }

    async fn shut_down_node(&self) {
        let (node, timeout) = (&self.state.node, self.state.library.timeouts.stop);
        let result = tokio::select! { biased;
            result = node.shutdown().reply_within(timeout) => result,
            // Is logged when the node is destroyed.
            _ = node.until_blocked() => return,
        };
        match self.state.check_reply("shutdown", result) {
            Err(CallError::TimedOut) => {
                tracing::error!("the consensus backend has not shut down within {} s", timeout.as_secs());
            }
            Ok(reply) if reply.status != status::OK => {
                tracing::error!("the shutdown of the consensus backend has failed: {}", reply.message());
            }
            _ => drop(self.state.status()),
        }
    }
}

impl Drop for PluginHandle {
    fn drop(&mut self) {
        self.state.stop();
        self.tasks.kill();
    }
}

#[async_trait]
impl ConsensusHandle for PluginHandle {
    fn leader_events(&self) -> LeaderEvents {
        self.state.leader.subscribe()
    }

    fn committed(&self, after: LogIndex) -> BoxStream<'static, Committed> {
        let reader = LogReader {
            state: Arc::downgrade(&self.state),
            ended: self.state.streams_ended.clone(),
            after,
            epoch: Epoch(0),
            ready: VecDeque::new(),
        };
        reader.stream()
    }

    async fn propose(&self, epoch: Epoch, entry: Bytes) -> Result<LogIndex, ProposeError> {
        if entry.is_empty() || entry.len() > self.state.library.layout.entry_bytes {
            return Err(ProposeError::TooLarge);
        }
        if self.state.is_stopped() || self.state.node.is_shut_down() {
            return Err(ProposeError::Stopped);
        }
        if self.state.node.is_busy() {
            return Err(ProposeError::Busy);
        }
        let timeout = self.state.library.timeouts.propose;
        let result = self.state.node.propose(epoch, entry).reply_within(timeout).await;
        let reply = self.state.check_reply("propose", result).map_err(|_| ProposeError::Unknown)?;
        Err(match reply.status {
            status::OK if reply.index.0 > 0 => return Ok(reply.index),
            status::NOT_LEADER => ProposeError::NotLeader { hint: reply.node },
            status::TOO_LARGE => ProposeError::TooLarge,
            status::BUSY => ProposeError::Busy,
            status::UNKNOWN => ProposeError::Unknown,
            status::STOPPED => ProposeError::Stopped,
            status::OK => {
                self.state.fail_reply("propose", "QC_OK and the index 0: a committed entry has an index");
                ProposeError::Unknown
            }
            _ => {
                self.state.fail_status("propose", &reply);
                ProposeError::Unknown
            }
        })
    }

    async fn read_barrier(&self) -> Result<LogIndex, Unavailable> {
        let reply =
            self.call("read_barrier", |state| state.node.read_barrier()).await.map_err(Unavailable)?;
        match reply.status {
            status::OK => Ok(reply.index),
            status::UNAVAILABLE | status::STOPPED => Err(Unavailable(reply.message())),
            _ => {
                self.state.fail_status("read_barrier", &reply);
                Err(Unavailable("the backend has failed".to_owned()))
            }
        }
    }

    async fn compact(&self, snapshot: Snapshot) -> Result<(), CompactError> {
        let Snapshot { meta, mut chunks } = snapshot;
        let begin = self.compaction("compact_begin", |state| state.node.compact_begin(meta)).await?;
        if begin.snapshot == 0 {
            return Ok(());
        }
        let writer = SnapshotWriter { state: &self.state, snapshot: begin.snapshot };
        let mut remaining = meta.bytes;
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk?;
            if chunk.len() > SNAPSHOT_CHUNK_BYTES || chunk.len() as u64 > remaining {
                return Err(SnapshotError("the chunks exceed the length in the meta".to_owned()).into());
            }
            remaining = remaining.saturating_sub(chunk.len() as u64);
            if !chunk.is_empty() {
                self.compaction("compact_chunk", |state| state.node.compact_chunk(begin.snapshot, chunk))
                    .await?;
            }
        }
        if remaining > 0 {
            return Err(SnapshotError("the chunks do not reach the length in the meta".to_owned()).into());
        }
        let finish = |state: &NodeState| state.node.compact_finish(writer.finish());
        self.compaction("compact_finish", finish).await.map(drop)
    }

    async fn change_membership(&self, change: MembershipChange) -> Result<(), MembershipError> {
        if !self.state.library.supports(Capability::Membership) {
            return Err(MembershipError::Unsupported);
        }
        let reply = self.call("change_membership", |state| state.node.change_membership(change)).await;
        let reply = reply.map_err(MembershipError::Unavailable)?;
        match reply.status {
            status::OK => Ok(()),
            status::UNSUPPORTED => Err(MembershipError::Unsupported),
            status::NOT_LEADER => Err(MembershipError::NotLeader),
            status::IN_PROGRESS => Err(MembershipError::InProgress),
            status::CONFIG => Err(MembershipError::Rejected(reply.message())),
            status::UNAVAILABLE | status::STOPPED => Err(MembershipError::Unavailable(reply.message())),
            _ => {
                self.state.fail_status("change_membership", &reply);
                Err(MembershipError::Unavailable("the backend has failed".to_owned()))
            }
        }
    }

    async fn resign(&self, epoch: Epoch) {
        if self.state.is_stopped() || self.state.node.blocked().is_some() {
            return;
        }
        let timeout = self.state.library.timeouts.stop;
        let result = self.state.node.resign(epoch).reply_within(timeout).await;
        if matches!(self.state.check_reply("resign", result), Err(CallError::TimedOut)) {
            tracing::warn!("the consensus backend has not resigned within {} s", timeout.as_secs());
        }
    }

    fn status(&self) -> Status {
        self.state.status()
    }

    async fn shutdown(&self) {
        self.stopped.get_or_init(|| self.stop_node()).await;
    }
}

/// A snapshot that is transferred to the library. Dropping this discards the snapshot.
struct SnapshotWriter<'a> {
    state: &'a NodeState,
    snapshot: u64,
}

impl SnapshotWriter<'_> {
    /// Returns the id without discarding the snapshot.
    fn finish(self) -> u64 {
        let snapshot = self.snapshot;
        std::mem::forget(self);
        snapshot
    }
}

impl Drop for SnapshotWriter<'_> {
    fn drop(&mut self) {
        if !self.state.is_stopped() {
            self.state.node.compact_discard(self.snapshot);
        }
    }
}
