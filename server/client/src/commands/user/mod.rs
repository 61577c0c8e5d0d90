//! `quorate user`: creates, imports, changes, deletes and lists SCRAM users.

mod import;
mod password;

use std::fs;

use quorate_metadata::security::ScramMechanism;
use quorate_security::Principal;
use serde_json::{Value, json};

use super::args::{PasswordArgs, UserCommand};
use crate::{
    acls,
    cluster::ClusterClient,
    config::create_private,
    terminal::{json, plural::plural, shell::quoted, table::table},
    users,
};

pub(super) async fn run(command: &UserCommand, mut cluster: ClusterClient) -> Result<(), String> {
    let existing = cluster.retry(users::list).await?;
    let mechanisms = |user: &str| {
        existing
            .get(user)
            .ok_or_else(|| format!("unknown user '{user}'; 'quorate user list' lists all users"))
    };
    match command {
        UserCommand::Create { args, .. } if existing.contains_key(&args.user) => {
            Err(format!("user '{}' already exists; 'quorate user password' replaces the password", args.user))
        }
        UserCommand::Create { mechanism, args } => {
            let mechanisms = mechanism.map_or_else(|| ScramMechanism::VALUES.to_vec(), |only| vec![only]);
            set_password(&mut cluster, args, &mechanisms, "created").await
        }
        UserCommand::Password(args) => {
            set_password(&mut cluster, args, mechanisms(&args.user)?, "replaced the password of").await
        }
        UserCommand::Delete { user, .. } => delete(&mut cluster, user, mechanisms(user)?).await,
        UserCommand::Import { file, replace, .. } => import::run(&mut cluster, file, *replace).await,
        UserCommand::List(_) => {
            let items = existing.iter().map(|(user, mechanisms)| user_json(user, mechanisms));
            json::print(json!({ "users": Vec::from_iter(items) }));
            let rows = existing.iter().map(|(user, mechanisms)| {
                [user.clone(), mechanisms.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")]
            });
            text!("{}", table(["USER", "MECHANISMS"], &rows.collect::<Vec<_>>()));
            Ok(())
        }
    }
}

async fn set_password(
    cluster: &mut ClusterClient,
    args: &PasswordArgs,
    mechanisms: &[ScramMechanism],
    verb: &str,
) -> Result<(), String> {
    let password = match (args.generate, &args.password_file) {
        (true, _) => users::generate_password(&cluster.runtime.rng),
        (false, Some(path)) => password::from_file(path)?,
        (false, None) => password::from_input().await?,
    };
    // The file comes first, because it may be the only place of the password.
    if let Some(path) = &args.output {
        let mut file = cluster.pool.config.without_identity(&cluster.bootstrap_servers.join(","))?;
        file.add_scram_login(cluster.pool.config.preferred(mechanisms), &args.user, &password);
        create_private(path, file.text())?;
    }
    let unknown_before = cluster.unknown_outcomes;
    let outcome = users::set_password(cluster, &args.user, mechanisms, &password).await;
    if outcome.is_ok() {
        textln!("{verb} user '{}'", args.user);
    } else if cluster.unknown_outcomes == unknown_before {
        // The error of the change matters more than one of the removal.
        drop(args.output.as_ref().map(fs::remove_file));
        return outcome;
    }
    let client_file = args.output.as_ref().map(|path| path.display().to_string());
    let generated = (args.generate && args.output.is_none()).then(|| password.expose());
    json::print(user_json(&args.user, mechanisms));
    json::print(json!({ "client_file": client_file, "password": generated }));
    match &args.output {
        Some(path) => textln!("wrote {}", path.display()),
        None if args.generate => textln!("password: {}", password.expose()),
        None => {}
    }
    outcome.map_err(|problem| format!("the new password may be in effect: {problem}"))
}

async fn delete(
    cluster: &mut ClusterClient,
    user: &str,
    mechanisms: &[ScramMechanism],
) -> Result<(), String> {
    let principal = Principal::user(user);
    // A cluster without an authorizer has no ACLs.
    let remaining = acls::list(cluster, Some(principal.as_str())).await.unwrap_or_default();
    users::delete(cluster, user, mechanisms).await?;
    json::print(json::merged(user_json(user, mechanisms), json!({ "remaining_acl_count": remaining.len() })));
    textln!("deleted user '{user}'");
    if !remaining.is_empty() {
        let acls = plural(remaining.len(), "ACL");
        outputln!("the name still has {acls}: quorate acl remove {} --all", quoted(principal));
    }
    Ok(())
}

fn user_json(user: &str, mechanisms: &[ScramMechanism]) -> Value {
    json!({ "user": user, "mechanisms": Vec::from_iter(mechanisms.iter().map(ToString::to_string)) })
}
