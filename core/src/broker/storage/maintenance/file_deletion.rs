//! Deletes the renamed segments and partition directories of a log directory. After a crash, the next start finds them again.
//!
//! A file system frees or discards all blocks of an unlinked file at once, and every fsync waits for that. So a large file is
//! shortened in small steps with pauses. That begins after `file.delete.delay.ms`, in which its readers finish. If the disk is
//! short of space or the steps do not keep up, files are unlinked at once.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::FutureExt as _;

use super::log_removal::{LOGGER, RETRY_INTERVAL};
use crate::{
    broker::{
        node::NodeContext,
        settings::StorageSettings,
        storage::layout::log_directory::{DELETED, LogDirectory},
    },
    log::parse_partition_dir_name,
    metadata::{
        balancer,
        configs::{Values, keys},
    },
    runtime::{ErrorClass, Moment, Open},
};

/// The steps do not keep up if a path is overdue by this time.
const OVERDUE_MAX: Duration = Duration::from_secs(240);

/// A file is large from this size on.
const LARGE_FILE_BYTES: u64 = 16 << 20;

/// A multiple of the largest page: the kernel fills the rest of a cut page with zeros, even while a socket is sending it. A reader
/// of whole pages gets either their bytes or the end of the file.
const STEP_BYTES: u64 = 4 << 20;

/// The pause after a step is this multiple of its duration.
const PAUSE_FACTOR: u32 = 3;

/// A disk is short of space if less than this part of it, or less than these bytes, are free above the reserve.
const SPARE_DIVISOR: u64 = 10;
const SPARE_BYTES_MIN: u64 = 4 << 30;

const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Further paths are deleted at once.
const DELAYED_MAX: usize = 100_000;

struct Deletion {
    node: Arc<NodeContext>,
    directory: Arc<LogDirectory>,
    /// The paths, by the times at which they are due.
    delayed: BTreeSet<(Moment, PathBuf)>,
}

/// Runs until the node stops.
pub(crate) async fn delete_files(node: Arc<NodeContext>, directory: Arc<LogDirectory>) {
    let mut deletion =
        Deletion { node: node.clone(), directory: directory.clone(), delayed: BTreeSet::new() };
    while !node.runtime.tasks.is_stopping() && !directory.shared.health.is_offline() {
        if let Some(path) = directory.shared.deleted_files.next().now_or_never() {
            deletion.add(path).await;
        } else if let Some((due_at, path)) = deletion.take_due() {
            deletion.delete_delayed(path, due_at).await;
        } else {
            tokio::select! { biased;
                () = node.runtime.tasks.stopping() => {}
                path = directory.shared.deleted_files.next() => deletion.add(path).await,
                () = node.runtime.clock.sleep(SPACE_CHECK_INTERVAL), if !deletion.delayed.is_empty() => {}
            }
        }
    }
}

impl Deletion {
    async fn add(&mut self, path: PathBuf) {
        if self.delayed.len() < DELAYED_MAX {
            self.delayed.insert((self.node.runtime.clock.now().plus(self.delay_of(&path)), path));
        } else {
            self.unlink(path).await;
        }
    }

    /// As in Kafka, a whole partition has the delay of the broker.
    fn delay_of(&self, path: &Path) -> Duration {
        let (node, partition) =
            (&self.node, path.parent().filter(|_| !is_dir(path)).and_then(Path::file_name));
        let image = node.image();
        let topic = partition.and_then(|name| image.topic(parse_partition_dir_name(name.to_str()?)?.0));
        let own = topic.map(|topic| {
            Values::of_topic(&image, topic, node.id(), &node.config.file)
                .get(keys::topic::FILE_DELETE_DELAY_MS)
        });
        let delay =
            Duration::from_millis(own.unwrap_or_else(|| node.value(keys::LOG_SEGMENT_DELETE_DELAY_MS)));
        // The balancer would relieve the disk again if a replica that has left still took its space.
        let is_relieved = is_dir(path)
            && self.directory.is_filling.load(Ordering::Relaxed)
            && balancer::is_enabled(&image, node.runtime.clock.wall_ms());
        if is_relieved { delay.min(balancer::Settings::of(&image).interval) } else { delay }
    }

