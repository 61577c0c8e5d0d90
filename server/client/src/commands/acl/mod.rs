//! `quorate acl`: adds, removes, lists and explains ACLs.

mod bindings;

use quorate_metadata::security::{Acl, WILDCARD_PRINCIPAL};
use quorate_security::Principal;
use serde_json::{Value, json};

use super::args::{AclArgs, AclCommand, WhyArgs};
use crate::{
    Error,
    acls::{self, Question, add_command},
    cluster::ClusterClient,
    terminal::{
        Output,
        table::{self, Row},
    },
};

pub(super) async fn run(command: &AclCommand, cluster: &mut ClusterClient) -> Result<Output, Error> {
    match command {
        AclCommand::Add(args) => {
            let added = bindings::of(args)?;
            added.iter().try_for_each(acls::check_effective)?;
            acls::try_add(cluster, &added).await?;
            let lines = added.iter().map(|acl| format!("added: {acl}"));
            Ok(Output::lines(json!({ "acls": items(&added) }), lines))
        }
        AclCommand::Remove { all, args } => remove(cluster, args, *all).await,
        AclCommand::List { user, .. } => list(cluster, user.as_deref().map(Principal::user)).await,
        AclCommand::Why(args) => why(cluster, args).await,
    }
}

async fn remove(cluster: &mut ClusterClient, args: &AclArgs, all: bool) -> Result<Output, Error> {
    let principal = Principal::user(&args.user);
    let existing =
        cluster.with_retries(async |cluster| acls::list(cluster, Some(principal.as_str())).await).await?;
    let named = if all { existing.clone() } else { bindings::of(args)? };
    if !named.iter().any(|acl| existing.contains(acl)) {
        return Err(format!("{principal} has no such ACL; 'quorate acl list' lists all ACLs").into());
    }
    acls::try_remove(cluster, &named).await?;
    let (removed, missing): (Vec<_>, Vec<_>) = named.iter().partition(|acl| existing.contains(acl));
    let verb = |acl| if existing.contains(acl) { "removed" } else { "not found" };
    let lines = named.iter().map(|acl| format!("{}: {acl}", verb(acl)));
    Ok(Output::lines(json!({ "acls": items(removed), "missing_acls": items(missing) }), lines))
}

async fn list(cluster: &mut ClusterClient, only: Option<Principal>) -> Result<Output, Error> {
    let mut acls = cluster.with_retries(async |cluster| acls::list(cluster, None).await).await?;
    if let Some(only) = only {
        acls.retain(|acl| acl.principal == only.as_str() || acl.principal == WILDCARD_PRINCIPAL);
    }
    acls::sort_by_principal(&mut acls);
    let header = ["PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"];
    Ok(Output::table("acls", header, acls.iter().map(row)))
}

/// Prints the rule that allows or denies an operation.
async fn why(cluster: &mut ClusterClient, args: &WhyArgs) -> Result<Output, Error> {
    let WhyArgs { user, operation, resource, host, .. } = args;
    let principal = Principal::user(user);
    let command = add_command(principal.as_str(), operation.name(), resource.0.name(), &resource.1);
    let question = Question { principal, operation: *operation, resource: resource.clone(), host: *host };
    let explanation = cluster.with_retries(async |cluster| acls::why(cluster, &question).await).await?;
    let decisions = explanation.reasons.iter().map(|(reason, nodes)| {
        let remedy = reason.lacks_acl.then_some(&command);
        json!({ "brokers": nodes, "allowed": reason.is_allowed, "text": reason.text, "remedy": remedy })
    });
    let fields = json!({
        "principal": question.principal.as_str(),
        "operation": operation.name(),
        "resource_type": resource.0.name(),
        "resource_name": resource.1,
        "host": host.map(|host| host.to_string()),
        "allowed": !explanation.reasons.is_empty() && explanation.reasons.keys().all(|reason| reason.is_allowed),
        "decisions": Vec::from_iter(decisions),
        "acls": items(&explanation.acls),
        "depends_on_host": explanation.depends_on_host,
    });
    let lines = explanation.reasons.iter().map(|(reason, nodes)| {
        let place = if explanation.reasons.len() > 1 {
            format!("on broker {} ", table::list(nodes))
        } else {
            String::new()
        };
        let remedy = if reason.lacks_acl { format!("; to allow it: {command}") } else { String::new() };
        format!("{place}{}{remedy}", reason.text)
    });
    let note = "some ACLs of this resource depend on the client's address: name it with --host";
    Ok(Output::lines(fields, lines.chain(explanation.depends_on_host.then(|| note.to_owned()))))
}

fn items<'a>(acls: impl IntoIterator<Item = &'a Acl>) -> Value {
    acls.into_iter().map(|acl| row(acl).fields).collect()
}

fn row(acl: &Acl) -> Row<7> {
    row! {
        "principal": acl.principal, "permission": acl.permission.name(), "operation": acl.operation.name(),
        "resource_type": acl.resource_type.name(), "resource_name": acl.name,
        "pattern_type": acl.pattern_type.name(), "host": acl.host.as_str(),
    }
}
