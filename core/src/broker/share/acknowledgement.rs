//! Applies the acknowledgements of a request to one share-partition, and stores them.

use std::{
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
};

use futures_util::future::BoxFuture;
use quorate_protocol::{
    bodies::share_fetch_request::AcknowledgementBatch, errors::ErrorCode, share::SharePartitionId,
};

use super::{cache::SharePartitions, config::ShareConfig, partition::SharePartition, sessions::SessionKey};
use crate::{
    ids::PartitionId,
    partition::share::{AcknowledgeError, Acknowledged},
};

const NOT_LOADED: AcknowledgeError = AcknowledgeError {
    code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    message: Some("This server does not host this topic-partition."),
};

/// Acknowledgements that wait for their write. It continues in a task if this future is dropped.
pub(crate) struct PendingAcknowledgement {
    partition: Arc<SharePartition>,
    write: Option<BoxFuture<'static, Result<(), ErrorCode>>>,
    /// Other members have locks in the partition, write to it, or wait for it.
    pub(crate) is_contended: bool,
}

impl SharePartitions {
    /// Begins the well-formed acknowledgements of a partition.
    pub(crate) fn acknowledge(
        &self,
        key: &SessionKey,
        partition: PartitionId,
        batches: &[AcknowledgementBatch],
        ShareConfig { rules, .. }: &ShareConfig,
    ) -> Result<PendingAcknowledgement, AcknowledgeError> {
        let epoch = self.leader_epoch(&self.context.node.image(), partition);
        let epoch = epoch.ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
        let cached = self.get(&SharePartitionId::new(key.group.clone(), partition));
        let partition = cached.filter(|cached| cached.leader_epoch == epoch).ok_or(NOT_LOADED)?;
        let (now, counters) = (partition.now(), &self.context.counters);
        let acknowledged = partition.update(|records| {
            counters.lock_timeouts.fetch_add(records.expire(rules, now), Relaxed);
            let has_writes = records.counts().completing + records.counts().returning > 0;
            let acknowledged = records.acknowledge(&key.member, batches, rules, now)?;
            Ok::<_, AcknowledgeError>((acknowledged, has_writes || records.counts().acquired > 0))
        });
        let unavailable =
            || if partition.closed().is_some() { NOT_LOADED } else { AcknowledgeError::NOT_FOUND };
        let (acknowledged, is_shared) = acknowledged.ok_or_else(unavailable)??;
        let is_contended = is_shared || !partition.lock().waiters.is_empty();
        let write = Box::pin(partition.clone().store_acknowledged(acknowledged));
        Ok(PendingAcknowledgement { partition, write: Some(write), is_contended })
    }
}

impl SharePartition {
    async fn store_acknowledged(self: Arc<Self>, acknowledged: Acknowledged) -> Result<(), ErrorCode> {
        if let Some(update) = acknowledged.update {
            let batches = update.batches.clone();
            let written = self.write(update).await;
            self.update(|records| records.finish_write(&batches, written.is_ok()));
            written?;
        }
        self.context.counters.acknowledged(acknowledged.by_type);
        Ok(())
    }
}

impl Future for PendingAcknowledgement {
    type Output = Result<(), ErrorCode>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Some(write) = &mut self.write else { return Poll::Pending };
        let written = ready!(write.as_mut().poll(context));
        self.write = None;
        Poll::Ready(written)
    }
}

impl Drop for PendingAcknowledgement {
    fn drop(&mut self) {
        if let Some(write) = self.write.take() {
            // A failed write has been rolled back and counted.
            self.partition.spawn(async move { _ = write.await });
        }
    }
}
