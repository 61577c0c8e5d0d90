//! Creates topics, adds partitions to them, and deletes them.

use std::cmp::Ordering;

use quorate_protocol::{
    bodies::{
        CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
        create_partitions_request::CreatePartitionsTopic,
        create_topics_request::{CreatableTopic, CreatableTopicConfig},
        delete_topics_request::DeleteTopicState,
        text, topic_name,
    },
    errors::ErrorCode,
};

use crate::{
    Error,
    cluster::{AttemptError, CONTROLLER_TIMEOUT_MS, Change, ClusterClient, error_text},
};

/// A topic for [`try_create`]. `None` stands for the default of the cluster.
pub fn new_topic(
    name: &str,
    partitions: Option<i32>,
    replication_factor: Option<i16>,
    configs: &[(&str, &str)],
) -> CreatableTopic {
    let configs = configs.iter().map(|&(key, value)| {
        CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
    });
    CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions.unwrap_or(-1))
        .with_replication_factor(replication_factor.unwrap_or(-1))
        .with_configs(configs.collect())
}

/// Creates a topic.
///
/// Returns the number of partitions and the replication factor; `None` if an attempt without a result has created the topic,
/// or if the login lacks DescribeConfigs on it.
pub async fn try_create(
    cluster: &mut ClusterClient,
    topic: CreatableTopic,
) -> Result<Option<(i32, i16)>, Error> {
    let subject = format!("topic '{}'", topic.name.as_str());
    let timeout_ms = i32::try_from(cluster.timeout.as_millis()).unwrap_or(i32::MAX);
    let request = CreateTopicsRequest::default().with_timeout_ms(timeout_ms.min(CONTROLLER_TIMEOUT_MS));
    // Without this, a topic that exists after a timeout might be an older one. A validation counts against
    // controller_mutation_rate, so it has no partitions: the controller rejects that after the name, and before the quota.
    let empty = topic.clone().with_num_partitions(0).with_assignments(Vec::new());
    let validation = request.clone().with_topics(vec![empty]).with_validate_only(true);
    send_creation(cluster, &validation, &subject).await?;
    send_creation(cluster, &request.with_topics(vec![topic]), &subject).await
}

async fn send_creation(
    cluster: &mut ClusterClient,
    request: &CreateTopicsRequest,
    subject: &str,
) -> Result<Option<(i32, i16)>, Error> {
    let change = Change::new(cluster, subject.to_owned(), ErrorCode::TOPIC_ALREADY_EXISTS);
    let created = cluster.with_retries(async |cluster| {
        let mut response = cluster.send_to_controller(request).await?;
        let result = response.topics.pop().ok_or_else(|| missing(subject))?;
        cluster.note_throttle(ErrorCode(result.error_code), response.throttle_time_ms);
        match ErrorCode(result.error_code) {
            ErrorCode::NONE => {
                Ok((result.num_partitions > 0).then_some((result.num_partitions, result.replication_factor)))
            }
            ErrorCode::INVALID_PARTITIONS if request.validate_only => Ok(None),
            error if !request.validate_only && change.was_applied(cluster, error) => Ok(None),
            error => Err(cluster.change_failed(error, subject, result.error_message.as_deref())),
        }
    });
    created.await
}

fn missing(subject: &str) -> AttemptError {
    AttemptError::Fatal(format!("{subject}: missing in the response"))
}

/// Raises the number of partitions of a topic to `total`.
pub async fn try_add_partitions(cluster: &mut ClusterClient, name: &str, total: i32) -> Result<(), Error> {
    // The request for an unknown topic would be retried.
    cluster.with_retries(async |cluster| cluster.topic(name, false).await).await?;
    let topic =
        CreatePartitionsTopic::default().with_name(topic_name(name)).with_count(total).with_assignments(None);
    let request =
        CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(CONTROLLER_TIMEOUT_MS);
    let subject = format!("topic '{name}'");
    let change = Change::new(cluster, subject.clone(), ErrorCode::INVALID_PARTITIONS);
    let added = cluster.with_retries(async |cluster| {
        let mut response = cluster.send_to_controller(&request).await?;
        let result = response.results.pop().ok_or_else(|| missing(&subject))?;
        let (error, message) = (ErrorCode(result.error_code), result.error_message.as_deref());
        cluster.note_throttle(error, response.throttle_time_ms);
        if error.is_none() {
            return Ok(());
        }
        // A count that is rejected after a timeout might have been invalid from the start.
        if change.was_applied(cluster, error) {
            let count = cluster.topic(name, false).await?.partitions.len();
            match count.cmp(&usize::try_from(total).unwrap_or(0)) {
                Ordering::Equal => return Ok(()),
                // The broker's metadata may be behind.
                Ordering::Less => return Err(AttemptError::Retriable(error_text(error, &subject, message))),
                Ordering::Greater => {}
            }
        }
        Err(cluster.change_failed(error, &subject, message))
    });
    added.await
}

/// Deletes a topic by its id, so that a retry cannot delete a topic that was created again.
pub async fn try_delete(cluster: &mut ClusterClient, name: &str) -> Result<(), Error> {
    let id = cluster.with_retries(async |cluster| cluster.topic(name, false).await).await?.id;
    let topic = DeleteTopicState::default().with_name(None).with_topic_id(id.0);
    let request =
        DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(CONTROLLER_TIMEOUT_MS);
    let subject = format!("topic '{name}'");
    let change = Change::new(cluster, subject.clone(), ErrorCode::UNKNOWN_TOPIC_ID);
    let deleted = cluster.with_retries(async |cluster| {
        let mut response = cluster.send_to_controller(&request).await?;
        let result = response.responses.pop().ok_or_else(|| missing(&subject))?;
        cluster.note_throttle(ErrorCode(result.error_code), response.throttle_time_ms);
        match ErrorCode(result.error_code) {
            ErrorCode::NONE => Ok(()),
            error if change.was_applied(cluster, error) => Ok(()),
            ErrorCode::UNKNOWN_TOPIC_ID => Err(AttemptError::Fatal(format!(
                "{subject} with the id {id} was already deleted; 'quorate topic describe' shows whether there is a newer one"
            ))),
            error => Err(cluster.change_failed(error, &subject, result.error_message.as_deref())),
        }
    });
    deleted.await
}
