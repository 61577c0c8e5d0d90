//! DescribeConfigs and IncrementalAlterConfigs, for any type of resource.

use quorate_protocol::{
    bodies::{
        DescribeConfigsRequest, IncrementalAlterConfigsRequest,
        describe_configs_request::DescribeConfigsResource,
        incremental_alter_configs_request::AlterConfigsResource, text,
    },
    errors::ErrorCode,
};

use super::{client::ClusterClient, error::AttemptError};

/// Requests `keys`, or all configs, of resources of one type.
pub(crate) fn configs_request(
    resource_type: i8,
    names: impl IntoIterator<Item: ToString>,
    keys: Option<&[&str]>,
) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(resource_type)
        .with_configuration_keys(keys.map(|keys| keys.iter().copied().map(text).collect()));
    let resources = names.into_iter().map(|name| resource.clone().with_resource_name(text(name.to_string())));
    DescribeConfigsRequest::default().with_resources(resources.collect())
}

/// Sends changes to the controller. `subject` describes the resource of an error by its name.
pub(crate) async fn alter_configs(
    cluster: &mut ClusterClient,
    resources: Vec<AlterConfigsResource>,
    subject: fn(&str) -> String,
) -> Result<(), AttemptError> {
    let request = IncrementalAlterConfigsRequest::default().with_resources(resources);
    cluster.send_to_controller(&request).await?.responses.iter().try_for_each(|result| {
        let subject = subject(&result.resource_name);
        AttemptError::check(ErrorCode(result.error_code), &subject, result.error_message.as_deref())
    })
}
