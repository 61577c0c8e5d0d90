//! Keeps the cluster, the generation and the backend in `meta.properties` current. The record in the metadata directory is
//! the node's step into a generation; the log directories follow it.

use std::{io, ops::Deref, path::Path, sync::Arc};

use super::meta_properties::{MetaError, MetaProperties};
use crate::{broker::node::NodeContext, metadata::generation::Generation, runtime::Runtime};

/// Completes the step into the generation of `record` at the start of a node.
///
/// # Errors
/// [`MetaError`] if a log directory is of another cluster or a later generation, or cannot be written.
pub fn repair(
    runtime: &Runtime,
    directories: &mut [MetaProperties],
    metadata_dir: &Path,
    record: &Generation,
) -> Result<(), MetaError> {
    for meta in directories.iter() {
        let (first, second) = (metadata_dir.display().to_string(), meta.dir.display().to_string());
        if meta.cluster.is_some_and(|cluster| cluster != record.cluster) {
            return Err(MetaError::Clusters { first, second });
        }
        if meta.generation > record.number {
            return Err(MetaError::Generations { first, second });
        }
    }
    enter(runtime, directories, record)
}

/// Waits until the cluster is bootstrapped, then writes its id to every log directory. Blocks its thread while it writes.
pub async fn record_cluster(
    node: Arc<impl Deref<Target = NodeContext>>,
    mut directories: Vec<MetaProperties>,
) {
    join(&node, &mut directories).await;
}

/// As [`record_cluster`], and then writes every generation that the node enters, until it stops.
pub async fn follow_generations(
    node: Arc<impl Deref<Target = NodeContext>>,
    mut directories: Vec<MetaProperties>,
) {
    join(&node, &mut directories).await;
    let mut records = node.generation();
    loop {
        let record = records.borrow_and_update().clone();
        // The next start writes the generation to a directory that returns.
        directories.retain(|meta| !node.is_offline(&meta.dir));
        if let Some(Err(error)) = record.map(|record| enter(&node.runtime, &mut directories, &record)) {
            return node.fail(&error.to_string());
        }
        tokio::select! { biased;
            () = node.runtime.tasks.stopping() => return,
            changed = records.changed() => if changed.is_err() { return },
        }
    }
}

async fn join(node: &NodeContext, directories: &mut [MetaProperties]) {
    let mut applied = node.applied();
    let bootstrapped = applied.wait_for(|_| node.image().bootstrap.is_some());
    tokio::select! { biased;
        () = node.runtime.tasks.stopping() => return,
        bootstrapped = bootstrapped => if bootstrapped.is_err() { return },
    }
    let image = node.image_arc();
    let Some(bootstrap) = image.bootstrap else { return };
    // The image may be behind the record on the disk, or ahead of it.
    let has_record = image.generation.is_some() || node.generation().borrow().is_some();
    for meta in directories.iter_mut().filter(|meta| !node.is_offline(&meta.dir)) {
        let generation = if has_record { meta.generation } else { bootstrap.generation.max(meta.generation) };
        if let Err(error) = meta.join(node.runtime.disk.as_ref(), bootstrap.cluster, generation) {
            return node.fail(&meta.io_error(error).to_string());
        }
    }
}

fn enter(
    runtime: &Runtime,
    directories: &mut [MetaProperties],
    record: &Generation,
) -> Result<(), MetaError> {
    for meta in directories {
        match meta.enter(runtime.disk.as_ref(), record.cluster, record.number, &record.kind) {
            Err(error)
                if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) =>
            {
                tracing::warn!(
                    "the next start writes the generation to meta.properties: {}",
                    meta.io_error(error)
                );
            }
            written => written.map_err(|error| meta.io_error(error))?,
        }
    }
    Ok(())
}
