//! The port to a backend in another process.

use std::{collections::VecDeque, sync::Arc};

use async_trait::async_trait;
use bytes::{Buf as _, Bytes};
use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use quorate_consensus::{
    Committed, CompactError, Consensus, ConsensusHandle, Epoch, LeaderEvents, LogIndex, MembershipChange,
    MembershipError, ProposeError, Resume, Snapshot, SnapshotError, SnapshotMeta, StartError, Status,
    Unavailable,
};

use super::{
    node_client::{NodeClient, SendError},
    wire::{Call, Response, WireItem},
};

const EXITED: &str = "the node's process has exited";

/// A constructed backend in another process.
pub(super) struct RemoteConsensus {
    client: Option<Arc<NodeClient>>,
}

impl RemoteConsensus {
    pub(super) fn new(client: Arc<NodeClient>) -> Self {
        Self { client: Some(client) }
    }
}

impl Drop for RemoteConsensus {
    fn drop(&mut self) {
        if let Some(client) = &self.client {
            client.kill();
        }
    }
}

#[async_trait]
impl Consensus for RemoteConsensus {
    async fn start(mut self: Box<Self>, resume: Resume) -> Result<Arc<dyn ConsensusHandle>, StartError> {
        let Some(client) = self.client.take() else { return Err(StartError::Config(EXITED.to_owned())) };
        let running = RemoteHandle { client };
        match running.client.call(Call::Start(resume.into())).await {
            Ok((Response::Started(None), _)) => Ok(Arc::new(running)),
            Ok((Response::Started(Some(error)), _)) => Err(error.into()),
            Ok((other, _)) => panic!("unexpected response to start(): {other:?}"),
            // The port has no error for this.
            Err(_) => {
                let how = running.client.ended().map(|status| status.to_string()).unwrap_or_default();
                panic!("the node's process exited in start(): {how}")
            }
        }
    }
}

/// A running backend in another process. Dropping it kills the process.
struct RemoteHandle {
    client: Arc<NodeClient>,
}

impl Drop for RemoteHandle {
    fn drop(&mut self) {
        self.client.kill();
    }
}

#[async_trait]
impl ConsensusHandle for RemoteHandle {
    fn leader_events(&self) -> LeaderEvents {
        self.client.state.announcer.subscribe()
    }

