//! DeleteTopics (KIP-4, KIP-516), forwarded to the active controller.

use super::forwarding::Forwarded;
use crate::{
    broker::ForwardError,
    ids::TopicId,
    protocol::{
        bodies::{
            DeleteTopicsRequest, DeleteTopicsResponse, WithNulls as _,
            delete_topics_request::DeleteTopicState, delete_topics_response::DeletableTopicResult, text,
        },
        errors::ErrorCode,
    },
};

impl Forwarded for DeleteTopicsRequest {
    fn error_response(&self, error: &ForwardError) -> DeleteTopicsResponse {
        let topics = self.topics.iter().map(|topic| {
            DeletableTopicResult::with_nulls()
                .with_name(topic.name.clone())
                .with_topic_id(topic.topic_id)
                .with_error_code(error.code().0)
                .with_error_message(Some(text(error.to_string())))
        });
        DeleteTopicsResponse::default().with_responses(topics.collect())
    }

    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }

    /// Versions before 6 have a list of names.
    fn upgrade(mut self) -> Self {
        let names = std::mem::take(&mut self.topic_names);
        self.topics.extend(names.into_iter().map(|name| DeleteTopicState::default().with_name(Some(name))));
        self
    }

    fn downgrade(&self, mut response: DeleteTopicsResponse, version: i16) -> DeleteTopicsResponse {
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
