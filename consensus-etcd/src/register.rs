//! A value beside the logs of a prefix, in which a cluster records its generations, and one attachment of any size. The caller
//! defines the content of both. The keys are under `<prefix>/0`, which no log has:
//!
//! | key | value |
//! |---|---|
//! | `generations` | the value |
//! | `origin/<id>/<n>` | the chunks of the attachment |

use std::sync::Arc;

use bytes::Bytes;
use quorate_consensus::{LogId, NodeId};
use uuid::Uuid;

use crate::{
    config::EtcdConfig,
    log_state::{LogCheckError, LogState, check_voters},
    ownership::Continuation,
    restore::RestoreError,
    storage::{
        Compare, Op, Revision, Store, StoreError, Txn,
        keys::Keys,
        records::{OwnerRecord, Voters},
    },
    transport::Connection,
};

/// A connection to the register of a prefix. It repeats no request: after [`RestoreError::Unavailable`], a write may have taken
/// effect.
pub struct Register {
    store: Arc<dyn Store>,
    /// The keys of generation 1.
    keys: Keys,
    voters: Voters,
    chunk_bytes: usize,
}

impl Register {
    /// Reads the TLS files. Connects at the first request.
    ///
    /// # Errors
    /// A message with the invalid configuration key or the unreadable file.
    pub fn new(config: &EtcdConfig) -> Result<Self, String> {
        config.validate().map_err(|error| error.to_string())?;
        let (keys, voters) = (Keys::new(&config.prefix, 1), Voters(config.voters.clone()));
        Ok(Self { store: Arc::new(Connection::new(config)?), keys, voters, chunk_bytes: config.chunk_bytes })
    }

    /// Returns the value and its revision; no bytes and 0 before the first write.
    ///
    /// # Errors
    /// [`RestoreError::Unavailable`].
    pub async fn read(&self) -> Result<(Bytes, u64), RestoreError> {
        let found = self.store.range(&Keys::one(self.value_key())).await?.kvs.into_iter().next();
        Ok(found.map(|kv| (kv.value, kv.mod_revision.unsigned_abs())).unwrap_or_default())
    }

    /// Writes the value if it still has `revision`, and returns whether it had. Removes every attachment but `kept`.
    ///
    /// # Errors
    /// [`RestoreError::Unavailable`].
    pub async fn write(&self, revision: u64, value: Bytes, kept: Option<Uuid>) -> Result<bool, RestoreError> {
        let all = self.attachments_key();
        let (first, end) = (format!("{all}/"), format!("{all}0"));
        let removed = match kept.map(|id| self.attachment_key(id)) {
            Some(kept) => vec![(first, format!("{kept}/")), (format!("{kept}0"), end)],
            None => vec![(first, end)],
        };
        let mut success = vec![Op::Put { key: self.value_key(), value, lease: None }];
        success.extend(removed.into_iter().map(|(from, to)| Op::Delete { from, to }));
        self.write_at(revision, success).await
    }

