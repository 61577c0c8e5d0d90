//! CreateDelegationToken, RenewDelegationToken and ExpireDelegationToken (KIP-48), forwarded to the active controller.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        CreateDelegationTokenRequest, CreateDelegationTokenResponse, ExpireDelegationTokenRequest,
        ExpireDelegationTokenResponse, RenewDelegationTokenRequest, RenewDelegationTokenResponse, text,
    },
    errors::ErrorCode,
};

use super::{
    client_request::ClientRequest,
    forwarded::{Forwarded, ForwardedHandler},
    request::{ControllerResponse, unexpected_result},
};
use crate::{
    controller::RequestError,
    ids::{LogIndex, base64_id},
    metadata::{
        Command, CommandOutput,
        configs::keys,
        security::{AlterToken, DelegationToken, Operation, ResourceType},
        version::MetadataVersion,
    },
    security::{
        delegation::{TokenPlanner, check_login, find_token, split_principal},
        sasl::TokenKey,
    },
};

pub(super) const CREATE_API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::CREATE_DELEGATION_TOKEN,
    versions: 1..=3,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Resources("a login; for another owner, CreateTokens on that user"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<CreateDelegationTokenRequest>(),
};

pub(super) const RENEW_API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::RENEW_DELEGATION_TOKEN,
    versions: 1..=2,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Resources("a login as the owner or a renewer"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<RenewDelegationTokenRequest>(),
};

pub(super) const EXPIRE_API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::EXPIRE_DELEGATION_TOKEN,
    versions: 1..=2,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Resources("a login as the owner or a renewer"),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<ExpireDelegationTokenRequest>(),
};

const NO_TIMESTAMP: i64 = -1;

/// The entry of a change, and the token after it.
type Applied = Result<(LogIndex, Arc<DelegationToken>), RequestError>;

impl Forwarded for CreateDelegationTokenRequest {
    const SINCE: Option<MetadataVersion> = Some(MetadataVersion::Security);

    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let requester = client.requester.principal.as_str();
        let owner = match request.owner_principal_name.as_deref() {
            None | Some("") => requester.to_owned(),
            Some(name) => format!("{}:{name}", request.owner_principal_type.as_deref().unwrap_or_default()),
        };
        let mut response = request.respond(create(client, request, &owner).await);
        let body = &mut response.body;
        [body.principal_type, body.principal_name] = split_principal(&owner).map(text);
        [body.token_requester_principal_type, body.token_requester_principal_name] =
            split_principal(requester).map(text);
        response
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        CreateDelegationTokenResponse::default()
            .with_error_code(error.code.0)
            .with_issue_timestamp_ms(NO_TIMESTAMP)
            .with_expiry_timestamp_ms(NO_TIMESTAMP)
            .with_max_timestamp_ms(NO_TIMESTAMP)
    }

    fn downgrade(&self, response: Self::Response, version: i16) -> Self::Response {
        if version >= 3 {
            return response;
        }
        response.with_token_requester_principal_type(text("")).with_token_requester_principal_name(text(""))
    }
}

impl Forwarded for RenewDelegationTokenRequest {
    const SINCE: Option<MetadataVersion> = Some(MetadataVersion::Security);

    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let plan = |token: &DelegationToken| planner(client).renew(token, request.renew_period_ms);
        request.respond(alter(client, request.hmac.clone(), plan, "renewed").await.map(|(index, token)| {
            (index, RenewDelegationTokenResponse::default().with_expiry_timestamp_ms(token.expiry_ms))
        }))
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        RenewDelegationTokenResponse::default()
            .with_error_code(error.code.0)
            .with_expiry_timestamp_ms(expiry_of(error))
    }
}

impl Forwarded for ExpireDelegationTokenRequest {
    const SINCE: Option<MetadataVersion> = Some(MetadataVersion::Security);

    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let plan = |token: &DelegationToken| planner(client).expire(token, request.expiry_time_period_ms);
        request.respond(alter(client, request.hmac.clone(), plan, "expired").await.map(|(index, token)| {
            (index, ExpireDelegationTokenResponse::default().with_expiry_timestamp_ms(token.expiry_ms))
        }))
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        ExpireDelegationTokenResponse::default()
            .with_error_code(error.code.0)
            .with_expiry_timestamp_ms(expiry_of(error))
    }
}

async fn create(
    client: &ClientRequest<'_>,
    request: &CreateDelegationTokenRequest,
    owner: &str,
) -> Result<(LogIndex, CreateDelegationTokenResponse), RequestError> {
    check_login(&client.requester.principal).map_err(without_message)?;
    if owner != client.requester.principal.as_str() {
        client.caller.check(Operation::CreateTokens, (ResourceType::User, owner)).map_err(without_message)?;
    }
    let id = base64_id(client.context.server.node.runtime.rng.uuid());
    let renewers =
        request.renewers.iter().map(|one| format!("{}:{}", one.principal_type, one.principal_name));
    let token = planner(client)
        .create(id, owner.to_owned(), renewers.collect(), request.max_lifetime_ms)
        .map_err(without_message)?;
    let key = key(client)?;
    let (index, token) = apply(client, Ok(Command::CreateToken(token)), "created").await?;
    let response = CreateDelegationTokenResponse::default()
        .with_issue_timestamp_ms(token.issue_ms)
        .with_expiry_timestamp_ms(token.expiry_ms)
        .with_max_timestamp_ms(token.max_ms)
        .with_token_id(text(&token.id))
        .with_hmac(Bytes::copy_from_slice(&key.hmac(&token.id)));
    Ok((index, response))
}

async fn alter(
    client: &ClientRequest<'_>,
    hmac: Bytes,
    plan: impl FnOnce(&DelegationToken) -> Result<AlterToken, ErrorCode>,
    action: &str,
) -> Applied {
    check_login(&client.requester.principal).map_err(without_message)?;
    let (key, metadata) = (key(client)?, client.context.image.security.clone());
    let token = client.on_other_thread(move || find_token(&metadata, &key, &hmac)).await?;
    let change = token.as_deref().ok_or(ErrorCode::DELEGATION_TOKEN_NOT_FOUND).and_then(plan);
    apply(client, change.map(Command::AlterToken).map_err(without_message), action).await
}

async fn apply(client: &ClientRequest<'_>, command: Result<Command, RequestError>, action: &str) -> Applied {
    let (index, CommandOutput::Token(token)) = client.apply_command(0, command).await? else {
        return Err(unexpected_result());
    };
    client.audit_change(&format!("{action} {token}: expiry timestamp {}", token.expiry_ms));
    Ok((index, token))
}

fn planner<'a>(client: &'a ClientRequest<'_>) -> TokenPlanner<'a> {
    let node = &client.context.server.node;
    let millis = |key| i64::try_from(node.value::<Duration>(key).as_millis()).unwrap_or(i64::MAX);
    TokenPlanner {
        requester: &client.requester.principal,
        now_ms: node.runtime.clock.wall_ms(),
        lifetime_ms_max: millis(keys::DELEGATION_TOKEN_MAX_LIFETIME_MS),
        renewal_ms_max: millis(keys::DELEGATION_TOKEN_EXPIRY_TIME_MS),
    }
}

fn key(client: &ClientRequest<'_>) -> Result<TokenKey, RequestError> {
    let key = client.context.server.node.security.token_key();
    key.cloned().ok_or_else(|| without_message(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED))
}

fn without_message(code: ErrorCode) -> RequestError {
    RequestError::new(code, "")
}

/// The timestamp that Kafka sends with an error.
fn expiry_of(error: &RequestError) -> i64 {
    if error.code == ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED { NO_TIMESTAMP } else { 0 }
}
