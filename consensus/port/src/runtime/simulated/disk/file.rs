//! An open file of the [`SimulatedDisk`].

use std::{io, io::IoSlice, os::fd::BorrowedFd, path::PathBuf, sync::Arc, time::Duration};

use async_trait::async_trait;
use parking_lot::Mutex;

use super::{SimulatedDisk, State, eio, index, power_lost};
use crate::runtime::{
    DiskFile,
    simulated::{content::Content, faults::Fault},
};

pub(super) struct SimulatedFile {
    pub(super) disk: SimulatedDisk,
    pub(super) path: PathBuf,
    pub(super) content: Arc<Mutex<Content>>,
    pub(super) boot: u64,
    pub(super) writable: bool,
    pub(super) is_direct: bool,
}

impl SimulatedFile {
    /// Checks that the file may be written and belongs to this boot, and counts the operation.
    fn begin(&self, state: &mut State) -> io::Result<()> {
        if !self.writable {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        self.check_boot(state)?;
        state.operate()
    }

    fn check_boot(&self, state: &State) -> io::Result<()> {
        if state.boot == self.boot { state.powered() } else { Err(power_lost()) }
    }

    /// The duration of a sync; `None` if it lasts until [`SimulatedDisk::heal`].
    fn sync_delay(&self, state: &mut State) -> Option<Duration> {
        if state.take_fault(&self.path, Fault::HangSync) {
            return None;
        }
        let (least, most) = state.sync_delay;
        let span = u64::try_from(most.saturating_sub(least).as_nanos()).unwrap_or(u64::MAX);
        Some(least + Duration::from_nanos(self.disk.0.rng.below(span)))
    }
}

#[async_trait]
impl DiskFile for SimulatedFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut state = self.disk.0.state.lock();
        self.check_boot(&state)?;
        let (content, offset) = (self.content.lock(), index(offset)?);
        if state.take_fault(&self.path, Fault::FailRead) || !content.is_readable(offset, buffer.len()) {
            return Err(eio());
        }
        Ok(content.read(buffer, offset))
    }

    fn write_at(&self, slices: &mut [IoSlice<'_>], offset: u64) -> io::Result<()> {
        let mut state = self.disk.0.state.lock();
        self.begin(&mut state)?;
        let bytes: Vec<u8> = slices.iter().map(|slice| &**slice).collect::<Vec<_>>().concat();
        let offset = index(offset)?;
        state.digest.number(offset as u64);
        state.digest.bytes(&bytes);
        let mut content = self.content.lock();
        if state.take_fault(&self.path, Fault::FailWrite) {
            content.write(bytes.get(..bytes.len() / 2).unwrap_or_default(), offset);
            return Err(eio());
        }
        let more = (offset + bytes.len()).saturating_sub(content.used_bytes()) as u64;
        drop(content);
        let free = state.free_bytes();
        let mut content = self.content.lock();
        if more > free {
            let fits = bytes.len().saturating_sub(usize::try_from(more - free).unwrap_or(usize::MAX));
            content.write(bytes.get(..fits).unwrap_or_default(), offset);
            return Err(io::ErrorKind::StorageFull.into());
        }
        content.write(&bytes, offset);
        if self.is_direct {
            content.mark_direct(offset..offset + bytes.len());
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        self.check_boot(&self.disk.0.state.lock())?;
        Ok(self.content.lock().len() as u64)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.disk.0.state.lock();
        self.begin(&mut state)?;
        self.content.lock().set_len(index(len)?);
        Ok(())
    }

    async fn sync(&self) -> io::Result<()> {
        let shared = &self.disk.0;
        let healed = shared.healed.notified();
        let (delay, flush) = {
            let mut state = shared.state.lock();
            self.check_boot(&state)?;
            state.operate()?;
            (self.sync_delay(&mut state), self.content.lock().begin_flush())
        };
        match delay {
            Some(Duration::ZERO) => {}
            Some(delay) => shared.clock.sleep(delay).await,
            None => healed.await,
        }
        let mut state = shared.state.lock();
        self.check_boot(&state)?;
        if state.take_fault(&self.path, Fault::FailSync) {
            self.content.lock().fail_flush(&flush);
            return Err(eio());
        }
        if state.take_fault(&self.path, Fault::ForgetSync) {
            return Ok(());
        }
        self.content.lock().finish_flush(&flush);
        Ok(())
    }

    fn sync_now(&self) -> io::Result<()> {
        let mut state = self.disk.0.state.lock();
        self.check_boot(&state)?;
        state.operate()?;
        let mut content = self.content.lock();
        let flush = content.begin_flush();
        if state.take_fault(&self.path, Fault::FailSync) {
            content.fail_flush(&flush);
            return Err(eio());
        }
        if !state.take_fault(&self.path, Fault::ForgetSync) {
            content.finish_flush(&flush);
        }
        Ok(())
    }

    fn may_have_links(&self) -> bool {
        false
    }

    fn modified_ms(&self) -> Option<i64> {
        None
    }

    fn can_sync_file_system(&self) -> bool {
        true
    }

    async fn sync_file_system(&self) -> io::Result<()> {
        self.sync().await?;
        let mut state = self.disk.0.state.lock();
        state.names.sync_all();
        for content in state.names.files() {
            let mut content = content.lock();
            let flush = content.begin_flush();
            content.finish_flush(&flush);
        }
        Ok(())
    }

    /// Only a read from the disk can fail, so the bytes with a fault are those outside of the page cache.
    fn is_cached(&self, offset: u64, len: u64) -> bool {
        let (Ok(offset), Ok(len)) = (index(offset), index(len)) else { return false };
        let mut state = self.disk.0.state.lock();
        let content = self.content.lock();
        state.injection(&self.path, Fault::FailRead).is_none()
            && offset + len <= content.len()
            && content.is_readable(offset, len)
    }

    fn read_ahead(&self, _offset: u64, _len: u64) {}

    fn start_write_back(&self, len: u32) {
        self.content.lock().write_back_len = len;
    }

    fn preallocate(&self, offset: u64, len: u64) {
        let state = self.disk.0.state.lock();
        let free = state.free_bytes();
        let mut content = self.content.lock();
        let end = offset.saturating_add(len).min(free.saturating_add(content.used_bytes() as u64));
        if let (Ok(()), Ok(end)) = (self.check_boot(&state), index(end)) {
            content.preallocate(end);
        }
    }

    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        self.check_boot(&self.disk.0.state.lock())?;
        self.preallocate(offset, len);
        let is_allocated = self.content.lock().used_bytes() as u64 >= offset.saturating_add(len);
        if is_allocated { Ok(()) } else { Err(io::ErrorKind::StorageFull.into()) }
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