    /// Writes an attachment while the value has `revision`, and returns whether it had. An id always has the same content.
    ///
    /// # Errors
    /// [`RestoreError::Unavailable`].
    pub async fn attach(&self, revision: u64, id: Uuid, content: &[u8]) -> Result<bool, RestoreError> {
        for (number, chunk) in content.chunks(self.chunk_bytes.max(1)).enumerate() {
            let put = Op::Put {
                key: self.chunk_key(id, number),
                value: Bytes::copy_from_slice(chunk),
                lease: None,
            };
            if !self.write_at(revision, vec![put]).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads an attachment. It is empty or cut short if a write removes it, so its content needs a checksum.
    ///
    /// # Errors
    /// [`RestoreError::Unavailable`].
    pub async fn attachment(&self, id: Uuid) -> Result<Vec<u8>, RestoreError> {
        let mut content = Vec::new();
        for number in 0.. {
            let response = self.store.range(&Keys::one(self.chunk_key(id, number))).await?;
            let Some(chunk) = response.kvs.first() else { break };
            content.extend_from_slice(&chunk.value);
        }
        Ok(content)
    }

    /// Returns the node that leads a continued log, or without one the log that began under the prefix.
    ///
    /// # Errors
    /// [`RestoreError`].
    pub async fn leader(&self, log: Option<Continuation>) -> Result<Option<NodeId>, RestoreError> {
        let mut keys =
            log.map_or_else(|| self.keys.of(1), |log| Keys::new(&log.prefix(self.keys.prefix()), 1));
        loop {
            let state = self.log_state(&keys).await?;
            match state.ended.filter(|next| *next > keys.generation()) {
                Some(next) => keys = self.keys.of(next),
                None => return Ok(state.leader.map(|(leader, _)| leader.node)),
            }
        }
    }

    /// Returns whether the prefix has a first log that no recovery has given up.
    ///
    /// # Errors
    /// [`RestoreError`].
    pub async fn has_first_log(&self) -> Result<bool, RestoreError> {
        let first = self.log_state(&self.keys).await?;
        Ok(first.id.is_some() && first.owner.is_none_or(|(owner, _)| !owner.is_after_loss))
    }

    /// Keeps empty controllers from bootstrapping another cluster under a prefix that lacks the first log of this one.
    ///
    /// They may have done so already, after etcd was emptied. A log with this node's controllers is such a one, and remains
    /// unchanged and unused.
    ///
    /// # Errors
    /// [`RestoreError::Rejected`] if another cluster has the prefix.
    pub async fn reserve(&self, log: Continuation) -> Result<(), RestoreError> {
        let (keys, cluster) = (&self.keys, LogId::of(log.cluster, 1));
        let foreign = |found| LogCheckError::ForeignPrefix { prefix: keys.prefix().to_owned(), found }.into();
        loop {
            let first = self.log_state(keys).await?;
            let has_own_controllers = first.voters.is_some()
                && !self.voters.0.is_empty()
                && check_voters(keys, &self.voters, &first).is_ok();
            match (first.owner.map(|(owner, _)| owner.cluster), first.id) {
                (Some(found), _) | (None, Some(found)) if found == cluster => return Ok(()),
                (Some(found), _) => return Err(foreign(found)),
                (None, Some(found)) if !has_own_controllers => return Err(foreign(found)),
                (None, _) => {}
            }
            let voters = Some(self.voters.clone()).filter(|voters| !voters.0.is_empty());
            let owner = OwnerRecord { cluster, generation: log.number, is_after_loss: true, voters };
            let compare = vec![
                Compare::ModRevision(keys.owner(), 0),
                Compare::ModRevision(keys.epoch(), first.epoch_revision),
            ];
            let success = vec![Op::Put { key: keys.owner(), value: owner.write(), lease: None }];
            self.store.txn(&Txn { compare, success, failure: Vec::new() }).await?;
        }
    }

    async fn write_at(&self, revision: u64, success: Vec<Op>) -> Result<bool, RestoreError> {
        let compare =
            vec![Compare::ModRevision(self.value_key(), Revision::try_from(revision).unwrap_or(-1))];
        Ok(self.store.txn(&Txn { compare, success, failure: Vec::new() }).await?.succeeded)
    }

    async fn log_state(&self, keys: &Keys) -> Result<LogState, RestoreError> {
        let response = self.store.txn(&LogState::request(keys)).await?;
        Ok(LogState::of(keys, &response).map_err(LogCheckError::from)?)
    }

    fn value_key(&self) -> String {
        format!("{}/0/generations", self.keys.prefix())
    }

    fn attachments_key(&self) -> String {
        format!("{}/0/origin", self.keys.prefix())
    }

    fn attachment_key(&self, id: Uuid) -> String {
        format!("{}/{}", self.attachments_key(), id.simple())
    }

    fn chunk_key(&self, id: Uuid, number: usize) -> String {
        format!("{}/{number:010}", self.attachment_key(id))
    }
}

impl From<StoreError> for RestoreError {
    fn from(error: StoreError) -> Self {
        Self::Unavailable(error.to_string())
    }
}
