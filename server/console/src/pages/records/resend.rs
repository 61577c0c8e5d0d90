//! The forms that write a record again, unchanged or edited.

use maud::{Markup, html};
use quorate_client::records::{Header, Outcome, parse_header};
use quorate_protocol::{
    builder::NewRecord,
    records::{Record, RecordHeader},
};
use quorate_schemas::{FieldView, Format, Part, View};

use super::{
    content, draft, formats,
    lookup::{self, Address, Found},
};
use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    params::Params,
    ui::{self, Field, Form, Page, Section, Tone},
};

/// The form that writes a copy of a record. The bytes do not pass through the browser.
pub(super) const SEND: Action = action!(send_page, send_command, send);

/// Each takes about 50 bytes of memory, and a record has room for millions.
const COPIED_HEADERS_MAX: usize = 100_000;

/// The hidden field of a record whose transaction is not committed.
const UNCOMMITTED: &str = "uncommitted";
/// The hidden field with the key before an edit.
const ORIGINAL_KEY: &str = "original-key";

/// The topic and the partition to write to. An empty partition is that of the key.
fn target(params: &Params) -> (&str, &str) {
    let topic = params.get("to").map_or(params.text("topic"), str::trim);
    let is_same_key = !params.has(ORIGINAL_KEY) || params.text(ORIGINAL_KEY) == params.text("key");
    match params.text("to-partition").trim() {
        "" if topic == params.text("topic") && is_same_key => (topic, params.text("partition").trim()),
        partition => (topic, partition),
    }
}

fn parse_target(params: &Params) -> Result<(String, Option<i32>), Error> {
    let (topic, partition) = target(params);
    let target = Params::of(&[("topic", topic), ("partition", partition)]);
    Ok((target.required("topic")?.to_owned(), target.number("partition")?))
}

/// The page of a form that sends a record, with the fields of its target.
fn form_page(
    params: &Params,
    (address, found): (&Address, &Found),
    (title, form): (&str, &Form),
    fields: Markup,
) -> Page {
    let fields = html! {
        @if found.outcome != Outcome::Committed {
            (ui::hidden(UNCOMMITTED, "on"))
            (ui::notice(Tone::Warning, "The transaction of this record has not been committed. Every consumer will read the new record."))
        }
        div.fields {
            (Field::text("to", "Topic", params.get("to").unwrap_or(&address.topic)).required())
            (Field::number("to-partition", "Partition", params.text("to-partition"))
                .hint("Empty for the same partition. With another topic or key, the hash of the key selects it."))
        }
        (fields)
    };
    Page::new(Section::Topics, title)
        .crumb(&address.topic, &address.list_url())
        .crumb(&address.title(), &address.url("/record"))
        .asset("records.css")
        .fixed(ui::form(form, "Send", &address.url("/record"), fields))
}

async fn send_page(context: &mut Context, mut form: Form) -> Result<Page, Error> {
    let address = Address::parse(&context.params)?;
    let found = address.require(context).await?;
    if found.outcome != Outcome::Committed {
        context.params.merge(Params::of(&[(UNCOMMITTED, "on")]));
        form.command = send_command(&context.params, context.command());
    }
    let record = found.copy.stored().record;
    let size = |field: Option<&[u8]>| field.map_or_else(|| "null".to_owned(), |bytes| ui::size(bytes.len()));
    let fields = html! {
        (Field::checkbox("timestamp", "Keep the timestamp", context.params.has("timestamp"))
            .hint("Otherwise the copy has the current time."))
        p {
            "The copy has exactly the same key (" (size(record.key)) "), value (" (size(record.value)) ") and headers ("
            (ui::number(record.headers.len())) "). "
            a href=(address.url("/record/edit")) { "Edit it first" }
        }
    };
    Ok(form_page(&context.params, (&address, &found), ("Send again", &form), fields))
}

