//! The failures of a simulated disk and of its machine.

/// An injected fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A read fails with EIO.
    FailRead,
    /// A write fails with EIO after half of its bytes.
    FailWrite,
    /// A sync fails with EIO. As on Linux the next one succeeds, although the data are lost.
    FailSync,
    /// A sync reports success and does nothing.
    ForgetSync,
    /// A sync does not return until [`SimulatedDisk::heal`](super::SimulatedDisk::heal).
    HangSync,
    /// A file or directory cannot be opened at the descriptor limit (EMFILE).
    NoDescriptor,
    /// A file or directory cannot be opened without permission (EACCES).
    Denied,
}

/// A failure that ends the process. It determines which unsynced data remain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// The process has failed, and the machine has not: all data remain.
    Process,
    /// A power loss while the kernel writes unsynced data to the disk: a random part of them remains.
    PowerLossDuringWriteback,
    /// A power loss: no unsynced data remain.
    PowerLoss,
}
