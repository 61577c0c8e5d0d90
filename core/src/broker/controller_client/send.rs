//! Sends requests to the active controller: to this node, or to another one over its controller listener.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_protocol::{
    bodies::{self, RequestBody},
    client::{Client, ClientError},
    errors::ErrorCode,
    header::InternalFields,
    internal::{ConnectionPurpose, HelloRequest},
    primitives::Malformed,
    schemas,
};
use uuid::Uuid;

use super::{
    ControllerClient,
    channel::{ControllerChannel, ForwardError},
};
use crate::{
    broker::{
        controller::service::{ControllerRequest, Peer, ServeError},
        node::{ControllerLocation, NodeContext},
        storage::previous_run::StorageState,
    },
    ids::{DirectoryId, Epoch, LogIndex, NodeId},
    runtime::{Elapsed, Moment, NodeListener, Runtime},
};

const RETRY_INTERVAL: Duration = Duration::from_millis(20);

impl ControllerClient {
    /// Sends an idempotent request to the active controller, again and again until it has a response. A response with
    /// NOT_CONTROLLER in its body is returned to the caller. The index is the entry of the metadata log that the response
    /// depends on.
    ///
    /// # Errors
    /// [`ForwardError`].
    pub(crate) async fn send<R: RequestBody>(
        &self,
        request: &R,
        deadline: Moment,
    ) -> Result<(R::Response, Option<LogIndex>), ForwardError> {
        let channel = &self.channel;
        let (response, internal_fields) =
            self.send_over(channel, &self.node.runtime, request, true, deadline).await?;
        Ok((response, internal_fields.image_index))
    }

    /// Sends a request over `channel`, whose tasks run on `runtime`. An idempotent one is repeated if its response is lost
    /// or no controller is active.
    pub(super) async fn send_over<R: RequestBody>(
        &self,
        channel: &ControllerChannel,
        runtime: &Runtime,
        request: &R,
        is_idempotent: bool,
        deadline: Moment,
    ) -> Result<(R::Response, InternalFields), ForwardError> {
        let request = ControllerRequest::encode(request)?;
        let (internal_fields, body) =
            self.send_encoded(channel, runtime, &request, is_idempotent, deadline).await?;
        Ok((bodies::decode_response::<R>(body, request.version)?, internal_fields))
    }

    async fn send_encoded(
        &self,
        channel: &ControllerChannel,
        runtime: &Runtime,
        request: &ControllerRequest,
        is_idempotent: bool,
        deadline: Moment,
    ) -> Result<(InternalFields, Bytes), ForwardError> {
        loop {
            let sent = match known_controller(&self.node, deadline).await? {
                ControllerLocation::Unknown => continue,
                ControllerLocation::Local { epoch } => self.serve_locally(epoch, request, deadline).await?,
                ControllerLocation::Remote { epoch, node, endpoint } => {
                    // Limits the lookup of the host name; connecting and Hello keep their own timeouts.
                    let setup_end =
                        runtime.clock.now().plus(self.node.config.timings.connect.saturating_mul(3));
                    let connected = tokio::select! { biased;
                        connected = self.connect(channel, runtime, epoch, node, &endpoint) => connected,
                        () = self.controller_changed(epoch, true) => continue,
                        () = runtime.clock.sleep_until(deadline.max(setup_end)) => return Err(ForwardError::NoController),
                    };
                    match connected {
                        Ok(client) => {
                            let sent = self.exchange(&client, epoch, request, is_idempotent, deadline).await;
                            sent.inspect_err(|_| channel.remove(&client))
                        }
                        Err(error) => {
                            tracing::info!(%endpoint, %error, "connection to the active controller failed");
                            self.pause(deadline).await?;
                            continue;
                        }
                    }
                }
            };
            match sent {
                Ok(response) => return Ok(response),
                Err(lost) if !is_idempotent => return Err(ForwardError::Unknown(lost)),
                Err(_) => self.pause(deadline).await?,
            }
        }
    }

    /// Serves a request on this node, the active controller. The inner error means that it has lost this role.
    async fn serve_locally(
        &self,
        epoch: Epoch,
        request: &ControllerRequest,
        deadline: Moment,
    ) -> Result<Result<(InternalFields, Bytes), String>, ForwardError> {
        let internal_fields = InternalFields { controller_epoch: Some(epoch), image_index: None };
        let peer = Peer { node: self.node.id(), incarnation: self.node.incarnation };
        let serving = self.local.serve(&peer, request.clone(), &internal_fields);
        let left = deadline.since(self.node.runtime.clock.now());
        match self.node.runtime.clock.timeout(left, serving).await {
            Ok(Ok((body, internal_fields))) => Ok(Ok((internal_fields, body.freeze()))),
            Ok(Err(ServeError::NotController)) => Ok(Err("the active controller has changed".to_owned())),
            Ok(Err(error)) => Err(ForwardError::Codec(error.to_string())),
            Err(Elapsed) => Err(ForwardError::Unknown("request timed out".to_owned())),
        }
    }

