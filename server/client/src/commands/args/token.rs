//! The arguments of `quorate token`.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};

use super::cluster::ClusterArgs;
use crate::{names, terminal::units::parse_duration};

#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum TokenCommand {
    /// Create a delegation token, and write a client file that logs in with it.
    Create(TokenCreateArgs),
    /// List the tokens that you may describe, without their HMACs.
    List(ClusterArgs),
    /// Extend the validity of a token by delegation.token.expiry.time.ms, up to its maximum lifetime.
    Renew(TokenArgs),
    /// End the validity of a token now.
    Expire(TokenArgs),
}

#[derive(Args, Debug)]
pub struct TokenCreateArgs {
    /// The new client file, with the brokers and the trusted certificates of --command-config
    #[arg(long, value_name = "FILE")]
    pub(crate) output: PathBuf,
    /// The user as whom the token logs in [default: you]
    #[arg(long, value_name = "USER", value_parser = names::user)]
    pub(crate) owner: Option<String>,
    /// Another user who may renew and expire the token; may be repeated
    #[arg(long = "renewer", value_name = "USER", value_parser = names::user)]
    pub(crate) renewers: Vec<String>,
    /// The longest validity with all renewals, such as 90m or 48h [default: delegation.token.max.lifetime.ms]
    #[arg(long, value_name = "TIME", value_parser = lifetime)]
    pub(crate) max_lifetime: Option<Duration>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct TokenArgs {
    /// The id of the token
    #[arg(allow_hyphen_values = true)]
    pub(crate) id: String,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

/// In a request, 0 stands for the longest lifetime.
fn lifetime(text: &str) -> Result<Duration, String> {
    Some(parse_duration(text)?).filter(|time| !time.is_zero()).ok_or_else(|| "use a time above 0".to_owned())
}
