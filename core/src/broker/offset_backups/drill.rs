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
    broker::bucket::backups::BackupError,
    metadata::{
        Image,
        command::ConfigOperation,
        configs::{items, keys::QUORATE_TIERED_DRILL_IMPORTS, resource_type::BROKER},
    },
};

fn item(restore: Uuid, shard: i32) -> String {
    format!("{:08x}:{shard}", restore.as_fields().0)
}

pub(in crate::broker) fn has_imported(image: &Image, restore: Uuid, shard: i32) -> bool {
    let imports = image.cluster_configs.get(QUORATE_TIERED_DRILL_IMPORTS.name);
    imports.is_some_and(|imports| items(imports).contains(&&*item(restore, shard)))
}

pub(super) async fn record_import(shard: Shard<'_>, restore: Uuid) -> Result<(), BackupError> {
    let config = AlterableConfig::default()
        .with_name(text(QUORATE_TIERED_DRILL_IMPORTS.name))
        .with_config_operation(ConfigOperation::Append as i8)
        .with_value(Some(text(item(restore, shard.id.index))));
    let resource = AlterConfigsResource::default().with_resource_type(BROKER).with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = shard.backups.replication.forward(&request).await.map_err(BackupError::Unavailable)?;
    let error =
        response.responses.iter().map(|result| ErrorCode(result.error_code)).find(|error| !error.is_none());
    error.map_or(Ok(()), |error| Err(error.into()))
}