    async fn exchange(
        &self,
        client: &Client,
        epoch: Epoch,
        request: &ControllerRequest,
        is_idempotent: bool,
        deadline: Moment,
    ) -> Result<(InternalFields, Bytes), String> {
        let schema = schemas::find(request.key).ok_or_else(|| Malformed::Version.to_string())?;
        let internal_fields =
            InternalFields { controller_epoch: Some(epoch), image_index: Some(self.node.image().index) };
        let write = |buffer: &mut BytesMut| {
            buffer.extend_from_slice(&request.body);
            Ok(())
        };
        let left = deadline.since(self.node.runtime.clock.now());
        tokio::select! { biased;
            response = client.send(schema, request.version, internal_fields, write, left) => {
                response.map_err(|error| error.to_string())
            }
            () = self.controller_changed(epoch, is_idempotent) => {
                Err("the active controller has changed".to_owned())
            }
        }
    }

    /// Waits until a controller is active in another epoch. While none is known, the controller of `epoch` may still
    /// respond: only an idempotent request is given up then.
    async fn controller_changed(&self, epoch: Epoch, is_idempotent: bool) {
        let mut location = self.node.controller_location.subscribe();
        let has_changed = |location: &ControllerLocation| match location {
            ControllerLocation::Unknown => is_idempotent,
            ControllerLocation::Local { epoch: now } | ControllerLocation::Remote { epoch: now, .. } => {
                *now != epoch
            }
        };
        if location.wait_for(has_changed).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Waits before the next attempt, if the deadline permits one.
    pub(super) async fn pause(&self, deadline: Moment) -> Result<(), ForwardError> {
        if self.node.runtime.clock.now().plus(RETRY_INTERVAL) >= deadline {
            return Err(ForwardError::NoController);
        }
        self.node.runtime.clock.sleep(RETRY_INTERVAL).await;
        Ok(())
    }

    async fn connect(
        &self,
        channel: &ControllerChannel,
        runtime: &Runtime,
        epoch: Epoch,
        node: NodeId,
        endpoint: &str,
    ) -> Result<Client, ClientError> {
        if let Some(client) = channel.get(epoch) {
            return Ok(client);
        }
        let timeout = self.node.config.timings.connect;
        let client =
            Client::connect_node(runtime, NodeListener::Controller, endpoint, "quorate", timeout).await?;
        let response = client.hello(&self.hello(ConnectionPurpose::Controller), timeout).await?;
        if response.node != node {
            let message = format!("expected node {node}, connected to node {}", response.node);
            let (endpoint, error) = (endpoint.to_owned(), ErrorCode::NOT_CONTROLLER);
            return Err(ClientError::Refused { endpoint, error, message: Some(message) });
        }
        channel.set(epoch, client.clone());
        Ok(client)
    }

    pub(crate) fn hello(&self, purpose: ConnectionPurpose) -> HelloRequest {
        hello(&self.node, Some(&self.storage.run.previous.storage), purpose)
    }
}

/// Waits until an active controller is known.
pub(crate) async fn known_controller(
    node: &NodeContext,
    deadline: Moment,
) -> Result<ControllerLocation, ForwardError> {
    let mut location = node.controller_location.subscribe();
    let left = deadline.since(node.runtime.clock.now());
    let known = location.wait_for(|location| *location != ControllerLocation::Unknown);
    match node.runtime.clock.timeout(left, known).await {
        Ok(Ok(location)) => Ok(location.clone()),
        Ok(Err(_)) | Err(Elapsed) => Err(ForwardError::NoController),
    }
}

/// The Hello request with which this node opens an internal connection.
pub(crate) fn hello(
    node: &NodeContext,
    storage: Option<&StorageState>,
    purpose: ConnectionPurpose,
) -> HelloRequest {
    let directory = storage.and_then(|storage| storage.directories.first().copied());
    HelloRequest {
        cluster: node.image().bootstrap.map_or(Uuid::nil(), |bootstrap| bootstrap.cluster),
        node: node.id(),
        directory: directory.unwrap_or(DirectoryId(Uuid::nil())),
        incarnation: node.incarnation,
        broker_epoch: node.broker_epoch(),
        purpose,
    }
}