fn send_command(params: &Params, quorate: Command) -> String {
    let (topic, partition) = target(params);
    let produce = quorate.clone().words("produce").operand(topic).option("--input", "jsonl");
    let produce = produce.option("--partition", partition).flag("--repartition", partition.is_empty());
    let produce = produce
        .flag("--new-timestamps", !params.has("timestamp"))
        .flag("--keep-uncommitted", params.has(UNCOMMITTED));
    format!("{} | {produce}", lookup::consume(params, quorate).flag("--json", true))
}

async fn send(context: &mut Context) -> Result<Done, Error> {
    let (address, (topic, partition)) = (Address::parse(&context.params)?, parse_target(&context.params)?);
    let found = address.require(context).await?;
    let stored = found.copy.stored();
    if stored.record.headers.len() > COPIED_HEADERS_MAX {
        return Err(Error::invalid(format!(
            "the record has more than {COPIED_HEADERS_MAX} headers: run the command instead"
        )));
    }
    let headers = stored.record.headers.map(|header| (header.name.into(), header.value.map(Vec::from)));
    let record = NewRecord {
        timestamp: if context.params.has("timestamp") { stored.timestamp } else { context.clock.wall_ms() },
        key: stored.record.key.map(Vec::from),
        value: stored.record.value.map(Vec::from),
        headers: headers.collect(),
    };
    draft::write(context, (&topic, partition), record, &address.formats).await
}

/// The form that writes a changed copy of a record. A key, a value or a header that is not changed keeps its bytes.
pub(super) const EDIT: Action = action!(edit_page, edit_command, edit);

/// The page has the text twice, and a browser submits it in up to three times as many bytes.
const TEXT_BYTES_MAX: usize = 512 << 10;

/// A key or a value as the form shows it.
#[derive(Default)]
struct Editable {
    text: String,
    format: Format,
}

impl Editable {
    /// Text if a browser returns it unchanged, and otherwise hex.
    fn of_bytes(bytes: &[u8], part: Part) -> Self {
        let is_kept = |text: &&str| match part {
            Part::Key => !text.contains(['\0', '\r', '\n']),
            _ => {
                !text.contains('\0')
                    && (!text.contains('\r') || !text.replace("\r\n", "").contains(['\r', '\n']))
            }
        };
        match str::from_utf8(bytes).ok().filter(is_kept) {
            Some(text) => Self { text: text.to_owned(), format: Format::Auto },
            None => Self { text: content::hex(bytes).replace(' ', ""), format: Format::Hex },
        }
    }

    /// `None` if the field is not decoded, or cannot be encoded in the same way.
    fn of_decoded(field: &FieldView, read_as: &Format) -> Option<Self> {
        let format = match (&field.schema_id, read_as) {
            (_, format) if format.file().is_some() => format.clone(),
            // The equivalent command could not write an id into a header.
            (Some(id), _) if field.prefix_bytes > 0 => {
                let message = field.message.as_ref().map(|name| format!("#{name}")).unwrap_or_default();
                format!("id:{id}{message}").parse().ok()?
            }
            (_, Format::Auto | Format::Schema { .. }) => return None,
            (_, format) => format.clone(),
        };
        Some(Self { text: field.text.clone()?.0, format })
    }
}

/// The record that is edited.
struct Original {
    found: Found,
    /// The fields of the unchanged form.
    fields: Params,
    /// With their lines in the form.
    headers: Vec<(String, Header)>,
    /// The bytes before the payload, for a key and a value that are edited as decoded.
    prefixes: [Option<usize>; 2],
    /// The reason why a field is shown as hex.
    problem: Option<String>,
}

