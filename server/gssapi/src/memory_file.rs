//! Files in memory, because the library takes its configuration, keys and replay cache only by path.

use std::{
    fs,
    os::fd::{AsRawFd as _, OwnedFd},
};

use rustix::process::{Resource, getrlimit};

pub(crate) struct MemoryFile {
    pub(crate) descriptor: OwnedFd,
    pub(crate) path: String,
}

impl MemoryFile {
    pub(crate) fn new(content: &[u8]) -> Result<Self, String> {
        // A write beyond this limit would end the process.
        if getrlimit(Resource::Fsize).current.is_some_and(|limit| limit < content.len() as u64) {
            return Err("cannot create a file in memory: raise 'ulimit -f'".to_owned());
        }
        #[cfg(target_os = "linux")]
        let created = rustix::fs::memfd_create("kerberos", rustix::fs::MemfdFlags::CLOEXEC);
        #[cfg(not(target_os = "linux"))]
        let created = Err::<OwnedFd, _>(rustix::io::Errno::NOSYS);
        let descriptor = created.map_err(|error| format!("cannot create a file in memory: {error}"))?;
        let path = format!("/proc/self/fd/{}", descriptor.as_raw_fd());
        fs::write(&path, content).map_err(|error| format!("cannot write {path}: {error}"))?;
        Ok(Self { descriptor, path })
    }
}
