//! Returns the free memory of glibc's allocator to the kernel.
//!
//! glibc spreads the threads over arenas. `malloc_trim` returns the free pages between allocations, but not those at the
//! end of an arena, where up to 64 MiB stay. Only a `free` in that arena returns them, if they exceed the trim threshold.
//! With a threshold that is always low, each large request would cause page faults. So it is low only during a trim, while
//! a new thread for each arena frees a block: new threads get the existing arenas in turn, once their limit is reached.

use std::{hint::black_box, num::NonZeroUsize, sync::LazyLock, thread};

use libc::{M_ARENA_MAX, M_MMAP_THRESHOLD, M_TRIM_THRESHOLD, c_int};

/// One for each core, instead of glibc's eight. Threads that are started in a row still get different ones.
static ARENAS_MAX: LazyLock<usize> =
    LazyLock::new(|| thread::available_parallelism().map_or(1, NonZeroUsize::get).max(16));

/// The values to which glibc raises these two by itself, unless one of them was set.
const MMAP_THRESHOLD_BYTES: c_int = 32 << 20;
const TRIM_THRESHOLD_BYTES: c_int = 2 * MMAP_THRESHOLD_BYTES;

/// The `free` of less than 64 KiB does not check the end of its arena.
const BLOCK_BYTES: usize = 128 << 10;
const STACK_BYTES: usize = 256 << 10;

pub(crate) fn limit_arenas() {
    set_option(M_ARENA_MAX, c_int::try_from(*ARENAS_MAX).unwrap_or(c_int::MAX));
}

pub(crate) fn trim() {
    set_option(M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES);
    set_option(M_TRIM_THRESHOLD, 0);
    free_in_arenas(*ARENAS_MAX);
    set_option(M_TRIM_THRESHOLD, TRIM_THRESHOLD_BYTES);
    // SAFETY: the function is thread-safe, and affects only memory that is not allocated.
    #[expect(unsafe_code, reason = "libc has no safe wrapper")]
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Each thread waits for the next, which could otherwise inherit its arena. The next trim continues with any arenas that
/// this one misses.
fn free_in_arenas(count: usize) {
    let Some(remaining) = count.checked_sub(1) else { return };
    let free = move || {
        drop(black_box(Vec::<u8>::with_capacity(BLOCK_BYTES)));
        free_in_arenas(remaining);
    };
    if let Ok(thread) = thread::Builder::new().name("trim".to_owned()).stack_size(STACK_BYTES).spawn(free) {
        let _ = thread.join();
    }
}

fn set_option(option: c_int, value: c_int) {
    // SAFETY: the call takes no pointer. Other threads work with the old value or the new one, as they do when glibc itself
    // changes a threshold in a `free`.
    #[expect(unsafe_code, reason = "libc has no safe wrapper")]
    unsafe {
        libc::mallopt(option, value);
    }
}
