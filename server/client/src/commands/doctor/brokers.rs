//! The checks of a client's bootstrap: from the first connection to one with every broker.

use std::{collections::BTreeMap, io::ErrorKind, str::FromStr, time::Duration};

use quorate_metadata::configs::{CONTROLLER_KEYS, keys};
use quorate_protocol::{
    apis::ApiKey,
    bodies::{self, ApiVersionsRequest, ApiVersionsResponse, MetadataResponse},
    client::{Client, ClientError},
    header::InternalFields,
    primitives::Malformed,
    schemas,
};
use quorate_sasl::kerberos::KerberosError;
use quorate_tls::Certificate;
use serde_json::json;

use super::report::{Checked, Passed, Problem};
use crate::{
    brokers::broker_configs,
    cluster::{
        BrokerConnection, ClusterClient, REQUEST_TIMEOUT, describe_quorum::describe_request, endpoint,
        topics_request,
    },
    terminal::{Printer, plural::plural},
};

pub(super) const MIN_ISR: &str = keys::MIN_INSYNC_REPLICAS.key.name;
pub(super) const CLEANUP_PAUSED: &str = keys::QUORATE_LOG_CLEANUP_PAUSED.key.name;
pub(super) const REPLICATION_FACTOR: &str = keys::DEFAULT_REPLICATION_FACTOR.key.name;
const LOGIN_BACKOFF: Duration = Duration::from_millis(500);

/// The APIs that the checks need.
const USED_APIS: [ApiKey; 14] = [
    ApiKey::METADATA,
    ApiKey::PRODUCE,
    ApiKey::FETCH,
    ApiKey::DESCRIBE_CONFIGS,
    ApiKey::DESCRIBE_LOG_DIRS,
    ApiKey::CREATE_TOPICS,
    ApiKey::DELETE_TOPICS,
    ApiKey::FIND_COORDINATOR,
    ApiKey::JOIN_GROUP,
    ApiKey::SYNC_GROUP,
    ApiKey::LEAVE_GROUP,
    ApiKey::OFFSET_COMMIT,
    ApiKey::OFFSET_FETCH,
    ApiKey::DELETE_GROUPS,
];

/// A broker that responds at its advertised address.
pub(super) struct Broker {
    pub(super) id: i32,
    pub(super) client: Client,
    pub(super) certificate: Option<Certificate>,
    configs: BTreeMap<String, String>,
}

impl Broker {
    pub(super) fn config<T: FromStr>(&self, name: &str) -> Option<T> {
        self.configs.get(name)?.parse().ok()
    }
}

pub(super) async fn connect(cluster: &ClusterClient, address: &str) -> Checked<Client> {
    let error = match dial(cluster, address).await {
        Ok(connection) => return Ok(Passed::ok(address).with(connection.client)),
        Err(error) => error,
    };
    check_security(cluster, &error).await?;
    if let Some(KerberosError { finding, remedy, .. }) = kdc_fault(&error) {
        return Err(Problem::new(format!("{address}: {finding}"), *remedy).of_check("login"));
    }
    let remedy = match &error {
        ClientError::Connect { reason, .. } if reason.kind() == ErrorKind::ConnectionRefused => {
            "start the broker, or use an address of its config 'listeners'; in a container, publish the port"
        }
        _ if cluster.pool.config.is_secured() => {
            "check the host name, routes and firewalls, sasl settings, and that the broker has joined its cluster"
        }
        _ => "check the host name, and that routes and firewalls permit connections from this host",
    };
    Err(Problem::new(error, remedy))
}

/// Repeats only a login that waits for the KDC, until the timeout of the command.
async fn dial(cluster: &ClusterClient, address: &str) -> Result<BrokerConnection, ClientError> {
    let clock = &cluster.runtime.clock;
    let start = clock.now();
    loop {
        match cluster.pool.dial(address, REQUEST_TIMEOUT).await {
            Err(error) if kdc_fault(&error).is_some() && clock.now().since(start) < cluster.timeout => {}
            result => return result,
        }
        clock.sleep(LOGIN_BACKOFF).await;
    }
}

fn kdc_fault(error: &ClientError) -> Option<&KerberosError> {
    let ClientError::Connect { reason, .. } = error else { return None };
    reason.get_ref()?.downcast_ref::<KerberosError>().filter(|error| error.is_retriable)
}

/// Fails if security settings are the cause of the error of a new connection.
async fn check_security(cluster: &ClusterClient, error: &ClientError) -> Result<(), Problem> {
    let rejection = cluster.pool.rejection(error).await;
    rejection.map_or(Ok(()), |found| Err(Problem::new(found.finding, found.remedy).of_check(found.step)))
}

