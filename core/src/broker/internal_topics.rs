//! The partitions, replicas and configs that this broker's settings give to the topics of the coordinators.

use quorate_protocol::bodies::{
    create_topics_request::{CreatableTopic, CreatableTopicConfig},
    text, topic_name,
};

use super::{node::NodeContext, settings::InternalTopicSettings};
use crate::metadata::{
    configs::keys,
    internal_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE},
};

/// Returns the request for an internal topic, with the configs that Kafka gives it.
pub(crate) fn creation(node: &NodeContext, name: &str) -> CreatableTopic {
    let (settings, own_configs): (_, &[_]) = match name {
        CONSUMER_OFFSETS => (
            node.settings(InternalTopicSettings::of_offsets),
            &[(keys::topic::COMPRESSION_TYPE.name, "producer")],
        ),
        SHARE_GROUP_STATE => (
            node.settings(|values| InternalTopicSettings::of_share_state(values, &node.config.file)),
            &[(keys::topic::COMPRESSION_TYPE.name, "producer"), (keys::topic::RETENTION_MS.name, "-1")],
        ),
        _ => (
            node.settings(|values| InternalTopicSettings::of_transactions(values, &node.config.file)),
            &[
                (keys::topic::COMPRESSION_TYPE.name, "uncompressed"),
                (keys::topic::UNCLEAN_LEADER_ELECTION_ENABLE.name, "false"),
            ],
        ),
    };
    let config = |name, value: &str| {
        CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
    };
    let mut configs = vec![
        config(
            keys::topic::CLEANUP_POLICY.name,
            if name == SHARE_GROUP_STATE { "delete" } else { "compact" },
        ),
        config(keys::topic::SEGMENT_BYTES.name, &settings.segment_bytes.to_string()),
    ];
    configs.extend(own_configs.iter().map(|&(name, value)| config(name, value)));
    configs.extend(
        settings.min_isr.map(|count| config(keys::topic::MIN_INSYNC_REPLICAS.name, &count.to_string())),
    );
    CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(settings.partitions)
        .with_replication_factor(settings.replication_factor)
        .with_configs(configs)
}
