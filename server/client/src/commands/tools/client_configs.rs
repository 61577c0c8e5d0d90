//! `kafka-configs` for users, client ids and addresses: quotas and SCRAM credentials.

use bytes::Bytes;
use quorate_metadata::security::{EntityName, QuotaEntity, QuotaKey, ScramCredential, ScramMechanism};
use quorate_protocol::{
    bodies::{
        AlterUserScramCredentialsRequest, DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest,
        alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion},
        describe_client_quotas_request::ComponentData,
        describe_client_quotas_response::EntryData,
        describe_user_scram_credentials_request::UserName,
        text,
    },
    errors::ErrorCode,
    java_hash::{of_string, sort_as_hash_map},
};
use quorate_security::sasl::scram::salted_password;

use super::{
    admin::{Node, call, check},
    format::{FITTED_BUCKETS, combined_hash, decimal, joined, sort_by_name_hash},
    options::{Outcome, number, usage},
};
use crate::{Error, cluster::ClusterClient, quotas};

/// An entity type, and a name. The empty name is the default entity, and `None` selects all.
pub(super) type Entity<'a> = (&'a str, Option<&'a str>);
/// Keys with their new values. `None` deletes one.
pub(super) type Changes = Vec<(String, Option<String>)>;

/// The names of the entity types on the command line, in requests, and in the output.
const TYPES: [(&str, &str, &str); 3] =
    [("users", "user", "user-principal"), ("clients", "client-id", "client-id"), ("ips", "ip", "ip")];

