//! Arguments of `quorate group`.

use std::str::FromStr;

use chrono::{DateTime, NaiveDateTime};
use clap::{Args, Subcommand};

use super::cluster::ClusterArgs;

#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List all groups.
    List(GroupListArgs),
    /// Describe groups: state, coordinator, members with their partitions, committed offsets and lag.
    Describe(GroupDescribeArgs),
    /// Delete groups without members, with their committed offsets.
    Delete(GroupDeleteArgs),
    /// Reset the committed offsets of a group without members. Prints the old and new offsets, and commits the new ones only
    /// with --execute.
    ResetOffsets(ResetOffsetsArgs),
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
    /// Commit the new offsets
    #[arg(long)]
    pub(crate) execute: bool,
    /// Only print the old and new offsets, the default
    #[arg(long, conflicts_with = "execute")]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

/// The partitions whose offsets are reset.
#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
pub struct ResetScope {
    /// A topic, or some of its partitions; may be repeated
    #[arg(long = "topic", value_name = "TOPIC[:0,1,…]")]
    pub(crate) topics: Vec<TopicPartitions>,
    /// All partitions with a committed offset of the group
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
    /// Add N to the committed offset; N may be negative
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub(crate) shift_by: Option<i64>,
}

/// A topic with some of its partitions, or all if there are none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicPartitions {
    pub(crate) topic: String,
    pub(crate) partitions: Vec<i32>,
}

impl FromStr for TopicPartitions {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (topic, partitions) = match text.split_once(':') {
            Some((topic, list)) => (topic, list.split(',').map(parse_partition).collect::<Result<_, _>>()?),
            None => (text, Vec::new()),
        };
        if topic.is_empty() {
            return Err("the topic is missing".to_owned());
        }
        Ok(Self { topic: topic.to_owned(), partitions })
    }
}

fn parse_partition(text: &str) -> Result<i32, String> {
    let partition = text.trim().parse().ok().filter(|partition| *partition >= 0);
    partition.ok_or_else(|| format!("'{text}' is not a partition; use TOPIC:0,1"))
}

/// Parses a time of ISO 8601, in UTC unless it has an offset, and returns it in ms since the Unix epoch.
fn parse_datetime(text: &str) -> Result<i64, String> {
    let time = DateTime::parse_from_rfc3339(text).map(|time| time.timestamp_millis());
    let time = time.or_else(|_| text.parse::<NaiveDateTime>().map(|time| time.and_utc().timestamp_millis()));
    time.map_err(|_| {
        "use the format 2026-01-31T12:00:00, with an optional offset such as Z or +02:00".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_may_have_partitions() {
        let parse = |text: &str| text.parse::<TopicPartitions>();
        let parsed = |topic: &str, partitions: &[i32]| {
            Ok(TopicPartitions { topic: topic.to_owned(), partitions: partitions.to_vec() })
        };
        assert_eq!(parse("orders"), parsed("orders", &[]));
        assert_eq!(parse("orders:0,12"), parsed("orders", &[0, 12]));
        for invalid in ["", ":1", "orders:", "orders:x", "orders:-1"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn times_without_an_offset_are_in_utc() {
        assert_eq!(parse_datetime("1970-01-02T00:00:01"), Ok(86_401_000));
        assert_eq!(parse_datetime("1970-01-02T00:00:01.5Z"), Ok(86_401_500));
        assert_eq!(parse_datetime("1970-01-02T02:00:01+02:00"), Ok(86_401_000));
        assert!(parse_datetime("yesterday").is_err());
    }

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
