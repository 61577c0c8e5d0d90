//! Safe wrappers of the calls to the kernel and the C library that no crate provides.

#[cfg(target_os = "linux")]
mod time_slice;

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

/// Returns the free pages of the heap to the kernel. glibc keeps those that lie between allocations; with another C
/// library this does nothing. Allocations of other threads wait for it, about a millisecond for 10 MB.
pub fn trim_heap() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: the function is thread-safe, and affects only memory that is not allocated.
    #[expect(unsafe_code, reason = "libc has no safe wrapper")]
    unsafe {
        libc::malloc_trim(0);
    }
}
