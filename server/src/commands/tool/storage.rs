//! `kafka-storage`. A node formats its directories at its first start, so `format` validates, and leaves only the users.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

use clap::{Args, Parser};
use quorate_client::config::create_private;
use quorate_consensus::{ids::base64_id, runtime::Rng};
use quorate_core::security::FirstUsers;

use super::config_file;
use crate::{
    commands::server,
    config::{ServerConfig, endpoints, environment, properties},
    node::added_users,
    process::exit::Failure,
};

const META_PROPERTIES: &str = "meta.properties";

/// Inspect and prepare the log directories of a node.
#[derive(Parser)]
pub(super) enum StorageCommand {
    /// Print the state of the log directories.
    Info(ConfigArgs),
    /// Validate the configuration, and store the users of a new cluster. The first start formats the directories.
    Format(FormatArgs),
    /// Print a random id.
    RandomUuid,
}

#[derive(Args)]
pub(super) struct ConfigArgs {
    /// The configuration file of the node
    #[arg(short, long, value_name = "FILE")]
    config: PathBuf,
}

#[derive(Args)]
#[command(args_override_self = true)]
pub(super) struct FormatArgs {
    #[command(flatten)]
    node: ConfigArgs,
    /// No effect: a cluster generates its id
    #[arg(short = 't', long, value_name = "ID", allow_hyphen_values = true)]
    cluster_id: String,
    /// A user of the new cluster, such as 'SCRAM-SHA-512=[name=NAME,password=PASSWORD]'; may be repeated
    #[arg(short = 'S', long, value_name = "CREDENTIAL")]
    add_scram: Vec<String>,
    /// Succeed if the node has started before
    #[arg(short = 'g', long)]
    ignore_formatted: bool,
    /// No effect
    #[arg(short, long, value_name = "VERSION")]
    release_version: Option<String>,
    /// No effect
    #[arg(short, long, value_name = "NAME=LEVEL")]
    feature: Vec<String>,
    /// No effect: the voters are those of controller.quorum.voters, or this node alone
    #[arg(short, long, group = "voters")]
    standalone: bool,
    /// No effect
    #[arg(short = 'N', long, group = "voters")]
    no_initial_controllers: bool,
    /// The voters, which controller.quorum.voters must have too
    #[arg(short = 'I', long, value_name = "ID@HOST:PORT:DIRECTORY,…", group = "voters")]
    initial_controllers: Option<String>,
}

pub(super) fn run(command: &StorageCommand) -> Result<(), Failure> {
    match command {
        StorageCommand::Info(node) => info(&node.load()?),
        StorageCommand::Format(args) => format(args),
        StorageCommand::RandomUuid => {
            outputln!("{}", random_id(&Rng::system()));
            Ok(())
        }
    }
}

impl ConfigArgs {
    fn load(&self) -> Result<ServerConfig, Failure> {
        Ok(server::load(config_file(&self.config).as_deref(), &[], environment())?.1)
    }
}

/// An id does not begin with a hyphen, so that no command takes it for a flag.
fn random_id(rng: &Rng) -> String {
    loop {
        let id = base64_id(rng.uuid());
        if !id.starts_with('-') {
            return id;
        }
    }
}

fn directories(config: &ServerConfig) -> BTreeSet<&PathBuf> {
    config.log_dirs.iter().chain([&config.metadata_dir]).collect()
}

/// A metadata directory that is no log directory has no `meta.properties`.
fn is_formatted(config: &ServerConfig, dir: &PathBuf) -> bool {
    let has_file = |dir: &PathBuf| dir.join(META_PROPERTIES).exists();
    if config.log_dirs.contains(dir) { has_file(dir) } else { config.log_dirs.iter().any(has_file) }
}

fn info(config: &ServerConfig) -> Result<(), Failure> {
    let (mut found, mut problems) = (Vec::new(), Vec::new());
    for dir in directories(config) {
        let problem = match (dir.is_dir(), dir.exists()) {
            (true, _) => (!is_formatted(config, dir)).then_some("is not formatted."),
            (false, true) => Some("is not a directory"),
            (false, false) => Some("does not exist"),
        };
        found.extend(dir.is_dir().then(|| dir.display().to_string()));
        problems.extend(problem.map(|problem| format!("{} {problem}", dir.display())));
    }
    print_list(["Found log directory:", "Found log directories:"], &found);
    if let Some(dir) = config.log_dirs.iter().find(|dir| is_formatted(config, dir)) {
        output!("Found metadata: {{{}}}\n\n", kafka_keys(&dir.join(META_PROPERTIES))?);
    }
    print_list(["Found problem:", "Found problems:"], &problems);
    if problems.is_empty() { Ok(()) } else { Err(Failure::Reported(1)) }
}

fn print_list([singular, plural]: [&str; 2], items: &[String]) {
    if !items.is_empty() {
        outputln!("{}", if items.len() == 1 { singular } else { plural });
        items.iter().for_each(|item| outputln!("  {item}"));
        output!("\n");
    }
}

