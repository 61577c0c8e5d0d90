//! The arguments of `quorate transaction`.

use clap::{Args, Subcommand, builder::NonEmptyStringValueParser};

use super::cluster::ClusterArgs;

#[derive(Debug, Subcommand)]
pub enum TransactionCommand {
    /// List the transactional ids with their states.
    List {
        /// Only those with a transaction that is ongoing or waits for its markers
        #[arg(long)]
        open: bool,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Describe the transaction of an id, or the open transactions that hold back the read_committed consumers of a topic.
    Describe(TransactionArgs),
    /// Abort the ongoing transaction of an id in all its partitions, or the hanging transactions of a topic: those that no
    /// coordinator will end.
    Abort(TransactionArgs),
}

#[derive(Args, Debug)]
pub struct TransactionArgs {
    /// The transactional id
    #[arg(required_unless_present = "topic", conflicts_with_all = ["topic", "partition"])]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    id: Option<String>,
    /// A topic, instead of an id
    #[arg(long)]
    topic: Option<String>,
    /// The partition of --topic [default: all]
    #[arg(long, value_name = "P", value_parser = clap::value_parser!(i32).range(0..), requires = "topic")]
    partition: Option<i32>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

pub(crate) enum TransactionTarget<'a> {
    Id(&'a str),
    Topic(&'a str, Option<i32>),
}

impl TransactionArgs {
    pub(crate) fn target(&self) -> TransactionTarget<'_> {
        match &self.topic {
            Some(topic) => TransactionTarget::Topic(topic, self.partition),
            None => TransactionTarget::Id(self.id.as_deref().unwrap_or_default()),
        }
    }
}
