//! The command line. The commands for a running cluster are those of `quorate-client`.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use quorate_client::commands::args::{ClientCommand, ConfigCommand, DumpLogArgs, ProfileArgs, TokenCommand};

use super::{
    bucket::BucketCommand,
    consensus::args::ConsensusCommand,
    secure::args::{CertificateCommand, SecureArgs},
};

#[derive(Debug, Parser)]
#[command(name = "quorate", version, about = "A Kafka-compatible broker cluster", after_help = crate::process::exit::CODES)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a local cluster for development, without configuration and on loopback only.
    Dev(DevArgs),
    /// Run a node from a configuration file, the environment, or both.
    Server(ServerArgs),
    /// Write the files of a cluster with TLS, passwords and ACLs: a directory for each node, and client files.
    Secure(SecureArgs),
    /// Issue certificates for further nodes and users of a cluster of `quorate secure`, and renew them.
    #[command(subcommand)]
    Certificate(CertificateCommand),
    #[command(flatten)]
    Client(ClientCommand),
    /// List and change the configs of the cluster, and of brokers, groups and topics, and the log levels of a node.
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Create, list, renew and expire delegation tokens.
    #[command(subcommand)]
    Token(TokenCommand),
    /// Save the addresses and logins of clusters under names, and choose the default.
    Profile(ProfileArgs),
    /// Manage the controller quorum and the metadata log.
    #[command(subcommand)]
    Consensus(ConsensusCommand),
    /// Verify the bucket of tiered storage, and rebuild its manifests.
    #[command(subcommand)]
    Bucket(BucketCommand),
    /// Manage the log directories of a node that is not running.
    #[command(subcommand)]
    LogDirs(LogDirsCommand),
    /// Print the records of segment files, without a cluster: of a stray directory, a kept segment, or the bucket.
    DumpLog(DumpLogArgs),
    /// Check that the node in this container is ready: the health check of the image.
    Health {
        /// After a start, also fail until the node's replicas are in the ISR, and a listed controller is a voter: the
        /// readiness probe of a rolling update
        #[arg(long)]
        caught_up: bool,
        /// Print the result as one line of JSON
        #[arg(long)]
        json: bool,
    },
    /// Run one of Kafka's scripts, with its flags, output and exit codes.
    Tool(ToolArgs),
    /// Print the script that completes the commands and flags in a shell: source <(quorate completion bash)
    Completion {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Print the versions of this build, its protocols and its on-disk format.
    Version(VersionArgs),
    /// Test a consensus backend: run the conformance suite on it, with a process for each node. Exit codes: 0 all cases
    /// passed, 1 a case failed, 2 invalid arguments.
    #[cfg(feature = "conformance")]
    Conformance(ConformanceArgs),
    /// Run a node of the conformance suite.
    #[cfg(feature = "conformance")]
    #[command(hide = true)]
    ConformanceNode(ConformanceNodeArgs),
    /// Execute a program that is killed when the parent process ends. `dev` starts etcd with it.
    #[command(hide = true)]
    ExecChild(ExecChildArgs),
    /// Decode records for the console of the parent process.
    #[command(hide = true)]
    DecodeRecords { parent: u32 },
}

