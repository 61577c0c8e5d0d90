//! Collects the findings of a check.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    broker::mirror_source::printable,
    metadata::mirror::report::{Finding, Severity},
};

/// Of each severity, so that warnings displace no error.
const FINDINGS_MAX: usize = 2000;
/// The names in one finding. A warning about more topics is reported once.
const NAMES_MAX: usize = 3;

#[derive(Default)]
pub(super) struct Findings {
    errors: BTreeSet<Finding>,
    /// The topics by the text.
    warnings: BTreeMap<String, BTreeSet<String>>,
    is_incomplete: bool,
}

impl Findings {
    /// `topic` is empty for the whole mirror.
    pub(super) fn error(&mut self, topic: &str, text: impl AsRef<str>) {
        if self.errors.len() < FINDINGS_MAX {
            self.errors.insert(Finding::new(Severity::Error, &printable(topic), printable(text.as_ref())));
        } else {
            self.is_incomplete = true;
        }
    }

    pub(super) fn warning(&mut self, topic: &str, text: impl AsRef<str>) {
        if self.warnings.len() < FINDINGS_MAX {
            self.warnings.entry(printable(text.as_ref())).or_default().insert(printable(topic));
        } else {
            self.is_incomplete = true;
        }
    }

    pub(super) fn into_sorted(self) -> Vec<Finding> {
        let mut findings = Vec::from_iter(self.errors);
        for (text, topics) in self.warnings {
            if topics.len() > NAMES_MAX {
                let text = format!("topics {}: {text}", some_of(topics.iter().map(String::as_str)));
                findings.push(Finding::new(Severity::Warning, "", text));
            } else {
                findings.extend(topics.iter().map(|topic| Finding::new(Severity::Warning, topic, &text)));
            }
        }
        if self.is_incomplete {
            findings.push(Finding::new(
                Severity::Warning,
                "",
                "there are further findings: select fewer topics",
            ));
        }
        findings.sort();
        findings
    }
}

/// Lists the first names, and counts the others.
pub(super) fn some_of<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    const NAME_CHARS_MAX: usize = 80;
    let mut names = names.into_iter();
    let first: Vec<_> =
        names.by_ref().take(NAMES_MAX).map(|name| format!("'{name:.NAME_CHARS_MAX$}'")).collect();
    match names.count() {
        0 => first.join(", "),
        others => format!("{} and {others} more", first.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_are_printable_and_limited_and_equal_warnings_are_merged() {
        let mut findings = Findings::default();
        for number in 0..=FINDINGS_MAX {
            findings.error(&format!("\x1b{number}"), "two\nlines");
            findings.warning(&number.to_string(), "same");
        }
        let sorted = findings.into_sorted();
        assert_eq!(sorted[0], Finding::new(Severity::Error, "?0", "two?lines"));
        let warnings: Vec<_> = sorted[FINDINGS_MAX..].iter().map(|finding| finding.text.as_str()).collect();
        assert_eq!(
            warnings,
            ["there are further findings: select fewer topics", "topics '0', '1', '10' and 1998 more: same"]
        );
    }
}
