//! The first manifest after a takeover of the bucket. It has this cluster's records alone, and the replaced one stays for the cluster
//! that may take the bucket back.

use super::problem::Problem;
use crate::{
    broker::bucket::{Bucket, gaps, load},
    ids::LeaderEpoch,
    partition::replica::Tiers,
    runtime::Runtime,
    tiered::{
        keys,
        manifest::{Rebuild, RemoteLog},
        store::{Condition, StoreErrorKind},
    },
};

/// Checks that the bucket still has this `takeover`. A node learns of a later one only after seconds, and must not replace its manifests.
pub(super) async fn confirm(bucket: &Bucket, takeover: u64) -> Result<(), Problem> {
    match bucket.read_owner().await?.map(|stored| stored.content) {
        None => Ok(()),
        Some(Ok(owner)) if owner.takeover == takeover => Ok(()),
        Some(_) => {
            bucket.owner_changed();
            Err(Problem::Replaced)
        }
    }
}

/// Returns the successor of `current` for the leader of `epoch`. Its pages are stored.
pub(super) async fn successor(
    (bucket, runtime): (&Bucket, &Runtime),
    current: &RemoteLog,
    tiers: &Tiers,
    (epoch, takeover): (LeaderEpoch, u64),
) -> Result<RemoteLog, Problem> {
    let owner = current.owner();
    let own = load::load(bucket, owner.partition, owner.tiered_epoch).await?;
    if own.is_some() {
        let key = keys::replaced_manifest(owner.partition, owner.tiered_epoch, current.takeover());
        match bucket.put(&key, current.encode(), Condition::Absent).await {
            Err(error) if error.kind != StoreErrorKind::ConditionFailed => return Err(error.into()),
            _ => {}
        }
    }
    let mut content = Rebuild::of(own.as_ref().unwrap_or(current));
    // A held leader may lack records of its own cluster, and takes the manifest as it is.
    if !tiers.is_recovering {
        let (end, now_ms) = (tiers.tiered_end.unwrap_or(tiers.local_start), runtime.clock.wall_ms());
        // The other owner may have deleted segments that the log can upload again.
        let missing = gaps::first_missing(bucket, owner, &content, tiers.local_start).await?;
        let (start, end) = (content.log_start, missing.map_or(end, |base| base.min(end)));
        content.segments.retain(|segment| segment.base < end && start < end);
        if tiers.has_remote_only_records {
            gaps::widen(&mut content, tiers.log_start..end.max(tiers.local_start), now_ms);
            gaps::fill_from_own(bucket, owner, &mut content, now_ms).await?;
            // The log uploads the others again.
            content.segments.pop_if(|last| gaps::is_gap(last) && last.base >= tiers.local_start);
            if let Some(last) = content.segments.last_mut().filter(|last| gaps::is_gap(last)) {
                last.end = last.end.min(tiers.local_start);
            }
        } else if start > tiers.local_start || content.segments.is_empty() {
            (content.segments, content.log_start) = (Vec::new(), tiers.local_start);
        }
    }
    (content.leader_epoch, content.untrimmed) = (epoch, None);
    let (rebuilt, pages) = current.rebuilt(&content, runtime.rng.next_u64())?;
    for (name, page) in pages {
        bucket.put(&name.key(owner), page, Condition::None).await?;
    }
    let first = rebuilt.with_takeover(takeover);
    bucket
        .put(&keys::first_manifest(owner.partition, owner.tiered_epoch), first.encode(), Condition::None)
        .await?;
    Ok(first)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::tiered::{memory::MemoryStore, ownership::Ownership};

    #[tokio::test]
    async fn only_the_takeover_in_the_bucket_is_confirmed() {
        let (store, mut owner) = (Arc::new(MemoryStore::default()), Ownership::default());
        owner.takeover = 7;
        store.insert(keys::OWNER, owner.to_object());
        let bucket = Bucket::standalone(store, &Runtime::real());
        assert!(matches!(confirm(&bucket, 0).await, Err(Problem::Replaced)));
        assert!(matches!(confirm(&bucket, 7).await, Ok(())));
    }
}
