//! Decodes and filters records, and formats those that match as lines.

use std::{
    borrow::Cow,
    collections::BTreeSet,
    io::{IsTerminal as _, stdout},
    ops::RangeInclusive,
};

use quorate_schemas::{
    Conditions, DecodedRecord, Field, Format, Matcher, RecordDecoder, RecordInput, Schemas, Verdict,
};

use super::output::{append_details, append_plain_line};
use crate::{
    Error,
    commands::args::{Layout, PrintArgs},
    records::{Outcome, StoredRecord},
    terminal::{escape::escaped_bytes, plural::plural},
};

/// The number of different reasons for unreadable records that are reported.
const REASONS_MAX: usize = 10;
/// The bytes of a record in the report.
const EXCERPT_BYTES: usize = 80;

/// The treatment of a record whose transaction is not committed.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Marks {
    Omitted,
    /// The user has selected `read_uncommitted`, so `produce` writes it.
    Shown,
    /// `produce` does not write it.
    Binding,
}

pub(in crate::commands) struct Formatter {
    layout: Layout,
    is_terminal: bool,
    timestamps: RangeInclusive<i64>,
    /// `None` prints the bytes as they are.
    decoder: Option<RecordDecoder>,
    key_format: Format,
    value_format: Format,
    selection: Selection,
    pub(super) marks: Marks,
}

impl Formatter {
    /// Records are decoded only with `schemas`.
    pub(in crate::commands) fn new(
        args: &PrintArgs,
        layout: Layout,
        topic: &str,
        schemas: Option<&Schemas>,
    ) -> Result<Self, Error> {
        if args.since.zip(args.until).is_some_and(|(since, until)| since >= until) {
            return Err("--since must be earlier than --until".into());
        }
        let (key_format, value_format) = (args.formats.key(), args.formats.value());
        Ok(Self {
            layout,
            is_terminal: stdout().is_terminal(),
            timestamps: args.since.unwrap_or(i64::MIN)..=args.until.map_or(i64::MAX, |until| until - 1),
            decoder: schemas.map(|schemas| schemas.decoder(topic, &key_format, &value_format)).transpose()?,
            key_format,
            value_format,
            selection: Selection::new(args)?,
            marks: Marks::Shown,
        })
    }

    /// A group does not read a skipped record again. So its member prints those on which the filter fails, and neither an
    /// outage of the registry nor a wrong type in the expression loses any.
    pub(super) fn for_member(mut self) -> Self {
        self.selection.keeps_unreadable = true;
        self
    }

    pub(super) fn is_jsonl(&self) -> bool {
        self.layout == Layout::Jsonl
    }

    /// Returns whether [`Formatter::append`] would append the record.
    pub(super) async fn matches(&mut self, partition: i32, stored: &StoredRecord<'_>) -> bool {
        if !self.timestamps.contains(&stored.timestamp) {
            return false;
        }
        match &mut self.decoder {
            Some(decoder) if self.selection.is_set => {
                self.selection.matches(&decoder.decode(input(partition, stored)).await)
            }
            _ => true,
        }
    }

    /// Appends the line of a record. Returns false if the record does not match.
    pub(in crate::commands) async fn append(
        &mut self,
        lines: &mut Vec<u8>,
        partition: i32,
        stored: &StoredRecord<'_>,
        outcome: Outcome,
    ) -> bool {
        if let Some(matches) = self.append_undecoded(lines, partition, stored) {
            return matches;
        }
        let Some(decoder) = &mut self.decoder else { return false };
        let decoded = decoder.decode(input(partition, stored)).await;
        let matches = self.selection.matches(&decoded);
        if matches {
            self.append_decoded(lines, stored, &decoded);
            self.mark(lines, outcome);
        }
        matches
    }

    /// As [`Formatter::append`], without the cost of a future. Returns `None` if the record must be decoded.
    #[inline]
    pub(super) fn append_undecoded(
        &self,
        lines: &mut Vec<u8>,
        partition: i32,
        stored: &StoredRecord<'_>,
    ) -> Option<bool> {
        if !self.timestamps.contains(&stored.timestamp) {
            return Some(false);
        }
        match self.layout {
            _ if self.decoder.is_some() => return None,
            Layout::Details => {
                append_details(lines, partition, stored, (stored.record.key, stored.record.value))
            }
            _ => append_plain_line(lines, stored.record.value, self.is_terminal),
        }
        Some(true)
    }

