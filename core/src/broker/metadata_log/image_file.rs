//! The durable metadata image: a file in the metadata directory. It is written to a temporary file and renamed, so
//! that a crash leaves the old or the new one.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::Arc,
};

use futures_util::{StreamExt as _, stream};
use quorate_consensus::{SNAPSHOT_CHUNK_BYTES, Snapshot, SnapshotMeta};
use thiserror::Error;

use crate::{
    metadata::{
        Image,
        snapshot::{Chunks, DecodeError, Reader},
    },
    runtime::{Disk, Open, Runtime},
};

const PREFIX: &str = "image-";
pub(super) const TEMPORARY: &str = "image.tmp";
/// Images that are kept: the newest, and the one before in case the newest is damaged.
const IMAGES_KEPT: usize = 2;

#[derive(Debug, Error)]
enum ReadError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

/// Reads the newest valid image in `dir`; the default image if there is none. Damaged files are logged and kept.
///
/// # Errors
/// The directory cannot be read.
pub(crate) fn load(disk: &dyn Disk, dir: &Path) -> io::Result<Image> {
    for name in names(disk, dir)?.iter().rev() {
        let path = dir.join(name);
        match read(disk, &path) {
            Ok(image) => return Ok(image),
            Err(error) => {
                let path = path.display();
                tracing::error!(%path, %error, "metadata image not readable: using an older one, or the log");
            }
        }
    }
    Ok(Image::default())
}

/// Writes `image` durably and removes old files. Returns the metadata of the snapshot.
///
/// # Errors
/// IO errors. After a failed fsync the state of the disk is unknown.
pub(crate) async fn store(runtime: &Runtime, dir: &Path, image: &Arc<Image>) -> io::Result<SnapshotMeta> {
    let disk = runtime.disk.as_ref();
    let (path, temporary) = (path(dir, image), dir.join(TEMPORARY));
    if disk.exists(&temporary)? {
        disk.remove_file(&temporary)?;
    }
    let file = disk.create_private(&temporary)?;
    let mut bytes = 0;
    for chunk in Chunks::of(image.clone()) {
        file.write_at(&mut [IoSlice::new(&chunk)], bytes)?;
        bytes += chunk.len() as u64;
    }
    file.sync().await?;
    disk.rename(&temporary, &path)?;
    disk.sync_dir(dir)?;
    let names = names(disk, dir)?;
    let old = names.len().saturating_sub(IMAGES_KEPT);
    for name in names.iter().take(old) {
        disk.remove_file(&dir.join(name))?;
    }
    Ok(SnapshotMeta { index: image.index, epoch: image.epoch, chain: image.chain, bytes })
}

/// Writes `image` durably, unless its file exists or the cluster is not bootstrapped.
///
/// # Errors
/// IO errors.
pub(crate) async fn store_if_missing(runtime: &Runtime, dir: &Path, image: &Arc<Image>) -> io::Result<()> {
    if image.bootstrap.is_none() || runtime.disk.exists(&path(dir, image))? {
        return Ok(());
    }
    store(runtime, dir, image).await.map(drop)
}

/// The image as a snapshot of the metadata log.
pub(crate) fn snapshot(image: Arc<Image>, meta: SnapshotMeta) -> Snapshot {
    Snapshot { meta, chunks: stream::iter(Chunks::of(image).map(Ok)).boxed() }
}

pub(super) fn path(dir: &Path, image: &Image) -> PathBuf {
    dir.join(format!("{PREFIX}{:020}", image.index.0))
}

/// The names of the image files, the oldest first.
pub(super) fn names(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<String>> {
    let mut names = match disk.list(dir) {
        Ok(names) => names,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(error),
    };
    names.retain(|name| name.strip_prefix(PREFIX).is_some_and(|n| n.len() == 20 && n.parse::<u64>().is_ok()));
    names.sort_unstable();
    Ok(names)
}

fn read(disk: &dyn Disk, path: &Path) -> Result<Image, ReadError> {
    let file = disk.open(path, Open::Read)?;
    let mut reader = Reader::new();
    let mut buffer = vec![0; SNAPSHOT_CHUNK_BYTES];
    let mut at = 0;
    loop {
        let count = file.read_at(&mut buffer, at)?;
        let Some(bytes) = buffer.get(..count).filter(|bytes| !bytes.is_empty()) else { break };
        reader.push(bytes)?;
        at += count as u64;
    }
    Ok(reader.finish()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::LogIndex;
    use quorate_consensus::LogId;

    fn image(index: u64) -> Arc<Image> {
        Arc::new(Image { index: LogIndex(index), ..Image::new(LogId([1; 16])) })
    }

    #[tokio::test]
    async fn the_newest_valid_image_is_loaded_and_old_ones_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Runtime::real();
        let disk = runtime.disk.clone();
        assert_eq!(load(disk.as_ref(), &dir.path().join("none")).unwrap(), Image::default());
        for index in [5, 20, 100] {
            let meta = store(&runtime, dir.path(), &image(index)).await.unwrap();
            assert_eq!(meta.index, LogIndex(index));
        }
        assert_eq!(disk.list(dir.path()).unwrap().len(), 2);
        assert_eq!(load(disk.as_ref(), dir.path()).unwrap(), *image(100));
        std::fs::write(path(dir.path(), &image(100)), b"torn").unwrap();
        assert_eq!(load(disk.as_ref(), dir.path()).unwrap(), *image(20));
    }
}
