//! CreateTopics (KIP-4, KIP-464, KIP-525), forwarded to the active controller.

use std::{collections::BTreeSet, sync::Arc};

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        CreateTopicsRequest, CreateTopicsResponse, TopicName, WithNulls as _,
        create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig},
        create_topics_response::{CreatableTopicConfigs, CreatableTopicResult},
        text,
    },
    errors::ErrorCode,
};

use super::{
    client_request::{ClientRequest, Plan, run_parts},
    forwarded::{Forwarded, ForwardedHandler},
    mutation_quota::MutationQuota,
    request::{ControllerResponse, RequestContext, unexpected_result},
};
use crate::{
    controller::{METADATA_TOPIC, PlannedTopic, RequestError, TopicRequest, duplicates, plan_topics_with},
    ids::{LogIndex, NodeId, TopicId},
    metadata::{
        Image,
        configs::{is_internal_key, topic_keys, topic_setting},
        image::{Partitions, Topic},
    },
    security::authorizer::{Allowed, Operation},
};

pub(super) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::CREATE_TOPICS,
    versions: 2..=7,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Create on the topic or cluster"),
    pipelining: Pipelining::None,
    startup: StartupWait::Unfenced,
    handler: ForwardedHandler::of::<CreateTopicsRequest>(),
};

/// Results after which the other tasks of the thread run. Each has all configs, and 10,000 take as long as an election timeout.
const TURN_TOPICS: usize = 64;

/// The first version with THROTTLING_QUOTA_EXCEEDED.
const STRICT_QUOTA_VERSION: i16 = 6;

impl Forwarded for CreateTopicsRequest {
    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let context = client.context;
        let quota = &MutationQuota::of(client, STRICT_QUOTA_VERSION);
        let (admitted, requests) = admit(client, request);
        let mut plans =
            requests.iter().zip(plan_topics_with(client.topics(&context.image), client.placer(), &requests));
        let plans = admitted
            .into_iter()
            .map(|admitted| admitted.and_then(|()| plans.next().ok_or_else(unexpected_result)));
        let proposals = plans.enumerate().map(|(part, planned)| async move {
            let (wanted, plan) = planned?;
            let plan = plan.and_then(|plan| quota.admit(plan.0.partitions).map(|()| plan));
            if request.validate_only {
                return Ok((Some(plan?.0), None));
            }
            let replan = |image: &Image| -> Plan<PlannedTopic> {
                let mut plans =
                    plan_topics_with(client.topics(image), client.placer(), std::slice::from_ref(wanted));
                plans.next().unwrap_or_else(|| Err(unexpected_result()))
            };
            if let Some(error) = plan.as_ref().err().filter(|error| error.code == ErrorCode::INVALID_CONFIG) {
                // Tools such as MirrorMaker only retry.
                tracing::info!(topic = ?wanted.name, reason = ?error.message, "topic is not created");
            }
            let (index, plan) = client.apply(part, plan, replan).await?;
            Ok((plan, Some(index)))
        });
        let results: Vec<Result<(_, Option<LogIndex>), RequestError>> = run_parts(proposals).await;
        let index = results.iter().filter_map(|result| result.as_ref().ok()?.1).max();
        let topics = request.topics.iter().zip(results).enumerate().map(|(part, (topic, result))| {
            let response = CreatableTopicResult::with_nulls().with_name(topic.name.clone());
            let id = TopicId(client.part_id(part));
            match result {
                Ok(_) if !client.caller.may(Operation::DescribeConfigs, &topic.name) => response
                    .with_topic_id(id.0)
                    .with_topic_config_error_code(ErrorCode::TOPIC_AUTHORIZATION_FAILED.0),
                Ok((Some(plan), _)) => created(context, response, &plan),
                Ok((None, _)) => created_before(context, response, id),
                Err(error) => response
                    .with_error_code(error.code.0)
                    .with_error_message(Some(text(error.message)))
                    .with_num_partitions(-1)
                    .with_replication_factor(-1),
            }
        });
        // A topic that the request names twice has one result.
        let mut names = BTreeSet::new();
        let unique = topics.filter(|topic| names.insert(topic.name.clone()));
        let mut topics = Vec::new();
        for topic in unique {
            topics.push(topic);
            if topics.len().is_multiple_of(TURN_TOPICS) {
                tokio::task::yield_now().await;
            }
        }
        let body =
            CreateTopicsResponse::default().with_topics(topics).with_throttle_time_ms(quota.throttle_ms());
        ControllerResponse { body, index }
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        let topics = self.topics.iter().map(|topic| {
            CreatableTopicResult::with_nulls()
                .with_name(topic.name.clone())
                .with_error_code(error.code.0)
                .with_error_message(Some(text(&error.message)))
        });
        CreateTopicsResponse::default().with_topics(topics.collect())
    }

    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }
}

