//! The fields in which a record is typed, and their encoding.

use maud::{Markup, html};
use quorate_client::{
    AttemptError,
    records::{Header, Producer, parse_header},
};
use quorate_metadata::security::Operation;
use quorate_protocol::{
    bodies::{MetadataRequest, metadata_request::MetadataRequestTopic, topic_name},
    builder::NewRecord,
    errors::ErrorCode,
};
use quorate_schemas::{Format, IsolatedEncoder, Part};

use super::{
    formats::{self, Formats},
    row,
};
use crate::{action::Done, command::Command, context::Context, error::Error, params::Params, ui::Field};

/// A request has room for a million, which would occupy the thread for seconds.
pub(super) const HEADERS_MAX: usize = 1000;
/// The format of the subject `TOPIC-key` or `TOPIC-value`.
pub(super) const SUBJECT: &str = "registry";

/// The name of the menu with the format in which a part is written.
pub(super) fn format_field(part: Part) -> &'static str {
    if part == Part::Key { "key-encoding" } else { "value-encoding" }
}

/// `own` has the formats of an edited record's key and value, which the menus offer if they are schema ids.
pub(super) fn fields(context: &Context, own: [&str; 2]) -> Markup {
    let Context { params, schemas, .. } = context;
    let menu = |part, label, own: &str| {
        let own_label = own.strip_prefix("id:").map(|id| format!("The record's schema, id {id}"));
        let mut first = vec![("", "Text")];
        first.extend(own_label.as_deref().map(|label| (own, label)));
        first.extend(schemas.has_registry().then_some((SUBJECT, "JSON, by the topic's subject")));
        formats::menu((format_field(part), label), params, &first, schemas)
    };
    html! {
        div.fields {
            (Field::text("key", "Key", params.text("key")).hint("Empty for no key."))
            (menu(Part::Key, "Key format", own[0]))
        }
        (Field::area("value", "Value", params.text("value")))
        div.fields.value-format {
            (menu(Part::Value, "Value format", own[1]))
            @if schemas.has_registry() {
                (Field::text("message", "Protobuf message", params.text("message")).placeholder("the first of the schema"))
            }
        }
        (Field::checkbox("crlf", "End lines with CRLF instead of LF", params.has("crlf")))
        (Field::checkbox("tombstone", "Tombstone", params.has("tombstone"))
            .hint("A null value, which deletes the key from a compacted topic."))
        (Field::area("headers", "Headers", params.text("headers")).hint("One name=value on each line. A name may be repeated."))
    }
}

pub(super) fn command(params: &Params, quorate: Command, topic: &str, partition: &str) -> String {
    let (key, value) = (text(params, Part::Key), text(params, Part::Value));
    let format =
        |part, text: &Option<String>| text.as_ref().map(|_| format_name(params, part)).unwrap_or_default();
    let formats = [format(Part::Key, &key), format(Part::Value, &value)];
    let mut command = quorate.words("produce").operand(topic).option("--partition", partition.trim());
    let [mut key_format, mut value_format] = formats.clone();
    if formats.iter().any(|name| name.parse().is_ok_and(|format: Format| format.needs_registry())) {
        command = command.schema_registry();
        // With a registry, the command's default is the subject.
        for (format, text) in [(&mut key_format, &key), (&mut value_format, &value)] {
            if format.is_empty() && text.is_some() {
                *format = Format::Text.to_string();
            }
        }
    }
    let command = command.option("--key-format", key_format).option("--value-format", value_format);
    let command = command.option("--key", key.unwrap_or_default());
    let command = header_lines(params).fold(command, |command, header| command.option("--header", header));
    match value {
        Some(value) => command.value("--value", &value).to_string(),
        None => command.flag("--tombstone", true).to_string(),
    }
}

/// The typed key or value; `None` for null.
pub(super) fn text(params: &Params, part: Part) -> Option<String> {
    if part == Part::Key {
        return params.get("key").map(str::to_owned);
    }
    // A text area has only LF, and the browser submits each as CRLF.
    let typed = params.text("value").replace("\r\n", "\n");
    (!params.has("tombstone")).then(|| if params.has("crlf") { typed.replace('\n', "\r\n") } else { typed })
}

pub(super) fn format_name(params: &Params, part: Part) -> String {
    match (params.text(format_field(part)), params.text("message").trim()) {
        (SUBJECT, message) if part == Part::Value && !message.is_empty() => format!("{SUBJECT}#{message}"),
        (name, _) => name.to_owned(),
    }
}

/// The bytes of the typed key or value. See [`IsolatedEncoder::encode`] for `original`, whose format is `own`.
pub(super) async fn encode(
    context: &mut Context,
    topic: &str,
    part: Part,
    format: &Format,
    original: Option<(&[u8], usize)>,
    own: Option<Format>,
) -> Result<Option<Vec<u8>>, Error> {
    let Some(text) = text(&context.params, part) else { return Ok(None) };
    if *format == Format::Auto {
        return Ok(Some(text.into_bytes()));
    }
    // The errors of an encoder reveal its schema.
    check_write(context, topic).await?;
    let failed = |problem| format!("nothing was written: the {} is not encoded: {problem}", part.name());
    let encoder = match IsolatedEncoder::new(&context.schemas, topic, part, format).await {
        Ok(encoder) => encoder,
        // After an outage, the next query fails at once.
        Err(problem)
            if format.needs_registry() && context.schemas.has_subject(topic, part).await.is_err() =>
        {
            return Err(Error::unavailable(failed(problem)));
        }
        Err(problem) => return Err(Error::invalid(failed(problem))),
    };
    let own = match own.filter(|own| original.is_some() && own != format) {
        Some(own) => Some(IsolatedEncoder::new(&context.schemas, topic, part, &own).await.map_err(failed)?),
        None => None,
    };
    encoder.encode(text, original, own).await.map(Some).map_err(|problem| Error::invalid(failed(problem)))
}

