//! `quorate secure` and `quorate certificate`: write the files of a secured cluster. They contact no node.

pub(super) mod args;
pub(super) mod directory;
pub(super) mod node_config;
pub(super) mod topology;

use std::{fs, io::ErrorKind, path::Path};

use quorate_client::terminal::{Printer, shell::quoted};
use quorate_core::metadata::configs::keys;
use serde_json::json;

use self::{
    args::{CertificateCommand, SecureArgs},
    directory::{Directory, JAVA_FILE, LIBRDKAFKA_FILE, USER_KEY_STORE, at},
    node_config::{ADMIN, KEY_STORE},
    topology::{Address, CONTROLLER_PORT, Topology, listener},
};
use crate::config::{
    ServerConfig,
    settings::{Settings, Sources},
};

/// Configs that differ between nodes, or that certificates and client files depend on.
const RESERVED_KEYS: [&str; 5] = [
    keys::NODE_ID.key.name,
    keys::BROKER_ID.key.name,
    keys::PROCESS_ROLES.key.name,
    keys::LISTENERS.key.name,
    keys::ADVERTISED_LISTENERS.key.name,
];

pub(crate) fn run(args: &SecureArgs, out: &mut Printer) -> Result<(), String> {
    let overrides = args.overrides.iter().map(|text| parse_override(text)).collect::<Result<_, _>>()?;
    // An unknown key is an error on a command line, and only a warning in a file.
    Settings::gather(&Sources { overrides: &args.overrides, ..Sources::default() })
        .map_err(|error| error.to_string())?;
    let directory = Directory::generate(&args.issue.dir, Topology::new(&args.nodes, overrides)?)?;
    let ids = 1..=directory.topology.nodes.len();
    let configs = ids.clone().map(|id| valid_config(&directory, id, id <= directory.topology.voters));
    let configs: Vec<String> = configs.collect::<Result<_, _>>()?;
    fs::create_dir_all(&args.issue.dir).map_err(at(&args.issue.dir))?;
    let _lock = lock(&args.issue.dir)?;
    check_unused(&args.issue.dir, "choose a new directory; 'quorate certificate' adds nodes and users")?;
    directory.save()?;
    out.line("copy the directory of each node to its host, and start it there:");
    for (id, config) in ids.zip(&configs) {
        write_node(&directory, id, config, args.issue.days, out)?;
    }
    out.line(format!("the super user '{ADMIN}' has the password {}", directory.admin_password.expose()));
    print_client(ADMIN, &directory.admin_dir(), out);
    let secrets = args.issue.dir.join("secrets").display().to_string();
    out.set(json!({ "password": directory.admin_password.expose(), "secrets_dir": secrets }));
    outputln!("keep {secrets} off the nodes and in a safe place: it has the keys that sign certificates");
    Ok(())
}

pub(crate) fn run_certificate(command: &CertificateCommand, out: &mut Printer) -> Result<(), String> {
    use CertificateCommand::{Node, Renew, User};
    let issue = command.issue();
    let _lock = lock(&issue.dir)?;
    let directory = Directory::load(&issue.dir)?;
    let directory = directory.ok_or_else(|| {
        format!(
            "{} was not written by 'quorate secure'; if it was, move 'secrets' back into it",
            issue.dir.display()
        )
    })?;
    out.set(json!({ "issued_nodes": [], "issued_users": [] }));
    match command {
        Node { address, controller, .. } => add_node(directory, address, *controller, issue.days, out),
        User { user, .. } => {
            check_unused(
                &directory.user_dir(user),
                "choose another name, or use 'quorate certificate renew --user'",
            )?;
            directory.write_user(user, issue.days)?;
            out.line(format!("issued a certificate for User:{user}"));
            print_client(user, &directory.user_dir(user), out);
            Ok(())
        }
        Renew { nodes, users, .. } if nodes.is_empty() && users.is_empty() => {
            renew(&directory, &Vec::from_iter(1..=directory.topology.nodes.len()), &[], issue.days, out)
        }
        Renew { nodes, users, .. } => renew(&directory, nodes, users, issue.days, out),
    }
}

fn add_node(
    mut directory: Directory,
    address: &Address,
    is_controller: bool,
    days: u32,
    out: &mut Printer,
) -> Result<(), String> {
    let id = directory.topology.add(address)?;
    let config = valid_config(&directory, id, is_controller)?;
    check_unused(&directory.node_dir(id), "move it away")?;
    out.line("copy the directory of the node to its host, and start it there:");
    write_node(&directory, id, &config, days, out)?;
    if is_controller {
        let endpoint = listener(directory.topology.node(id)?, CONTROLLER_PORT);
        outputln!("then make it a voter, and add {id}@{endpoint} to controller.quorum.voters of all nodes:");
        outputln!("  quorate consensus add-voter {id} {}", quoted(endpoint));
    }
    directory.save_topology()
}

