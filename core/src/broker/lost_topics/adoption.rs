//! Plans the adoption of lost topics, and sends it to the active controller.

use quorate_protocol::{
    bodies::{self, create_topics_request::CreatableTopicConfig},
    lost_topics::{AdoptTopicsRequest, AdoptTopicsResponse, TopicAdoption},
};

use super::survey::Survey;
use crate::{
    broker::{
        controller::{request::ControllerRequest, requester::Requester},
        controller_client::{channel::ForwardError, send::known_controller},
        internal_topics,
        node::NodeContext,
        replication::Replication,
    },
    controller::RequestError,
    metadata::{
        Command,
        command::{AdoptPartitions, ConfigEntry},
        internal_topics::is_internal,
        lost_topics::{LostTopic, TopicDefaults},
        version::{self, MetadataVersion},
    },
};

/// Serves a client's request.
pub(crate) async fn adopt_topics(
    replication: &Replication,
    request: &AdoptTopicsRequest,
    requester: &Requester,
) -> Result<AdoptTopicsResponse, RequestError> {
    let node = &replication.node;
    // Without a controller, the image may be that from before the loss.
    let known = known_controller(node, node.runtime.clock.now().plus(node.config.timings.session)).await;
    known.map_err(|error| RequestError::new(error.code(), error.to_string()))?;
    version::require(&node.image(), MetadataVersion::Adoptions)?;
    let survey = Survey::of(replication, &[]).await;
    let missing_brokers = survey.missing_brokers(|broker| request.without.contains(&broker));
    let is_applied = !request.dry_run && missing_brokers.is_none();
    let mut topics = Vec::new();
    for lost in &survey.lost {
        let id = lost.id.to_string();
        let is_selected_by_id = request.topics.contains(&id);
        if !request.topics.is_empty() && !is_selected_by_id && !request.topics.contains(&lost.name) {
            continue;
        }
        let planned = plan(node, &survey, lost, is_selected_by_id);
        let description = match &planned {
            Ok(Command::AdoptPartitions(command)) => format!("{lost}: {}", describe(command)),
            _ => lost.to_string(),
        };
        let obstacle = match planned {
            Ok(command) if is_applied => send(replication, &command, requester).await.err(),
            planned => planned.err(),
        };
        let mut topic = TopicAdoption::default();
        (topic.name, topic.id) = (lost.name.clone(), id);
        (topic.description, topic.obstacle) = (description, obstacle);
        topics.push(topic);
    }
    let mut response = AdoptTopicsResponse::default();
    (response.missing_brokers, response.topics) = (missing_brokers, topics);
    Ok(response)
}

/// Returns the command that adopts a topic, or the obstacle.
pub(super) fn plan(
    node: &NodeContext,
    survey: &Survey,
    lost: &LostTopic,
    is_selected_by_id: bool,
) -> Result<Command, String> {
    let command = lost.plan(&survey.image, &survey.present, defaults(node, &lost.name));
    let command = command.map_err(|error| error.to_string())?;
    let has_namesake = survey.lost.iter().any(|other| other.name == lost.name && other.id != lost.id);
    if has_namesake && lost.known_partitions == 0 && !is_selected_by_id {
        return Err(format!(
            "several lost topics have this name: run 'quorate topic adopt -- {}' for this one",
            lost.id
        ));
    }
    Ok(command)
}

/// Returns when this broker's image has the topic.
pub(super) async fn send(
    replication: &Replication,
    command: &Command,
    requester: &Requester,
) -> Result<(), String> {
    let node = &replication.node;
    let deadline = node.runtime.clock.now().plus(node.config.timings.request);
    let forwarded = async {
        let mut request = AdoptTopicsRequest::default();
        request.command = command.to_entry();
        let request = ControllerRequest::encode(&request)?;
        let body = replication.controller.forward(&request, requester, deadline).await?;
        Ok::<_, ForwardError>(bodies::decode_response::<AdoptTopicsRequest>(body, request.version)?)
    };
    match forwarded.await.map_err(|error| error.to_string())? {
        response if response.error.is_none() => Ok(()),
        response => Err(response.message.unwrap_or_else(|| response.error.to_string())),
    }
}

/// An internal topic is adopted as it was created: its keys must map to the same partitions, also if the last ones are empty.
fn defaults(node: &NodeContext, name: &str) -> TopicDefaults {
    let mut defaults = TopicDefaults::default();
    if is_internal(name) {
        let created = internal_topics::creation(node, name);
        let entry = |config: CreatableTopicConfig| {
            Some(ConfigEntry { name: config.name.to_string(), value: config.value?.to_string() })
        };
        defaults.partitions_min = created.num_partitions;
        defaults.replicas_min = created.replication_factor.try_into().unwrap_or(1);
        defaults.configs = created.configs.into_iter().filter_map(entry).collect();
    }
    defaults
}

fn describe(command: &AdoptPartitions) -> String {
    let partitions = (command.first..).zip(&command.partitions);
    let count = partitions.map(|(index, _)| index + 1).last().unwrap_or(command.first);
    let factor = command.partitions.iter().map(|one| one.replicas.len()).min().unwrap_or(0);
    format!("partition count {count}, replication factor {factor}")
}
