//! Refuses to switch tiering off while that would delete records within the local retention. The broker that receives the request
//! checks this, because a controller does not reach the leaders.

use quorate_protocol::{
    bodies::{AlterConfigsRequest, incremental_alter_configs_request::AlterConfigsResource},
    errors::ErrorCode,
};

use super::partitions::find_named_topic;
use crate::{
    broker::Broker,
    controller::RequestError,
    metadata::{
        command::ConfigOperation,
        configs::{
            keys::topic::{REMOTE_LOG_COPY_DISABLE, REMOTE_STORAGE_ENABLE},
            resource_type::TOPIC,
        },
    },
    security::authorizer::{Caller, Operation},
};

/// Checks a resource of IncrementalAlterConfigs.
pub(super) async fn check_changes(
    broker: &Broker,
    caller: &Caller,
    resource: &AlterConfigsResource,
) -> Result<(), RequestError> {
    let disables = resource.configs.iter().any(|config| {
        let is_set = i32::from(config.config_operation) == i32::from(ConfigOperation::Set);
        *config.name == *REMOTE_STORAGE_ENABLE.name && !(is_set && is_true(config.value.as_deref()))
    });
    if resource.resource_type == TOPIC && disables {
        check(broker, caller, &resource.resource_name).await
    } else {
        Ok(())
    }
}

/// Checks AlterConfigs, which removes the configs that it does not name.
pub(super) async fn check_replacement(
    broker: &Broker,
    caller: &Caller,
    request: &AlterConfigsRequest,
) -> Result<(), RequestError> {
    for resource in request.resources.iter().filter(|resource| resource.resource_type == TOPIC) {
        if !resource
            .configs
            .iter()
            .any(|config| *config.name == *REMOTE_STORAGE_ENABLE.name && is_true(config.value.as_deref()))
        {
            check(broker, caller, &resource.resource_name).await?;
        }
    }
    Ok(())
}

fn is_true(value: Option<&str>) -> bool {
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

async fn check(broker: &Broker, caller: &Caller, name: &str) -> Result<(), RequestError> {
    let image = broker.image_arc();
    // The controller rejects a request for any other topic.
    let Ok(topic) = find_named_topic(&image, &caller.unaudited(), Operation::AlterConfigs, name) else {
        return Ok(());
    };
    if image.tiered.epoch(topic.id).is_none() {
        return Ok(());
    }
    let Some(conflict) = broker.find_disable_conflict(&topic).await else { return Ok(()) };
    let message = format!(
        "The end of tiering would delete records that only the bucket can supply to all its replicas: {conflict}. To keep them and stop \
         the uploads, set {}=true. To give them up, first run 'quorate topic delete-records' up to that offset.",
        REMOTE_LOG_COPY_DISABLE.name
    );
    Err(RequestError::new(ErrorCode::INVALID_CONFIG, message))
}