fn renew(
    directory: &Directory,
    nodes: &[usize],
    users: &[String],
    days: u32,
    out: &mut Printer,
) -> Result<(), String> {
    for id in nodes {
        directory.write_key_store(*id, days)?;
        push_node(directory, *id, out)?;
        let (file, host) = (directory.node_dir(*id).join(KEY_STORE), &directory.topology.node(*id)?.host);
        out.line(format!(
            "renewed {}: copy it to {host}; the node loads it without a restart",
            file.display()
        ));
    }
    for user in users {
        let dir = directory.user_dir(user);
        if !dir.join(USER_KEY_STORE).exists() {
            return Err(format!(
                "{} has no certificate: 'quorate certificate user' issues one",
                dir.display()
            ));
        }
        directory.write_user(user, days)?;
        push_user(user, &dir, out);
        out.line(format!("renewed {}", dir.display()));
    }
    Ok(())
}

fn parse_override(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("--override takes KEY=VALUE")?;
    match key.trim() {
        key if RESERVED_KEYS.contains(&key) => {
            Err(format!("{key} follows from --nodes; change it in the file of a node"))
        }
        key => Ok((key.to_owned(), value.to_owned())),
    }
}

/// Returns the configuration of a node, or the error that an override would cause on its host.
fn valid_config(directory: &Directory, id: usize, is_controller: bool) -> Result<String, String> {
    let text = node_config::text(&directory.topology, id, is_controller, directory.token_secret.expose())?;
    let path = directory.node_dir(id).join("server.properties");
    let sources = Sources { file: Some((&path, &text)), ..Sources::default() };
    let settings = Settings::gather(&sources).map_err(|error| error.to_string())?;
    ServerConfig::from_settings(&settings).map_err(|error| error.to_string())?;
    if id == 1 {
        settings.notes.iter().for_each(|note| errorln!("quorate: {note}"));
    }
    Ok(text)
}

fn write_node(
    directory: &Directory,
    id: usize,
    config: &str,
    days: u32,
    out: &mut Printer,
) -> Result<(), String> {
    directory.write_node(id, config, days)?;
    push_node(directory, id, out)?;
    let file = directory.node_dir(id).join("server.properties");
    out.line(format!("  {}  quorate server {}", directory.topology.node(id)?, quoted(file.display())));
    Ok(())
}

fn push_node(directory: &Directory, id: usize, out: &mut Printer) -> Result<(), String> {
    let (node, dir) = (directory.topology.node(id)?, directory.node_dir(id));
    let fields = json!({
        "node": id,
        "endpoint": node.to_string(),
        "controller_endpoint": listener(node, CONTROLLER_PORT).to_string(),
        "dir": dir.display().to_string(),
        "config_file": dir.join("server.properties").display().to_string(),
        "key_store_file": dir.join(KEY_STORE).display().to_string(),
    });
    out.push("issued_nodes", fields);
    Ok(())
}

fn push_user(user: &str, dir: &Path, out: &mut Printer) {
    let fields = json!({
        "user": user,
        "dir": dir.display().to_string(),
        "client_file": dir.join(JAVA_FILE).display().to_string(),
        "librdkafka_file": dir.join(LIBRDKAFKA_FILE).display().to_string(),
    });
    out.push("issued_users", fields);
}

fn print_client(user: &str, dir: &Path, out: &mut Printer) {
    push_user(user, dir, out);
    out.line(format!("  quorate and Java  --command-config {}", quoted(dir.join(JAVA_FILE).display())));
    out.line(format!("  librdkafka        kcat -F {}", quoted(dir.join(LIBRDKAFKA_FILE).display())));
}

/// Waits for other commands in the directory, which could give one id to two nodes.
fn lock(dir: &Path) -> Result<fs::File, String> {
    fs::File::open(dir).and_then(|file| file.lock().map(|()| file)).map_err(at(dir))
}

fn check_unused(dir: &Path, remedy: &str) -> Result<(), String> {
    match fs::read_dir(dir).map(|mut entries| entries.next()) {
        Ok(Some(_)) => Err(format!("{} is not empty, and nothing is overwritten: {remedy}", dir.display())),
        Err(error) if error.kind() != ErrorKind::NotFound => Err(at(dir)(error)),
        _ => Ok(()),
    }
}
