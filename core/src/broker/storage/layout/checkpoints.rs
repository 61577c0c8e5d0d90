//! Kafka's four checkpoint files of a log directory: the recovery point, log start offset and high watermark of each
//! partition, and the first dirty offset of each compacted one.
//!
//! The files name a partition by its topic's name, which a later topic may have again. [`Checkpoints::remove_durably`]
//! therefore removes its entries before the directory of a new partition is created. The recovery points are written
//! last, because the log start offset must be known wherever a recovery point is.

use std::{
    collections::BTreeMap,
    fmt::{Display, Write as _},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;

use super::log_start_copy;
use crate::{
    ids::Offset,
    runtime::{Disk, is_path_error, read_file, replace_file},
};

const LOGGER: &str = "quorate_core::broker::storage::checkpoints";

/// Size limit of a file that is read: about a million partitions.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// Topic name and partition index.
pub(crate) type PartitionName = (Arc<str>, i32);

/// The offsets of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    /// Everything below is on disk, with its indexes.
    pub(crate) recovery_point: Offset,
    pub(crate) local_start: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) first_dirty: Option<Offset>,
}

/// The entries of one partition in the files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoredCheckpoint {
    pub(crate) recovery_point: Option<Offset>,
    pub(crate) local_start: Option<Offset>,
    pub(crate) high_watermark: Option<Offset>,
    pub(crate) first_dirty: Option<Offset>,
}

type Offsets = BTreeMap<PartitionName, Offset>;

/// The checkpoint files of one log directory.
pub(crate) struct Checkpoints {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    local_starts: File,
    high_watermarks: File,
    first_dirty_offsets: File,
    recovery_points: File,
    removals: u64,
}

#[derive(Default)]
struct File {
    /// The content to write.
    current: Offsets,
    /// The content on disk.
    written: Offsets,
    /// The file and its [copy](log_start_copy) may differ. `written` then has the partitions of both.
    is_torn: bool,
}

/// The number of removals so far. A checkpoint that was collected before a removal may belong to the removed partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Removals(u64);

const LOG_STARTS: &str = "log-start-offset-checkpoint";
const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";
const FIRST_DIRTY_OFFSETS: &str = "cleaner-offset-checkpoint";
const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";

impl Checkpoints {
    /// Reads nothing yet.
    pub(crate) fn new(disk: Arc<dyn Disk>, dir: &Path) -> Self {
        Self { disk, dir: dir.to_owned(), state: Mutex::default() }
    }

    /// Reads the files. A missing or damaged one counts as empty, so that more of the logs is read at recovery.
    ///
    /// # Errors
    /// IO errors of the disk.
    pub(crate) fn load(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        for (name, file) in state.files() {
            *file = self.read(name)?;
        }
        state.removals += 1;
        Ok(())
    }

    fn read(&self, name: &str) -> io::Result<File> {
        let path = self.dir.join(name);
        let content = match read_file(&*self.disk, &path, FILE_BYTES_MAX) {
            Ok(content) => content,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(File::default()),
            Err(error) if is_path_error(&error) => return Ok(unread(&path, &error)),
            Err(error) => return Err(error),
        };
        let offsets = str::from_utf8(&content).ok().and_then(decode);
        let copy = match name {
            LOG_STARTS => log_start_copy::load(&*self.disk, &self.dir, &content, FILE_BYTES_MAX)?,
            _ => None,
        };
        let copy = copy.as_deref().and_then(decode);
        let is_torn = name == LOG_STARTS && copy != offsets;
        if is_torn && copy.is_some() {
            tracing::info!(target: LOGGER, "{} is outdated or damaged: using {}", path.display(), log_start_copy::NAME);
        }
        let Some(current) = copy.or_else(|| offsets.clone()) else {
            return Ok(unread(&path, &"damaged file"));
        };
        let written = offsets.into_iter().flatten().chain(current.clone()).collect();
        Ok(File { current, written, is_torn })
    }

    pub(crate) fn get(&self, topic: &str, partition: i32) -> StoredCheckpoint {
        let name = (Arc::from(topic), partition);
        let state = self.state.lock();
        let get = |file: &File| file.current.get(&name).copied();
        StoredCheckpoint {
            recovery_point: get(&state.recovery_points),
            local_start: get(&state.local_starts),
            high_watermark: get(&state.high_watermarks),
            first_dirty: get(&state.first_dirty_offsets),
        }
    }

    /// Whether the files have an entry of the partition, which means that it was in this log directory.
    pub(crate) fn contains(&self, topic: &str, partition: i32) -> bool {
        self.get(topic, partition) != StoredCheckpoint::default()
    }

    /// The partitions with an entry, some of them repeated.
    pub(crate) fn partitions(&self) -> Vec<PartitionName> {
        self.state.lock().files().iter().flat_map(|(_, file)| file.current.keys().cloned()).collect()
    }

