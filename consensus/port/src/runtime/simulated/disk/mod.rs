//! A disk in memory with the failures of a real one: see [`SimulatedDisk`].

mod file;

use std::{fmt, io, path::Path, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::sync::Notify;

use self::file::SimulatedFile;
use super::{
    content::Content,
    digest::Digest,
    faults::{Crash, Fault},
    names::{Names, Node},
};
use crate::runtime::{Clock, Disk, DiskFile, Open, Rng};

/// The descriptor limit of a simulated process, as in a usual systemd service.
const DESCRIPTORS: usize = 1 << 19;

/// The simulated disk of one machine. Clones are the same disk.
///
/// Writes go to a page cache. A sync makes them durable after a delay on the simulated clock; a name is durable after a
/// sync of its directory. [`SimulatedDisk::crash`] loses unsynced data in sectors of 512 bytes, and invalidates every
/// open file.
#[derive(Clone)]
pub struct SimulatedDisk(Arc<Shared>);

struct Shared {
    clock: Clock,
    rng: Rng,
    state: Mutex<State>,
    healed: Notify,
}

struct State {
    names: Names,
    /// Increases at every crash. Files that were opened before are invalid.
    boot: u64,
    /// Increases when the machine loses its power, but not at the crash of a process.
    power_losses: u64,
    sync_delay: (Duration, Duration),
    capacity: Option<u64>,
    injections: Vec<Injection>,
    operations: u64,
    failed_syncs: u64,
    power_until: Option<u64>,
    digest: Digest,
}

struct Injection {
    path_part: String,
    fault: Fault,
    times: u32,
}

impl SimulatedDisk {
    /// An empty disk without a sync delay and without a size limit.
    #[must_use]
    pub fn new(clock: Clock, rng: Rng) -> Self {
        let state = State {
            names: Names::new(),
            boot: 1,
            power_losses: 0,
            sync_delay: (Duration::ZERO, Duration::ZERO),
            capacity: None,
            injections: Vec::new(),
            operations: 0,
            failed_syncs: 0,
            power_until: None,
            digest: Digest::new(),
        };
        Self(Arc::new(Shared { clock, rng, state: Mutex::new(state), healed: Notify::new() }))
    }

    /// Creates a durable directory, like a mounted volume.
    ///
    /// # Errors
    /// The path contains a file.
    pub fn mount(&self, path: &Path) -> io::Result<()> {
        let mut state = self.0.state.lock();
        state.names.create_dirs(path)?;
        state.names.sync_all();
        Ok(())
    }

    /// Loses unsynced data according to `crash`, and begins the next boot: every open file becomes invalid.
    pub fn crash(&self, crash: Crash) {
        let mut state = self.0.state.lock();
        state.boot += 1;
        state.power_until = None;
        if crash != Crash::Process {
            state.power_losses += 1;
            let some = (crash == Crash::PowerLossDuringWriteback).then_some(&self.0.rng);
            state.names.lose_power(some);
            for file in state.names.files() {
                file.lock().lose_power(some);
            }
        }
        drop(state);
        self.0.healed.notify_waiters();
    }

    /// Sets the range of a sync's duration.
    pub fn set_sync_delay(&self, least: Duration, most: Duration) {
        self.0.state.lock().sync_delay = (least, most);
    }

    /// Limits the total size of the files. A write beyond it fails with ENOSPC after a part. `None` removes the limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.0.state.lock().capacity = bytes;
    }

    /// Injects `fault` into the next `times` operations on paths that contain `path_part`.
    pub fn inject(&self, path_part: &str, fault: Fault, times: u32) {
        let injection = Injection { path_part: path_part.to_owned(), fault, times };
        self.0.state.lock().injections.push(injection);
    }

    /// Removes the injected faults and the size limit.
    pub fn heal(&self) {
        let mut state = self.0.state.lock();
        state.injections.clear();
        state.capacity = None;
        drop(state);
        self.0.healed.notify_waiters();
    }

    /// The number of operations that have changed the disk: writes, truncations, syncs and changes of names.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.0.state.lock().operations
    }

    /// The number of syncs that have failed with [`Fault::FailSync`].
    #[must_use]
    pub fn failed_syncs(&self) -> u64 {
        self.0.state.lock().failed_syncs
    }

    /// The total size of the files.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.0.state.lock().used_bytes()
    }

    /// A digest of every operation with its bytes. Two runs of one seed have the same.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.0.state.lock().digest.value()
    }

    /// Cuts the power after this number of [`SimulatedDisk::operations`]: later ones fail until
    /// [`SimulatedDisk::crash`]. A test that counts the operations first can crash at every write and sync.
    pub fn cut_power_after(&self, operations: u64) {
        self.0.state.lock().power_until = Some(operations);
    }

    /// Returns true if [`SimulatedDisk::cut_power_after`] has taken effect.
    #[must_use]
    pub fn is_without_power(&self) -> bool {
        self.0.state.lock().powered().is_err()
    }

    /// Flips one bit of a file on the disk and in the page cache.
    ///
    /// # Errors
    /// The file does not exist.
    pub fn flip_bit(&self, path: &Path, offset: u64, bit: u8) -> io::Result<()> {
        match self.0.state.lock().names.find(path)? {
            Node::File(content) => content.lock().flip(index(offset)?, bit),
            Node::Directory(_) => return Err(io::ErrorKind::IsADirectory.into()),
        }
        Ok(())
    }

    /// Makes reads of the sector at `offset` of a file fail with EIO, until the file is truncated before that sector.
    ///
    /// # Errors
    /// The file does not exist.
    pub fn break_sector(&self, path: &Path, offset: usize) -> io::Result<()> {
        self.with_content(path, |content| content.break_sector(offset))
    }

    /// Returns true if every byte of a file is durable. Its name may not be.
    ///
    /// # Errors
    /// The file does not exist.
    pub fn is_clean(&self, path: &Path) -> io::Result<bool> {
        self.with_content(path, |content| content.is_clean())
    }

    /// Returns the length in the last [`DiskFile::start_write_back`] of a file; 0 without one.
    ///
    /// # Errors
    /// The file does not exist.
    pub fn write_back_len(&self, path: &Path) -> io::Result<u32> {
        self.with_content(path, |content| content.write_back_len)
    }

    fn with_content<T>(&self, path: &Path, read: impl FnOnce(&mut Content) -> T) -> io::Result<T> {
        match self.0.state.lock().names.find(path)? {
            Node::File(content) => Ok(read(&mut content.lock())),
            Node::Directory(_) => Err(io::ErrorKind::IsADirectory.into()),
        }
    }

    fn open_file(&self, path: &Path, open: Open) -> io::Result<SimulatedFile> {
        self.0.state.lock().check_open(path)?;
        let found = self.0.state.lock().names.find(path);
        let content = match (found, open) {
            (Ok(Node::Directory(_)), _) => return Err(io::ErrorKind::IsADirectory.into()),
            (Ok(Node::File(_)), Open::CreateNew) => return Err(io::ErrorKind::AlreadyExists.into()),
            (Ok(Node::File(content)), _) => content,
            (Err(error), Open::Read) => return Err(error),
            (Err(error), _) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            (Err(_), _) => self.change(|names| names.create_file(path))?,
        };
        let boot = self.0.state.lock().boot;
        let writable = open != Open::Read;
        Ok(SimulatedFile {
            disk: self.clone(),
            path: path.to_owned(),
            content,
            boot,
            writable,
            is_direct: false,
        })
    }

    /// Changes names in one operation.
    fn change<T>(&self, change: impl FnOnce(&mut Names) -> io::Result<T>) -> io::Result<T> {
        let mut state = self.0.state.lock();
        state.operate()?;
        change(&mut state.names)
    }
}

