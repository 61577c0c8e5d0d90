//! DeleteTopics (KIP-4, KIP-516), forwarded to the active controller.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{
    client_request::{ClientRequest, Plan, run_parts},
    forwarded::{Forwarded, ForwardedHandler},
    request::ControllerResponse,
};
use crate::{
    controller::{RequestError, duplicates, plan_deletion},
    ids::TopicId,
    metadata::Image,
    protocol::{
        apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
        bodies::{
            self, DeleteTopicsRequest, DeleteTopicsResponse, WithNulls as _,
            delete_topics_request::DeleteTopicState, delete_topics_response::DeletableTopicResult, text,
            topic_name,
        },
        errors::ErrorCode,
        primitives::Malformed,
    },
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

impl Forwarded for DeleteTopicsRequest {
    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let by_name = request.topic_names.iter().map(|name| (Some(name.to_string()), TopicId::default()));
        let by_either = request.topics.iter();
        let by_either = by_either
            .map(|topic| (topic.name.as_ref().map(|name| name.to_string()), TopicId(topic.topic_id)));
        let requested: Vec<(Option<String>, TopicId)> = by_name.chain(by_either).collect();
        let repeated = &duplicates(&requested);
        let image = &client.context.image;
        let ids = requested
            .iter()
            .map(|(name, id)| name.as_ref().and_then(|name| image.topic(name)).map_or(*id, |topic| topic.id));
        let repeated_ids = &duplicates(ids);
        let proposals = requested.iter().enumerate().map(|(part, topic)| async move {
            let (name, id) = topic;
            let plan = |image: &Image| -> Plan<(Option<String>, TopicId)> {
                let duplicate =
                    || Err(RequestError::new(ErrorCode::INVALID_REQUEST, "Duplicate topic name or id."));
                if repeated.contains(topic) {
                    return duplicate();
                }
                let (id, name, command) = plan_deletion(&client.topics(image), name.as_deref(), *id)?;
                if repeated_ids.contains(&id) {
                    return duplicate();
                }
                Ok(((Some(name), id), command))
            };
            let replan = |newer: &Image| match plan(newer)? {
                ((_, id), _) if !image.topics.contains_key(&id) => Err(RequestError::new(
                    ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                    "Another request has deleted the topic. The new topic of that name is kept.",
                )),
                planned => Ok(planned),
            };
            let (index, deleted) = client.apply(part, plan(image), replan).await?;
            Ok((deleted.unwrap_or_else(|| (name.clone(), *id)), index))
        });
        let results: Vec<Result<_, RequestError>> = run_parts(proposals).await;
        let index = results.iter().filter_map(|result| result.as_ref().ok().map(|(_, index)| *index)).max();
        let mut unique = BTreeSet::new();
        let results = requested.iter().zip(results).filter(|(requested, _)| unique.insert(*requested));
        let responses = results.map(|(requested, result)| {
            let ((name, id), error) = match result {
                Ok((deleted, _)) => (deleted, None),
                Err(error) => (requested.clone(), Some(error)),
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
        ControllerResponse { body: DeleteTopicsResponse::default().with_responses(responses), index }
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