impl Original {
    async fn read(context: &mut Context, address: &Address) -> Result<Self, Error> {
        let mut decoder = address.decoder(context)?;
        let found = address.require(context).await?;
        let too_large = || {
            Error::invalid(format!(
                "the form takes at most {} of text and {} headers: export the record, edit the file and run 'quorate produce --input jsonl'",
                ui::size(TEXT_BYTES_MAX),
                draft::HEADERS_MAX
            ))
        };
        let record = found.copy.stored().record;
        if record.headers.len() > draft::HEADERS_MAX || found.copy.bytes() > TEXT_BYTES_MAX {
            return Err(too_large());
        }
        // A text that is cut is too large.
        let mut view = View::up_to(TEXT_BYTES_MAX + size_of::<char>());
        view.indents_value = true;
        let decoded = found.decoded(&mut decoder, &view).await;
        let (late, decoded) = (decoded.as_ref().err().cloned(), decoded.ok().flatten().unwrap_or_default());
        let problem = late.or(decoded.value.problem.clone()).or(decoded.key.problem.clone());
        let key = Editable::of_decoded(&decoded.key, &address.formats.key);
        let value = Editable::of_decoded(&decoded.value, &address.formats.value);
        let prefixes = [(&key, &decoded.key), (&value, &decoded.value)]
            .map(|(shown, field)| shown.as_ref().map(|_| field.prefix_bytes));
        let headers = Vec::from_iter(record.headers.map(header_line));
        let fields = unchanged_fields(&record, key, value, &headers);
        if fields.pairs().map(|(_, text)| text.len()).sum::<usize>() > TEXT_BYTES_MAX {
            return Err(too_large());
        }
        Ok(Self { found, fields, headers, prefixes, problem })
    }

    /// The bytes of the submitted key or value, and its format.
    async fn encode(
        &self,
        context: &mut Context,
        topic: &str,
        part: Part,
    ) -> Result<(Option<Vec<u8>>, Format), Error> {
        let (params, record) = (&context.params, self.found.copy.stored().record);
        let (name, own_name) = (draft::format_name(params, part), draft::format_name(&self.fields, part));
        let is_own_format = name == own_name;
        // The record's own schema id is the only one that a visitor can use.
        let own = own_name.parse::<Format>().ok();
        let format = own.clone().filter(|_| is_own_format).map_or_else(|| formats::parse(part, &name), Ok);
        let format = format.map_err(|error| match &self.problem {
            Some(problem) => Error::unavailable(format!("nothing was written: {problem}")),
            None => error,
        })?;
        let [of_key, of_value] = self.prefixes;
        let (bytes, prefix) = if part == Part::Key { (record.key, of_key) } else { (record.value, of_value) };
        if is_own_format && draft::text(params, part) == draft::text(&self.fields, part) {
            return Ok((bytes.map(Vec::from), format));
        }
        let original = bytes.zip(prefix).filter(|_| is_own_format || format.needs_registry());
        Ok((draft::encode(context, topic, part, &format, original, own).await?, format))
    }
}

fn unchanged_fields(
    record: &Record<'_>,
    key: Option<Editable>,
    value: Option<Editable>,
    headers: &[(String, Header)],
) -> Params {
    let key = key.unwrap_or_else(|| Editable::of_bytes(record.key.unwrap_or_default(), Part::Key));
    let value = value.unwrap_or_else(|| Editable::of_bytes(record.value.unwrap_or_default(), Part::Value));
    let (key_format, value_format) = (formats::name(&key.format), formats::name(&value.format));
    let lines = Vec::from_iter(headers.iter().map(|(line, _)| line.as_str())).join("\n");
    let mut fields = vec![
        ("key", key.text.as_str()),
        ("value", &value.text),
        ("headers", &lines),
        (draft::format_field(Part::Key), &key_format),
        (draft::format_field(Part::Value), &value_format),
    ];
    fields.extend(record.value.is_none().then_some(("tombstone", "on")));
    fields.extend(value.text.contains('\r').then_some(("crlf", "on")));
    Params::of(&fields)
}

