//! The process's limit of open descriptors, and its division between files and connections.

use std::io;

use rustix::io::Errno;

/// The most log files that stay open between uses: those of the partitions with traffic at a time.
const FILES_MAX: usize = 65_536;

/// The division of the descriptor limit. A quarter belongs to neither part: it remains for files in use, for the node's
/// own connections and for its event loops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Descriptors {
    /// Log files that may stay open between uses.
    pub files: usize,
    /// Connections that the listeners may accept.
    pub connections: usize,
}

impl Descriptors {
    /// Divides a limit of [`super::Disk::descriptors_max`] descriptors.
    #[must_use]
    pub fn share(limit: usize) -> Self {
        let quarter = limit / 4;
        let files = quarter.min(FILES_MAX);
        Self { files, connections: limit - quarter - files }
    }
}

/// Returns true if the process has reached its descriptor limit (EMFILE or ENFILE). Nothing was opened, written or
/// synced, so unlike other failures this one may be retried.
#[must_use]
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_and_connections_leave_a_quarter_of_the_descriptors() {
        assert_eq!(Descriptors::share(1024), Descriptors { files: 256, connections: 512 });
        assert_eq!(Descriptors::share(100_000), Descriptors { files: 25_000, connections: 50_000 });
        for limit in 0..5000 {
            let share = Descriptors::share(limit);
            assert!(share.files + share.connections <= limit - limit / 4, "{limit}");
        }
    }
}
