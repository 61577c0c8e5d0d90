//! Claims the bucket: commits a random id, writes it into the object `cluster`, and confirms it.
//!
//! The id is committed first, so that the next controller recognizes the object and completes the claim. The verification of
//! the bucket reports all problems.

use std::time::Duration;

use super::context::Context;
use crate::{
    metadata::tiered::{BucketClaim, TieredAction},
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
