//! Keeps the object of one shard current during one leader epoch.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::{
    drill, export,
    import::import,
    shard::{Offsets, Shard},
};
use crate::{
    broker::bucket::backups::{BACKOFF, BackupError, Duty, is_imported_in_drill, unreadable_offsets},
    coordinator::group::request::ConfirmRestores,
    metadata::{
        Image, configs::keys::QUORATE_TIERED_BACKUP_INTERVAL_MS, internal_topics::CONSUMER_OFFSETS,
        tiered::ownership::is_drill,
    },
    runtime::Moment,
    tiered::{
        backup::{OffsetsBackup, OffsetsWriter},
        keys,
        store::Object,
    },
};

struct Uploader<'a> {
    shard: Shard<'a>,
    duty: Duty,
    /// The object after the last round, if that has succeeded: `Some(None)` for a missing one.
    known: Option<Option<Object>>,
    /// The restores that this leader has imported. The object may not list them yet.
    imported: BTreeSet<Uuid>,
}

/// Returns the index of the shard when its leader epoch has ended.
pub(super) async fn run(shard: Shard<'_>) -> i32 {
    let (backups, node) = (shard.backups, &shard.backups.node);
    let (clock, backoff) = (&node.runtime.clock, BACKOFF.with_jitter(node.runtime.rng.clone()));
    let duty = Duty::new(&backups.bucket, keys::offsets_backup(shard.id.index), clock.now());
    let (mut uploader, mut failures) = (Uploader { shard, duty, known: None, imported: BTreeSet::new() }, 0);
    while shard.is_led(&node.image()) {
        let permit = backups.permits.acquire().await;
        let (begun, image) = (clock.now(), node.image_arc());
        let result = Box::pin(uploader.round(&image, begun)).await;
        drop(permit);
        if let Err(error) = result {
            uploader.duty.record_failure(error);
            clock.sleep(backoff.after(failures)).await;
            failures = failures.saturating_add(1);
            continue;
        }
        failures = 0;
        // A deleted topic leaves its last offsets only in this coordinator's memory.
        let (tiered, interval) = (image.tiered.clone(), node.value(QUORATE_TIERED_BACKUP_INTERVAL_MS));
        drop(image);
        let is_due = |_: &_| {
            let now = node.image();
            !shard.is_led(&now)
                || (&now.tiered.restores, &now.tiered.retired) != (&tiered.restores, &tiered.retired)
                || node.value(QUORATE_TIERED_BACKUP_INTERVAL_MS) < interval
        };
        let _ = clock.timeout(interval, node.applied().wait_for(is_due)).await;
    }
    shard.id.index
}