#[derive(Args, Clone, Debug)]
pub(crate) struct DevArgs {
    /// The number of nodes, each in its own process [default: 1, or that of the data directory]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=15))]
    pub(crate) nodes: Option<u16>,
    /// The consensus backend: raftrs, openraft, etcd, or plugin:/path/to/library.so. Without consensus.etcd.endpoints
    /// (--override or QUORATE_CONSENSUS_ETCD_ENDPOINTS), a private etcd is started
    /// [default: raftrs, or that of the data directory]
    #[arg(long, value_name = "NAME")]
    pub(crate) consensus: Option<String>,
    /// The directory for all data of the cluster
    #[arg(long, value_name = "DIR", default_value = "./quorate-data")]
    pub(crate) data_dir: PathBuf,
    /// The first port P. Node n listens on P+10(n-1) for clients, +1 for controllers, +2 for HTTP and +3 for brokers; a
    /// private etcd on P+4 (clients) and P+5 (peers)
    /// [default: 9092, or that of the data directory]
    #[arg(long, value_name = "P", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) port: Option<u16>,
    /// Require TLS, a login and ACLs, and print the client settings of a super user. Clients with certificates use port +6
    /// [default: as the data directory]
    #[arg(long)]
    pub(crate) secure: bool,
    /// Turn tiered storage on, with the directory 'bucket' in the data directory [default: as the data directory]
    #[arg(long)]
    pub(crate) tiered: bool,
    /// The cluster that 'quorate migrate source' copies: its addresses, or a client's properties file with
    /// bootstrap.servers and a login [default: as the data directory]
    #[arg(long, value_name = "HOST:PORT|FILE")]
    pub(crate) mirror: Option<String>,
    /// The etcd binary to start. On another backend, it is started as the target of a switch [default: etcd from PATH]
    #[arg(long, value_name = "PATH")]
    pub(crate) etcd_binary: Option<PathBuf>,
    /// A config for all nodes; may be repeated
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub(crate) overrides: Vec<String>,
}

#[derive(Args, Clone, Debug, Default)]
pub(crate) struct ServerArgs {
    /// The configuration file, in the format of Kafka's server.properties [default: only the environment]
    #[arg(value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// A config that overrides the file and the environment (KAFKA_KEY or QUORATE_KEY, with underscores for dots);
    /// may be repeated
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub(crate) overrides: Vec<String>,
    /// The consensus backend: short for --override consensus=NAME
    #[arg(long, value_name = "NAME")]
    pub(crate) consensus: Option<String>,
    /// Validate the configuration, print every effective value with its origin, and exit
    #[arg(long)]
    pub(crate) check: bool,
    /// With --check: print the result as one line of JSON
    #[arg(long, requires = "check", conflicts_with = "recovery")]
    pub(crate) json: bool,
    /// Neither bootstrap a cluster nor exit if the metadata log is lost or damaged: serve this node's metadata to 'quorate
    /// consensus recover', and continue in the generation that it begins. With an intact log, the node runs as usual
    #[arg(long, conflicts_with = "check")]
    pub(crate) recovery: bool,
    /// Kill this process when its parent process, which has this id, ends
    #[arg(long, value_name = "PID", hide = true)]
    pub(crate) parent: Option<u32>,
    /// Print Kafka's messages when the node is ready
    #[arg(skip)]
    pub(crate) as_kafka: bool,
}

impl ServerArgs {
    /// All overrides. `--consensus` has precedence.
    pub(crate) fn all_overrides(&self) -> Vec<String> {
        let consensus = self.consensus.iter().map(|name| format!("consensus={name}"));
        self.overrides.iter().cloned().chain(consensus).collect()
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum LogDirsCommand {
    /// Accept the loss of missing log directories, or their removal from log.dirs. Their replicas are restored from other
    /// brokers. A partition without another replica restarts empty at offset 0.
    AcceptLoss(AcceptLossArgs),
}

#[derive(Args, Clone, Debug)]
pub(crate) struct AcceptLossArgs {
    /// Also accept the loss of the only voter's metadata log, before `quorate consensus recover` or `restore`
    #[arg(long)]
    pub(crate) recovery: bool,
    /// The configuration file of this node, which must not be running. Optional if the environment configures it
    #[arg(value_name = "FILE")]
    pub(crate) file: Option<PathBuf>,
    /// A config that overrides the file and the environment; may be repeated
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub(crate) overrides: Vec<String>,
    /// Print the result as one line of JSON
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Args, Debug)]
pub(crate) struct ToolArgs {
    /// Print the names of the scripts
    #[arg(long, conflicts_with = "command")]
    pub(crate) list: bool,
    /// The name of the script, such as kafka-topics or kafka-topics.sh, and its arguments
    #[arg(
        value_name = "NAME",
        trailing_var_arg = true,
        allow_hyphen_values = true,
        required_unless_present = "list"
    )]
    pub(crate) command: Vec<std::ffi::OsString>,
}

