//! Reads the effective configs of a broker, and removes its registration.

use std::collections::BTreeMap;

use quorate_metadata::configs::resource_type::BROKER;
use quorate_protocol::{
    bodies::{BrokerId, UnregisterBrokerRequest},
    client::{Client, ClientError},
    errors::ErrorCode,
};

pub use crate::released::brokers::*;
use crate::{
    Error,
    cluster::{Change, ClusterClient, REQUEST_TIMEOUT, configs_request},
};

/// Returns the values of `keys` on broker `node`, to which `client` is connected.
pub async fn broker_configs(
    client: &Client,
    node: i32,
    keys: impl IntoIterator<Item = &'static str>,
) -> Result<BTreeMap<String, String>, Box<dyn std::error::Error>> {
    describe_configs(client, node, keys).await?.map_err(|error| match error {
        ErrorCode::INVALID_REQUEST => "another broker responds there".into(),
        error => format!("DescribeConfigs: {error}").into(),
    })
}

/// As [`broker_configs`], with the error code of the response.
pub(crate) async fn describe_configs(
    client: &Client,
    node: i32,
    keys: impl IntoIterator<Item = &'static str>,
) -> Result<Result<BTreeMap<String, String>, ErrorCode>, ClientError> {
    let request = configs_request(BROKER, [node], Some(&Vec::from_iter(keys)));
    let result = client.call(&request, REQUEST_TIMEOUT).await?.results.pop();
    let Some(result) = result else { return Ok(Err(ErrorCode::UNKNOWN_SERVER_ERROR)) };
    let configs = result.configs.into_iter();
    let values = configs.filter_map(|config| Some((config.name.to_string(), config.value?.to_string())));
    let error = ErrorCode(result.error_code);
    Ok(if error.is_none() { Ok(values.collect()) } else { Err(error) })
}

/// Removes the registration of a stopped broker.
pub async fn try_unregister(cluster: &mut ClusterClient, node: i32) -> Result<(), Error> {
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(node));
    let change = Change::new(cluster, format!("broker {node}"), ErrorCode::BROKER_ID_NOT_REGISTERED);
    change.send(cluster, &request, |response| (response.error_code, response.error_message)).await
}
