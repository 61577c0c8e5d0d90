//! Requests with the retries of Kafka's admin client, and errors with its messages.

use std::collections::BTreeMap;

use quorate_protocol::{
    bodies::{RequestBody, ResponseBody, describe_configs_response::DescribeConfigsResult},
    errors::ErrorCode,
    re2,
};
use regex::bytes::Regex;

use super::{
    client::new_client,
    options::{Options, Outcome},
};
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, TopicDescription, configs_request},
    groups::call_coordinator,
};

/// Keeps a response with all configs of its resources small.
const RESOURCES_PER_REQUEST: usize = 500;

/// The errors after which a request is sent again.
const TRANSIENT_ERRORS: [ErrorCode; 5] = [
    ErrorCode::NOT_CONTROLLER,
    ErrorCode::REQUEST_TIMED_OUT,
    ErrorCode::NOT_COORDINATOR,
    ErrorCode::COORDINATOR_NOT_AVAILABLE,
    ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
];

/// The classes and the default messages of the errors that the scripts print to standard output.
const EXCEPTIONS: [(ErrorCode, &str, &str); 8] = [
    (
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        "UnknownTopicOrPartition",
        "This server does not host this topic-partition.",
    ),
    (ErrorCode::INVALID_GROUP_ID, "InvalidGroupId", "The group id is invalid."),
    (ErrorCode::TOPIC_AUTHORIZATION_FAILED, "TopicAuthorization", "Topic authorization failed."),
    (ErrorCode::GROUP_AUTHORIZATION_FAILED, "GroupAuthorization", "Group authorization failed."),
    (ErrorCode::CLUSTER_AUTHORIZATION_FAILED, "ClusterAuthorization", "Cluster authorization failed."),
    (ErrorCode::NON_EMPTY_GROUP, "GroupNotEmpty", "The group is not empty."),
    (ErrorCode::GROUP_ID_NOT_FOUND, "GroupIdNotFound", "The group id does not exist."),
    (
        ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC,
        "GroupSubscribedToTopic",
        "Deleting offsets of a topic is forbidden while the consumer group is actively subscribed to it.",
    ),
];

/// The receiver of a request.
#[derive(Clone, Copy)]
pub(super) enum Node<'a> {
    Any,
    Controller,
    Broker(i32),
    Coordinator(&'a str),
}

pub(super) fn admin_client(options: &Options) -> Outcome<ClusterClient> {
    new_client(options, "adminclient-1", "default.api.timeout.ms")
}

/// Returns the client of a cluster that has an unfenced broker.
pub(super) async fn connect(options: &Options) -> Outcome<ClusterClient> {
    let mut cluster = admin_client(options)?;
    wait_for_brokers(&mut cluster).await?;
    Ok(cluster)
}

/// Returns the ids of the unfenced brokers, as soon as there is one.
pub(super) async fn wait_for_brokers(cluster: &mut ClusterClient) -> Result<Vec<i32>, Error> {
    let found = cluster.with_retries(async |cluster| match cluster.brokers().await? {
        brokers if brokers.is_empty() => Err(AttemptError::Retriable("no broker is ready".to_owned())),
        brokers => Ok(brokers),
    });
    found.await
}

/// Sends a request until its response has no transient error. Other errors in it are up to the caller.
pub(super) async fn call<R: RequestBody<Response: ResponseBody>>(
    cluster: &mut ClusterClient,
    node: Node<'_>,
    request: &R,
) -> Result<R::Response, Error> {
    let response = cluster.with_retries(async |cluster| {
        let response = match node {
            Node::Any => cluster.send(request).await?,
            Node::Controller => cluster.send_to_controller(request).await?,
            Node::Broker(id) => {
                cluster.brokers().await?;
                cluster.send_to(id, request).await?
            }
            Node::Coordinator(group) => call_coordinator(cluster, group, request).await?,
        };
        check_transient(cluster, &response).map(|()| response)
    });
    response.await
}

fn check_transient(cluster: &mut ClusterClient, response: &dyn ResponseBody) -> Result<(), AttemptError> {
    let mut transient = None;
    response.visit_codes(&mut |code| {
        transient = transient.or(Some(code).filter(|code| TRANSIENT_ERRORS.contains(code)))
    });
    transient.map_or(Ok(()), |code| Err(cluster.change_failed(code, "the request", None)))
}

/// Fails with the message of the broker, or else with that of the code.
pub(super) fn check(code: i16, message: Option<&str>) -> Result<(), Error> {
    let code = ErrorCode(code);
    let default = EXCEPTIONS.iter().find(|known| known.0 == code).map(|known| known.2);
    let message = || message.or(default).map_or_else(|| code.to_string(), str::to_owned);
    AttemptError::check(code, "", None).map_err(|error| Error::from(error).map(|_| message()))
}

/// As [`check`], with the name of Java's exception before the message.
pub(super) fn check_with_class(code: i16, message: Option<&str>) -> Result<(), Error> {
    let class = EXCEPTIONS.iter().find(|known| known.0 == ErrorCode(code)).map_or("Api", |known| known.1);
    check(code, message).map_err(|error| {
        error.map(|message| format!("org.apache.kafka.common.errors.{class}Exception: {message}"))
    })
}

/// Returns all topics, in the order of the broker.
pub(super) async fn all_topics(cluster: &mut ClusterClient) -> Result<Vec<TopicDescription>, Error> {
    cluster.with_retries(async |cluster| cluster.topics(None, false).await).await
}

/// Compiles the value of `--topic`: regular expressions for whole names, separated by commas, perhaps in quotes.
pub(super) fn topic_filter(list: &str) -> Result<Regex, String> {
    let pattern = list.trim().replace(',', "|").replace(' ', "");
    let pattern = pattern.trim_matches(['"', '\'']);
    re2::compile(pattern).map_err(|_| format!("{pattern} is an invalid regex."))
}

/// Returns the configs of resources of one type, or their errors, by name.
pub(super) async fn describe_configs(
    cluster: &mut ClusterClient,
    node: Node<'_>,
    resource_type: i8,
    names: &[String],
) -> Result<BTreeMap<String, DescribeConfigsResult>, Error> {
    let mut results = BTreeMap::new();
    for names in names.chunks(RESOURCES_PER_REQUEST) {
        let request = configs_request(resource_type, names, None).with_include_synonyms(true);
        let response = call(cluster, node, &request).await?;
        results.extend(response.results.into_iter().map(|result| (result.resource_name.to_string(), result)));
    }
    Ok(results)
}
