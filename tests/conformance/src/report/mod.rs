//! The report of a run, as text, JSON and JUnit XML.

mod junit;

use std::{collections::BTreeMap, fmt::Write as _, time::Duration};

use serde_json::{Value, json};

use crate::{CASES, NotPassed, runner::CaseReport};

#[derive(Clone, Debug)]
pub struct SuiteReport {
    /// The name and version of the backend.
    pub backend: String,
    /// True for the full list, false for the short one.
    pub full: bool,
    /// The seed of random choices.
    pub seed: u64,
    pub took: Duration,
    pub case_reports: Vec<CaseReport>,
    /// The command line that repeats the run, to which the case is added.
    pub command_line: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub passed: usize,
    pub failed: usize,
    pub skipped: usize,
}

impl Counts {
    fn of<'a>(case_reports: impl IntoIterator<Item = &'a CaseReport>) -> Self {
        let mut counts = Self::default();
        for case_report in case_reports {
            match case_report.result {
                Ok(()) => counts.passed += 1,
                Err(NotPassed::Failed(_)) => counts.failed += 1,
                Err(NotPassed::Skipped(_)) => counts.skipped += 1,
            }
        }
        counts
    }

    fn words(self) -> String {
        let mut words = vec![format!("{} passed", self.passed)];
        if self.failed > 0 {
            words.push(format!("{} FAILED", self.failed));
        }
        if self.skipped > 0 {
            words.push(format!("{} skipped", self.skipped));
        }
        words.join(", ")
    }
}

/// A case with its reports on all cluster sizes.
struct Row<'a> {
    name: &'static str,
    case_reports: Vec<&'a CaseReport>,
}

fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

fn rule(name: &str) -> Option<&'static str> {
    CASES.iter().find(|case| case.name == name).map(|case| case.rule)
}

/// Joins numbers as in `1, 3 and 5`.
fn join_numbers(numbers: impl IntoIterator<Item = usize>) -> String {
    let words: Vec<String> = numbers.into_iter().map(|number| number.to_string()).collect();
    match words.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, rest)) => format!("{} and {last}", rest.join(", ")),
        None => String::new(),
    }
}

impl SuiteReport {
    #[must_use]
    pub fn counts(&self) -> Counts {
        Counts::of(&self.case_reports)
    }

    /// Groups the reports by module and case, in the order of the list.
    fn groups(&self) -> Vec<(&'static str, Vec<Row<'_>>)> {
        let mut groups: Vec<(&'static str, Vec<Row<'_>>)> = Vec::new();
        for case_report in &self.case_reports {
            if groups.last().is_none_or(|(group, _)| *group != case_report.group) {
                groups.push((case_report.group, Vec::new()));
            }
            let Some((_, rows)) = groups.last_mut() else { continue };
            match rows.last_mut().filter(|row| row.name == case_report.name) {
                Some(row) => row.case_reports.push(case_report),
                None => rows.push(Row { name: case_report.name, case_reports: vec![case_report] }),
            }
        }
        groups
    }

    /// The report for a terminal or a log.
    #[must_use]
    pub fn text(&self, coloured: bool) -> String {
        let mut text = String::new();
        // Writing to a String cannot fail.
        let _ = self.write(&mut text, coloured);
        text
    }

    fn write(&self, to: &mut String, coloured: bool) -> std::fmt::Result {
        let list = if self.full { "full" } else { "short" };
        let mut sizes: Vec<usize> = self.case_reports.iter().map(|case_report| case_report.nodes).collect();
        sizes.sort_unstable();
        sizes.dedup();
        writeln!(
            to,
            "Conformance of {}: the {list} list, on clusters of {}\n",
            self.backend,
            join_numbers(sizes)
        )?;
        for (group, rows) in self.groups() {
            let counts = Counts::of(rows.iter().flat_map(|row| row.case_reports.iter().copied()));
            writeln!(to, "{group}: {}", counts.words())?;
            for row in rows {
                row.write(to, coloured)?;
            }
            writeln!(to)?;
        }
        self.write_skipped(to)?;
        self.write_failed(to, coloured)?;
        writeln!(to, "{} in {}; seed {}", self.counts().words(), seconds(self.took), self.seed)
    }

    fn write_skipped(&self, to: &mut String) -> std::fmt::Result {
        let mut reasons: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for case_report in &self.case_reports {
            if let Err(NotPassed::Skipped(reason)) = &case_report.result {
                let names = reasons.entry(reason).or_default();
                if names.last() != Some(&case_report.name) {
                    names.push(case_report.name);
                }
            }
        }
        if reasons.is_empty() {
            return Ok(());
        }
        writeln!(to, "Skipped, by missing capability:")?;
        for (reason, names) in reasons {
            writeln!(to, "  {reason}:\n    {}", names.join("\n    "))?;
        }
        writeln!(to)
    }

