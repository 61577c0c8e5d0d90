//! Files. Reads and writes are synchronous. A sync is a future, so that the simulator can delay or lose it.

use std::{
    fs, io,
    io::IoSlice,
    os::{
        fd::{AsFd as _, BorrowedFd},
        unix::fs::{FileExt, OpenOptionsExt as _, PermissionsExt as _},
    },
    path::Path,
    sync::Arc,
};

use async_trait::async_trait;

/// Replaces a small file atomically and durably: after a crash it has the old or the new content. Blocks the thread.
///
/// # Errors
/// The system's error; the file has the old or the new content.
pub fn replace_file(disk: &dyn Disk, path: &Path, content: &[u8]) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let temporary = Path::new(&temporary);
    let file = disk.open(temporary, Open::Write)?;
    file.set_len(0)?;
    file.write_at(&mut [IoSlice::new(content)], 0)?;
    file.sync_now()?;
    disk.rename(temporary, path)?;
    path.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))
}

/// Creates a directory and its missing parents durably.
///
/// # Errors
/// The system's error.
pub fn create_dir_durably(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    let missing: Vec<&Path> =
        dir.ancestors().take_while(|above| matches!(disk.exists(above), Ok(false))).collect();
    disk.create_dir_all(dir)?;
    for parent in missing.iter().rev().filter_map(|made| made.parent()) {
        // The parent of a relative path's first component is the current directory.
        let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
        disk.sync_dir(parent)?;
    }
    Ok(())
}

/// Reads a small file.
///
/// # Errors
/// The system's error; [`io::ErrorKind::FileTooLarge`] above `bytes_max`, which limits the memory for a wrong file.
pub fn read_file(disk: &dyn Disk, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let file = disk.open(path, Open::Read)?;
    let len = file.len()?;
    if len > bytes_max {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut content = vec![0; usize::try_from(len).map_err(|_| io::ErrorKind::FileTooLarge)?];
    let read = file.read_at(&mut content, 0)?;
    content.truncate(read);
    Ok(content)
}

/// Returns true if an error concerns one path: the file or directory is missing, has the wrong type, or this user has
/// no permission. The disk works, and no sync has failed.
#[must_use]
pub fn is_path_error(error: &io::Error) -> bool {
    use io::ErrorKind::{
        AlreadyExists, DirectoryNotEmpty, FileTooLarge, InvalidData, IsADirectory, NotADirectory, NotFound,
        PermissionDenied,
    };
    let kinds = [
        AlreadyExists,
        DirectoryNotEmpty,
        FileTooLarge,
        InvalidData,
        IsADirectory,
        NotADirectory,
        NotFound,
        PermissionDenied,
    ];
    kinds.contains(&error.kind())
}

/// Returns whether the file system is full, or a quota on it is exceeded.
#[must_use]
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// The unit of direct writes on a real disk: a page.
const DIRECT_BLOCK_BYTES: usize = 4096;

/// The mode in which a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// For reading; it must exist.
    Read,
    /// For reading and writing; created if it does not exist.
    Write,
    /// For reading and writing; it must not exist.
    CreateNew,
}

