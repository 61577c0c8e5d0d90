//! UnregisterBroker (KIP-631) on the active controller.

use super::client_request::{ClientRequest, ClientResponse, Plan};
use crate::{
    metadata::{Command, Image, apply::validate, command::UnregisterBroker},
    protocol::bodies::{UnregisterBrokerRequest, UnregisterBrokerResponse, WithNulls as _, text},
};

pub(super) async fn serve(
    client: &ClientRequest<'_>,
    request: &UnregisterBrokerRequest,
) -> ClientResponse<UnregisterBrokerResponse> {
    let plan = |image: &Image| -> Plan<()> {
        let command = Command::UnregisterBroker(UnregisterBroker { node: request.broker_id.0 });
        validate(image, &command)?;
        Ok(((), command))
    };
    let body = UnregisterBrokerResponse::with_nulls();
    match client.apply(0, plan(&client.context.image), plan).await {
        Ok((index, _)) => ClientResponse { body, errors: Vec::new(), index: Some(index) },
        Err(error) => {
            let body = body.with_error_code(error.code.0).with_error_message(Some(text(error.message)));
            ClientResponse { body, errors: vec![error.code.0], index: None }
        }
    }
}