    fn take_due(&mut self) -> Option<(Moment, PathBuf)> {
        let (due_at, _) = self.delayed.first()?;
        let is_due = self.node.runtime.clock.now() >= *due_at || self.is_short_of_space();
        if is_due { self.delayed.pop_first() } else { None }
    }

    /// Deletes one large file of a path, so that new paths need not wait for all of them, or else the path itself.
    async fn delete_delayed(&mut self, path: PathBuf, due_at: Moment) {
        let file = if self.is_urgent(due_at) { None } else { self.large_file(&path) };
        match file {
            Some(file) if self.delete_in_steps(&file, due_at).await.is_ok() => {
                self.delayed.insert((due_at, path));
            }
            _ => self.unlink(path).await,
        }
    }

    async fn delete_in_steps(&self, path: &Path, due_at: Moment) -> io::Result<()> {
        let (disk, clock) = (&self.node.runtime.disk, &self.node.runtime.clock);
        let file = disk.open(path, Open::Write)?;
        // The rename of a segment is not synced: a power cut must not bring back its old name with fewer bytes.
        disk.remove_file(path)?;
        path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))?;
        // A hard link, as in a backup, or the target of a symbolic link keeps its bytes.
        let mut len = if file.may_have_links() { 0 } else { file.len()? };
        while len > 0 && !self.is_urgent(due_at) && !self.node.runtime.tasks.is_stopping() {
            let begun = clock.now();
            len = (len - 1) / STEP_BYTES * STEP_BYTES;
            file.set_len(len)?;
            // A journal would otherwise collect the blocks of many steps, and discard them with one commit.
            file.sync().await?;
            clock.sleep(clock.now().since(begun) * PAUSE_FACTOR).await;
        }
        Ok(())
    }

    async fn unlink(&self, path: PathBuf) {
        let disk = &self.node.runtime.disk;
        match if is_dir(&path) { disk.remove_dir_all(&path) } else { disk.remove_file(&path) } {
            Err(error) if ErrorClass::of(&error) == ErrorClass::NoDescriptors => {
                self.directory.shared.deleted_files.push(path);
                self.node.runtime.clock.sleep(RETRY_INTERVAL).await;
            }
            // A segment may have been deleted with its partition.
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(target: LOGGER, "{}: deletion failed: {error}; remove it to free its space", path.display());
            }
            _ => {}
        }
    }

    /// A large file at or in a path. Errors are left to its deletion.
    fn large_file(&self, path: &Path) -> Option<PathBuf> {
        let disk = &self.node.runtime.disk;
        let files = match is_dir(path) {
            true => disk.list(path).unwrap_or_default().iter().map(|name| path.join(name)).collect(),
            false => vec![path.to_owned()],
        };
        let len = |file: &Path| disk.open(file, Open::Read)?.len();
        files.into_iter().find(|file| len(file).is_ok_and(|len| len >= LARGE_FILE_BYTES))
    }

    fn is_urgent(&self, due_at: Moment) -> bool {
        self.node.runtime.clock.now().since(due_at) >= OVERDUE_MAX || self.is_short_of_space()
    }

    fn is_short_of_space(&self) -> bool {
        let (disk, path) = (&self.node.runtime.disk, &self.directory.path);
        let spare = (disk.total_bytes(path).unwrap_or(0) / SPARE_DIVISOR).max(SPARE_BYTES_MIN);
        let wanted = spare.saturating_add(self.node.settings(StorageSettings::read).reserve_bytes);
        self.directory.shared.health.is_full() || !disk.free_bytes(path).is_ok_and(|free| free >= wanted)
    }
}

fn is_dir(path: &Path) -> bool {
    path.to_string_lossy().ends_with(DELETED)
}

#[cfg(test)]
#[path = "file_deletion_test.rs"]
mod tests;
