//! Takes a backup of the metadata, and stores it in a file.

use std::{
    io::{self, ErrorKind, IoSlice},
    path::Path,
};

use quorate_consensus::{
    ids::base64_id,
    runtime::{Disk, Runtime, read_file},
};
use quorate_metadata::{
    backup::{self, Backup, BackupError, FILE_BYTES_MAX},
    version::MetadataVersion,
};
use quorate_protocol::generations::{BackupImageRequest, NEEDS_SUPER_USER};

use crate::cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT};

/// The content of a backup file, verified as a restore verifies it.
pub struct BackupFile {
    pub content: Vec<u8>,
    pub backup: Backup,
}

/// Requests a backup that contains every change that was acknowledged before.
pub async fn take(cluster: &mut ClusterClient) -> Result<BackupFile, AttemptError> {
    // A large image on a slow network may need the whole timeout of the command.
    let (created_ms, timeout) = (cluster.runtime.clock.wall_ms(), cluster.timeout.max(REQUEST_TIMEOUT));
    let response = cluster.send_own(&BackupImageRequest {}, MetadataVersion::Generations, timeout).await?;
    if response.message.as_deref() == Some(NEEDS_SUPER_USER) {
        return Err(AttemptError::Fatal(format!("the backup: permission denied: {NEEDS_SUPER_USER}")));
    }
    AttemptError::check(response.error, "the backup", response.message.as_deref())?;
    let content = backup::encode(&response.image, created_ms);
    let backup = backup::decode(&content).map_err(|error| AttemptError::Fatal(error.to_string()))?;
    Ok(BackupFile { content, backup })
}

impl BackupFile {
    /// Writes the file durably, for its owner only. After an error or a power loss, `path` has its earlier content or the new one.
    pub fn store(&self, runtime: &Runtime, path: &Path) -> io::Result<()> {
        let disk = &*runtime.disk;
        self.check_replaceable(disk, path)?;
        let directory =
            path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        // Two commands may write the same path at once.
        let temporary = directory.join(format!(".quorate-backup-{}.tmp", runtime.rng.uuid().simple()));
        let file = disk.create_private(&temporary)?;
        let written = file
            .write_at(&mut [IoSlice::new(&self.content)], 0)
            .and_then(|()| file.sync_now())
            .and_then(|()| disk.rename(&temporary, path));
        if written.is_err() {
            // The first error is the cause.
            drop(disk.remove_file(&temporary));
        }
        written.and_then(|()| disk.sync_dir(directory))
    }

    /// Only a backup of the same cluster, or an unusable one, is replaced. A cluster that has lost all its disks starts with
    /// another id, and a scheduled backup would otherwise destroy the file that restores it.
    fn check_replaceable(&self, disk: &dyn Disk, path: &Path) -> io::Result<()> {
        let existing = match read_file(disk, path, FILE_BYTES_MAX) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            Err(error) if error.kind() == ErrorKind::FileTooLarge => Err(BackupError::NotABackup),
            content => backup::decode(&content?),
        };
        let kind = match existing {
            Ok(other) if cluster_id(&other) != cluster_id(&self.backup) => {
                format!("a backup of another cluster, {}", cluster_id(&other))
            }
            Err(BackupError::NotABackup) => "not a backup".to_owned(),
            Err(BackupError::NewerRelease { .. }) => "a backup of a newer release".to_owned(),
            Ok(_)
            | Err(BackupError::Truncated { .. } | BackupError::Damaged | BackupError::InvalidImage(_)) => {
                return Ok(());
            }
        };
        let message = format!("the file exists and is {kind}: choose another name, or remove it");
        Err(io::Error::new(ErrorKind::AlreadyExists, message))
    }
}

pub(crate) fn cluster_id(backup: &Backup) -> String {
    backup.image.bootstrap.map(|bootstrap| base64_id(bootstrap.cluster)).unwrap_or_default()
}

#[cfg(test)]
#[path = "backup_test.rs"]
mod tests;
