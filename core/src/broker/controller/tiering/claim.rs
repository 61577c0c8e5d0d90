//! Claims the bucket: commits a random id, writes it into the object `cluster`, and confirms it.
//!
//! The id is committed first, so that the next controller recognizes the object and completes the claim. The verification of
//! the bucket reports all problems.

use std::time::Duration;

use super::context::Context;
use crate::{
    broker::lost_configs,
    metadata::{
        generation,
        tiered::{BucketClaim, TieredAction},
    },
    tiered::{
        keys,
        marker::{self, ClusterMarker},
        store::{Condition, StoreError, StoreErrorKind},
    },
};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(context: &Context<'_>) {
    loop {
        let former = context.bucket.claimable().await;
        if let Err(error) = claim(context, former).await {
            tracing::debug!(%error, "the bucket was not claimed");
        }
        context.node.runtime.clock.sleep(RETRY_INTERVAL).await;
    }
}

async fn claim(context: &Context<'_>, former: Option<BucketClaim>) -> Result<(), StoreError> {
    let (node, bucket) = (context.node, context.bucket);
    let Some(cluster) = node.image().bootstrap.map(|bootstrap| bootstrap.cluster) else { return Ok(()) };
    let unconfirmed = former.filter(|claim| !claim.is_confirmed).map(|claim| claim.id);
    let id = unconfirmed.unwrap_or_else(|| node.runtime.rng.uuid());
    let own = ClusterMarker::new(cluster, id);
    match bucket.get(keys::CLUSTER, marker::BYTES_MAX).await {
        Ok(object) if marker::decode(&object.bytes) == Ok(own) => {}
        Ok(_) => return Ok(()),
        Err(error) if error.kind == StoreErrorKind::NotFound => {
            if unconfirmed.is_none() && !context.propose(TieredAction::ClaimBucket(id.into())).await {
                return Ok(());
            }
            bucket.put(keys::CLUSTER, own.encode(), Condition::Absent).await?;
        }
        Err(error) => return Err(error),
    }
    if context.propose(TieredAction::ConfirmBucket(id.into())).await {
        tracing::info!("claimed {} for tiered storage", bucket.location());
    }
    Ok(())
}

/// Takes the claim in the bucket as this cluster's if it was lost with entries of the metadata, and returns whether it did. The
/// evidence is a prefix of one of its topics: their ids are random, so another cluster with the same `cluster.id` has none.
pub(super) async fn regain(context: &Context<'_>) -> Result<bool, StoreError> {
    let (image, bucket) = (context.node.image_arc(), context.bucket);
    if image.tiered.is_bound() || generation::losses(&image) == 0 {
        return Ok(false);
    }
    let found = marker::decode(&bucket.get(keys::CLUSTER, marker::BYTES_MAX).await?.bytes).ok();
    let cluster = image.bootstrap.map(|bootstrap| bootstrap.cluster);
    let Some(found) = found.filter(|found| Some(found.cluster) == cluster) else { return Ok(false) };
    let prefixes = lost_configs::highest_epochs(bucket, &image.topics.keys().copied().collect()).await?;
    Ok(!prefixes.is_empty() && context.propose(TieredAction::ClaimBucket(found.claim.into())).await)
}
