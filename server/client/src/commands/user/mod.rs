//! `quorate user`: creates, imports, changes, deletes and lists SCRAM users.

mod password;

use std::{collections::BTreeSet, fs, io, path::Path};

use quorate_metadata::security::ScramMechanism;
use quorate_security::Principal;
use serde_json::json;

use super::{
    Context,
    args::{PasswordArgs, UserCommand},
};
use crate::{
    Error, acls,
    config::create_private,
    terminal::{Output, plural::plural, shell::quoted, table::Row},
    users::{self, export_file},
};

pub(super) async fn run(command: &UserCommand, cx: &mut Context<'_>) -> Result<(), Error> {
    let existing = cx.cluster.with_retries(users::list).await?;
    let mechanisms = |user: &str| {
        let unknown = || format!("unknown user '{user}'; 'quorate user list' lists all users");
        existing.get(user).ok_or_else(unknown)
    };
    match command {
        UserCommand::Create { args, .. } if existing.contains_key(&args.user) => {
            Err(format!("user '{}' already exists; 'quorate user password' replaces the password", args.user)
                .into())
        }
        UserCommand::Create { mechanism, args } => {
            let mechanisms = mechanism.map_or_else(|| ScramMechanism::VALUES.to_vec(), |only| vec![only]);
            set_password(cx, args, &mechanisms, "created").await
        }
        UserCommand::Password(args) => {
            set_password(cx, args, mechanisms(&args.user)?, "replaced the password of").await
        }
        UserCommand::Delete { user, .. } => delete(cx, user, mechanisms(user)?).await,
        UserCommand::Import { file, replace, .. } => import(cx, file, *replace).await,
        UserCommand::List(_) => {
            let rows = existing.iter().map(|(user, mechanisms)| row(user, mechanisms));
            cx.out.print(Output::table("users", ["USER", "MECHANISMS"], rows));
            Ok(())
        }
    }
}

async fn set_password(
    cx: &mut Context<'_>,
    args: &PasswordArgs,
    mechanisms: &[ScramMechanism],
    verb: &str,
) -> Result<(), Error> {
    let password = match (args.generate, &args.password_file) {
        (true, _) => users::generate_password(&cx.cluster.runtime.rng),
        (false, Some(path)) => password::from_file(path)?,
        (false, None) => password::from_input().await?,
    };
    // The file comes first, because it may be the only place of the password.
    if let Some(path) = &args.output {
        let mut file = cx.cluster.pool.config.without_identity(&cx.cluster.bootstrap_servers.join(","))?;
        file.add_scram_login(cx.cluster.pool.config.preferred(mechanisms), &args.user, &password);
        create_private(path, file.text())?;
    }
    let unknown_before = cx.cluster.unknown_outcomes;
    let outcome = users::try_set_password(cx.cluster, &args.user, mechanisms, &password).await;
    if outcome.is_ok() {
        cx.out.line(format!("{verb} user '{}'", args.user));
    } else if cx.cluster.unknown_outcomes == unknown_before {
        // The error of the change matters more than one of the removal.
        drop(args.output.as_ref().map(fs::remove_file));
        return outcome;
    }
    let client_file = args.output.as_ref().map(|path| path.display().to_string());
    let generated = (args.generate && args.output.is_none()).then(|| password.expose());
    cx.out.set(row(&args.user, mechanisms).fields);
    cx.out.set(json!({ "client_file": client_file, "password": generated }));
    match &args.output {
        Some(path) => cx.out.line(format!("wrote {}", path.display())),
        None if args.generate => cx.out.line(format!("password: {}", password.expose())),
        None => {}
    }
    outcome.map_err(|error| error.map(|problem| format!("the new password may be in effect: {problem}")))
}

async fn delete(cx: &mut Context<'_>, user: &str, mechanisms: &[ScramMechanism]) -> Result<(), Error> {
    let principal = Principal::user(user);
    // A cluster without an authorizer has no ACLs.
    let remaining = acls::list(cx.cluster, Some(principal.as_str())).await.unwrap_or_default();
    users::try_delete(cx.cluster, user, mechanisms).await?;
    cx.out.set(row(user, mechanisms).with(json!({ "remaining_acl_count": remaining.len() })).fields);
    cx.out.line(format!("deleted user '{user}'"));
    if !remaining.is_empty() {
        let acls = plural(remaining.len(), "ACL");
        outputln!("the name still has {acls}: quorate acl remove {} --all", quoted(principal));
    }
    Ok(())
}

/// Creates users from the SCRAM keys of another cluster.
async fn import(cx: &mut Context<'_>, file: &Path, replaces: bool) -> Result<(), Error> {
    let users = if file == Path::new("-") {
        export_file::read(io::stdin()).map_err(|problem| format!("standard input: {problem}"))
    } else {
        let users = fs::File::open(file).map_err(|error| error.to_string()).and_then(export_file::read);
        users.map_err(|problem| format!("{}: {problem}", file.display()))
    }?;
    let kept = users::import(cx.cluster, &users, replaces).await?;
    let is_kept = BTreeSet::from_iter(kept.iter().map(String::as_str));
    let imported = Vec::from_iter(users.names().filter(|name| !is_kept.contains(name)));
    let lines = kept.iter().map(|user| format!("kept user '{user}', which has other keys here"));
    let advice = if kept.is_empty() { "" } else { "; --replace also imports the kept ones" };
    let summary = format!("imported {}{advice}", plural(imported.len(), "user"));
    let fields = json!({ "imported_users": imported, "kept_users": kept });
    cx.out.print(Output::lines(fields, lines.chain([summary])));
    Ok(())
}

fn row(user: &str, mechanisms: &[ScramMechanism]) -> Row<2> {
    row! { "user": user, "mechanisms": Vec::from_iter(mechanisms.iter().map(ToString::to_string)) }
}
