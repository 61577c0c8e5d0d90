//! The cluster of each command, and the permissions that the command needs there. A denial suggests all of them at once.

use std::io::{self, IsTerminal as _};

use quorate_consensus::runtime::Runtime;
use quorate_metadata::{
    configs::keys::group::{ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE, ERRORS_DEADLETTERQUEUE_TOPIC_NAME},
    internal_topics::TRANSACTION_STATE,
    security::{
        ResourceType::{self, Cluster, Group, Topic, TransactionalId},
        WILDCARD,
    },
};

use super::args::{
    AclCommand, BrokerCommand, ClientCommand, ClusterArgs, ConfigCommand, FeatureCommand, GroupCommand,
    MirrorCommand, MoveOptions, QuorumCommand, QuotaCommand, ResetScope, TokenCommand, TopicCommand,
    TransactionCommand, TransactionTarget, UserCommand,
};
use crate::{
    Error,
    acls::{add_command, add_pattern_command},
    cluster::ClusterClient,
    config::profiles::Selection,
    resource_configs::Resource,
    terminal::confirmation::confirm,
};

/// The beginning of the names of the topic and the group of `quorate doctor`.
pub(super) const DOCTOR_PREFIX: &str = "quorate-doctor-";

/// The beginning of the remedy in the message of a denial.
pub(super) const DENIAL_REMEDY: &str = "unless an ACL denies it, an administrator can allow it";

pub(super) struct Access {
    cluster: ClusterArgs,
    /// Operations as `--operation` takes them, on resources.
    permissions: Vec<(&'static str, ResourceType, Names)>,
    /// The command deletes or replaces something, and has no question of its own.
    is_destructive: bool,
    /// The command changes the cluster, although its permissions do not show that.
    is_change: bool,
}

enum Names {
    All,
    One(String),
    Prefix(&'static str),
}

impl Access {
    pub(super) fn of(command: &ClientCommand) -> Self {
        use ClientCommand as C;
        match command {
            C::Topic(command) => Self::of_topic(command),
            C::Produce(args) => Self::to(&args.cluster).on("Write,Create", Topic, [&args.topic]),
            C::Consume(args) => {
                let groups = args.group.iter().chain(&args.share);
                Self::to(&args.cluster).on("Read", Topic, [&args.topic]).on("Read", Group, groups)
            }
            C::Group(command) => Self::of_group(command),
            C::Transaction(command) => Self::of_transaction(command),
            C::Broker(command) => Self::of_broker(command),
            C::Feature(FeatureCommand::Describe(cluster)) => Self::to(cluster),
            C::Feature(FeatureCommand::Upgrade { cluster, dry_run }) => {
                Self::altering(cluster).destructive(!dry_run)
            }
            C::Rebalance(args) if args.status => Self::to(&args.reassign.cluster).on_all("Describe", Cluster),
            C::Rebalance(args) if args.resume || args.hold.is_some() => {
                Self::to(&args.reassign.cluster).on_all("Describe,AlterConfigs", Cluster)
            }
            C::Rebalance(args) => {
                Self::of_reassignment(&args.reassign.cluster).destructive(!args.reassign.dry_run)
            }
            C::User(UserCommand::Create { args, .. }) => Self::altering(&args.cluster),
            C::User(UserCommand::Password(args)) => Self::altering(&args.cluster).destructive(true),
            C::User(UserCommand::Delete { cluster, .. }) => Self::altering(cluster).destructive(true),
            C::User(UserCommand::Import { cluster, replace, .. }) => {
                Self::altering(cluster).destructive(*replace)
            }
            C::User(UserCommand::List(cluster)) | C::Acl(AclCommand::List { cluster, .. }) => {
                Self::to(cluster).on_all("Describe", Cluster)
            }
            C::Acl(AclCommand::Add(args)) => Self::altering(&args.cluster).destructive(args.deny),
            C::Acl(AclCommand::Remove { args, .. }) => Self::altering(&args.cluster).destructive(true),
            C::Acl(AclCommand::Why(args)) => {
                Self::to(&args.cluster).on_all("Describe,DescribeConfigs", Cluster)
            }
            C::Quota(QuotaCommand::List(cluster)) => Self::to(cluster).on_all("DescribeConfigs", Cluster),
            C::Quota(QuotaCommand::Set { cluster, .. } | QuotaCommand::Delete { cluster, .. }) => {
                Self::to(cluster).on_all("AlterConfigs", Cluster).destructive(true)
            }
            C::Migrate(args) => Self::of_mirror(&args.mirror.cluster),
            C::Mirror(MirrorCommand::Status(args)) => Self::to(&args.cluster).on_all("Describe", Cluster),
            C::Mirror(command) => Self::of_mirror(command.cluster()),
            C::Doctor(args) => Self::of_description(&args.cluster())
                .with("All", Topic, Names::Prefix(DOCTOR_PREFIX))
                .with("All", Group, Names::Prefix(DOCTOR_PREFIX)),
        }
    }

