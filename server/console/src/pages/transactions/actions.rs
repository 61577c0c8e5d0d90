//! Aborts transactions.

use maud::html;
use quorate_client::{terminal::plural::plural, transactions};

use super::cells::detail_url;
use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    pages::topic_heading::{Tab, action_page},
    params::Params,
    ui::{self, Field, Form, Page, Section, Tone},
};

/// Aborts the ongoing transaction of an id.
pub(super) const ABORT: Action = action!(abort_page, abort_command, abort, confirm = "id");

const WARNING: &str = "The transaction that is ongoing when you confirm is aborted in all its partitions. Consumers with \
                       read_committed skip its records, and its producer is fenced: it has to start again.";

async fn abort_page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let id = context.params.required("id")?;
    let form = ui::form(&form, "Abort transaction", &detail_url(id), ui::notice(Tone::Warning, WARNING));
    Ok(Page::new(Section::Transactions, "Abort transaction").crumb(id, &detail_url(id)).fixed(form))
}

fn abort_command(params: &Params, quorate: Command) -> String {
    quorate.words("transaction abort").operand(params.text("id")).to_string()
}

async fn abort(context: &mut Context) -> Result<Done, Error> {
    let id = context.params.required("id")?;
    transactions::try_abort(&mut context.cluster, id).await?;
    Ok(Done { location: detail_url(id), notice: "Aborted the transaction.".to_owned() })
}

/// Aborts the hanging transactions of a topic.
pub(super) const ABORT_HANGING: Action =
    action!(abort_hanging_page, abort_hanging_command, abort_hanging, confirm = "name");

const HANGING_WARNING: &str = "Only transactions that no coordinator will end are aborted. Consumers with read_committed skip \
                               their records, and continue after them.";

async fn abort_hanging_page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let name = context.params.required("name")?;
    let partition =
        Field::number("partition", "Partition", context.params.text("partition")).placeholder("all");
    let fields = html! { (ui::notice(Tone::Warning, HANGING_WARNING)) (partition) };
    let form = ui::form(&form, "Abort transactions", &Tab::Transactions.url(name), fields);
    Ok(action_page(name, "Abort hanging transactions").fixed(form))
}

fn abort_hanging_command(params: &Params, quorate: Command) -> String {
    let abort = quorate.words("transaction abort").option("--topic", params.text("name"));
    abort.option("--partition", params.text("partition")).to_string()
}

async fn abort_hanging(context: &mut Context) -> Result<Done, Error> {
    let (name, partition) = (context.params.required("name")?, context.params.number("partition")?);
    let aborted = transactions::abort_each_hanging(&mut context.cluster, name, partition, |_| ()).await?;
    let notice = format!("Aborted {}.", plural(aborted, "hanging transaction"));
    Ok(Done { location: Tab::Transactions.url(name), notice })
}
