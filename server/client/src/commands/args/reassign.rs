//! The arguments of `quorate broker` and `quorate rebalance`.

use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};

use super::{DisksArgs, MoveReplicaArgs, cluster::ClusterArgs};

#[derive(Debug)]
pub enum BrokerCommand {
    Drain { nodes: Vec<i32>, args: ReassignArgs },
    Unregister { node: i32, cluster: ClusterArgs },
    DrainOthers(DrainArgs),
    UnregisterOthers(UnregisterArgs),
    Cordon(CordonArgs),
    Uncordon(CordonArgs),
    CanStop(CanStopArgs),
    AcceptLoss(AcceptLossArgs),
    Disks(DisksArgs),
    MoveReplica(MoveReplicaArgs),
}

// The syntax of `BrokerCommand`, in which `--keep` selects another variant. A doc comment would be a help text.
#[derive(Subcommand)]
enum Syntax {
    /// Cordon a broker, move all its replicas to the other running brokers, and wait until they have moved.
    ///
    /// The moves continue if the command is interrupted: 'quorate rebalance --cancel' stops them.
    Drain(DrainArgs),
    /// Remove the registration of a stopped broker, so that it gets no new replicas.
    Unregister(UnregisterArgs),
    /// Place no new replicas on a broker. Its replicas stay, and it need not be running.
    Cordon(CordonArgs),
    /// Place new replicas on a cordoned or drained broker again.
    Uncordon(CordonArgs),
    /// Check that nodes can stop: every partition keeps its minimum ISR, and the controllers their quorum.
    ///
    /// It waits up to --timeout for that. An outage that no wait prevents, such as that of a single replica, is only a warning.
    CanStop(CanStopArgs),
    /// Admit a broker that waits because it has lost the last complete replica of partitions. It first shows them.
    AcceptLoss(AcceptLossArgs),
    /// List the log directories of brokers with their free space, or the sizes of their replicas.
    Disks(DisksArgs),
    /// Move a replica to another log directory of its broker, and wait until it has moved.
    MoveReplica(MoveReplicaArgs),
}

impl FromArgMatches for BrokerCommand {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Syntax::from_arg_matches(matches).map(|syntax| match syntax {
            Syntax::Drain(args) if args.keep.is_empty() => {
                Self::Drain { nodes: args.nodes, args: args.reassign }
            }
            Syntax::Drain(args) => Self::DrainOthers(args),
            Syntax::Unregister(UnregisterArgs { node: Some(node), cluster, .. }) => {
                Self::Unregister { node, cluster }
            }
            Syntax::Unregister(args) => Self::UnregisterOthers(args),
            Syntax::Cordon(args) => Self::Cordon(args),
            Syntax::Uncordon(args) => Self::Uncordon(args),
            Syntax::CanStop(args) => Self::CanStop(args),
            Syntax::AcceptLoss(args) => Self::AcceptLoss(args),
            Syntax::Disks(args) => Self::Disks(args),
            Syntax::MoveReplica(args) => Self::MoveReplica(args),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        if matches.subcommand().is_some() {
            *self = Self::from_arg_matches(matches)?;
        }
        Ok(())
    }
}

impl Subcommand for BrokerCommand {
    fn augment_subcommands(command: Command) -> Command {
        Syntax::augment_subcommands(command)
    }

    // An update replaces the whole value, and so requires the same arguments.
    fn augment_subcommands_for_update(command: Command) -> Command {
        Syntax::augment_subcommands(command)
    }

