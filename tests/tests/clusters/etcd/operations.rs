//! A node continues through the routine operations on etcd: changes of authentication, members and certificates, and
//! restarts.

use std::{fs, time::Duration};

use etcd_client::{Client, ConnectOptions, MemberAddOptions};
use quorate_conformance::proxy::Proxy;
use quorate_consensus::{Consensus as _, Epoch, Leader, Resume, runtime::Clock};
use quorate_consensus_etcd::{Credentials, Etcd, EtcdConfig, Tls};
use quorate_tests::{
    certificates::{Certificates, Signed},
    cluster::http_get,
    etcd::{EtcdServer, Release},
};

use super::{
    common::{Node, config, start, until, within},
    outside::enable_users,
};

/// A lease that survives the pauses of a busy machine, so that an epoch ends only for the reason under test.
pub(super) fn steady(endpoint: &str) -> EtcdConfig {
    EtcdConfig { lease_ttl: Duration::from_secs(20), ..config(1, endpoint, "/q") }
}

pub(super) fn with_user(endpoint: &str) -> EtcdConfig {
    let user = Credentials { username: "broker".to_owned(), password: "secret".to_owned() };
    EtcdConfig { credentials: Some(user), ..steady(endpoint) }
}

pub(super) async fn leader(config: EtcdConfig) -> (Node, Epoch) {
    let node = start(config, Resume::default()).await;
    let (epoch, _) = node.leads().await;
    (node, epoch)
}

#[tokio::test]
async fn no_proposal_fails_when_authentication_is_enabled_changed_or_disabled() {
    let authority = Certificates::authority();
    let key = authority.sign("tokens").key;
    // A JWT contains the revision of the users and roles, and is rejected after every change of them.
    let jwt = format!("jwt,priv-key={},sign-method=ES256", key.display());
    for (release, tokens) in [(Release::Oldest, "simple"), (Release::Current, &jwt)] {
        let etcd = EtcdServer::start_with(release, &["--auth-token", tokens, "--bcrypt-cost", "4"]);
        let (node, epoch) = leader(with_user(&etcd.address())).await;
        enable_users(&mut etcd.client().await).await;
        assert!(node.propose(epoch, "enabled").await.is_ok(), "{:?}", node.status());
        let root =
            || Client::connect([etcd.address()], Some(ConnectOptions::new().with_user("root", "secret")));
        root().await.unwrap().role_add("another").await.unwrap();
        assert!(node.propose(epoch, "changed").await.is_ok(), "{:?}", node.status());
        root().await.unwrap().auth_disable().await.unwrap();
        assert!(node.propose(epoch, "disabled").await.is_ok(), "{:?}", node.status());
    }
}

