//! Applies `--filter` and `--contains`, and reports the records that they cannot read.

use std::collections::BTreeSet;

use quorate_schemas::{Conditions, DecodedRecord, Matcher, Verdict};

use super::formatter::problem;
use crate::{
    Error,
    commands::args::PrintArgs,
    terminal::{escape::escaped_bytes, plural::plural},
};

/// The number of different reasons that are reported.
const REASONS_MAX: usize = 10;
/// The bytes of a record in the report.
const EXCERPT_BYTES: usize = 80;

/// Prints its totals on drop, however the command ends.
pub(super) struct Selection {
    pub(super) is_set: bool,
    pub(super) keeps_unreadable: bool,
    matcher: Matcher,
    flag: &'static str,
    unreadable: u64,
    reported: BTreeSet<String>,
}

impl Selection {
    pub(super) fn new(args: &PrintArgs) -> Result<Self, Error> {
        let mut conditions = Conditions::default();
        (conditions.text, conditions.expression) = (args.contains.clone(), args.filter.clone());
        Ok(Self {
            is_set: args.has_filter(),
            keeps_unreadable: false,
            matcher: Matcher::new(&conditions).map_err(|problem| format!("--filter: {problem}"))?,
            flag: if args.filter.is_some() { "--filter" } else { "--contains" },
            unreadable: 0,
            reported: BTreeSet::new(),
        })
    }

    /// Returns whether the record is printed.
    pub(super) fn matches(&mut self, record: &DecodedRecord<'_>) -> bool {
        let failure = match self.matcher.check(record) {
            Verdict::Unreadable(failure) => failure,
            verdict => return verdict == Verdict::Match(()),
        };
        self.unreadable += 1;
        let mut fields = [("value", &record.value), ("key", &record.key)].into_iter();
        let undecoded = fields.find_map(|(name, field)| Some((problem(name, field)?, field.bytes())));
        let (reason, bytes) = undecoded.unwrap_or((failure, None));
        // The rest of a reason often quotes the record.
        if self.reported.len() < REASONS_MAX && self.reported.insert(reason.split(": ").take(2).collect()) {
            let (DecodedRecord { partition, offset, .. }, flag, action) = (record, self.flag, self.action());
            let excerpt = bytes.map(|bytes| escaped_bytes(bytes.get(..EXCERPT_BYTES).unwrap_or(bytes)));
            let bytes = excerpt.map(|excerpt| format!("; it begins with {excerpt}")).unwrap_or_default();
            errorln!(
                "quorate: records on which {flag} fails are {action}, as offset {offset} of partition {partition}: {reason}{bytes}"
            );
            if self.reported.len() == REASONS_MAX {
                errorln!("quorate: further failures of {flag} are not reported");
            }
        }
        self.keeps_unreadable
    }

    fn action(&self) -> &'static str {
        if self.keeps_unreadable { "printed" } else { "skipped" }
    }
}

impl Drop for Selection {
    fn drop(&mut self) {
        if self.unreadable > 0 {
            errorln!(
                "quorate: {} {} that {} could not read",
                self.action(),
                plural(self.unreadable, "record"),
                self.flag
            );
        }
        self.matcher.take_presence().warning().inspect(|warning| errorln!("quorate: {warning}"));
    }
}
