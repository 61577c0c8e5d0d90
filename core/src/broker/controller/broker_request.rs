//! The handlers of the requests that brokers send to the active controller in their own name.

use quorate_protocol::{
    bodies::{RequestBody, ResponseBody},
    errors::ErrorCode,
};

use super::request::{ControllerRequest, ControllerResponse, Peer, RequestContext, ServeError, Serving};

/// A broker's request to the active controller.
pub(super) trait BrokerRequest: RequestBody<Response: ResponseBody> + Send + 'static {
    /// Serves the request of the broker `peer`.
    fn serve(
        context: &RequestContext<'_>,
        peer: &Peer,
        request: Self,
    ) -> impl Future<Output = Result<ControllerResponse<Self::Response>, ServeError>> + Send;

    /// The response to a request that has failed as a whole.
    fn error_response(error: ErrorCode) -> Self::Response;

    /// [`BrokerRequest::error_response`], which depends on no entry of the metadata log.
    fn failed(error: ErrorCode) -> ControllerResponse<Self::Response> {
        ControllerResponse { body: Self::error_response(error), index: None }
    }
}

/// The functions of a [`BrokerRequest`] without its type.
#[derive(Clone, Copy)]
pub(crate) struct BrokerRequestHandler {
    pub(super) serve: for<'a> fn(&'a RequestContext<'a>, &'a Peer, &'a ControllerRequest) -> Serving<'a>,
    pub(crate) failed: fn(ErrorCode) -> ControllerResponse,
}

impl BrokerRequestHandler {
    pub(super) const fn of<R: BrokerRequest>() -> Self {
        Self {
            serve: |context, peer, request| {
                Box::pin(async move { Ok(R::serve(context, peer, request.decode()?).await?.boxed()) })
            },
            failed: |error| R::failed(error).boxed(),
        }
    }
}
