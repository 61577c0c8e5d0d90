//! The arguments of `quorate user`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_metadata::security::ScramMechanism;

use super::cluster::ClusterArgs;
use crate::names;

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Create a user. The password is read from the terminal or from standard input.
    Create {
        /// Store the password only for SCRAM-SHA-256 or SCRAM-SHA-512 [default: for both]
        #[arg(long, value_name = "NAME", value_parser = |text: &str| names::one_of(text, &ScramMechanism::VALUES))]
        mechanism: Option<ScramMechanism>,
        #[command(flatten)]
        args: PasswordArgs,
    },
    /// Replace the password of a user, and close the connections that have used the old one.
    Password(PasswordArgs),
    /// Delete a user, and close its connections.
    Delete {
        /// The name of the user
        #[arg(value_parser = names::user)]
        user: String,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// List all users with their mechanisms.
    List(ClusterArgs),
    /// Create the users of another cluster with their passwords.
    Import {
        /// The output of 'kafka-dump-log --cluster-metadata-decoder' or 'kafka-configs --zookeeper', or a backup of Quorate;
        /// - for standard input
        file: PathBuf,
        /// Also replace the users that have other keys in this cluster
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
}

#[derive(Args, Debug)]
pub struct PasswordArgs {
    /// The name of the user
    #[arg(value_parser = names::user)]
    pub(crate) user: String,
    /// Generate the password; it is printed unless there is --output
    #[arg(long)]
    pub(crate) generate: bool,
    /// A file whose only line is the password
    #[arg(long, value_name = "FILE", conflicts_with = "generate")]
    pub(crate) password_file: Option<PathBuf>,
    /// Write a new client file for the user, with the format, the brokers and the trusted certificates of --command-config
    #[arg(long, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}
