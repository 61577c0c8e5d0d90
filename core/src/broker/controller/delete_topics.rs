//! DeleteTopics (KIP-4, KIP-516), forwarded to the active controller.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        self, DeleteTopicsRequest, DeleteTopicsResponse, TopicName, WithNulls as _,
        delete_topics_request::DeleteTopicState, delete_topics_response::DeletableTopicResult, text,
        topic_name,
    },
    errors::ErrorCode,
    primitives::Malformed,
};

use super::{
    client_request::{ClientRequest, Plan, run_parts},
    forwarded::{Forwarded, ForwardedHandler},
    mutation_quota::MutationQuota,
    request::{ControllerResponse, denied},
};
use crate::{
    controller::{RequestError, duplicates, plan_deletion},
    ids::TopicId,
    metadata::Image,
    security::authorizer::{Allowed, Cluster, Operation, ResourceType},
};

pub(super) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::DELETE_TOPICS,
    versions: 1..=6,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Delete on the topic or cluster"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<DeleteTopicsRequest>(),
};

/// A topic by name or id.
type Named = (Option<String>, TopicId);

/// An existing topic that the client may delete.
type Deletable = (Allowed<TopicName>, TopicId);

/// The first version with THROTTLING_QUOTA_EXCEEDED.
const STRICT_QUOTA_VERSION: i16 = 5;

impl Forwarded for DeleteTopicsRequest {
    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let by_name = request.topic_names.iter().map(|name| (Some(name.to_string()), TopicId::default()));
        let by_either = request.topics.iter();
        let by_either = by_either
            .map(|topic| (topic.name.as_ref().map(|name| name.to_string()), TopicId(topic.topic_id)));
        let requested: Vec<Named> = by_name.chain(by_either).collect();
        let (image, quota) = (&client.context.image, &MutationQuota::of(client, STRICT_QUOTA_VERSION));
        let plans = plan_all(client, &requested);
        let proposals = requested.iter().zip(plans).enumerate().map(|(part, (topic, planned))| async move {
            let partitions =
                |(_, id): &Deletable| image.topics.get(id).map_or(0, |topic| topic.partitions.len());
            let planned = planned.and_then(|planned| quota.admit(partitions(&planned.0)).map(|()| planned));
            let replan = |newer: &Image| match plan(client, newer, topic)? {
                ((_, id), _) if !image.topics.contains_key(&id) => Err(RequestError::new(
                    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                    "Another request has deleted the topic. The new topic of that name is kept.",
                )),
                planned => Ok(planned),
            };
            let (index, deleted) = client.apply(part, planned, replan).await?;
            Ok((deleted.map_or_else(|| topic.clone(), |(name, id)| (Some(name.to_string()), id)), index))
        });
        let results: Vec<Result<_, RequestError>> = run_parts(proposals).await;
        let index = results.iter().filter_map(|result| result.as_ref().ok().map(|(_, index)| *index)).max();
        let mut unique = BTreeSet::new();
        let results = requested.iter().zip(results).filter(|(requested, _)| unique.insert(*requested));
        let responses = results.map(|(requested, result)| {
            let ((name, id), error) = match result {
                Ok((deleted, _)) => (deleted, None),
                Err(error) => (disclosed(client, requested, error.code), Some(error)),
            };
            let response =
                DeletableTopicResult::with_nulls().with_name(name.map(topic_name)).with_topic_id(id.0);
            match error {
                None => response,
                Some(error) => {
                    response.with_error_code(error.code.0).with_error_message(Some(text(error.message)))
                }
            }
        });
        let responses: Vec<_> = responses.collect();
        let body = DeleteTopicsResponse::default()
            .with_responses(responses)
            .with_throttle_time_ms(quota.throttle_ms());
        ControllerResponse { body, index }
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        let topics = self.topics.iter().map(|topic| {
            DeletableTopicResult::with_nulls()
                .with_name(topic.name.clone())
                .with_topic_id(topic.topic_id)
                .with_error_code(error.code.0)
                .with_error_message(Some(text(&error.message)))
        });
        DeleteTopicsResponse::default().with_responses(topics.collect())
    }

    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }

    /// Versions before 6 have a list of names.
    fn read(body: Bytes, version: i16) -> Result<Self, Malformed> {
        let mut request: Self = bodies::decode_request(body, version)?;
        let names = std::mem::take(&mut request.topic_names);
        request
            .topics
            .extend(names.into_iter().map(|name| DeleteTopicState::default().with_name(Some(name))));
        Ok(request)
    }

    fn downgrade(&self, mut response: Self::Response, version: i16) -> Self::Response {
        for topic in &mut response.responses {
            topic.topic_id = if version >= 6 { topic.topic_id } else { TopicId::default().0 };
            topic.error_message = topic.error_message.take().filter(|_| version >= 5);
            let is_disabled = topic.error_code == ErrorCode::TOPIC_DELETION_DISABLED.0;
            if is_disabled && version < 3 {
                topic.error_code = ErrorCode::INVALID_REQUEST.0;
            }
        }
        response
    }
}