    fn has_subcommand(name: &str) -> bool {
        Syntax::has_subcommand(name)
    }
}

#[derive(Args, Debug)]
pub struct DrainArgs {
    /// The node.id of each broker that will be removed; it need not be running
    #[arg(value_name = "NODE", required_unless_present = "keep", value_parser = clap::value_parser!(i32).range(0..))]
    nodes: Vec<i32>,
    /// Drain all brokers except these, which need not be registered. If there are no others, it succeeds at once
    #[arg(long, value_name = "ID,...", value_delimiter = ',', conflicts_with = "nodes", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) keep: Vec<i32>,
    /// With --keep: change nothing, and fail if another broker has replicas
    #[arg(long, conflicts_with = "nodes")]
    pub(crate) check: bool,
    #[command(flatten)]
    pub(crate) reassign: ReassignArgs,
}

#[derive(Args, Debug)]
pub struct UnregisterArgs {
    /// The node.id of the broker
    #[arg(value_name = "NODE", required_unless_present = "keep", value_parser = clap::value_parser!(i32).range(0..))]
    node: Option<i32>,
    /// Unregister all brokers except these. It waits up to --timeout for them to stop, and fails if they have replicas
    #[arg(long, value_name = "ID,...", value_delimiter = ',', conflicts_with = "node", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) keep: Vec<i32>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct CordonArgs {
    /// The node.id of each broker
    #[arg(value_name = "NODE", required = true, value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) nodes: Vec<i32>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct CanStopArgs {
    /// The node.id of each broker or controller that will be stopped at the same time
    #[arg(value_name = "NODE", required_unless_present = "each", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) nodes: Vec<i32>,
    /// Check every node of the cluster, for one stop at a time
    #[arg(long, conflicts_with = "nodes")]
    pub(crate) each: bool,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct AcceptLossArgs {
    /// The node.id of the waiting broker
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(i32).range(0..))]
    pub(crate) node: i32,
    /// Accept the loss without a question
    #[arg(long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[derive(Args, Debug)]
pub struct RebalanceArgs {
    /// Cancel all moves between brokers, also those of drain and of other tools, and remove the throttle
    #[arg(long, conflicts_with = "throttle")]
    pub(crate) cancel: bool,
    /// Print what the controller moves by itself, why, and what blocks it
    #[arg(long, conflicts_with_all = ["cancel", "throttle", "dry_run", "hold", "resume"])]
    pub(crate) status: bool,
    /// Keep the controller from moving replicas and from demoting brokers for this time, such as 2h
    #[arg(long, value_name = "DURATION", value_parser = crate::terminal::units::parse_duration)]
    #[arg(conflicts_with_all = ["cancel", "throttle", "dry_run", "resume"])]
    pub(crate) hold: Option<std::time::Duration>,
    /// End a hold
    #[arg(long, conflicts_with_all = ["cancel", "throttle", "dry_run"])]
    pub(crate) resume: bool,
    #[command(flatten)]
    pub(crate) reassign: ReassignArgs,
}

#[derive(Args, Debug)]
pub struct ReassignArgs {
    /// Print the reassignments without starting them
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// The rate at which each broker sends and receives the copies; the throttle is removed at the end [default: no limit]
    #[arg(long, value_name = "BYTES_PER_SECOND", value_parser = clap::value_parser!(i64).range(1..))]
    pub(crate) throttle: Option<i64>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

#[cfg(test)]
mod tests {
    use super::{BrokerCommand::*, *};

    fn parse(line: &str) -> BrokerCommand {
        let matches =
            BrokerCommand::augment_subcommands(Command::new("broker")).try_get_matches_from(line.split(' '));
        BrokerCommand::from_arg_matches(&matches.unwrap()).unwrap()
    }

    #[test]
    fn only_keep_selects_another_variant() {
        assert!(
            matches!(parse("broker drain 3 4 --dry-run"), Drain { nodes, args } if nodes == [3, 4] && args.dry_run)
        );
        assert!(matches!(parse("broker unregister 3"), Unregister { node: 3, .. }));
        assert!(matches!(parse("broker drain --keep 1,2"), DrainOthers(args) if args.keep == [1, 2]));
        assert!(matches!(parse("broker unregister --keep 1"), UnregisterOthers(args) if args.keep == [1]));
    }
}
