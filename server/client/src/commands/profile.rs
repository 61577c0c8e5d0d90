//! `quorate profile`: creates, lists, shows, selects and deletes profiles.

use std::path::Path;

use quorate_metadata::configs::items;
use quorate_protocol::endpoint::Endpoint;
use quorate_security::client_keys::SECURITY_PROTOCOL;
use serde_json::json;

use super::args::{ProfileCommand, ProfileCreateArgs};
use crate::{
    Error,
    config::{
        ClientConfig, ClientFile, REGISTRY_URL, VARIABLE,
        profiles::{PROFILE_VARIABLE, Profiles, implicit_profile, variable},
    },
    terminal::{Output, Printer, escape::escaped, table::tabulate},
};

const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
/// librdkafka's other name of that key.
const BROKER_LIST: &str = "metadata.broker.list";

pub(super) fn run(command: &ProfileCommand, out: &mut Printer) -> Result<(), Error> {
    let profiles = Profiles::of_user()?;
    match command {
        ProfileCommand::Create(args) => out.print(create(args, &profiles)?),
        ProfileCommand::List => list(&profiles, out)?,
        ProfileCommand::Show { name: Some(name) } => out.print(show(name, &profiles)?),
        ProfileCommand::Show { name: None } => {
            let (name, _) =
                implicit_profile()?.ok_or("no profile is in use: name one of 'quorate profile list'")?;
            out.print(show(&name, &profiles)?);
        }
        ProfileCommand::Use { name, .. } => select(name.as_deref(), &profiles, out)?,
        ProfileCommand::Delete { name } => {
            let was_default = profiles.delete(name)?;
            let note = if was_default { "; there is no default profile now" } else { "" };
            let fields = json!({ "profile": name, "default": was_default });
            out.print(Output::line(fields, format!("deleted profile '{name}'{note}")));
        }
    }
    Ok(())
}

fn create(args: &ProfileCreateArgs, profiles: &Profiles) -> Result<Output, Error> {
    let name = &args.name;
    let (path, exists) = (profiles.path(name)?, profiles.find(name).is_ok());
    if exists && !args.replace {
        return Err(
            format!("profile '{name}' already exists: add --replace, or edit {}", path.display()).into()
        );
    }
    let mut file = args.from.as_deref().map(read).transpose()?.unwrap_or_default();
    for setting in &args.settings {
        // The message has no part of a value, which may be a password.
        let (key, value) = setting.split_once('=').ok_or("--set takes KEY=VALUE")?;
        file.set(key.trim(), value.trim());
    }
    for (key, value) in [(BOOTSTRAP_SERVERS, &args.bootstrap_server), (REGISTRY_URL, &args.schema_registry)] {
        value.iter().for_each(|value| file.set(key, value.trim()));
    }
    file.anchor_paths(args.from.as_deref().and_then(Path::parent))?;
    let text = file.exact_text()?;
    let servers = ClientConfig::new(file)
        .map_err(|problem| format!("profile '{name}': {problem}"))?
        .bootstrap_servers();
    let servers = servers.filter(|servers| !items(servers).is_empty());
    let servers = servers.ok_or("a profile needs the addresses of its brokers: add -b HOST:PORT")?;
    for server in items(&servers) {
        Endpoint::parse(server)?;
    }
    profiles.write(name, text.expose())?;
    let verb = if exists { "replaced" } else { "created" };
    let summary = format!("{verb} profile '{name}' for {servers}: {}", path.display());
    let advice =
        format!("add --profile {name} to a command, or make it the default: quorate profile use {name}");
    let fields =
        json!({ "profile": name, "path": path.to_string_lossy(), "bootstrap_servers": items(&servers) });
    Ok(Output::lines(fields, [summary].into_iter().chain((!profiles.is_default(name)).then_some(advice))))
}

/// A profile that cannot be read does not hide the others.
fn list(profiles: &Profiles, out: &mut Printer) -> Result<(), Error> {
    out.set(json!({ "profiles": [] }));
    let mut rows = Vec::new();
    for name in profiles.names()? {
        let (path, is_default) = (profiles.path(&name)?, profiles.is_default(&name));
        let file = read(&path).inspect_err(|problem| errorln!("quorate: {problem}"));
        let configs = file.as_ref().map(ClientFile::public_configs).unwrap_or_default();
        let value =
            |key| configs.iter().find(|config| config.0 == key).and_then(|config| config.1.as_deref());
        let servers = value(BOOTSTRAP_SERVERS).or(value(BROKER_LIST)).unwrap_or_default();
        let protocol = value(SECURITY_PROTOCOL).or(file.is_ok().then_some("PLAINTEXT"));
        let row = row! {
            "profile": name, "default": is_default => if is_default { "yes" } else { "" },
            "bootstrap_servers": items(servers) => servers, "security_protocol": protocol,
        };
        rows.push(row.with(json!({ "path": path.to_string_lossy(), "error": file.as_ref().err() })));
    }
    out.print(Output::table("profiles", ["PROFILE", "DEFAULT", "BROKERS", "SECURITY"], rows));
    Ok(())
}

fn show(name: &str, profiles: &Profiles) -> Result<Output, Error> {
    let (path, is_default) = (profiles.find(name)?, profiles.is_default(name));
    let file = read(&path)?;
    let title = format!("profile '{name}'{}: {}", if is_default { " (default)" } else { "" }, path.display());
    let rows = file.public_configs().into_iter().map(|(key, value)| {
        let row = row! { "key": key, "value": value => value.as_deref().unwrap_or("(hidden)") };
        row.with(json!({ "sensitive": value.is_none() }))
    });
    let (configs, table) = tabulate(["KEY", "VALUE"], rows);
    let fields =
        json!({ "profile": name, "default": is_default, "path": path.to_string_lossy(), "configs": configs });
    Ok(Output::new(fields, escaped(title) + "\n" + &table))
}

fn select(name: Option<&str>, profiles: &Profiles, out: &mut Printer) -> Result<(), Error> {
    profiles.set_default(name)?;
    out.set(json!({ "profile": name }));
    match name {
        Some(name) => {
            out.line(format!("commands without -b, --command-config and --profile now use profile '{name}'"))
        }
        None => out.line("there is no default profile now"),
    }
    let has_file = variable(VARIABLE).is_some_and(|path| !path.is_empty());
    if let Some(other) = variable(PROFILE_VARIABLE).map(|_| PROFILE_VARIABLE).or(has_file.then_some(VARIABLE))
    {
        errorln!("quorate: {other} is set in this shell, and takes precedence");
    }
    Ok(())
}

fn read(path: &Path) -> Result<ClientFile, String> {
    ClientFile::read(path).map_err(|problem| format!("{}: {problem}", path.display()))
}
