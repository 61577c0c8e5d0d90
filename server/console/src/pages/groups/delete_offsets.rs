//! `/group/delete-offsets`: the URL selects partitions, and the form deletes their offsets if they are still as previewed.

use std::convert::identity;

use maud::{Markup, html};
use quorate_client::{groups::OffsetDeletion, terminal::plural::plural};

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
    ui::{self, Form, Page, Section, Tone},
};

pub(super) const ACTION: Action = action!(page, command, run, confirm = "id");

const WARNING: &str = "The group loses the offsets of the preview, and starts in those partitions as a new group does. \
                       This cannot be undone.";

async fn page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let plan = plan(context).await;
    let (params, id) = (&context.params, context.params.text("id"));
    let result = plan.map(|plan| {
        let fields = html! { (ui::notice(Tone::Warning, WARNING)) (preview::field(&plan.offsets)) };
        html! { (table(&plan, params)) (ui::form(&form, "Delete offsets", &group_url(id), fields)) }
    });
    let filter = html! {
        (ui::filters("/group/delete-offsets", "Preview", selection::fields(params)))
        p.hint { (selection::hint()) }
    };
    let page = Page::new(Section::Groups, "Delete offsets")
        .crumb(id, &group_url(id))
        .lead("Stop the consumers of these topics first. A preview changes nothing.")
        .fixed(filter);
    Ok(preview::append(page, result, &form))
}

fn table(plan: &OffsetDeletion, params: &Params) -> Markup {
    let terms = Terms::of(plan.is_share());
    let offset = |offset: &i64| (*offset >= 0).then_some(*offset);
    let list = List::new(params, &["id", "topics"], &plan.offsets)
        .initial("Topic", |&((topic, _), _)| topic.as_str(), topic_heading::link)
        .column("#Partition", |((_, index), _)| *index, identity)
        .cell(terms.column, |(_, committed)| cells::offset(offset(committed), terms.absent))
        .sorted_by(|(_, committed)| offset(committed));
    html! { (list.table("Preview", list.page())) (list.links()) }
}

fn command(params: &Params, quorate: Command) -> String {
    selection::flags(params, quorate.words("group delete-offsets").operand(params.text("id"))).to_string()
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let plan = plan(context).await?;
    preview::check(&context.params, &plan.offsets, "offsets")?;
    let results = plan.try_execute(&mut context.cluster).await?;
    preview::check_partitions(results.len(), results.values().filter_map(|result| result.as_ref().err()))?;
    let id = context.params.text("id");
    // A group without members ends with its last offset.
    let location = ui::url("/groups", &[("q", id)]);
    Ok(Done { location, notice: format!("Deleted {} of group '{id}'.", plural(results.len(), "offset")) })
}

async fn plan(Context { cluster, params, .. }: &mut Context) -> Result<OffsetDeletion, Error> {
    let (id, scope) = (params.string("id")?, selection::scope(params)?);
    Ok(cluster.with_retries(async |cluster| OffsetDeletion::plan(cluster, id, &scope).await).await?)
}
