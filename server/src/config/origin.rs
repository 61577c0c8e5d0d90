//! The origin of each configured value, and errors that name it.

use std::fmt;

use thiserror::Error;

/// The source of a value. A later variant overrides an earlier one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    Default,
    /// A default of the container image.
    Container,
    /// The configuration file and the line.
    File(String, usize),
    /// An environment variable.
    Environment(String),
    /// `--override` or `--consensus`.
    Flag,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::Container => f.write_str("default of the image"),
            Self::File(name, line) => write!(f, "{name}:{line}"),
            Self::Environment(name) => write!(f, "environment {name}"),
            Self::Flag => f.write_str("command line"),
        }
    }
}

/// A key and its value before placeholders are resolved.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Assignment {
    pub(super) key: String,
    pub(super) value: String,
    pub(super) origin: Origin,
}

#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{origin}: {problem}")]
pub(crate) struct ConfigError {
    pub(crate) origin: Origin,
    pub(crate) problem: String,
}

impl ConfigError {
    /// An error that concerns no single value, such as a missing key.
    pub(crate) fn general(problem: impl Into<String>) -> Self {
        Self { origin: Origin::Default, problem: problem.into() }
    }
}

/// All errors of a configuration, one line each.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) struct ConfigErrors(pub(crate) Vec<ConfigError>);

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, error) in self.0.iter().enumerate() {
            let line_end = if at == 0 { "" } else { "\n" };
            match error.origin {
                Origin::Default => write!(f, "{line_end}{}", error.problem)?,
                _ => write!(f, "{line_end}{error}")?,
            }
        }
        Ok(())
    }
}
