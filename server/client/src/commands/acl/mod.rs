//! `quorate acl`: adds, removes, lists and explains ACLs.

mod bindings;
mod fields;
mod why;

use quorate_metadata::security::WILDCARD_PRINCIPAL;
use quorate_security::Principal;
use serde_json::json;

use super::args::{AclArgs, AclCommand};
use crate::{
    acls,
    cluster::ClusterClient,
    terminal::{json, table::table},
};

pub(super) async fn run(command: &AclCommand, mut cluster: ClusterClient) -> Result<(), String> {
    match command {
        AclCommand::Add(args) => {
            let added = bindings::of(args)?;
            added.iter().try_for_each(acls::check_effective)?;
            acls::add(&mut cluster, &added).await?;
            json::print(json!({ "acls": fields::of(&added) }));
            added.iter().for_each(|acl| textln!("added: {acl}"));
            Ok(())
        }
        AclCommand::Remove { all, args } => remove(&mut cluster, args, *all).await,
        AclCommand::List { user, .. } => list(&mut cluster, user.as_deref().map(Principal::user)).await,
        AclCommand::Why(args) => why::run(&mut cluster, args).await,
    }
}

async fn remove(cluster: &mut ClusterClient, args: &AclArgs, all: bool) -> Result<(), String> {
    let principal = Principal::user(&args.user);
    let existing = cluster.retry(async |cluster| acls::list(cluster, Some(principal.as_str())).await).await?;
    let named = if all { existing.clone() } else { bindings::of(args)? };
    if !named.iter().any(|acl| existing.contains(acl)) {
        return Err(format!("{principal} has no such ACL; 'quorate acl list' lists all ACLs"));
    }
    acls::remove(cluster, &named).await?;
    let (removed, missing): (Vec<_>, Vec<_>) = named.iter().partition(|acl| existing.contains(acl));
    json::print(json!({ "acls": fields::of(removed), "missing_acls": fields::of(missing) }));
    for acl in &named {
        textln!("{}: {acl}", if existing.contains(acl) { "removed" } else { "not found" });
    }
    Ok(())
}

async fn list(cluster: &mut ClusterClient, only: Option<Principal>) -> Result<(), String> {
    let mut acls = cluster.retry(async |cluster| acls::list(cluster, None).await).await?;
    if let Some(only) = only {
        acls.retain(|acl| acl.principal == only.as_str() || acl.principal == WILDCARD_PRINCIPAL);
    }
    acls::sort_by_principal(&mut acls);
    json::print(json!({ "acls": fields::of(&acls) }));
    let rows = acls.iter().map(|acl| {
        let (kind, pattern) = (acl.resource_type.name(), acl.pattern_type.name());
        [
            &acl.principal,
            acl.permission.name(),
            acl.operation.name(),
            kind,
            &acl.name,
            pattern,
            acl.host.as_str(),
        ]
        .map(str::to_owned)
    });
    let header = ["PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"];
    text!("{}", table(header, &rows.collect::<Vec<_>>()));
    Ok(())
}
