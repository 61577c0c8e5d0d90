//! Requests to the active controller: their context, and the errors in their responses.

use std::{sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use prost::Message;
use quorate_consensus::ProposeError;
use quorate_protocol::{
    apis::ApiKey,
    bodies::{self, RequestBody, ResponseBody},
    errors::ErrorCode,
    header::InternalFields,
    primitives::Malformed,
};
use thiserror::Error;
use uuid::Uuid;

use super::ControllerServer;
use crate::{
    broker::controller::active_controller::ActiveController,
    controller::RequestError,
    ids::{LogIndex, NodeId},
    metadata::{ApplyResult, Command, CommandOutput, Image, entry_size},
    security::authorizer::denial_message,
};

pub(crate) use crate::controller::not_controller;

/// Time in which the next controller must be active to show whether a proposal of unknown result was applied.
const NEXT_CONTROLLER_TIMEOUT: Duration = Duration::from_secs(5);

/// The node at the other end of an internal connection, as its Hello request identified it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The `node.id` of the sender.
    pub node: NodeId,
    /// The incarnation id of its process.
    pub incarnation: Uuid,
}

/// An encoded request to the controller.
#[derive(Clone, Debug)]
pub struct ControllerRequest {
    /// The API key in the request header.
    pub key: ApiKey,
    /// The API version in the request header.
    pub version: i16,
    /// The encoded request, without its header.
    pub body: Bytes,
}

/// A response of the controller.
pub(crate) struct ControllerResponse<B = Box<dyn ResponseBody>> {
    pub(crate) body: B,
    /// The entry of the metadata log that the response depends on. A broker passes a response on to its client once its
    /// image contains the entry.
    pub(crate) index: Option<LogIndex>,
}

impl<B: ResponseBody + 'static> ControllerResponse<B> {
    pub(super) fn boxed(self) -> ControllerResponse {
        ControllerResponse { body: Box::new(self.body), index: self.index }
    }
}

impl ControllerResponse {
    /// The tagged fields of the response header.
    pub(crate) fn internal_fields(&self) -> InternalFields {
        InternalFields { controller_epoch: None, image_index: self.index }
    }
}

/// A request of any API in progress.
pub(super) type Serving<'a> = BoxFuture<'a, Result<ControllerResponse, ServeError>>;

/// A request has no response in its own schema.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[expect(missing_docs, reason = "the messages describe variants and fields")]
pub enum ServeError {
    #[error("this node is not the active controller of the request's controller epoch")]
    NotController,
    #[error("{0} is not a request to the controller")]
    NotServed(ApiKey),
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The response cannot be encoded.
    #[error("{0}")]
    Encode(String),
}

impl From<bodies::EncodeError> for ServeError {
    fn from(error: bodies::EncodeError) -> Self {
        Self::Encode(error.to_string())
    }
}

impl ControllerRequest {
    /// Encodes a request in the newest version.
    pub(crate) fn encode<R: RequestBody>(request: &R) -> Result<Self, bodies::EncodeError> {
        let (key, version, mut body) = (ApiKey(R::KEY), bodies::newest_version::<R>(), BytesMut::new());
        bodies::encode(&mut body, request, key, version)?;
        Ok(Self { key, version, body: body.freeze() })
    }

    pub(crate) fn decode<R: RequestBody>(&self) -> Result<R, Malformed> {
        bodies::decode_request(self.body.clone(), self.version)
    }
}

/// The context in which the active controller serves one request.
pub(crate) struct RequestContext<'a> {
    pub(crate) server: &'a Arc<ControllerServer>,
    pub(crate) controller: Arc<ActiveController>,
    /// The metadata image when the request arrived.
    pub(crate) image: Arc<Image>,
}

impl RequestContext<'_> {
    /// Proposes a command and returns its result once it is applied. If the backend loses the result, `find_result` looks
    /// for it in the image of the next controller epoch.
    pub(crate) async fn commit(
        &self,
        command: &Command,
        find_result: impl Fn(&Image) -> Option<CommandOutput>,
    ) -> Result<(LogIndex, CommandOutput), RequestError> {
        match self.server.log.propose(self.controller.epoch, command.to_entry()).await {
            Ok((index, ApplyResult::Applied(accepted))) => Ok((index, accepted)),
            Ok((_, ApplyResult::Rejected(rejection))) => Err(rejection.into()),
            Ok((_, ApplyResult::Empty)) => Err(unexpected_result()),
            Err(ProposeError::Unknown) => {
                let image = self.image_of_next_epoch().await;
                let accepted = image.as_ref().and_then(|image| find_result(image));
                match (image, accepted) {
                    (Some(image), Some(accepted)) => Ok((image.index, accepted)),
                    _ => Err(RequestError::new(
                        ErrorCode::REQUEST_TIMED_OUT,
                        "The controller changed before the request was completed: it may or may not have been applied.",
                    )),
                }
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Commits independent items in order, in as many entries as the size limit of the backend requires, and calls `applied`
    /// for each. Returns the last index. After an error, earlier items may have been applied.
    pub(crate) async fn commit_items<T: Clone + Message>(
        &self,
        items: &[T],
        command: impl Fn(Vec<T>) -> Command,
        mut applied: impl FnMut(LogIndex, &Command, CommandOutput),
    ) -> Result<LogIndex, RequestError> {
        let mut last = self.image.index;
        for part in entry_size::parts(items, self.server.log.entry_bytes_max(), entry_size::item_bytes) {
            let command = command(part.to_vec());
            let (index, output) = self.commit(&command, |_| None).await?;
            applied(index, &command, output);
            last = index;
        }
        Ok(last)
    }

    /// Waits for the next active controller. Its image contains every committed entry of this epoch; an entry that it lacks
    /// is never committed.
    async fn image_of_next_epoch(&self) -> Option<Arc<Image>> {
        let mut applied = self.server.node.applied();
        let epoch = self.controller.epoch;
        let ended = applied.wait_for(|applied| applied.controller.is_some_and(|(now, _)| now > epoch));
        match self.server.node.runtime.clock.timeout(NEXT_CONTROLLER_TIMEOUT, ended).await {
            Ok(Ok(_)) => Some(self.server.node.image_arc()),
            Ok(Err(_)) | Err(_) => None,
        }
    }
}

/// The error of a broker that sends a request in the name of another one.
pub(crate) fn not_sender() -> RequestError {
    RequestError::new(
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
        "The request's broker id or incarnation id is not the sender's.",
    )
}

/// The error of a denied operation.
pub(super) fn denied(error: ErrorCode) -> RequestError {
    RequestError::new(error, denial_message(error))
}

pub(crate) fn unexpected_result() -> RequestError {
    RequestError::new(
        ErrorCode::UNKNOWN_SERVER_ERROR,
        "The command had an unexpected result in the metadata log.",
    )
}
