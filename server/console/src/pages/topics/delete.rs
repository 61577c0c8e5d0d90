//! Deletes a topic.

use quorate_client::{status, topics};

use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    pages::topic_heading::{Tab, action_page},
    params::Params,
    ui::{self, Form, Page, Tone},
};

pub(super) const ACTION: Action = action!(page, command, run, confirm = "name");

const WARNING: &str = "All records of the topic are deleted, on all brokers. This cannot be undone.";
const TIERED_WARNING: &str = "All records of the topic are deleted on all brokers, and by default a day later in the bucket. \
     Until then, 'quorate topic restore' brings back those that were uploaded.";

async fn page(context: &mut Context, form: Form) -> Result<Page, Error> {
    let name = context.params.required("name")?;
    let warning = if status::is_tiered(&mut context.cluster, name).await { TIERED_WARNING } else { WARNING };
    let form =
        ui::form(&form, "Delete topic", &Tab::Partitions.url(name), ui::notice(Tone::Warning, warning));
    Ok(action_page(name, "Delete topic").fixed(form))
}

fn command(params: &Params, quorate: Command) -> String {
    quorate.words("topic delete").operand(params.text("name")).to_string()
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let name = context.params.required("name")?;
    topics::try_delete(&mut context.cluster, name).await?;
    Ok(Done { location: "/topics".to_owned(), notice: format!("Deleted topic '{name}'.") })
}
