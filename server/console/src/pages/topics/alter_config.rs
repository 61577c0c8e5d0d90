//! Sets or deletes one config of a topic.

use maud::html;
use quorate_client::topics;
use quorate_metadata::configs::keys::topic::{CLEANUP_POLICY, REMOTE_STORAGE_ENABLE};

use super::configs;
use crate::{
    action::{Action, Done},
    command::Command,
    context::Context,
    error::Error,
    pages::topic_heading::{Tab, action_page},
    params::Params,
    ui::{self, Field, Form, Page, Tone},
};

pub(super) const ACTION: Action = Action {
    form: |context, form| Box::pin(page(context, form)),
    command,
    confirmation: Some(|params| params.text("name").to_owned()),
    run: |context| Box::pin(run(context)),
};

const WARNING: &str = "Records that the new value does not retain are deleted. This cannot be undone.";
const TIERED_WARNING: &str = "Switching this off deletes the topic's records in the bucket, and needs remote.log.delete.on.disable=true. \
     To keep them and only stop the uploads, set remote.log.copy.disable=true instead.";

async fn page(context: &mut Context, mut form: Form) -> Result<Page, Error> {
    let (name, key) = (context.params.required("name")?, context.params.required("key")?);
    let described =
        context.cluster.retry(async |cluster| topics::describe_configs(cluster, name).await).await;
    let current = described.iter().flatten().find(|config| config.key == key);
    let mut value = context.params.text("value");
    if let Some(current) = current.filter(|_| !context.params.has("value")) {
        value = &current.value;
        form.command = command_with(&context.params, value, context.command());
    }
    let inherit = Field::checkbox("inherit", "Inherit from the brokers", context.params.has("inherit"))
        .hint("Deletes the topic's own setting.");
    let fields = html! {
        @if let Err(problem) = &described { (ui::unavailable(problem)) }
        @if let Some(current) = current {
            p { (ui::message(&current.documentation)) }
            (ui::facts(&[("Current", configs::value(current)), ("Source", configs::source(current))]))
        }
        @if key.starts_with("retention.") || key == CLEANUP_POLICY.name { (ui::notice(Tone::Warning, WARNING)) }
        @if key == REMOTE_STORAGE_ENABLE.name && current.is_some_and(|current| current.value == "true") {
            (ui::notice(Tone::Warning, TIERED_WARNING))
        }
        (Field::text("value", "Value", value))
        @if context.params.has("inherit") || current.is_none_or(|current| current.is_override()) { (inherit) }
    };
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
    let params = &context.params;
    let (name, key) = (params.required("name")?, params.required("key")?);
    let value = if params.has("inherit") { None } else { Some(params.string("value")?) };
    topics::alter_configs(&mut context.cluster, name, &[(key, value)]).await?;
    Ok(Done { location: Tab::Configs.url(name), notice: format!("Altered {key} of topic '{name}'.") })
}