#[tokio::test]
async fn a_learner_is_passed_over_and_reported_until_it_is_promoted() {
    let voter = EtcdServer::start();
    let (mut learner, mut client) = (voter.next_member(), voter.client().await);
    let (peer, options) =
        (format!("http://{}", learner.peer_address()), MemberAddOptions::new().with_is_learner());
    let id = client.member_add([peer], Some(options)).await.unwrap().member().unwrap().id();
    learner.spawn();
    let mut config = steady(&learner.address());
    let alone = start(EtcdConfig { campaigns: false, ..config.clone() }, Resume::default()).await;
    alone.problem("is a learner").await;
    config.endpoints.push(voter.address());
    let (node, epoch) = leader(config).await;
    assert!(node.propose(epoch, "by the voter").await.is_ok());
    node.problem("is a learner").await;
    within("the promotion", async {
        while client.member_promote(id).await.is_err() {
            Clock::system().sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
    until("no problem", || node.status().peers.iter().all(|peer| peer.problem.is_none())).await;
}

#[tokio::test]
async fn etcd_counts_keep_alives_as_successful_requests() {
    let etcd = EtcdServer::start_with(Release::Oldest, &[]);
    let _node = leader(config(1, &etcd.address(), "/q")).await;
    // The numbers of successful and of all keep-alives.
    let handled = || {
        let (_, page) = http_get(etcd.metrics_port(), "/metrics").unwrap();
        let lines = page
            .lines()
            .filter(|line| line.starts_with("grpc_server_handled_total") && line.contains("LeaseKeepAlive"));
        lines.fold((0, 0), |(ok, all), line| {
            let count: u32 = line.rsplit(' ').next().unwrap().parse().unwrap();
            (ok + if line.contains("\"OK\"") { count } else { 0 }, all + count)
        })
    };
    within("five keep-alives", async {
        while handled().1 < 5 {
            Clock::system().sleep(Duration::from_millis(300)).await;
        }
    })
    .await;
    // A busy machine may let one time out.
    let (ok, all) = handled();
    assert!(ok + 1 >= all, "{ok} of {all}");
}

#[tokio::test]
async fn a_leader_revokes_the_lease_that_it_has_abandoned_during_an_outage() {
    let etcd = EtcdServer::start();
    let (proxy, mut direct) = (Proxy::start(etcd.address()).await, etcd.client().await);
    let (node, epoch) = leader(config(1, &proxy.address(), "/q")).await;
    let lease = direct.get("/q/1/leader", None).await.unwrap().kvs()[0].lease();
    let outage = async {
        proxy.set_accepting(false);
        let last = || node.running.leader_events().last().map(|event| event.leader);
        until("the leader to step down", || last() == Some(Leader::Unknown)).await;
        // Returns when the session has ended.
        node.running.resign(epoch).await;
        proxy.set_accepting(true);
        node.leads_after(epoch).await;
    };
    // A restarted etcd renews all leases. Here the lease never expires.
    let renewals = async {
        loop {
            let _revoked = direct.lease_keep_alive(lease).await;
            Clock::system().sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::select! { biased; () = outage => {} () = renewals => {} }
}

/// An etcd that requires client certificates of `authority`.
fn encrypted_etcd(authority: &Certificates) -> EtcdServer {
    let (server, ca) = (authority.sign("etcd"), authority.authority_file());
    let [cert, key, ca] = [&server.cert, &server.key, &ca].map(|file| file.to_str().unwrap());
    let arguments = ["--cert-file", cert, "--key-file", key, "--client-cert-auth", "--trusted-ca-file", ca];
    EtcdServer::start_with(Release::Current, &arguments)
}

fn with_certificate(etcd: &EtcdServer, authority: &Certificates, client: &Signed) -> EtcdConfig {
    let (cert_file, key_file) = (Some(client.cert.clone()), Some(client.key.clone()));
    let tls = Tls { ca_file: Some(authority.authority_file()), cert_file, key_file, server_name: None };
    EtcdConfig { tls: Some(tls), ..steady(&etcd.address()) }
}

#[tokio::test]
async fn a_renewed_certificate_is_used_and_a_half_renewed_one_is_not() {
    let (authority, another) = (Certificates::authority(), Certificates::authority());
    let (mut etcd, files) = (encrypted_etcd(&authority), another.sign("broker"));
    let config = with_certificate(&etcd, &authority, &files);
    let node = start(config.clone(), Resume::default()).await;
    node.problem("TLS").await;
    let renewed = authority.sign("broker");
    fs::copy(&renewed.cert, &files.cert).unwrap();
    fs::copy(&renewed.key, &files.key).unwrap();
    node.leads().await;

    fs::copy(authority.sign("next").key, &files.key).unwrap();
    etcd.kill();
    etcd.restart();
    within("a read over a new connection", async {
        while node.running.read_barrier().await.is_err() {
            Clock::system().sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
    let refused = Box::new(Etcd::new(config).unwrap()).start(Resume::default()).await.err().unwrap();
    assert!(refused.to_string().contains("broker.key is not the key of the certificate"), "{refused}");
}

#[tokio::test]
async fn a_client_certificate_may_be_of_x509_version_1() {
    let authority = Certificates::authority();
    let etcd = encrypted_etcd(&authority);
    let (node, epoch) =
        leader(with_certificate(&etcd, &authority, &authority.sign_version_1("broker"))).await;
    assert!(node.propose(epoch, "accepted").await.is_ok());
}