    /// Removes the entries of partitions durably.
    ///
    /// # Errors
    /// IO errors of the disk; no new partition may get one of the names then.
    pub(crate) fn remove_durably<'a>(
        &self,
        names: impl IntoIterator<Item = &'a PartitionName>,
    ) -> io::Result<()> {
        let mut state = self.state.lock();
        let mut is_written = false;
        for name in names {
            state.remove(name);
            is_written |= state.is_written(name);
        }
        if is_written { self.save(&mut state) } else { Ok(()) }
    }

    /// Returns whether a file on the disk has an entry of the partition, as after a failed removal.
    pub(crate) fn is_written(&self, name: &PartitionName) -> bool {
        self.state.lock().is_written(name)
    }

    /// To be read before checkpoints are collected, and passed to [`Checkpoints::write`].
    pub(crate) fn removals(&self) -> Removals {
        Removals(self.state.lock().removals)
    }

    /// Writes the checkpoints of some partitions durably. Returns false and writes nothing if an entry was removed since
    /// `removals` was read: the checkpoints must be collected again.
    ///
    /// # Errors
    /// IO errors of the disk. Each file has its old or its new content.
    pub(crate) fn write(
        &self,
        removals: Removals,
        checkpoints: &BTreeMap<PartitionName, Checkpoint>,
    ) -> io::Result<bool> {
        let mut state = self.state.lock();
        if Removals(state.removals) != removals {
            return Ok(false);
        }
        for (name, checkpoint) in checkpoints {
            state.local_starts.current.insert(name.clone(), checkpoint.local_start);
            state.high_watermarks.current.insert(name.clone(), checkpoint.high_watermark);
            match checkpoint.first_dirty {
                Some(offset) => state.first_dirty_offsets.current.insert(name.clone(), offset),
                None => state.first_dirty_offsets.current.remove(name),
            };
            state.recovery_points.current.insert(name.clone(), checkpoint.recovery_point);
        }
        self.save(&mut state).map(|()| true)
    }

    fn save(&self, state: &mut State) -> io::Result<()> {
        for (name, file) in state.files() {
            if file.current == file.written && !file.is_torn {
                continue;
            }
            let mut text = encode(&file.current);
            if name == LOG_STARTS {
                text = log_start_copy::store(&*self.disk, &self.dir, &text)?;
                file.written.extend(file.current.clone());
                file.is_torn = true;
            }
            replace_file(&*self.disk, &self.dir.join(name), text.as_bytes())?;
            (file.written, file.is_torn) = (file.current.clone(), false);
        }
        Ok(())
    }
}

