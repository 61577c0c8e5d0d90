//! Creates, extends and deletes a topic.

use std::convert::identity;

use maud::{Markup, html};
use quorate_client::{
    reassign::{Move, Reassignment},
    status,
    terminal::plural::plural,
    topics,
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
    ui::{self, Field, Form, Page, Section, Tone},
};

pub(super) const CREATE: Action = action!(create_page, create_command, create);

async fn create_page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let params = &context.params;
    let name = Field::text("name", "Name", params.text("name"))
        .hint("Up to 249 letters, digits, dots, underscores and hyphens.");
    let count = |name, label| Field::number(name, label, params.text(name)).placeholder("cluster default");
    let configs = Field::area("configs", "Configs", params.text("configs"))
        .placeholder("cluster defaults")
        .hint("One key=value per line, such as cleanup.policy=compact. They can be changed later.");
    let fields = html! {
        (name.required())
        div.fields { (count("partitions", "Partitions")) (count("replication-factor", "Replication factor")) }
        (configs)
    };
    Ok(Page::new(Section::Topics, "Create topic").fixed(ui::form(&form, "Create topic", "/topics", fields)))
}

fn create_command(params: &Params, quorate: Command) -> String {
    let create = quorate
        .words("topic create")
        .operand(params.get("name").unwrap_or("NAME"))
        .option("--partitions", params.text("partitions"))
        .option("--replication-factor", params.text("replication-factor"));
    let configs = config_lines(params.text("configs"));
    configs.fold(create, |create, line| create.option("--config", line)).to_string()
}

async fn create(context: &mut Context) -> Result<Done, Error> {
    let params = &context.params;
    let name = params.required("name")?;
    let (partitions, replicas) = (params.number("partitions")?, params.number("replication-factor")?);
    // The protocol takes -1 for the default, and the command rejects it.
    if matches!((partitions, replicas), (Some(..=0), _) | (_, Some(..=0))) {
        return Err(Error::invalid("a topic needs at least one partition and one replica"));
    }
    let topic = topics::new_topic(name, partitions, replicas, &configs(params)?);
    topics::try_create(&mut context.cluster, topic).await?;
    Ok(Done { location: Tab::Partitions.url(name), notice: format!("Created topic '{name}'.") })
}

fn config_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty())
}

fn configs(params: &Params) -> Result<Vec<(&str, &str)>, Error> {
    let lines = config_lines(params.string("configs")?);
    lines.map(|line| topics::parse_config(line).map_err(Error::invalid)).collect()
}

/// Raises the number of partitions of a topic.
pub(super) const ADD_PARTITIONS: Action =
    action!(add_partitions_page, add_partitions_command, add_partitions, confirm = "name");

const PARTITIONS_WARNING: &str = "Partitions cannot be removed again. Producers will map keys to other partitions, so consumers may \
                                  read a key's new records before its old ones.";

async fn add_partitions_page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let name = context.params.required("name")?;
    let hint = match context.cluster.with_retries(async |cluster| cluster.topic(name, false).await).await {
        Ok(topic) => format!("The topic has {} now.", ui::number(topic.partitions.len())),
        Err(problem) => problem.message,
    };
    let total = Field::number("partitions", "Partitions in total", context.params.text("partitions"));
    let fields = html! { (ui::notice(Tone::Warning, PARTITIONS_WARNING)) (total.hint(&hint).required()) };
    let form = ui::form(&form, "Add partitions", &Tab::Partitions.url(name), fields);
    Ok(action_page(name, "Add partitions").fixed(form))
}

fn add_partitions_command(params: &Params, quorate: Command) -> String {
    let total = params.get("partitions").unwrap_or("N");
    quorate.words("topic alter").operand(params.text("name")).option("--partitions", total).to_string()
}

async fn add_partitions(context: &mut Context) -> Result<Done, Error> {
    let name = context.params.required("name")?;
    let total = context.params.required_number("partitions")?;
    topics::try_add_partitions(&mut context.cluster, name, total).await?;
    Ok(Done {
        location: Tab::Partitions.url(name),
        notice: format!("Topic '{name}' has {total} partitions."),
    })
}

/// `/topic/replication`: the URL has the new replication factor, and the form starts the previewed reassignments.
pub(super) const CHANGE_REPLICATION: Action =
    action!(replication_page, replication_command, change_replication, confirm = "name");

