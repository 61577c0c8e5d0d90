//! Handles CreateTopics, CreatePartitions and DeleteTopics requests: checks them with Kafka's rules and makes commands of them.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{
    ids::{NodeId, PartitionId, TopicId},
    runtime::Rng,
};
use quorate_metadata::{
    Command, Image,
    command::{Assignment, ConfigEntry, CreatePartitions, CreateTopic, DeleteTopic},
    configs::{self, Configs, Values, keys, topic_key},
    cordon::is_cordoned,
    image::{Nodes, Topic},
    internal_topics::{SHARE_GROUP_STATE, TRANSACTION_STATE, is_internal},
    settings::cluster_durability,
    version::{self, MetadataVersion},
};
use quorate_planner::Placer;
use quorate_protocol::{errors::ErrorCode, topics::NAME_LENGTH_MAX};

use super::{
    PlacementError, RequestError, check_uncordoned,
    placement::{place_with, placer_without_loads},
    tiered,
};

/// Kafka's name of the metadata log. No topic may have it.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
/// Maximum number of partitions per request, as in Kafka.
pub(super) const PARTITIONS_MAX: usize = 10_000;
/// Maximum number of replicas in a manual assignment.
const REPLICAS_MAX: usize = 1000;

/// A topic in a CreateTopics request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicRequest {
    /// Id of the new topic.
    pub id: TopicId,
    pub name: String,
    /// -1 for the default.
    pub partitions: i32,
    /// -1 for the default.
    pub replication_factor: i16,
    /// Manual assignment of replicas to partitions. If it is set, the two numbers above are -1.
    pub assignments: Vec<(i32, Vec<NodeId>)>,
    /// `None` stands for the default.
    pub configs: Vec<(String, Option<String>)>,
}

/// A topic whose request has been accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedTopic {
    pub id: TopicId,
    pub partitions: usize,
    pub replication_factor: usize,
    pub configs: Configs,
}

/// State that requests are checked against.
#[derive(Clone, Copy)]
pub struct TopicPlanner<'a> {
    pub image: &'a Image,
    pub node: NodeId,
    /// Config file of the controller.
    pub file: &'a Configs,
    pub rng: &'a Rng,
}

/// The active controller's configs for the creation and deletion of topics.
struct TopicSettings {
    partitions: usize,
    replication_factor: usize,
    allows_deletion: bool,
}

/// Returns, for each topic in the order of the requests, its properties and command, or an error.
pub fn plan_topics(
    topics: TopicPlanner<'_>,
    requests: &[TopicRequest],
) -> impl Iterator<Item = Result<(PlannedTopic, Command), RequestError>> {
    plan_topics_with(topics, placer_without_loads(topics.image), requests)
}

/// As [`plan_topics`], on brokers with known loads.
pub fn plan_topics_with(
    topics: TopicPlanner<'_>,
    mut placer: Placer,
    requests: &[TopicRequest],
) -> impl Iterator<Item = Result<(PlannedTopic, Command), RequestError>> {
    let repeated = super::duplicates(requests.iter().map(|request| &request.name));
    let mut partitions = 0;
    requests.iter().map(move |request| {
        if repeated.contains(&request.name) {
            return Err(RequestError::new(ErrorCode::INVALID_REQUEST, "Duplicate topic name."));
        }
        let plan = topics.plan(&mut placer, request, PARTITIONS_MAX - partitions);
        partitions += plan.as_ref().map_or(0, |(plan, _)| plan.partitions);
        plan
    })
}

/// A topic in a CreatePartitions request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionsRequest {
    pub topic: String,
    /// The new number of partitions, existing ones included.
    pub count: i32,
    /// Manual assignment of replicas to the new partitions.
    pub assignments: Option<Vec<Vec<NodeId>>>,
}

/// Limits the partitions that all topics of a CreatePartitions request add together.
///
/// # Errors
/// POLICY_VIOLATION, which applies to every topic, as in Kafka.
pub fn check_added_partitions(image: &Image, requests: &[PartitionsRequest]) -> Result<(), RequestError> {
    let added = |request: &PartitionsRequest| {
        usize::try_from(request.count).ok()?.checked_sub(image.topic(&request.topic)?.partitions.len())
    };
    check_count(requests.iter().filter_map(added).sum(), PARTITIONS_MAX)
}

/// Returns the command that adds partitions to a topic.
///
/// # Errors
/// As Kafka's `ReplicationControlManager`. The partitions of internal topics cannot change, because groups would lose their
/// offsets.
pub fn plan_partitions(
    topics: &TopicPlanner<'_>,
    request: &PartitionsRequest,
) -> Result<Command, RequestError> {
    plan_partitions_with(topics, &mut placer_without_loads(topics.image), request)
}

