//! A library that panics in the entry point given by its option `in`. With the option `quiet` it does not print the panic.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream, stream::BoxStream};
use quorate_consensus::{
    Committed, CompactError, Consensus, ConsensusHandle, Epoch, LeaderAnnouncer, LeaderEvents, LogIndex,
    MembershipChange, MembershipError, ProposeError, Resume, Snapshot, SnapshotError, SnapshotMeta,
    StartError, Status, Unavailable, leader_channel,
};
use quorate_consensus_plugin::{PluginConfig, export_consensus};

export_consensus! { name: "panics", version: "0.0.1", capabilities: [Membership], new: Panics::new }

/// The name of the entry point. `ConsensusHandle::compact` serves `compact_begin`, `compact_chunk` and `compact_finish`: it
/// panics before the first chunk, after it, or at the end.
#[derive(Clone)]
struct Panics(String);

impl Panics {
    fn new(config: PluginConfig) -> Result<Self, StartError> {
        if config.option("quiet").is_some() {
            std::panic::set_hook(Box::new(|_| {}));
        }
        let panics = Self(config.option("in").unwrap_or_default().to_owned());
        panics.panic_in("create");
        Ok(panics)
    }

    fn panic_in(&self, entry: &str) {
        assert_ne!(self.0, entry, "the option `in`");
    }
}

#[async_trait]
impl Consensus for Panics {
    async fn start(self: Box<Self>, _: Resume) -> Result<Arc<dyn ConsensusHandle>, StartError> {
        self.panic_in("start");
        Ok(Arc::new(Started { panics: *self, announcer: leader_channel().0 }))
    }
}

/// Is dropped with the chunks of a snapshot.
struct DropGuard(Panics);

impl Drop for DropGuard {
    fn drop(&mut self) {
        self.0.panic_in("drop_snapshot");
    }
}

/// Two chunks of one byte each.
fn chunks(guard: DropGuard) -> BoxStream<'static, Result<Bytes, SnapshotError>> {
    let next = move |_| {
        guard.0.panic_in("read_snapshot");
        Ok(Bytes::from_static(b"a"))
    };
    stream::iter(0..2).map(next).boxed()
}

struct Started {
    panics: Panics,
    announcer: LeaderAnnouncer,
}

impl Drop for Started {
    fn drop(&mut self) {
        self.panics.panic_in("destroy");
    }
}

#[async_trait]
impl ConsensusHandle for Started {
    fn leader_events(&self) -> LeaderEvents {
        self.panics.panic_in("next_leader");
        self.announcer.subscribe()
    }

    fn committed(&self, _: LogIndex) -> BoxStream<'static, Committed> {
        self.panics.panic_in("next_committed");
        if !matches!(self.panics.0.as_str(), "read_snapshot" | "drop_snapshot") {
            return stream::pending().boxed();
        }
        let meta = SnapshotMeta { index: LogIndex(1), bytes: 2, ..SnapshotMeta::default() };
        let snapshot = Snapshot { meta, chunks: chunks(DropGuard(self.panics.clone())) };
        stream::iter([Committed::Snapshot(snapshot)]).chain(stream::pending()).boxed()
    }

    async fn propose(&self, _: Epoch, _: Bytes) -> Result<LogIndex, ProposeError> {
        self.panics.panic_in("propose");
        Ok(LogIndex(1))
    }

    async fn read_barrier(&self) -> Result<LogIndex, Unavailable> {
        self.panics.panic_in("read_barrier");
        Ok(LogIndex(1))
    }

    async fn compact(&self, mut snapshot: Snapshot) -> Result<(), CompactError> {
        self.panics.panic_in("compact_begin");
        while snapshot.chunks.next().await.transpose()?.is_some() {
            self.panics.panic_in("compact_chunk");
        }
        self.panics.panic_in("compact_finish");
        Ok(())
    }

    async fn change_membership(&self, _: MembershipChange) -> Result<(), MembershipError> {
        self.panics.panic_in("change_membership");
        Ok(())
    }

    async fn resign(&self, _: Epoch) {
        self.panics.panic_in("resign");
    }

    fn status(&self) -> Status {
        self.panics.panic_in("status");
        Status::default()
    }

    async fn shutdown(&self) {
        self.panics.panic_in("shutdown");
        self.announcer.stop();
    }
}
