//! The registry of a cluster's generations in etcd.

use std::sync::Arc;

use async_trait::async_trait;
use quorate_consensus::{Epoch, LogIndex, NodeId};
use quorate_consensus_etcd::{
    Continuation, EtcdConfig, Register,
    restore::{ContinuedLog, LogCheck, Restore, RestoreError, StoredState},
};
use quorate_core::{
    broker::metadata_log::registry::{Registered, Registry},
    metadata::{Image, generation::Generation, snapshot},
};
use uuid::Uuid;

pub(crate) struct EtcdRegistry {
    config: EtcdConfig,
    register: Register,
}

pub(super) fn continuation(record: &Generation) -> Continuation {
    let Generation { cluster, number, id, .. } = *record;
    Continuation { cluster, number, id, is_after_loss: record.loss.is_some() }
}

impl EtcdRegistry {
    pub(super) fn new(config: EtcdConfig) -> Result<Self, String> {
        Ok(Self { register: Register::new(&config)?, config })
    }

    /// Returns the connection to the log of `record`, or to those without a record.
    pub(crate) fn log(&self, record: Option<&Generation>) -> Result<Restore, String> {
        let restore = Restore::new(&self.config)?;
        let Some(record) = record else { return Ok(restore) };
        let base = (LogIndex(record.base.index), Epoch(record.base.epoch));
        Ok(restore.with_continued_log(ContinuedLog {
            continuation: continuation(record),
            id: record.log_id,
            base,
        }))
    }

    async fn try_write(&self, next: &Registered, origin: Option<Arc<Image>>) -> Result<bool, RestoreError> {
        if let Some((prepared, origin)) = next.prepared.as_ref().zip(origin) {
            self.register.reserve(continuation(prepared)).await?;
            if !self.register.attach(next.revision, prepared.id, &snapshot::encode(origin)).await? {
                return Ok(false);
            }
        }
        let kept = next.prepared.as_ref().map(|prepared| prepared.id);
        self.register.write(next.revision, next.encode().into(), kept).await
    }
}

#[async_trait]
impl Registry for EtcdRegistry {
    async fn read(&self) -> Result<Registered, String> {
        let (bytes, revision) = self.register.read().await.map_err(|error| error.to_string())?;
        // Controllers elect no leader without the registry. The next active one writes it again.
        Registered::decode(&bytes, revision).or_else(|error| {
            tracing::warn!("{}/0/generations in etcd is ignored: {error}", self.config.prefix);
            Registered::decode(&[], revision).map_err(|error| error.to_string())
        })
    }

    async fn write(&self, next: &Registered, origin: Option<Arc<Image>>) -> Result<bool, String> {
        self.try_write(next, origin).await.map_err(|error| error.to_string())
    }

    async fn origin(&self, id: Uuid) -> Result<Arc<Image>, String> {
        let bytes = self.register.attachment(id).await.map_err(|error| error.to_string())?;
        let image = snapshot::decode(&bytes);
        image
            .map(Arc::new)
            .map_err(|error| format!("the metadata under {}/0/ in etcd: {error}", self.config.prefix))
    }

    async fn leader(&self, generation: Option<&Generation>) -> Result<Option<NodeId>, String> {
        self.register.leader(generation.map(continuation)).await.map_err(|error| error.to_string())
    }

    async fn has_log(&self, image: &Image) -> Result<bool, String> {
        let Some(bootstrap) = image.bootstrap else {
            return self.register.has_first_log().await.map_err(|error| error.to_string());
        };
        let (node, cluster, generation) = (self.config.node, Some(bootstrap.cluster), bootstrap.generation);
        let stored = StoredState { node, cluster, generation, index: image.index, chain: image.chain };
        match self.log(image.generation.as_deref())?.check(&stored).await {
            Err(unavailable @ RestoreError::Unavailable(_)) => Err(unavailable.to_string()),
            checked => Ok(matches!(checked, Ok(LogCheck::Complete))),
        }
    }
}
