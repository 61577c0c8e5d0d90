//! Adds and removes an ACL, which is in the fields of a form or in the query of a URL.

use maud::{Markup, Render as _, html};
use quorate_client::{acls, names};
use quorate_metadata::security::{
    Acl, CLUSTER_NAME, Host, Operation, PatternType, PermissionType, ResourceType, WILDCARD,
};
use quorate_security::Principal;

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
    let acl = stored(&context.params).map_err(Error::invalid)?;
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
    let acl = entered(&context.params).map_err(Error::invalid)?;
    let done =
        Done { location: ui::url("/acls", &[("user", &acl.principal)]), notice: format!("Added: {acl}.") };
    acls::try_add(&mut context.cluster, &[acl]).await?;
    Ok(done)
}

async fn remove(Context { cluster, params, .. }: &mut Context) -> Result<Done, Error> {
    let acl = stored(params).map_err(Error::invalid)?;
    let all = cluster.with_retries(async |cluster| acls::list(cluster, Some(&acl.principal)).await).await?;
    if !all.contains(&acl) {
        return Err(Error::not_found("this ACL does not exist"));
    }
    let done = Done { location: "/acls".to_owned(), notice: format!("Removed: {acl}.") };
    acls::try_remove(cluster, &[acl]).await?;
    Ok(done)
}

/// The choices of a new form.
const DEFAULTS: [(&str, &str); 4] =
    [("permission", "Allow"), ("operation", "Read"), ("type", "Topic"), ("pattern", "Literal")];

pub(super) fn choice<'a>(params: &'a Params, name: &str) -> &'a str {
    let default = DEFAULTS.iter().find(|default| default.0 == name).map_or("", |default| default.1);
    params.get(name).unwrap_or(default)
}

pub(super) fn select(params: &Params, name: &str, label: &str, values: &[&str]) -> Markup {
    let options: Vec<_> = values.iter().map(|&value| (value, value)).collect();
    Field::select(name, label, choice(params, name), &options).render()
}

/// Reads a new ACL, with the checks of `quorate acl add`.
pub(super) fn entered(params: &Params) -> Result<Acl, String> {
    let principal = Principal::user(&names::user(params.text("user"))?);
    let mut acl =
        read(params, principal.as_str(), acls::parse_host(params.get("host").unwrap_or(WILDCARD))?)?;
    if acl.resource_type == ResourceType::Cluster {
        (acl.name, acl.pattern_type) = (CLUSTER_NAME.to_owned(), PatternType::Literal);
    }
    acls::check_effective(&acl).map(|()| acl)
}

/// Reads the result of [`query`]. Other tools can store ACLs that [`entered`] rejects.
fn stored(params: &Params) -> Result<Acl, String> {
    read(params, params.text("user"), Host::parse(params.text("host")).map_err(|error| error.to_string())?)
}

pub(super) fn query(acl: &Acl) -> [(&'static str, &str); 7] {
    [
        ("user", &acl.principal),
        ("permission", acl.permission.name()),
        ("operation", acl.operation.name()),
        ("type", acl.resource_type.name()),
        ("name", &acl.name),
        ("pattern", acl.pattern_type.name()),
        ("host", acl.host.as_str()),
    ]
}

/// Accepts only the exact names of choices, because a form shows any other as its first option.
fn read(params: &Params, principal: &str, host: Host) -> Result<Acl, String> {
    Ok(Acl {
        resource_type: ResourceType::from_name(choice(params, "type")).ok_or("unknown resource type")?,
        name: params.text("name").to_owned(),
        pattern_type: PatternType::from_name(choice(params, "pattern")).ok_or("unknown pattern type")?,
        principal: principal.to_owned(),
        host,
        operation: Operation::from_name(choice(params, "operation")).ok_or("unknown operation")?,
        permission: PermissionType::from_name(choice(params, "permission")).ok_or("unknown permission")?,
    })
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;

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

    #[test]
    fn a_url_names_exactly_its_acl() {
        let rng = Rng::seeded(1);
        let below = |count: usize| rng.below(count as u64) as usize;
        let parts = ["User:", "Group:", "*", "", " ", "\n", "&name=", "%2F", "ä"];
        let name = || [(); 3].map(|()| parts[below(parts.len())]).concat();
        for _ in 0..500 {
            let acl = Acl {
                resource_type: ResourceType::VALUES[below(ResourceType::VALUES.len())],
                name: name(),
                pattern_type: PatternType::VALUES[below(2)],
                principal: name(),
                host: Host::parse(["*", "laptop", "10.0.0.0/8", "::1"][below(4)]).unwrap(),
                operation: Operation::VALUES[below(Operation::VALUES.len())],
                permission: PermissionType::VALUES[below(2)],
            };
            let params = Params::parse(&ui::url("", &query(&acl)).as_bytes()[1..]).unwrap();
            assert_eq!(stored(&params), Ok(acl));
        }
    }

    #[test]
    fn a_new_acl_without_effect_is_rejected() {
        let with = |field| entered(&Params::of(&[field, ("user", "a"), ("name", "t")]));
        assert_eq!(with(("host", "")).unwrap().to_string(), r#"Allow "User:a" to Read Topic "t""#);
        for field in [
            ("user", ""),
            ("name", ""),
            ("name", "t*"),
            ("host", "laptop"),
            ("type", "Cluster"),
            ("permission", "no"),
        ] {
            assert!(with(field).is_err(), "{field:?}");
        }
    }
}
