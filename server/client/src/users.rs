//! Lists, sets, imports and deletes the SCRAM credentials of users.

pub(crate) mod export_file;

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use quorate_consensus::runtime::Rng;
use quorate_metadata::{
    security::{AlterUsers, CredentialChange, ScramMechanism, Users},
    version::MetadataVersion,
};
use quorate_protocol::{
    bodies::{
        AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
        alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion},
        text,
    },
    errors::ErrorCode,
    mirror::ImportUsersRequest,
};
use quorate_security::{Secret, sasl::scram::salted_password};

pub use crate::released::users::*;
use crate::{
    Error,
    cluster::{AttemptError, Change, ClusterClient, REQUEST_TIMEOUT},
};

/// Twice the minimum of RFC 7677. A client computes them for every connection.
const ITERATIONS: u16 = 8192;
/// More than any password.
pub(crate) const PASSWORD_BYTES_MAX: usize = 4096;
/// The number that a request can hold with the longest names and salts.
const USERS_PER_REQUEST: usize = 50;

/// Accepts a password that a client file can hold. The error does not repeat it.
pub fn parse_password(text: &str) -> Result<Secret, String> {
    let fault = match text {
        "" => "is empty",
        _ if text.len() > PASSWORD_BYTES_MAX => "is too long",
        _ if text.contains(char::is_control) => "must be one line without control characters",
        _ if text.trim() != text => "begins or ends with a blank, which client files lose",
        _ => return Ok(Secret::new(text)),
    };
    Err(format!("the password {fault}"))
}

/// Returns 128 random bits as text that no shell or file format needs to quote.
pub fn generate_password(rng: &Rng) -> Secret {
    Secret::new(format!("{:032x}", u128::from_be_bytes(rng.bytes())))
}

/// Hashes a password with a new salt.
pub fn hash_password(
    rng: &Rng,
    user: &str,
    mechanism: ScramMechanism,
    password: &Secret,
) -> ScramCredentialUpsertion {
    let salt: [u8; 32] = rng.bytes();
    let salted = salted_password(mechanism, password.expose(), &salt, ITERATIONS.into());
    ScramCredentialUpsertion::default()
        .with_name(text(user))
        .with_mechanism(mechanism.code())
        .with_iterations(ITERATIONS.into())
        .with_salt(Bytes::copy_from_slice(&salt))
        .with_salted_password(Bytes::copy_from_slice(&salted))
}

/// Returns the mechanisms of all users.
pub async fn list(
    cluster: &mut ClusterClient,
) -> Result<BTreeMap<String, Vec<ScramMechanism>>, AttemptError> {
    let response = cluster.send(&DescribeUserScramCredentialsRequest::default().with_users(None)).await?;
    AttemptError::check(ErrorCode(response.error_code), "users", response.error_message.as_deref())?;
    let users = response.results.into_iter().map(|result| {
        let mechanisms =
            result.credential_infos.iter().filter_map(|info| ScramMechanism::from_code(info.mechanism));
        (result.user.to_string(), mechanisms.collect())
    });
    Ok(users.collect())
}

/// Creates or replaces the credentials of a user in one change. The password itself is not sent.
pub async fn try_set_password(
    cluster: &mut ClusterClient,
    user: &str,
    mechanisms: &[ScramMechanism],
    password: &Secret,
) -> Result<(), Error> {
    let hashes =
        mechanisms.iter().map(|mechanism| hash_password(&cluster.runtime.rng, user, *mechanism, password));
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(hashes.collect());
    alter(cluster, user, &request).await
}

/// Deletes the credentials of a user in one change.
pub async fn try_delete(
    cluster: &mut ClusterClient,
    user: &str,
    mechanisms: &[ScramMechanism],
) -> Result<(), Error> {
    let deletion = ScramCredentialDeletion::default().with_name(text(user));
    let deletions = mechanisms.iter().map(|mechanism| deletion.clone().with_mechanism(mechanism.code()));
    alter(cluster, user, &AlterUserScramCredentialsRequest::default().with_deletions(deletions.collect()))
        .await
}

/// Sends the SCRAM keys of another cluster's users. Returns the names of those that were kept with their other keys. A
/// repetition changes nothing.
pub(crate) async fn import(
    cluster: &mut ClusterClient,
    users: &Users,
    replaces: bool,
) -> Result<Vec<String>, Error> {
    let (names, mut kept) = (users.names().collect::<Vec<_>>(), Vec::new());
    for (number, names) in names.chunks(USERS_PER_REQUEST).enumerate() {
        let changes = names.iter().flat_map(|name| {
            let credentials = users.credentials(name).iter();
            credentials
                .map(|(mechanism, keys)| CredentialChange::new(name, *mechanism, Some((**keys).clone())))
        });
        let mut request = ImportUsersRequest::default();
        request.users = AlterUsers { changes: changes.collect(), secret: None }.encode_to_vec().into();
        request.replaces = replaces;
        let imported = cluster.with_retries(async |cluster| {
            let response = cluster.send_own(&request, MetadataVersion::Mirrors, REQUEST_TIMEOUT).await?;
            AttemptError::check(response.error, "the users", response.message.as_deref())?;
            Ok(response.kept)
        });
        let add_progress = |problem| match number * USERS_PER_REQUEST {
            0 => problem,
            done => {
                format!("{problem}; the first {done} users are done, and a repetition imports the others")
            }
        };
        kept.extend(imported.await.map_err(|error| error.map(add_progress))?);
    }
    Ok(kept)
}

async fn alter(
    cluster: &mut ClusterClient,
    user: &str,
    request: &AlterUserScramCredentialsRequest,
) -> Result<(), Error> {
    let change = Change::new(cluster, format!("user '{user}'"), ErrorCode::RESOURCE_NOT_FOUND);
    let altered = change.send(cluster, request, |mut response| match response.results.pop() {
        Some(result) => (result.error_code, result.error_message),
        None => (ErrorCode::UNKNOWN_SERVER_ERROR.0, None),
    });
    altered.await
}
