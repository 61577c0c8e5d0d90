//! Aborts the ongoing transaction of an id.

use quorate_client::transactions;

use super::cells::detail_url;
use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    params::Params,
    ui::{self, Form, Page, Section, Tone},
};

pub(super) const ACTION: Action = action!(page, command, run, confirm = "id");

const WARNING: &str = "The transaction that is ongoing when you confirm is aborted in all its partitions. Consumers with \
                       read_committed skip its records, and its producer is fenced: it has to start again.";

async fn page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let id = context.params.required("id")?;
    let form = ui::form(&form, "Abort transaction", &detail_url(id), ui::notice(Tone::Warning, WARNING));
    Ok(Page::new(Section::Transactions, "Abort transaction").crumb(id, &detail_url(id)).fixed(form))
}

fn command(params: &Params, quorate: Command) -> String {
    quorate.words("transaction abort").operand(params.text("id")).to_string()
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let id = context.params.required("id")?;
    transactions::try_abort(&mut context.cluster, id).await?;
    Ok(Done { location: detail_url(id), notice: "Aborted the transaction.".to_owned() })
}
