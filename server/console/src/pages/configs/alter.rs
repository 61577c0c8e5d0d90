//! `/config/alter`: sets or deletes one config of the cluster, a broker or a group.

use maud::{Markup, html};
use quorate_client::resource_configs::{self, Resource};
use quorate_metadata::configs::{ConfigScope, keys::LOG_RETENTION_MS};

use super::{
    fields::{Edit, is_secret},
    owner::{self, ALTER_PATH},
};
use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    params::Params,
    ui::{self, Field, Form, Page},
};

pub(super) const ACTION: Action = Action {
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
                (ui::button(&owner::alter_url(&Resource::Cluster, key), "Set it for all brokers", ui::Tone::Neutral))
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
