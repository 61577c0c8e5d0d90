//! Deletes a group, and deletes or resets its offsets.

use std::convert::identity;

use maud::{Markup, html};
use quorate_client::{
    groups::{
        self, OffsetDeletion,
        reset::{Plan, Reset, Target, TopicPartitions},
    },
    offsets::parse_datetime,
    terminal::plural::plural,
};
use quorate_metadata::configs::keys::group::SHARE_AUTO_OFFSET_RESET;

use super::cells::{self, Terms, group_url};
use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    pages::{list::List, preview, topic_heading},
    params::Params,
    ui::{self, Field, Form, Page, Section, Tone},
};

pub(super) const DELETE: Action = action!(delete_page, delete_command, delete, confirm = "id");

async fn delete_page(context: &Context, form: Form) -> Result<Page, Error> {
    let id = context.params.string("id")?;
    let effect = html! {
        "This deletes all committed offsets of the group, which must have no members. "
        "Its next consumers start at their " code { "auto.offset.reset" } ". "
        "A share group loses its delivery states, and starts at its " code { (SHARE_AUTO_OFFSET_RESET.name) } ". "
        "The internal topics of a streams group remain."
    };
    let form = ui::form(&form, "Delete group", &group_url(id), ui::notice(Tone::Warning, effect));
    Ok(Page::new(Section::Groups, "Delete group").crumb(id, &group_url(id)).fixed(form))
}

fn delete_command(params: &Params, quorate: Command) -> String {
    quorate.words("group delete").operand(params.text("id")).to_string()
}

async fn delete(context: &mut Context) -> Result<Done, Error> {
    let id = context.params.string("id")?;
    groups::try_delete(&mut context.cluster, id).await?;
    Ok(Done { location: "/groups".to_owned(), notice: format!("Deleted group '{id}'.") })
}

/// `/group/delete-offsets`: the URL selects partitions, and the form deletes their offsets if they are still as previewed.
pub(super) const DELETE_OFFSETS: Action =
    action!(delete_offsets_page, delete_offsets_command, delete_offsets, confirm = "id");

const DELETION_WARNING: &str = "The group loses the offsets of the preview, and starts in those partitions as a new group does. \
                                This cannot be undone.";

async fn delete_offsets_page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let plan = plan_deletion(context).await;
    let (params, id) = (&context.params, context.params.text("id"));
    let show = |plan: OffsetDeletion| {
        let fields = html! { (ui::notice(Tone::Warning, DELETION_WARNING)) (preview::field(&plan.offsets)) };
        html! { (deletion_preview(&plan, params)) (ui::form(&form, "Delete offsets", &group_url(id), fields)) }
    };
    let filter = html! {
        (ui::filters("/group/delete-offsets", "Preview", selection_fields(params)))
        p.hint { (selection_hint()) }
    };
    let page = Page::new(Section::Groups, "Delete offsets")
        .crumb(id, &group_url(id))
        .lead("Stop the consumers of these topics first. A preview changes nothing.")
        .fixed(filter);
    Ok(preview::append(page, Some(plan), &form, show))
}

fn deletion_preview(plan: &OffsetDeletion, params: &Params) -> Markup {
    let terms = Terms::of(plan.is_share());
    let offset = |offset: &i64| (*offset >= 0).then_some(*offset);
    let list = List::new(params, &["id", "topics"], &plan.offsets)
        .initial("Topic", |&((topic, _), _)| topic.as_str(), topic_heading::link)
        .column("#Partition", |((_, index), _)| *index, identity)
        .cell(terms.column, |(_, committed)| cells::offset(offset(committed), terms.absent))
        .sorted_by(|(_, committed)| offset(committed));
    html! { (list.table("Preview", list.page())) (list.links()) }
}

fn delete_offsets_command(params: &Params, quorate: Command) -> String {
    selection_flags(params, quorate.words("group delete-offsets").operand(params.text("id"))).to_string()
}

async fn delete_offsets(context: &mut Context) -> Result<Done, Error> {
    let plan = plan_deletion(context).await?;
    preview::check(&context.params, &plan.offsets, "offsets")?;
    let results = plan.try_execute(&mut context.cluster).await?;
    preview::check_partitions(results.len(), results.values().filter_map(|result| result.as_ref().err()))?;
    let id = context.params.text("id");
    // A group without members ends with its last offset.
    let location = ui::url("/groups", &[("q", id)]);
    Ok(Done { location, notice: format!("Deleted {} of group '{id}'.", plural(results.len(), "offset")) })
}