/// Returns the result of each topic's checks that need no metadata of topics, and the requests of those that pass.
fn admit(
    client: &ClientRequest<'_>,
    request: &CreateTopicsRequest,
) -> (Vec<Result<(), RequestError>>, Vec<TopicRequest>) {
    let repeated = duplicates(request.topics.iter().map(|topic| &topic.name));
    let mut requests = Vec::new();
    let results = request.topics.iter().enumerate().map(|(part, topic)| {
        if repeated.contains(&topic.name) {
            return Err(RequestError::new(ErrorCode::INVALID_REQUEST, "Duplicate topic name."));
        }
        if topic.name.as_str() == METADATA_TOPIC {
            let message = format!("Creation of internal topic {METADATA_TOPIC} is prohibited.");
            return Err(RequestError::new(ErrorCode::INVALID_REQUEST, message));
        }
        let name = client.caller.check_or_cluster(Operation::Create, &topic.name);
        let name = name.map_err(|error| RequestError::new(error, "Authorization failed."))?;
        if let Some(problem) = client.context.server.node.founding_problem() {
            return Err(RequestError::new(
                ErrorCode::POLICY_VIOLATION,
                format!("No topic is created, because {problem}."),
            ));
        }
        requests.push(topic_request(name, topic, TopicId(client.part_id(part))));
        Ok(())
    });
    (results.collect(), requests)
}

/// The result for a topic that an earlier attempt of the same request has created. If it was deleted since, its partition
/// count and replication factor are unknown.
fn created_before(
    context: &RequestContext<'_>,
    response: CreatableTopicResult,
    id: TopicId,
) -> CreatableTopicResult {
    let image = context.server.node.image_arc();
    let Some(topic) = image.topics.get(&id) else {
        return response.with_topic_id(id.0).with_num_partitions(-1).with_replication_factor(-1);
    };
    let plan = PlannedTopic {
        id,
        partitions: topic.partitions.len(),
        replication_factor: topic.partitions.get(0).map_or(0, |partition| partition.replication_factor()),
        configs: (*topic.configs).clone(),
    };
    created(context, response, &plan)
}

/// The result for a topic that was created, or validated.
fn created(
    context: &RequestContext<'_>,
    response: CreatableTopicResult,
    plan: &PlannedTopic,
) -> CreatableTopicResult {
    let topic = Topic {
        id: plan.id,
        name: Arc::from(response.name.to_string()),
        partitions: Partitions::default(),
        configs: Arc::new(plan.configs.clone()),
        synced_since: None,
    };
    let (node, file) = (context.server.node.id(), &context.server.node.config.file);
    let keys = topic_keys().filter(|key| !is_internal_key(key) || plan.configs.contains_key(key.name));
    let configs = keys.map(|key| {
        let setting = topic_setting(&context.image, &topic, node, file, key);
        CreatableTopicConfigs::with_nulls()
            .with_name(text(key.name))
            .with_value(setting.value.map(text))
            .with_config_source(setting.source as i8)
            .with_is_sensitive(key.is_sensitive())
    });
    response
        .with_topic_id(plan.id.0)
        .with_num_partitions(i32::try_from(plan.partitions).unwrap_or(i32::MAX))
        .with_replication_factor(i16::try_from(plan.replication_factor).unwrap_or(i16::MAX))
        .with_configs(Some(configs.collect()))
}

fn topic_request(name: Allowed<&TopicName>, topic: &CreatableTopic, id: TopicId) -> TopicRequest {
    let assignment = |assignment: &CreatableReplicaAssignment| {
        let nodes = assignment.broker_ids.iter().map(|node| NodeId(node.0)).collect();
        (assignment.partition_index, nodes)
    };
    let config = |config: &CreatableTopicConfig| {
        (config.name.to_string(), config.value.as_ref().map(ToString::to_string))
    };
    TopicRequest {
        id,
        name: name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic.assignments.iter().map(assignment).collect(),
        configs: topic.configs.iter().map(config).collect(),
    }
}