    fn write_failed(&self, to: &mut String, coloured: bool) -> std::fmt::Result {
        for case_report in &self.case_reports {
            if let Err(NotPassed::Failed(reason)) = &case_report.result {
                let (name, nodes) = (case_report.name, case_report.nodes);
                writeln!(
                    to,
                    "{} {name} on a cluster of {nodes}:\n  {reason}",
                    mark("FAILED", RED, coloured)
                )?;
                if let Some(rule) = rule(name) {
                    writeln!(to, "  the rule: {rule}")?;
                }
                for capability in &case_report.used_capabilities {
                    writeln!(
                        to,
                        "  it needs the capability {capability}; a backend that lacks it declares that in its configuration: \
                         \"lacks\": {{\"{capability}\": \"why\"}}"
                    )?;
                }
                writeln!(to, "  again: {}\n", self.command_line_of(case_report))?;
            }
        }
        Ok(())
    }

    /// The command line that repeats one case.
    fn command_line_of(&self, CaseReport { name, nodes, .. }: &CaseReport) -> String {
        format!("{} --case {name} --nodes {nodes} --seed {}", self.command_line, self.seed)
    }

    /// The report in JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        let counts = self.counts();
        let case = |case_report: &CaseReport| {
            let (word, reason) = match &case_report.result {
                Ok(()) => ("passed", None),
                Err(NotPassed::Failed(reason)) => ("failed", Some(reason)),
                Err(NotPassed::Skipped(reason)) => ("skipped", Some(reason)),
            };
            json!({
                "group": case_report.group,
                "name": case_report.name,
                "nodes": case_report.nodes,
                "rule": rule(case_report.name),
                "outcome": word,
                "reason": reason,
                "relies_on": case_report.used_capabilities.iter().map(ToString::to_string).collect::<Vec<_>>(),
                "seconds": case_report.took.as_secs_f64(),
            })
        };
        json!({
            "backend": self.backend,
            "list": if self.full { "full" } else { "short" },
            "seed": self.seed,
            "seconds": self.took.as_secs_f64(),
            "passed": counts.passed,
            "failed": counts.failed,
            "skipped": counts.skipped,
            "cases": self.case_reports.iter().map(case).collect::<Vec<_>>(),
        })
    }
}

const RED: &str = "\x1b[31;1m";
const GREEN: &str = "\x1b[32m";
const GREY: &str = "\x1b[2m";

fn mark(word: &str, colour: &str, coloured: bool) -> String {
    if coloured { format!("{colour}{word}\x1b[0m") } else { word.to_owned() }
}

impl Row<'_> {
    fn write(&self, to: &mut String, coloured: bool) -> std::fmt::Result {
        let counts = Counts::of(self.case_reports.iter().copied());
        let word = match counts {
            Counts { failed: 1.., .. } => mark("FAILED ", RED, coloured),
            Counts { passed: 1.., .. } => mark("ok     ", GREEN, coloured),
            _ => mark("skipped", GREY, coloured),
        };
        let sizes = join_numbers(self.case_reports.iter().map(|case_report| case_report.nodes));
        let took = seconds(self.case_reports.iter().map(|case_report| case_report.took).sum());
        let line = format!("  {word} {:<62} {sizes:<10} {took:>7}", self.name);
        writeln!(to, "{}", line.trim_end())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Capability;

    fn case_report(
        group: &'static str,
        name: &'static str,
        nodes: usize,
        result: crate::CaseResult,
    ) -> CaseReport {
        let used_capabilities = vec![Capability::Cut];
        CaseReport { group, name, nodes, result, used_capabilities, took: Duration::from_millis(1500) }
    }

    pub(super) fn report() -> SuiteReport {
        SuiteReport {
            backend: "toy".to_owned(),
            full: false,
            seed: 7,
            took: Duration::from_secs(3),
            case_reports: vec![
                case_report("lifecycle", "it_starts", 1, Ok(())),
                case_report("lifecycle", "it_starts", 3, Err(NotPassed::Failed("it blocks".to_owned()))),
                case_report("log", "it_keeps", 3, Err(NotPassed::Skipped("it has no log".to_owned()))),
            ],
            command_line: "quorate conformance --plugin /x.so".to_owned(),
        }
    }

    #[test]
    fn the_text_has_failures_with_a_command_line_and_reasons_of_skips() {
        let text = report().text(false);
        for line in [
            "Conformance of toy: the short list, on clusters of 1 and 3",
            "lifecycle: 1 passed, 1 FAILED",
            "FAILED it_starts on a cluster of 3:\n  it blocks",
            r#"it needs the capability cut; a backend that lacks it declares that in its configuration: "lacks": {"cut": "why"}"#,
            "again: quorate conformance --plugin /x.so --case it_starts --nodes 3 --seed 7",
            "it has no log:\n    it_keeps",
            "1 passed, 1 FAILED, 1 skipped in 3.0 s; seed 7",
        ] {
            assert!(text.contains(line), "no '{line}' in:\n{text}");
        }
        assert!(!text.contains('\x1b'), "colours without a terminal");
    }

    #[test]
    fn the_json_has_the_result_of_each_case() {
        let json = report().json();
        assert_eq!(json["failed"], 1);
        assert_eq!(json["cases"][1]["reason"], "it blocks");
        assert_eq!(json["cases"][2]["outcome"], "skipped");
    }
}
