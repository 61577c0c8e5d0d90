//! The cluster of each command, and the permissions that the command needs there. A denial suggests all of them at once.

use std::io::{self, IsTerminal as _};

use quorate_consensus::runtime::Runtime;
use quorate_metadata::{
    internal_topics::TRANSACTION_STATE,
    security::{
        ResourceType::{self, Cluster, Group, Topic, TransactionalId},
        WILDCARD,
    },
};

use super::args::{
    AclCommand, BrokerCommand, ClientCommand, ClusterArgs, ConfigCommand, FeatureCommand, GroupCommand,
    MirrorCommand, QuorumCommand, QuotaCommand, TokenCommand, TopicCommand, TransactionCommand,
    TransactionTarget, UserCommand,
};
use crate::{
    Error,
    acls::{add_command, add_pattern_command},
    cluster::ClusterClient,
    config::profiles::Selection,
    terminal::confirmation::confirm,
};

/// The beginning of the names of the topic and the group of `quorate doctor`.
pub(super) const DOCTOR_PREFIX: &str = "quorate-doctor-";

/// The beginning of the remedy in the message of a denial.
pub(super) const DENIAL_REMEDY: &str = "unless an ACL denies it, an administrator can allow it";

pub(super) struct Access<'a> {
    cluster: ClusterArgs,
    /// Operations as `--operation` takes them, on resources.
    permissions: Vec<(&'static str, ResourceType, Names<'a>)>,
    /// The command deletes or replaces something, and has no question of its own.
    is_destructive: bool,
    /// The command changes the cluster, although its permissions do not show that.
    is_change: bool,
}

