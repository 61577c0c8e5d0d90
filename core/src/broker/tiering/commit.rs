//! A commit is a conditional PUT of the manifest.
//!
//! No error proves that a PUT has failed: its response may be lost, or it may be applied later. So a proposal stays the only
//! one of its writer until a read of the manifest has decided it. Sequence numbers make all manifests differ, so a version that
//! was replaced never returns, also where versions are hashes of the bytes.

use std::sync::Arc;

use super::problem::Problem;
use crate::{
    broker::bucket::{Bucket, load::load_versioned},
    tiered::{
        keys,
        manifest::{Owner, RemoteLog, Revision},
        store::{Condition, Version},
    },
};

/// A manifest that is, or has been, in the bucket.
pub(super) struct Committed {
    pub(super) log: Arc<RemoteLog>,
    pub(super) version: Version,
}

/// A manifest that may be in the bucket.
pub(super) struct Proposal {
    pub(super) log: Arc<RemoteLog>,
    /// `None` for the first manifest of a partition.
    previous: Option<(Revision, Version)>,
}

/// The meaning of the stored manifest for a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Committed,
    /// An earlier PUT may still be applied, so only the same bytes may be sent.
    Unchanged,
    Replaced,
}

impl Proposal {
    pub(super) fn new(log: RemoteLog, previous: Option<(Revision, Version)>) -> Self {
        Self { log: Arc::new(log), previous }
    }

    pub(super) fn after(committed: &Committed, log: RemoteLog) -> Self {
        Self::new(log, Some((committed.log.revision(), committed.version.clone())))
    }

    /// Sends the proposal once. Unless the error is final, the outcome is unknown, and the caller repeats the call.
    pub(super) async fn send(&mut self, bucket: &Bucket) -> Result<Committed, Problem> {
        let owner = self.log.owner();
        let key = keys::manifest(owner.partition, owner.tiered_epoch);
        let error = match bucket.put(&key, self.log.encode(), self.condition()).await {
            Ok(version) => return Ok(Committed { log: self.log.clone(), version }),
            Err(error) => error,
        };
        let Some((found, version)) = read_revision(bucket, owner).await? else {
            return Err(if self.previous.is_some() { Problem::Missing { key } } else { error.into() });
        };
        match self.outcome(found) {
            Outcome::Committed => Ok(Committed { log: self.log.clone(), version }),
            Outcome::Unchanged => {
                // An object that an operator has restored may have another version.
                self.previous = Some((found, version));
                Err(error.into())
            }
            Outcome::Replaced => Err(replaced(self.log.revision(), found)),
        }
    }

    fn condition(&self) -> Condition {
        self.previous.as_ref().map_or(Condition::Absent, |(_, version)| Condition::Matches(version.clone()))
    }

    fn outcome(&self, found: Revision) -> Outcome {
        if found == self.log.revision() {
            Outcome::Committed
        } else if self.previous.as_ref().is_some_and(|(previous, _)| *previous == found) {
            Outcome::Unchanged
        } else {
            Outcome::Replaced
        }
    }
}

impl Committed {
    pub(super) fn is(&self, other: Option<&RemoteLog>) -> bool {
        other.is_some_and(|other| other.revision() == self.log.revision())
    }

    /// Succeeds if this is still the stored manifest.
    pub(super) async fn verify(&self, bucket: &Bucket) -> Result<(), Problem> {
        let (owner, own) = (self.log.owner(), self.log.revision());
        match read_revision(bucket, owner).await? {
            Some((found, _)) if found == own => Ok(()),
            Some((found, _)) => Err(replaced(own, found)),
            None => Err(Problem::Missing { key: keys::manifest(owner.partition, owner.tiered_epoch) }),
        }
    }
}

async fn read_revision(bucket: &Bucket, owner: Owner) -> Result<Option<(Revision, Version)>, Problem> {
    let found = load_versioned(bucket, owner.partition, owner.tiered_epoch).await?;
    Ok(found.map(|(manifest, version)| (manifest.revision(), version)))
}

fn replaced(own: Revision, found: Revision) -> Problem {
    match found.leader_epoch > own.leader_epoch {
        true => Problem::Deposed(found.leader_epoch),
        false => Problem::Replaced,
    }
}