/// As [`plan_partitions`], on brokers with known loads.
///
/// # Errors
/// The same.
pub fn plan_partitions_with(
    topics: &TopicPlanner<'_>,
    placer: &mut Placer,
    request: &PartitionsRequest,
) -> Result<Command, RequestError> {
    let invalid = |message: String| Err(RequestError::new(ErrorCode::INVALID_PARTITIONS, message));
    let (name, wanted) = (&request.topic, request.count);
    let Some(topic) = topics.image.topic(name) else {
        let message = format!("There is no topic '{name}'.");
        return Err(RequestError::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message));
    };
    topics.image.mirrors.check_new_partitions(topic)?;
    let first = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    if wanted == first {
        return invalid(format!("Topic already has {first} partition(s)."));
    }
    if wanted < first {
        return invalid(format!(
            "The topic {name} currently has {first} partition(s); {wanted} would not be an increase."
        ));
    }
    if is_internal(name) {
        let loss = match name.as_str() {
            TRANSACTION_STATE => "producers would lose their transactions",
            SHARE_GROUP_STATE => "share groups would lose their delivery states",
            _ => "groups would lose their offsets",
        };
        return invalid(format!("The number of partitions of {name} cannot change: {loss}."));
    }
    version::require(topics.image, MetadataVersion::CreatePartitions)?;
    let additional = usize::try_from(wanted - first).unwrap_or_default();
    check_count(additional, PARTITIONS_MAX)?;
    let assignments =
        topics.additional_partitions(placer, topic, first, additional, request.assignments.as_deref())?;
    let partitions = assignments.iter().map(assignment).collect();
    Ok(Command::CreatePartitions(CreatePartitions { topic: Some(topic.id.0.into()), first, partitions }))
}

pub(super) fn assignment(nodes: &Nodes) -> Assignment {
    Assignment { replicas: nodes.iter().map(|node| node.0).collect() }
}

/// Returns the command that deletes a topic by name or id.
///
/// # Errors
/// The topic does not exist or is a copy in a mirror, or `delete.topic.enable` is false.
pub fn plan_deletion(
    topics: &TopicPlanner<'_>,
    name: Option<&str>,
    id: TopicId,
) -> Result<(TopicId, String, Command), RequestError> {
    if !topics.settings().allows_deletion {
        return Err(RequestError::new(ErrorCode::TOPIC_DELETION_DISABLED, "delete.topic.enable is false."));
    }
    let image = topics.image;
    let found = match name {
        Some(_) if !id.0.is_nil() => {
            let message = "Topic name and topic id can not both be specified.";
            return Err(RequestError::new(ErrorCode::INVALID_REQUEST, message));
        }
        None if id.0.is_nil() => {
            Err((ErrorCode::INVALID_REQUEST, "Specify a topic name or a topic id.".to_owned()))
        }
        Some(name) => image
            .topic(name)
            .ok_or((ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, format!("There is no topic '{name}'."))),
        None => image
            .topics
            .get(&id)
            .ok_or((ErrorCode::UNKNOWN_TOPIC_ID, format!("There is no topic with id {id}."))),
    };
    let topic = found.map_err(|(code, message)| RequestError::new(code, message))?;
    image.mirrors.check_deletion(topic)?;
    let command = Command::DeleteTopic(DeleteTopic { topic: Some(topic.id.0.into()) });
    Ok((topic.id, topic.name.to_string(), command))
}

