//! Queries the page cache with `cachestat`, which Linux has since 6.5.

use std::{
    os::fd::{AsRawFd as _, BorrowedFd},
    sync::LazyLock,
};

/// The libc crate lacks the number for most architectures.
const SYS_CACHESTAT: libc::c_long = 451;

/// Returns the number of pages with bytes of a range that are in the page cache, or are being read into it. It never waits for
/// a disk. `None` if the call is not available.
#[must_use]
pub fn cached_pages(file: BorrowedFd<'_>, offset: u64, len: std::num::NonZeroU64) -> Option<u64> {
    static IS_HARMLESS: LazyLock<bool> = LazyLock::new(is_harmless);
    if !*IS_HARMLESS {
        return None;
    }
    let (range, mut counts) = ([offset, len.get()], [0_u64; 5]);
    // SAFETY: the arrays have the layouts of `struct cachestat_range` and `struct cachestat`, and the kernel uses them only
    // during the call.
    #[expect(unsafe_code, reason = "libc has no safe wrapper")]
    let result =
        unsafe { libc::syscall(SYS_CACHESTAT, file.as_raw_fd(), &raw const range, &raw mut counts, 0) };
    let [cached, ..] = counts;
    (result == 0).then_some(cached)
}

/// Returns false if a seccomp filter kills a process for the call, as systemd's `@system-service` may. A filter cannot be read
/// without a privilege, so a child process tries it.
#[expect(unsafe_code, reason = "libc has no safe wrapper")]
fn is_harmless() -> bool {
    let mut status = 0;
    // SAFETY: the child only makes system calls, so it needs no lock that another thread held. Its `cachestat` fails at the
    // descriptor, and touches no memory. `status` outlives `waitpid`.
    unsafe {
        if libc::prctl(libc::PR_GET_SECCOMP) == 0 {
            return true;
        }
        let child = libc::fork();
        if child == 0 {
            // A core dump would contain the secrets of the node.
            libc::prctl(libc::PR_SET_DUMPABLE, 0_usize);
            libc::syscall(SYS_CACHESTAT, -1, 0_usize, 0_usize, 0);
            libc::_exit(0);
        }
        child > 0 && libc::waitpid(child, &raw mut status, 0) == child && status == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sets the action for `cachestat` on this thread.
    #[expect(unsafe_code, reason = "libc has no safe wrapper")]
    fn set_filter(action: u32) {
        let step = |code: u32, k, jf| libc::sock_filter { code: code as u16, jt: 0, jf, k };
        let mut steps = [
            step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
            step(libc::BPF_JMP | libc::BPF_JEQ, SYS_CACHESTAT as u32, 1),
            step(libc::BPF_RET, action, 0),
            step(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0),
        ];
        let program = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
        // SAFETY: the kernel copies the program during the call.
        unsafe {
            assert_eq!(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_usize, 0_usize, 0_usize, 0_usize), 0);
            assert_eq!(libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &raw const program), 0);
        }
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "a filter lasts as long as its thread")]
    fn a_filter_that_kills_makes_the_call_unavailable() {
        let filtered = std::thread::spawn(|| {
            set_filter(libc::SECCOMP_RET_ALLOW);
            assert!(is_harmless());
            set_filter(libc::SECCOMP_RET_KILL_PROCESS);
            let file = std::fs::File::open(std::env::current_exe().unwrap()).unwrap();
            assert_eq!(cached_pages(std::os::fd::AsFd::as_fd(&file), 0, std::num::NonZeroU64::MIN), None);
        });
        filtered.join().unwrap();
    }
}
