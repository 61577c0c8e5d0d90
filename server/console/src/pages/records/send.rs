//! The form that writes a copy of a record. The bytes do not pass through the browser.

use maud::{Markup, html};
use quorate_client::records::Outcome;
use quorate_protocol::builder::NewRecord;

use super::{
    draft,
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

pub(super) const ACTION: Action = action!(page, command, run);

/// Each takes about 50 bytes of memory, and a record has room for millions.
const HEADERS_MAX: usize = 100_000;

/// The hidden field of a record whose transaction is not committed.
const UNCOMMITTED: &str = "uncommitted";
/// The hidden field with the key before an edit.
pub(super) const ORIGINAL_KEY: &str = "original-key";

/// The topic and the partition to write to. An empty partition is that of the key.
pub(super) fn target(params: &Params) -> (&str, &str) {
    let topic = params.get("to").map_or(params.text("topic"), str::trim);
    let is_same_key = !params.has(ORIGINAL_KEY) || params.text(ORIGINAL_KEY) == params.text("key");
    match params.text("to-partition").trim() {
        "" if topic == params.text("topic") && is_same_key => (topic, params.text("partition").trim()),
        partition => (topic, partition),
    }
}

pub(super) fn parse_target(params: &Params) -> Result<(String, Option<i32>), Error> {
    let (topic, partition) = target(params);
    let target = Params::of(&[("topic", topic), ("partition", partition)]);
    Ok((target.required("topic")?.to_owned(), target.number("partition")?))
}

/// The page of a form that sends a record, with the fields of its target.
pub(super) fn form_page(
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

async fn page(context: &mut Context, mut form: Form) -> Result<Page, Error> {
    let address = Address::parse(&context.params)?;
    let found = address.require(context).await?;
    if found.outcome != Outcome::Committed {
        context.params.merge(Params::of(&[(UNCOMMITTED, "on")]));
        form.command = command(&context.params, context.command());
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

fn command(params: &Params, quorate: Command) -> String {
    let (topic, partition) = target(params);
    let produce = quorate.clone().words("produce").operand(topic).option("--input", "jsonl");
    let produce = produce.option("--partition", partition).flag("--repartition", partition.is_empty());
    let produce = produce
        .flag("--new-timestamps", !params.has("timestamp"))
        .flag("--keep-uncommitted", params.has(UNCOMMITTED));
    format!("{} | {produce}", lookup::consume(params, quorate).flag("--json", true))
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let (address, (topic, partition)) = (Address::parse(&context.params)?, parse_target(&context.params)?);
    let found = address.require(context).await?;
    let stored = found.copy.stored();
    if stored.record.headers.len() > HEADERS_MAX {
        return Err(Error::invalid(format!(
            "the record has more than {HEADERS_MAX} headers: run the command instead"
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
}
