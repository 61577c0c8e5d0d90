//! Writes the [generation file](generation_file) of a running node.

use std::{io, sync::Arc, time::Duration};

use super::{
    MetadataLog,
    prepared::{self, Prepared},
};
use crate::{
    broker::storage::identity::generation_file,
    metadata::generation::Generation,
    runtime::{is_out_of_descriptors, is_out_of_space},
};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Writes the record of each generation whose first image this node has read. Returns if the node has failed.
pub(super) async fn follow_image(log: &MetadataLog) {
    let mut applied = log.node.applied();
    loop {
        let adopted = log.node.image().generation.clone();
        if let Some(record) = adopted.filter(|record| is_missing(log, record))
            && write(log, &record).await.is_err()
        {
            return;
        }
        if applied.changed().await.is_err() {
            return;
        }
    }
}

/// Writes a record durably, unless the file has it or a later one.
pub(super) async fn write(log: &MetadataLog, record: &Arc<Generation>) -> Result<(), String> {
    persist(log, generation_file::NAME, || try_write(log, record)).await
}

/// Writes a prepared generation durably.
pub(super) async fn write_prepared(log: &MetadataLog, prepared: &Prepared) -> Result<(), String> {
    let attempt = || {
        let prepared = prepared.clone();
        log.in_directory(move |disk, dir| prepared.store(disk, dir))
    };
    persist(log, prepared::NAME, attempt).await
}

/// Waits while the disk is full; other errors fail the node.
async fn persist<F>(log: &MetadataLog, name: &str, attempt: impl Fn() -> F) -> Result<(), String>
where
    F: Future<Output = io::Result<()>>,
{
    while let Err(error) = attempt().await {
        let file = log.node.config.metadata_dir.join(name);
        let problem = format!("{} cannot be written: {error}", file.display());
        if !is_out_of_space(&error) && !is_out_of_descriptors(&error) {
            log.run.fail_sync(&log.node, &problem);
            return Err(problem);
        }
        if log.record_problem.lock().replace(problem.clone()).is_none() {
            tracing::error!("{problem}: retrying");
        }
        log.node.runtime.clock.sleep(RETRY_INTERVAL).await;
    }
    *log.record_problem.lock() = None;
    Ok(())
}

async fn try_write(log: &MetadataLog, record: &Arc<Generation>) -> io::Result<()> {
    let _lock = log.generation_file_lock.lock().await;
    if is_missing(log, record) {
        let stored = record.clone();
        log.in_directory(move |disk, dir| generation_file::store(disk, dir, &stored)).await?;
        log.node.generation.send_replace(Some(record.clone()));
    }
    Ok(())
}

fn is_missing(log: &MetadataLog, record: &Generation) -> bool {
    log.node.generation.borrow().as_deref().is_none_or(|stored| {
        // After a loss, the record gets its log id with the adoption.
        stored.rank() < record.rank() || (stored.id == record.id && stored.log_id < record.log_id)
    })
}
