//! `/group/reset`: the URL selects partitions and a target, and the form carries the previewed offsets to the commit.

use std::convert::identity;

use maud::{Markup, html};
use quorate_client::{
    groups::reset::{Plan, Reset, Target},
    offsets::parse_datetime,
    terminal::plural::plural,
};

use super::{
    cells::{self, Terms, group_url},
    selection,
};
use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    pages::{list::List, preview, topic_heading},
    params::Params,
    ui::{self, Field, Form, Page, Section},
};

pub(super) const ACTION: Action = action!(page, command, run, confirm = "id");

const PATH: &str = "/group/reset";
const TARGETS: [(&str, &str); 5] = [
    ("earliest", "Log start"),
    ("latest", "Log end"),
    ("time", "Time"),
    ("offset", "Offset"),
    ("shift", "Shift by"),
];

async fn page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let plan = if context.params.has("to") { Some(plan(context).await) } else { None };
    let params = &context.params;
    let id = params.text("id");
    let result = match plan {
        None => Ok(Markup::default()),
        Some(Err(error)) => Err(error),
        Some(Ok(plan)) => {
            let fields = html! {
                p { "This commits exactly the offsets of the preview. The command computes them again." }
                (ui::hidden("offsets", &plan.save()))
            };
            Ok(html! { (preview(&plan, params)) (ui::form(&form, "Reset offsets", &group_url(id), fields)) })
        }
    };
    let page = Page::new(Section::Groups, "Reset offsets")
        .crumb(id, &group_url(id))
        .lead("Stop the consumers of the group first. A preview changes nothing.")
        .fixed(filters(params));
    Ok(preview::append(page, result, &form))
}

fn filters(params: &Params) -> Markup {
    let fields = html! {
        (selection::fields(params))
        (Field::select("to", "Target", params.text("to"), &TARGETS))
        (Field::text("value", "Time, offset or shift", params.text("value")))
    };
    html! {
        (ui::filters(PATH, "Preview", fields))
        p.hint {
            (selection::hint())
            " A time is in UTC: " code { "2026-01-31T12:00:00" } ". A negative shift moves back."
        }
    }
}

fn preview(plan: &Plan, params: &Params) -> Markup {
    let terms = Terms::of(plan.is_share());
    let list = List::new(params, &["id", "topics", "to", "value"], &plan.resets)
        .initial("Topic", |&((topic, _), _)| topic.as_str(), topic_heading::link)
        .column("#Partition", |((_, index), _)| *index, identity)
        .cell(terms.column, |(_, reset)| cells::offset(reset.from, terms.absent))
        .sorted_by(|(_, reset)| reset.from)
        .column("#New offset", |(_, reset)| reset.to, ui::number)
        .column("#New lag", |(_, reset)| reset.lag(), ui::number)
        .cell("Note", |(_, reset)| html! { (reset.note) });
    let sum = |offsets: fn(&Reset) -> Option<i64>| {
        let positive = plan.resets.values().filter_map(offsets).map(|offsets| offsets.max(0));
        positive.reduce(i64::saturating_add).map_or_else(|| "unknown".to_owned(), ui::number)
    };
    let hint = &match plan.resets.values().filter(|reset| reset.from.is_none()).count() {
        0 => "offsets".to_owned(),
        count => format!("offsets, without {} {}", plural(count, "partition"), terms.absent),
    };
    let tiles = [
        ui::tile("Read again", sum(|reset| Some(reset.from?.saturating_sub(reset.to))), hint),
        ui::tile("Skipped", sum(|reset| Some(reset.to.saturating_sub(reset.from?))), hint),
        ui::tile("New lag", sum(|reset| Some(reset.lag())), plural(plan.resets.len(), "partition")),
    ];
    // The start offset of a share group does not show which records it has finished.
    let tiles = Vec::from_iter(tiles.into_iter().skip(if plan.is_share() { 2 } else { 0 }));
    html! { (ui::stats(&tiles)) (list.table("Preview", list.page())) (list.links()) }
}

fn command(params: &Params, quorate: Command) -> String {
    let value = params.text("value").trim();
    let command = selection::flags(params, quorate.words("group reset-offsets").operand(params.text("id")));
    let command = match target(params) {
        Ok(Target::Earliest) => command.flag("--to-earliest", true),
        Ok(Target::Latest) => command.flag("--to-latest", true),
        Ok(Target::Time(_)) => command.option("--to-datetime", value),
        Ok(Target::Offset(_)) => command.option("--to-offset", value),
        Ok(Target::Shift(_)) => command.option("--shift-by", value),
        Err(_) => command,
    };
    command.flag("--execute", true).to_string()
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let plan = plan(context).await?.restore(context.params.text("offsets")).ok_or_else(|| {
        Error::invalid("nothing was reset, as the offsets or partitions have changed since the preview: check the new one")
    })?;
    plan.try_commit(&mut context.cluster).await?;
    let notice = format!("Committed {}.", plural(plan.resets.len(), "offset"));
    Ok(Done { location: group_url(context.params.text("id")), notice })
}

async fn plan(Context { cluster, params, .. }: &mut Context) -> Result<Plan, Error> {
    let id = params.string("id")?;
    let scope = selection::scope(params)?;
    let target = target(params).map_err(Error::invalid)?;
    Ok(cluster.with_retries(async |cluster| Plan::new(cluster, id, &scope, target).await).await?)
}

fn target(params: &Params) -> Result<Target, String> {
    let value = params.text("value").trim();
    Ok(match (params.text("to"), value.parse()) {
        ("earliest", _) => Target::Earliest,
        ("latest", _) => Target::Latest,
        ("time", _) => Target::Time(parse_datetime(value)?),
        ("offset", Ok(offset @ 0..)) => Target::Offset(offset),
        ("offset", _) => return Err("the offset must be a whole number, 0 or more".to_owned()),
        ("shift", number) => {
            Target::Shift(number.map_err(|_| "the shift must be a whole number, such as -100")?)
        }
        _ => return Err("select a target".to_owned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_target_has_its_flag() {
        for (to, value, expected, flag) in [
            ("earliest", "7", Target::Earliest, "--to-earliest"),
            ("latest", "", Target::Latest, "--to-latest"),
            ("time", "1970-01-01T00:00:01", Target::Time(1000), "--to-datetime 1970-01-01T00:00:01"),
            (
                "time",
                "1970-01-01 00:00:01 UTC",
                Target::Time(1000),
                "--to-datetime '1970-01-01 00:00:01 UTC'",
            ),
            ("offset", " 7 ", Target::Offset(7), "--to-offset 7"),
            ("shift", "-2", Target::Shift(-2), "--shift-by=-2"),
        ] {
            let params = Params::of(&[("id", "g"), ("topics", "a:0,1  b"), ("to", to), ("value", value)]);
            assert_eq!(target(&params), Ok(expected));
            let expected = format!("quorate group reset-offsets g --topic a:0,1 --topic b {flag} --execute");
            assert_eq!(command(&params, Command::default()), expected);
        }
    }

    #[test]
    fn an_invalid_target_has_no_default() {
        for (to, value) in [("", ""), ("offset", ""), ("offset", "-1"), ("shift", "1e99"), ("time", "today")]
        {
            assert!(target(&Params::of(&[("to", to), ("value", value)])).is_err(), "{to} {value}");
        }
    }
}
