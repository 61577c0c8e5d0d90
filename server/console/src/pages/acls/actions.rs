//! Adds and removes an ACL.

use maud::html;
use quorate_client::acls;
use quorate_metadata::security::{Operation, PatternType, PermissionType, ResourceType, WILDCARD};

use super::fields::{self, choice, select};
use crate::{
    action::{Action, Done, action},
    command::Command,
    context::Context,
    error::Error,
    params::Params,
    ui::{self, Field, Form, Page, Section, Tone},
};

pub(super) const ADD: Action =
    action!(addition_page, |params, quorate| arguments(params, quorate.words("acl add")), add);

pub(super) const REMOVE: Action = action!(removal_page, removal_command, remove, confirm = "user");

async fn addition_page(Context { params, .. }: &Context, form: Form) -> Result<Page, Error> {
    let fields = html! {
        div.fields {
            (Field::text("user", "User", params.text("user")).placeholder("A name, or * for all").required())
            (select(params, "permission", "Permission", &PermissionType::VALUES.map(PermissionType::name)))
            (select(params, "operation", "Operation", &Operation::VALUES.map(Operation::name)))
        }
        div.fields {
            (select(params, "type", "Resource type", &ResourceType::VALUES.map(ResourceType::name)))
            (Field::text("name", "Resource name", params.text("name")).placeholder("A name, or * for all"))
            (select(params, "pattern", "Pattern", &PatternType::VALUES.map(PatternType::name)))
        }
        (Field::text("host", "Host", params.text("host")).placeholder("*").hint("The IP address or CIDR range of the clients."))
    };
    Ok(Page::new(Section::Acls, "Add ACL")
        .lead("A producer needs Write on its topic. A consumer needs Read on its topic and on its group.")
        .fixed(ui::form(&form, "Add ACL", "/acls", fields)))
}

async fn removal_page(context: &Context, form: Form) -> Result<Page, Error> {
    let acl = fields::stored(&context.params).map_err(Error::invalid)?;
    let effect = html! {
        p { strong { (ui::message(&acl.to_string())) } }
        (ui::notice(Tone::Warning, "The removal also applies to clients that are connected."))
    };
    Ok(Page::new(Section::Acls, "Remove ACL").fixed(ui::form(&form, "Remove ACL", "/acls", effect)))
}

fn removal_command(params: &Params, quorate: Command) -> String {
    // The command would take these for another ACL, or reject them.
    let is_foreign = !params.text("user").starts_with("User:")
        || acls::parse_host(params.text("host")).is_err()
        || (params.text("type"), params.text("pattern")) == ("Cluster", "Prefixed");
    if is_foreign {
        return "# 'quorate acl' cannot name this ACL of another tool: use 'quorate tool kafka-acls --remove'".to_owned();
    }
    arguments(params, quorate.words("acl remove"))
}

fn arguments(params: &Params, command: Command) -> String {
    let command = command
        .operand(params.get("user").unwrap_or("USER"))
        .flag("--deny", params.text("permission") == PermissionType::Deny.name())
        .option("--operation", choice(params, "operation"));
    let command = match ResourceType::from_name(choice(params, "type")) {
        Some(ResourceType::Cluster) => command.flag("--cluster", true),
        Some(kind) => command
            .option(acls::resource_flag(kind), params.get("name").unwrap_or("NAME"))
            .flag("--prefixed", params.text("pattern") == PatternType::Prefixed.name()),
        None => command,
    };
    command
        .option("--host", params.get("host").filter(|host| *host != WILDCARD).unwrap_or_default())
        .to_string()
}

async fn add(context: &mut Context) -> Result<Done, Error> {
    let acl = fields::entered(&context.params).map_err(Error::invalid)?;
    let done =
        Done { location: ui::url("/acls", &[("user", &acl.principal)]), notice: format!("Added: {acl}.") };
    acls::try_add(&mut context.cluster, &[acl]).await?;
    Ok(done)
}

async fn remove(Context { cluster, params, .. }: &mut Context) -> Result<Done, Error> {
    let acl = fields::stored(params).map_err(Error::invalid)?;
    let stored =
        cluster.with_retries(async |cluster| acls::list(cluster, Some(&acl.principal)).await).await?;
    if !stored.contains(&acl) {
        return Err(Error::not_found("this ACL does not exist"));
    }
    let done = Done { location: "/acls".to_owned(), notice: format!("Removed: {acl}.") };
    acls::try_remove(cluster, &[acl]).await?;
    Ok(done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_command_removes_another_acl() {
        let with = |field| {
            let params = Params::of(&[
                field,
                ("user", "User:a"),
                ("name", "t"),
                ("pattern", "Prefixed"),
                ("host", "*"),
            ]);
            removal_command(&params, Command::default())
        };
        assert_eq!(
            with(("permission", "Deny")),
            "quorate acl remove User:a --deny --operation Read --topic t --prefixed"
        );
        for field in [("user", "user:a"), ("user", "Group:a"), ("host", "laptop"), ("type", "Cluster")] {
            assert!(with(field).starts_with('#'), "{field:?}");
        }
    }
}