/// A file system. Relative paths begin at the current directory.
pub trait Disk: Send + Sync + 'static {
    /// Opens a file.
    ///
    /// # Errors
    /// The system's error.
    fn open(&self, path: &Path, open: Open) -> io::Result<Arc<dyn DiskFile>>;
    /// As [`Open::CreateNew`], for a file that only its owner can open. The default is for a disk without users.
    ///
    /// # Errors
    /// The system's error.
    fn create_private(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.open(path, Open::CreateNew)
    }
    /// Opens an existing file for writes that bypass the page cache (`O_DIRECT`). Their offsets, lengths and addresses must be
    /// multiples of [`Disk::direct_block_bytes`]. They are durable after a sync through any descriptor.
    ///
    /// # Errors
    /// [`io::ErrorKind::Unsupported`] if the file system has no such writes, which is the default; otherwise the system's error.
    fn open_direct(&self, _path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// The unit of direct writes: a power of two, and at most a page.
    fn direct_block_bytes(&self) -> usize {
        DIRECT_BLOCK_BYTES
    }
    /// Removes the permissions of the group and of others from a file or directory. The default is for a disk without users.
    ///
    /// # Errors
    /// The system's error.
    fn make_private(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }
    /// Creates a directory and its missing parents. Their names are durable only after [`Disk::sync_dir`] of the
    /// parents.
    ///
    /// # Errors
    /// The system's error.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// The names in a directory, sorted.
    ///
    /// # Errors
    /// The system's error; [`io::ErrorKind::NotFound`] if the directory does not exist.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;
    /// Returns true if the path exists.
    ///
    /// # Errors
    /// The system's error; the path may exist.
    fn exists(&self, path: &Path) -> io::Result<bool>;
    /// Renames a file or directory and replaces an existing file. Durable only after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// The system's error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    ///
    /// # Errors
    /// The system's error.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Removes a directory and its content.
    ///
    /// # Errors
    /// The system's error.
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Makes the names in a directory durable.
    ///
    /// # Errors
    /// The system's error; the names may be durable or not.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// The id of the machine's current boot. After a reboot, data that were only in the page cache are lost.
    ///
    /// # Errors
    /// The system's error.
    fn boot_id(&self) -> io::Result<String>;
    /// Locks a file against other processes, and creates it if it does not exist. The lock ends when the result is
    /// dropped or the process ends.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if another process holds the lock; otherwise the system's error.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>>;
    /// The free space for files below `path`.
    ///
    /// # Errors
    /// The system's error.
    fn free_bytes(&self, path: &Path) -> io::Result<u64>;
    /// The size of the file system that contains `path`.
    ///
    /// # Errors
    /// The system's error.
    fn total_bytes(&self, path: &Path) -> io::Result<u64>;
    /// The process's limit of open descriptors, for files and connections together.
    fn descriptors_max(&self) -> usize;
    /// Returns whether two paths lead to the same file system.
    ///
    /// # Errors
    /// The system's error.
    fn is_same_file_system(&self, one: &Path, other: &Path) -> io::Result<bool>;
}