    /// Adds the outcome of its transaction to the last line, unless that has only a value.
    fn mark(&self, lines: &mut Vec<u8>, outcome: Outcome) {
        let outcome = match outcome {
            _ if self.marks == Marks::Omitted => return,
            Outcome::Committed => return,
            Outcome::Aborted => "aborted",
            Outcome::Open | Outcome::Unknown => "unfinished",
        };
        match self.layout {
            Layout::Value => {}
            Layout::Details => append_column(lines, &format!("transaction {outcome}")),
            Layout::Jsonl => {
                let binding = if self.marks == Marks::Binding { ",\"committed\":false" } else { "" };
                lines.truncate(lines.len().saturating_sub("}\n".len()));
                lines.extend_from_slice(format!(",\"transaction\":\"{outcome}\"{binding}}}\n").as_bytes());
            }
        }
    }

    fn append_decoded(&self, lines: &mut Vec<u8>, stored: &StoredRecord<'_>, decoded: &DecodedRecord<'_>) {
        let DecodedRecord { partition, offset, key, value, .. } = decoded;
        match self.layout {
            Layout::Value => {
                if let Some(problem) = remark("value", value) {
                    errorln!("quorate: partition {partition}, offset {offset}: {problem}");
                }
                // Bytes that should have been JSON must not break the lines of a pipe.
                let escapes = self.is_terminal || value.problem().is_some();
                append_plain_line(lines, shown(value, &self.value_format).as_deref(), escapes);
            }
            Layout::Details => {
                let texts = (shown(key, &self.key_format), shown(value, &self.value_format));
                append_details(lines, *partition, stored, (texts.0.as_deref(), texts.1.as_deref()));
                for (name, field) in [("key", key), ("value", value)] {
                    if let Some(problem) = remark(name, field) {
                        append_column(lines, &problem);
                    }
                }
            }
            Layout::Jsonl => append_plain_line(lines, Some(decoded.json_line().as_bytes()), false),
        }
    }
}

/// Applies `--filter` and `--contains`, and reports the records that they cannot read. Prints its totals on drop, however the
/// command ends.
struct Selection {
    is_set: bool,
    keeps_unreadable: bool,
    matcher: Matcher,
    flag: &'static str,
    unreadable: u64,
    reported: BTreeSet<String>,
}

impl Selection {
    fn new(args: &PrintArgs) -> Result<Self, Error> {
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
    fn matches(&mut self, record: &DecodedRecord<'_>) -> bool {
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

fn input<'a>(partition: i32, stored: &StoredRecord<'a>) -> RecordInput<'a> {
    RecordInput::new(partition, stored.offset, stored.timestamp, stored.record)
}

fn remark(name: &str, field: &Field<'_>) -> Option<String> {
    problem(name, field).or_else(|| Some(format!("{name} decoded, but {}", field.warning()?)))
}

/// The reason why a key or a value is not decoded, with the id of its schema.
fn problem(name: &str, field: &Field<'_>) -> Option<String> {
    let problem = field.problem()?;
    let id = field.schema_id().map(|id| format!(" with schema id {id}")).unwrap_or_default();
    Some(format!("{name}{id} not decoded: {problem}"))
}

/// The decoded text of a field. Text and JSON that were only detected keep their bytes, as without decoding.
fn shown<'a>(field: &'a Field<'_>, format: &Format) -> Option<Cow<'a, [u8]>> {
    let is_detected = *format == Format::Auto && matches!(field.format(), "text" | "json");
    let text = if is_detected || field.problem().is_some() { None } else { field.text() };
    match text {
        Some(Cow::Borrowed(text)) => Some(text.as_bytes().into()),
        Some(Cow::Owned(text)) => Some(text.into_bytes().into()),
        None => field.bytes().map(Cow::Borrowed),
    }
}

/// Adds a column to the last line.
fn append_column(lines: &mut Vec<u8>, text: &str) {
    lines.pop();
    lines.push(b'\t');
    append_plain_line(lines, Some(text.as_bytes()), true);
}
