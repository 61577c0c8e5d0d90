//! Builds images for tests.
#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "only tests call this")]

pub mod mirror;
pub mod script;
pub mod switch;

use std::sync::Arc;

use quorate_consensus::{
    LogId,
    ids::{BrokerEpoch, Epoch, LogIndex, NodeId, TopicId},
};
use uuid::Uuid;

use super::{
    ApplyResult, Command, CommandOutput, Image, Rejection, apply,
    command::{
        AlterPartitions, Assignment, BootstrapCluster, ConfigEntry, ControllerUp, CreateTopic,
        DurabilityLevel, FeatureLevel, FeatureRange, FenceBroker, IsrChange, ListenerEndpoint,
        ReassignPartitions, RegisterBroker, TargetAssignment, UnfenceBroker,
    },
    image::{Partition, Topic},
    longest_log::LogSummary,
    version::{self, MetadataVersion},
};

/// Cluster id of the tests.
pub const CLUSTER: Uuid = Uuid::from_bytes([7; 16]);

/// An image, and the log that it results from.
pub struct TestMetadata {
    pub image: Arc<Image>,
    pub log: Vec<(Epoch, Vec<u8>)>,
    pub epoch: Epoch,
    /// The highest metadata version that registering brokers support.
    pub supported: MetadataVersion,
    /// After each accepted command, the live replicas of partitions without a leader report equal logs.
    pub reports_logs: bool,
}

impl TestMetadata {
    /// Returns a bootstrapped cluster in its first epoch, with these dynamic configs.
    pub fn bootstrapped(configs: &[(&str, &str)]) -> Self {
        let implied = version::IMPLIED_FEATURES.iter().map(|(_, feature)| *feature);
        let features = [(version::FEATURE, MetadataVersion::LATEST.level())].into_iter().chain(implied);
        let features = features.map(|(name, level)| FeatureLevel { name: name.to_owned(), level }).collect();
        let command = BootstrapCluster { features, ..bootstrap(configs) };
        Self::bootstrapped_by(command, MetadataVersion::LATEST)
    }

    fn bootstrapped_by(command: BootstrapCluster, supported: MetadataVersion) -> Self {
        let image = Arc::new(Image::new(LogId::of(CLUSTER, 1)));
        let mut metadata = Self { image, log: Vec::new(), epoch: Epoch(1), supported, reports_logs: true };
        metadata.entry(Vec::new());
        metadata.controller_up(1).unwrap();
        metadata.accept(Command::BootstrapCluster(command));
        metadata
    }

    /// As [`TestMetadata::bootstrapped`], with brokers 1 to `count`, all unfenced.
    pub fn with_brokers(count: i32, configs: &[(&str, &str)]) -> Self {
        Self::bootstrapped(configs).and_brokers(count)
    }

    /// As [`TestMetadata::with_brokers`], with a release that has no metadata version.
    pub fn of_initial_version(count: i32, configs: &[(&str, &str)]) -> Self {
        Self::bootstrapped_by(bootstrap(configs), MetadataVersion::Initial).and_brokers(count)
    }

    fn and_brokers(mut self, count: i32) -> Self {
        for node in 1..=count {
            self.register(node, 1);
            self.unfence(node);
        }
        self
    }

    pub fn entry(&mut self, data: Vec<u8>) -> ApplyResult {
        let index = self.image.index.next();
        let (image, outcome) = apply(&self.image, index, self.epoch, &data).unwrap();
        self.image = Arc::new(image);
        self.log.push((self.epoch, data));
        outcome
    }

    pub fn run(&mut self, command: Command) -> Result<CommandOutput, Rejection> {
        match self.entry(command.to_entry().to_vec()) {
            ApplyResult::Applied(accepted) => Ok(accepted),
            ApplyResult::Rejected(rejection) => Err(rejection),
            ApplyResult::Empty => panic!("a command is never an empty entry"),
        }
    }

    /// Appends a command that must be applied.
    pub fn accept(&mut self, command: Command) -> CommandOutput {
        let name = command.name();
        let output = self.run(command).unwrap_or_else(|rejection| panic!("{name}: {rejection}"));
        while let Some((node, partition)) = self.awaited_log().filter(|_| self.reports_logs) {
            self.send_log(node.0, partition, LogSummary::default(), false);
        }
        output
    }

    fn awaited_log(&self) -> Option<(NodeId, (TopicId, i32))> {
        let is_awaited =
            |partition: &Partition, node| self.image.is_active(node) && partition.awaits_log_summary(node);
        self.image.topics.values().find_map(|topic| {
            (0..).zip(&topic.partitions).find_map(|(index, partition)| {
                let node = partition.replicas.iter().find(|node| is_awaited(partition, **node))?;
                Some((*node, (topic.id, index)))
            })
        })
    }

    /// Sends the summary of a replica's log, with or without its withdrawal.
    pub fn send_log(&mut self, node: i32, (topic, index): (TopicId, i32), log: LogSummary, withdraws: bool) {
        let partition = self.image.topics[&topic].partition(index).unwrap();
        let change = IsrChange {
            topic: Some(topic.0.into()),
            partition: index,
            leader_epoch: partition.leader_epoch.0,
            partition_epoch: partition.partition_epoch.0,
            withdraws,
            log: Some(log),
            ..IsrChange::default()
        };
        let broker_epoch = self.image.broker_epoch(NodeId(node)).0;
        self.run(Command::AlterPartitions(AlterPartitions { node, broker_epoch, changes: vec![change] }))
            .unwrap();
    }

    /// Begins the next epoch with `node` as the controller.
    pub fn next_epoch(&mut self, node: i32) {
        self.epoch.0 += 1;
        self.entry(Vec::new());
        self.controller_up(node).unwrap();
    }

