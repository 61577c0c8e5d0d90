//! The report as JUnit XML: a test suite for each group, and a test case for each case and cluster size.

use std::{
    fmt::{self, Write as _},
    time::Duration,
};

use super::{Counts, SuiteReport, rule};
use crate::{NotPassed, runner::CaseReport};

/// Limits each text. A reason may quote a snapshot, and XML parsers reject attributes of several megabytes.
const TEXT_CHARS_MAX: usize = 16_384;

impl SuiteReport {
    /// The report in JUnit XML, for CI systems.
    #[must_use]
    pub fn junit(&self) -> String {
        let mut xml = String::new();
        // Writing to a String cannot fail.
        let _ = self.write_junit(&mut xml);
        xml
    }

    fn write_junit(&self, to: &mut String) -> fmt::Result {
        writeln!(to, r#"<?xml version="1.0" encoding="UTF-8"?>"#)?;
        let backend = Escaped(&self.backend);
        writeln!(to, r#"<testsuites name="Conformance of {backend}" {}>"#, totals(self.counts(), self.took))?;
        for (group, rows) in self.groups() {
            let cases = || rows.iter().flat_map(|row| row.case_reports.iter().copied());
            let counts = Counts::of(cases());
            let totals = totals(counts, cases().map(|case| case.took).sum());
            writeln!(to, r#"  <testsuite name="{}" {totals} skipped="{}">"#, Escaped(group), counts.skipped)?;
            cases().try_for_each(|case| self.write_test_case(to, case))?;
            writeln!(to, "  </testsuite>")?;
        }
        writeln!(to, "</testsuites>")
    }

    fn write_test_case(&self, to: &mut String, case: &CaseReport) -> fmt::Result {
        let (group, name, nodes) = (Escaped(case.group), Escaped(case.name), case.nodes);
        let time = case.took.as_secs_f64();
        write!(
            to,
            r#"    <testcase classname="conformance.{group}" name="{name}[nodes={nodes}]" time="{time:.3}">"#
        )?;
        match &case.result {
            Ok(()) => {}
            Err(NotPassed::Skipped(reason)) => write!(to, r#"<skipped message="{}"/>"#, Escaped(reason))?,
            Err(NotPassed::Failed(reason)) => {
                // Some CI systems show only the attribute, others only the text.
                writeln!(to, r#"<failure type="conformance" message="{0}">{0}"#, Escaped(reason))?;
                if let Some(rule) = rule(case.name) {
                    writeln!(to, "the rule: {}", Escaped(rule))?;
                }
                write!(to, "again: {}</failure>", Escaped(&self.command_line_of(case)))?;
            }
        }
        writeln!(to, "</testcase>")
    }
}

fn totals(Counts { passed, failed, skipped }: Counts, took: Duration) -> String {
    let (tests, time) = (passed + failed + skipped, took.as_secs_f64());
    format!(r#"tests="{tests}" failures="{failed}" errors="0" time="{time:.3}""#)
}

/// Any text as the value of an attribute or the content of an element.
struct Escaped<'a>(&'a str);

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut characters = self.0.chars();
        for character in characters.by_ref().take(TEXT_CHARS_MAX) {
            match character {
                '&' => f.write_str("&amp;")?,
                '<' => f.write_str("&lt;")?,
                '>' => f.write_str("&gt;")?,
                '"' => f.write_str("&quot;")?,
                // A parser replaces literal ones in an attribute by spaces.
                '\t' | '\n' | '\r' => write!(f, "&#{};", u32::from(character))?,
                // XML 1.0 forbids most of these even as character references.
                '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{fffe}' | '\u{ffff}' => {
                    write!(f, "{}", character.escape_unicode())?
                }
                _ => f.write_char(character)?,
            }
        }
        match characters.count() {
            0 => Ok(()),
            omitted => write!(f, "… ({omitted} more)"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::tests::report, *};

    #[test]
    fn the_report_has_counts_failures_and_reasons_of_skips() {
        let expected = r#"<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="Conformance of toy" tests="3" failures="1" errors="0" time="3.000">
  <testsuite name="lifecycle" tests="2" failures="1" errors="0" time="3.000" skipped="0">
    <testcase classname="conformance.lifecycle" name="it_starts[nodes=1]" time="1.500"></testcase>
    <testcase classname="conformance.lifecycle" name="it_starts[nodes=3]" time="1.500"><failure type="conformance" message="it blocks">it blocks
again: quorate conformance --plugin /x.so --case it_starts --nodes 3 --seed 7</failure></testcase>
  </testsuite>
  <testsuite name="log" tests="1" failures="0" errors="0" time="1.500" skipped="1">
    <testcase classname="conformance.log" name="it_keeps[nodes=3]" time="1.500"><skipped message="it has no log"/></testcase>
  </testsuite>
</testsuites>
"#;
        assert_eq!(report().junit(), expected);
    }

    #[test]
    fn no_text_of_a_backend_becomes_markup() {
        let text = "<a b=\"&\">]]>\0\u{1b}\n\u{ffff}\u{1f980}";
        let mut report = SuiteReport { backend: text.to_owned(), command_line: text.to_owned(), ..report() };
        report.case_reports[1].result = Err(NotPassed::Failed(text.to_owned()));
        report.case_reports[2].result = Err(NotPassed::Skipped(text.to_owned()));
        let escaped = "&lt;a b=&quot;&amp;&quot;&gt;]]&gt;\\u{0}\\u{1b}&#10;\\u{ffff}\u{1f980}";
        assert_eq!(report.junit().matches(escaped).count(), 5);
    }

    #[test]
    fn every_character_becomes_valid_xml() {
        let is_valid =
            |character| matches!(character, ' '..='\u{fffd}' | '\u{10000}'..) && !"<>\"".contains(character);
        for character in ('\0'..='\u{10000}').chain([char::MAX]) {
            assert!(Escaped(&character.to_string()).to_string().chars().all(is_valid), "{character:?}");
        }
    }

    #[test]
    fn a_long_text_is_cut_between_characters() {
        let cut = Escaped(&"&\u{fc}".repeat(TEXT_CHARS_MAX)).to_string();
        assert!(cut.ends_with("&amp;\u{fc}… (16384 more)"));
    }
}