#[derive(Args, Debug)]
pub(crate) struct VersionArgs {
    /// Print JSON
    #[arg(long)]
    pub(crate) json: bool,
}

#[cfg(feature = "conformance")]
#[derive(Args, Clone, Debug)]
pub(crate) struct ConformanceArgs {
    /// The plugin to test, a shared library
    #[arg(long, value_name = "PATH", conflicts_with = "consensus", required_unless_present_any = ["consensus", "list"])]
    pub(crate) plugin: Option<PathBuf>,
    /// The built-in backend to test
    #[arg(long, value_name = "NAME")]
    pub(crate) consensus: Option<String>,
    /// A JSON file that describes the backend: its options, and capabilities that it lacks
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// The cluster sizes
    #[arg(long, value_name = "N,…", value_delimiter = ',', default_value = "1,3,5")]
    pub(crate) nodes: Vec<usize>,
    /// The seed of all random choices [default: a random one, which is printed]
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<u64>,
    /// Run every case on each of its cluster sizes, which takes minutes
    #[arg(long)]
    pub(crate) full: bool,
    /// Write the results to this file as JSON
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Write the results to this file as JUnit XML
    #[arg(long, value_name = "FILE")]
    pub(crate) junit: Option<PathBuf>,
    /// Run only this case or group of cases; may be repeated
    #[arg(long = "case", value_name = "NAME")]
    pub(crate) cases: Vec<String>,
    /// List the cases with their cluster sizes
    #[arg(long)]
    pub(crate) list: bool,
    /// The directory for the nodes' files, of which those of failed cases are retained [default: the system's temporary directory]
    #[arg(long, value_name = "DIR")]
    pub(crate) keep: Option<PathBuf>,
    /// The number of cases to run in parallel [default: three for each core]
    #[arg(long, value_name = "N")]
    pub(crate) parallel: Option<usize>,
}

#[cfg(feature = "conformance")]
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct ConformanceNodeArgs {
    #[arg(long)]
    pub(crate) consensus: Option<String>,
    #[arg(long)]
    pub(crate) plugin: Option<PathBuf>,
    #[arg(long)]
    pub(crate) parent: u32,
}

#[derive(Args, Debug)]
pub(crate) struct ExecChildArgs {
    #[arg(long)]
    pub(crate) parent: u32,
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, required = true)]
    pub(crate) command: Vec<std::ffi::OsString>,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    /// The first runs until it is stopped, the second has Kafka's flags, and the third prints a script.
    const WITHOUT_JSON: [&str; 3] = ["quorate dev", "quorate tool", "quorate completion"];

    /// Returns the visible commands below `command`, each with whether it has `--json`.
    fn leaves(command: &clap::Command, parents: &str) -> Vec<(String, bool)> {
        let name = format!("{parents} {}", command.get_name()).trim_start().to_owned();
        if !command.has_subcommands() {
            return vec![(name, command.get_arguments().any(|arg| arg.get_long() == Some("json")))];
        }
        let visible = command
            .get_subcommands()
            .filter(|command| !command.is_hide_set() && command.get_name() != "help");
        visible.flat_map(|command| leaves(command, &name)).collect()
    }

    #[test]
    fn every_command_has_json_and_is_in_its_reference() {
        let mut root = Cli::command();
        // This copies global flags to the subcommands.
        root.build();
        let (with, without): (Vec<_>, Vec<_>) = leaves(&root, "").into_iter().partition(|(_, has)| *has);
        assert_eq!(Vec::from_iter(without.into_iter().map(|(name, _)| name)), WITHOUT_JSON);
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/json.md")).unwrap();
        let is_named = |name: &&str| ['`', ' '].iter().any(|end| page.contains(&format!("`{name}{end}")));
        let names = with.iter().filter_map(|(name, _)| name.strip_prefix("quorate "));
        let missing = Vec::from_iter(names.filter(|name| !is_named(name)));
        assert!(missing.is_empty(), "docs/json.md lacks {missing:?}");
    }
}
