//! Requests of streams groups: seeds for the fuzz test, and topologies past the limits.

use bytes::BytesMut;
use quorate_core::protocol::{
    apis::ApiKey,
    bodies::{
        streams_group_heartbeat_request::{
            CopartitionGroup, Endpoint, KeyValue, Subtopology, TopicInfo, Topology,
        },
        streams_group_topology_description_update_request::{
            TopologyDescription, TopologyDescriptionNode, TopologyDescriptionSubtopology,
        },
        *,
    },
    errors::ErrorCode,
};

use super::{
    amplification::{ELEMENTS, call},
    corpus::encoded,
    node::Node,
    records::create_topic,
};

fn join(group: &str, subtopologies: Vec<Subtopology>) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest::default()
        .with_group_id(text(group))
        .with_member_id(text("member"))
        .with_rebalance_timeout_ms(60_000)
        .with_process_id(Some(text("process")))
        .with_topology(Some(Topology::default().with_subtopologies(subtopologies)))
        .with_active_tasks(Some(Vec::new()))
        .with_standby_tasks(Some(Vec::new()))
        .with_warmup_tasks(Some(Vec::new()))
}

fn reading(id: usize, topic: &str) -> Subtopology {
    Subtopology::default().with_subtopology_id(text(id.to_string())).with_source_topics(vec![text(topic)])
}

/// A subtopology that writes to the repartition topic `between`, and one that reads it.
fn repartitioning(topic: &str, partitions: i32) -> Vec<Subtopology> {
    let between = TopicInfo::default().with_name(text("between")).with_partitions(partitions);
    let copartitioned = CopartitionGroup::default().with_repartition_source_topics(vec![0]);
    let second = reading(1, topic).with_repartition_source_topics(vec![between]);
    vec![
        reading(0, topic).with_repartition_sink_topics(vec![text("between")]),
        second.with_copartition_groups(vec![copartitioned]),
    ]
}

pub(crate) fn seed(key: ApiKey, version: i16) -> Option<BytesMut> {
    Some(match key {
        ApiKey::STREAMS_GROUP_HEARTBEAT => {
            let request = join("streams", repartitioning("topic", 0))
                .with_user_endpoint(Some(Endpoint::default().with_host(text("host"))))
                .with_client_tags(Some(vec![KeyValue::default().with_key(text("zone"))]));
            encoded(&request, version)
        }
        ApiKey::STREAMS_GROUP_DESCRIBE => {
            encoded(&StreamsGroupDescribeRequest::default().with_group_ids(vec![text("streams")]), version)
        }
        ApiKey::STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE => {
            let nodes = vec![TopologyDescriptionNode::default().with_source_topics(vec![text("topic")])];
            let subtopologies = vec![TopologyDescriptionSubtopology::default().with_nodes(nodes)];
            let request = StreamsGroupTopologyDescriptionUpdateRequest::default()
                .with_group_id(text("streams"))
                .with_member_id(text("member"))
                .with_topology_description(TopologyDescription::default().with_subtopologies(subtopologies));
            encoded(&request, version)
        }
        _ => return None,
    })
}

/// [`call`] checks the memory of each request.
pub(crate) async fn topologies_past_their_limits(node: &Node) {
    create_topic(node, "source", 20).await;
    let many = |count| (0..count).map(|id| reading(id, "source")).collect();
    let long_id = vec![reading(0, "source").with_subtopology_id(text("x".repeat(30_000)))];
    for (name, subtopologies) in [("entries", many(30_000)), ("id", long_id)] {
        let response = call(node, &join(name, subtopologies)).await;
        assert_eq!(
            response.error_code,
            ErrorCode::STREAMS_INVALID_TOPOLOGY.0,
            "{name}: {:?}",
            response.error_message
        );
    }
    // Short topologies with too many tasks get an error or a status, and create no topic.
    for (name, subtopologies) in [("tasks", many(5000)), ("partitions", repartitioning("source", i32::MAX))] {
        let response = call(node, &join(name, subtopologies)).await;
        assert!(
            response.error_code != 0 || response.status.is_some_and(|status| !status.is_empty()),
            "{name}"
        );
        assert!(response.active_tasks.is_none_or(|tasks| tasks.is_empty()), "{name}");
    }
    assert!(node.started.broker().image().topic("between").is_none());

    assert_eq!(call(node, &join("large", many(1000))).await.error_code, 0);
    let groups = vec![text("large"); ELEMENTS];
    call(node, &StreamsGroupDescribeRequest::default().with_group_ids(groups)).await;
}
