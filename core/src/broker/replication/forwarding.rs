//! Requests of this node to the active controller, in the APIs of clients.

use quorate_protocol::bodies::{self, RequestBody};

use super::Replication;
use crate::broker::controller::{requester::Requester, service::ControllerRequest};

impl Replication {
    pub(in crate::broker) async fn forward<R: RequestBody>(
        &self,
        request: &R,
    ) -> Result<R::Response, String> {
        let request = ControllerRequest::encode(request).map_err(|error| error.to_string())?;
        let deadline = self.node.runtime.clock.now().plus(self.node.config.timings.request);
        let body = self.controller.forward(&request, &Requester::node(), deadline).await;
        let body = body.map_err(|error| error.to_string())?;
        bodies::decode_response::<R>(body, request.version).map_err(|error| error.to_string())
    }
}
