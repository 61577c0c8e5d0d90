//! A drill writes nothing to the bucket, so its coordinators record their imports in a cluster config.

use quorate_protocol::{
    bodies::{
        IncrementalAlterConfigsRequest,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        text,
    },
    errors::ErrorCode,
};
use uuid::Uuid;

use super::shard::Shard;
use crate::{
    broker::bucket::backups::{BackupError, import_item},
    metadata::{
        command::ConfigOperation,
        configs::{keys::QUORATE_TIERED_DRILL_IMPORTS, resource_type::BROKER},
    },
};

pub(super) async fn record_import(shard: Shard<'_>, restore: Uuid) -> Result<(), BackupError> {
    let config = AlterableConfig::default()
        .with_name(text(QUORATE_TIERED_DRILL_IMPORTS.name))
        .with_config_operation(ConfigOperation::Append as i8)
        .with_value(Some(text(import_item(restore, shard.id.index))));
    let resource = AlterConfigsResource::default().with_resource_type(BROKER).with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = shard.backups.replication.controller.request(&request).await;
    let response = response.map_err(|error| BackupError::Unavailable(error.to_string()))?;
    let error =
        response.responses.iter().map(|result| ErrorCode(result.error_code)).find(|error| !error.is_none());
    error.map_or(Ok(()), |error| Err(error.into()))
}