impl Uploader<'_> {
    async fn round(&mut self, image: &Image, begun: Moment) -> Result<(), BackupError> {
        let shard = self.shard;
        let pending: BTreeSet<Uuid> = image.tiered.restores.values().map(|restore| restore.id).collect();
        if is_drill(image) {
            return self.import_in_drill(image, pending).await;
        }
        // The last owner may still replace the object.
        shard.backups.bucket.check().map_err(BackupError::Unavailable)?;
        let mut object = match self.known.take() {
            Some(known) => known,
            None => self.duty.read().await?,
        };
        let writer =
            OffsetsWriter::new(shard.backups.bucket.losses(image), shard.id.topic, shard.leader_epoch);
        let mut stored = self.decode(object.as_ref(), writer, !pending.is_empty())?;
        if stored.writer != writer && shard.has_lost_log_of(stored.writer)? {
            stored.offsets.values_mut().for_each(|offset| offset.is_lost = true);
        }
        self.imported.extend(&stored.restores);
        self.imported.retain(|id| pending.contains(id));
        self.confirm(&stored.restores & &pending).await?;
        self.import(&stored.offsets, &pending).await?;
        let export = export::collect(shard, &stored.offsets, &pending).await?;
        let has_new_restore = !pending.is_subset(&stored.restores);
        // The start offsets in the object are not lowered yet.
        export.share_error.filter(|_| has_new_restore).map_or(Ok(()), Err)?;
        let problem = self.describe_lost(image, &export.offsets);
        // A new leader writes once in any case, which fences the former one.
        if has_new_restore || stored.writer != writer || stored.offsets != export.offsets {
            let mut next = OffsetsBackup::default();
            (next.writer, next.created_ms) = (writer, shard.backups.node.runtime.clock.wall_ms());
            (next.restores, next.offsets) = (pending.clone(), export.offsets);
            let bytes = next.to_object();
            let version = self.duty.replace(object.map(|read| read.version), bytes.clone()).await?;
            object = Some(Object::new(bytes, version));
            self.confirm(pending).await?;
        }
        // The operator may delete an object with lost offsets.
        self.known = problem.is_none().then_some(object);
        if export.share_error.is_none() {
            self.duty.record(Some(begun), problem);
        }
        Ok(())
    }

    async fn import(&mut self, stored: &Offsets, pending: &BTreeSet<Uuid>) -> Result<(), BackupError> {
        let missing = pending - &self.imported;
        if !missing.is_empty() {
            let before = export::collect(self.shard, stored, &self.imported).await?;
            before.share_error.map_or(Ok(()), Err)?;
            import(self.shard, before.offsets, &missing).await?;
            self.imported.extend(missing);
        }
        Ok(())
    }

    async fn import_in_drill(&mut self, image: &Image, pending: BTreeSet<Uuid>) -> Result<(), BackupError> {
        let (shard, index) = (self.shard, self.shard.id.index);
        self.duty.record_success(None);
        let (recorded, missing): (BTreeSet<_>, _) =
            pending.iter().partition(|id| is_imported_in_drill(image, **id, index));
        self.imported.extend(recorded);
        if !missing.is_empty() {
            let stored =
                self.duty.read().await?.map(|object| OffsetsBackup::decode(&object.bytes)).transpose();
            let stored = stored.map_err(|error| unreadable_offsets(&shard.backups.bucket, index, &error))?;
            self.import(&stored.unwrap_or_default().offsets, &pending).await?;
        }
        for id in missing {
            drill::record_import(shard, id).await?;
        }
        self.confirm(pending).await
    }

    fn describe_lost(&self, image: &Image, offsets: &Offsets) -> Option<String> {
        let lost =
            offsets.iter().filter(|(key, offset)| offset.is_lost && image.topics.contains_key(&key.topic));
        let (groups, index) = (BTreeSet::from_iter(lost.map(|(key, _)| &key.group)), self.shard.id.index);
        Some(format!(
            "{CONSUMER_OFFSETS}-{index} has lost its log, and only {} in {} has the offsets of {} of its groups, such as {:?}. To \
             get them back, stop all nodes and run 'quorate consensus restore --from-bucket'. To give them up, delete that object",
            keys::offsets_backup(index),
            self.shard.backups.bucket.location(),
            groups.len(),
            groups.first()?
        ))
    }

    /// A missing object counts as an empty one of `writer`, so that a shard without offsets writes none.
    fn decode(
        &self,
        object: Option<&Object>,
        writer: OffsetsWriter,
        is_needed: bool,
    ) -> Result<OffsetsBackup, BackupError> {
        let mut empty = OffsetsBackup::default();
        match object.map(|object| OffsetsBackup::decode(&object.bytes)) {
            None => empty.writer = writer,
            Some(Ok(stored)) if stored.writer.supersedes(&writer) => {
                return Err(self.duty.superseded());
            }
            Some(Ok(stored)) => return Ok(stored),
            Some(Err(error)) if is_needed => {
                return Err(unreadable_offsets(&self.shard.backups.bucket, self.shard.id.index, &error));
            }
            Some(Err(error)) => self.duty.may_replace(&error)?,
        }
        Ok(empty)
    }

    async fn confirm(&self, restores: BTreeSet<Uuid>) -> Result<(), BackupError> {
        if !restores.is_empty() {
            self.shard.call(ConfirmRestores::new(restores)).await?;
        }
        Ok(())
    }
}
