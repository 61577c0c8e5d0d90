//! Sets or deletes one config of a topic.

use maud::html;
use quorate_client::{resource_configs::Resource, topics};
use quorate_metadata::configs::keys::topic::REMOTE_STORAGE_ENABLE;

use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    pages::{
        configs::Edit,
        topic_heading::{Tab, action_page},
    },
    params::Params,
    ui::{self, Form, Page, Tone},
};

pub(super) const ACTION: Action = action!(page, command, run, confirm = "name");

const TIERED_WARNING: &str = "Switching this off deletes the topic's records in the bucket, and needs remote.log.delete.on.disable=true. \
     To keep them and only stop the uploads, set remote.log.copy.disable=true instead.";

async fn page(context: &mut Context, mut form: Form) -> Result<Page, Error> {
    let topic = Resource::Topic(context.params.required("name")?.to_owned());
    let edit = Edit::read(context, &topic).await?;
    let (name, key) = (context.params.text("name"), context.params.text("key"));
    form.command = command_with(&context.params, &edit.value, context.command());
    let is_on = edit.current.as_ref().is_some_and(|current| current.value.as_deref() == Some("true"));
    let advice = html! { @if key == REMOTE_STORAGE_ENABLE.name && is_on { (ui::notice(Tone::Warning, TIERED_WARNING)) } };
    let fields = edit.fields("Inherit from the brokers", advice);
    let back = Tab::Configs.url(name);
    Ok(action_page(name, key).crumb("Configs", &back).fixed(ui::form(&form, "Save", &back, fields)))
}

fn command(params: &Params, quorate: Command) -> String {
    command_with(params, params.text("value"), quorate)
}

fn command_with(params: &Params, value: &str, quorate: Command) -> String {
    let (alter, key) = (quorate.words("topic alter").operand(params.text("name")), params.text("key"));
    if params.has("inherit") {
        alter.option("--delete-config", key).to_string()
    } else {
        alter.option("--config", format!("{key}={value}")).to_string()
    }
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let (name, (key, value)) = (context.params.required("name")?, Edit::change(&context.params)?);
    topics::try_alter_configs(&mut context.cluster, name, &[(key, value)]).await?;
    Ok(Done { location: Tab::Configs.url(name), notice: format!("Altered {key} of topic '{name}'.") })
}
