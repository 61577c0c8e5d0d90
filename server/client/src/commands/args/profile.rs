//! The arguments of `quorate profile`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::config::profiles::parse_name;

#[derive(Args, Debug)]
pub struct ProfileArgs {
    #[command(subcommand)]
    pub(crate) command: ProfileCommand,
    /// Print the result as one line of JSON
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ProfileCommand {
    /// Save the addresses and the login of a cluster under a name. It does not connect.
    Create(ProfileCreateArgs),
    /// List all profiles.
    List,
    /// Print the settings of a profile, without its secrets.
    Show {
        /// The name of the profile [default: the one that commands use]
        #[arg(value_parser = parse_name)]
        name: Option<String>,
    },
    /// Make a profile the default of the commands without -b, --command-config and --profile.
    Use {
        /// The name of the profile
        #[arg(value_parser = parse_name, required_unless_present = "none")]
        name: Option<String>,
        /// Have no default profile
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// Delete a profile. The key stores that it names remain.
    Delete {
        /// The name of the profile
        #[arg(value_parser = parse_name)]
        name: String,
    },
}

#[derive(Args, Debug)]
pub(crate) struct ProfileCreateArgs {
    /// The name of the profile
    #[arg(value_parser = parse_name)]
    pub(crate) name: String,
    /// A comma-separated list of brokers, host:port [default: bootstrap.servers in --from]
    #[arg(short, long, visible_alias = "bootstrap", value_name = "HOST:PORT")]
    pub(crate) bootstrap_server: Option<String>,
    /// A client file to copy, with the settings for TLS, SASL and a schema registry
    #[arg(long, visible_alias = "command-config", value_name = "FILE")]
    pub(crate) from: Option<PathBuf>,
    /// The address of the cluster's schema registry
    #[arg(long, value_name = "URL")]
    pub(crate) schema_registry: Option<String>,
    /// A setting of the client; may be repeated. Other users of this machine can read arguments: put passwords into --from
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub(crate) settings: Vec<String>,
    /// Replace an existing profile of this name
    #[arg(long)]
    pub(crate) replace: bool,
}