impl TopicPlanner<'_> {
    fn plan(
        &self,
        placer: &mut Placer,
        request: &TopicRequest,
        partitions_left: usize,
    ) -> Result<(PlannedTopic, Command), RequestError> {
        check_name(&request.name)?;
        self.check_free(&request.name)?;
        let configs = topic_configs(self.image, &request.configs)?;
        tiered::check_configs((self.image, self.node, self.file), &Configs::new(), &configs)?;
        let assignments = if request.assignments.is_empty() {
            self.place(placer, request, partitions_left)?
        } else {
            self.manual_assignment(request, partitions_left)?
        };
        let id = request.id;
        let entry =
            |(name, value): (&String, &String)| ConfigEntry { name: name.clone(), value: value.clone() };
        let command = Command::CreateTopic(CreateTopic {
            name: request.name.clone(),
            topic: Some(id.0.into()),
            partitions: assignments.iter().map(assignment).collect(),
            configs: configs.iter().map(entry).collect(),
        });
        let replication_factor = assignments.first().map_or(0, |nodes| nodes.len());
        Ok((PlannedTopic { id, partitions: assignments.len(), replication_factor, configs }, command))
    }

    pub(super) fn default_replication_factor(&self) -> usize {
        self.settings().replication_factor
    }

    /// Returns the effective value of a broker config.
    fn settings(&self) -> TopicSettings {
        let values = Values::of_broker(self.image, self.node, self.file).trimmed();
        TopicSettings {
            partitions: values.get(keys::NUM_PARTITIONS),
            replication_factor: values.get(keys::DEFAULT_REPLICATION_FACTOR),
            allows_deletion: !values.is(keys::DELETE_TOPIC_ENABLE, false),
        }
    }

    /// Checks that no topic has this name, or one that collides with it.
    pub(super) fn check_free(&self, name: &str) -> Result<(), RequestError> {
        if self.image.names.contains_key(name) {
            let message = format!("Topic '{name}' already exists.");
            return Err(RequestError::new(ErrorCode::TOPIC_ALREADY_EXISTS, message));
        }
        match self.image.colliding_topic(name) {
            Some(other) => {
                let message = format!("Topic '{name}' collides with existing topic: {other}");
                Err(RequestError::new(ErrorCode::INVALID_TOPIC_EXCEPTION, message))
            }
            None => Ok(()),
        }
    }

    pub(super) fn place(
        &self,
        placer: &mut Placer,
        request: &TopicRequest,
        partitions_left: usize,
    ) -> Result<Vec<Nodes>, RequestError> {
        let replicas = match request.replication_factor {
            -1 => self.settings().replication_factor,
            factor if factor > 0 => usize::try_from(factor).unwrap_or_default(),
            _ => {
                let message = "Replication factor must be larger than 0, or -1 to use the default value.";
                return Err(RequestError::new(ErrorCode::INVALID_REPLICATION_FACTOR, message));
            }
        };
        let partitions = match request.partitions {
            -1 => self.settings().partitions,
            count if count > 0 => usize::try_from(count).unwrap_or_default(),
            _ => {
                let message = "Number of partitions was set to an invalid non-positive value.";
                return Err(RequestError::new(ErrorCode::INVALID_PARTITIONS, message));
            }
        };
        check_count(partitions, partitions_left)?;
        self.place_replicas(placer, partitions, replicas)
    }

    pub(super) fn place_replicas(
        &self,
        placer: &mut Placer,
        partitions: usize,
        replicas: usize,
    ) -> Result<Vec<Nodes>, RequestError> {
        place_with(placer, partitions, replicas, self.rng).map_err(|error| {
            let mut message = format!("Unable to replicate the partition {replicas} time(s): {error}");
            if self.image.brokers.keys().any(|node| is_cordoned(self.image, *node)) {
                message.pop();
                message += match error {
                    PlacementError::AllFenced => ", or have all their log directories cordoned.",
                    PlacementError::TooFewBrokers { .. } => {
                        " or some brokers have all their log directories cordoned."
                    }
                };
            }
            RequestError::new(ErrorCode::INVALID_REPLICATION_FACTOR, message)
        })
    }

    /// Returns the replicas of `additional` partitions of a topic, as many for each as partition 0 has. During its
    /// reassignment, that suffices for both the completion and a cancellation.
    pub(super) fn additional_partitions(
        &self,
        placer: &mut Placer,
        topic: &Topic,
        first: i32,
        additional: usize,
        assignments: Option<&[Vec<NodeId>]>,
    ) -> Result<Vec<Nodes>, RequestError> {
        let replicas = match self.image.reassignments.get(&PartitionId { topic: topic.id, index: 0 }) {
            Some(reassignment) => reassignment.target.len().max(reassignment.original.len()),
            None => topic.partition(0).map_or(1, |partition| partition.replicas.len()),
        };
        let Some(assignments) = assignments else {
            return self.place_replicas(placer, additional, replicas);
        };
        let invalid = |message: String| RequestError::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message);
        if assignments.len() != additional {
            return Err(invalid(format!(
                "Attempted to add {additional} additional partition(s), but only {} assignment(s) were specified.",
                assignments.len()
            )));
        }
        for (partition, nodes) in (first..).zip(assignments) {
            self.check_assignment(partition, nodes, replicas).map_err(invalid)?;
        }
        Ok(assignments.iter().map(|nodes| Nodes::from_slice(nodes)).collect())
    }

    fn manual_assignment(
        &self,
        request: &TopicRequest,
        partitions_left: usize,
    ) -> Result<Vec<Nodes>, RequestError> {
        for (number, what) in [
            (i32::from(request.replication_factor), "replication factor"),
            (request.partitions, "numPartitions"),
        ] {
            if number != -1 {
                let message =
                    format!("A manual partition assignment was specified, but {what} was not set to -1.");
                return Err(RequestError::new(ErrorCode::INVALID_REQUEST, message));
            }
        }
        check_count(request.assignments.len(), partitions_left)?;
        let invalid = |message: String| RequestError::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message);
        let mut assigned: BTreeMap<i32, Nodes> = BTreeMap::new();
        let mut factor = None;
        for (partition, nodes) in &request.assignments {
            self.check_assignment(*partition, nodes, *factor.get_or_insert(nodes.len())).map_err(invalid)?;
            if assigned.insert(*partition, Nodes::from_slice(nodes)).is_some() {
                let message =
                    format!("Found multiple manual partition assignments for partition {partition}");
                return Err(invalid(message));
            }
        }
        if !assigned.keys().copied().eq((0..).take(assigned.len())) {
            return Err(invalid("partitions should be a consecutive 0-based integer sequence".to_owned()));
        }
        Ok(assigned.into_values().collect())
    }

    fn check_assignment(&self, partition: i32, nodes: &[NodeId], factor: usize) -> Result<(), String> {
        const WHAT: &str = "The manual partition assignment includes";
        if nodes.is_empty() || nodes.len() > REPLICAS_MAX {
            return Err(format!("{WHAT} an empty replica list, or one of more than {REPLICAS_MAX}."));
        }
        let mut seen = BTreeSet::new();
        for node in nodes {
            if !self.image.brokers.contains_key(node) {
                return Err(format!("{WHAT} broker {node}, but no such broker is registered."));
            }
            if !seen.insert(*node) {
                return Err(format!("{WHAT} the broker {node} more than once."));
            }
        }
        check_uncordoned(self.image, nodes.iter().copied()).map_err(|error| error.message)?;
        if nodes.len() != factor {
            return Err(format!(
                "{WHAT} a partition with {} replica(s), but this is not consistent with previous partitions, which \
                 have {factor} replica(s).",
                nodes.len()
            ));
        }
        if !nodes.iter().any(|node| self.image.is_active(*node)) {
            return Err(format!(
                "All brokers specified in the manual partition assignment for partition {partition} are fenced or in \
                 controlled shutdown."
            ));
        }
        Ok(())
    }
}

