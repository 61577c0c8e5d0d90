//! Loads the leader epochs and the producer states with which a follower starts in the middle of a tiered partition. Each start
//! is a task of its own, so the fetcher continues with its other partitions.

use std::{sync::Arc, time::Duration};

use crate::{
    broker::{
        bucket::{Bucket, load},
        replication::Replication,
    },
    ids::Offset,
    partition::replica::TieredStart,
    runtime::TaskScope,
    tiered::{
        manifest::RemoteLog,
        segment::{META_BYTES_MAX, SegmentMeta},
    },
};

/// The starts of a node that run at a time. Each has a manifest in memory, and takes a thread for its syncs.
pub(in crate::broker::replication) const TIERED_STARTS_MAX: usize = 16;

/// After this time, a follower that can do so copies the leader's log. It also limits the wait for the first check of the bucket.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The pause after a failure, before a follower that needs the bucket fetches again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Makes one attempt. The follower fetches again afterwards, and the response decides whether another one follows.
pub(super) async fn run(replication: Arc<Replication>, tasks: TaskScope, start: TieredStart) {
    let start = Arc::new(start);
    let attempt = async {
        let Err(reason) = attempt(&replication, &tasks, &start).await else { return };
        // An outage of the bucket is logged once. Without the partition, the lines of a topic are equal and are logged once too.
        if replication.node.bucket_problem().is_none() {
            let next = if start.is_optional { "copying the log of the leader" } else { "retrying" };
            tracing::info!(
                "topic {}: a replica cannot start from the bucket, {next}: {reason}",
                start.replica.topic
            );
        }
        if !start.is_optional {
            replication.node.runtime.clock.sleep(RETRY_INTERVAL).await;
        }
    };
    tokio::select! { biased;
        () = tasks.stopping() => {}
        () = attempt => {}
    }
}

async fn attempt(
    replication: &Replication,
    tasks: &TaskScope,
    start: &Arc<TieredStart>,
) -> Result<(), String> {
    let node = &replication.node;
    let bucket = node.bucket().ok_or("this node has no bucket")?;
    let (clock, late) = (&node.runtime.clock, "the bucket has not responded in time");
    let skip_outage = || bucket.problem().map_or(Ok(()), Err);
    skip_outage()?;
    clock.timeout(TIMEOUT, bucket.readable()).await.map_err(|_| late)?;
    let _permit = replication.tiered_starts.acquire().await.map_err(|error| error.to_string())?;
    skip_outage()?;
    let (remote, end, last) = match start.is_optional {
        true => clock.timeout(TIMEOUT, load_end(bucket, start)).await.map_err(|_| late)??,
        false => load_end(bucket, start).await?,
    };
    let owned = start.clone();
    tasks.run_blocking(move || owned.complete(&remote, end, &last)).await.unwrap_or(Ok(()))?;
    let replica = &start.replica;
    if replica.tiering().local_start() == Some(end) {
        let (topic, index) = (&replica.topic, replica.partition.index);
        tracing::info!(
            "{topic}-{index}: the local log starts at offset {end}; the bucket has the earlier records"
        );
    }
    Ok(())
}

/// Returns the manifest, and the end and the metadata of the segment after which the log starts.
async fn load_end(bucket: &Bucket, start: &TieredStart) -> Result<(RemoteLog, Offset, SegmentMeta), String> {
    let remote = load::load(bucket, start.replica.partition, start.tiered_epoch).await;
    let remote = remote.map_err(|error| error.to_string())?.ok_or("the partition has no manifest")?;
    let segment =
        start.last_segment(&remote).ok_or("the manifest lacks the records that the leader has uploaded")?;
    let key = remote.meta_key(&segment);
    let object = bucket.get(&key, META_BYTES_MAX).await.map_err(|error| error.to_string())?;
    let last =
        SegmentMeta::decode(&object.bytes).map_err(|error| format!("{key} cannot be read: {error}"))?;
    if (last.bytes(), last.max_timestamp()) != (segment.bytes, segment.max_timestamp) {
        return Err(format!("{key} describes another segment"));
    }
    Ok((remote, segment.end, last))
}
