//! The state of a node between a lost generation and the next one: a [prepared](super::prepared) generation, or one that has
//! superseded its own without it. Each has a file, so that no restart returns the node to the old log.

use std::{io, path::Path, sync::Arc, time::Duration};

use super::prepared::{self, Prepared};
use crate::{
    broker::storage::identity::generation_file,
    metadata::{Image, generation::Generation},
    runtime::{Disk, Moment},
};

/// In the format of the [`generation_file`].
pub(super) const SUPERSEDED: &str = "quorate.generation.superseded";

#[derive(Clone, Default)]
pub(crate) struct Succession {
    pub(super) prepared: Option<Prepared>,
    pub(super) superseded_by: Option<Arc<Generation>>,
    /// The first time at which no report has objected to the prepared generation.
    waits_since: Option<Moment>,
}

impl Succession {
    /// Reads the files. Those that a crash has left after the step into `record` are ignored.
    pub(crate) fn load(
        disk: &dyn Disk,
        metadata_dir: &Path,
        record: Option<&Generation>,
    ) -> io::Result<Self> {
        let is_ahead = |next: &Generation| record.is_none_or(|own| own.rank() < next.rank());
        let superseded_by = generation_file::load_from(disk, &metadata_dir.join(SUPERSEDED))?;
        Ok(Self {
            prepared: Prepared::load(disk, metadata_dir)?.filter(|prepared| is_ahead(&prepared.record)),
            superseded_by: superseded_by.filter(is_ahead).map(Arc::new),
            waits_since: None,
        })
    }

    /// The latest generation that the node has on its disk, if that is not its own.
    pub(super) fn record(&self) -> Option<&Arc<Generation>> {
        self.prepared.as_ref().map(|prepared| &prepared.record).or(self.superseded_by.as_ref())
    }

    /// Returns the time of the prepared generation's creation, and the time since the first call for it.
    pub(super) fn age(&mut self, now: Moment) -> Option<(i64, Duration)> {
        Some((self.prepared.as_ref()?.created_ms, now.since(*self.waits_since.get_or_insert(now))))
    }

    /// Replaces the prepared generation.
    pub(super) fn set_prepared(&mut self, prepared: Option<Prepared>) {
        (self.prepared, self.waits_since) = (prepared, None);
    }

    /// The origin of the prepared generation, if this node provides it.
    pub(super) fn origin(&self) -> Option<&Arc<Image>> {
        self.prepared.as_ref()?.origin.as_ref()
    }
}

pub(super) fn store_superseding(disk: &dyn Disk, metadata_dir: &Path, record: &Generation) -> io::Result<()> {
    generation_file::store_at(disk, &metadata_dir.join(SUPERSEDED), record)
}

pub(super) fn remove_prepared(disk: &dyn Disk, metadata_dir: &Path) -> io::Result<()> {
    remove(disk, metadata_dir, prepared::NAME)
}

/// Called when the node has stored the record of the next generation.
pub(super) fn remove_all(disk: &dyn Disk, metadata_dir: &Path) -> io::Result<()> {
    remove(disk, metadata_dir, SUPERSEDED)?;
    remove_prepared(disk, metadata_dir)
}

fn remove(disk: &dyn Disk, metadata_dir: &Path, name: &str) -> io::Result<()> {
    let path = metadata_dir.join(name);
    if disk.exists(&path)? {
        disk.remove_file(&path)?;
        disk.sync_dir(metadata_dir)?;
    }
    Ok(())
}