/// The keys of a `meta.properties` that Kafka has too, as Java prints a sorted map.
fn kafka_keys(file: &Path) -> Result<String, Failure> {
    let bytes = fs::read(file).map_err(io_failure(file))?;
    let properties = properties::read(&properties::decode(&bytes))
        .map_err(|error| Failure::Failed(format!("{}: line {} is damaged", file.display(), error.line)))?;
    let sorted: BTreeMap<_, _> = properties.into_iter().map(|one| (one.key, one.value)).collect();
    let of_kafka = sorted.iter().filter(|(key, _)| !key.starts_with("quorate."));
    Ok(of_kafka.map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(", "))
}

fn format(args: &FormatArgs) -> Result<(), Failure> {
    let loaded = args.node.load();
    let config = match &args.initial_controllers {
        Some(controllers) => with_voters(loaded, controllers)?,
        None => loaded?,
    };
    let users = users_file(&args.add_scram)?;
    let (formatted, empty): (Vec<_>, Vec<_>) =
        directories(&config).into_iter().partition(|dir| is_formatted(&config, dir));
    if let Some(dir) = formatted.first().filter(|_| !args.ignore_formatted) {
        errorln!(
            "Log directory {} is already formatted. Use --ignore-formatted to ignore this directory and format the others.",
            dir.display()
        );
        return Err(Failure::Reported(1));
    }
    if !users.is_empty() {
        match (config.roles.controller, formatted.is_empty()) {
            (true, true) => store_users(&config, &users)?,
            (true, false) => {
                errorln!(
                    "quorate: --add-scram has no effect after the first start: use 'quorate user create'"
                )
            }
            (false, _) => {
                errorln!("quorate: --add-scram has no effect on a broker: pass it on the controllers")
            }
        }
    }
    if empty.is_empty() {
        outputln!("All of the log directories are already formatted.");
        return Ok(());
    }
    errorln!(
        "quorate: a cluster chooses its id and its features: --cluster-id, --release-version and --feature have no effect"
    );
    for dir in empty {
        let kind = if *dir == config.metadata_dir { "metadata" } else { "data" };
        outputln!("Formatting {kind} directory {} at the start of the node.", dir.display());
    }
    Ok(())
}

/// Fails unless the configuration has the voters of `--initial-controllers`: each node would bootstrap a cluster of its own.
fn with_voters(loaded: Result<ServerConfig, Failure>, controllers: &str) -> Result<ServerConfig, Failure> {
    let without_directory =
        endpoints::items(controllers).map(|item| item.rsplit_once(':').map_or(item, |(voter, _)| voter));
    let line = without_directory.collect::<Vec<_>>().join(",");
    let voters = endpoints::parse_voters(&line).map_err(|problem| {
        Failure::Failed(format!("--initial-controllers: expected ID@HOST:PORT:DIRECTORY,…: {problem}"))
    })?;
    let remedy = format!(
        "--initial-controllers is not stored: set controller.quorum.voters={line} (KAFKA_CONTROLLER_QUORUM_VOTERS) on every node"
    );
    match loaded {
        Ok(config) if !config.roles.controller || config.voters.keys().eq(voters.keys()) => Ok(config),
        Ok(_) => Err(Failure::Config(remedy)),
        Err(Failure::Config(problem)) if problem.contains("controller.quorum.") => {
            Err(Failure::Config(format!("{problem}\n{remedy}")))
        }
        Err(failure) => Err(failure),
    }
}

/// Returns the validated credentials, one on each line.
fn users_file(credentials: &[String]) -> Result<String, Failure> {
    // The file would take such a value for a comment, or for several lines.
    if credentials.iter().any(|one| !one.trim_start().starts_with("SCRAM-") || one.trim().contains('\n')) {
        return Err(Failure::new(
            "--add-scram: expected one line such as SCRAM-SHA-512=[name=NAME,password=PASSWORD]",
        ));
    }
    let text: String = credentials.iter().flat_map(|one| [one.trim(), "\n"]).collect();
    FirstUsers::parse(&text)
        .map_err(|error| Failure::Failed(format!("--add-scram, one on each line: {error}")))?;
    Ok(text)
}

fn store_users(config: &ServerConfig, users: &str) -> Result<(), Failure> {
    fs::create_dir_all(&config.metadata_dir).map_err(io_failure(&config.metadata_dir))?;
    let path = added_users::path(config);
    if path.exists() {
        fs::remove_file(&path).map_err(io_failure(&path))?;
    }
    create_private(&path, users).map_err(Failure::Failed)
}

fn io_failure(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::Failed(format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_random_id_looks_like_a_flag() {
        let rng = Rng::seeded(1);
        assert!((0..1000).map(|_| random_id(&rng)).all(|id| id.len() == 22 && !id.starts_with('-')));
    }
}
