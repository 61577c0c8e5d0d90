//! Finds the objects that crashes, deposed leaders and late PUTs have left. A listing decides nothing else, so it may be stale.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use super::leadership::{Context, Leadership};
use crate::tiered::{
    keys,
    manifest::ObjectName,
    store::{Depth, StoreError},
};

/// A new leader sweeps after at most this time, so that frequent restarts do not prevent sweeps.
const EARLY_SWEEP_DELAY: Duration = Duration::from_secs(120);
/// Three times the listing of a full manifest. It ends one whose pages repeat.
const PAGES_MAX: usize = 6_000;
const ATTEMPTS: u32 = 12;
const BACKOFF_FIRST: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// The time between the last sweep, or the begin of the leadership, and the next one. `spread` in `0.5..1.0` keeps the partitions
/// that were elected together apart.
pub(super) fn delay(interval: Duration, is_early: bool, spread: f64) -> Duration {
    if is_early { interval.min(EARLY_SWEEP_DELAY).mul_f64(spread) } else { interval }
}

/// Queues the orphans for deletion. They wait for the whole delay, because a commit may have just dropped them.
pub(super) async fn run(context: &Context, leadership: &Leadership) {
    for failures in 0..ATTEMPTS {
        match sweep(context, leadership).await {
            Ok(()) => return,
            Err(error) if failures + 1 == ATTEMPTS && !context.is_failure_logged.swap(true, Relaxed) => {
                let (topic, index) = (&leadership.replica.topic, leadership.replica.partition.index);
                tracing::warn!(
                    "{topic}-{index}: objects of failed uploads stay in the bucket: {error}. Permit the credentials to list it"
                );
            }
            Err(_) => context.back_off(BACKOFF_FIRST, BACKOFF_MAX, failures).await,
        }
    }
}

async fn sweep(context: &Context, leadership: &Leadership) -> Result<(), StoreError> {
    let _turn = context.limits.sweeps.acquire().await;
    context.bucket.available().await;
    let Some(log) = leadership.replica.tiering().remote_log() else { return Ok(()) };
    let (owner, mut token) = (log.owner(), None::<String>);
    let prefix = keys::partition_prefix(owner.partition, owner.tiered_epoch);
    for _ in 0..PAGES_MAX {
        let page = context.bucket.list(&prefix, Depth::All, token.as_deref()).await?;
        let names = page.keys.iter().filter_map(|key| ObjectName::parse(key.strip_prefix(&prefix)?));
        if !context.deletions.add(owner, names.filter(|name| log.supersedes(name))) {
            leadership.has_orphans.store(true, Relaxed);
            break;
        }
        token = page.next;
        if token.is_none() {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::{
        ids::{LeaderEpoch, Offset, PartitionId},
        tiered::manifest::{ObjectKind, Owner, RemoteLog, RemoteSegment},
    };

    #[test]
    fn only_objects_that_can_never_be_committed_are_orphans() {
        let segment = |base, writer, attempt| {
            RemoteSegment::new(Offset(base)..Offset(base + 10), 1, 0, 0, writer, attempt)
        };
        let log = RemoteLog::empty(Owner::new(uuid::Uuid::nil(), PartitionId::default(), 1), "a", Offset(0));
        let log = log.fenced(LeaderEpoch(0), 0).unwrap().with_segment(segment(0, 1, 0), &[]).unwrap();
        let log = log.fenced(LeaderEpoch(1), 0).unwrap().with_segment(segment(10, 2, 1), &[]).unwrap();
        let cases = [
            ("committed by the previous writer", segment(0, 1, 0), false),
            ("committed", segment(10, 2, 1), false),
            ("of the deposed writer", segment(10, 1, 1), true),
            ("abandoned", segment(10, 2, 0), true),
            ("of the deposed writer, and beyond the end", segment(20, 1, 2), false),
            ("being uploaded", segment(20, 2, 2), false),
            ("of the next writer", segment(20, 3, 0), false),
        ];
        for (case, segment, expected) in cases {
            assert_eq!(log.supersedes(&segment.name(ObjectKind::Log)), expected, "{case}");
        }
        let expired = log.with_log_start(Offset(30));
        assert!(expired.supersedes(&segment(20, 2, 2).name(ObjectKind::Log)), "failed, and expired since");
        assert!(
            !expired.supersedes(&segment(20, 2, 2).name(ObjectKind::Page)),
            "the next upload may write it"
        );
    }
}