    pub(super) fn of_quorum(command: &QuorumCommand) -> Self {
        match command {
            QuorumCommand::Status(cluster) => Self::to(cluster).on_all("Describe", Cluster),
            QuorumCommand::AddVoter(args) => Self::altering(&args.cluster),
            QuorumCommand::Backup(args) => Self::altering(&args.cluster),
            QuorumCommand::RemoveVoter(args) => Self::altering(&args.cluster).destructive(true),
            QuorumCommand::Switch(args) => Self::altering(&args.cluster).destructive(true),
            QuorumCommand::Cancel(cluster) => Self::altering(cluster).destructive(true),
            QuorumCommand::Finalize(args) => Self::altering(&args.cluster).destructive(true),
        }
    }

    pub(super) fn of_set_voters(cluster: &ClusterArgs) -> Self {
        Self::altering(cluster).destructive(true)
    }

    pub(super) fn of_config(command: &ConfigCommand) -> Self {
        let (target, is_change) = match command {
            ConfigCommand::Resources(cluster) => return Self::to(cluster).on_all("DescribeConfigs", Cluster),
            ConfigCommand::List(args) => (&args.target, false),
            ConfigCommand::Get(args) => (&args.target, false),
            ConfigCommand::Set(args) => (&args.target, true),
            ConfigCommand::Delete(args) => (&args.target, true),
        };
        let operations = if is_change { "AlterConfigs" } else { "DescribeConfigs" };
        let access = Self::to(&target.cluster()).destructive(is_change);
        match target.resource() {
            Resource::Topic(name) => access.on(operations, Topic, [name]),
            Resource::Group(name) => {
                access.on(operations, Group, [name]).on("Write", Topic, dead_letter_topic(command))
            }
            _ => access.on_all(operations, Cluster),
        }
    }

    /// Users need no ACL for their own tokens.
    pub(super) fn of_token(command: &TokenCommand) -> Self {
        match command {
            TokenCommand::Create(args) => Self { is_change: true, ..Self::to(&args.cluster) },
            TokenCommand::List(cluster) => Self::to(cluster),
            TokenCommand::Renew(args) => Self { is_change: true, ..Self::to(&args.cluster) },
            TokenCommand::Expire(args) => Self::to(&args.cluster).destructive(true),
        }
    }

    pub(super) fn of_resumed_cleanup(cluster: &ClusterArgs) -> Self {
        let access = Self::to(cluster).on_all("Alter,AlterConfigs,DescribeConfigs", Cluster);
        access.on_all("Describe,DescribeConfigs", Topic)
    }

    pub(super) fn has_json(&self) -> bool {
        self.cluster.json
    }

    /// Reads the client file, and returns a client that is not connected yet.
    pub(super) fn client(&self, runtime: Runtime) -> Result<ClusterClient, Error> {
        let mut cluster = self.cluster.client(runtime)?;
        let (principal, note) = match cluster.pool.config.principal() {
            Some(principal) => (principal.to_string(), ""),
            None => ("User:NAME".to_owned(), ", with the NAME in the broker's log"),
        };
        let commands = self.permissions.iter().map(|(operations, kind, names)| match names {
            Names::All => add_pattern_command(&principal, operations, kind.name(), WILDCARD),
            Names::One(name) => add_command(&principal, operations, kind.name(), name),
            Names::Prefix(prefix) => add_command(&principal, operations, kind.name(), prefix) + " --prefixed",
        });
        let commands = commands.reduce(|first, next| format!("{first} && {next}"));
        cluster.denial_remedy = commands.map(|commands| format!("{DENIAL_REMEDY}{note}: {commands}"));
        cluster.pool.is_administrator = self.permissions.iter().any(|(_, kind, _)| *kind == Cluster);
        self.announce_profile(&cluster).map(|()| cluster)
    }

