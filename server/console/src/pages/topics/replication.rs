//! `/topic/replication`: the URL has the new replication factor, and the form starts the previewed reassignments.

use std::convert::identity;

use maud::{Markup, html};
use quorate_client::{
    reassign::{Move, Reassignment},
    terminal::plural::plural,
};

use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    pages::{
        list::List,
        preview,
        replicas::broker_ids,
        topic_heading::{Tab, action_page},
    },
    params::Params,
    ui::{self, Field, Form, Page, Tone},
};

pub(super) const ACTION: Action = action!(page, command, run, confirm = "name");

async fn page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let name = context.params.required("name")?.to_owned();
    let lead = match context.cluster.with_retries(async |cluster| cluster.topic(&name, false).await).await {
        Ok(topic) => {
            let factor = topic.partitions.first().map_or(0, |first| first.replicas.len());
            format!("Partition 0 has {} now. A preview changes nothing.", plural(factor, "replica"))
        }
        Err(problem) => problem.message,
    };
    let plan = if context.params.has("factor") { Some(plan(context).await) } else { None };
    let result = match plan {
        None => Ok(Markup::default()),
        Some(Err(error)) => Err(error),
        Some(Ok(plan)) if plan.moves.is_empty() => {
            Ok(ui::empty("Nothing to change", "All partitions have this replication factor."))
        }
        Some(Ok(plan)) => {
            let fields = html! {
                @for warning in &plan.warnings { (ui::notice(Tone::Warning, ui::message(warning))) }
                p {
                    "New replicas copy their partitions at full speed, and removed ones are deleted. To limit the rate, run "
                    "the command with " code { "--throttle" } " instead of " code { "--no-wait" } "."
                }
                (preview::field(&plan.moves))
            };
            let form = ui::form(&form, "Change replication", &Tab::Partitions.url(&name), fields);
            Ok(html! { (table(&plan.moves, &context.params)) (form) })
        }
    };
    let factor = Field::number("factor", "Replication factor", context.params.text("factor")).required();
    let selection =
        ui::filters("/topic/replication", "Preview", html! { (ui::hidden("name", &name)) (factor) });
    let page = action_page(&name, "Change replication")
        .lead(ui::message(&lead))
        .fixed(html! { div.toolbar { (selection) } });
    Ok(preview::append(page, result, &form))
}

fn table(moves: &[Move], params: &Params) -> Markup {
    let list = List::new(params, &["name", "factor"], moves)
        .initial("Partition", |one| one.index, identity)
        .column("From", |one| one.from.as_slice(), broker_ids)
        .column("To", |one| one.to.as_slice(), broker_ids);
    html! { (list.table("Preview", list.page())) (list.links()) }
}

fn command(params: &Params, quorate: Command) -> String {
    let factor = params.get("factor").unwrap_or("N").trim();
    let command = quorate.words("topic alter").operand(params.text("name"));
    command.option("--replication-factor", factor).flag("--no-wait", true).to_string()
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let plan = plan(context).await?;
    preview::check(&context.params, &plan.moves, "replicas or the brokers")?;
    plan.try_start(&mut context.cluster, None).await?;
    let notice =
        format!("Started {}. Reassignments has the progress.", plural(plan.moves.len(), "reassignment"));
    Ok(Done { location: Tab::Partitions.url(context.params.text("name")), notice })
}

async fn plan(Context { cluster, params, .. }: &mut Context) -> Result<Reassignment, Error> {
    let (name, factor) = (params.required("name")?, params.required_number("factor")?);
    Ok(cluster
        .with_retries(async |cluster| Reassignment::to_replication_factor(cluster, name, factor).await)
        .await?)
}
