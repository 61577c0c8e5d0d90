//! The arguments of `quorate mirror` and `quorate migrate`.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use quorate_metadata::mirror::check_name;

use super::cluster::ClusterArgs;

use crate::{
    commands::mirror::way_back::ReturnArgs,
    mirror::DifferenceKind,
    offsets::parse_datetime,
    terminal::units::{parse_duration, parse_size},
};

#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum MirrorCommand {
    /// Examine a source from every broker, and print its topics and all that will not work. It changes nothing.
    Check {
        #[command(flatten)]
        mirror: MirrorArgs,
        #[command(flatten)]
        selection: SelectionArgs,
    },
    /// Begin to copy a source. When it is repeated, --topics adds topics, and the options apply to those.
    Create {
        #[command(flatten)]
        mirror: MirrorArgs,
        #[command(flatten)]
        spec: SpecArgs,
    },
    /// Print the state and the lag of mirrors, and their problems with remedies.
    Status(MirrorStatusArgs),
    /// Read the copies and the source, and compare them. Exits with 1 if they differ.
    Verify {
        #[command(flatten)]
        mirror: MirrorArgs,
        /// Only these topics; * matches any characters [default: all copies]
        #[arg(long, value_name = "PATTERN,...", value_delimiter = ',')]
        topics: Vec<String>,
    },
    /// Fence the source's producers, prove that nothing is missing, and make the copies ordinary topics.
    ///
    /// It waits for the applications on the source to stop. Ctrl-C or a timeout removes the fence, and the mirror continues.
    Promote {
        #[command(flatten)]
        args: TopicsArgs,
        #[command(flatten)]
        promotion: PromotionArgs,
        /// Undo an unfinished promotion: remove its fence, and continue to copy. --topics may name topics that have left the mirror
        #[arg(long)]
        abort: bool,
    },
    /// Make the copies ordinary topics without the source. Records that were not copied are missing.
    #[command(mut_arg("accept", |flag| flag.hide(true)), mut_arg("allow_everyone", |flag| flag.hide(true)))]
    Failover(TopicsArgs),
    /// Let halted partitions, or topics of this cluster, follow the source. Records that it lacks are set aside.
    #[command(mut_arg("allow_everyone", |flag| flag.hide(true)))]
    Resync(TopicsArgs),
    /// Bring the records and offsets since the promotion back to the source, and hand over to it.
    Return(ReturnArgs),
    /// Delete a mirror, or remove some topics from it. Promoted topics stay, and cannot return any more.
    #[command(mut_arg("accept", |flag| flag.hide(true)), mut_arg("allow_everyone", |flag| flag.hide(true)))]
    Delete {
        #[command(flatten)]
        args: TopicsArgs,
        /// Delete the copies that are not promoted, with their records
        #[arg(long)]
        delete_topics: bool,
    },
}

#[derive(Args, Debug)]
pub struct MigrateArgs {
    #[command(flatten)]
    pub(crate) mirror: MirrorArgs,
    #[command(flatten)]
    pub(crate) spec: SpecArgs,
    #[command(flatten)]
    pub(crate) promotion: PromotionArgs,
    /// Read all records from both clusters before the promotion, as 'quorate mirror verify' does
    #[arg(long)]
    pub(crate) verify: bool,
    /// Confirm all changes
    #[arg(long)]
    pub(crate) yes: bool,
}

