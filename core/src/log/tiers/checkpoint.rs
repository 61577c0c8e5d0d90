//! The file with which a tiered log opens while the bucket is down.
//!
//! ```text
//!  0                                          the version
//!  1f0c22ab                                   the CRC-32C of the following lines
//!  2 100 4711                                 tiered epoch, log start offset, tiered end offset
//!  …                                          the leader epochs between the two, as in leader-epoch-checkpoint
//! ```

use std::{io, path::PathBuf, sync::Arc};

use parking_lot::Mutex;

use crate::{
    ids::Offset,
    log::{LeaderEpochCache, epoch_recovery::EPOCH_BYTES_MAX, files::Files},
    runtime::{Disk, ErrorClass, read_file, replace_file},
};

pub(super) const FILE: &str = "tiered-storage-checkpoint";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TiersCheckpoint {
    pub(super) tiered_epoch: u32,
    pub(super) log_start: Offset,
    pub(super) tiered_end: Offset,
    pub(super) epochs: LeaderEpochCache,
}

impl TiersCheckpoint {
    /// Returns `None` if the file is damaged.
    pub(super) fn read(files: &Files) -> io::Result<Option<Self>> {
        let path = files.dir.join(FILE);
        let is_damage = |error: &io::Error| {
            error.kind() == io::ErrorKind::FileTooLarge || ErrorClass::of(error) == ErrorClass::Unreadable
        };
        let checkpoint = match read_file(&*files.disk, &path, EPOCH_BYTES_MAX) {
            Err(error) if !is_damage(&error) => return Err(error),
            content => content.ok().and_then(|content| Self::decode(str::from_utf8(&content).ok()?)),
        };
        if checkpoint.is_none() {
            tracing::warn!("{} is damaged; it is restored from the leader or the bucket", path.display());
        }
        Ok(checkpoint)
    }

    fn encode(&self) -> String {
        let body =
            format!("{} {} {}\n{}", self.tiered_epoch, self.log_start, self.tiered_end, self.epochs.encode());
        format!("0\n{}\n{body}", checksum(&body))
    }

    fn decode(text: &str) -> Option<Self> {
        let (_, body) =
            text.strip_prefix("0\n")?.split_once('\n').filter(|(crc, body)| *crc == checksum(body))?;
        let (offsets, epochs) = body.split_once('\n')?;
        let [tiered_epoch, log_start, tiered_end] = *offsets.split(' ').collect::<Vec<_>>() else {
            return None;
        };
        Some(Self {
            tiered_epoch: tiered_epoch.parse().ok()?,
            log_start: Offset(log_start.parse().ok()?),
            tiered_end: Offset(tiered_end.parse().ok()?),
            epochs: LeaderEpochCache::decode(epochs).ok()?,
        })
    }
}

fn checksum(body: &str) -> String {
    format!("{:08x}", crc_fast::crc32_iscsi(body.as_bytes()))
}

/// Orders the writes of several threads. It holds the number of the last written change.
#[derive(Default)]
pub(super) struct CheckpointFile(Mutex<u64>);

impl CheckpointFile {
    pub(super) fn close(&self) {
        *self.0.lock() = u64::MAX;
    }
}

/// A write of the checkpoint, which needs no lock of the replica.
pub(crate) struct TiersWrite {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    file: Arc<CheckpointFile>,
    change: u64,
    content: String,
}

impl TiersWrite {
    pub(super) fn new(
        files: &Files,
        file: &Arc<CheckpointFile>,
        change: u64,
        checkpoint: &TiersCheckpoint,
    ) -> Self {
        let (disk, path) = (files.disk.clone(), files.dir.join(FILE));
        Self { disk, path, file: file.clone(), change, content: checkpoint.encode() }
    }

    /// Blocks until this change or a later one is durable.
    pub(crate) fn run(&self) -> io::Result<()> {
        let mut written = self.file.0.lock();
        if *written < self.change {
            replace_file(&*self.disk, &self.path, self.content.as_bytes())?;
            *written = self.change;
        }
        Ok(())
    }

    pub(super) fn is_of(&self, file: &Arc<CheckpointFile>, change: u64) -> bool {
        Arc::ptr_eq(&self.file, file) && self.change == change
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ids::LeaderEpoch, runtime::Rng};

    #[test]
    fn the_format_is_stable() {
        let mut epochs = LeaderEpochCache::default();
        epochs.assign(LeaderEpoch(3), Offset(100));
        let checkpoint =
            TiersCheckpoint { tiered_epoch: 2, log_start: Offset(100), tiered_end: Offset(4711), epochs };
        assert_eq!(checkpoint.encode(), "0\n567d8710\n2 100 4711\n0\n1\n3 100\n");
    }

    #[test]
    fn a_checkpoint_is_decoded_unless_it_is_cut_or_changed() {
        for seed in 0..30 {
            let (rng, mut epochs) = (Rng::seeded(seed), LeaderEpochCache::default());
            let offset = || Offset(rng.below(1 << 62) as i64);
            (0..rng.below(5) as i32).for_each(|epoch| _ = epochs.assign(LeaderEpoch(epoch), offset()));
            let tiered_epoch = rng.below(1 << 32) as u32;
            let checkpoint =
                TiersCheckpoint { tiered_epoch, log_start: offset(), tiered_end: offset(), epochs };
            let text = checkpoint.encode();
            assert_eq!(TiersCheckpoint::decode(&text), Some(checkpoint), "seed {seed}");
            for at in 0..text.len() {
                let mut changed = text.clone().into_bytes();
                changed[at] ^= 1 << rng.below(7);
                let changed = TiersCheckpoint::decode(str::from_utf8(&changed).unwrap());
                assert_eq!(changed.or(TiersCheckpoint::decode(&text[..at])), None, "seed {seed}");
            }
        }
    }
}