impl State {
    /// In the order in which they are written.
    fn files(&mut self) -> [(&'static str, &mut File); 4] {
        [
            (LOG_STARTS, &mut self.local_starts),
            (HIGH_WATERMARKS, &mut self.high_watermarks),
            (FIRST_DIRTY_OFFSETS, &mut self.first_dirty_offsets),
            (RECOVERY_POINTS, &mut self.recovery_points),
        ]
    }

    fn is_written(&mut self, name: &PartitionName) -> bool {
        self.files().iter().any(|(_, file)| file.written.contains_key(name))
    }

    fn remove(&mut self, name: &PartitionName) {
        self.removals += 1;
        for (_, file) in self.files() {
            file.current.remove(name);
        }
    }
}

fn unread(path: &Path, problem: &dyn Display) -> File {
    tracing::warn!(target: LOGGER, "{}: {problem}; logs are recovered from their start", path.display());
    File::default()
}

/// Kafka's format: version 0, the number of entries, one line per partition.
fn encode(offsets: &Offsets) -> String {
    let mut text = format!("0\n{}\n", offsets.len());
    for ((topic, partition), offset) in offsets {
        // Writing to a String does not fail.
        let _ = writeln!(text, "{topic} {partition} {offset}");
    }
    text
}

fn decode(text: &str) -> Option<Offsets> {
    let mut lines = text.lines();
    if lines.next()? != "0" {
        return None;
    }
    let count: usize = lines.next()?.parse().ok()?;
    let mut offsets = Offsets::new();
    for line in lines {
        let mut words = line.split(' ');
        let (topic, partition, offset) = (words.next()?, words.next()?, words.next()?);
        let offset = Offset(offset.parse().ok()?);
        if words.next().is_some() || offset < Offset(0) {
            return None;
        }
        offsets.insert((Arc::from(topic), partition.parse().ok()?), offset);
    }
    (offsets.len() == count).then_some(offsets)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::runtime::{
        Clock, Rng,
        simulated::{Crash, SimulatedDisk},
    };

    const DIR: &str = "/data";

    fn disk() -> SimulatedDisk {
        let disk = SimulatedDisk::new(Clock::system(), Rng::seeded(1));
        disk.mount(DIR.as_ref()).unwrap();
        disk
    }

    fn open(disk: &SimulatedDisk) -> Checkpoints {
        let checkpoints = Checkpoints::new(Arc::new(disk.clone()), DIR.as_ref());
        checkpoints.load().unwrap();
        checkpoints
    }

    fn checkpoint(partition: i32, offset: i64) -> BTreeMap<PartitionName, Checkpoint> {
        let (recovery_point, high_watermark) = (Offset(offset), Offset(offset + 1));
        let checkpoint =
            Checkpoint { recovery_point, local_start: Offset(2), high_watermark, first_dirty: None };
        [((Arc::from("orders"), partition), checkpoint)].into()
    }

    #[tokio::test]
    async fn checkpoints_are_durable_in_kafkas_format_and_keep_other_partitions() {
        let disk = disk();
        let checkpoints = open(&disk);
        assert!(checkpoints.write(checkpoints.removals(), &checkpoint(0, 40)).unwrap());
        assert!(checkpoints.write(checkpoints.removals(), &checkpoint(1, 50)).unwrap());
        disk.crash(Crash::PowerLoss);
        let stored = open(&disk).get("orders", 0);
        assert_eq!(stored.recovery_point, Some(Offset(40)));
        assert_eq!((stored.local_start, stored.high_watermark), (Some(Offset(2)), Some(Offset(41))));
        let text = read_file(&disk, &Path::new(DIR).join(RECOVERY_POINTS), 1000).unwrap();
        assert_eq!(String::from_utf8(text).unwrap(), "0\n2\norders 0 40\norders 1 50\n");
    }

    #[tokio::test]
    async fn a_recreated_partition_has_no_checkpoint() {
        let disk = disk();
        let checkpoints = open(&disk);
        let before = checkpoints.removals();
        assert!(checkpoints.write(before, &checkpoint(0, 40)).unwrap());
        checkpoints.remove_durably(&[("orders".into(), 0)]).unwrap();
        assert_eq!(checkpoints.get("orders", 0), StoredCheckpoint::default());
        assert!(
            !checkpoints.write(before, &checkpoint(0, 40)).unwrap(),
            "collected from the removed partition"
        );
        disk.crash(Crash::PowerLoss);
        assert_eq!(open(&disk).get("orders", 0), StoredCheckpoint::default());
    }

    /// Returns a disk with the log start offset 2, after `change` has replaced the content of a file.
    fn changed(name: &str, change: impl Fn(&str) -> String) -> SimulatedDisk {
        let (disk, path) = (disk(), Path::new(DIR).join(name));
        let checkpoints = open(&disk);
        assert!(checkpoints.write(checkpoints.removals(), &checkpoint(0, 40)).unwrap());
        let text = String::from_utf8(read_file(&disk, &path, 1000).unwrap()).unwrap();
        assert_ne!(change(&text), text);
        replace_file(&disk, &path, change(&text).as_bytes()).unwrap();
        disk
    }

    #[tokio::test]
    async fn a_wrong_log_start_in_the_checkpoint_or_its_copy_is_not_used_and_is_corrected() {
        for name in [LOG_STARTS, log_start_copy::NAME] {
            for wrong in [" 0 30", " 0 0", " 1 2", " 0 x"] {
                let disk = changed(name, |text| text.replace(" 0 2", wrong));
                let checkpoints = open(&disk);
                assert_eq!(checkpoints.get("orders", 0).local_start, Some(Offset(2)), "{name}:{wrong}");
                assert!(checkpoints.write(checkpoints.removals(), &checkpoint(0, 40)).unwrap());
                let text = read_file(&disk, &Path::new(DIR).join(name), 1000).unwrap();
                assert!(text.ends_with(b"0\n01\norders 0 2\n"), "{name}:{wrong}");
            }
        }
    }

    #[tokio::test]
    async fn the_log_start_that_an_earlier_release_has_written_replaces_the_copy() {
        for (text, start) in [("0\n1\norders 0 30\n", Some(Offset(30))), ("0\n0\n", None)] {
            let disk = changed(LOG_STARTS, |_| text.to_owned());
            assert_eq!(open(&disk).get("orders", 0).local_start, start);
        }
    }

    #[tokio::test]
    async fn a_partition_that_only_one_of_the_two_files_has_is_removed_from_both() {
        let disk = changed(LOG_STARTS, |text| text.replace("orders", "events"));
        open(&disk).remove_durably(&[("events".into(), 0)]).unwrap();
        disk.remove_file(&Path::new(DIR).join(log_start_copy::NAME)).unwrap();
        assert!(!open(&disk).contains("events", 0));
    }

    proptest! {
        #[test]
        fn a_damaged_file_is_rejected_without_a_panic(text in "[0-9a-z \n-]{0,60}") {
            if let Some(offsets) = decode(&text) {
                prop_assert_eq!(decode(&encode(&offsets)), Some(offsets));
            }
        }
    }
}