fn check_count(partitions: usize, left: usize) -> Result<(), RequestError> {
    if partitions <= left {
        return Ok(());
    }
    let message = format!("Excessively large number of partitions per request: at most {PARTITIONS_MAX}.");
    Err(RequestError::new(ErrorCode::POLICY_VIOLATION, message))
}

/// Checks a topic name with Kafka's rules.
pub(super) fn check_name(name: &str) -> Result<(), RequestError> {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let problem = match name {
        "" => "the empty string is not allowed".to_owned(),
        "." | ".." => "'.' or '..' is not allowed".to_owned(),
        _ if name.len() > NAME_LENGTH_MAX => {
            format!("the length of '{name:.300}' is longer than the max allowed length {NAME_LENGTH_MAX}")
        }
        _ if !name.chars().all(legal) => format!(
            "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
        ),
        METADATA_TOPIC => {
            let message = format!("Creation of internal topic {METADATA_TOPIC} is prohibited.");
            return Err(RequestError::new(ErrorCode::INVALID_REQUEST, message));
        }
        _ => return Ok(()),
    };
    Err(RequestError::new(ErrorCode::INVALID_TOPIC_EXCEPTION, format!("Topic name is invalid: {problem}")))
}

fn topic_configs(image: &Image, pairs: &[(String, Option<String>)]) -> Result<Configs, RequestError> {
    let mut configs = Configs::new();
    for (name, value) in pairs {
        let key = topic_key(name)?;
        let Some(value) = value else {
            let message = format!("Null value not supported for topic configs: {name}");
            return Err(RequestError::new(ErrorCode::INVALID_CONFIG, message));
        };
        configs.insert(name.clone(), key.read(value)?);
    }
    let durability = cluster_durability(image);
    match configs::conflict(&configs).or_else(|| configs::flush_conflict(&configs, durability)) {
        Some(message) => Err(RequestError::new(ErrorCode::INVALID_CONFIG, message)),
        None => Ok(configs),
    }
}
