//! The scripts that describe a cluster: `kafka-broker-api-versions`, `kafka-cluster` and `kafka-metadata-quorum`.

use std::{collections::BTreeMap, time::Duration};

use quorate_consensus::ids::base64_id;
use quorate_protocol::{
    apis::ApiKey,
    bodies::{
        ApiVersionsRequest, ApiVersionsResponse, DescribeClusterRequest, DescribeQuorumResponse,
        describe_quorum_response::ReplicaState, text,
    },
    java_hash::{of_string, sort_as_hash_map},
    schemas,
};

use super::{
    admin::{Node, admin_client, call, check, connect, wait_for_brokers},
    client::{BOOTSTRAP_SERVER, COMMAND_CONFIG},
    format::{DEFAULT_BUCKETS, class_name, combined_hash, joined, print_fields},
    options::{Options, Outcome, Rule},
    tool::{Tool, report_on_stderr},
};
use crate::{
    cluster::{
        AttemptError, ClusterClient,
        describe_quorum::{describe_request, is_denied, metadata_partition},
        endpoint, topics_request,
    },
    resource_configs::CONTROLLER_ENDPOINTS,
};

/// These are not printed as unsupported, as only controllers have them.
const CONTROLLER_APIS: [ApiKey; 5] = [
    ApiKey::ALTER_PARTITION,
    ApiKey::ENVELOPE,
    ApiKey::BROKER_REGISTRATION,
    ApiKey::BROKER_HEARTBEAT,
    ApiKey::ALLOCATE_PRODUCER_IDS,
];
/// `Boolean.hashCode(false)`.
const UNFENCED_HASH: i32 = 1237;
const ONE_BOOTSTRAP: Rule = Rule::ExactlyOne("bootstrap-server bootstrap-controller");

pub(super) const API_VERSIONS: Tool = Tool {
    name: "kafka-broker-api-versions",
    about: "Print the API versions of each broker.",
    subcommand: None,
    flags: &[BOOTSTRAP_SERVER, COMMAND_CONFIG],
    rules: &[Rule::ExactlyOne("bootstrap-server")],
    run: |options| Box::pin(print_api_versions(options)),
    report: report_on_stderr,
};

pub(super) const CLUSTER: Tool = Tool {
    name: "kafka-cluster",
    about: "Print the id of a cluster: kafka-cluster cluster-id",
    subcommand: Some("cluster-id"),
    flags: &[
        ("bootstrap-server|b HOST:PORT", BOOTSTRAP_SERVER.1),
        ("bootstrap-controller|C HOST:PORT", "A comma-separated list of controllers"),
        ("command-config|c FILE", COMMAND_CONFIG.1),
        ("config FILE", "The earlier name of --command-config"),
    ],
    rules: &[ONE_BOOTSTRAP, Rule::AtMostOne("command-config config")],
    run: |options| Box::pin(print_cluster_id(options)),
    report: report_on_stderr,
};

pub(super) const METADATA_QUORUM: Tool = Tool {
    name: "kafka-metadata-quorum",
    about: "Print the state of the metadata quorum: kafka-metadata-quorum describe --status",
    subcommand: Some("describe"),
    flags: &[
        BOOTSTRAP_SERVER,
        ("bootstrap-controller HOST:PORT", "A comma-separated list of controllers"),
        COMMAND_CONFIG,
        ("status", "Print the leader, the largest lag, the voters and the observers"),
    ],
    rules: &[ONE_BOOTSTRAP, Rule::ExactlyOne("status")],
    run: |options| Box::pin(print_quorum_status(options)),
    report: report_on_stderr,
};

async fn print_api_versions(options: &Options) -> Outcome {
    let cluster = &mut admin_client(options)?;
    // Unlike the other scripts, this one fails at once without a connection, which health checks rely on.
    let timeout = std::mem::replace(&mut cluster.timeout, Duration::ZERO);
    cluster.with_retries(async |cluster| cluster.brokers().await).await?;
    cluster.timeout = timeout;
    wait_for_brokers(cluster).await?;
    let mut brokers = call(cluster, Node::Any, &topics_request(Some(Vec::new()))).await?.brokers;
    sort_as_hash_map(&mut brokers, DEFAULT_BUCKETS, |broker| {
        let rack = broker.rack.as_deref().map_or(0, of_string);
        combined_hash(&[of_string(&broker.host), broker.node_id.0, broker.port, rack, UNFENCED_HASH])
    });
    cluster.timeout = Duration::ZERO;
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("quorate"))
        .with_client_software_version(text(env!("CARGO_PKG_VERSION")));
    for broker in brokers {
        let (id, rack) = (broker.node_id.0, broker.rack.as_deref().unwrap_or("null"));
        let node = format!("{}:{} (id: {id} rack: {rack} isFenced: false)", broker.host, broker.port);
        let response = call(cluster, Node::Broker(id), &request).await;
        match response.and_then(|response| check(response.error_code, None).map(|()| api_lines(&response))) {
            Err(problem) => outputln!("{node} -> ERROR: {problem}"),
            Ok(lines) => {
                outputln!("{node} -> (");
                for (number, line) in (1..).zip(&lines) {
                    let comma = if number < lines.len() { "," } else { "" };
                    print_fields(&[String::new(), format!("{line}{comma}")]);
                }
                outputln!(")");
            }
        }
    }
    Ok(())
}

