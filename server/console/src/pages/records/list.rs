//! The form of a search, and the empty list that `records.js` fills from a stream.

use maud::{Markup, html};

use super::{
    formats,
    query::{BUDGET_MIB_MAX, PARTITIONS_MAX, Query, Start, url},
};
use crate::{
    context::Context,
    error::Error,
    pages::topic_heading::{self, Tab},
    params::Params,
    ui::{self, Field, Page, Tone},
};

const STARTS: [(&str, &str); 5] =
    [("newest", "Newest"), ("live", "Live"), ("oldest", "Oldest"), ("offset", "Offset"), ("time", "Time")];

pub(super) async fn page(context: &mut Context) -> Result<Page, Error> {
    let params = &context.params;
    let name = params.required("topic")?;
    let topic = context.cluster.with_retries(async |cluster| cluster.topic(name, false).await).await?;
    let last = topic.partitions.last().map_or(0, |partition| partition.index);
    let page = topic_heading::page(name, Tab::Records).asset("records.css");
    let query = Query::parse(params, context.clock.wall_ms()).and_then(|query| {
        topic.select(Some(*query.chosen.start()))?;
        Ok((query.formats.decoder(&context.schemas, name, query.filter.conditions.clone())?, query))
    });
    let (decoder, query) = match query {
        Ok(valid) => valid,
        Err(error) => {
            return Ok(page
                .fixed(form(context, last, None))
                .fixed(ui::notice(Tone::Danger, ui::message(&error.message))));
        }
    };
    if let Err(problem) = decoder.check_conditions().await {
        return Ok(page.fixed(form(context, last, Some(&problem))));
    }
    let page = page.asset("records.js").fixed(form(context, last, None));
    Ok(page.fixed(further_partitions(params, &query, last)).fixed(list(params, &query)))
}

fn form(context: &Context, last_partition: i32, filter_error: Option<&str>) -> Markup {
    let params = &context.params;
    let text = |name, label| Field::text(name, label, params.text(name));
    let all = if last_partition == 0 { "0".to_owned() } else { format!("0-{last_partition}") };
    let budgets = [("", &*ui::size(BUDGET_MIB_MAX << 20)), ("64", "64 MiB"), ("1", "1 MiB")];
    let fields = html! {
        (ui::hidden("topic", params.text("topic")))
        (Field::select("from", "From", params.text("from"), &STARTS))
        (text("at", "Offset or time (UTC)").placeholder("42, 15m or 2026-01-31 12:00"))
        (text("partition", "Partitions").placeholder(&all))
        (text("text", "Contains").placeholder("any text"))
        (text("key", "Key").placeholder("whole key"))
        (text("header", "Header").placeholder("name=value"))
        (Field::select("budget", "Read up to", params.text("budget"), &budgets))
        div.break {}
        (formats::fields(params, &context.schemas))
        (text("columns", "Columns").placeholder("value.id, headers.via"))
        (filter_field(params.text("filter"), filter_error))
    };
    ui::filters("/records", "Search", fields)
}

fn filter_field(expression: &str, error: Option<&str>) -> Markup {
    const EXAMPLES: [&str; 3] = ["value.total > 100", r#"key == "eu-7""#, r#"headers.via == "web""#];
    html! {
        div.field {
            label for="field-filter" { "Filter" }
            input #field-filter name="filter" type="text" value=(expression) placeholder="an expression in CEL"
                aria-describedby="hint-filter" aria-invalid=[error.map(|_| "true")] autofocus[error.is_some()]
                autocomplete="off" autocapitalize="off" spellcheck="false";
            div #hint-filter {
                @if let Some(error) = error { p.invalid role="alert" { (ui::message(error)) } }
                p.hint { "Such as " @for example in EXAMPLES { code { (example) } " " } }
            }
        }
    }
}

fn further_partitions(params: &Params, query: &Query, last_partition: i32) -> Markup {
    let ((first, last), chosen_last) =
        (query.partitions().into_inner(), last_partition.min(*query.chosen.end()));
    html! {
        @if last < chosen_last {
            @let next = url("/records", params, &[("partition", &format!("{}-{chosen_last}", last + 1))]);
            (ui::notice(Tone::Info, html! {
                "A list covers " (PARTITIONS_MAX) " partitions, here " (first) " to " (last) ". "
                a href=(next) { "Next partitions" }
            }))
        }
    }
}

fn list(params: &Params, query: &Query) -> Markup {
    let is_live = query.start == Start::Live;
    let path = if is_live { "/records/follow" } else { "/records/search" };
    html! {
        section #records.stack.live[is_live] aria-label="Records" data-state="running"
            data-source=(url(path, params, &[("cursor", params.text("cursor"))])) {
            div.toolbar {
                span.stopped { (ui::badge(Tone::Neutral, "Stopped")) }
                div #status.toolbar aria-live=[(!is_live).then_some("polite")] { (ui::muted("Reading…")) }
                button #stop.button type="button" data-restart=(if is_live { "Resume" } else { "Refresh" }) { "Stop" }
                @if !is_live {
                    (ui::button(&url("/records", params, &[("from", "live"), ("at", "")]), "Follow live", Tone::Neutral))
                }
            }
            noscript { (ui::notice(Tone::Warning, "The list of records needs JavaScript.")) }
            div #notices.stack {}
            div.record-list {
                header aria-hidden="true" {
                    span.numeric { "Partition" } span.numeric { "Offset" } span { "Time" } span { "Key" }
                    span.cells {
                        @if query.columns.is_empty() { "Value" }
                        @for path in &query.columns { span title=(ui::plain(path)) { (ui::text(path.strip_prefix("value.").unwrap_or(path))) } }
                    }
                }
                div #rows {}
            }
            @if is_live { (ui::empty("Waiting for records", "New records appear here as they are written.")) }
            div #footer.stack {}
        }
    }
}
