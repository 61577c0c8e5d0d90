//! Aborts the hanging transactions of a topic.

use maud::html;
use quorate_client::{terminal::plural::plural, transactions};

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

const WARNING: &str = "Only transactions that no coordinator will end are aborted. Consumers with read_committed skip \
                       their records, and continue after them.";

async fn page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let name = context.params.required("name")?;
    let partition =
        Field::number("partition", "Partition", context.params.text("partition")).placeholder("all");
    let fields = html! { (ui::notice(Tone::Warning, WARNING)) (partition) };
    let form = ui::form(&form, "Abort transactions", &Tab::Transactions.url(name), fields);
    Ok(action_page(name, "Abort hanging transactions").fixed(form))
}

fn command(params: &Params, quorate: Command) -> String {
    let abort = quorate.words("transaction abort").option("--topic", params.text("name"));
    abort.option("--partition", params.text("partition")).to_string()
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let (name, partition) = (context.params.required("name")?, context.params.number("partition")?);
    let aborted = transactions::abort_each_hanging(&mut context.cluster, name, partition, |_| ()).await?;
    let notice = format!("Aborted {}.", plural(aborted, "hanging transaction"));
    Ok(Done { location: Tab::Transactions.url(name), notice })
}
