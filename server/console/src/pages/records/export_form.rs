//! The page that starts an export, with its limits and the equivalent command.

use maud::html;
use quorate_schemas::Datum;

use super::{
    export,
    query::{self, Query, Start},
    row,
};
use crate::{
    command::Command,
    context::Context,
    error::Error,
    params::Params,
    ui::{self, Field, Page, Section, Tone},
};

pub(super) async fn page(context: &mut Context) -> Result<Page, Error> {
    let params = &context.params;
    let query = Query::parse(params, context.clock.wall_ms())?;
    query.selector(&context.schemas).await?;
    let listed = params.number("listed")?.map(|count| format!("The listed {}", row::count(count)));
    let mut choices = vec![(
        "all",
        if query.filter.is_set() { "All matches of the search" } else { "All records of the search" },
    )];
    choices.extend(listed.as_deref().map(|label| ("listed", label)));
    let list = query::url("/records", params, &[]);
    let form = html! {
        form.card.stack.action action="/records/download" {
            p {
                "The file has a line of JSON for each record, with its whole key, value and headers, in the order of "
                "partitions and offsets. It omits the records of transactions that have not been committed. While transactions are "
                "running, it may have only some partitions of the last ones."
            }
            @for name in query::FIELDS.iter().chain(&["starts", "ends"]) {
                @if let Some(value) = params.get(name) { (ui::hidden(name, value)) }
            }
            (Field::select("records", "Records", "all", &choices))
            (Field::checkbox("skip", "Leave out the records that the search cannot check", params.has("skip"))
                .hint("Otherwise a record that is too large, or for which the filter fails, ends the export."))
            (ui::notice(Tone::Info, format!(
                "An export reads and writes at most {} each, within {}. Beyond that the download fails. The command has no limit.",
                ui::size(export::BYTES_MAX),
                ui::duration(export::FILE.timeout)
            )))
            div.field {
                span.label { "Equivalent command, for all records of the search" }
                (ui::command(&command(params, &query, context.command()).to_string()))
            }
            p.hint { code { "quorate produce TOPIC --input jsonl" } " writes the same records from the file." }
            footer.toolbar { button.button.info { "Download" } (ui::button(&list, "Back", Tone::Neutral)) }
        }
    };
    Ok(Page::new(Section::Topics, "Export records").crumb(&query.topic, &list).fixed(form))
}

fn command(params: &Params, query: &Query, quorate: Command) -> Command {
    let mut command = quorate.words("consume").operand(&query.topic);
    let mut conditions = Vec::new();
    match query.chosen.clone().into_inner() {
        (0, i32::MAX) => {}
        (first, last) if first == last => command = command.option("--partition", first),
        (first, last) => conditions.push(format!("partition >= {first} && partition <= {last}")),
    }
    let command = match query.start {
        Start::Offset(offset @ 1..) => command.option("--offset", offset),
        Start::Time(time) => command.option("--since", time),
        _ => command,
    };
    // A string of JSON is one of CEL too.
    let literal = |text: &str| Datum::Text(text.to_owned()).to_string();
    conditions.extend(params.get("key").map(|key| match Datum::parse(key) {
        Ok(decoded) => format!("key in [{}, {decoded}]", literal(key)),
        Err(_) => format!("key == {}", literal(key)),
    }));
    conditions.extend(params.get("header").map(|header| match header.split_once('=') {
        Some((name, value)) => {
            format!("{0} in headers && headers[{0}] == {1}", literal(name), literal(value))
        }
        None => format!("{} in headers", literal(header)),
    }));
    match params.text("filter").trim() {
        "" => {}
        expression if conditions.is_empty() => conditions.push(expression.to_owned()),
        expression => conditions.push(format!("({expression})")),
    }
    let command = query.formats.options(command).option("--contains", params.text("text"));
    command
        .option("--filter", conditions.join(" && "))
        .option("--isolation", "read_committed")
        .flag("--json", true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_has_every_condition_of_the_search() {
        for (fields, arguments) in [
            ("partition=3&from=offset&at=7&text=a", "--partition 3 --offset 7 --contains a"),
            (
                "from=time&at=5&key-format=int32&key=7",
                r#"--since 5 --key-format int32 --filter 'key in ["7", 7]'"#,
            ),
            (
                "partition=1-2&header=h&filter=true||false",
                r#"--filter 'partition >= 1 && partition <= 2 && "h" in headers && (true||false)'"#,
            ),
        ] {
            let params = Params::parse(format!("topic=t&{fields}").as_bytes()).unwrap();
            assert_eq!(
                command(&params, &Query::parse(&params, 0).unwrap(), Command::default()).to_string(),
                format!("quorate consume t {arguments} --isolation read_committed --json")
            );
        }
    }
}
