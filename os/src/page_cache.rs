//! Queries the page cache with `cachestat`, which Linux has since 6.5.

use std::os::fd::{AsRawFd as _, BorrowedFd};

/// The libc crate lacks the number for most architectures.
const SYS_CACHESTAT: libc::c_long = 451;

/// Returns the number of pages with bytes of a range that are in the page cache, or are being read into it. It never waits for
/// a disk. `None` if the call is not available.
#[must_use]
pub fn cached_pages(file: BorrowedFd<'_>, offset: u64, len: std::num::NonZeroU64) -> Option<u64> {
    let (range, mut counts) = ([offset, len.get()], [0_u64; 5]);
    // SAFETY: the arrays have the layouts of `struct cachestat_range` and `struct cachestat`, and the kernel uses them only
    // during the call.
    #[expect(unsafe_code, reason = "libc has no safe wrapper")]
    let result =
        unsafe { libc::syscall(SYS_CACHESTAT, file.as_raw_fd(), &raw const range, &raw mut counts, 0) };
    let [cached, ..] = counts;
    (result == 0).then_some(cached)
}
