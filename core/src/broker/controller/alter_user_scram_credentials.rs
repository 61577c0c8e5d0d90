//! AlterUserScramCredentials (KIP-554), forwarded to the active controller. The changes of one user are applied together.

use std::collections::BTreeMap;

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
        alter_user_scram_credentials_request::ScramCredentialUpsertion,
        alter_user_scram_credentials_response::AlterUserScramCredentialsResult, text,
    },
    errors::ErrorCode,
};

use super::{
    client_request::{ClientRequest, run_parts},
    forwarded::{Forwarded, ForwardedHandler},
    request::ControllerResponse,
};
use crate::{
    controller::{RequestError, duplicates},
    ids::LogIndex,
    metadata::{
        Command, Rejection,
        security::{AlterUsers, CredentialChange, InvalidCredential, ScramMechanism},
        version::MetadataVersion,
    },
    security::sasl::scram,
};

pub(super) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::ALTER_USER_SCRAM_CREDENTIALS,
    versions: 0..=0,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<AlterUserScramCredentialsRequest>(),
};

/// The code of a mechanism, and the new credential unless it is deleted.
type Alteration<'a> = (i8, Option<&'a ScramCredentialUpsertion>);

impl Forwarded for AlterUserScramCredentialsRequest {
    const SINCE: Option<MetadataVersion> = Some(MetadataVersion::Security);

    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let users = by_user(request);
        let results = run_parts(
            users
                .iter()
                .enumerate()
                .map(|(part, (user, alterations))| alter(client, part, user, alterations)),
        )
        .await;
        let index = results.iter().flatten().max().copied();
        let results = users.keys().zip(&results).map(|(user, altered)| result(user, altered.as_ref().err()));
        ControllerResponse {
            body: AlterUserScramCredentialsResponse::default().with_results(results.collect()),
            index,
        }
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        let results = by_user(self).into_keys().map(|user| result(user, Some(error)));
        AlterUserScramCredentialsResponse::default().with_results(results.collect())
    }
}

fn by_user(request: &AlterUserScramCredentialsRequest) -> BTreeMap<&str, Vec<Alteration<'_>>> {
    let mut users = BTreeMap::<&str, Vec<_>>::new();
    for deletion in &request.deletions {
        users.entry(&deletion.name).or_default().push((deletion.mechanism, None));
    }
    for upsertion in &request.upsertions {
        users.entry(&upsertion.name).or_default().push((upsertion.mechanism, Some(upsertion)));
    }
    users
}

async fn alter(
    client: &ClientRequest<'_>,
    part: usize,
    user: &str,
    alterations: &[Alteration<'_>],
) -> Result<LogIndex, RequestError> {
    if user.is_empty() {
        return Err(Rejection::from(InvalidCredential::Name).into());
    }
    let changes: Vec<_> =
        alterations.iter().map(|alteration| change(user, *alteration)).collect::<Result<_, _>>()?;
    if !duplicates(changes.iter().map(CredentialChange::mechanism)).is_empty() {
        let message = "The request changes the same credential of the user twice.";
        return Err(RequestError::new(ErrorCode::DUPLICATE_RESOURCE, message));
    }
    let command = AlterUsers::new(changes.clone(), &client.context.server.node.runtime.rng);
    let (index, _) = client.apply_command(part, Ok(Command::AlterUsers(command))).await?;
    changes.iter().for_each(|change| client.audit_change(&change.to_string()));
    Ok(index)
}

/// Replaces the salted password, which would permit a login, by the keys that verify one.
fn change(user: &str, (mechanism, upsertion): Alteration<'_>) -> Result<CredentialChange, RequestError> {
    let mechanism = ScramMechanism::from_code(mechanism).ok_or_else(|| {
        RequestError::new(
            ErrorCode::UNSUPPORTED_SASL_MECHANISM,
            "The mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512.",
        )
    })?;
    if upsertion.is_some_and(|new| new.salted_password.len() != mechanism.key_length()) {
        let message = format!("A salted password of {mechanism} has {} bytes.", mechanism.key_length());
        return Err(RequestError::new(ErrorCode::UNACCEPTABLE_CREDENTIAL, message));
    }
    let credential = upsertion.map(|new| {
        scram::credential(mechanism, &new.salted_password, &new.salt, new.iterations.try_into().unwrap_or(0))
    });
    Ok(CredentialChange::new(user, mechanism, credential))
}

fn result(user: &str, error: Option<&RequestError>) -> AlterUserScramCredentialsResult {
    let result = AlterUserScramCredentialsResult::default().with_user(text(user));
    match error {
        None => result.with_error_message(None),
        Some(error) => result.with_error_code(error.code.0).with_error_message(Some(text(&error.message))),
    }
}
