//! Reads the object `owner`, and finds out whether its cluster still runs.

use std::time::Duration;

use super::{Bucket, backups::find, probe};
use crate::{
    ids::NodeId,
    runtime::Runtime,
    tiered::{
        envelope::FormatError,
        keys,
        ownership::{Challenge, Ownership},
        store::{Condition, StoreError, Version},
    },
};

/// An owner reads `challenge`, and a node reads `owner`, this often within the timeout.
pub(in crate::broker) const READS_PER_TIMEOUT: u32 = 4;

/// The range of `quorate.tiered.owner.timeout.ms` ends here.
const TIMEOUT_MAX: Duration = Duration::from_secs(600);

/// The object `owner`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::broker) struct StoredOwner {
    pub(in crate::broker) content: Result<Ownership, FormatError>,
    pub(in crate::broker) version: Version,
}

impl Bucket {
    /// Returns `None` for a bucket that is new, or that only an earlier release has used.
    pub(in crate::broker) async fn read_owner(&self) -> Result<Option<StoredOwner>, StoreError> {
        let object = find(self, keys::OWNER).await?;
        Ok(object.map(|object| StoredOwner {
            content: Ownership::from_object(&object.bytes),
            version: object.version,
        }))
    }

    /// Writes `challenge` with a new nonce, and returns that.
    pub(in crate::broker) async fn challenge(
        &self,
        mut challenge: Challenge,
        runtime: &Runtime,
    ) -> Result<u64, StoreError> {
        challenge.nonce = runtime.rng.next_u64();
        self.put(keys::CHALLENGE, challenge.to_object(), Condition::None).await.map(|_| challenge.nonce)
    }

    /// Returns whether the owner answers a challenge that was written after `stored` was read. It has its own timeout for that, and
    /// `timeout_min` at least.
    pub(in crate::broker) async fn is_answered(
        &self,
        stored: &StoredOwner,
        timeout_min: Duration,
        runtime: &Runtime,
    ) -> Result<bool, StoreError> {
        let own =
            stored.content.as_ref().map_or(Duration::ZERO, |owner| Duration::from_millis(owner.timeout_ms));
        for _ in 0..READS_PER_TIMEOUT {
            runtime.clock.sleep(own.clamp(timeout_min, TIMEOUT_MAX) / READS_PER_TIMEOUT).await;
            if self.read_owner().await?.is_none_or(|now| now.version != stored.version) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Tests the conditional writes of the store, unless they have passed before.
    pub(in crate::broker) async fn probe(&self, node: NodeId, runtime: &Runtime) -> Result<(), String> {
        probe::run_once(self, &keys::probe(node), &runtime.rng)
            .await
            .map_err(|finding| finding.message(self.location()))
    }
}
