//! CreatePartitions (KIP-195), forwarded to the active controller.

use std::collections::BTreeSet;

use quorate_protocol::{
    apis::{ApiKey, Declaration, ListenerPurposes, Permission, Pipelining, StartupWait},
    bodies::{
        CreatePartitionsRequest, CreatePartitionsResponse, TopicName, WithNulls as _,
        create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic},
        create_partitions_response::CreatePartitionsTopicResult,
        text,
    },
    errors::ErrorCode,
};

use super::{
    client_request::{ClientRequest, Plan, run_parts},
    forwarded::{Forwarded, ForwardedHandler},
    mutation_quota::MutationQuota,
    request::{ControllerResponse, denied},
};
use crate::{
    controller::{PartitionsRequest, RequestError, check_added_partitions, duplicates, plan_partitions_with},
    ids::{LogIndex, NodeId},
    metadata::{Command, Image},
    security::authorizer::{Allowed, Operation},
};

pub(super) const API: Declaration<ForwardedHandler> = Declaration {
    key: ApiKey::CREATE_PARTITIONS,
    versions: 0..=3,
    listeners: ListenerPurposes::BROKER,
    permission: Permission::Resources("Alter on the topic"),
    pipelining: Pipelining::None,
    startup: StartupWait::Unfenced,
    handler: ForwardedHandler::of::<CreatePartitionsRequest>(),
};

/// The first version with THROTTLING_QUOTA_EXCEEDED.
const STRICT_QUOTA_VERSION: i16 = 3;

impl Forwarded for CreatePartitionsRequest {
    async fn serve(client: &ClientRequest<'_>, request: &Self) -> ControllerResponse<Self::Response> {
        let quota = &MutationQuota::of(client, STRICT_QUOTA_VERSION);
        let repeated = duplicates(request.topics.iter().map(|topic| &topic.name));
        let admit = |topic: &CreatePartitionsTopic| {
            if repeated.contains(&topic.name) {
                return Err(RequestError::new(ErrorCode::INVALID_REQUEST, "Duplicate topic name."));
            }
            Ok(partitions_request(client.caller.check(Operation::Alter, &topic.name).map_err(denied)?, topic))
        };
        let requests: Vec<_> = request.topics.iter().map(admit).collect();
        let admitted: Vec<_> = requests.iter().flatten().cloned().collect();
        let within_limit = &check_added_partitions(&client.context.image, &admitted);
        let proposals = requests.into_iter().enumerate().map(|(part, wanted)| async move {
            let wanted = &wanted?;
            let plan = |image: &Image| -> Plan<()> {
                within_limit.clone()?;
                Ok(((), plan_partitions_with(&client.topics(image), &mut client.placer(), wanted)?))
            };
            let planned = plan(&client.context.image);
            if let Ok(((), Command::CreatePartitions(added))) = &planned {
                quota.admit(added.partitions.len())?;
            }
            if request.validate_only {
                return planned.map(|_| None);
            }
            client.apply(part, planned, plan).await.map(|(index, _)| Some(index))
        });
        let results: Vec<Result<Option<LogIndex>, RequestError>> = run_parts(proposals).await;
        let index = results.iter().filter_map(|result| *result.as_ref().ok()?).max();
        let mut names = BTreeSet::new();
        let results =
            request.topics.iter().zip(results).filter(|(topic, _)| names.insert(topic.name.clone()));
        let results = results.map(|(topic, result)| {
            let response = CreatePartitionsTopicResult::with_nulls().with_name(topic.name.clone());
            match result {
                Ok(_) => response,
                Err(error) => {
                    response.with_error_code(error.code.0).with_error_message(Some(text(error.message)))
                }
            }
        });
        let results: Vec<CreatePartitionsTopicResult> = results.collect();
        let body = CreatePartitionsResponse::default()
            .with_results(results)
            .with_throttle_time_ms(quota.throttle_ms());
        ControllerResponse { body, index }
    }

    fn error_response(&self, error: &RequestError) -> Self::Response {
        let results = self.topics.iter().map(|topic| {
            CreatePartitionsTopicResult::with_nulls()
                .with_name(topic.name.clone())
                .with_error_code(error.code.0)
                .with_error_message(Some(text(&error.message)))
        });
        CreatePartitionsResponse::default().with_results(results.collect())
    }

    fn timeout_ms(&self) -> Option<i32> {
        Some(self.timeout_ms)
    }
}

fn partitions_request(name: Allowed<&TopicName>, topic: &CreatePartitionsTopic) -> PartitionsRequest {
    let nodes = |assignment: &CreatePartitionsAssignment| {
        assignment.broker_ids.iter().map(|node| NodeId(node.0)).collect()
    };
    PartitionsRequest {
        topic: name.to_string(),
        count: topic.count,
        assignments: topic.assignments.as_ref().map(|assignments| assignments.iter().map(nodes).collect()),
    }
}