async fn replication_page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let name = context.params.required("name")?.to_owned();
    let lead = match context.cluster.with_retries(async |cluster| cluster.topic(&name, false).await).await {
        Ok(topic) => {
            let factor = topic.partitions.first().map_or(0, |first| first.replicas.len());
            format!("Partition 0 has {} now. A preview changes nothing.", plural(factor, "replica"))
        }
        Err(problem) => problem.message,
    };
    let plan = if context.params.has("factor") { Some(plan_replication(context).await) } else { None };
    let show = |plan: Reassignment| {
        if plan.moves.is_empty() {
            return ui::empty("Nothing to change", "All partitions have this replication factor.");
        }
        let fields = html! {
            @for warning in &plan.warnings { (ui::notice(Tone::Warning, ui::message(warning))) }
            p {
                "New replicas copy their partitions at full speed, and removed ones are deleted. To limit the rate, run "
                "the command with " code { "--throttle" } " instead of " code { "--no-wait" } "."
            }
            (preview::field(&plan.moves))
        };
        let form = ui::form(&form, "Change replication", &Tab::Partitions.url(&name), fields);
        html! { (moves_table(&plan.moves, &context.params)) (form) }
    };
    let factor = Field::number("factor", "Replication factor", context.params.text("factor")).required();
    let selection =
        ui::filters("/topic/replication", "Preview", html! { (ui::hidden("name", &name)) (factor) });
    let page = action_page(&name, "Change replication")
        .lead(ui::message(&lead))
        .fixed(html! { div.toolbar { (selection) } });
    Ok(preview::append(page, plan, &form, show))
}

fn moves_table(moves: &[Move], params: &Params) -> Markup {
    let list = List::new(params, &["name", "factor"], moves)
        .initial("Partition", |one| one.index, identity)
        .column("From", |one| one.from.as_slice(), broker_ids)
        .column("To", |one| one.to.as_slice(), broker_ids);
    html! { (list.table("Preview", list.page())) (list.links()) }
}

fn replication_command(params: &Params, quorate: Command) -> String {
    let factor = params.get("factor").unwrap_or("N").trim();
    let command = quorate.words("topic alter").operand(params.text("name"));
    command.option("--replication-factor", factor).flag("--no-wait", true).to_string()
}

async fn change_replication(context: &mut Context) -> Result<Done, Error> {
    let plan = plan_replication(context).await?;
    preview::check(&context.params, &plan.moves, "replicas or the brokers")?;
    plan.try_start(&mut context.cluster, None).await?;
    let notice =
        format!("Started {}. Reassignments has the progress.", plural(plan.moves.len(), "reassignment"));
    Ok(Done { location: Tab::Partitions.url(context.params.text("name")), notice })
}

async fn plan_replication(Context { cluster, params, .. }: &mut Context) -> Result<Reassignment, Error> {
    let (name, factor) = (params.required("name")?, params.required_number("factor")?);
    Ok(cluster
        .with_retries(async |cluster| Reassignment::to_replication_factor(cluster, name, factor).await)
        .await?)
}

pub(super) const DELETE: Action = action!(delete_page, delete_command, delete, confirm = "name");

const DELETION_WARNING: &str = "All records of the topic are deleted, on all brokers. This cannot be undone.";
const TIERED_WARNING: &str = "All records of the topic are deleted on all brokers, and by default a day later in the bucket. \
     Until then, 'quorate topic restore' brings back those that were uploaded.";

async fn delete_page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let name = context.params.required("name")?;
    let warning =
        if status::is_tiered(&mut context.cluster, name).await { TIERED_WARNING } else { DELETION_WARNING };
    let form =
        ui::form(&form, "Delete topic", &Tab::Partitions.url(name), ui::notice(Tone::Warning, warning));
    Ok(action_page(name, "Delete topic").fixed(form))
}

fn delete_command(params: &Params, quorate: Command) -> String {
    quorate.words("topic delete").operand(params.text("name")).to_string()
}

async fn delete(context: &mut Context) -> Result<Done, Error> {
    let name = context.params.required("name")?;
    topics::try_delete(&mut context.cluster, name).await?;
    Ok(Done { location: "/topics".to_owned(), notice: format!("Deleted topic '{name}'.") })
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

    use super::*;

    #[test]
    fn the_command_has_an_option_for_each_filled_field_and_config() {
        let params = Params::of(&[("name", "-t"), ("partitions", "3"), ("configs", " a=1 2\r\n\r\nb=;\r\n")]);
        let expected = "quorate topic create --partitions 3 --config 'a=1 2' --config 'b=;' -- -t";
        assert_eq!(create_command(&params, Command::default()), expected);
    }

    #[test]
    fn a_line_without_a_value_is_rejected() {
        let params = Params::of(&[("configs", "a=1\nb")]);
        assert_eq!(configs(&params).unwrap_err().message, "'b' is not key=value");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

        #[test]
        fn configs_are_read_as_they_were_written(pairs in vec(("[a-z.]{1,9}", "[a-c=,:*é]{0,9}"), 0..5), end in " ?(\r?\n){1,2}") {
            let lines = Vec::from_iter(pairs.iter().map(|(key, value)| format!("{key}={value}")));
            let params = Params::of(&[("configs", &lines.join(&end))]);
            let expected = Vec::from_iter(pairs.iter().map(|(key, value)| (key.as_str(), value.as_str())));
            prop_assert_eq!(configs(&params).unwrap(), expected);
        }
    }
}
