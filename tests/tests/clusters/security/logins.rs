//! SASL logins at real nodes.

use std::{io, thread, time::Duration};

use quorate_core::{
    protocol::{bodies::MetadataRequest, client},
    runtime::Runtime,
    security::Properties,
};
use quorate_sasl::LoginError;
use quorate_tests::{
    clients::Client,
    cluster::{Backend, Cluster},
    command,
    security::{Login, password},
    token_server::{CLIENT_SECRET, TokenServer},
};
use quorate_tls::Connector;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a connection, and the lifetime of its session.
async fn log_in(cluster: &Cluster, login: &Login) -> Result<(client::Client, Option<Duration>), LoginError> {
    let file = std::fs::read_to_string(cluster.credentials().client_files(login).java)?;
    let properties: Properties = file.lines().filter_map(|line| line.split_once('=')).collect();
    let (runtime, address) = (Runtime::real(), cluster.bootstrap());
    let connection = runtime.network.connect(&address).await?;
    let tls = Connector::read(&properties).expect("a trust store");
    let mut connection = tls.connect(connection, &address).await.map_err(io::Error::from)?;
    let login = quorate_sasl::Login::of_client(&properties).expect("credentials");
    let lifetime = login.authenticate(&mut connection).await?;
    Ok((client::Client::over(connection, &runtime.tasks, runtime.clock, (&address, "test")), lifetime))
}

async fn is_served(client: &client::Client) -> bool {
    client.call(&MetadataRequest::default(), TIMEOUT).await.is_ok()
}

pub(super) fn oauth_settings(provider: &TokenServer, listener: &str) -> String {
    let lines: Vec<_> =
        provider.broker_settings(listener).iter().map(|(key, value)| format!("{key}={value}\n")).collect();
    format!("listener.name.{listener}.sasl.enabled.mechanisms=OAUTHBEARER\n{}", lines.concat())
}

#[tokio::test]
async fn passwords_are_checked_and_a_deleted_user_loses_its_connection() {
    let mut cluster = Cluster::start_secured(1, &Backend::Raftrs, "");
    cluster.wait_ready();
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let with = |password| Login::Password { mechanism, user: "alice".to_owned(), password };
        let mut kcat = cluster.client_as(&with(password("alice")), Client::Kcat);
        let listed = command::run(kcat.args(["-L", "-m", "30", "-b", &cluster.bootstrap()]), "", TIMEOUT);
        assert!(listed.ok, "{mechanism}: {listed:?}");
        let wrong = log_in(&cluster, &with(password("bob"))).await;
        assert!(matches!(wrong, Err(LoginError::Rejected(_))), "{mechanism}: {wrong:?}");
    }
    let (client, lifetime) = log_in(&cluster, &Login::scram("alice")).await.unwrap();
    assert!(lifetime.is_none() && is_served(&client).await);
    let deleted = cluster.quorate(&["user", "delete", "alice"], "");
    assert!(deleted.ok && !is_served(&client).await, "{deleted:?}");
    assert!(!cluster.logs().contains(&password("")));
}

#[tokio::test]
async fn oauth_outlasts_an_outage_of_the_provider_and_follows_its_keys() {
    let provider = TokenServer::start();
    provider.set_available(false);
    let extra =
        oauth_settings(&provider, "client") + "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms=200\n";
    let mut cluster = Cluster::start_secured(1, &Backend::Raftrs, &extra);
    cluster.wait_ready();
    let earlier = Login::Bearer(provider.token("alice"));
    let recover = async {
        Runtime::real().clock.sleep(Duration::from_millis(500)).await;
        provider.set_available(true);
    };
    let (client, lifetime) = tokio::join!(log_in(&cluster, &earlier), recover).0.unwrap();
    assert!(lifetime.is_some() && is_served(&client).await);
    provider.rotate_key();
    log_in(&cluster, &Login::Bearer(provider.token("alice"))).await.unwrap();
    let withdrawn = log_in(&cluster, &earlier).await;
    assert!(matches!(withdrawn, Err(LoginError::Rejected(_))), "{withdrawn:?}");
    let logs = cluster.logs();
    assert!(logs.contains("HTTP status 503") && !logs.contains(".eyJ"), "{logs}");
    assert_eq!(cluster.node(1).terminate(), Some(0));
}

#[test]
fn nodes_log_in_with_client_credentials_and_keep_their_connections() {
    const LIFETIME: Duration = Duration::from_secs(3);
    let provider = TokenServer::start();
    let lines = format!(
        "listener.security.protocol.map=CLIENT:SASL_SSL,MUTUAL:SSL,INTERNAL:SASL_SSL,CONTROLLER:SASL_SSL\n\
         sasl.mechanism.controller.protocol=OAUTHBEARER\nsasl.mechanism.inter.broker.protocol=OAUTHBEARER\n\
         sasl.oauthbearer.client.credentials.client.secret={CLIENT_SECRET}\n\
         sasl.oauthbearer.token.endpoint.url={}\nconnections.max.reauth.ms={}\n\
         listener.name.client.connections.max.reauth.ms=0\nmin.insync.replicas=2\n{}{}",
        provider.token_url(),
        LIFETIME.as_millis(),
        oauth_settings(&provider, "internal"),
        oauth_settings(&provider, "controller"),
    );
    let mut cluster = Cluster::prepare(2, &Backend::Raftrs).secured();
    for id in cluster.ids() {
        let own = format!("sasl.oauthbearer.client.credentials.client.id=node-{id}\n");
        cluster.node(id).configure(|text| format!("{text}{lines}{own}"));
        cluster.node(id).start();
    }
    cluster.wait_ready();
    cluster.create_topic("orders", 1, 2);
    thread::sleep(LIFETIME);
    let produced = cluster.quorate(&["produce", "orders", "--acks", "all"], "a\n");
    let logs = cluster.logs();
    assert!(
        produced.ok && !logs.contains("SASL session") && !logs.contains(CLIENT_SECRET),
        "{produced:?}\n{logs}"
    );
}
