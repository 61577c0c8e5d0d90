//! The form that writes one record.

use maud::{Markup, html};
use quorate_protocol::builder::NewRecord;
use quorate_schemas::{Format, IsolatedEncoder, Part};

use super::{
    content::{BLOCK_BYTES_MAX, Excerpt},
    draft, formats,
    lookup::from_registry,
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

async fn page(context: &mut Context, mut form: Form) -> Result<Page, Error> {
    let topic = context.params.required("topic")?.to_owned();
    let (mut notice, mut schemas) = (Markup::default(), Vec::new());
    let has_format = [Part::Key, Part::Value]
        .into_iter()
        .any(|part| context.params.get(draft::format_field(part)).is_some());
    if (has_format || context.schemas.has_registry()) && draft::check_write(context, &topic).await.is_ok() {
        if form.error.is_none() {
            notice = select_subjects(context, &topic).await;
        }
        for part in [Part::Key, Part::Value].into_iter().filter(|_| notice.0.is_empty()) {
            schemas.extend(schema(context, &topic, part).await);
        }
        form.command = command(&context.params, context.command());
    }
    let list = ui::url("/records", &[("topic", &topic)]);
    let fields = html! {
        (notice)
        @for schema in schemas { (schema) }
        (draft::fields(context, ["", ""]))
        div.fields {
            (Field::number("partition", "Partition", context.params.text("partition"))
                .hint("Empty for the hash of the key, or 0 without a key."))
        }
    };
    let page = Page::new(Section::Topics, "Produce a record").crumb(&topic, &list).asset("records.css");
    Ok(page.fixed(ui::form(&form, "Produce", &list, fields)))
}

/// Shows the schema of the selected format. Its template becomes the value of a new form.
async fn schema(context: &mut Context, topic: &str, part: Part) -> Option<Markup> {
    let format = formats::parse(part, &draft::format_name(&context.params, part)).ok()?;
    let format = Some(format).filter(|format| matches!(format, Format::Schema { .. }))?;
    let encoder = from_registry(IsolatedEncoder::new(&context.schemas, topic, part, &format)).await.flatten();
    let (text, template) = match async { encoder?.describe().await }.await {
        Ok(described) => described,
        Err(problem) => {
            return Some(html! { p.hint { "No schema of the " (part.name()) ": " (ui::message(&problem)) } });
        }
    };
    if part == Part::Value && !context.params.has("value") && template.len() <= BLOCK_BYTES_MAX {
        context.params.merge(Params::of(&[("value", &template)]));
    }
    let [text, template] = [text, template].map(|text| Excerpt::long(text.as_bytes()));
    Some(html! {
        details.schema-text {
            summary { "Schema of the " (part.name()) }
            (ui::columns(html! {
                (ui::card("Schema", text.block(text.best_format())))
                (ui::card("Template", template.block(template.best_format())))
            }))
        }
    })
}

/// Selects the subjects that the topic has. If that is unknown, the value's is selected: plain text would stop the consumers
/// of a topic with a schema.
async fn select_subjects(context: &mut Context, topic: &str) -> Markup {
    let has = |part| context.schemas.has_subject(topic, part);
    let both = futures_util::future::try_join(has(Part::Key), has(Part::Value));
    let found = from_registry(both).await.flatten();
    let (has_key, has_value) = found.clone().unwrap_or((false, true));
    for (part, has_subject) in [(Part::Key, has_key), (Part::Value, has_value)] {
        let name = draft::format_field(part);
        if has_subject && !context.params.has(name) {
            context.params.merge(Params::of(&[(name, draft::SUBJECT)]));
        }
    }
    html! {
        @if let Err(problem) = found {
            (ui::notice(Tone::Warning, html! { "The subjects of this topic are unknown: " (ui::message(&problem)) }))
        }
    }
}

fn command(params: &Params, quorate: Command) -> String {
    draft::command(params, quorate, params.text("topic"), params.text("partition"))
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let params = &context.params;
    let (topic, partition) = (params.required("topic")?.to_owned(), params.number("partition")?);
    let format = |part| formats::parse(part, &draft::format_name(params, part));
    let (key, value) = (format(Part::Key)?, format(Part::Value)?);
    let record = NewRecord {
        headers: draft::headers(params, &[])?,
        key: draft::encode(context, &topic, Part::Key, &key, None, None).await?,
        value: draft::encode(context, &topic, Part::Value, &value, None, None).await?,
        timestamp: context.clock.wall_ms(),
    };
    draft::write(context, (&topic, partition), record, &draft::reading(key, value)).await
}