/// An open file.
#[async_trait]
pub trait DiskFile: Send + Sync + 'static {
    /// Reads until `buffer` is full or the file ends. Returns the number of bytes.
    ///
    /// # Errors
    /// The system's error.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Writes the slices one after the other, in as few system calls as possible. Durable only after a sync. After an
    /// error any part may have been written.
    ///
    /// # Errors
    /// The system's error.
    fn write_at(&self, slices: &mut [IoSlice<'_>], offset: u64) -> io::Result<()>;
    /// The length in bytes.
    ///
    /// # Errors
    /// The system's error.
    fn len(&self) -> io::Result<u64>;
    /// The time of the last write in milliseconds since 1970, if the disk records it.
    fn modified_ms(&self) -> Option<i64>;
    /// Returns whether a removed file may still have another name. The default is true.
    fn may_have_links(&self) -> bool {
        true
    }
    /// Returns true if the file is empty.
    ///
    /// # Errors
    /// The system's error.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Truncates or extends the file.
    ///
    /// # Errors
    /// The system's error.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Makes everything written before the call durable (`fdatasync`). On a real disk this blocks the thread: call it
    /// on one of [`super::TaskScope::spawn_thread`]. After an error the durable content is unknown, and a retry is
    /// wrong.
    ///
    /// # Errors
    /// The system's error.
    async fn sync(&self) -> io::Result<()>;
    /// As [`DiskFile::sync`], but synchronous: for rare steps that must be durable before the next one, such as the
    /// truncation of a log or a small checkpoint. Not for appended records.
    ///
    /// # Errors
    /// As [`DiskFile::sync`].
    fn sync_now(&self) -> io::Result<()>;
    /// Returns true if [`DiskFile::sync_file_system`] is as reliable as a sync of each file.
    fn can_sync_file_system(&self) -> bool;
    /// Makes all files and names of this file's file system durable (`syncfs`). Much cheaper than thousands of syncs,
    /// but it also waits for the writes of other processes. Blocks like [`DiskFile::sync`].
    ///
    /// # Errors
    /// The write-back of any file has failed since this file was opened, or since the last call.
    async fn sync_file_system(&self) -> io::Result<()>;
    /// Returns true if a range is in the page cache, false if it is not or that is unknown. It never waits for the disk.
    fn is_cached(&self, _offset: u64, _len: u64) -> bool {
        false
    }
    /// Starts to read `len` bytes into the page cache, and does not wait for them.
    fn read_ahead(&self, offset: u64, len: u64);
    /// Announces that the file is read from front to back, so that the kernel reads further ahead. The default does nothing.
    fn advise_sequential(&self) {}
    /// Starts to write the first `len` bytes to the disk, so that a later sync has less to do. It makes nothing durable, and
    /// leaves errors to that sync. Blocks while the disk's queue is full.
    fn start_write_back(&self, len: u32);
    /// Allocates the space for later writes to a range, where that makes them cheaper. Length and content of the file do not
    /// change, and a truncation frees the space. It leaves errors to those writes. The default does nothing.
    fn preallocate(&self, _offset: u64, _len: u64) {}
    /// As [`DiskFile::preallocate`] on any file system, for writes that must not fail for a lack of space.
    ///
    /// # Errors
    /// The system's error. The default is [`io::ErrorKind::Unsupported`].
    fn allocate(&self, _offset: u64, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// The file descriptor, for `sendfile`; `None` on a simulated disk.
    fn descriptor(&self) -> Option<BorrowedFd<'_>>;
}

/// The machine's file system.
#[derive(Clone, Copy, Debug)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, open: Open) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = fs::OpenOptions::new();
        options.read(true);
        match open {
            Open::Read => {}
            Open::Write => {
                options.write(true).create(true);
            }
            Open::CreateNew => {
                options.write(true).create_new(true);
            }
        }
        // A refused attempt may have created the file, so `CreateNew` could not be repeated.
        let file = if open == Open::Write { open_without_atime(&options, path) } else { options.open(path) };
        Ok(Arc::new(RealFile(file?)))
    }

    fn create_private(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = fs::OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(path)?;
        Ok(Arc::new(RealFile(file)))
    }

    #[cfg(target_os = "linux")]
    fn open_direct(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let direct = rustix::fs::OFlags::DIRECT.bits().cast_signed();
        let file = match fs::OpenOptions::new().write(true).custom_flags(direct).open(path) {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => None,
            file => Some(RealFile(file?)),
        };
        // A larger page or block would have bytes of both kinds of writes.
        let fits = |file: &RealFile| {
            rustix::param::page_size() <= DIRECT_BLOCK_BYTES
                && rustix::fs::fstatvfs(&file.0).is_ok_and(|stat| stat.f_bsize <= DIRECT_BLOCK_BYTES as u64)
                && file.file_system().is_some_and(|kind| DIRECT_FILE_SYSTEMS.contains(&kind))
        };
        Ok(Arc::new(file.filter(fits).ok_or(io::ErrorKind::Unsupported)?))
    }

    fn make_private(&self, path: &Path) -> io::Result<()> {
        const GROUP_AND_OTHERS: u32 = 0o077;
        let mode = fs::metadata(path)?.permissions().mode();
        if mode & GROUP_AND_OTHERS == 0 {
            return Ok(());
        }
        fs::set_permissions(path, fs::Permissions::from_mode(mode & !GROUP_AND_OTHERS))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(path)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        path.try_exists()
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        fs::File::open(path)?.sync_all()
    }

    fn boot_id(&self) -> io::Result<String> {
        let id = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
        Ok(id.trim().to_owned())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        let file = fs::OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
        rustix::fs::flock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive)?;
        Ok(Box::new(file))
    }

    fn free_bytes(&self, path: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn total_bytes(&self, path: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(stat.f_blocks.saturating_mul(stat.f_frsize))
    }

    fn is_same_file_system(&self, one: &Path, other: &Path) -> io::Result<bool> {
        Ok(rustix::fs::stat(one)?.st_dev == rustix::fs::stat(other)?.st_dev)
    }

    fn descriptors_max(&self) -> usize {
        let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
        limit.and_then(|count| usize::try_from(count).ok()).unwrap_or(usize::MAX)
    }
}

/// With `relatime`, the first read after each append would write the inode. Only the owner of a file may prevent that.
fn open_without_atime(options: &fs::OpenOptions, path: &Path) -> io::Result<fs::File> {
    #[cfg(target_os = "linux")]
    match options.clone().custom_flags(rustix::fs::OFlags::NOATIME.bits().cast_signed()).open(path) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
        opened => return opened,
    }
    options.open(path)
}

struct RealFile(fs::File);

impl RealFile {
    /// The magic number of the file system.
    fn file_system(&self) -> Option<u32> {
        rustix::fs::fstatfs(&self.0).ok().and_then(|stat| u32::try_from(stat.f_type).ok())
    }
}

/// The most slices in one system call (`IOV_MAX`).
const SLICES_MAX: usize = 1024;

/// The first version of Linux whose `syncfs` reports errors of both the write-back and the file system.
const SYNCFS_KERNEL_MIN: (u32, u32) = (5, 17);

const EXT4: u32 = 0xEF53;
const XFS: u32 = 0x5846_5342;

/// Others accept `O_DIRECT` and copy anyway, or give up compression for it.
#[cfg(target_os = "linux")]
const DIRECT_FILE_SYSTEMS: [u32; 2] = [EXT4, XFS];

/// The magic numbers of ext4, XFS and Btrfs. Network and user-space file systems may ignore `syncfs`.
const SYNCFS_FILE_SYSTEMS: [u32; 3] = [EXT4, XFS, 0x9123_683E];

