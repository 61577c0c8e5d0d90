//! Tests the conditional writes of a store, on a key of this node. Some stores ignore conditions without an error.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::{Bucket, finding::Finding};
use crate::{
    runtime::Rng,
    tiered::store::{Condition, Depth, StoreErrorKind, Version},
};

/// Runs the test unless it has passed before.
pub(super) async fn run_once(bucket: &Bucket, key: &str, rng: &Rng) -> Result<(), Finding> {
    bucket.probed.get_or_try_init(|| run(bucket, key, rng)).await.copied()
}

/// Uses every permission that tiering needs. A late request of an earlier probe can fail it, but cannot make it pass.
async fn run(bucket: &Bucket, key: &str, rng: &Rng) -> Result<(), Finding> {
    // Equal bytes would have equal versions.
    let put = |condition| put(bucket, key, Bytes::from(rng.uuid().to_string()), condition);
    let faulty = |fault| Finding::faulty_conditions(bucket.location(), fault);
    bucket.delete(key).await?;
    let first = put(Condition::Absent).await?.ok_or_else(|| faulty("rejects If-None-Match for a new key"))?;
    if put(Condition::Absent).await?.is_some() {
        return Err(faulty("ignores If-None-Match"));
    }
    bucket.needs_bare_versions.store(false, Relaxed);
    let mut second = put(Condition::Matches(first.clone())).await?;
    // Ceph, and the services that are built on it, compare the header with the ETag without its quotes.
    if second.is_none() && first.starts_with('"') {
        bucket.needs_bare_versions.store(true, Relaxed);
        second = put(Condition::Matches(first.clone())).await?;
    }
    let second = second.ok_or_else(|| faulty("rejects If-Match with the current ETag"))?;
    if put(Condition::Matches(first)).await?.is_some() {
        return Err(faulty("ignores If-Match"));
    }
    bucket.list(&format!("{key}/"), Depth::Children, None).await?;
    bucket.delete(key).await?;
    // MinIO does this. No record is at risk: a manifest is deleted only with its whole prefix, which no topic uses again.
    if put(Condition::Matches(second)).await?.is_some() {
        tracing::info!(
            "{} accepts If-Match for a missing key: a deposed leader may leave a manifest of a deleted topic behind",
            bucket.location()
        );
        bucket.delete(key).await?;
    }
    Ok(())
}

/// Returns `None` if the condition is false.
async fn put(
    bucket: &Bucket,
    key: &str,
    bytes: Bytes,
    condition: Condition,
) -> Result<Option<Version>, Finding> {
    match bucket.put(key, bytes, condition).await {
        Err(error) if error.kind == StoreErrorKind::ConditionFailed => Ok(None),
        written => Ok(Some(written?)),
    }
}
