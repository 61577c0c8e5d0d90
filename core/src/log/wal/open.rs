//! Opens the WAL of a log directory at start-up, before any of its logs.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use thiserror::Error;
use tokio::sync::Mutex;

use super::{
    Replayed, WalNumber, WalReleases, WalWriter, WriteBack,
    format::{ALIGNMENT, Header, RELEASED_SALT},
    replay::{DEFERRED_SUFFIX, LogEntries},
    write_back::SealedFiles,
    writer::DirtyLogFiles,
};
use crate::{
    ids::{DirectoryId, Offset, PartitionId},
    log::{FileSystemSync, PageCache, parse_partition_dir_name},
    runtime::{Disk, DiskFile, Open, Rng, read_file, replace_file},
};

/// Regular files, because Kafka's tools reject directories that belong to no partition.
pub(super) const FILE_NAMES: [&str; 2] = ["quorate.0.wal", "quorate.1.wal"];

/// More than the largest `quorate.log.wal.bytes` permits.
pub(super) const FILE_BYTES_MAX: u64 = 1 << 31;

/// The input of [`Wal::open`].
pub struct WalOptions<'a> {
    pub disk: Arc<dyn Disk>,
    pub rng: Rng,
    /// The log directory.
    pub dir: &'a Path,
    pub directory: DirectoryId,
    /// `quorate.log.wal.bytes`: the size of both files together. Each may exceed its half by one block.
    pub bytes_max: u64,
    pub page_cache: PageCache,
    /// See [`RecoveryOptions::rewrite`](crate::log::RecoveryOptions::rewrite).
    pub rewrite: bool,
    /// The previous process has synced all logs.
    pub was_clean: bool,
    /// The previous process had a WAL: missing files are damage, unless the log directory has no partitions.
    pub is_expected: bool,
    /// Returns whether the checkpoints list a partition. Its directory was durable then, and a replay does not create it.
    pub is_checkpointed: &'a dyn Fn(&str, i32) -> bool,
}

/// An open WAL whose entries are replayed.
pub struct Wal {
    /// Stays locked from the first entry of a block to its commit.
    pub writer: Arc<Mutex<WalWriter>>,
    pub write_back: WriteBack,
    pub releases: Arc<WalReleases>,
    /// The partitions that had entries.
    pub replayed: BTreeMap<PartitionId, Replayed>,
    /// Set if synced entries are missing. Their records are lost if the page cache was lost as well.
    pub damage: Option<String>,
}

#[derive(Debug, Error)]
pub enum WalError {
    #[error(
        "{} is the write-ahead log of log directory {found}, but this is log directory {own}: move the file back to its \
         log directory, and restore this directory's own",
        file.display()
    )]
    Foreign { file: PathBuf, found: DirectoryId, own: DirectoryId },
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Wal {
    /// Replays the entries of earlier processes into the segments, and creates missing WAL files. The entries stay in the
    /// files until the first [`WriteBack::run`].
    ///
    /// # Errors
    /// [`WalError`]. Damage is not an error.
    pub fn open(options: &WalOptions<'_>) -> Result<Self, WalError> {
        let names = options.disk.list(options.dir)?;
        let is_expected =
            options.is_expected && names.iter().any(|name| parse_partition_dir_name(name).is_some());
        let mut reader = WalReader { options, logs: BTreeMap::new(), damage: None };
        let mut files = Vec::new();
        for name in FILE_NAMES {
            files.push(reader.open(name, is_expected)?);
        }
        for name in names.iter().filter(|name| name.ends_with(DEFERRED_SUFFIX)) {
            reader.read(&options.dir.join(name))?;
        }
        let is_synced = options.was_clean && reader.logs.is_empty() && reader.damage.is_none();
        let mut replayed = BTreeMap::new();
        for (partition, entries) in reader.logs {
            replayed.extend(entries.replay(options)?.map(|result| (partition, result)));
        }
        // Also logs without entries: a truncation that a crash has interrupted must be durable before new entries follow.
        let dirty = if is_synced { Vec::new() } else { all_logs(options)? };
        let releases = Arc::new(WalReleases::default());
        // Also if both headers are released: the previous process may have ended before it synced them.
        releases.set_released(WalNumber::default());
        let writer = Arc::new(Mutex::new(WalWriter::new(options.bytes_max / 2, releases.clone())));
        let write_back = WriteBack {
            disk: options.disk.clone(),
            dir: options.dir.to_owned(),
            directory: options.directory,
            rng: options.rng.clone(),
            file_system: Self::file_system(&*options.disk, options.dir)?,
            writer: writer.clone(),
            releases: releases.clone(),
            active: None,
            free: Vec::new(),
            wanted_bytes: 0,
            tasks: None,
            sealed: Some(SealedFiles { files, number: WalNumber::REPLAYED, dirty }),
        };
        Ok(Self { writer, write_back, releases, replayed, damage: reader.damage })
    }

    /// Opens a handle for the file system of a log directory that has a WAL.
    ///
    /// # Errors
    /// IO errors.
    pub fn file_system(disk: &dyn Disk, dir: &Path) -> io::Result<FileSystemSync> {
        disk.open(&dir.join(FILE_NAMES[0]), Open::Read).map(FileSystemSync::new)
    }
}