    /// Names a profile that the command line does not, before a change. The default one may have been chosen long ago, in
    /// another shell, so at a terminal a destructive command needs a confirmation.
    fn announce_profile(&self, cluster: &ClusterClient) -> Result<(), Error> {
        let mut operations = self.permissions.iter().flat_map(|(operations, ..)| operations.split(','));
        let is_change = self.is_change
            || self.is_destructive
            || operations.any(|name| name != "Read" && !name.starts_with("Describe"));
        let Some((name, selection)) = self.cluster.implicit_profile().filter(|_| is_change) else {
            return Ok(());
        };
        errorln!("quorate: using profile '{name}' ({})", cluster.bootstrap_servers.join(","));
        if self.is_destructive && selection == Selection::Default && io::stdin().is_terminal() {
            return Ok(confirm().map_err(|_| {
                format!("not confirmed, nothing was changed: type 'yes', or add --profile {name}")
            })?);
        }
        Ok(())
    }

    fn of_topic(command: &TopicCommand) -> Self {
        match command {
            TopicCommand::Create(args) => Self::to(&args.cluster).on("Create", Topic, [&args.topic]),
            TopicCommand::List(cluster) => Self::to(cluster),
            TopicCommand::Describe(args) if args.filter.under_min_isr => {
                Self::to(&args.cluster).on_each("Describe,DescribeConfigs", Topic, &args.topics)
            }
            TopicCommand::Describe(args) => Self::to(&args.cluster).on("Describe", Topic, &args.topics),
            TopicCommand::Configs { topic, cluster } => {
                Self::to(cluster).on("Describe,DescribeConfigs", Topic, [topic])
            }
            TopicCommand::Alter(args) if args.replication_factor.is_some() => {
                Self::of_moves(&args.cluster, &args.topic, &args.moves)
            }
            TopicCommand::Alter(args) => Self::to(&args.cluster)
                .on("AlterConfigs", Topic, args.changes_configs().then_some(&args.topic))
                .on("Alter", Topic, args.partitions.and(Some(&args.topic)))
                .destructive(!args.moves.dry_run),
            TopicCommand::Delete(args) => {
                Self::to(&args.cluster).on("Delete", Topic, [&args.topic]).destructive(true)
            }
            TopicCommand::Adopt(args) => Self::altering(&args.cluster),
            TopicCommand::Restore(args) => Self::altering(&args.cluster),
            TopicCommand::DeleteRecords(args) => Self::to(&args.cluster).on("Delete", Topic, [&args.topic]),
            TopicCommand::Reassign(args) => Self::of_moves(&args.cluster, &args.topic, &args.moves),
            TopicCommand::ElectLeaders(args) => {
                Self::altering(&args.cluster).on_each("Describe", Topic, args.topic.as_slice())
            }
        }
    }

    fn of_moves(cluster: &ClusterArgs, topic: &str, moves: &MoveOptions) -> Self {
        let access = match moves.throttle {
            Some(_) => Self::of_reassignment(cluster),
            None => Self::altering(cluster).on("Describe,DescribeConfigs", Topic, [topic]),
        };
        access.destructive(!moves.dry_run)
    }

    fn of_broker(command: &BrokerCommand) -> Self {
        use BrokerCommand as B;
        match command {
            B::Drain { args, .. } => Self::of_reassignment(&args.cluster).destructive(!args.dry_run),
            B::DrainOthers(args) => Self::of_reassignment(&args.reassign.cluster)
                .destructive(!args.reassign.dry_run && !args.check),
            B::Unregister { cluster, .. } => Self::altering(cluster).destructive(true),
            B::UnregisterOthers(args) => {
                Self::altering(&args.cluster).on_all("Describe", Topic).destructive(true)
            }
            B::Cordon(args) | B::Uncordon(args) => Self::to(&args.cluster).on_all("AlterConfigs", Cluster),
            B::AcceptLoss(args) => Self::altering(&args.cluster),
            B::CanStop(args) => Self::of_description(&args.cluster),
            B::Disks(args) => {
                Self::to(&args.cluster).on_all("Describe", Cluster).on("Describe", Topic, &args.topics)
            }
            B::MoveReplica(args) => Self::altering(&args.cluster).on("Describe", Topic, [&args.topic]),
        }
    }