impl fmt::Debug for SimulatedDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimulatedDisk").finish_non_exhaustive()
    }
}

impl State {
    /// Counts an operation that changes the disk. An error while the power is cut.
    fn operate(&mut self) -> io::Result<()> {
        self.operations += 1;
        self.digest.number(self.operations);
        self.powered()
    }

    fn powered(&self) -> io::Result<()> {
        match self.power_until {
            Some(until) if self.operations > until => Err(power_lost()),
            _ => Ok(()),
        }
    }

    /// An error while the power is cut, or for an injected fault.
    fn check_open(&mut self, path: &Path) -> io::Result<()> {
        self.powered()?;
        if self.take_fault(path, Fault::NoDescriptor) {
            return Err(rustix::io::Errno::MFILE.into());
        }
        if self.take_fault(path, Fault::Denied) {
            return Err(rustix::io::Errno::ACCESS.into());
        }
        Ok(())
    }

    /// Returns true if an injected fault applies to this operation, which uses it up once.
    fn take_fault(&mut self, path: &Path, fault: Fault) -> bool {
        let Some(injection) = self.injection(path, fault) else { return false };
        injection.times -= 1;
        self.failed_syncs += u64::from(fault == Fault::FailSync);
        true
    }

    fn injection(&mut self, path: &Path, fault: Fault) -> Option<&mut Injection> {
        let path = path.to_string_lossy();
        let hit = |one: &&mut Injection| {
            one.fault == fault && one.times > 0 && path.contains(one.path_part.as_str())
        };
        self.injections.iter_mut().find(hit)
    }

