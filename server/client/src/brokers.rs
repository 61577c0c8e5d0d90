//! Reads the effective configs of a broker, and removes its registration.

use std::{collections::BTreeMap, error::Error};

use quorate_metadata::configs::resource_type::BROKER;
use quorate_protocol::{
    bodies::{
        BrokerId, DescribeConfigsRequest, UnregisterBrokerRequest,
        describe_configs_request::DescribeConfigsResource, text,
    },
    client::Client,
    errors::ErrorCode,
};

use crate::cluster::{Change, ClusterClient, REQUEST_TIMEOUT};

/// Returns the values of `keys` on broker `node`, to which `client` is connected.
pub async fn broker_configs(
    client: &Client,
    node: i32,
    keys: impl IntoIterator<Item = &'static str>,
) -> Result<BTreeMap<String, String>, Box<dyn Error>> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(text(node.to_string()))
        .with_configuration_keys(Some(keys.into_iter().map(text).collect()));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let result = client.call(&request, REQUEST_TIMEOUT).await?.results.pop();
    let result = result.ok_or("the response to DescribeConfigs is empty")?;
    match ErrorCode(result.error_code) {
        ErrorCode::NONE => {}
        ErrorCode::INVALID_REQUEST => return Err("another broker responds there".into()),
        error => return Err(format!("DescribeConfigs: {error}").into()),
    }
    let configs = result.configs.into_iter();
    Ok(configs.filter_map(|config| Some((config.name.to_string(), config.value?.to_string()))).collect())
}

/// Removes the registration of a stopped broker.
pub async fn unregister(cluster: &mut ClusterClient, node: i32) -> Result<(), String> {
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(node));
    let change = Change::new(cluster, format!("broker {node}"), ErrorCode::BROKER_ID_NOT_REGISTERED);
    change.send(cluster, &request, |response| (response.error_code, response.error_message)).await
}