fn api_lines(response: &ApiVersionsResponse) -> Vec<String> {
    let keys = schemas::ALL
        .iter()
        .map(|schema| schema.key)
        .filter(|key| key.is_of_kafka() && !CONTROLLER_APIS.contains(key));
    let names = BTreeMap::from_iter(keys.filter_map(|key| Some((key.0, class_name(key.name()?)))));
    let mut lines =
        BTreeMap::from_iter(names.iter().map(|(key, name)| (*key, format!("{name}({key}): UNSUPPORTED"))));
    for api in &response.api_keys {
        let (key, min, max) = (api.api_key, api.min_version, api.max_version);
        let versions = if min == max { min.to_string() } else { format!("{min} to {max}") };
        let line = match names.get(&key) {
            Some(name) => format!("{name}({key}): {versions} [usable: {max}]"),
            None => format!("UNKNOWN({key}): {versions}"),
        };
        lines.insert(key, line);
    }
    lines.into_values().collect()
}

/// Connects to the brokers or to the controllers, and returns the cluster id too.
async fn identify(options: &Options) -> Outcome<(ClusterClient, String)> {
    let (mut cluster, request) = if options.has("bootstrap-controller") {
        (admin_client(options)?, DescribeClusterRequest::default().with_endpoint_type(CONTROLLER_ENDPOINTS))
    } else {
        (connect(options).await?, DescribeClusterRequest::default())
    };
    let response = call(&mut cluster, Node::Any, &request).await?;
    check(response.error_code, response.error_message.as_deref())?;
    Ok((cluster, response.cluster_id.to_string()))
}

async fn print_cluster_id(options: &Options) -> Outcome {
    if options.has("config") {
        outputln!(
            "Option --config has been deprecated and will be removed in a future version. Use --command-config instead."
        );
    }
    let (_, id) = identify(options).await?;
    outputln!("Cluster ID: {id}");
    Ok(())
}

async fn print_quorum_status(options: &Options) -> Outcome {
    let (mut cluster, id) = identify(options).await?;
    let described = cluster.with_retries(async |cluster| {
        let quorum = cluster.send(&describe_request()).await?;
        if is_denied(&quorum) {
            return Err(AttemptError::Denied("the metadata quorum: permission denied".to_owned()));
        }
        Ok((metadata_partition(&quorum).map_err(AttemptError::Retriable)?.clone(), quorum))
    });
    let (state, quorum) = described.await?;
    let leader = state.current_voters.iter().find(|voter| voter.replica_id == state.leader_id);
    let last = state.current_voters.iter().min_by_key(|voter| voter.log_end_offset);
    let (leader, last) = leader.zip(last).ok_or_else(|| "the leader is not among the voters".to_owned())?;
    let lag_ms = match (leader.last_caught_up_timestamp, last.last_caught_up_timestamp) {
        _ if leader.replica_id == last.replica_id => 0,
        (own @ 0.., other @ 0..) => own - other,
        _ => -1,
    };
    for (title, value) in [
        ("ClusterId:", id),
        ("LeaderId:", state.leader_id.0.to_string()),
        ("LeaderEpoch:", state.leader_epoch.to_string()),
        ("HighWatermark:", state.high_watermark.to_string()),
        ("MaxFollowerLag:", leader.log_end_offset.saturating_sub(last.log_end_offset).to_string()),
        ("MaxFollowerLagTimeMs:", lag_ms.to_string()),
        ("CurrentVoters:", replicas_text(&quorum, &state.current_voters)),
        ("CurrentObservers:", replicas_text(&quorum, &state.observers)),
    ] {
        outputln!("{title:24}{value}");
    }
    Ok(())
}

fn replicas_text(quorum: &DescribeQuorumResponse, replicas: &[ReplicaState]) -> String {
    let replicas = replicas.iter().map(|replica| {
        let nodes = quorum.nodes.iter().filter(|node| node.node_id == replica.replica_id);
        let listeners = nodes.flat_map(|node| &node.listeners);
        let endpoints = joined(
            listeners.map(|one| format!("\"{}://{}\"", one.name, endpoint(&one.host, one.port.into()))),
            ", ",
        );
        let directory = replica.replica_directory_id;
        let mut fields = vec![format!("\"id\": {}", replica.replica_id.0)];
        fields
            .extend((!directory.is_nil()).then(|| format!("\"directoryId\": \"{}\"", base64_id(directory))));
        fields.extend((!endpoints.is_empty()).then(|| format!("\"endpoints\": [{endpoints}]")));
        format!("{{{}}}", fields.join(", "))
    });
    format!("[{}]", joined(replicas, ", "))
}
