//! The results of checks, and their lines in the output.

use std::fmt::Display;

use serde_json::json;

use crate::{Error, commands::access::DENIAL_REMEDY, terminal::Printer};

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

    /// Appends `warnings` to the summary. With any, the result is a warning.
    pub(super) fn with_warnings(self, warnings: impl IntoIterator<Item: Display>) -> Self {
        let append = |passed: Self, warning| Self::warning(format!("{}; {warning}", passed.summary));
        warnings.into_iter().fold(self, append)
    }

    pub(super) fn with<T>(self, value: T) -> Passed<T> {
        Passed { status: self.status, summary: self.summary, value }
    }
}

pub(super) struct Problem {
    finding: String,
    remedy: String,
    /// The check that the problem belongs to, if another one has found it.
    check: Option<&'static str>,
}

impl Problem {
    /// A finding that is a denial keeps its own remedy.
    pub(super) fn new(finding: impl Display, remedy: impl Display) -> Self {
        let finding = finding.to_string();
        match finding.split_once(&format!("; {DENIAL_REMEDY}")) {
            Some((denial, commands)) => {
                Self::new(denial, format!("{DENIAL_REMEDY}{commands}")).of_check("permissions")
            }
            None => Self { finding, remedy: remedy.to_string(), check: None },
        }
    }

    pub(super) fn of_check(self, check: &'static str) -> Self {
        Self { check: Some(check), ..self }
    }

    /// An error without a known cause.
    pub(super) fn unexpected(error: impl Display) -> Self {
        Self::new(error, "look for the cause in the brokers' logs")
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        Self::unexpected(error)
    }
}

/// Prints the result of a check, and returns its value.
pub(super) fn report<T>(check: &str, checked: Checked<T>, out: &mut Printer) -> Result<T, Error> {
    let check = checked.as_ref().err().and_then(|problem| problem.check).unwrap_or(check);
    let (status, text, remedy) = match &checked {
        Ok(passed) => (passed.status, &passed.summary, None),
        Err(problem) => ("failed", &problem.finding, Some(&problem.remedy)),
    };
    out.push("checks", json!({ "check": check, "status": status, "text": text, "remedy": remedy }));
    let lines = remedy.map_or(vec![(status, text)], |remedy| vec![("FAILED", text), ("remedy", remedy)]);
    lines.iter().for_each(|(label, text)| out.line(format!("{label:<8} {check:<11} {text}")));
    Ok(checked.map(|passed| passed.value).map_err(|_| format!("the check '{check}' has failed"))?)
}
