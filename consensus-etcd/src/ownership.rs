//! A prefix belongs to one cluster in all of its generations. A log that continues a cluster has keys of its own, so it
//! first claims the prefix among the keys of generation 1, which every new node reads.

use std::time::Duration;

use quorate_consensus::{LogId, Peer};
use uuid::Uuid;

use crate::{
    log_state::{LogCheckError, LogState, check_voters},
    shared::Shared,
    storage::{
        Compare, Op, Revision, StoreError, Txn,
        keys::Keys,
        records::{OwnerRecord, Voters},
    },
};

/// Between attempts to claim the prefix.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Identifies a log that continues an existing cluster, after a switch of the backend or a recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Continuation {
    /// The cluster id.
    pub cluster: Uuid,
    /// The number of the generation.
    pub number: u64,
    /// Distinguishes generations with the same number, as after the restore of an old backup.
    pub id: Uuid,
    /// The cluster has given up a log, so its first log may not lead to this generation.
    pub is_after_loss: bool,
}

impl Continuation {
    /// The prefix of the log's keys, below `consensus.etcd.prefix`.
    #[must_use]
    pub fn prefix(&self, configured: &str) -> String {
        format!("{configured}/{}-{}", self.number, self.id.simple())
    }
}

/// The claim of a prefix for a cluster.
#[derive(Debug)]
pub(crate) struct Claim {
    /// The keys of generation 1.
    keys: Keys,
    owner: OwnerRecord,
}

impl Claim {
    pub(crate) fn new(prefix: &str, continuation: &Continuation, voters: Voters) -> Self {
        let Continuation { cluster, number: generation, is_after_loss, .. } = *continuation;
        let voters = Some(voters).filter(|voters| !voters.0.is_empty());
        let owner = OwnerRecord { cluster: LogId::of(cluster, 1), generation, is_after_loss, voters };
        Self { keys: Keys::new(prefix, 1), owner }
    }

    /// Returns when the prefix belongs to the cluster. Fails if it belongs to another one.
    pub(crate) async fn acquire(&self, shared: &Shared) -> Result<(), LogCheckError> {
        let mut is_logged = false;
        loop {
            match self.attempt(shared).await {
                Ok(outcome) => return outcome,
                Err(error) if !std::mem::replace(&mut is_logged, true) => {
                    tracing::warn!(node = %shared.node, "cannot claim the prefix {}: {error}", self.keys.prefix());
                }
                Err(_) => {}
            }
            shared.runtime.clock.sleep(RETRY_INTERVAL).await;
        }
    }

    async fn attempt(&self, shared: &Shared) -> Result<Result<(), LogCheckError>, StoreError> {
        loop {
            let response = shared.store.txn(&LogState::request(&self.keys)).await?;
            let first = LogState::of(&self.keys, &response).map_err(LogCheckError::from);
            match first.and_then(|first| self.transaction(&first)) {
                Ok(Some(txn)) => shared.store.txn(&txn).await?,
                outcome => return Ok(outcome.map(drop)),
            };
        }
    }

    /// The transaction that writes the claim; `None` if it, or that of a later generation, is written.
    fn transaction(&self, first: &LogState) -> Result<Option<Txn>, LogCheckError> {
        let (keys, known) = (&self.keys, self.owner.cluster);
        let owner = first.owner.as_ref().map(|(owner, _)| owner);
        if let Some(found) = owner.map(|owner| owner.cluster).or(first.id).filter(|found| *found != known) {
            return Err(LogCheckError::ForeignPrefix { prefix: keys.prefix().to_owned(), found });
        }
        let rank = |owner: &OwnerRecord| (owner.is_after_loss, owner.generation);
        if owner.is_some_and(|owner| rank(owner) >= rank(&self.owner)) {
            return Ok(None);
        }
        let revision: Revision = first.owner.as_ref().map_or(0, |(_, revision)| *revision);
        let mut compare = vec![Compare::ModRevision(keys.owner(), revision)];
        compare.extend(first.id.is_none().then(|| Compare::ModRevision(keys.id(), 0)));
        let success = vec![Op::Put { key: keys.owner(), value: self.owner.write(), lease: None }];
        Ok(Some(Txn { compare, success, failure: Vec::new() }))
    }
}

/// Keeps a node without state from creating a first log for a cluster that exists, and from using one that was given up.
pub(crate) fn check_new_node(keys: &Keys, listed: &Voters, state: &LogState) -> Result<(), LogCheckError> {
    match &state.owner {
        Some((owner, _)) if state.id.is_none() || owner.is_after_loss => {
            let (cluster, voters) = (owner.cluster, owner.voters.clone());
            check_voters(keys, listed, &LogState { id: Some(cluster), voters, ..LogState::default() })?;
            Err(LogCheckError::Continued { prefix: keys.prefix().to_owned(), cluster })
        }
        _ => Ok(()),
    }
}

/// Shows in the status why this node does not use the log, or that it does. Logs a new reason.
pub(crate) fn report(shared: &Shared, reason: Option<&LogCheckError>) {
    let peer = reason.map(|reason| Peer {
        endpoint: shared.keys.root(),
        problem: Some(reason.to_string()),
        ..Peer::default()
    });
    if let (None, Some(reason)) = (std::mem::replace(&mut *shared.continued.lock(), peer), reason) {
        tracing::warn!(node = %shared.node, "{reason}");
    }
}
