//! The arguments of `quorate quota`.

use std::net::IpAddr;

use clap::{Args, Subcommand};
use quorate_metadata::security::{EntityName, QuotaEntity, QuotaKey};

use super::cluster::ClusterArgs;
use crate::{names, quotas};

#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// Set quotas of a user, a client id, both, or an address. Each broker applies them to its own traffic.
    Set {
        #[command(flatten)]
        entity: EntityArgs,
        /// producer_byte_rate, consumer_byte_rate, request_percentage or controller_mutation_rate; for an address,
        /// connection_creation_rate. Rates are per second
        #[arg(value_name = "KEY=VALUE", required = true, value_parser = assignment)]
        quotas: Vec<(QuotaKey, f64)>,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Delete quotas.
    Delete {
        #[command(flatten)]
        entity: EntityArgs,
        /// The quotas [default: all]
        #[arg(value_name = "KEY", value_parser = key)]
        keys: Vec<QuotaKey>,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// List all quotas.
    List(ClusterArgs),
}

/// The clients that share a quota.
#[derive(Args, Debug)]
#[group(required = true)]
pub struct EntityArgs {
    /// A user
    #[arg(long, value_name = "NAME", value_parser = names::user)]
    user: Option<String>,
    /// Each user without a quota of its own
    #[arg(long, conflicts_with = "user")]
    default_user: bool,
    /// A client id
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Each client id without a quota of its own
    #[arg(long, conflicts_with = "client_id")]
    default_client_id: bool,
    /// An IP address
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<IpAddr>,
    /// Each address without a quota of its own
    #[arg(long, conflicts_with = "ip")]
    default_ip: bool,
}

impl EntityArgs {
    pub(crate) fn entity(&self) -> QuotaEntity {
        let part = |name: Option<String>, is_default: bool| {
            name.map(|name| EntityName::Named(name.into())).or(is_default.then_some(EntityName::Default))
        };
        QuotaEntity {
            user: part(self.user.clone(), self.default_user),
            client_id: part(self.client_id.clone(), self.default_client_id),
            ip: part(self.ip.map(|ip| ip.to_canonical().to_string()), self.default_ip),
        }
    }
}

fn key(text: &str) -> Result<QuotaKey, String> {
    names::one_of(text, &QuotaKey::VALUES)
}

fn assignment(text: &str) -> Result<(QuotaKey, f64), String> {
    let (name, value) = text.split_once('=').ok_or("use KEY=VALUE, such as producer_byte_rate=1000000")?;
    Ok((key(name)?, quotas::parse_value(value)?))
}
