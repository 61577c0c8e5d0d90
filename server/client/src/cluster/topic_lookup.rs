//! Looks up topics whose names come from other clients: a consumer can subscribe to any names, and a group's leader assign any.

use quorate_protocol::{errors::ErrorCode, topics::NAME_LENGTH_MAX};

use super::{
    client::ClusterClient,
    error::AttemptError,
    metadata::{TopicDescription, topics_request},
};

/// Far below the limits of a request's elements and size.
const NAMES_PER_REQUEST: usize = 20_000;

/// Returns the topics that exist, and the names of those that the client may not describe.
pub(crate) async fn look_up_topics<'n>(
    cluster: &mut ClusterClient,
    names: impl IntoIterator<Item = &'n String>,
) -> Result<(Vec<TopicDescription>, Vec<String>), AttemptError> {
    let mut names = Vec::from_iter(names.into_iter().cloned());
    names.retain(|name| (1..=NAME_LENGTH_MAX).contains(&name.len()));
    let (mut topics, mut hidden) = (Vec::new(), Vec::new());
    loop {
        let rest = names.split_off(names.len().min(NAMES_PER_REQUEST));
        for (name, topic) in cluster.metadata(&topics_request(Some(names))).await? {
            match topic {
                Ok(topic) => topics.push(topic),
                Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => hidden.push(name),
                Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::INVALID_TOPIC_EXCEPTION) => {}
                Err(error) => return Err(AttemptError::new(error, &format!("topic '{name}'"), None)),
            }
        }
        if rest.is_empty() {
            return Ok((topics, hidden));
        }
        names = rest;
    }
}