/// Plans the deletions in the order of the request. The results keep that order, which discloses nothing.
fn plan_all(client: &ClientRequest<'_>, requested: &[Named]) -> Vec<Plan<Deletable>> {
    let duplicate = || Err(RequestError::new(ErrorCode::INVALID_REQUEST, "Duplicate topic name or id."));
    let plans: Vec<_> = requested.iter().map(|topic| plan(client, &client.context.image, topic)).collect();
    // Only permitted deletions count, or the error would disclose the id of a name.
    let repeated_ids = duplicates(plans.iter().flatten().map(|((_, id), _)| *id));
    let repeated = duplicates(requested);
    let plans = requested.iter().zip(plans).map(|(topic, plan)| match plan {
        _ if repeated.contains(topic) => duplicate(),
        Ok(((_, id), _)) if repeated_ids.contains(&id) => duplicate(),
        plan => plan,
    });
    plans.collect()
}

/// Plans a deletion if it is permitted. Without Describe, a name has the same result whether or not its topic exists.
fn plan(client: &ClientRequest<'_>, image: &Image, (name, id): &Named) -> Plan<Deletable> {
    let (caller, planned) = (&client.caller, plan_deletion(&client.topics(image), name.as_deref(), *id));
    let shows_existence =
        planned.as_ref().err().is_none_or(|error| error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    if let Some(name) = name.as_deref().filter(|_| shows_existence)
        && !caller.may(Operation::Delete, Cluster)
        && !caller.may(Operation::Describe, (ResourceType::Topic, name))
    {
        // The audit log names Delete if that is missing too, because an ACL for it implies Describe.
        let topic = (ResourceType::Topic, name);
        let missing =
            if caller.may(Operation::Delete, topic) { Operation::Describe } else { Operation::Delete };
        caller.check(missing, topic).map_err(denied)?;
    }
    let (id, name, command) = planned?;
    let name = caller.check_or_cluster(Operation::Delete, topic_name(name)).map_err(denied)?;
    Ok(((name, id), command))
}

/// The name and id in the result of a failed deletion.
fn disclosed(client: &ClientRequest<'_>, requested: &Named, error: ErrorCode) -> Named {
    let image = &client.context.image;
    let topic = match (requested, error) {
        ((None, id), ErrorCode::TOPIC_AUTHORIZATION_FAILED) => {
            image.topics.get(id).filter(|topic| client.caller.may(Operation::Describe, topic.as_ref()))
        }
        ((None, id), ErrorCode::THROTTLING_QUOTA_EXCEEDED) => image.topics.get(id),
        ((Some(name), _), ErrorCode::THROTTLING_QUOTA_EXCEEDED) => image.topic(name),
        _ => None,
    };
    topic.map_or_else(|| requested.clone(), |topic| (Some(topic.name.to_string()), topic.id))
}