pub(super) async fn describe(cluster: &mut ClusterClient, entities: &[Entity<'_>]) -> Result<(), Error> {
    let mut entries = quotas_of(cluster, entities).await?;
    sort_as_hash_map(&mut entries, FITTED_BUCKETS, |entry| {
        let parts = entry.entity.iter();
        let hashes =
            parts.map(|part| of_string(&part.entity_type) ^ part.entity_name.as_deref().map_or(0, of_string));
        combined_hash(&[hashes.fold(0, i32::wrapping_add)])
    });
    for mut entry in entries {
        let parts = TYPES.iter().filter_map(|(_, kind, title)| {
            let part = entry.entity.iter().find(|part| part.entity_type.as_str() == *kind)?;
            let name = part.entity_name.as_ref();
            Some(name.map_or_else(|| format!("the default {title}"), |name| format!("{title} '{name}'")))
        });
        let entity = joined(parts, ", ");
        sort_by_name_hash(&mut entry.values, FITTED_BUCKETS, |quota| &quota.key);
        let values = entry.values.iter().map(|quota| format!("{}={}", quota.key, decimal(quota.value)));
        outputln!("Quota configs for {entity} are {}", joined(values, ", "));
    }
    match *entities {
        [("users", name)] if name != Some("") => describe_credentials(cluster, name).await,
        _ => Ok(()),
    }
}

async fn quotas_of(cluster: &mut ClusterClient, entities: &[Entity<'_>]) -> Result<Vec<EntryData>, Error> {
    let components = entities.iter().filter_map(|&(kind, name)| {
        let kind = TYPES.iter().find(|known| known.0 == kind)?.1;
        let component = ComponentData::default().with_entity_type(text(kind));
        // The match types are: this name, the default entity, any entity.
        Some(match name {
            Some("") => component.with_match_type(1).with_match(None),
            Some(name) => component.with_match_type(0).with_match(Some(text(name))),
            None => component.with_match_type(2).with_match(None),
        })
    });
    let request =
        DescribeClientQuotasRequest::default().with_components(components.collect()).with_strict(true);
    let response = call(cluster, Node::Any, &request).await?;
    check(response.error_code, response.error_message.as_deref())?;
    Ok(response.entries.unwrap_or_default())
}

async fn describe_credentials(cluster: &mut ClusterClient, user: Option<&str>) -> Result<(), Error> {
    let users = user.map(|name| vec![UserName::default().with_name(text(name))]);
    let response =
        call(cluster, Node::Any, &DescribeUserScramCredentialsRequest::default().with_users(users)).await?;
    check(response.error_code, response.error_message.as_deref())?;
    for result in
        response.results.iter().filter(|result| result.error_code != ErrorCode::RESOURCE_NOT_FOUND.0)
    {
        check(result.error_code, result.error_message.as_deref())?;
        let credentials = result.credential_infos.iter().map(|info| {
            let mechanism = ScramMechanism::from_code(info.mechanism).map_or("UNKNOWN", ScramMechanism::name);
            format!("{mechanism}=iterations={}", info.iterations)
        });
        outputln!(
            "SCRAM credential configs for user-principal '{}' are {}",
            result.user,
            joined(credentials, ", ")
        );
    }
    Ok(())
}

pub(super) async fn alter(
    cluster: &mut ClusterClient,
    entities: &[Entity<'_>],
    changes: &Changes,
) -> Outcome {
    if changes.iter().all(|(key, _)| ScramMechanism::from_name(key).is_some()) {
        return match *entities {
            [("users", Some(user))] if !user.is_empty() => alter_credentials(cluster, user, changes).await,
            _ => usage("only a user with a name, and without a client id, has SCRAM credentials"),
        };
    }
    let current = quotas_of(cluster, entities).await?;
    let mut quotas = Vec::new();
    for (name, value) in changes {
        let Some(key) = QuotaKey::from_name(name) else {
            let keys = joined(QuotaKey::VALUES, ", ");
            return usage(format!("'{name}' is no quota: use {keys}, or change only SCRAM credentials"));
        };
        if value.is_none()
            && current.iter().flat_map(|entry| &entry.values).all(|quota| quota.key.as_str() != name)
        {
            return usage(format!("Invalid config(s): {name}"));
        }
        quotas.push((key, value.as_ref().map(|value| number(name, value)).transpose()?));
    }
    let [user, client_id, ip] = TYPES.map(|(kind, ..)| {
        let name = entities.iter().find(|entity| entity.0 == kind)?.1?;
        Some(if name.is_empty() { EntityName::Default } else { EntityName::Named(name.into()) })
    });
    Ok(quotas::try_alter(cluster, &QuotaEntity { user, client_id, ip }, quotas).await?)
}

async fn alter_credentials(cluster: &mut ClusterClient, user: &str, changes: &Changes) -> Outcome {
    let mut request = AlterUserScramCredentialsRequest::default();
    for (key, value) in changes {
        let Some(mechanism) = ScramMechanism::from_name(key) else { continue };
        let Some(value) = value else {
            let deletion = ScramCredentialDeletion::default().with_name(text(user));
            request.deletions.push(deletion.with_mechanism(mechanism.code()));
            continue;
        };
        let Some((iterations, password)) = parse_credential(value) else {
            let (min, max) = ScramCredential::ITERATIONS.into_inner();
            return usage(format!(
                "write {key}=[password=TEXT] or {key}=[iterations=N,password=TEXT], N from {min} to {max}"
            ));
        };
        let salt: [u8; 32] = cluster.runtime.rng.bytes();
        let salted = salted_password(mechanism, password, &salt, iterations);
        request.upsertions.push(
            ScramCredentialUpsertion::default()
                .with_name(text(user))
                .with_mechanism(mechanism.code())
                .with_iterations(iterations.cast_signed())
                .with_salt(Bytes::copy_from_slice(&salt))
                .with_salted_password(Bytes::copy_from_slice(&salted)),
        );
    }
    let results = call(cluster, Node::Controller, &request).await?.results;
    Ok(results.iter().try_for_each(|result| check(result.error_code, result.error_message.as_deref()))?)
}

/// Returns the iterations, by default the minimum, and the password.
pub(super) fn parse_credential(text: &str) -> Option<(u32, &str)> {
    let (count, rest) =
        text.strip_prefix("iterations=").map_or(Some(("-1", text)), |rest| rest.split_once(','))?;
    let iterations = if count == "-1" { *ScramCredential::ITERATIONS.start() } else { count.parse().ok()? };
    let password = rest.strip_prefix("password=")?;
    (ScramCredential::ITERATIONS.contains(&iterations) && !password.is_empty())
        .then_some((iterations, password))
}
