//! ElectLeaders (KIP-460, KIP-183), forwarded to the active controller.

use std::{collections::BTreeMap, sync::Arc};

use quorate_protocol::{
    apis::{ApiKey, ClusterOperation, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        ElectLeadersRequest, ElectLeadersResponse, WithNulls as _,
        elect_leaders_response::{PartitionResult, ReplicaElectionResult},
        text, topic_name,
    },
    errors::ErrorCode,
};

use super::{
    client_request::ClientRequest,
    forwarded::{Forwarded, ForwardedHandler},
    request::{ControllerResponse, unexpected_result},
};
use crate::{
    controller::{RequestError, RequestedElection, needed_elections, plan_elections},
    ids::LogIndex,
    metadata::{CommandOutput, apply::ElectionError, command::Election},
};

pub(super) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::ELECT_LEADERS,
    versions: 0..=2,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Cluster(ClusterOperation::Alter),
    pipelining: Pipelining::None,
    startup: StartupWait::None,
    handler: ForwardedHandler::of::<ElectLeadersRequest>(),
};

/// Exceeds the size of a partition in an entry of the metadata log, and limits the elections of one entry.
const PARTITION_BYTES: usize = 80;

impl Forwarded for ElectLeadersRequest {
    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let Ok(election) = Election::try_from(i32::from(request.election_type)) else {
            let body = ElectLeadersResponse::default().with_error_code(ErrorCode::INVALID_REQUEST.0);
            return ControllerResponse { body, index: None };
        };
        let image = &client.context.image;
        let requested = match &request.topic_partitions {
            None => needed_elections(image, election),
            Some(topics) => {
                let partitions = topics.iter().flat_map(|topic| {
                    let name = Arc::<str>::from(topic.topic.as_str());
                    topic.partitions.iter().map(move |partition| (name.clone(), *partition))
                });
                partitions.map(|(topic, partition)| RequestedElection { topic, partition }).collect()
            }
        };
        let mut topics: BTreeMap<&str, Vec<PartitionResult>> = BTreeMap::new();
        if request.topic_partitions.is_none() {
            topics.extend(image.names.keys().map(|name| (&**name, Vec::new())));
        }
        let mut last = None;
        for (part, requested) in client.split(&requested, |_| PARTITION_BYTES) {
            let results = match elect(client, part, election, requested).await {
                Ok((index, results)) => {
                    last = Some(index);
                    results
                }
                Err(error) => vec![Some(error); requested.len()],
            };
            for (one, error) in requested.iter().zip(results) {
                let result = PartitionResult::with_nulls().with_partition_id(one.partition);
                let result = match error {
                    None => result,
                    Some(error) => {
                        result.with_error_code(error.code.0).with_error_message(Some(text(error.message)))
                    }
                };
                topics.entry(&one.topic).or_default().push(result);
            }
        }
        let topics = topics.into_iter().map(|(topic, partitions)| {
            ReplicaElectionResult::default()
                .with_topic(topic_name(topic.to_owned()))
                .with_partition_result(partitions)
        });
        let body = ElectLeadersResponse::default().with_replica_election_results(topics.collect());
        ControllerResponse { body, index: last }
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        let failed = PartitionResult::default()
            .with_error_code(error.code.0)
            .with_error_message(Some(text(&error.message)));
        let topics = self.topic_partitions.iter().flatten().map(|topic| {
            let partitions = topic.partitions.iter().map(|index| failed.clone().with_partition_id(*index));
            ReplicaElectionResult::default()
                .with_topic(topic.topic.clone())
                .with_partition_result(partitions.collect())
        });
        ElectLeadersResponse::default()
            .with_error_code(error.code.0)
            .with_replica_election_results(topics.collect())
    }

    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }

    fn downgrade(&self, response: Self::Response, version: i16) -> Self::Response {
        // Version 0 has no error for the whole request.
        if version >= 1 { response } else { response.with_error_code(0) }
    }
}

/// Elects the leaders of some partitions. Returns the error of each, `None` if its leader was elected.
async fn elect(
    client: &ClientRequest<'_>,
    part: usize,
    election: Election,
    requested: &[RequestedElection],
) -> Result<(LogIndex, Vec<Option<RequestError>>), RequestError> {
    let plan = |image: &_| Ok(((), plan_elections(image, election, requested)));
    let (index, output, _) = client.apply_for_output(part, plan(&client.context.image), plan).await?;
    let CommandOutput::Elected(results) = output else { return Err(unexpected_result()) };
    let error = |result: Result<(), ElectionError>| {
        result
            .err()
            .map(|error| RequestError::new(crate::controller::election_code(error), error.to_string()))
    };
    Ok((index, results.into_iter().map(error).collect()))
}
