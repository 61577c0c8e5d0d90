//! The programs and files that `make deps` installs. A test that lacks one fails with that command in its message.

use std::{
    env,
    path::{Path, PathBuf},
    process::Command,
};

/// The path of a file in `.deps`.
///
/// # Panics
/// If it is missing.
#[must_use]
pub fn installed(path: &str) -> PathBuf {
    let at = Path::new(env!("CARGO_MANIFEST_DIR")).join("../.deps").join(path);
    assert!(at.exists(), "{}", missing(&format!(".deps/{path}")));
    at
}

/// A command that runs a program of the system.
///
/// # Panics
/// If it is not in `PATH`.
#[must_use]
pub fn program(name: &str) -> Command {
    let directories = env::var_os("PATH").unwrap_or_default();
    assert!(
        env::split_paths(&directories).any(|directory| directory.join(name).exists()),
        "{}",
        missing(name)
    );
    Command::new(name)
}

fn missing(dependency: &str) -> String {
    format!("this test did not run, because {dependency} is not installed: run `make deps`")
}
