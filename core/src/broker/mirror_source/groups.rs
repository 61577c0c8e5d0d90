//! The types of a source's groups, their configs, and the start offsets of its share groups.

use std::sync::Arc;

use quorate_protocol::{
    bodies::{
        DescribeConfigsRequest, DescribeShareGroupOffsetsRequest,
        describe_configs_request::DescribeConfigsResource,
        describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
        describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup,
        list_groups_response::ListedGroup, text,
    },
    errors::ErrorCode,
};

use super::{client::SourceClient, error::SourceError};
use crate::{
    ids::NodeId,
    metadata::configs::{Configs, Source, resource_type},
};

/// The keys and values of one group. Only the name of a dead-letter topic is long.
const CONFIG_BYTES_MAX: usize = 4 << 10;

/// The types of groups, as far as a mirror treats them differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum GroupKind {
    /// Has committed offsets. Its configs are not copied.
    Consumer,
    /// Has committed offsets and configs.
    Streams,
    /// Has start offsets and configs.
    Share,
}

impl GroupKind {
    pub(crate) fn of(group: &ListedGroup) -> Self {
        let is = |name: &str| group.group_type.eq_ignore_ascii_case(name);
        if is("share") || (group.group_type.is_empty() && group.protocol_type.as_str() == "share") {
            Self::Share
        } else if is("streams") {
            Self::Streams
        } else {
            Self::Consumer
        }
    }

    /// Returns whether a group config is copied for this type.
    pub(crate) fn has_config(self, key: &str) -> bool {
        match self {
            Self::Consumer => false,
            Self::Streams => key.starts_with("streams."),
            Self::Share => key.starts_with("share.") || key.starts_with("errors.deadletterqueue."),
        }
    }
}

impl SourceClient {
    /// Describes all start offsets of share groups that `broker` coordinates.
    pub(crate) async fn share_offsets(
        &self,
        broker: NodeId,
        groups: &[Arc<str>],
    ) -> Result<Vec<DescribeShareGroupOffsetsResponseGroup>, SourceError> {
        let group =
            |id: &Arc<str>| DescribeShareGroupOffsetsRequestGroup::default().with_group_id(text(&**id));
        let request =
            DescribeShareGroupOffsetsRequest::default().with_groups(groups.iter().map(group).collect());
        Ok(self.call(&self.broker(broker).await?, &request).await?.groups)
    }

    /// Returns for each group, in order, the configs of its type that the group or the source's brokers set.
    pub(crate) async fn group_configs(
        &self,
        groups: &[(Arc<str>, GroupKind)],
    ) -> Result<Vec<Result<Configs, ErrorCode>>, SourceError> {
        let resources = groups.iter().map(|(id, _)| {
            DescribeConfigsResource::default()
                .with_resource_type(resource_type::GROUP)
                .with_resource_name(text(&**id))
                .with_configuration_keys(None)
        });
        let request = DescribeConfigsRequest::default().with_resources(resources.collect());
        let results = self.call(&self.any_broker().await?, &request).await?.results;
        let described = groups.iter().map(|(id, kind)| {
            let result = results.iter().find(|result| result.resource_name.as_str() == &**id);
            let result = result.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
            let set = result.configs.iter().filter(|config| config.config_source != Source::Default as i8);
            let set = set.filter(|config| kind.has_config(&config.name));
            let set = set.filter_map(|config| Some((&config.name, config.value.as_ref()?)));
            let bytes: usize = set.clone().map(|(key, value)| key.len() + value.len()).sum();
            match ErrorCode(result.error_code) {
                ErrorCode::NONE if bytes > CONFIG_BYTES_MAX => Err(ErrorCode::INVALID_CONFIG),
                ErrorCode::NONE => Ok(set.map(|(key, value)| (key.to_string(), value.to_string())).collect()),
                error => Err(error),
            }
        });
        Ok(described.collect())
    }
}