pub(super) async fn api_versions(cluster: &ClusterClient, client: &Client) -> Checked {
    const OTHER_PORT: &str = "use the port of a listener for clients, by default 9092";
    let address = client.endpoint();
    let response = match request_api_versions(client).await {
        Ok(response) => response,
        Err(error) => {
            check_security(cluster, &error).await?;
            return Err(Problem::new(
                format!("{address} does not respond in Kafka's protocol: {error}"),
                format!("{OTHER_PORT}; if this is one, check max.connections and the broker's log"),
            ));
        }
    };
    let served = |key: ApiKey| response.api_keys.iter().find(|api| api.api_key == key.0);
    if served(ApiKey::PRODUCE).is_none() {
        return Err(Problem::new(format!("{address} is a controller listener"), OTHER_PORT));
    }
    for api in USED_APIS.into_iter().filter_map(schemas::find) {
        if !served(api.key)
            .is_some_and(|served| served.min_version <= api.max && api.min <= served.max_version)
        {
            return Err(Problem::new(
                format!("{address} supports no version of {} that this command uses", api.key),
                "use the command of the broker's release; Apache Kafka is supported from version 2.8",
            ));
        }
    }
    Ok(Passed::ok(plural(response.api_keys.len(), "API")))
}

/// Sends version 0, which every broker supports.
async fn request_api_versions(client: &Client) -> Result<ApiVersionsResponse, ClientError> {
    let api = schemas::find(ApiKey::API_VERSIONS).ok_or(Malformed::Version)?;
    let (_, body) = client.send(api, 0, InternalFields::default(), |_| Ok(()), REQUEST_TIMEOUT).await?;
    Ok(bodies::decode_response::<ApiVersionsRequest>(body, 0)?)
}

pub(super) async fn metadata(cluster: &ClusterClient, client: &Client) -> Checked<MetadataResponse> {
    let response = match request_metadata(client).await {
        Ok(response) => response,
        Err(ClientError::Timeout(_)) if responds_to_others(cluster, client.endpoint()).await => {
            return Err(not_joined("the broker"));
        }
        Err(error) => {
            check_security(cluster, &error).await?;
            return Err(Problem::unexpected(error));
        }
    };
    let id = response.cluster_id.as_deref().filter(|_| !response.brokers.is_empty());
    let id = id.ok_or_else(|| not_joined("the broker"))?;
    Ok(Passed::ok(format!("cluster {id}, {}", plural(response.brokers.len(), "broker"))).with(response))
}

/// Tells a broker that holds back Metadata, because it has none, from one that hangs.
async fn responds_to_others(cluster: &ClusterClient, address: &str) -> bool {
    let Ok(connection) = cluster.pool.dial(address, REQUEST_TIMEOUT).await else { return false };
    connection.client.call(&describe_request(), REQUEST_TIMEOUT).await.is_ok()
}

fn not_joined(broker: &str) -> Problem {
    Problem::new(
        format!("{broker} has not joined a cluster"),
        "start the nodes of controller.quorum.voters, and etcd with consensus=etcd; the broker's log names what it waits for",
    )
}

async fn request_metadata(client: &Client) -> Result<MetadataResponse, ClientError> {
    client.call(&topics_request(Some(Vec::new())), REQUEST_TIMEOUT).await
}

pub(super) async fn addresses(
    cluster: &ClusterClient,
    metadata: &MetadataResponse,
    may_read_configs: bool,
    out: &mut Printer,
) -> Checked<Vec<Broker>> {
    let (cluster_id, mut brokers) = (metadata.cluster_id.as_deref(), Vec::new());
    for advertised in &metadata.brokers {
        let (id, address) = (advertised.node_id.0, endpoint(&advertised.host, advertised.port));
        out.push("endpoints", json!({ "broker": id, "endpoint": address }));
        let error = match identify(cluster, cluster_id, (id, &address), may_read_configs).await {
            Ok(broker) => {
                brokers.push(broker);
                continue;
            }
            Err(error) => error,
        };
        if let Some(error) = error.downcast_ref() {
            check_security(cluster, error).await?;
            if matches!(error, ClientError::Timeout(_)) && responds_to_others(cluster, &address).await {
                return Err(not_joined(&format!("broker {id} at {address}")));
            }
        }
        return Err(Problem::new(
            format!("broker {id} advertises {address}: {error}"),
            format!(
                "start broker {id}; if it is running, set its advertised.listeners to an address that clients can reach, and check \
                 that its connections are below max.connections"
            ),
        ));
    }
    brokers.sort_by_key(|broker| broker.id);
    let list: Vec<_> =
        brokers.iter().map(|broker| format!("{}@{}", broker.id, broker.client.endpoint())).collect();
    Ok(Passed::ok(list.join(", ")).with(brokers))
}

/// Checks that the process at `address` is the broker `id` of `cluster_id`. A broker describes only its own configs.
async fn identify(
    cluster: &ClusterClient,
    cluster_id: Option<&str>,
    (id, address): (i32, &str),
    may_read_configs: bool,
) -> Result<Broker, Box<dyn std::error::Error>> {
    let BrokerConnection { client, certificate, .. } = dial(cluster, address).await?;
    if request_metadata(&client).await?.cluster_id.as_deref() != cluster_id {
        return Err("a broker of another cluster responds there".into());
    }
    let keys = CONTROLLER_KEYS.into_iter().map(|(key, _)| key).chain([MIN_ISR, CLEANUP_PAUSED]);
    let configs = if may_read_configs { broker_configs(&client, id, keys).await? } else { BTreeMap::new() };
    Ok(Broker { id, client, certificate, configs })
}