/// Escapes the bytes that a line cannot have. A null value has no `=`.
fn header_line(RecordHeader { name, value }: RecordHeader<'_>) -> (String, Header) {
    let shown = |bytes: &[u8]| match str::from_utf8(bytes) {
        Ok(text) if !text.contains(['\0', '\r', '\n']) => text.to_owned(),
        _ => bytes.escape_ascii().to_string(),
    };
    let line = match value {
        Some(value) => format!("{}={}", shown(name), shown(value)),
        None => format!("{} (null)", shown(name)),
    };
    (line, (name.into(), value.map(Vec::from)))
}

async fn edit_page(context: &mut Context, mut form: Form) -> Result<Page, Error> {
    let address = Address::parse(&context.params)?;
    let original = Original::read(context, &address).await?;
    if !context.params.has(Form::ID_FIELD) {
        context.params.merge(original.fields.clone());
        form.command = edit_command(&context.params, context.command());
    }
    let is_escaped = |(line, header): &(String, Header)| parse_header(line).as_ref() != Some(header);
    let own = [Part::Key, Part::Value].map(|part| original.fields.text(draft::format_field(part)));
    let fields = html! {
        @if let Some(problem) = &original.problem {
            (ui::notice(Tone::Warning, html! { "The record is not decoded: " (ui::message(problem)) }))
        }
        (ui::hidden(ORIGINAL_KEY, original.fields.text("key")))
        (draft::fields(context, own))
        @if original.headers.iter().any(is_escaped) {
            (ui::notice(Tone::Info, "Some headers are null or no plain text. The form keeps their bytes while their lines are unchanged. The command does not."))
        }
    };
    Ok(form_page(&context.params, (&address, &original.found), ("Edit and send", &form), fields))
}

fn edit_command(params: &Params, quorate: Command) -> String {
    let (topic, partition) = target(params);
    draft::command(params, quorate, topic, partition)
}

async fn edit(context: &mut Context) -> Result<Done, Error> {
    let (address, (topic, partition)) = (Address::parse(&context.params)?, parse_target(&context.params)?);
    let original = Original::read(context, &address).await?;
    let mut headers = draft::headers(&context.params, &original.headers)?;
    let (key, key_format) = original.encode(context, &topic, Part::Key).await?;
    let (value, value_format) = original.encode(context, &topic, Part::Value).await?;
    // Deserializers would prefer the header to the id before the payload.
    for (part, format) in [(Part::Key, &key_format), (Part::Value, &value_format)] {
        headers.retain(|(name, _)| !format.needs_registry() || name != part.schema_id_header());
    }
    let record = NewRecord { timestamp: context.clock.wall_ms(), key, value, headers };
    draft::write(context, (&topic, partition), record, &draft::reading(key_format, value_format)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_keeps_its_partition_only_with_its_topic_and_its_key() {
        for (fields, expected) in [
            ("", ("t", Some(3))),
            ("to=t&original-key=a&key=a", ("t", Some(3))),
            ("to=t&original-key=a&key=b", ("t", None)),
            ("to=+u+", ("u", None)),
            ("to=u&to-partition=1", ("u", Some(1))),
        ] {
            let params = Params::parse(format!("topic=t&partition=3&{fields}").as_bytes()).unwrap();
            let (topic, partition) = parse_target(&params).unwrap();
            assert_eq!((topic.as_str(), partition), expected, "{fields}");
        }
    }

    #[test]
    fn bytes_that_a_browser_would_change_are_edited_as_hex() {
        let is_hex = |bytes: &[u8], part| Editable::of_bytes(bytes, part).format == Format::Hex;
        for text in ["", "a\nb", "a\r\nb\r\n", "\u{1b}ä"] {
            assert!(!is_hex(text.as_bytes(), Part::Value), "{text:?}");
        }
        for bytes in [&b"\0"[..], b"a\r", b"a\r\nb\n", b"\xff"] {
            assert!(is_hex(bytes, Part::Value), "{bytes:?}");
        }
        assert_eq!(Editable::of_bytes(b"a\n", Part::Key).text, "610a");
    }
}
