//! The classes of a disk's errors, and what each requires.

use std::io;

use rustix::io::Errno;
use thiserror::Error;

use super::{is_out_of_descriptors, is_out_of_space, is_path_error};

/// The meaning of an error of a [`Disk`](super::Disk).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorClass {
    /// The disk is full. Nothing is lost, and the call can be repeated.
    NoSpace,
    /// The process has reached its limit of open files. Nothing is lost, and the call can be repeated.
    NoDescriptors,
    /// One file or directory is missing, denied or of the wrong type. The disk works.
    Path,
    /// A part of one file cannot be read. That file is damaged, as with a wrong checksum. See [`ErrorClass::mark_read`].
    Unreadable,
    /// The disk has failed, and writes since the last sync may be lost. The process must end.
    Failed,
}

/// The error of a read, whatever its code is.
#[derive(Debug, Error)]
#[error("the disk cannot read it: {0}")]
struct Unreadable(io::Error);

impl ErrorClass {
    /// Classifies an error.
    #[must_use]
    pub fn of(error: &io::Error) -> Self {
        let is_unusable_path = || {
            let code = Errno::from_io_error(error);
            matches!(code, Some(Errno::BUSY | Errno::LOOP | Errno::NAMETOOLONG | Errno::XDEV))
        };
        match error.get_ref() {
            Some(cause) if cause.is::<Unreadable>() => Self::Unreadable,
            _ if is_out_of_space(error) => Self::NoSpace,
            _ if is_out_of_descriptors(error) => Self::NoDescriptors,
            _ if is_path_error(error) || is_unusable_path() => Self::Path,
            _ => Self::Failed,
        }
    }

    /// Returns true if the cause passes without an operator's repair.
    #[must_use]
    pub fn is_retriable(self) -> bool {
        matches!(self, Self::NoSpace | Self::NoDescriptors)
    }

    /// Returns true if the kernel has reported an error that concerns the disk, and not a lack of memory.
    #[must_use]
    pub fn is_from_disk(error: &io::Error) -> bool {
        Errno::from_io_error(error).is_some_and(|code| code != Errno::NOMEM)
    }

    /// Makes the error of a read [`ErrorClass::Unreadable`] if the disk is its cause. Its kind becomes that of other invalid
    /// content.
    #[must_use]
    pub fn mark_read(error: io::Error) -> io::Error {
        match Self::of(&error) {
            Self::Failed if Self::is_from_disk(&error) => {
                io::Error::new(io::ErrorKind::InvalidData, Unreadable(error))
            }
            _ => error,
        }
    }
}
