//! UnregisterBroker (KIP-631), forwarded to the active controller.

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{UnregisterBrokerRequest, UnregisterBrokerResponse, WithNulls as _, text},
};

use super::{
    client_request::{ClientRequest, Plan},
    forwarded::{Forwarded, ForwardedHandler},
    request::ControllerResponse,
};
use crate::{
    controller::RequestError,
    metadata::{Command, Image, apply::validate, command::UnregisterBroker},
};

pub(super) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::UNREGISTER_BROKER,
    versions: 0..=0,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<UnregisterBrokerRequest>(),
};

impl Forwarded for UnregisterBrokerRequest {
    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let plan = |image: &Image| -> Plan<()> {
            let command = Command::UnregisterBroker(UnregisterBroker { node: request.broker_id.0 });
            validate(image, &command)?;
            Ok(((), command))
        };
        let body = UnregisterBrokerResponse::with_nulls();
        match client.apply(0, plan(&client.context.image), plan).await {
            Ok((index, _)) => ControllerResponse { body, index: Some(index) },
            Err(error) => {
                let body = body.with_error_code(error.code.0).with_error_message(Some(text(error.message)));
                ControllerResponse { body, index: None }
            }
        }
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        UnregisterBrokerResponse::default()
            .with_error_code(error.code.0)
            .with_error_message(Some(text(&error.message)))
    }
}