/// Fails unless the visitor may write to the topic (KIP-430).
pub(super) async fn check_write(context: &mut Context, topic: &str) -> Result<(), Error> {
    let request = MetadataRequest::default()
        .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(topic_name(topic)))]))
        .with_allow_auto_topic_creation(false)
        .with_include_topic_authorized_operations(true);
    let checked = context.cluster.with_retries(async |cluster| {
        cluster.topic(topic, false).await?;
        let operations =
            cluster.send(&request).await?.topics.pop().map(|found| found.topic_authorized_operations);
        let may_write = operations.is_some_and(|bits| bits & (1 << Operation::Write.code()) != 0);
        let code = if may_write { ErrorCode::NONE } else { ErrorCode::TOPIC_AUTHORIZATION_FAILED };
        AttemptError::check(code, &format!("topic '{topic}'"), None)
    });
    Ok(checked.await?)
}

/// A line that `known` has stands for its header.
pub(super) fn headers(params: &Params, known: &[(String, Header)]) -> Result<Vec<Header>, Error> {
    let mut headers = Vec::new();
    for (line, number) in header_lines(params).zip(1..) {
        let header = known.iter().find(|(known, _)| known == line).map(|(_, header)| header.clone());
        let header = header.or_else(|| parse_header(line));
        headers.push(header.ok_or_else(|| Error::invalid(format!("header {number} is not name=value")))?);
    }
    if headers.len() > HEADERS_MAX {
        return Err(Error::invalid(format!("the form takes at most {HEADERS_MAX} headers")));
    }
    Ok(headers)
}

/// Writes the record, and leads to its page, on which it is read in `formats`.
pub(super) async fn write(
    context: &mut Context,
    (topic, partition): (&str, Option<i32>),
    record: NewRecord,
    formats: &Formats,
) -> Result<Done, Error> {
    let mut producer = Producer::new(&mut context.cluster, topic, partition);
    producer.try_write(vec![record]).await?;
    let written = producer.written().first_key_value();
    let (&partition, written) = written.ok_or_else(|| "the leader has not returned an offset".to_owned())?;
    let notice =
        format!("The record is written to partition {partition} at offset {}.", written.first_offset);
    Ok(Done { location: row::url("/record", topic, (partition, written.first_offset), formats), notice })
}

/// The formats that read what these have written.
pub(super) fn reading(key: Format, value: Format) -> Formats {
    let reading = |format: Format| match format {
        Format::Text | Format::Json | Format::Hex | Format::Base64 => Format::Auto,
        _ if format.needs_registry() => Format::Auto,
        _ => format,
    };
    Formats { key: reading(key), value: reading(value) }
}

fn header_lines(params: &Params) -> impl Iterator<Item = &str> {
    params.text("headers").lines().filter(|line| !line.is_empty()).take(HEADERS_MAX + 1)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

        #[test]
        fn headers_are_read_as_they_were_typed(typed in vec(("[ab é]{0,3}", "[ab= é]{0,5}"), 0..5), end in "(\r?\n){1,2}") {
            let lines = Vec::from_iter(typed.iter().map(|(name, value)| format!("{name}={value}")));
            let params = Params::of(&[("headers", &lines.join(&end))]);
            let expected = Vec::from_iter(typed.into_iter().map(|(name, value)| (name.into_bytes(), Some(value.into_bytes()))));
            prop_assert_eq!(headers(&params, &[]).unwrap(), expected);
        }
    }

    #[test]
    fn the_record_and_the_command_have_the_typed_value() {
        for (fields, value, arguments) in [
            ("value=%0D%0Aa%0D%0A", Some("\na\n"), "--value '\na\n'"),
            ("value=&key=-k", Some(""), "--key=-k --value ''"),
            (
                "value=v&tombstone=on&value-encoding=registry&headers=h=1%0D%0A%0D%0Ah=",
                None,
                "--header 'h=1' --header 'h=' --tombstone",
            ),
            (
                "key=1&key-encoding=registry&value=v",
                Some("v"),
                "--schema-registry r --key-format registry --value-format text --key 1 --value v",
            ),
        ] {
            let params = Params::parse(fields.as_bytes()).unwrap();
            assert_eq!(text(&params, Part::Value).as_deref(), value);
            let quorate = Command::default().with_registry(Some("r".to_owned()));
            assert_eq!(command(&params, quorate, "t", ""), format!("quorate produce t {arguments}"));
        }
        let params = Params::of(&[("value", "a\r\nb\n"), ("crlf", "on")]);
        assert_eq!(text(&params, Part::Value).unwrap(), "a\r\nb\r\n");
    }

    #[test]
    fn invalid_or_too_many_headers_are_rejected() {
        let error = |lines: &str| headers(&Params::of(&[("headers", lines)]), &[]).unwrap_err().message;
        assert_eq!(error("a=1\nb"), "header 2 is not name=value");
        assert_eq!(error(&"=\n".repeat(1_000_000)), "the form takes at most 1000 headers");
    }
}
