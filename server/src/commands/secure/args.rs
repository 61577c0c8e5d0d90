//! The arguments of `quorate secure` and `quorate certificate`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::topology::Address;

#[derive(Args, Debug)]
pub(crate) struct SecureArgs {
    /// The name or IP address of each node, as clients and other nodes reach it. A node listens on PORT for clients with
    /// passwords, +1 for controllers, +2 for HTTP, +3 for brokers and +6 for clients with certificates
    /// [default port: 9092, and 10 more for each further node on a host]
    #[arg(long, value_name = "HOST[:PORT],…", required = true, value_delimiter = ',', value_parser = Address::parse)]
    pub(super) nodes: Vec<Address>,
    #[command(flatten)]
    pub(crate) issue: IssueArgs,
    /// A config for all nodes, such as log.dirs or consensus; may be repeated
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub(super) overrides: Vec<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum CertificateCommand {
    /// Write the directory of another broker.
    Node {
        #[command(flatten)]
        issue: IssueArgs,
        /// The name or IP address of the node
        #[arg(value_name = "HOST[:PORT]", value_parser = Address::parse)]
        address: Address,
        /// Make it a controller too, for `quorate consensus add-voter`
        #[arg(long)]
        controller: bool,
    },
    /// Write a certificate and client files for a user without a password.
    User {
        #[command(flatten)]
        issue: IssueArgs,
        /// The name of the user
        #[arg(value_parser = user)]
        user: String,
    },
    /// Replace the keys and certificates of all nodes, or of some nodes or users. The old ones remain valid until they expire.
    Renew {
        #[command(flatten)]
        issue: IssueArgs,
        /// The node.id of a node; may be repeated
        #[arg(long = "node", value_name = "NODE")]
        nodes: Vec<usize>,
        /// The name of a user; may be repeated
        #[arg(long = "user", value_name = "USER", value_parser = user)]
        users: Vec<String>,
    },
}

impl CertificateCommand {
    pub(crate) fn issue(&self) -> &IssueArgs {
        let (Self::Node { issue, .. } | Self::User { issue, .. } | Self::Renew { issue, .. }) = self;
        issue
    }
}

#[derive(Args, Debug)]
pub(crate) struct IssueArgs {
    /// The directory for the certificate authorities and the files of all nodes and users
    #[arg(value_name = "DIR")]
    pub(super) dir: PathBuf,
    /// The lifetime of the certificates
    #[arg(long, value_name = "N", default_value_t = super::directory::DAYS, value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub(super) days: u32,
    /// Print the result as one line of JSON
    #[arg(long)]
    pub(crate) json: bool,
}

/// The name is also that of a directory, and a common name without escapes.
fn user(name: &str) -> Result<String, String> {
    let is_valid = name.len() <= 64
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-@".contains(c));
    let rule = "use up to 64 letters, digits, '.', '_', '-' or '@', beginning with a letter or a digit";
    is_valid.then(|| name.to_owned()).ok_or_else(|| rule.to_owned())
}
