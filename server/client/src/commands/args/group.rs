//! Arguments of `quorate group`.

use clap::{Args, Subcommand};

use super::cluster::ClusterArgs;
pub use crate::groups::reset::TopicPartitions;
use crate::{groups::reset::Target, offsets::parse_datetime};

#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List all groups.
    List(GroupListArgs),
    /// Describe groups: state, coordinator, members with their partitions or tasks, offsets and lag.
    Describe(GroupDescribeArgs),
    /// Delete groups without members, with their offsets. The internal topics of a streams group remain.
    Delete(GroupDeleteArgs),
    /// Reset the committed offsets of a group without members, or the start offsets of a share group. Prints the old and new offsets, and commits the new ones only
    /// with --execute.
    ResetOffsets(ResetOffsetsArgs),
    /// Delete the offsets that a group has for topics to which no member subscribes. A share group must have no members.
    DeleteOffsets(DeleteOffsetsArgs),
}

#[derive(Args, Debug)]
pub struct DeleteOffsetsArgs {
    /// The group
    pub(crate) group: String,
    #[command(flatten)]
    pub(crate) scope: ResetScope,
    /// Print the offsets, and delete none
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct GroupListArgs {
    /// Print the state and type of each group
    #[arg(long)]
    pub(crate) details: bool,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct GroupDescribeArgs {
    /// The groups [default: all]
    #[arg(value_name = "GROUP")]
    pub(crate) groups: Vec<String>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct GroupDeleteArgs {
    /// The groups
    #[arg(value_name = "GROUP", required = true)]
    pub(crate) groups: Vec<String>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct ResetOffsetsArgs {
    /// The group
    pub(crate) group: String,
    #[command(flatten)]
    pub(crate) scope: ResetScope,
    #[command(flatten)]
    pub(crate) target: ResetTarget,
    /// Create the group as a share group if it does not exist
    #[arg(long)]
    pub(crate) share: bool,
    /// Commit the new offsets
    #[arg(long)]
    pub(crate) execute: bool,
    /// Only print the old and new offsets, the default
    #[arg(long, conflicts_with = "execute")]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

/// The partitions whose offsets are reset or deleted.
#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
pub struct ResetScope {
    /// A topic, or some of its partitions; may be repeated
    #[arg(long = "topic", value_name = "TOPIC[:0,1,…]")]
    pub(crate) topics: Vec<TopicPartitions>,
    /// All partitions with an offset of the group
    #[arg(long)]
    pub(crate) all_topics: bool,
}

/// The new offsets. An offset outside of a partition's log is replaced by the nearest one in it.
#[derive(Args, Clone, Copy, Debug, Default)]
#[group(required = true, multiple = false)]
pub struct ResetTarget {
    /// Reset to the log start offset
    #[arg(long)]
    pub(crate) to_earliest: bool,
    /// Reset to the log end offset
    #[arg(long)]
    pub(crate) to_latest: bool,
    /// Reset to this offset
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    pub(crate) to_offset: Option<i64>,
    /// Reset to the first record with this timestamp or a later one: 2026-01-31T12:00:00, in UTC or with an offset such as
    /// +02:00
    #[arg(long, value_name = "DATETIME", value_parser = parse_datetime)]
    pub(crate) to_datetime: Option<i64>,
    /// Add N to the committed offset; N may be negative. Not for a share group
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub(crate) shift_by: Option<i64>,
}

impl ResetTarget {
    pub(crate) fn target(self) -> Target {
        match self {
            Self { to_offset: Some(offset), .. } => Target::Offset(offset),
            Self { to_datetime: Some(time_ms), .. } => Target::Time(time_ms),
            Self { shift_by: Some(difference), .. } => Target::Shift(difference),
            Self { to_latest: true, .. } => Target::Latest,
            _ => Target::Earliest,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reset_needs_one_target_and_a_topic() {
        let parse = |arguments: &str| {
            let command = ["group", "reset-offsets", "g"];
            let parser = GroupCommand::augment_subcommands(clap::Command::new("group"));
            let matches = parser.try_get_matches_from(command.into_iter().chain(arguments.split(' ')))?;
            <GroupCommand as clap::FromArgMatches>::from_arg_matches(&matches)
        };
        for valid in [
            "--topic t --shift-by -3",
            "--topic t:0 --topic u --to-latest --execute",
            "--all-topics --to-earliest",
        ] {
            assert!(parse(valid).is_ok(), "{valid}");
        }
        for invalid in [
            "--topic t",
            "--to-latest",
            "--topic t --to-latest --to-earliest",
            "--topic t --all-topics --to-latest",
        ] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }
}
