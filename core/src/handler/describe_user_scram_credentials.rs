//! DescribeUserScramCredentials (KIP-554): the mechanisms and iterations of users, without salts and keys.

use std::sync::Arc;

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
        describe_user_scram_credentials_request::UserName,
        describe_user_scram_credentials_response::{CredentialInfo, DescribeUserScramCredentialsResult},
        text,
    },
    errors::ErrorCode,
};

use super::{
    handlers::{Handler, Handlers},
    request::{CloseReason, ConnectionContext, PendingResponse, Request, Response},
};
use crate::{
    controller::{distinct, duplicates},
    metadata::security::Users,
};

pub(super) const API: Declaration<Handler> = Declaration {
    key: ApiKey::DESCRIBE_USER_SCRAM_CREDENTIALS,
    versions: 0..=0,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Describe),
    pipelining: Pipelining::None,
    startup: StartupWait::Image,
    handler: Handler::Guarded(&Handler::Deferred(begin), denied),
};

fn begin(
    handlers: &Arc<Handlers>,
    context: &Arc<ConnectionContext>,
    request: Request,
) -> Result<PendingResponse, CloseReason> {
    let requested = request.decode::<DescribeUserScramCredentialsRequest>()?.users.unwrap_or_default();
    let users = handlers.broker.image().security.users.clone();
    let respond = move |_: &Arc<Handlers>, request: &Request| {
        request.respond(
            &DescribeUserScramCredentialsResponse::default().with_results(results(&users, &requested)),
        )
    };
    Ok(PendingResponse::later(handlers.clone().on_other_thread(context.clone(), request, respond)))
}

fn results(users: &Users, requested: &[UserName]) -> Vec<DescribeUserScramCredentialsResult> {
    if requested.is_empty() {
        return users.names().map(|name| describe(users, name)).collect();
    }
    let names: Vec<&str> = requested.iter().map(|user| user.name.as_str()).collect();
    let repeated = duplicates(names.iter().copied());
    let results = distinct(names, |name| *name).into_iter().map(|name| match repeated.contains(name) {
        true => failed(name, ErrorCode::DUPLICATE_RESOURCE, "The request names the user twice."),
        false => describe(users, name),
    });
    results.collect()
}

fn describe(users: &Users, name: &str) -> DescribeUserScramCredentialsResult {
    let credentials = users.credentials(name);
    if credentials.is_empty() {
        return failed(name, ErrorCode::RESOURCE_NOT_FOUND, "The user has no SCRAM credential.");
    }
    let infos = credentials.iter().map(|(mechanism, credential)| {
        CredentialInfo::default()
            .with_mechanism(mechanism.code())
            .with_iterations(credential.iterations.cast_signed())
    });
    DescribeUserScramCredentialsResult::default().with_user(text(name)).with_credential_infos(infos.collect())
}

fn failed(name: &str, code: ErrorCode, message: &'static str) -> DescribeUserScramCredentialsResult {
    DescribeUserScramCredentialsResult::default()
        .with_user(text(name))
        .with_error_code(code.0)
        .with_error_message(Some(message.into()))
}

/// As in Kafka, each requested user has a result without a name.
fn denied(request: &Request) -> Result<Response, CloseReason> {
    let requested = request.decode::<DescribeUserScramCredentialsRequest>()?.users.unwrap_or_default();
    let code = ErrorCode::CLUSTER_AUTHORIZATION_FAILED;
    let result =
        DescribeUserScramCredentialsResult::default().with_error_code(code.0).with_error_message(None);
    let response = DescribeUserScramCredentialsResponse::default()
        .with_error_code(code.0)
        .with_error_message(None)
        .with_results(vec![result; requested.len()]);
    Ok(request.respond(&response))
}
