//! A copy of the last append of a log, if that was small. The WAL, each follower and each consumer read these bytes soon,
//! and would each need a descriptor and a system call.

use std::{
    io::{self, IoSlice},
    os::fd::BorrowedFd,
    sync::Arc,
};

use async_trait::async_trait;
use quorate_protocol::outgoing::FileRegion;

use crate::runtime::DiskFile;

/// Limits the memory of a log, until its next full sync. A record of 1 KiB fits with its headers.
const BYTES_MAX: usize = 1280;

/// Reads as the active segment does from `position` on.
#[derive(Clone, Debug, Default)]
pub(super) struct LastAppend {
    position: u64,
    bytes: Vec<u8>,
}

impl LastAppend {
    /// Copies a small append. It reuses the memory of `previous`, unless a reader still has that.
    pub(super) fn copy(previous: Option<Arc<Self>>, position: u32, pieces: &[&[u8]]) -> Option<Arc<Self>> {
        let length: usize = pieces.iter().map(|piece| piece.len()).sum();
        if length > BYTES_MAX {
            return None;
        }
        let mut shared = previous.unwrap_or_default();
        let copy = Arc::make_mut(&mut shared);
        copy.position = position.into();
        copy.bytes.clear();
        copy.bytes.reserve_exact(length);
        pieces.iter().for_each(|piece| copy.bytes.extend_from_slice(piece));
        Some(shared)
    }

    /// Returns a region of the active segment, if the copy has all of it.
    pub(super) fn region(self: &Arc<Self>, position: u32, length: u32) -> Option<FileRegion> {
        let (position, length) = (position.into(), length as usize);
        (self.bytes_from(position)?.len() >= length).then(|| FileRegion {
            file: self.clone(),
            position,
            length,
        })
    }

    fn bytes_from(&self, position: u64) -> Option<&[u8]> {
        self.bytes.get(usize::try_from(position.checked_sub(self.position)?).ok()?..)
    }
}

fn read_only() -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[async_trait]
impl DiskFile for LastAppend {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        io::Read::read(&mut self.bytes_from(offset).ok_or(io::ErrorKind::InvalidInput)?, buffer)
    }

    fn write_at(&self, _: &mut [IoSlice<'_>], _: u64) -> io::Result<()> {
        read_only()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.position + self.bytes.len() as u64)
    }

    fn modified_ms(&self) -> Option<i64> {
        None
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        read_only()
    }

    async fn sync(&self) -> io::Result<()> {
        read_only()
    }

    fn sync_now(&self) -> io::Result<()> {
        read_only()
    }

    fn can_sync_file_system(&self) -> bool {
        false
    }

    async fn sync_file_system(&self) -> io::Result<()> {
        read_only()
    }

    fn read_ahead(&self, _: u64, _: u64) {}

    fn start_write_back(&self, _: u32) {}

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}

#[cfg(test)]
mod tests {
    use crate::log::{
        Log, LogConfig, SyncScope,
        testing::{append, batch, read_all, real, sync},
        wal::WalNumber,
    };

    fn opens_file(log: &mut Log, work: impl FnOnce(&mut Log)) -> bool {
        let (active, files, _) = log.active();
        active.unsynced = None;
        active.close(files);
        work(log);
        log.files.file_cache.open_files() > 0
    }

    #[test]
    fn a_region_keeps_its_bytes_after_further_appends() {
        let first = super::LastAppend::copy(None, 0, &[b"ab", b"c"]).unwrap();
        let region = first.region(1, 2).unwrap();
        let second = super::LastAppend::copy(Some(first), 3, &[b"def"]);
        let third = super::LastAppend::copy(second, 6, &[b"g"]).unwrap();
        assert_eq!(region.read().unwrap(), "bc");
        assert_eq!(third.region(6, 1).unwrap().read().unwrap(), "g");
        assert!(third.region(5, 1).is_none() && third.region(6, 2).is_none());
    }

    #[tokio::test]
    async fn only_the_last_small_append_is_read_from_memory_until_a_full_sync() {
        let (_dir, mut log) = real(LogConfig::default());
        for (base, value_bytes, is_copied) in [(0, 10, true), (1, 2000, false), (2, 20, true)] {
            let written = batch(base, 1, 1, 1000, value_bytes);
            append(&mut log, &[&written]).unwrap();
            let read = |log: &mut Log| assert_eq!(read_all(log, base, base + 1), written);
            assert_eq!(opens_file(&mut log, read), !is_copied);
            let commit = |log: &mut Log| assert!(log.begin_wal_append(WalNumber::default()).is_some());
            assert_eq!(opens_file(&mut log, commit), !is_copied);
            assert_eq!(opens_file(&mut log, |log| drop(read_all(log, 0, base + 1))), base > 0);
            sync(&mut log, SyncScope::Full).await;
            assert!(opens_file(&mut log, read));
        }
    }
}