#[async_trait]
impl DiskFile for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut done = 0;
        while let Some(rest) = buffer.get_mut(done..).filter(|rest| !rest.is_empty()) {
            match self.0.read_at(rest, offset + done as u64) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn write_at(&self, mut slices: &mut [IoSlice<'_>], mut offset: u64) -> io::Result<()> {
        IoSlice::advance_slices(&mut slices, 0);
        while !slices.is_empty() {
            let fits = slices.len().min(SLICES_MAX);
            let written = match rustix::io::pwritev(&self.0, slices.get(..fits).unwrap_or_default(), offset) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(written) => written,
                Err(rustix::io::Errno::INTR) => continue,
                Err(error) => return Err(error.into()),
            };
            offset += written as u64;
            IoSlice::advance_slices(&mut slices, written);
        }
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn modified_ms(&self) -> Option<i64> {
        let modified = self.0.metadata().ok()?.modified().ok()?;
        modified.duration_since(std::time::UNIX_EPOCH).ok()?.as_millis().try_into().ok()
    }

    fn may_have_links(&self) -> bool {
        !rustix::fs::fstat(&self.0).is_ok_and(|stat| stat.st_nlink == 0)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    async fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn sync_now(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn can_sync_file_system(&self) -> bool {
        let uname = rustix::system::uname();
        let release = uname.release().to_string_lossy();
        let mut numbers = release.split(['.', '-']).map(|number| number.parse().unwrap_or(0));
        numbers.next().zip(numbers.next()) >= Some(SYNCFS_KERNEL_MIN)
            && self.file_system().is_some_and(|kind| SYNCFS_FILE_SYSTEMS.contains(&kind))
    }

    async fn sync_file_system(&self) -> io::Result<()> {
        rustix::fs::syncfs(&self.0)?;
        // ext4 without a journal writes its metadata after it has flushed the disk's cache.
        self.0.sync_data()
    }

    #[cfg(target_os = "linux")]
    fn is_cached(&self, offset: u64, len: u64) -> bool {
        use rustix::io::{ReadWriteFlags, preadv2};
        let Some(len) = std::num::NonZeroU64::new(len) else { return true };
        let Some(cached) = quorate_os::cached_pages(self.0.as_fd(), offset, len) else { return false };
        // On kernels older than that call, `page_size` opens a file in `/proc`, and panics if it cannot.
        let (page, last) = (rustix::param::page_size() as u64, offset.saturating_add(len.get() - 1));
        // The count includes the pages of a read-ahead in progress, which reaches the last byte last.
        cached == last / page - offset / page + 1
            && preadv2(&self.0, &mut [io::IoSliceMut::new(&mut [0])], last, ReadWriteFlags::NOWAIT) == Ok(1)
    }

    fn read_ahead(&self, offset: u64, len: u64) {
        if let Some(len) = std::num::NonZeroU64::new(len) {
            // Only a hint: without it, the first read loads the pages.
            let _ = rustix::fs::fadvise(&self.0, offset, Some(len), rustix::fs::Advice::WillNeed);
        }
    }

    fn advise_sequential(&self) {
        let _ = rustix::fs::fadvise(&self.0, 0, None, rustix::fs::Advice::Sequential);
    }

    fn start_write_back(&self, len: u32) {
        if let Some(len) = std::num::NonZeroU32::new(len) {
            quorate_os::start_write_back(self.0.as_fd(), len);
        }
    }

    fn preallocate(&self, offset: u64, len: u64) {
        // XFS allocates ahead by itself, Btrfs would stop compressing the file, and a network file system needs a round trip.
        if self.file_system() == Some(EXT4) {
            let _ = self.allocate(offset, len);
        }
    }

    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        Ok(rustix::fs::fallocate(&self.0, rustix::fs::FallocateFlags::KEEP_SIZE, offset, len)?)
    }

    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        Some(self.0.as_fd())
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn reading_an_appended_file_leaves_its_access_time() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("segment");
        let file = RealDisk.open(&path, Open::Write).unwrap();
        file.write_at(&mut [IoSlice::new(b"batch")], 0).unwrap();
        let (other, long_ago) = (fs::File::open(&path).unwrap(), std::time::UNIX_EPOCH);
        other.set_times(fs::FileTimes::new().set_accessed(long_ago)).unwrap();
        assert_eq!(file.read_at(&mut [0; 5], 0).unwrap(), 5);
        assert_eq!(other.metadata().unwrap().accessed().unwrap(), long_ago);
    }
}
