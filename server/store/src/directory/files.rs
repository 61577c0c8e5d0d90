//! The blocking operations on a directory.
//!
//! ```text
//!  .quorate/tmp/<random>            an object that is being written, or the directory of a multipart upload
//!  .quorate/locks/<hash of a key>   locked while a condition is checked and the object is renamed or deleted
//! ```
//! No part of a key begins with a dot, so a key reaches neither these files nor any outside of the root.

use std::{
    error::Error,
    fmt,
    fs::{self, File, TryLockError},
    io::{self, ErrorKind, Write as _},
    ops::Range,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_consensus::runtime::{Clock, Moment, Rng};
use quorate_tiered::store::{Condition, Object, Version};
use ring::digest::{SHA256, digest};

const TEMPORARY: &str = ".quorate/tmp";
const LOCKS: &str = ".quorate/locks";

/// A temporary file without a change for so long is that of a process that has ended.
const STALE_AGE_SECONDS: i64 = 3600;
const CLEANUP_INTERVAL: Duration = Duration::from_secs(600);

/// A process holds a lock for one rename, unless it is suspended.
const LOCK_ATTEMPTS: u32 = 1000;
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(5);
/// Another process may remove a directory while it is still empty.
const RENAME_ATTEMPTS: u32 = 10;

#[derive(Debug)]
pub(super) struct FalseCondition;

impl fmt::Display for FalseCondition {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("the condition of the write is false")
    }
}

impl Error for FalseCondition {}

pub(super) struct Files {
    pub(super) root: PathBuf,
    next_cleanup: Mutex<Moment>,
}

/// A file that is removed unless it was renamed.
struct Temporary {
    path: PathBuf,
    file: File,
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

impl Files {
    pub(super) fn new(root: &Path) -> Self {
        Self { root: root.to_owned(), next_cleanup: Mutex::default() }
    }

    pub(super) fn path(&self, key: &str) -> io::Result<PathBuf> {
        let is_valid = key.split('/').all(|part| !part.is_empty() && !part.starts_with('.'));
        is_valid.then(|| self.root.join(key)).ok_or_else(|| invalid("the key is not valid"))
    }

    pub(super) fn get(&self, key: &str, bytes_max: u64) -> io::Result<Object> {
        let path = self.path(key)?;
        let (file, length) = open(&path)?;
        if length > bytes_max {
            return Err(invalid(&format!("the object exceeds {bytes_max} bytes")));
        }
        let bytes = read(&file, 0..length)?;
        // The writer may have ended between its rename and its sync, and the caller acts on what it reads.
        self.sync_directories(&path, 1)?;
        let version = version(&bytes);
        Ok(Object::new(bytes, version))
    }

    pub(super) fn get_range(&self, key: &str, range: Range<u64>) -> io::Result<Bytes> {
        let (file, length) = open(&self.path(key)?)?;
        if range.is_empty() || range.end > length {
            return Err(invalid(&format!("the object lacks the bytes {range:?}")));
        }
        read(&file, range)
    }

    pub(super) fn put(&self, key: &str, bytes: &[u8], condition: &Condition) -> io::Result<Version> {
        let mut temporary = self.create_temporary()?;
        temporary.file.write_all(bytes)?;
        self.publish(key, &temporary, condition)?;
        Ok(version(bytes))
    }

    pub(super) fn begin_upload(&self, key: &str) -> io::Result<String> {
        self.path(key)?;
        let upload = random_name();
        self.create_directories(&self.upload_path(&upload)?)?;
        Ok(upload)
    }

    /// The tag of a part is its length.
    pub(super) fn put_part(&self, upload: &str, index: usize, bytes: &[u8]) -> io::Result<String> {
        let mut temporary = self.create_temporary()?;
        temporary.file.write_all(bytes)?;
        // A later error of the write-back would not reach the copy.
        temporary.file.sync_data()?;
        fs::rename(&temporary.path, self.upload_path(upload)?.join(index.to_string()))?;
        Ok(bytes.len().to_string())
    }

    pub(super) fn complete_upload(&self, key: &str, upload: &str, parts: &[String]) -> io::Result<()> {
        let (directory, mut temporary) = (self.upload_path(upload)?, self.create_temporary()?);
        for (index, tag) in parts.iter().enumerate() {
            let mut part = File::open(directory.join(index.to_string()))?;
            if io::copy(&mut part, &mut temporary.file)?.to_string() != *tag {
                return Err(invalid(&format!("part {index} has another length")));
            }
        }
        self.publish(key, &temporary, &Condition::None)?;
        let _ = fs::remove_dir_all(directory);
        Ok(())
    }

    pub(super) fn abort_upload(&self, upload: &str) -> io::Result<()> {
        self.unless_missing(fs::remove_dir_all(self.upload_path(upload)?)).map(drop)
    }

    pub(super) fn delete(&self, key: &str) -> io::Result<()> {
        let (path, lock) = (self.path(key)?, self.lock(key)?);
        self.unless_missing(fs::remove_file(&path))?;
        drop(lock);
        self.sync_directories(&path, 1)?;
        let mut directories = path.ancestors().skip(1).take_while(|directory| *directory != self.root);
        let _ = directories.try_for_each(fs::remove_dir);
        Ok(())
    }

