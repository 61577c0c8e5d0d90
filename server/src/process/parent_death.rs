//! Kills this process when its parent ends, so that the children of `quorate dev` never outlive it.

use std::io;

use thiserror::Error;

#[derive(Debug, Error)]
pub(crate) enum ParentDeathError {
    /// The parent ended before the signal was configured.
    #[error("the parent process {0} has already ended")]
    Gone(u32),
    #[error("cannot set the parent-death signal: {0}")]
    System(#[source] io::Error),
}

/// Sends SIGKILL to this process when the thread that started it ends (`PR_SET_PDEATHSIG`). The setting survives `exec`.
///
/// # Errors
/// [`ParentDeathError::Gone`] if `parent` ended between the start of this process and this call, as there would be no signal.
pub(crate) fn kill_on_parent_death(parent: u32) -> Result<(), ParentDeathError> {
    set_parent_death_signal().map_err(ParentDeathError::System)?;
    let now = rustix::process::getppid().map(|pid| pid.as_raw_nonzero().get());
    if now.is_some_and(|pid| u32::try_from(pid) == Ok(parent)) {
        Ok(())
    } else {
        Err(ParentDeathError::Gone(parent))
    }
}

#[cfg(target_os = "linux")]
fn set_parent_death_signal() -> io::Result<()> {
    // KILL and not TERM: the data survives a crash by design.
    Ok(rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))?)
}

/// Other systems have no such signal: a thread polls for the parent.
#[cfg(not(target_os = "linux"))]
fn set_parent_death_signal() -> io::Result<()> {
    let parent = rustix::process::getppid();
    let watch = move || {
        while rustix::process::getppid() == parent {
            std::thread::sleep(std::time::Duration::from_millis(100));
        }
        std::process::exit(1);
    };
    std::thread::Builder::new().name("parent".to_owned()).spawn(watch).map(drop)
}
