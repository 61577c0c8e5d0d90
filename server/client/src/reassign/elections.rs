//! Elections of leaders that an operator requests (KIP-183, KIP-460).

use std::collections::BTreeMap;

use quorate_metadata::command::Election;
use quorate_protocol::{
    bodies::{ElectLeadersRequest, elect_leaders_request::TopicPartitions, topic_name},
    errors::ErrorCode,
};

use super::requests::{PARTITIONS_PER_REQUEST, check};
use crate::{
    Error,
    cluster::{AttemptError, CONTROLLER_TIMEOUT_MS, ClusterClient},
    offsets::TopicPartition,
};

/// Elects the leaders of `partitions`, which are grouped by topic. Returns those that have no suitable replica.
pub(crate) async fn elect(
    cluster: &mut ClusterClient,
    election: Election,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, ErrorCode>, Error> {
    let mut unavailable = BTreeMap::new();
    for partitions in partitions.chunks(PARTITIONS_PER_REQUEST) {
        let topics = partitions.chunk_by(|a, b| a.0 == b.0).filter_map(|partitions| {
            let topic = TopicPartitions::default().with_topic(topic_name(&partitions.first()?.0));
            Some(topic.with_partitions(partitions.iter().map(|(_, index)| *index).collect()))
        });
        let request = ElectLeadersRequest::default()
            .with_election_type(election as i8)
            .with_topic_partitions(Some(topics.collect()))
            .with_timeout_ms(CONTROLLER_TIMEOUT_MS);
        unavailable
            .extend(cluster.with_retries(async |cluster| send(cluster, election, &request).await).await?);
    }
    Ok(unavailable)
}

async fn send(
    cluster: &mut ClusterClient,
    election: Election,
    request: &ElectLeadersRequest,
) -> Result<Vec<(TopicPartition, ErrorCode)>, AttemptError> {
    let subject = match election {
        Election::Preferred => "the election of preferred leaders",
        Election::Unclean => "the unclean election",
    };
    let (response, mut unavailable) = (cluster.send_to_controller(request).await?, Vec::new());
    for topic in &response.replica_election_results {
        for result in &topic.partition_result {
            match ErrorCode(result.error_code) {
                error @ (ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE
                | ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE) => {
                    unavailable.push(((topic.topic.to_string(), result.partition_id), error));
                }
                _ => check(result.error_code, subject, result.error_message.as_deref())?,
            }
        }
    }
    check(response.error_code, subject, None).map(|()| unavailable)
}
