//! Safe wrappers of the calls to the kernel and the C library that no crate provides.

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod heap;
#[cfg(target_os = "linux")]
mod page_cache;
#[cfg(target_os = "linux")]
mod time_slice;

#[cfg(target_os = "linux")]
pub use page_cache::cached_pages;
#[cfg(target_os = "linux")]
pub use time_slice::set_time_slice;

/// Does nothing: this system has no time slice per thread.
///
/// # Errors
/// None.
#[cfg(not(target_os = "linux"))]
pub fn set_time_slice(_: std::time::Duration) -> std::io::Result<()> {
    Ok(())
}

/// Starts to write the dirty pages among the first `len` bytes of a file (`sync_file_range`), as the kernel does later by
/// itself. It waits only while the disk's queue is full, and leaves errors to the next fsync. Does nothing on other systems.
pub fn start_write_back(file: std::os::fd::BorrowedFd<'_>, len: std::num::NonZeroU32) {
    #[cfg(target_os = "linux")]
    // SAFETY: the call takes no pointer, and the descriptor is borrowed.
    #[expect(unsafe_code, reason = "libc has no safe wrapper")]
    unsafe {
        use std::os::fd::AsRawFd as _;
        // A flag that waits would report a write error here, and the next fsync on this descriptor would succeed.
        libc::sync_file_range(file.as_raw_fd(), 0, len.get().into(), libc::SYNC_FILE_RANGE_WRITE);
    }
    #[cfg(not(target_os = "linux"))]
    let _ = (file, len);
}

/// Limits glibc's arenas to those that [`trim_heap`] reaches. It has to be called before the first threads start.
pub fn limit_arenas() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    heap::limit_arenas();
}

/// Returns the free pages of the heap to the kernel, which glibc keeps; with another C library this does nothing.
/// Allocations of other threads wait for it, about a millisecond for 10 MB.
pub fn trim_heap() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    heap::trim();
}

/// Returns a new descriptor for the socket that has the number `descriptor` at present; `None` if there is none. Its owner may
/// close it at any time, so the caller has to check which socket it has got.
#[must_use]
pub fn duplicate_socket(descriptor: std::os::fd::RawFd) -> Option<std::os::fd::OwnedFd> {
    use std::os::fd::{FromRawFd as _, OwnedFd};
    let (mut kind, mut len): (libc::c_int, _) = (0, size_of::<libc::c_int>() as libc::socklen_t);
    // SAFETY: both calls fail for a number that is not open, and change nothing for its owner. `kind` has `len` bytes. The new
    // descriptor has no other owner.
    #[expect(unsafe_code, reason = "the safe wrappers take only descriptors that stay open")]
    unsafe {
        // Files are not duplicated, because closing one may wait for its disk.
        if libc::getsockopt(descriptor, libc::SOL_SOCKET, libc::SO_TYPE, (&raw mut kind).cast(), &raw mut len)
            != 0
        {
            return None;
        }
        let duplicate = libc::fcntl(descriptor, libc::F_DUPFD_CLOEXEC, 0);
        (duplicate >= 0).then(|| OwnedFd::from_raw_fd(duplicate))
    }
}
