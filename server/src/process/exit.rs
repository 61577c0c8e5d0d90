//! Reports errors to standard error and maps them to exit codes.

use std::fmt;

/// The error of a command, by its exit code.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The configuration must be changed first; a restart does not help.
    Config(String),
    /// Invalid arguments.
    Usage(String),
    Failed(String),
    /// One of Kafka's scripts has printed its own message, and ends with this code.
    Reported(u8),
}

impl Failure {
    pub(crate) fn new(error: impl fmt::Display) -> Self {
        Self::Failed(error.to_string())
    }

    pub(crate) fn config(error: impl fmt::Display) -> Self {
        Self::Config(error.to_string())
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Config(problem) | Self::Usage(problem) | Self::Failed(problem) => f.write_str(problem),
            Self::Reported(code) => write!(f, "exit code {code}"),
        }
    }
}

/// The exit codes, for the help text.
pub(crate) const CODES: &str = "Exit codes: 0 success or controlled shutdown; 1 error; 2 invalid command line; \
78 invalid configuration: a restart does not help before it is changed.";

const FAILED_CODE: u8 = 1;

/// `EX_CONFIG` of BSD's sysexits.h, for systemd's `RestartPreventExitStatus`.
const CONFIG_CODE: u8 = 78;

/// The exit code of clap for an invalid command line.
const USAGE_CODE: u8 = 2;

/// Prints the error, if any, and returns the exit code.
pub(crate) fn report(outcome: Result<(), Failure>) -> u8 {
    let (problem, code) = match outcome {
        Ok(()) => return 0,
        Err(Failure::Reported(code)) => return code,
        Err(Failure::Failed(problem)) => (problem, FAILED_CODE),
        Err(Failure::Usage(problem)) => (problem, USAGE_CODE),
        Err(Failure::Config(problem)) => (problem, CONFIG_CODE),
    };
    format!("quorate: {problem}").lines().for_each(|line| errorln!("{line}"));
    code
}