async fn plan_deletion(Context { cluster, params, .. }: &mut Context) -> Result<OffsetDeletion, Error> {
    let (id, scope) = (params.string("id")?, selection_scope(params)?);
    Ok(cluster.with_retries(async |cluster| OffsetDeletion::plan(cluster, id, &scope).await).await?)
}

/// `/group/reset`: the URL selects partitions and a target, and the form carries the previewed offsets to the commit.
pub(super) const RESET: Action = action!(reset_page, reset_command, reset, confirm = "id");

const TARGETS: [(&str, &str); 5] = [
    ("earliest", "Log start"),
    ("latest", "Log end"),
    ("time", "Time"),
    ("offset", "Offset"),
    ("shift", "Shift by"),
];

async fn reset_page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let plan = if context.params.has("to") { Some(plan_reset(context).await) } else { None };
    let (params, id) = (&context.params, context.params.text("id"));
    let show = |plan: Plan| {
        let fields = html! {
            p { "This commits exactly the offsets of the preview. The command computes them again." }
            (ui::hidden("offsets", &plan.save()))
        };
        html! { (reset_preview(&plan, params)) (ui::form(&form, "Reset offsets", &group_url(id), fields)) }
    };
    let page = Page::new(Section::Groups, "Reset offsets")
        .crumb(id, &group_url(id))
        .lead("Stop the consumers of the group first. A preview changes nothing.")
        .fixed(reset_filters(params));
    Ok(preview::append(page, plan, &form, show))
}

fn reset_filters(params: &Params) -> Markup {
    let fields = html! {
        (selection_fields(params))
        (Field::select("to", "Target", params.text("to"), &TARGETS))
        (Field::text("value", "Time, offset or shift", params.text("value")))
    };
    html! {
        (ui::filters("/group/reset", "Preview", fields))
        p.hint {
            (selection_hint())
            " A time is in UTC: " code { "2026-01-31T12:00:00" } ". A negative shift moves back."
        }
    }
}

fn reset_preview(plan: &Plan, params: &Params) -> Markup {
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

fn reset_command(params: &Params, quorate: Command) -> String {
    let value = params.text("value").trim();
    let command = selection_flags(params, quorate.words("group reset-offsets").operand(params.text("id")));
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

async fn reset(context: &mut Context) -> Result<Done, Error> {
    let plan = plan_reset(context).await?.restore(context.params.text("offsets")).ok_or_else(|| {
        Error::invalid("nothing was reset, as the offsets or partitions have changed since the preview: check the new one")
    })?;
    plan.try_commit(&mut context.cluster).await?;
    let notice = format!("Committed {}.", plural(plan.resets.len(), "offset"));
    Ok(Done { location: group_url(context.params.text("id")), notice })
}

async fn plan_reset(Context { cluster, params, .. }: &mut Context) -> Result<Plan, Error> {
    let id = params.string("id")?;
    let scope = selection_scope(params)?;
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

/// The parameter `topics`, which selects partitions of a group for a reset or a deletion.
fn selection_fields(params: &Params) -> Markup {
    html! {
        (ui::hidden("id", params.text("id")))
        (Field::text("topics", "Topics", params.text("topics")).placeholder("All with offsets"))
    }
}

fn selection_hint() -> Markup {
    html! { "Topics are separated by spaces and may have partitions: " code { "orders:0,1 payments" } "." }
}

fn selection_flags(params: &Params, command: Command) -> Command {
    let topics = params.text("topics").trim();
    let command = command.flag("--all-topics", topics.is_empty());
    topics.split_whitespace().fold(command, |command, topic| command.option("--topic", topic))
}

/// Empty for all partitions.
fn selection_scope(params: &Params) -> Result<Vec<TopicPartitions>, Error> {
    let scope = params.string("topics")?.split_whitespace().map(str::parse);
    scope.collect::<Result<_, String>>().map_err(Error::invalid)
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
            assert_eq!(reset_command(&params, Command::default()), expected);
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
