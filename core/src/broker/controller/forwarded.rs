//! The handlers of clients' requests that a broker forwards to the active controller, always in the newest version.

use bytes::Bytes;
use quorate_protocol::{
    bodies::{self, EncodeError, RequestBody, ResponseBody},
    primitives::Malformed,
};

use super::{
    client_request::ClientRequest,
    request::{ControllerRequest, ControllerResponse, Serving},
};
use crate::{controller::RequestError, ids::LogIndex, metadata::version::MetadataVersion};

/// A request that is forwarded. [`Forwarded::serve`] runs on the active controller, the rest on the client's broker.
pub(crate) trait Forwarded: RequestBody<Response: ResponseBody> + Send + Sync + 'static {
    /// The metadata version from which every controller serves the API. An older one would close the connection.
    const SINCE: Option<MetadataVersion> = None;

    /// A broker without an authorizer rejects the request: its clients must not write the rules of other brokers.
    const NEEDS_AUTHORIZER: bool = false;

    /// Serves the request. If the response contains NOT_CONTROLLER, the broker repeats the request at the next controller.
    fn serve(
        client: &ClientRequest<'_>,
        request: &Self,
    ) -> impl Future<Output = ControllerResponse<Self::Response>> + Send;

    /// The response to a request that was not forwarded, or has no response from the controller.
    fn error_response(&self, error: &RequestError) -> Self::Response;

    /// The response to a request that is applied by one entry, or fails as a whole.
    fn respond(
        &self,
        result: Result<(LogIndex, Self::Response), RequestError>,
    ) -> ControllerResponse<Self::Response> {
        match result {
            Ok((index, body)) => ControllerResponse { body, index: Some(index) },
            Err(error) => ControllerResponse { body: self.error_response(&error), index: None },
        }
    }

    /// The request's own timeout in ms; `None` if it has no such field.
    fn timeout_ms(&self) -> Option<i32> {
        None
    }

    /// Decodes a request of `version`, and converts it to the newest version of the codec.
    fn read(body: Bytes, version: i16) -> Result<Self, Malformed> {
        bodies::decode_request(body, version)
    }

    /// Converts a response of the newest version to `version`.
    fn downgrade(&self, response: Self::Response, _version: i16) -> Self::Response {
        response
    }
}

/// The functions of a [`Forwarded`] request without its type, so that forwarding is compiled once for all APIs.
#[derive(Clone, Copy)]
pub(crate) struct ForwardedHandler {
    pub(super) serve: for<'a> fn(&'a ClientRequest<'a>, &'a ControllerRequest) -> Serving<'a>,
    pub(crate) needs_authorizer: bool,
    pub(crate) read: fn(Bytes, i16) -> ReadResult,
    pub(crate) since: Option<MetadataVersion>,
}

type ReadResult = Result<Box<dyn ForwardedBody>, Malformed>;

impl ForwardedHandler {
    pub(super) const fn of<R: Forwarded>() -> Self {
        Self {
            serve: |client, request| {
                Box::pin(async move { Ok(R::serve(client, &request.decode()?).await.boxed()) })
            },
            needs_authorizer: R::NEEDS_AUTHORIZER,
            read: |body, version| Ok(Box::new(R::read(body, version)?)),
            since: R::SINCE,
        }
    }
}

/// A decoded [`Forwarded`] request of any API, on the client's broker.
pub(crate) trait ForwardedBody: Send + Sync {
    /// See [`Forwarded::timeout_ms`].
    fn timeout_ms(&self) -> Option<i32>;

    /// The version in which the request is forwarded.
    fn newest_version(&self) -> i16;

    fn to_controller(&self) -> Result<ControllerRequest, EncodeError>;

    /// Converts the controller's response to the client's `version`.
    fn response(&self, encoded: Bytes, version: i16) -> Result<Box<dyn ResponseBody>, Malformed>;

    /// [`Forwarded::error_response`] in the client's `version`.
    fn failed(&self, error: &RequestError, version: i16) -> Box<dyn ResponseBody>;
}

impl<R: Forwarded> ForwardedBody for R {
    fn timeout_ms(&self) -> Option<i32> {
        Forwarded::timeout_ms(self)
    }

    fn newest_version(&self) -> i16 {
        bodies::newest_version::<R>()
    }

    fn to_controller(&self) -> Result<ControllerRequest, EncodeError> {
        ControllerRequest::encode(self)
    }

    fn response(&self, encoded: Bytes, version: i16) -> Result<Box<dyn ResponseBody>, Malformed> {
        let response = bodies::decode_response::<R>(encoded, self.newest_version())?;
        Ok(Box::new(self.downgrade(response, version)))
    }

    fn failed(&self, error: &RequestError, version: i16) -> Box<dyn ResponseBody> {
        Box::new(self.downgrade(self.error_response(error), version))
    }
}
