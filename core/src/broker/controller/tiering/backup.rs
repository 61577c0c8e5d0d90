//! Keeps the metadata in the bucket current, and ends a restore when all group coordinators have imported its offsets.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use uuid::Uuid;

use super::context::Context;
use crate::{
    broker::bucket::backups::{self, BACKOFF, BackupError, Duty},
    metadata::{
        Image, backup,
        configs::keys::QUORATE_TIERED_BACKUP_CREDENTIALS,
        snapshot,
        tiered::{TieredAction, cluster_restore, ownership::is_drill},
    },
    tiered::{backup::MetadataBackup, keys, store::Version},
};

/// The least time between two comparisons of images, and so between two uploads.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Limits the traffic for a large image that changes all the time.
const BYTES_PER_SECOND_MAX: u64 = 1 << 20;

pub(super) async fn run(context: &Context<'_>) {
    tokio::join!(biased; back_up(context), finish_restores(context));
}

/// The first upload in an epoch fences the former controller, and removes credentials that are not wanted any more.
async fn back_up(context: &Context<'_>) {
    let (node, clock) = (context.node, &context.node.runtime.clock);
    let _ = node.applied().wait_for(|_| !is_drill(&node.image())).await;
    let duty = Duty::new(context.bucket, keys::METADATA_BACKUP.to_owned(), clock.now());
    let (mut applied, mut version) = (node.applied(), None);
    loop {
        let mut failures = 0;
        let (mut covered, bytes) = loop {
            context.bucket.proven().await;
            let image = node.image_arc();
            match upload(context, &duty, &image, &mut version).await {
                Ok(bytes) => break (image, bytes),
                Err(error) => duty.record_failure(error),
            }
            clock.sleep(BACKOFF.after(failures)).await;
            failures = failures.saturating_add(1);
        };
        duty.record_success(None);
        let mut pause = INTERVAL_MIN.max(Duration::from_secs(bytes / BYTES_PER_SECOND_MAX));
        loop {
            clock.sleep(std::mem::replace(&mut pause, INTERVAL_MIN)).await;
            // The sender is a field of the node, so that the channel stays open.
            let _ = applied.wait_for(|applied| applied.index > covered.index).await;
            let before = std::mem::replace(&mut covered, node.image_arc());
            if cluster_restore::needs_backup(&before, &covered) {
                break;
            }
        }
        duty.record_success(Some(clock.now()));
    }
}

/// Returns the size of the object. `version` is that of this controller's last write, if it has succeeded.
async fn upload(
    context: &Context<'_>,
    duty: &Duty,
    image: &Arc<Image>,
    version: &mut Option<Version>,
) -> Result<u64, BackupError> {
    let (node, mut own) = (context.node, MetadataBackup::default());
    (own.losses, own.epoch, own.index) = (context.bucket.losses(image), context.epoch.0, image.index.0);
    own.generation = image.bootstrap.map_or(0, |bootstrap| bootstrap.generation);
    let read = match version.take() {
        Some(written) => Some(written),
        None => replaceable_version(duty, &own).await?,
    };
    let (image, now_ms) = (image.clone(), node.runtime.clock.wall_ms());
    let has_credentials = node.value(QUORATE_TIERED_BACKUP_CREDENTIALS);
    let encode = move || {
        let (image, omitted) = if has_credentials {
            (Image::clone(&image), 0)
        } else {
            cluster_restore::without_credentials(&image)
        };
        own.omitted_credentials = omitted as u64;
        own.file = backup::encode(&snapshot::encode(image.into()), now_ms).into();
        own.to_object()
    };
    let object = node.runtime.tasks.run_blocking(encode).await;
    let object = object.ok_or_else(|| BackupError::Unavailable("the node stops".to_owned()))?;
    let bytes = object.len() as u64;
    *version = Some(duty.replace(read, object).await?);
    Ok(bytes)
}

/// Returns `None` for a missing object.
async fn replaceable_version(duty: &Duty, own: &MetadataBackup) -> Result<Option<Version>, BackupError> {
    let Some(object) = duty.read().await? else { return Ok(None) };
    match MetadataBackup::decode(&object.bytes) {
        Ok(stored) if stored.supersedes(own) => return Err(duty.superseded()),
        Ok(_) => {}
        Err(error) => duty.may_replace(&error)?,
    }
    Ok(Some(object.version))
}

async fn finish_restores(context: &Context<'_>) {
    let (node, mut applied) = (context.node, context.node.applied());
    let first_pending = || node.image().tiered.restores.values().next().map(|restore| restore.id);
    loop {
        let _ = applied.wait_for(|_| first_pending().is_some()).await;
        let Some(id) = first_pending() else { continue };
        let (mut imported, mut failures) = (BTreeSet::new(), 0_u32);
        while first_pending() == Some(id) {
            context.bucket.readable().await;
            let before = imported.len();
            if is_imported(context, id, &mut imported).await == Ok(true)
                && context.propose(TieredAction::FinishRestore(id.into())).await
            {
                tracing::info!("the restore is complete: all group coordinators have imported their offsets");
                break;
            }
            failures = if imported.len() > before { 0 } else { failures.saturating_add(1) };
            node.runtime.clock.sleep(BACKOFF.after(failures)).await;
        }
    }
}

/// `imported` has the shards whose objects are known to list the restore. Without `__consumer_offsets`, only the shards that have
/// an object count. They import when a client has created the topic.
async fn is_imported(
    context: &Context<'_>,
    id: Uuid,
    imported: &mut BTreeSet<i32>,
) -> Result<bool, BackupError> {
    for shard in backups::shards(context.bucket, &context.node.image_arc()).await? {
        if imported.contains(&shard) || backups::is_imported_in_drill(&context.node.image(), id, shard) {
            continue;
        }
        if !backups::load_offsets(context.bucket, shard)
            .await?
            .is_some_and(|stored| stored.restores.contains(&id))
        {
            return Ok(false);
        }
        imported.insert(shard);
    }
    Ok(true)
}