enum Names<'a> {
    All,
    One(&'a str),
    Prefix(&'a str),
}

impl<'a> Access<'a> {
    pub(super) fn of(command: &'a ClientCommand) -> Self {
        Self::of_permissions(command).destructive(is_destructive(command))
    }

    fn of_permissions(command: &'a ClientCommand) -> Self {
        use ClientCommand as C;
        match command {
            C::Topic(command) => Self::of_topic(command),
            C::Produce(args) => Self::to(&args.cluster).on("Write,Create", Topic, [&args.topic]),
            C::Consume(args) => Self::to(&args.cluster).on("Read", Topic, [&args.topic]).on(
                "Read",
                Group,
                args.group.iter().chain(&args.share),
            ),
            C::Group(command) => Self::of_group(command),
            C::Transaction(command) => Self::of_transaction(command),
            C::Broker(BrokerCommand::Drain { args, .. }) => Self::of_reassignment(&args.cluster),
            C::Broker(BrokerCommand::DrainOthers(args)) => Self::of_reassignment(&args.reassign.cluster),
            C::Broker(BrokerCommand::UnregisterOthers(args)) => Self::of_unregistration(&args.cluster),
            C::Broker(BrokerCommand::Cordon(args) | BrokerCommand::Uncordon(args)) => {
                Self::to(&args.cluster).on_all("AlterConfigs", Cluster)
            }
            C::Broker(BrokerCommand::AcceptLoss(args)) => Self::to(&args.cluster).on_all("Alter", Cluster),
            C::Broker(BrokerCommand::CanStop(args)) => Self::of_description(&args.cluster),
            C::Broker(BrokerCommand::Disks(args)) => {
                Self::to(&args.cluster).on_all("Describe", Cluster).on("Describe", Topic, &args.topics)
            }
            C::Broker(BrokerCommand::MoveReplica(args)) => {
                Self::to(&args.cluster).on_all("Alter", Cluster).on("Describe", Topic, [&args.topic])
            }
            C::Feature(FeatureCommand::Describe(cluster)) => Self::to(cluster),
            C::Feature(FeatureCommand::Upgrade { cluster, .. }) => Self::to(cluster).on_all("Alter", Cluster),
            C::Rebalance(args) => Self::of_reassignment(&args.reassign.cluster),
            C::Broker(BrokerCommand::Unregister { cluster, .. })
            | C::User(UserCommand::Delete { cluster, .. } | UserCommand::Import { cluster, .. }) => {
                Self::to(cluster).on_all("Alter", Cluster)
            }
            C::User(UserCommand::Create { args, .. } | UserCommand::Password(args)) => {
                Self::to(&args.cluster).on_all("Alter", Cluster)
            }
            C::Acl(AclCommand::Add(args) | AclCommand::Remove { args, .. }) => {
                Self::to(&args.cluster).on_all("Alter", Cluster)
            }
            C::User(UserCommand::List(cluster)) | C::Acl(AclCommand::List { cluster, .. }) => {
                Self::to(cluster).on_all("Describe", Cluster)
            }
            C::Acl(AclCommand::Why(args)) => {
                Self::to(&args.cluster).on_all("Describe,DescribeConfigs", Cluster)
            }
            C::Quota(QuotaCommand::List(cluster)) => Self::to(cluster).on_all("DescribeConfigs", Cluster),
            C::Quota(QuotaCommand::Set { cluster, .. } | QuotaCommand::Delete { cluster, .. }) => {
                Self::to(cluster).on_all("AlterConfigs", Cluster)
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
        let cluster = match command {
            QuorumCommand::Status(cluster) => return Self::to(cluster).on_all("Describe", Cluster),
            QuorumCommand::AddVoter(args) => &args.cluster,
            QuorumCommand::RemoveVoter(args) => &args.cluster,
            QuorumCommand::Backup(args) => &args.cluster,
            QuorumCommand::Switch(args) => &args.cluster,
            QuorumCommand::Cancel(cluster) => cluster,
            QuorumCommand::Finalize(args) => &args.cluster,
        };
        let is_destructive = !matches!(command, QuorumCommand::AddVoter(_) | QuorumCommand::Backup(_));
        Self::to(cluster).on_all("Alter", Cluster).destructive(is_destructive)
    }

    pub(super) fn of_set_voters(cluster: &ClusterArgs) -> Self {
        Self::to(cluster).on_all("Alter", Cluster).destructive(true)
    }

    pub(super) fn of_config(command: &'a ConfigCommand) -> Self {
        let (target, is_change) = match command {
            ConfigCommand::Resources(cluster) => return Self::to(cluster).on_all("DescribeConfigs", Cluster),
            ConfigCommand::List(args) => (&args.target, false),
            ConfigCommand::Get(args) => (&args.target, false),
            ConfigCommand::Set(args) => (&args.target, true),
            ConfigCommand::Delete(args) => (&args.target, true),
        };
        let operations = if is_change { "AlterConfigs" } else { "DescribeConfigs" };
        let access = Self::to(&target.cluster()).destructive(is_change);
        match (target.topic(), target.group()) {
            (None, None) => access.on_all(operations, Cluster),
            (topic, group) => access.on(operations, Topic, topic).on(operations, Group, group),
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

    fn of_topic(command: &'a TopicCommand) -> Self {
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
                Self::of_topic_reassignment(&args.cluster, &args.topic, args.moves.throttle)
            }
            TopicCommand::Alter(args) => Self::to(&args.cluster)
                .on("AlterConfigs", Topic, args.changes_configs().then_some(&args.topic))
                .on("Alter", Topic, args.partitions.and(Some(&args.topic))),
            TopicCommand::Delete(args) => Self::to(&args.cluster).on("Delete", Topic, [&args.topic]),
            TopicCommand::Adopt(args) => Self::to(&args.cluster).on_all("Alter", Cluster),
            TopicCommand::Restore(args) => Self::to(&args.cluster).on_all("Alter", Cluster),
            TopicCommand::DeleteRecords(args) => Self::to(&args.cluster).on("Delete", Topic, [&args.topic]),
            TopicCommand::Reassign(args) => {
                Self::of_topic_reassignment(&args.cluster, &args.topic, args.moves.throttle)
            }
            TopicCommand::ElectLeaders(args) => Self::to(&args.cluster).on_all("Alter", Cluster).on_each(
                "Describe",
                Topic,
                args.topic.as_slice(),
            ),
        }
    }

    fn of_topic_reassignment(cluster: &ClusterArgs, topic: &'a str, throttle: Option<i64>) -> Self {
        if throttle.is_some() {
            return Self::of_reassignment(cluster);
        }
        Self::to(cluster).on_all("Alter", Cluster).with("Describe,DescribeConfigs", Topic, Names::One(topic))
    }

    fn of_group(command: &'a GroupCommand) -> Self {
        match command {
            GroupCommand::List(args) => Self::to(&args.cluster),
            GroupCommand::Describe(args) => {
                Self::to(&args.cluster).on("Describe", Group, &args.groups).on_all("Describe", Topic)
            }
            GroupCommand::Delete(args) => Self::to(&args.cluster).on("Delete", Group, &args.groups),
            GroupCommand::DeleteOffsets(args) => {
                let topics = args.scope.topics.iter().map(|selected| &selected.topic);
                let access =
                    Self::to(&args.cluster).on("Delete", Group, [&args.group]).on("Read", Topic, topics);
                if args.scope.all_topics { access.with("Read", Topic, Names::One("TOPIC")) } else { access }
            }
            GroupCommand::ResetOffsets(args) => {
                let topics = args.scope.topics.iter().map(|selected| &selected.topic);
                let access =
                    Self::to(&args.cluster).on("Read", Group, [&args.group]).on("Read", Topic, topics);
                if args.scope.all_topics { access.with("Read", Topic, Names::One("TOPIC")) } else { access }
            }
        }
    }

    fn of_transaction(command: &'a TransactionCommand) -> Self {
        let (args, is_abort) = match command {
            TransactionCommand::List { cluster, .. } => return Self::to(cluster),
            TransactionCommand::Describe(args) => (args, false),
            TransactionCommand::Abort(args) => (args, true),
        };
        let access = Self::to(&args.cluster);
        match args.target() {
            TransactionTarget::Id(id) => {
                access.with(if is_abort { "Write" } else { "Describe" }, TransactionalId, Names::One(id))
            }
            TransactionTarget::Topic(topic, _) => access
                .with("Read", Topic, Names::One(topic))
                .with("Describe", Topic, Names::One(TRANSACTION_STATE))
                .on_all("Describe", TransactionalId)
                .on_all(if is_abort { "Alter" } else { "Describe" }, Cluster),
        }
    }

    fn of_description(cluster: &ClusterArgs) -> Self {
        Self::to(cluster)
            .on_all("Describe,DescribeConfigs", Cluster)
            .on_all("Describe,DescribeConfigs", Topic)
    }

    fn of_mirror(cluster: &ClusterArgs) -> Self {
        Self::to(cluster)
            .on_all("Alter", Cluster)
            .on_all("Read,DescribeConfigs", Topic)
            .on_all("Describe", Group)
    }

    fn of_unregistration(cluster: &ClusterArgs) -> Self {
        Self::to(cluster).on_all("Alter", Cluster).on_all("Describe", Topic)
    }

    fn of_reassignment(cluster: &ClusterArgs) -> Self {
        Self::to(cluster).on_all("Alter,AlterConfigs", Cluster).on_all("Describe,AlterConfigs", Topic)
    }

    fn to(cluster: &ClusterArgs) -> Self {
        Self { cluster: cluster.clone(), permissions: Vec::new(), is_destructive: false, is_change: false }
    }

    fn destructive(self, is_destructive: bool) -> Self {
        Self { is_destructive, ..self }
    }

    /// As [`Access::on`], where no names stand for all.
    fn on_each(self, operations: &'static str, kind: ResourceType, names: &'a [String]) -> Self {
        if names.is_empty() { self.on_all(operations, kind) } else { self.on(operations, kind, names) }
    }

    fn on(
        self,
        operations: &'static str,
        kind: ResourceType,
        names: impl IntoIterator<Item = &'a String>,
    ) -> Self {
        names.into_iter().fold(self, |access, name| access.with(operations, kind, Names::One(name)))
    }

    fn on_all(self, operations: &'static str, kind: ResourceType) -> Self {
        self.with(operations, kind, Names::All)
    }

    fn with(mut self, operations: &'static str, kind: ResourceType, names: Names<'a>) -> Self {
        self.permissions.push((operations, kind, names));
        self
    }
}

/// See [`Access::is_destructive`].
fn is_destructive(command: &ClientCommand) -> bool {
    use ClientCommand as C;
    match command {
        C::Topic(TopicCommand::Alter(args)) => !args.moves.dry_run,
        C::Topic(TopicCommand::Reassign(args)) => !args.moves.dry_run,
        C::Group(GroupCommand::ResetOffsets(args)) => args.execute,
        C::Broker(BrokerCommand::Drain { args, .. }) => !args.dry_run,
        C::Broker(BrokerCommand::DrainOthers(args)) => !args.reassign.dry_run && !args.check,
        C::Rebalance(args) => !args.reassign.dry_run,
        C::Feature(FeatureCommand::Upgrade { dry_run, .. }) => !dry_run,
        C::User(UserCommand::Import { replace, .. }) => *replace,
        C::Acl(AclCommand::Add(args)) => args.deny,
        C::Topic(TopicCommand::Delete(_))
        | C::Group(GroupCommand::Delete(_))
        | C::Transaction(TransactionCommand::Abort(_))
        | C::Broker(BrokerCommand::Unregister { .. } | BrokerCommand::UnregisterOthers(_))
        | C::User(UserCommand::Delete { .. } | UserCommand::Password(_))
        | C::Acl(AclCommand::Remove { .. })
        | C::Quota(QuotaCommand::Set { .. } | QuotaCommand::Delete { .. }) => true,
        _ => false,
    }
}
