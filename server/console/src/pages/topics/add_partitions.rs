//! Raises the number of partitions of a topic.

use maud::html;
use quorate_client::topics;

use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    pages::topic_heading::{Tab, action_page},
    params::Params,
    ui::{self, Field, Form, Page, Tone},
};

pub(super) const ACTION: Action = action!(page, command, run, confirm = "name");

const WARNING: &str = "Partitions cannot be removed again. Producers will map keys to other partitions, so consumers may \
                       read a key's new records before its old ones.";

async fn page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let name = context.params.required("name")?;
    let hint = match context.cluster.with_retries(async |cluster| cluster.topic(name, false).await).await {
        Ok(topic) => format!("The topic has {} now.", ui::number(topic.partitions.len())),
        Err(problem) => problem.message,
    };
    let total = Field::number("partitions", "Partitions in total", context.params.text("partitions"));
    let fields = html! { (ui::notice(Tone::Warning, WARNING)) (total.hint(&hint).required()) };
    let form = ui::form(&form, "Add partitions", &Tab::Partitions.url(name), fields);
    Ok(action_page(name, "Add partitions").fixed(form))
}

fn command(params: &Params, quorate: Command) -> String {
    let total = params.get("partitions").unwrap_or("N");
    quorate.words("topic alter").operand(params.text("name")).option("--partitions", total).to_string()
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let name = context.params.required("name")?;
    let total = context.params.required_number("partitions")?;
    topics::try_add_partitions(&mut context.cluster, name, total).await?;
    Ok(Done {
        location: Tab::Partitions.url(name),
        notice: format!("Topic '{name}' has {total} partitions."),
    })
}
