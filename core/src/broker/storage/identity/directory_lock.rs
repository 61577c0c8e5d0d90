//! Kafka's `.lock` file, which prevents two processes from using the same directory.

use std::{io, path::PathBuf};

use thiserror::Error;

use crate::runtime::{Runtime, create_dir_durably};

pub(super) const NAME: &str = ".lock";

/// Locked directories. No other process can lock them until this is dropped.
#[must_use = "the directories are unlocked once this is dropped"]
pub struct DirectoryLocks {
    _held: Vec<Box<dyn Send + Sync>>,
}

/// The log directories cannot be locked.
#[derive(Debug, Error)]
#[expect(missing_docs, reason = "the messages describe variants and fields")]
pub enum LockError {
    #[error(
        "{} is in use by another process: stop that one first, or configure another log directory for this node. \
         The same happens if log.dirs has this directory twice, under two names",
        .0.display()
    )]
    InUse(PathBuf),
    #[error("{} is listed twice in log.dirs: list it once", .0.display())]
    Duplicate(PathBuf),
    #[error("{}: {error}", dir.display())]
    Io { dir: PathBuf, error: io::Error },
}

/// Locks the directories, before anything in them is read. Missing ones are created.
///
/// # Errors
/// [`LockError`], with the remedy.
pub fn lock(runtime: &Runtime, dirs: &[PathBuf]) -> Result<DirectoryLocks, LockError> {
    let disk = &runtime.disk;
    let mut held = Vec::new();
    for (at, dir) in dirs.iter().enumerate() {
        if dirs.iter().take(at).any(|other| other == dir) {
            return Err(LockError::Duplicate(dir.clone()));
        }
        let locked = create_dir_durably(&**disk, dir).and_then(|()| disk.lock(&dir.join(NAME)));
        held.push(locked.map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => LockError::InUse(dir.clone()),
            _ => LockError::Io { dir: dir.clone(), error },
        })?);
    }
    Ok(DirectoryLocks { _held: held })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_directory_is_used_by_one_process_at_a_time() {
        let root = tempfile::tempdir().unwrap();
        let dirs = [root.path().join("a"), root.path().join("b")];
        let runtime = Runtime::real();
        let first = lock(&runtime, &dirs).unwrap();
        // A second open of the file conflicts like one of another process.
        let error = lock(&runtime, &dirs[1..]).err().unwrap().to_string();
        assert!(error.contains("in use by another process"), "{error}");
        drop(first);
        let _again = lock(&runtime, &dirs).unwrap();
        let twice = [dirs[0].clone(), dirs[0].clone()];
        assert!(lock(&runtime, &twice).is_err());
    }
}
