//! DescribeQuorum: the state of the metadata quorum, and the test whether a broker can reach the active controller.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use quorate_metadata::{
    report::NodeReport,
    switch::{Switch, SwitchStep},
};
use quorate_protocol::{
    bodies::{
        DescribeQuorumRequest, DescribeQuorumResponse, describe_quorum_request,
        describe_quorum_response::{PartitionData, ReplicaState},
        topic_name,
    },
    client::{Client, ClientError},
    errors::ErrorCode,
    tags::{TAG_HELD_VERSION, TAG_PROBLEM, TAG_REPORT, TAG_WARNING},
};

use super::metadata::topics_request;

/// Shorter than the timeout of other requests, as there may be more brokers to try.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(3);

/// A voter without contact for longer counts as missing.
const LAST_CONTACT_MS_MAX: i64 = 10_000;

/// Returns whether the active controller has lost its contact with a voter. Without a time and a problem, the backend does
/// not report the voter: a standby controller on etcd has no connection to the active one.
pub(crate) fn is_missing(voter: &ReplicaState, now_ms: i64) -> bool {
    match voter.last_fetch_timestamp {
        ..0 => voter.unknown_tagged_fields.contains_key(&TAG_PROBLEM),
        contact_ms => now_ms.saturating_sub(contact_ms) > LAST_CONTACT_MS_MAX,
    }
}

/// Returns the reason why a broker does not know the active controller; `None` if it does, or denies the request.
///
/// # Errors
/// The broker does not respond.
pub(crate) async fn missing_controller(client: &Client) -> Result<Option<String>, ClientError> {
    let quorum = match client.call(&describe_request(), DESCRIBE_TIMEOUT).await {
        // Kafka with ZooKeeper has no quorum. Unlike ApiVersions, Metadata also shows whether it requires a login.
        Err(error) if error.is_unsupported() => {
            let metadata = client.call(&topics_request(Some(Vec::new())), DESCRIBE_TIMEOUT).await?;
            return Ok((metadata.controller_id.0 < 0).then(|| "no broker is the controller".to_owned()));
        }
        quorum => quorum?,
    };
    Ok(metadata_partition(&quorum).err().filter(|_| !is_denied(&quorum)))
}

pub(crate) fn is_denied(quorum: &DescribeQuorumResponse) -> bool {
    ErrorCode(quorum.error_code) == ErrorCode::CLUSTER_AUTHORIZATION_FAILED
}

/// Returns one of Quorate's own tagged fields.
pub(crate) fn tagged_text(fields: &BTreeMap<i32, Bytes>, tag: i32) -> Option<String> {
    fields.get(&tag).map(|text| String::from_utf8_lossy(text).into_owned())
}

/// `None` from an earlier release, and from a node that is starting.
pub(crate) fn tagged_report(quorum: &DescribeQuorumResponse) -> Option<NodeReport> {
    NodeReport::from_bytes(quorum.unknown_tagged_fields.get(&TAG_REPORT)?)
}

/// Returns the warning of the active controller, and the advice for an unfinished switch or upgrade.
pub(crate) fn warnings(quorum: &DescribeQuorumResponse) -> impl Iterator<Item = String> {
    let switch = tagged_report(quorum).and_then(|report| switch_advice(&report.switch?));
    let held = tagged_text(&quorum.unknown_tagged_fields, TAG_HELD_VERSION);
    tagged_text(&quorum.unknown_tagged_fields, TAG_WARNING).into_iter().chain(switch).chain(held)
}

/// Recommends the next action for a switch that is not over.
pub(crate) fn switch_advice(switch: &Switch) -> Option<String> {
    let backend = &switch.target.backend;
    match switch.step {
        SwitchStep::Prepared => Some(format!(
            "the switch to {backend} is prepared. Complete it: quorate consensus switch --to {backend}; or end it: quorate \
             consensus cancel"
        )),
        SwitchStep::Barrier => Some(format!(
            "the switch to {backend} has passed its barrier, and the metadata cannot change until {backend} has a quorum"
        )),
        SwitchStep::Adopted => Some(format!(
            "the switch to {backend} is not finalized. Set consensus={backend} in the configuration of every node, and run: \
             quorate consensus finalize"
        )),
        SwitchStep::Preparing | SwitchStep::Finalized | SwitchStep::Cancelled | SwitchStep::Rehearsed => None,
    }
}

pub(crate) fn describe_request() -> DescribeQuorumRequest {
    let partition = describe_quorum_request::PartitionData::default().with_partition_index(0);
    let topic = describe_quorum_request::TopicData::default()
        .with_topic_name(topic_name("__cluster_metadata".to_owned()))
        .with_partitions(vec![partition]);
    DescribeQuorumRequest::default().with_topics(vec![topic])
}

/// The partition `__cluster_metadata-0` in a response.
///
/// # Errors
/// The error of a broker that does not know the active controller, with the condition that it waits for.
pub(crate) fn metadata_partition(quorum: &DescribeQuorumResponse) -> Result<&PartitionData, String> {
    let partition = quorum.topics.iter().flat_map(|topic| &topic.partitions).next();
    let partition = partition.ok_or("the response to DescribeQuorum contains no partition")?;
    if partition.error_code == ErrorCode::NONE.0 {
        return Ok(partition);
    }
    let message = partition.error_message.as_ref().map(ToString::to_string);
    let message = message.unwrap_or_else(|| ErrorCode(partition.error_code).to_string());
    let switch = tagged_report(quorum).and_then(|report| report.switch);
    Err(match switch.filter(|switch| switch.step == SwitchStep::Barrier).as_ref().and_then(switch_advice) {
        Some(barrier) => format!("{barrier}. {message}"),
        None => message,
    })
}
