//! Sets or deletes one config.

use maud::{Markup, Render, html};
use quorate_client::{
    resource_configs::{self, Config, Resource},
    topics,
};
use quorate_metadata::configs::{
    ConfigScope, Kind, broker_keys,
    keys::{
        LOG_RETENTION_MS,
        topic::{CLEANUP_POLICY, REMOTE_STORAGE_ENABLE},
    },
};

use super::{
    owner::{self, ALTER_PATH},
    views,
};
use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    pages::topic_heading::{Tab, action_page},
    params::Params,
    ui::{self, Field, Form, Page, Tone},
};

/// `/config/alter`: sets or deletes one config of the cluster, a broker or a group.
pub(super) const ALTER: Action = Action {
    confirmation: Some(|params| match owner::parse(params) {
        Ok(Resource::Broker(node)) => format!("broker {node}"),
        Ok(Resource::Group(id)) => id,
        _ => "cluster".to_owned(),
    }),
    ..action!(page, |params, quorate| command(params, params.text("value"), quorate), run)
};

async fn page(context: &mut Context, mut form: Form) -> Result<Page, Error> {
    let target = owner::parse(&context.params)?;
    let back = owner::view_url(&target);
    let page = |title: &str| owner::page(&target, title).crumb(&owner::title(&target), &back);
    let Some(key) = context.params.get("key").map(str::to_owned) else {
        return Ok(page("Set config").fixed(key_selection(&target)));
    };
    let edit = Edit::read(context, &target).await?;
    form.command = command(&context.params, &edit.value, context.command());
    let fields = match &target {
        Resource::Cluster => edit.fields("Inherit from each broker's file or the default", ""),
        Resource::Broker(node) => edit.fields("Inherit from the cluster or the file", only_one(*node, &key)),
        _ => edit.fields("Inherit from the brokers", ""),
    };
    Ok(page(&key).fixed(ui::form(&form, "Save", &back, fields)))
}

fn key_selection(target: &Resource) -> Markup {
    let fields = html! {
        @if let Some((name, value)) = owner::parameter(target) { (ui::hidden(name, &value)) }
        (Field::text("key", "Key", "").placeholder(LOG_RETENTION_MS.name).required())
    };
    ui::filters(ALTER_PATH, "Continue", fields)
}

fn only_one(node: i32, key: &str) -> Markup {
    html! {
        @if owner::scope(key) == Some(ConfigScope::ClusterWide) {
            p {
                "This applies only to broker " (node) ". "
                (ui::button(&owner::alter_url(&Resource::Cluster, key), "Set it for all brokers", Tone::Neutral))
            }
        }
    }
}

fn command(params: &Params, value: &str, quorate: Command) -> String {
    let key = params.text("key");
    let command = if params.has("inherit") {
        quorate.words("config delete").operand(key)
    } else {
        quorate
            .words("config set")
            .operand(format!("{key}={}", if is_secret(key) { "SECRET" } else { value }))
    };
    match owner::parse(params).ok().as_ref().and_then(owner::parameter) {
        Some((flag, name)) => command.value(&format!("--{flag}"), &name).to_string(),
        None => command.to_string(),
    }
}

async fn run(context: &mut Context) -> Result<Done, Error> {
    let (target, (key, value)) = (owner::parse(&context.params)?, Edit::change(&context.params)?);
    resource_configs::try_alter(&mut context.cluster, &target, &[(key, value)]).await?;
    let verb = if value.is_some() { "Set" } else { "Deleted" };
    Ok(Done { location: owner::view_url(&target), notice: format!("{verb} {key} of {target}.") })
}

pub(super) const ALTER_TOPIC: Action = action!(
    topic_page,
    |params, quorate| topic_command(params, params.text("value"), quorate),
    alter_topic,
    confirm = "name"
);

const TIERED_WARNING: &str = "Switching this off deletes the topic's records in the bucket, and needs remote.log.delete.on.disable=true. \
     To keep them and only stop the uploads, set remote.log.copy.disable=true instead.";

async fn topic_page(context: &mut Context, mut form: Form) -> Result<Page, Error> {
    let topic = Resource::Topic(context.params.required("name")?.to_owned());
    let edit = Edit::read(context, &topic).await?;
    let (name, key) = (context.params.text("name"), context.params.text("key"));
    form.command = topic_command(&context.params, &edit.value, context.command());
    let is_on = edit.current.as_ref().is_some_and(|current| current.value.as_deref() == Some("true"));
    let advice = html! { @if key == REMOTE_STORAGE_ENABLE.name && is_on { (ui::notice(Tone::Warning, TIERED_WARNING)) } };
    let fields = edit.fields("Inherit from the brokers", advice);
    let back = Tab::Configs.url(name);
    Ok(action_page(name, key).crumb("Configs", &back).fixed(ui::form(&form, "Save", &back, fields)))
}