    fn of_group(command: &GroupCommand) -> Self {
        match command {
            GroupCommand::List(args) => Self::to(&args.cluster),
            GroupCommand::Describe(args) => {
                Self::to(&args.cluster).on("Describe", Group, &args.groups).on_all("Describe", Topic)
            }
            GroupCommand::Delete(args) => {
                Self::to(&args.cluster).on("Delete", Group, &args.groups).destructive(true)
            }
            GroupCommand::DeleteOffsets(args) => {
                Self::to(&args.cluster).on("Delete", Group, [&args.group]).reading(&args.scope)
            }
            GroupCommand::ResetOffsets(args) => {
                let access = Self::to(&args.cluster).on("Read", Group, [&args.group]).reading(&args.scope);
                access.destructive(args.execute)
            }
        }
    }

    fn of_transaction(command: &TransactionCommand) -> Self {
        let (args, is_abort) = match command {
            TransactionCommand::List { cluster, .. } => return Self::to(cluster),
            TransactionCommand::Describe(args) => (args, false),
            TransactionCommand::Abort(args) => (args, true),
        };
        let access = Self::to(&args.cluster).destructive(is_abort);
        match args.target() {
            TransactionTarget::Id(id) => {
                access.on(if is_abort { "Write" } else { "Describe" }, TransactionalId, [id])
            }
            TransactionTarget::Topic(topic, _) => access
                .on("Read", Topic, [topic])
                .on("Describe", Topic, [TRANSACTION_STATE])
                .on_all("Describe", TransactionalId)
                .on_all(if is_abort { "Alter" } else { "Describe" }, Cluster),
        }
    }

    fn of_description(cluster: &ClusterArgs) -> Self {
        let operations = "Describe,DescribeConfigs";
        Self::to(cluster).on_all(operations, Cluster).on_all(operations, Topic)
    }

    fn of_mirror(cluster: &ClusterArgs) -> Self {
        Self::altering(cluster).on_all("Read,DescribeConfigs", Topic).on_all("Describe", Group)
    }

    fn of_reassignment(cluster: &ClusterArgs) -> Self {
        Self::to(cluster).on_all("Alter,AlterConfigs", Cluster).on_all("Describe,AlterConfigs", Topic)
    }

    fn to(cluster: &ClusterArgs) -> Self {
        Self { cluster: cluster.clone(), permissions: Vec::new(), is_destructive: false, is_change: false }
    }

    fn altering(cluster: &ClusterArgs) -> Self {
        Self::to(cluster).on_all("Alter", Cluster)
    }

    fn reading(self, scope: &ResetScope) -> Self {
        let topics = scope.topics.iter().map(|selected| selected.topic.as_str());
        self.on("Read", Topic, topics.chain(scope.all_topics.then_some("TOPIC")))
    }

    fn destructive(self, is_destructive: bool) -> Self {
        Self { is_destructive, ..self }
    }

    /// As [`Access::on`], where no names stand for all.
    fn on_each(self, operations: &'static str, kind: ResourceType, names: &[String]) -> Self {
        if names.is_empty() { self.on_all(operations, kind) } else { self.on(operations, kind, names) }
    }

    fn on(
        self,
        operations: &'static str,
        kind: ResourceType,
        names: impl IntoIterator<Item: ToString>,
    ) -> Self {
        names
            .into_iter()
            .fold(self, |access, name| access.with(operations, kind, Names::One(name.to_string())))
    }

    fn on_all(self, operations: &'static str, kind: ResourceType) -> Self {
        self.with(operations, kind, Names::All)
    }

    fn with(mut self, operations: &'static str, kind: ResourceType, names: Names) -> Self {
        self.permissions.push((operations, kind, names));
        self
    }
}

/// Returns the topic to which a change of a group's configs directs dead letters; a placeholder if the group has named it earlier.
fn dead_letter_topic(command: &ConfigCommand) -> Option<&str> {
    let ConfigCommand::Set(args) = command else { return None };
    let assignments = args.configs.iter().filter_map(|assignment| assignment.split_once('='));
    let value =
        |key: &str| assignments.clone().find(|(name, _)| name.trim() == key).map(|(_, value)| value.trim());
    let copies = value(ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE.name)
        .is_some_and(|value| value.eq_ignore_ascii_case("true"));
    value(ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name)
        .or(copies.then_some("TOPIC"))
        .filter(|topic| !topic.is_empty())
}