/// A mirror, and the ways to both clusters.
#[derive(Args, Clone, Debug)]
pub struct MirrorArgs {
    /// The name of the source: each node has SOURCE.properties in quorate.mirror.sources.dir
    #[arg(value_name = "SOURCE", value_parser = source_name)]
    pub(crate) source: String,
    /// A client file with your own login to the source, and optionally its bootstrap.servers [default: PLAINTEXT to the
    /// addresses that the nodes use]
    #[arg(long, value_name = "FILE", display_order = 100)]
    pub(crate) source_config: Option<PathBuf>,
    /// Continue although the clusters differ in a way that loses data, safety or protection. --yes does not imply it
    #[arg(long, value_name = "KIND,...", value_delimiter = ',', display_order = 101)]
    pub(crate) accept: Vec<DifferenceKind>,
    /// The source's allow.everyone.if.no.acl.found, if it hides that. With true, a fence gives topics without ACLs ALLOW All
    #[arg(long, value_name = "BOOL", display_order = 102)]
    pub(crate) allow_everyone: Option<bool>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct TopicsArgs {
    #[command(flatten)]
    pub(crate) mirror: MirrorArgs,
    /// Only these topics; * matches any characters [default: all]
    #[arg(long, value_name = "PATTERN,...", value_delimiter = ',')]
    pub(crate) topics: Vec<String>,
    /// Confirm all changes
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Args, Debug)]
pub struct SelectionArgs {
    /// The topics; * matches any characters [default: all]
    #[arg(long, value_name = "PATTERN,...", value_delimiter = ',')]
    pub(crate) topics: Vec<String>,
    /// The topics that are left out
    #[arg(long, value_name = "PATTERN,...", value_delimiter = ',')]
    pub(crate) exclude_topics: Option<Vec<String>>,
    /// The groups whose offsets are copied; '' for none [default: all]
    #[arg(long, value_name = "PATTERN,...", value_delimiter = ',')]
    pub(crate) groups: Option<Vec<String>>,
    /// Copy ACLs and quotas too, which trusts the source's administrators
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) access: Option<bool>,
    /// Begin new copies at a time such as 2026-01-31T12:00:00Z, at `latest`, or at `earliest` [default: earliest]
    #[arg(long, value_name = "TIME", value_parser = start)]
    pub(crate) from: Option<Start>,
    /// The replicas of each new copy [default: as in the source, and at least default.replication.factor]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..=32767))]
    pub(crate) replication_factor: Option<i32>,
    /// Tier each new copy that is not compacted [default: those whose source is tiered]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) tiered: Option<bool>,
}

#[derive(Args, Debug)]
pub struct SpecArgs {
    #[command(flatten)]
    pub(crate) selection: SelectionArgs,
    /// The bytes a second that each broker copies, such as 50MB; 0 for no limit [default: 0]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub(crate) throttle: Option<u64>,
}

#[derive(Args, Debug)]
pub struct PromotionArgs {
    /// The limit of the wait for the source's consumers, and of the time for which it is fenced without a promotion
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "120s")]
    pub(crate) wait_timeout: Duration,
}

#[derive(Args, Debug)]
pub struct MirrorStatusArgs {
    /// The name of the source [default: all]
    #[arg(value_name = "SOURCE", value_parser = source_name)]
    pub(crate) source: Option<String>,
    /// Print each partition
    #[arg(long)]
    pub(crate) partitions: bool,
    /// First wait until the copies have caught up. Exits with 1 if a partition is halted
    #[arg(long)]
    pub(crate) wait: bool,
    /// The limit of --wait [default: none]
    #[arg(long, value_name = "TIME", value_parser = parse_duration, requires = "wait")]
    pub(crate) wait_timeout: Option<Duration>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Start {
    /// In ms since the Unix epoch.
    At(i64),
    Latest,
}

impl MirrorCommand {
    pub(crate) fn cluster(&self) -> &ClusterArgs {
        match self {
            Self::Status(args) => &args.cluster,
            Self::Check { mirror, .. } | Self::Create { mirror, .. } | Self::Verify { mirror, .. } => {
                &mirror.cluster
            }
            Self::Promote { args, .. }
            | Self::Failover(args)
            | Self::Resync(args)
            | Self::Delete { args, .. } => &args.mirror.cluster,
            Self::Return(args) => &args.mirror.cluster,
        }
    }
}

fn source_name(text: &str) -> Result<String, String> {
    check_name(text).map(|()| text.to_owned()).map_err(|rule| {
        format!(
            "{rule}; the address is in the file SOURCE.properties in quorate.mirror.sources.dir on each node"
        )
    })
}

fn start(text: &str) -> Result<Start, String> {
    match text {
        "earliest" => Ok(Start::At(0)),
        "latest" => Ok(Start::Latest),
        _ => parse_datetime(text).map(Start::At),
    }
}