fn topic_command(params: &Params, value: &str, quorate: Command) -> String {
    let (alter, key) = (quorate.words("topic alter").operand(params.text("name")), params.text("key"));
    if params.has("inherit") {
        alter.option("--delete-config", key).to_string()
    } else {
        alter.option("--config", format!("{key}={value}")).to_string()
    }
}

async fn alter_topic(context: &mut Context) -> Result<Done, Error> {
    let (name, (key, value)) = (context.params.required("name")?, Edit::change(&context.params)?);
    topics::try_alter_configs(&mut context.cluster, name, &[(key, value)]).await?;
    Ok(Done { location: Tab::Configs.url(name), notice: format!("Altered {key} of topic '{name}'.") })
}

const RETENTION_WARNING: &str =
    "Records that the new value does not retain are deleted. This cannot be undone.";

/// A key with its present value and the user's input.
struct Edit {
    key: String,
    current: Option<Config>,
    /// The input, which begins as the present value.
    value: String,
    inherits: bool,
    /// The notice of a failure to read `current`. A user may be permitted to change a config, but not to read it.
    failure: Markup,
}

impl Edit {
    async fn read(context: &mut Context, owner: &Resource) -> Result<Self, Error> {
        let key = context.params.required("key")?.to_owned();
        let described =
            context.cluster.with_retries(async |cluster| resource_configs::describe(cluster, owner).await);
        let (current, failure) = match described.await {
            Ok(configs) => (configs.into_iter().find(|config| config.key == key), Markup::default()),
            Err(problem) => (None, Error::from(problem).notice()),
        };
        let params = &context.params;
        let present =
            current.as_ref().and_then(|config| config.value.as_deref()).filter(|_| !params.has("value"));
        let value = present.unwrap_or(params.text("value")).to_owned();
        Ok(Self { key, value, current, inherits: params.has("inherit"), failure })
    }

    /// Returns the submitted key, and its value unless it is deleted.
    fn change(params: &Params) -> Result<(&str, Option<&str>), Error> {
        let key = params.required("key")?;
        // The field of a secret is empty until the user types, which must not erase the secret.
        let value = || if is_secret(key) { params.required("value") } else { params.string("value") };
        Ok((key, if params.has("inherit") { None } else { Some(value()?) }))
    }

    /// `inherit` is the label of the checkbox that deletes the value, and `advice` precedes the fields.
    fn fields(&self, inherit: &str, advice: impl Render) -> Markup {
        let Self { key, current, value, inherits, failure } = self;
        let deletes_records = ["retention.", "log.retention."].iter().any(|prefix| key.starts_with(prefix))
            || key.ends_with(CLEANUP_POLICY.name);
        html! {
            (failure)
            @if let Some(current) = current {
                p { (ui::message(&current.documentation)) }
                (ui::facts(&[("Current", views::value(current)), ("Source", views::source(current))]))
            }
            @if deletes_records { (ui::notice(Tone::Warning, RETENTION_WARNING)) }
            (advice)
            @if is_secret(key) { (Field::password("value", "Value")) } @else { (Field::text("value", "Value", value)) }
            @if *inherits || current.as_ref().map_or(!failure.0.is_empty(), |current| current.is_override) {
                (Field::checkbox("inherit", inherit, *inherits).hint("Deletes this setting."))
            }
        }
    }
}

/// Includes the keys of single listeners, which have a prefix.
fn is_secret(key: &str) -> bool {
    broker_keys().any(|known| known.kind == Kind::Password && key.ends_with(known.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_names_its_owner_and_no_secret() {
        let line = |pairs: &[_]| command(&Params::of(pairs), "x", Command::default());
        assert_eq!(line(&[("key", "k")]), "quorate config set 'k=x'");
        assert_eq!(
            line(&[("key", "k"), ("group", "-g"), ("inherit", "on")]),
            "quorate config delete k --group=-g"
        );
        let key = "listener.name.a.ssl.key.password";
        assert_eq!(
            line(&[("key", key), ("broker", "2")]),
            format!("quorate config set '{key}=SECRET' --broker 2")
        );
        assert!(owner::parse(&Params::of(&[("broker", "")])).is_err());
    }
}
