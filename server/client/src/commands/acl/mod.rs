//! `quorate acl`: adds, removes, lists and explains ACLs.

mod bindings;
mod why;

use quorate_metadata::security::{Acl, WILDCARD_PRINCIPAL};
use quorate_security::Principal;
use serde_json::{Value, json};

use super::args::{AclArgs, AclCommand};
use crate::{
    Error, acls,
    cluster::ClusterClient,
    terminal::{Output, table::Row},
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
        AclCommand::Why(args) => why::run(cluster, args).await,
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
