//! The exit of a process that may have loaded the library.

use std::io::Write as _;

use crate::library::Library;

/// Exits with `code` if the library is loaded. Its destructors must not run, because a thread may still wait for the KDC.
pub fn exit_if_loaded(code: u8) {
    if Library::is_loaded() {
        let _ = std::io::stdout().flush();
        // SAFETY: the function has no preconditions.
        unsafe { libc::_exit(code.into()) }
    }
}