    /// Returns `None` for a missing file. A missing root stays an error.
    pub(super) fn unless_missing<T>(&self, outcome: io::Result<T>) -> io::Result<Option<T>> {
        match outcome {
            Err(error) if is_missing(&error) && self.root.is_dir() => Ok(None),
            outcome => outcome.map(Some),
        }
    }

    fn publish(&self, key: &str, temporary: &Temporary, condition: &Condition) -> io::Result<()> {
        let path = self.path(key)?;
        temporary.file.sync_all()?;
        let lock = self.lock(key)?;
        let holds = match (condition, self.unless_missing(open(&path))?) {
            (Condition::None, _) | (Condition::Absent, None) => true,
            (Condition::Matches(expected), Some((file, length))) => {
                version(&read(&file, 0..length)?) == *expected
            }
            _ => false,
        };
        if !holds {
            return Err(io::Error::other(FalseCondition));
        }
        let rename = || fs::rename(&temporary.path, &path);
        let mut renamed = rename();
        for _ in 0..RENAME_ATTEMPTS {
            if renamed.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
                renamed =
                    self.create_directories(path.parent().unwrap_or(&self.root)).and_then(|()| rename());
            }
        }
        // A missing file here is no missing object.
        renamed.map_err(io::Error::other)?;
        drop(lock);
        // Another process may have created the directories of a new object, and not synced them yet.
        self.sync_directories(&path, if matches!(condition, Condition::Matches(_)) { 1 } else { usize::MAX })
    }

    /// Keys share 256 locks. All releases must choose the same one for a key.
    fn lock(&self, key: &str) -> io::Result<File> {
        let name = version(key.as_bytes()).chars().take(2).collect::<String>();
        let file = self.create_in(LOCKS, &name)?.1;
        for _ in 0..LOCK_ATTEMPTS {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_RETRY_INTERVAL),
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
        Err(io::Error::new(ErrorKind::TimedOut, format!("another process holds the lock {LOCKS}/{name}")))
    }

    fn create_temporary(&self) -> io::Result<Temporary> {
        let (path, file) = self.create_in(TEMPORARY, &random_name())?;
        let now = Clock::system().now();
        let next = |next: &mut Moment| (*next <= now).then(|| *next = now.plus(CLEANUP_INTERVAL));
        if next(&mut self.next_cleanup.lock()).is_some() {
            // The times of files come from the clock of the file server.
            let _ = file.metadata().and_then(|new| self.remove_stale(new.mtime() - STALE_AGE_SECONDS));
        }
        Ok(Temporary { path, file })
    }

    fn remove_stale(&self, before_seconds: i64) -> io::Result<()> {
        for entry in fs::read_dir(self.root.join(TEMPORARY))?.flatten() {
            let _ = match entry.metadata() {
                Ok(stale) if stale.mtime() < before_seconds && stale.is_dir() => {
                    fs::remove_dir_all(entry.path())
                }
                Ok(stale) if stale.mtime() < before_seconds => fs::remove_file(entry.path()),
                _ => Ok(()),
            };
        }
        Ok(())
    }

    fn create_in(&self, directory: &str, name: &str) -> io::Result<(PathBuf, File)> {
        let directory = self.root.join(directory);
        let path = directory.join(name);
        let create = || File::options().write(true).create(true).truncate(false).open(&path);
        let file = create().or_else(|_| self.create_directories(&directory).and_then(|()| create()))?;
        Ok((path, file))
    }

    /// Never creates the root: its volume may be unmounted.
    fn create_directories(&self, directory: &Path) -> io::Result<()> {
        let below_root =
            Vec::from_iter(directory.ancestors().take_while(|directory| *directory != self.root));
        below_root.into_iter().rev().try_for_each(|directory| match fs::create_dir(directory) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            created => created,
        })
    }

    /// Syncs the `count` nearest directories above a file, up to the root.
    fn sync_directories(&self, file: &Path, count: usize) -> io::Result<()> {
        let directories = file.ancestors().skip(1).take_while(|directory| directory.starts_with(&self.root));
        for directory in directories.take(count) {
            self.unless_missing(File::open(directory))?.map_or(Ok(()), |directory| directory.sync_all())?;
        }
        Ok(())
    }

    fn upload_path(&self, upload: &str) -> io::Result<PathBuf> {
        let is_valid = !upload.is_empty() && upload.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_valid.then(|| self.root.join(TEMPORARY).join(upload)).ok_or_else(|| ErrorKind::NotFound.into())
    }
}

pub(super) fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::IsADirectory)
}

fn invalid(problem: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, problem)
}

/// Returns a file with its length. An object is replaced as a whole, so the length of an open one is constant.
fn open(path: &Path) -> io::Result<(File, u64)> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    if metadata.is_dir() { Err(ErrorKind::IsADirectory.into()) } else { Ok((file, metadata.len())) }
}

fn read(file: &File, range: Range<u64>) -> io::Result<Bytes> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    file.read_exact_at(&mut bytes, range.start)?;
    Ok(bytes.into())
}

/// Inode numbers and times repeat, so only the content identifies a version.
fn version(bytes: &[u8]) -> Version {
    digest(&SHA256, bytes).as_ref().iter().take(16).map(|byte| format!("{byte:02x}")).collect()
}

fn random_name() -> String {
    Rng::system().uuid().simple().to_string()
}
