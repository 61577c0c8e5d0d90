//! An admin client that configures one new group after the other. No other change overwrites these, so every acknowledged
//! one must remain in the metadata.

use std::time::Duration;

use quorate_core::{
    metadata::configs::resource_type::GROUP,
    protocol::{
        bodies::{
            IncrementalAlterConfigsRequest,
            incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
            text,
        },
        errors::ErrorCode,
    },
};

use super::{ClusterClient, REQUEST_TIMEOUT, SharedHistory};

pub(super) async fn run(mut client: ClusterClient, history: SharedHistory) {
    while !history.lock().is_calm() {
        // Short pauses make some requests meet a barrier.
        client.clock.sleep(Duration::from_millis(1 + client.rng.below(40 * client.slowness.pow(2)))).await;
        let group = client.rng.uuid().to_string();
        match configure(&mut client, &group).await {
            Some(ErrorCode::NONE) => history.lock().configured_groups.push(group),
            Some(ErrorCode::REQUEST_TIMED_OUT) | None => {}
            Some(error) => {
                history.lock().report(41, format!("a valid change of a config fails with {error}"))
            }
        }
    }
}

async fn configure(client: &mut ClusterClient, group: &str) -> Option<ErrorCode> {
    let config = AlterableConfig::default()
        .with_name(text("consumer.session.timeout.ms"))
        .with_value(Some(text("50000")));
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP)
        .with_resource_name(text(group))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let broker = client.any_broker().await?;
    let response = broker.call(&request, REQUEST_TIMEOUT).await;
    let response = response.inspect_err(|_| client.disconnect(broker.endpoint())).ok()?;
    Some(ErrorCode(response.responses.first()?.error_code))
}
