//! `quorate decode-records`: the child process in which the console decodes and filters. Its standard input is a socket.

use std::{env, fs, io, os::fd::AsFd as _, path::PathBuf, process};

use quorate_schemas::Schemas;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::{exit::Failure, parent_death};

/// Enough for the largest record with its decoded form and its JSON.
const MEMORY_BYTES_MAX: u64 = 256 << 20;

/// Makes `schemas` decode in children of this process.
pub(crate) fn isolate(schemas: Schemas) -> io::Result<Schemas> {
    // An upgrade replaces the file of a running program.
    let program =
        if cfg!(target_os = "linux") { PathBuf::from("/proc/self/exe") } else { env::current_exe()? };
    Ok(schemas.with_decoder_command(program, vec!["decode-records".to_owned(), process::id().to_string()]))
}

pub(crate) fn run(parent: u32) -> Result<(), Failure> {
    parent_death::kill_on_parent_death(parent).map_err(Failure::new)?;
    // The kernel then kills this process before the broker. Only Linux has the file, and counts all memory as data.
    drop(fs::write("/proc/self/oom_score_adj", "1000"));
    let data = cfg!(target_os = "linux").then_some((Resource::Data, MEMORY_BYTES_MAX));
    for (resource, bytes) in data.into_iter().chain([(Resource::Core, 0)]) {
        let limit = Some(getrlimit(resource).current.map_or(bytes, |inherited| inherited.min(bytes)));
        setrlimit(resource, Rlimit { current: limit, maximum: limit }).map_err(Failure::new)?;
    }
    let socket = io::stdin().as_fd().try_clone_to_owned();
    socket.and_then(|socket| quorate_schemas::serve_decoder(socket.into())).map_err(Failure::new)
}
