//! `/topic/delete-records`: the URL selects the records, and the form carries the previewed offsets to the deletion.

use std::convert::identity;

use maud::{Markup, html};
use quorate_client::{
    offsets::parse_datetime,
    terminal::plural::plural,
    topics::{Before, RecordDeletion},
};

use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    pages::{
        list::List,
        preview,
        topic_heading::{Tab, action_page},
    },
    params::Params,
    ui::{self, Field, Form, Page, Tone},
};

pub(super) const ACTION: Action = action!(page, command, run, confirm = "name");

const RANGES: [(&str, &str); 3] = [("offset", "Before an offset"), ("time", "Before a time"), ("end", "All")];
const WARNING: &str = "The records of the preview are deleted on all brokers, also if a group has not read them. This \
                       cannot be undone. Newer records stay; the command computes the offsets again.";

async fn page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let name = context.params.required("name")?.to_owned();
    let plan = match context.params.has("before").then(|| before(&context.params)) {
        None => None,
        Some(Err(problem)) => Some(Err(Error::invalid(problem))),
        Some(Ok(before)) => Some(plan(context, before).await),
    };
    let show = |plan: RecordDeletion| {
        if plan.count() == 0 && form.error.is_none() {
            return ui::empty(
                "Nothing to delete",
                "The selected partitions have no record before that point.",
            );
        }
        let fields = html! { (ui::notice(Tone::Warning, WARNING)) (ui::hidden("offsets", &plan.save())) };
        let form = ui::form(&form, "Delete records", &Tab::Partitions.url(&name), fields);
        html! { (table(&plan, &context.params)) (form) }
    };
    let page = action_page(&name, "Delete records")
        .lead("Deletes the oldest records of partitions. A preview changes nothing.")
        .fixed(selection(&context.params));
    Ok(preview::append(page, plan, &form, show))
}

fn selection(params: &Params) -> Markup {
    let fields = html! {
        (ui::hidden("name", params.text("name")))
        (Field::text("partitions", "Partitions", params.text("partitions")).placeholder("All"))
        (Field::select("before", "Records", params.text("before"), &RANGES))
        (Field::text("value", "Offset or time", params.text("value")))
    };
    html! {
        (ui::filters("/topic/delete-records", "Preview", fields))
        p.hint {
            "Partitions are separated by commas: " code { "0,1" } ". A time is in UTC: " code { "2026-01-31T12:00:00" } "."
        }
    }
}

fn table(plan: &RecordDeletion, params: &Params) -> Markup {
    let list = List::new(params, &["name", "partitions", "before", "value"], &plan.partitions)
        .initial("Partition", |(index, _)| **index, identity)
        .column("#Start offset", |(_, range)| range.start, ui::number)
        .column("#New start offset", |(_, range)| range.before, ui::number)
        .column("#Deleted", |(_, range)| range.count(), ui::number)
        .column("#Kept", |(_, range)| range.end - range.before, ui::number);
    let kept = plan.partitions.values().map(|range| range.end - range.before).fold(0, i64::saturating_add);
    let hint = format!("offsets in {}", plural(plan.partitions.len(), "partition"));
    let tiles = [
        ui::stat("Deleted", ui::number(plan.count()), &hint, Tone::Danger),
        ui::tile("Kept", ui::number(kept), &hint),
    ];
    html! { (ui::stats(&tiles)) (list.table("Preview", list.page())) (list.links()) }
}

fn command(params: &Params, quorate: Command) -> String {
    let partitions = Vec::from_iter(partition_words(params)).join(",");
    let command =
        quorate.words("topic delete-records").operand(params.text("name")).option("--partition", partitions);
    match before(params) {
        Ok(Before::Offset(offset)) => command.option("--before-offset", offset),
        Ok(Before::Time(_)) => command.option("--before-time", params.text("value").trim()),
        other => command.flag("--all", other.is_ok()),
    }
    .to_string()
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let plan = plan(context, Before::End).await?.restore(context.params.text("offsets"));
    let plan = plan.ok_or_else(|| preview::outdated("topic or its partitions"))?;
    let results = plan.try_execute(&mut context.cluster).await?;
    preview::check_partitions(results.len(), results.values().filter_map(|result| result.as_ref().err()))?;
    let notice = format!("Deleted the records of {}.", plural(plan.count().unsigned_abs(), "offset"));
    Ok(Done { location: Tab::Partitions.url(context.params.text("name")), notice })
}

async fn plan(
    Context { cluster, params, .. }: &mut Context,
    before: Before,
) -> Result<RecordDeletion, Error> {
    let (name, partitions) = (params.required("name")?, partitions(params)?);
    Ok(cluster
        .with_retries(async |cluster| RecordDeletion::plan(cluster, name, &partitions, before).await)
        .await?)
}

/// Only a blank field selects all partitions.
fn partition_words(params: &Params) -> impl Iterator<Item = &str> {
    let text = params.text("partitions").trim();
    text.split(',').map(str::trim).filter(move |_| !text.is_empty())
}

fn partitions(params: &Params) -> Result<Vec<i32>, Error> {
    let parse = |word: &str| {
        word.parse().map_err(|_| Error::invalid(format!("'{word}' is not a partition; use 0,1")))
    };
    partition_words(params).map(parse).collect()
}

fn before(params: &Params) -> Result<Before, String> {
    let value = params.text("value").trim();
    match (params.text("before"), value.parse()) {
        ("offset", Ok(offset @ 0..)) => Ok(Before::Offset(offset)),
        ("offset", _) => Err("the offset must be a whole number, 0 or more".to_owned()),
        ("time", _) => Ok(Before::Time(parse_datetime(value)?)),
        ("end", _) => Ok(Before::End),
        _ => Err("select the records to delete".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_input_never_selects_more() {
        for (kind, value) in [("", ""), ("offset", ""), ("offset", "-1"), ("time", ""), ("all", "")] {
            let params = Params::of(&[("name", "t"), ("before", kind), ("value", value)]);
            assert!(before(&params).is_err(), "{kind} {value}");
            assert_eq!(command(&params, Command::default()), "quorate topic delete-records t");
        }
        let parse = |text| partitions(&Params::of(&[("partitions", text)])).ok();
        assert_eq!(
            [" ", "1, 0", ",", "1,", "1 2"].map(parse),
            [Some(vec![]), Some(vec![1, 0]), None, None, None]
        );
    }
}