    fn free_bytes(&self) -> u64 {
        self.capacity.map_or(u64::MAX / 2, |capacity| capacity.saturating_sub(self.used_bytes()))
    }

    fn used_bytes(&self) -> u64 {
        self.names.files().iter().map(|file| file.lock().used_bytes() as u64).sum()
    }
}

fn power_lost() -> io::Error {
    io::Error::other("the simulated machine has no power")
}

fn eio() -> io::Error {
    io::Error::from_raw_os_error(rustix::io::Errno::IO.raw_os_error())
}

/// Rejects a name that common file systems do not permit.
fn check_name(path: &Path) -> io::Result<()> {
    const NAME_BYTES_MAX: usize = 255;
    let is_valid = path.file_name().is_none_or(|name| name.len() <= NAME_BYTES_MAX);
    if is_valid { Ok(()) } else { Err(io::ErrorKind::InvalidFilename.into()) }
}

fn index(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).map_err(|_| io::ErrorKind::InvalidInput.into())
}

impl Disk for SimulatedDisk {
    fn open(&self, path: &Path, open: Open) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(self.open_file(path, open)?))
    }

    fn open_direct(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.open_file(path, Open::Read).and_then(|_| self.open_file(path, Open::Write))?;
        Ok(Arc::new(SimulatedFile { is_direct: true, ..file }))
    }

    /// Small, so that the short batches of a simulation span many blocks.
    fn direct_block_bytes(&self) -> usize {
        4
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        check_name(path)?;
        if self.0.state.lock().names.dir(path).is_ok() {
            return Ok(());
        }
        self.change(|names| names.create_dirs(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut state = self.0.state.lock();
        if state.take_fault(path, Fault::NoDescriptor) {
            return Err(rustix::io::Errno::MFILE.into());
        }
        state.names.list(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        match self.0.state.lock().names.find(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            found => found.map(|_| true),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        check_name(to)?;
        self.change(|names| names.rename(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.change(|names| names.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.change(|names| names.remove_dir(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.0.state.lock();
        let dir = state.names.dir(path)?;
        state.check_open(path)?;
        state.operate()?;
        if state.take_fault(path, Fault::FailSync) {
            return Err(eio());
        }
        if !state.take_fault(path, Fault::ForgetSync) {
            state.names.sync(dir);
        }
        Ok(())
    }

    fn is_same_file_system(&self, _: &Path, _: &Path) -> io::Result<bool> {
        Ok(true)
    }

    fn boot_id(&self) -> io::Result<String> {
        Ok(format!("boot-{}", self.0.state.lock().power_losses))
    }

    /// Always succeeds: a simulated machine runs one process at a time.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        self.open(path, Open::Write).map(|file| Box::new(file) as Box<dyn Send + Sync>)
    }

    fn free_bytes(&self, _path: &Path) -> io::Result<u64> {
        Ok(self.0.state.lock().free_bytes())
    }

    fn total_bytes(&self, _path: &Path) -> io::Result<u64> {
        let state = self.0.state.lock();
        Ok(state.free_bytes().saturating_add(state.used_bytes()))
    }

    fn descriptors_max(&self) -> usize {
        DESCRIPTORS
    }
}
