//! Runs commands with a timeout.
#![expect(clippy::disallowed_methods, reason = "real processes run on real time")]

use std::{
    io::{Read as _, Write as _},
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

const PROFILE_VARIABLE: &str = "QUORATE_PROFILE";

/// The result of a command.
#[derive(Debug)]
pub struct Output {
    /// The exit code was 0.
    pub ok: bool,
    pub stdout: String,
    pub stderr: String,
}

/// Runs a command with `input` as its standard input, and kills it after the timeout `within`.
///
/// # Panics
/// If the command cannot be started.
pub fn run(command: &mut Command, input: &str, within: Duration) -> Output {
    without_profile(command).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let (mut stdin, mut stdout, mut stderr) =
        (child.stdin.take().unwrap(), child.stdout.take().unwrap(), child.stderr.take().unwrap());
    std::thread::scope(|threads| {
        threads.spawn(move || stdin.write_all(input.as_bytes()));
        let out = threads.spawn(move || {
            let mut bytes = Vec::new();
            let _ = stdout.read_to_end(&mut bytes);
            String::from_utf8_lossy(&bytes).into_owned()
        });
        let err = threads.spawn(move || {
            let mut bytes = Vec::new();
            let _ = stderr.read_to_end(&mut bytes);
            String::from_utf8_lossy(&bytes).into_owned()
        });
        let deadline = Instant::now() + within;
        let status = loop {
            match child.try_wait().expect("a child") {
                Some(status) => break Some(status),
                None if Instant::now() > deadline => {
                    let _ = child.kill();
                    let _ = child.wait();
                    break None;
                }
                None => std::thread::sleep(Duration::from_millis(5)),
            }
        };
        Output {
            ok: status.is_some_and(|status| status.success()),
            stdout: out.join().unwrap(),
            stderr: err.join().unwrap() + if status.is_none() { "\nkilled after a timeout" } else { "" },
        }
    })
}

/// Keeps `quorate` from the profiles of the developer, unless the command has a config directory of its own.
pub fn without_profile(command: &mut Command) -> &mut Command {
    let sets = |variable: &str| command.get_envs().any(|(name, _)| name == variable);
    match (sets(PROFILE_VARIABLE), sets("XDG_CONFIG_HOME")) {
        (true, _) => command,
        (false, true) => command.env_remove(PROFILE_VARIABLE),
        (false, false) => command.env(PROFILE_VARIABLE, ""),
    }
}

/// A process in the background. It is killed on drop.
pub struct Background(pub Child);

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
