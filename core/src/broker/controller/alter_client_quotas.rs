//! AlterClientQuotas (KIP-546), forwarded to the active controller.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        AlterClientQuotasRequest, AlterClientQuotasResponse, alter_client_quotas_request,
        alter_client_quotas_response::{EntityData, EntryData},
        text,
    },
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
        Command,
        security::{AlterQuotas, QuotaEntity, QuotaKey},
        version::MetadataVersion,
    },
    security::quota::{
        order,
        wire::{self, InvalidQuota},
    },
};

pub(super) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::ALTER_CLIENT_QUOTAS,
    versions: 0..=1,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Cluster(ClusterOperation::AlterConfigs),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<AlterClientQuotasRequest>(),
};

impl Forwarded for AlterClientQuotasRequest {
    const SINCE: Option<MetadataVersion> = Some(MetadataVersion::Security);

    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let entities: Vec<_> = request.entries.iter().map(|entry| wire::entity(&entry.entity)).collect();
        let repeated = &duplicates(entities.iter().flatten());
        let parts =
            request.entries.iter().zip(&entities).enumerate().map(|(part, (entry, entity))| async move {
                let entity = entity.as_ref().map_err(invalid)?;
                if repeated.contains(entity) {
                    return Err(invalid(&InvalidQuota::DuplicateEntity));
                }
                let changes = wire::changes(entity, &entry.ops).map_err(|error| invalid(&error))?;
                if request.validate_only || changes.is_empty() {
                    return Ok(None);
                }
                alter(client, part, entity, &changes).await.map(Some)
            });
        let results: Vec<Result<Option<LogIndex>, RequestError>> = run_parts(parts).await;
        let index = results.iter().filter_map(|result| *result.as_ref().ok()?).max();
        let entries = request.entries.iter().zip(results).map(|(entry, result)| {
            // Of an entity type that is given twice, the last name counts.
            let parts = BTreeMap::from_iter(entry.entity.iter().map(|part| (&part.entity_type, part)));
            response(parts.into_values(), result.err().as_ref())
        });
        // An entity that the request names twice has one result.
        let mut names = BTreeSet::new();
        let name = |part: &EntityData| (part.entity_type.clone(), part.entity_name.clone());
        let unique = entries.filter(|entry| names.insert(entry.entity.iter().map(name).collect::<Vec<_>>()));
        let mut entries = Vec::from_iter(unique);
        order::sort_results(&mut entries);
        ControllerResponse { body: AlterClientQuotasResponse::default().with_entries(entries), index }
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        let entries = self.entries.iter().map(|entry| response(&entry.entity, Some(error)));
        AlterClientQuotasResponse::default().with_entries(entries.collect())
    }
}

async fn alter(
    client: &ClientRequest<'_>,
    part: usize,
    entity: &QuotaEntity,
    changes: &[(QuotaKey, Option<f64>)],
) -> Result<LogIndex, RequestError> {
    let plan = || Ok(((), Command::AlterQuotas(AlterQuotas::new(entity, changes.iter().copied()))));
    let (index, _) = client.apply(part, plan(), |_| plan()).await?;
    for (key, value) in changes {
        client.audit_change(&match value {
            Some(value) => format!("set {}={value} for {entity}", key.name()),
            None => format!("deleted {} for {entity}", key.name()),
        });
    }
    Ok(index)
}

fn invalid(error: &InvalidQuota) -> RequestError {
    RequestError::new(error.code(), error.to_string())
}

fn response<'a>(
    parts: impl IntoIterator<Item = &'a alter_client_quotas_request::EntityData>,
    error: Option<&RequestError>,
) -> EntryData {
    let entity = parts.into_iter().map(|part| {
        EntityData::default()
            .with_entity_type(part.entity_type.clone())
            .with_entity_name(part.entity_name.clone())
    });
    EntryData::default()
        .with_entity(entity.collect())
        .with_error_code(error.map_or(0, |error| error.code.0))
        .with_error_message(error.map(|error| text(&error.message)))
}
