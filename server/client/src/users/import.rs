//! Sends the SCRAM keys of another cluster's users to this one.

use prost::Message as _;
use quorate_metadata::{
    security::{AlterUsers, CredentialChange, Users},
    version::MetadataVersion,
};
use quorate_protocol::mirror::ImportUsersRequest;

use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT},
};

/// The number that a request can hold with the longest names and salts.
const USERS_PER_REQUEST: usize = 50;

/// Returns the names of the users that were kept with their other keys. A repetition changes nothing.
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
        kept.extend(imported.await.map_err(|error| {
            error.map(|problem| match number * USERS_PER_REQUEST {
                0 => problem,
                done => {
                    format!("{problem}; the first {done} users are done, and a repetition imports the others")
                }
            })
        })?);
    }
    Ok(kept)
}
