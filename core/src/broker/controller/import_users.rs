//! ImportUsers (key 32013) on the active controller: stores the SCRAM keys of another cluster's users, all or none.

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    errors::ErrorCode,
    mirror::{ImportUsersRequest, ImportUsersResponse},
};

use super::{
    client_request::ClientRequest,
    forwarded::{Forwarded, ForwardedHandler},
    request::{ControllerResponse, not_controller},
};
use crate::{
    controller::RequestError,
    ids::LogIndex,
    metadata::{
        Command, Rejection,
        security::{AlterUsers, CredentialChange, ScramCredential, ScramMechanism, Users},
        version::MetadataVersion,
    },
};

pub(super) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::IMPORT_USERS,
    versions: 0..=0,
    listeners: ListenerPurposes::ALL,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<ImportUsersRequest>(),
};

/// A request becomes one entry. This is enough for 50 users with the longest names and salts.
const REQUEST_BYTES_MAX: usize = 256 << 10;

type Credentials = BTreeMap<ScramMechanism, ScramCredential>;

impl Forwarded for ImportUsersRequest {
    const SINCE: Option<MetadataVersion> = Some(MetadataVersion::Mirrors);

    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        request.respond(import(client, request).await)
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        ImportUsersResponse::failed(error.code, &error.message)
    }
}

async fn import(
    client: &ClientRequest<'_>,
    request: &ImportUsersRequest,
) -> Result<(LogIndex, ImportUsersResponse), RequestError> {
    let (users, node) = (decode(&request.users)?, &client.context.server.node);
    // A response without a change depends on the image alone.
    if !client.is_active_controller().await {
        return Err(not_controller());
    }
    let (image, mut response) = (node.image_arc(), ImportUsersResponse::default());
    let mut changes = Vec::new();
    for (user, credentials) in users {
        match plan(&image.security.users, &user, &credentials, request.replaces) {
            Some(of_user) => changes.extend(of_user),
            None => response.kept.push(user),
        }
    }
    if changes.is_empty() {
        return Ok((image.index, response));
    }
    // The request's secret is not used: its sender must not know that of the cluster.
    let command = AlterUsers::new(changes.clone(), &node.runtime.rng);
    let (index, _) = client.apply_command(0, Ok(Command::AlterUsers(command))).await?;
    changes.iter().for_each(|change| client.audit_change(&change.to_string()));
    Ok((index, response))
}

fn decode(encoded: &[u8]) -> Result<BTreeMap<String, Credentials>, RequestError> {
    let invalid = |message: &str| RequestError::new(ErrorCode::INVALID_REQUEST, message);
    if encoded.len() > REQUEST_BYTES_MAX {
        return Err(invalid(&format!("The users of a request have at most {REQUEST_BYTES_MAX} bytes.")));
    }
    let mut users = BTreeMap::<String, Credentials>::new();
    for change in AlterUsers::decode(encoded).map_err(|_| invalid("The users are malformed."))?.changes {
        let (Some(mechanism), Some(credential)) = (change.mechanism(), change.credential) else {
            return Err(invalid("Each user needs a credential of SCRAM-SHA-256 or SCRAM-SHA-512."));
        };
        credential.validate(&change.user).map_err(Rejection::from)?;
        if [&credential.stored_key, &credential.server_key]
            .iter()
            .any(|key| key.len() != mechanism.key_length())
        {
            let message = format!("A key of {mechanism} has {} bytes.", mechanism.key_length());
            return Err(RequestError::new(ErrorCode::UNACCEPTABLE_CREDENTIAL, message));
        }
        if users.entry(change.user).or_default().insert(mechanism, credential).is_some() {
            return Err(RequestError::new(
                ErrorCode::DUPLICATE_RESOURCE,
                "The request has a credential twice.",
            ));
        }
    }
    Ok(users)
}

/// Returns the changes of a user, or `None` if the user is kept. The credentials of two clusters are never mixed, because each
/// may have another password.
fn plan(users: &Users, user: &str, imported: &Credentials, replaces: bool) -> Option<Vec<CredentialChange>> {
    let stored = |mechanism| users.get(user, mechanism).map(|credential| &**credential);
    let different = ScramMechanism::VALUES.into_iter().filter(|one| stored(*one) != imported.get(one));
    let different: Vec<ScramMechanism> = different.collect();
    if !replaces && different.iter().any(|mechanism| stored(*mechanism).is_some()) {
        return different.iter().all(|mechanism| !imported.contains_key(mechanism)).then(Vec::new);
    }
    let change = |mechanism| CredentialChange::new(user, mechanism, imported.get(&mechanism).cloned());
    Some(different.into_iter().map(change).collect())
}
