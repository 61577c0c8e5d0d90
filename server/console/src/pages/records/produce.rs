//! The form that writes one record.

use maud::html;
use quorate_client::records::{Producer, parse_header};
use quorate_protocol::builder::NewRecord;

use super::row;
use crate::{
    action::{Action, Done},
    command::Command,
    context::Context,
    error::Error,
    params::Params,
    ui::{self, Field, Form, Page, Section},
};

pub(super) const ACTION: Action = Action {
    form: |context, form| Box::pin(page(context, form)),
    command,
    confirmation: None,
    run: |context| Box::pin(run(context)),
};

/// A request has room for a million, which would occupy the thread for seconds.
const HEADERS_MAX: usize = 1000;

async fn page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let params = &context.params;
    let topic = params.required("topic")?;
    let list = ui::url("/records", &[("topic", topic)]);
    let fields = html! {
        div.fields {
            (Field::text("key", "Key", params.text("key")).hint("Empty for no key."))
            (Field::number("partition", "Partition", params.text("partition"))
                .hint("Empty for the hash of the key, or 0 without a key."))
        }
        (Field::area("value", "Value", params.text("value")))
        (Field::checkbox("crlf", "End lines with CRLF instead of LF", params.has("crlf")))
        (Field::checkbox("tombstone", "Tombstone", params.has("tombstone"))
            .hint("A null value, which deletes the key from a compacted topic."))
        (Field::area("headers", "Headers", params.text("headers")).hint("One name=value on each line. A name may be repeated."))
    };
    let page = Page::new(Section::Topics, "Produce a record").crumb(topic, &list).asset("records.css");
    Ok(page.fixed(ui::form(&form, "Produce", &list, fields)))
}

fn command(params: &Params, quorate: Command) -> String {
    let command = quorate.words("produce").operand(params.text("topic"));
    let command =
        command.option("--partition", params.text("partition").trim()).option("--key", params.text("key"));
    let command = header_lines(params).fold(command, |command, header| command.option("--header", header));
    match value(params) {
        Some(value) => command.value("--value", &value).to_string(),
        None => command.flag("--tombstone", true).to_string(),
    }
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let topic = context.params.required("topic")?;
    let record = record(&context.params, context.clock.wall_ms())?;
    let mut producer = Producer::new(&mut context.cluster, topic, context.params.number("partition")?);
    producer.write(vec![record]).await?;
    let written = producer.written().first_key_value();
    let (&partition, written) = written.ok_or_else(|| "the leader has not returned an offset".to_owned())?;
    let notice =
        format!("The record is written to partition {partition} at offset {}.", written.first_offset);
    Ok(Done { location: row::url(topic, partition, written.first_offset), notice })
}

fn record(params: &Params, timestamp: i64) -> Result<NewRecord, Error> {
    let mut headers = Vec::new();
    for (line, number) in header_lines(params).zip(1..) {
        headers.push(
            parse_header(line).ok_or_else(|| Error::invalid(format!("header {number} is not name=value")))?,
        );
    }
    if headers.len() > HEADERS_MAX {
        return Err(Error::invalid(format!("the form takes at most {HEADERS_MAX} headers")));
    }
    Ok(NewRecord {
        timestamp,
        key: params.get("key").map(Vec::from),
        value: value(params).map(String::into_bytes),
        headers,
    })
}

/// A text area has only LF, and the browser submits each as CRLF.
fn value(params: &Params) -> Option<String> {
    let typed = params.text("value").replace("\r\n", "\n");
    (!params.has("tombstone")).then(|| if params.has("crlf") { typed.replace('\n', "\r\n") } else { typed })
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
            prop_assert_eq!(record(&params, 0).unwrap().headers, expected);
        }
    }

    #[test]
    fn the_record_and_the_command_have_the_typed_value() {
        for (fields, value, arguments) in [
            ("value=%0D%0Aa%0D%0A", Some("\na\n"), "--value '\na\n'"),
            ("value=&key=-k", Some(""), "--key=-k --value ''"),
            (
                "value=v&tombstone=on&headers=h=1%0D%0A%0D%0Ah=",
                None,
                "--header 'h=1' --header 'h=' --tombstone",
            ),
        ] {
            let params = Params::parse(format!("topic=t&{fields}").as_bytes()).unwrap();
            assert_eq!(record(&params, 0).unwrap().value, value.map(Vec::from));
            assert_eq!(command(&params, Command::default()), format!("quorate produce t {arguments}"));
        }
        assert_eq!(value(&Params::of(&[("value", "a\r\nb\n"), ("crlf", "on")])).unwrap(), "a\r\nb\r\n");
    }

    #[test]
    fn invalid_or_too_many_headers_are_rejected() {
        let error = |headers: &str| record(&Params::of(&[("headers", headers)]), 0).unwrap_err().message;
        assert_eq!(error("a=1\nb"), "header 2 is not name=value");
        assert_eq!(error(&"=\n".repeat(1_000_000)), "the form takes at most 1000 headers");
    }
}
