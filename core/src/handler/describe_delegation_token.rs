//! DescribeDelegationToken (KIP-48, KIP-373). A description has the HMAC, and so permits a login as the owner.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        DescribeDelegationTokenRequest, DescribeDelegationTokenResponse,
        describe_delegation_token_response::{DescribedDelegationToken, DescribedDelegationTokenRenewer},
        text,
    },
    errors::ErrorCode,
};

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, PendingResponse, Request},
};
use crate::{
    metadata::security::{DelegationToken, Operation, ResourceType},
    security::{
        Principal,
        authorizer::Caller,
        delegation::{check_login, split_principal},
        sasl::TokenKey,
    },
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_DELEGATION_TOKEN,
    versions: 1..=3,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Resources(
        "a login; for tokens of others, Describe on the token or DescribeTokens on its owner",
    ),
    pipelining: Pipelining::None,
    startup: StartupWait::Image,
    handler: Handler::Deferred(begin),
};

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested: DescribeDelegationTokenRequest = request.decode()?;
    let principal = context.principal().cloned().unwrap_or_else(Principal::anonymous);
    let respond = move |handlers: &Arc<Handlers>, request: &Request| {
        let response = DescribeDelegationTokenResponse::default();
        request.respond(&match tokens(handlers, request, &principal, &requested) {
            Ok(tokens) => response.with_tokens(tokens),
            Err(code) => response.with_error_code(code.0),
        })
    };
    Ok(PendingResponse::later(handlers.clone().on_other_thread(context.clone(), request, respond)))
}

fn tokens(
    handlers: &Handlers,
    request: &Request,
    principal: &Principal,
    requested: &DescribeDelegationTokenRequest,
) -> Result<Vec<DescribedDelegationToken>, ErrorCode> {
    check_login(principal)?;
    let key = handlers.broker.security.token_key().ok_or(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED)?;
    let owners = requested.owners.iter().flatten();
    let owners: BTreeSet<String> =
        owners.map(|owner| format!("{}:{}", owner.principal_type, owner.principal_name)).collect();
    let image = handlers.broker.image_arc();
    let tokens = image
        .security
        .tokens
        .values()
        .filter(|token| requested.owners.is_none() || token.principals().any(|one| owners.contains(one)))
        .filter(|token| may_describe(&request.caller, principal, token));
    Ok(tokens.map(|token| describe(token, key, request.version)).collect())
}

fn may_describe(caller: &Caller, principal: &Principal, token: &DelegationToken) -> bool {
    token.principals().any(|one| one == principal.as_str())
        || caller.may(Operation::Describe, (ResourceType::DelegationToken, token.id.as_str()))
        || caller.may(Operation::DescribeTokens, (ResourceType::User, token.owner.as_str()))
}

fn describe(token: &DelegationToken, key: &TokenKey, version: i16) -> DescribedDelegationToken {
    let renewers = token.renewers.iter().map(|renewer| {
        let [principal_type, name] = split_principal(renewer).map(text);
        DescribedDelegationTokenRenewer::default()
            .with_principal_type(principal_type)
            .with_principal_name(name)
    });
    let mut described = DescribedDelegationToken::default()
        .with_issue_timestamp(token.issue_ms)
        .with_expiry_timestamp(token.expiry_ms)
        .with_max_timestamp(token.max_ms)
        .with_token_id(text(&token.id))
        .with_hmac(Bytes::copy_from_slice(&key.hmac(&token.id)))
        .with_renewers(renewers.collect());
    [described.principal_type, described.principal_name] = split_principal(&token.owner).map(text);
    if version >= 3 {
        [described.token_requester_principal_type, described.token_requester_principal_name] =
            split_principal(&token.requester).map(text);
    }
    described
}
