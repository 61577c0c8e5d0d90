//! The arguments of `quorate acl`.

use std::net::IpAddr;

use clap::{ArgGroup, Args, Subcommand};
use quorate_metadata::security::{Host, Operation, ResourceType};

use super::cluster::ClusterArgs;
use crate::{
    acls::{parse_host, parse_resource},
    names,
};

#[derive(Debug, Subcommand)]
pub enum AclCommand {
    /// Allow or deny operations on resources.
    Add(AclArgs),
    /// Remove the ACLs that `acl add` creates with the same arguments.
    Remove {
        /// Remove all ACLs of the user
        #[arg(long, group = "access", conflicts_with_all = ["operations", "producer", "consumer", "AclResources", "deny", "hosts"])]
        all: bool,
        #[command(flatten)]
        args: AclArgs,
    },
    /// List ACLs.
    List {
        /// List only the ACLs that apply to this user
        #[arg(value_parser = names::user)]
        user: Option<String>,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Print whether a user may perform an operation, and the rule that decides it.
    Why(WhyArgs),
}

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("access").required(true).multiple(true)))]
pub struct AclArgs {
    /// The user, as NAME or User:NAME; '*' for all users
    #[arg(value_parser = names::user)]
    pub(crate) user: String,
    /// Operations such as Read, Write, Create, Delete, Alter, Describe or All
    #[arg(long = "operation", value_name = "NAME,…", group = "access", value_delimiter = ',', value_parser = operation)]
    pub(crate) operations: Vec<Operation>,
    /// Write, Describe and Create on the topics; Write and Describe on the transactional ids
    #[arg(long, group = "access", requires = "topics")]
    pub(crate) producer: bool,
    /// Read and Describe on the topics; Read on the groups
    #[arg(long, group = "access", requires_all = ["topics", "groups"])]
    pub(crate) consumer: bool,
    #[command(flatten)]
    pub(crate) resources: AclResources,
    /// Deny the operations, whatever other ACLs allow
    #[arg(long)]
    pub(crate) deny: bool,
    /// The IP address or CIDR range of the clients; may be repeated
    #[arg(long = "host", value_name = "ADDRESS", default_value = "*", value_parser = parse_host)]
    pub(crate) hosts: Vec<Host>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct AclResources {
    /// A topic, or '*' for all; may be repeated
    #[arg(long = "topic", value_name = "NAME")]
    pub(crate) topics: Vec<String>,
    /// A group, or '*' for all; may be repeated
    #[arg(long = "group", value_name = "NAME")]
    pub(crate) groups: Vec<String>,
    /// A transactional id, or '*' for all; may be repeated
    #[arg(long = "transactional-id", value_name = "ID")]
    pub(crate) transactional_ids: Vec<String>,
    /// A delegation token, or '*' for all; may be repeated
    #[arg(long = "delegation-token", value_name = "ID")]
    pub(crate) tokens: Vec<String>,
    /// An owner of delegation tokens, or '*' for all; may be repeated
    #[arg(long = "user-principal", value_name = "User:NAME")]
    pub(crate) owners: Vec<String>,
    /// The cluster
    #[arg(long)]
    pub(crate) cluster: bool,
    /// Take the names as prefixes
    #[arg(long)]
    pub(crate) prefixed: bool,
}

#[derive(Args, Debug)]
pub struct WhyArgs {
    /// The user, as NAME or User:NAME
    #[arg(value_parser = names::user)]
    pub(crate) user: String,
    /// An operation such as Read, Write or Describe
    #[arg(value_parser = operation)]
    pub(crate) operation: Operation,
    /// `cluster`, the name of a topic, or TYPE:NAME with the type topic, group, transactional-id, delegation-token or user
    #[arg(value_parser = parse_resource)]
    pub(crate) resource: (ResourceType, String),
    /// The IP address of the client [default: one that no ACL names]
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) host: Option<IpAddr>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

fn operation(text: &str) -> Result<Operation, String> {
    names::one_of(text, &Operation::VALUES)
}
