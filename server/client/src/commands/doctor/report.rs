//! The results of checks, and their lines in the output.

use std::fmt::Display;

pub(super) type Checked<T = ()> = Result<Passed<T>, Problem>;

/// The result of a check that permits the next one.
pub(super) struct Passed<T = ()> {
    status: &'static str,
    summary: String,
    /// The input of later checks.
    value: T,
}

impl Passed {
    pub(super) fn ok(summary: impl Display) -> Self {
        Self { status: "ok", summary: summary.to_string(), value: () }
    }

    pub(super) fn warning(summary: impl Display) -> Self {
        Self { status: "warning", ..Self::ok(summary) }
    }

    pub(super) fn with<T>(self, value: T) -> Passed<T> {
        Passed { status: self.status, summary: self.summary, value }
    }
}

pub(super) struct Problem {
    finding: String,
    remedy: String,
}

impl Problem {
    pub(super) fn new(finding: impl Display, remedy: impl Display) -> Self {
        Self { finding: finding.to_string(), remedy: remedy.to_string() }
    }

    /// An error without a known cause.
    pub(super) fn unexpected(error: impl Display) -> Self {
        Self::new(error, "look for the cause in the brokers' logs")
    }
}

/// Prints the result of a check, and returns its value.
pub(super) fn report<T>(check: &str, checked: Checked<T>) -> Result<T, String> {
    let print = |status, text: &str| outputln!("{status:<8} {check:<11} {text}");
    match checked {
        Ok(Passed { status, summary, value }) => {
            print(status, &summary);
            Ok(value)
        }
        Err(Problem { finding, remedy }) => {
            print("FAILED", &finding);
            print("remedy", &remedy);
            Err(format!("the check '{check}' has failed"))
        }
    }
}
