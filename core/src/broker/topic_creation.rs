//! Creates a topic that this broker needs itself.

use quorate_protocol::{
    bodies::{self, CreateTopicsRequest, create_topics_request::CreatableTopic},
    errors::ErrorCode,
};
use thiserror::Error;

use super::{
    controller::{requester::Requester, service::ControllerRequest},
    controller_client::{channel::ForwardError, send},
    lost_topics,
    replication::Replication,
};

#[derive(Debug, Error)]
pub(crate) enum CreationError {
    #[error("its logs are still to be adopted")]
    Lost,
    #[error(transparent)]
    Forward(#[from] ForwardError),
    /// The message of the active controller.
    #[error("{0}")]
    Refused(String),
}

/// Succeeds also if the topic exists.
pub(super) async fn create_topic(
    replication: &Replication,
    topic: CreatableTopic,
) -> Result<(), CreationError> {
    let node = &replication.node;
    let deadline = node.runtime.clock.now().plus(node.config.timings.request);
    // The image on the disk may be that from before a loss of metadata.
    send::known_controller(node, deadline).await?;
    let topics = lost_topics::without_lost_topics(replication, vec![topic]).await;
    if topics.is_empty() {
        return Err(CreationError::Lost);
    }
    let forwarded = async {
        let request = ControllerRequest::encode(&CreateTopicsRequest::default().with_topics(topics))?;
        let body = replication.controller.forward(&request, &Requester::node(), deadline).await?;
        Ok::<_, ForwardError>(bodies::decode_response::<CreateTopicsRequest>(body, request.version)?)
    };
    let is_failure = |code| !matches!(ErrorCode(code), ErrorCode::NONE | ErrorCode::TOPIC_ALREADY_EXISTS);
    match forwarded.await?.topics.into_iter().find(|topic| is_failure(topic.error_code)) {
        Some(failed) => {
            Err(CreationError::Refused(failed.error_message.as_deref().unwrap_or_default().to_owned()))
        }
        None => Ok(()),
    }
}