fn all_logs(options: &WalOptions<'_>) -> io::Result<Vec<DirtyLogFiles>> {
    let all_files = |dir_name: String| {
        let (topic, index) = parse_partition_dir_name(&dir_name)?;
        let is_new_dir = !(options.is_checkpointed)(topic, index);
        // These files are not open, but the write-back follows the replay at once: their inodes are still cached.
        Some(DirtyLogFiles { dir_name, first_segment: Offset(0), is_new_dir, is_pinned: true })
    };
    Ok(options.disk.list(options.dir)?.into_iter().filter_map(all_files).collect())
}

struct WalReader<'a> {
    options: &'a WalOptions<'a>,
    logs: BTreeMap<PartitionId, LogEntries>,
    damage: Option<String>,
}

impl WalReader<'_> {
    fn open(&mut self, name: &str, is_expected: bool) -> Result<Arc<dyn DiskFile>, WalError> {
        let WalOptions { ref disk, dir, directory, .. } = *self.options;
        let path = dir.join(name);
        if !is_expected && !disk.exists(&path)? {
            replace_file(&**disk, &path, &Header { directory, salt: RELEASED_SALT, file_bytes: 0 }.encode())?;
        }
        // A lost file is created empty: it counts as damaged until the write-back gives it a header.
        let file = disk.open(&path, Open::Write);
        let file = file.map_err(|error| io::Error::new(error.kind(), format!("{name}: {error}")))?;
        let mut header = vec![0; ALIGNMENT];
        file.read_at(&mut header, 0)?;
        match Header::decode(&header).filter(|header| header.salt == RELEASED_SALT) {
            None => self.read(&path)?,
            // It may have replaced a file with entries.
            Some(header) if is_expected && header.directory != directory => {
                self.damage.get_or_insert_with(|| {
                    format!("{}: the file belongs to another log directory", path.display())
                });
            }
            Some(_) => {}
        }
        disk.sync_dir(dir)?;
        Ok(file)
    }

    fn read(&mut self, path: &Path) -> Result<(), WalError> {
        let content = read_file(&*self.options.disk, path, FILE_BYTES_MAX)?;
        let own = self.options.directory;
        let problem = match Header::decode(&content) {
            None if content.is_empty() => Some("the file is missing or empty".to_owned()),
            None => Some("the header is damaged".to_owned()),
            Some(header) if header.directory != own => {
                return Err(WalError::Foreign { file: path.to_owned(), found: header.directory, own });
            }
            Some(header) => header.scan(&content, |entry, batches| {
                let log = self.logs.entry(entry.partition).or_insert_with(|| LogEntries::new(&entry));
                log.push(entry.location, batches);
            }),
        };
        if let Some(problem) = problem {
            self.keep_damaged(path, &content);
            self.damage.get_or_insert_with(|| format!("{}: {problem}", path.display()));
        }
        Ok(())
    }

    /// Copies a damaged file before the write-back reuses it: after a power cut, its entries may be in no segment. The copy
    /// replaces an earlier one. Without space for it, the node still starts.
    fn keep_damaged(&self, path: &Path, content: &[u8]) {
        let WalOptions { disk, page_cache, rewrite, .. } = self.options;
        if content.is_empty() || (*page_cache == PageCache::Kept && !rewrite) {
            return;
        }
        let kept = path.with_extension("wal.damaged");
        match replace_file(&**disk, &kept, content) {
            Ok(()) => tracing::warn!("{}: kept the damaged write-ahead log in this file", kept.display()),
            Err(error) => {
                tracing::warn!("{}: the damaged write-ahead log was not kept: {error}", kept.display());
                let _ = disk.remove_file(&path.with_extension("wal.damaged.tmp"));
            }
        }
    }
}