    fn committed(&self, after: LogIndex) -> BoxStream<'static, Committed> {
        let id = self.client.next_id();
        // After the exit of the process the stream ends at its first item.
        let _ = self.client.send(id, Call::Committed(after.0), Bytes::new());
        let reader = Reader { client: self.client.clone(), id };
        stream::unfold((reader, VecDeque::new()), |(reader, mut ready)| async move {
            if ready.is_empty() {
                ready = reader.next_items().await?;
            }
            let item = ready.pop_front()?;
            Some((item, (reader, ready)))
        })
        .boxed()
    }

    async fn propose(&self, epoch: Epoch, entry: Bytes) -> Result<LogIndex, ProposeError> {
        let pending = self.client.request(self.client.next_id(), Call::Propose(epoch.0), entry);
        let pending = pending.map_err(|error| match error {
            SendError::Exited => ProposeError::Stopped,
            SendError::Busy => ProposeError::Busy,
        })?;
        match pending.response().await {
            Ok((Response::Proposed(Ok(index)), _)) => Ok(LogIndex(index)),
            Ok((Response::Proposed(Err(error)), _)) => Err(error.into()),
            Ok(_) | Err(_) => Err(ProposeError::Unknown),
        }
    }

    async fn read_barrier(&self) -> Result<LogIndex, Unavailable> {
        match self.client.call(Call::ReadBarrier).await {
            Ok((Response::Barrier(Ok(index)), _)) => Ok(LogIndex(index)),
            Ok((Response::Barrier(Err(problem)), _)) => Err(Unavailable(problem)),
            Ok(_) | Err(_) => Err(Unavailable(EXITED.to_owned())),
        }
    }

    async fn compact(&self, mut snapshot: Snapshot) -> Result<(), CompactError> {
        let exited = |_| CompactError::Unavailable(EXITED.to_owned());
        let client = &self.client;
        let id = client.next_id();
        let mut chunk_requests = client.chunk_requests(id);
        let pending =
            client.request(id, Call::Compact(snapshot.meta.into()), Bytes::new()).map_err(exited)?;
        let mut response = std::pin::pin!(pending.response());
        let finished = loop {
            tokio::select! { biased;
                finished = &mut response => break finished,
                Some(()) = chunk_requests.recv() => {
                    let (chunk, body) = match snapshot.chunks.next().await {
                        Some(Ok(body)) => (Some(Ok(())), body),
                        Some(Err(SnapshotError(problem))) => (Some(Err(problem)), Bytes::new()),
                        None => (None, Bytes::new()),
                    };
                    client.send(client.next_id(), Call::CompactChunk { of: id, chunk }, body).map_err(exited)?;
                }
            }
        };
        client.end_chunk_requests(id);
        match finished.map_err(exited)? {
            (Response::Compacted(None), _) => Ok(()),
            (Response::Compacted(Some(error)), _) => Err(error.into()),
            (other, _) => Err(CompactError::Unavailable(format!("unexpected response: {other:?}"))),
        }
    }

    async fn change_membership(&self, change: MembershipChange) -> Result<(), MembershipError> {
        match self.client.call(Call::ChangeMembership(change.into())).await {
            Ok((Response::Changed(None), _)) => Ok(()),
            Ok((Response::Changed(Some(error)), _)) => Err(error.into()),
            Ok(_) | Err(_) => Err(MembershipError::Unavailable(EXITED.to_owned())),
        }
    }

    async fn resign(&self, epoch: Epoch) {
        // A process that has exited has no leadership to resign.
        let _ = self.client.call(Call::Resign(epoch.0)).await;
    }

    fn status(&self) -> Status {
        self.client.status()
    }

    async fn shutdown(&self) {
        // A process that has exited needs no shutdown, and its exit status is checked later.
        let _ = self.client.call(Call::Shutdown).await;
    }
}

/// Reads a stream in the process, one request for each batch.
struct Reader {
    client: Arc<NodeClient>,
    id: u64,
}

impl Drop for Reader {
    fn drop(&mut self) {
        // A process that has exited has no open reader.
        let _ = self.client.send(self.client.next_id(), Call::Close(self.id), Bytes::new());
    }
}

impl Reader {
    async fn next_items(&self) -> Option<VecDeque<Committed>> {
        let (response, mut body) = self.client.call(Call::Next(self.id)).await.ok()?;
        let Response::Items(items) = response else { return None };
        let mut ready = VecDeque::new();
        for item in items {
            ready.push_back(match item {
                WireItem::Entry { index, epoch, bytes } => {
                    let bytes = usize::try_from(bytes).unwrap_or(usize::MAX).min(body.remaining());
                    let (index, epoch) = (LogIndex(index), Epoch(epoch));
                    Committed::Entry { index, epoch, data: body.split_to(bytes) }
                }
                WireItem::Snapshot { meta, number } => {
                    Committed::Snapshot(self.snapshot(meta.into(), number))
                }
            });
        }
        Some(ready)
    }

    fn snapshot(&self, meta: SnapshotMeta, number: u64) -> Snapshot {
        let reader = Self { client: self.client.clone(), id: number };
        let chunks = stream::unfold(Some(reader), |reader| async move {
            let reader = reader?;
            match reader.client.call(Call::Chunk(reader.id)).await {
                Ok((Response::Chunk(None), _)) => None,
                Ok((Response::Chunk(Some(Ok(()))), body)) => Some((Ok(body), Some(reader))),
                Ok((Response::Chunk(Some(Err(problem))), _)) => Some((Err(SnapshotError(problem)), None)),
                Ok(_) | Err(_) => Some((Err(SnapshotError(EXITED.to_owned())), None)),
            }
        });
        Snapshot { meta, chunks: chunks.boxed() }
    }
}