    pub fn controller_up(&mut self, node: i32) -> Result<CommandOutput, Rejection> {
        let epoch = self.epoch.0;
        self.run(Command::ControllerUp(ControllerUp {
            epoch,
            node,
            incarnation: Some(uuid(90, node, 1).into()),
            host: "controller".to_owned(),
            port: 9093,
        }))
    }

    pub fn register(&mut self, node: i32, process: i32) -> BrokerEpoch {
        let features = metadata_versions(self.supported);
        let command = Command::RegisterBroker(RegisterBroker { features, ..registration(node, process) });
        let CommandOutput::Registered(epoch) = self.accept(command) else { panic!("not registered") };
        epoch
    }

    pub fn fence(&mut self, node: i32) {
        let broker_epoch = self.image.broker_epoch(NodeId(node)).0;
        self.accept(Command::FenceBroker(FenceBroker { node, broker_epoch }));
    }

    pub fn unfence(&mut self, node: i32) {
        let broker_epoch = self.image.broker_epoch(NodeId(node)).0;
        self.accept(Command::UnfenceBroker(UnfenceBroker { node, broker_epoch }));
    }

    /// Creates a topic with these assignments.
    pub fn create(&mut self, name: &str, assignments: &[&[i32]], configs: &[(&str, &str)]) -> TopicId {
        let id = topic_id(name);
        self.accept(Command::CreateTopic(creation(name, assignments, configs)));
        id
    }

    pub fn topic(&self, name: &str) -> &Topic {
        self.image.topic(name).unwrap()
    }

    pub fn partition(&self, name: &str) -> &Partition {
        self.topic(name).partition(0).unwrap()
    }

    /// Returns leader, ISR and ELR of partition 0.
    pub fn state(&self, name: &str) -> (i32, Vec<i32>, Vec<i32>) {
        let partition = self.partition(name);
        let numbers = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
        (partition.leader.0, numbers(&partition.isr), numbers(&partition.elr))
    }

    /// Replays the log up to an entry.
    pub fn replayed(&self, to: LogIndex) -> Image {
        let mut image = Image::new(LogId::of(CLUSTER, 1));
        for (epoch, data) in self.log.iter().take(usize::try_from(to.0).unwrap()) {
            image = apply(&image, image.index.next(), *epoch, data).unwrap().0;
        }
        image
    }
}

pub fn bootstrap(configs: &[(&str, &str)]) -> BootstrapCluster {
    BootstrapCluster {
        cluster: Some(CLUSTER.into()),
        generation: 1,
        durability: DurabilityLevel::Synced.into(),
        features: Vec::new(),
        defaults: entries(configs),
    }
}

pub fn entries(configs: &[(&str, &str)]) -> Vec<ConfigEntry> {
    let entry =
        |(name, value): &(&str, &str)| ConfigEntry { name: (*name).to_owned(), value: (*value).to_owned() };
    configs.iter().map(entry).collect()
}

/// Returns the registration of a node's `process`th process, always with the same log directory.
pub fn registration(node: i32, process: i32) -> RegisterBroker {
    RegisterBroker {
        node,
        incarnation: Some(uuid(1, node, process).into()),
        directories: vec![uuid(2, node, 0).into()],
        endpoints: vec![ListenerEndpoint {
            name: "PLAINTEXT".to_owned(),
            host: format!("host{node}"),
            port: 9092,
            protocol: 0,
        }],
        rack: None,
        roles: 1,
        features: metadata_versions(MetadataVersion::LATEST),
        page_cache_lost: false,
        synced_durability_change: 0,
        sync_failed: false,
        directories_may_return: false,
        intact: Vec::new(),
        intact_bitmap: None,
        previous_epoch: None,
        up_to_date: None,
    }
}

/// Returns the features of a release that supports this metadata version.
pub fn metadata_versions(highest: MetadataVersion) -> Vec<FeatureRange> {
    let since = [
        (MetadataVersion::LastKnownLeader, (version::FEATURE, highest.level())),
        (MetadataVersion::LastKnownLeader, version::GROUP_VERSION),
    ];
    let features = since.into_iter().chain(version::IMPLIED_FEATURES.iter().copied());
    let supported = features.filter(|(since, _)| highest >= *since);
    supported.map(|(_, (name, max))| FeatureRange { name: name.to_owned(), min: 0, max }).collect()
}

pub fn creation(name: &str, assignments: &[&[i32]], configs: &[(&str, &str)]) -> CreateTopic {
    CreateTopic {
        name: name.to_owned(),
        topic: Some(topic_id(name).0.into()),
        partitions: assignments.iter().map(|nodes| Assignment { replicas: nodes.to_vec() }).collect(),
        configs: entries(configs),
    }
}

/// Returns the command that reassigns partition 0; without a target, the one that cancels that.
pub fn reassignment(name: &str, target: Option<&[i32]>) -> ReassignPartitions {
    let target = target.map(|nodes| Assignment { replicas: nodes.to_vec() });
    let partitions = vec![TargetAssignment { topic: Some(topic_id(name).0.into()), partition: 0, target }];
    ReassignPartitions { partitions, keeps_replication_factor: false }
}

pub fn topic_id(name: &str) -> TopicId {
    let mut bytes = [3; 16];
    bytes.iter_mut().zip(name.bytes()).for_each(|(to, from)| *to = from);
    TopicId(Uuid::from_bytes(bytes))
}

/// Returns a different id for each combination of arguments.
pub fn uuid(kind: u8, node: i32, number: i32) -> Uuid {
    let node = u64::try_from(node).unwrap();
    Uuid::from_u64_pair(u64::from(kind) << 56 | node, u64::try_from(number).unwrap() + 1)
}
