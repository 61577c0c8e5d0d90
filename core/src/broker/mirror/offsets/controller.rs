//! The requests of an import to the active controller.

use quorate_protocol::{
    bodies::{
        IncrementalAlterConfigsRequest,
        incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        text,
    },
    errors::ErrorCode,
};

use crate::{
    broker::{
        internal_topics,
        mirror::group_configs::{Change, operation},
        mirror_source::printable,
        replication::Replication,
        topic_creation::{CreationError, create_topic},
    },
    metadata::{
        configs::{keys, resource_type},
        internal_topics::CONSUMER_OFFSETS,
    },
};

/// No client may have requested a coordinator yet.
pub(super) async fn create_offsets_topic(replication: &Replication) -> Result<(), String> {
    let created =
        create_topic(replication, internal_topics::creation(&replication.node, CONSUMER_OFFSETS)).await;
    created.map_err(|error| match error {
        CreationError::Refused(reason) => {
            format!("{reason}; start more brokers, or set {}", keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name)
        }
        error => error.to_string(),
    })
}

pub(super) async fn alter_group_configs(
    replication: &Replication,
    groups: &[(&str, Vec<Change>)],
) -> Result<(), String> {
    let config = |(key, value): &Change| {
        AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(operation(value.as_ref()))
            .with_value(value.as_deref().map(text))
    };
    let resources = groups.iter().map(|(group, changes)| {
        AlterConfigsResource::default()
            .with_resource_type(resource_type::GROUP)
            .with_resource_name(text(*group))
            .with_configs(changes.iter().map(config).collect())
    });
    let request = IncrementalAlterConfigsRequest::default().with_resources(resources.collect());
    let results =
        replication.controller.request(&request).await.map_err(|error| error.to_string())?.responses;
    let Some(failed) = results.iter().find(|result| !ErrorCode(result.error_code).is_none()) else {
        return Ok(());
    };
    let reason = failed.error_message.as_deref().unwrap_or_default();
    Err(printable(&format!("group '{}': {} {reason}", failed.resource_name, ErrorCode(failed.error_code))))
}
