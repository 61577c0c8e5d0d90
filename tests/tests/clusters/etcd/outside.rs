//! Errors of the configuration and failures of etcd are reported with their cause.

use std::time::Duration;

use bytes::Bytes;
use etcd_client::{AlarmAction, AlarmOptions, AlarmType, Client, ConnectOptions, Permission};
use quorate_consensus::{Consensus as _, Leader, LogIndex, ProposeError, Resume, runtime::Clock};
use quorate_consensus_etcd::{Credentials, Etcd, Tls};
use quorate_tests::{
    certificates::Certificates,
    etcd::{EtcdServer, Release},
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::common::{Node, config, fresh, start, until, within};

#[tokio::test]
async fn start_does_not_wait_for_etcd_and_the_status_contains_the_endpoint() {
    let mut etcd = EtcdServer::stopped(Release::Current, &[]);
    let node = fresh(1, &etcd.address(), "/q").await;
    let problem = node.problem("unreachable").await;
    assert!(problem.to_lowercase().contains("refused"), "{problem}");
    assert!(node.status().waiting_for().contains(&etcd.address()), "{}", node.status().waiting_for());
    assert!(node.running.leader_events().last().is_none());
    etcd.restart();
    node.leads().await;
    until("no problem", || node.status().peers.iter().all(|peer| peer.problem.is_none())).await;
}

#[tokio::test]
async fn a_port_of_another_server_is_reported_differently_from_a_closed_one() {
    let etcd = EtcdServer::start();
    let node = fresh(1, &etcd.peer_address(), "/q").await;
    let problem = node.problem("etcd's client port").await;
    println!("peer port: {problem}");
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let web = async {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 1024];
            let _ = stream.read(&mut request).await;
            let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n").await;
        }
    };
    let node = fresh(1, &address, "/q").await;
    let problem = tokio::select! { biased;
        problem = node.problem("etcd's client port") => problem,
        () = web => unreachable!(),
    };
    println!("web server: {problem}");
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let node = fresh(1, &silent.local_addr().unwrap().to_string(), "/q").await;
    println!("no response: {}", node.problem("accepts connections").await);
    let encrypted = format!("https://{}", etcd.address());
    let node = fresh(1, &encrypted, "/q").await;
    println!("https to plain: {}", node.problem("TLS").await);
}

#[tokio::test]
async fn one_of_two_endpoints_may_be_unreachable() {
    let (etcd, stopped) = (EtcdServer::start(), EtcdServer::stopped(Release::Current, &[]));
    let mut config = config(1, &stopped.address(), "/q");
    config.endpoints.push(etcd.address());
    let node = start(config, Resume::default()).await;
    let (epoch, _) = node.leads().await;
    assert_eq!(node.propose(epoch, "a").await, Ok(LogIndex(2)));
    node.problem("unreachable").await;
    assert_eq!(node.status().peers[1].problem, None);
}

async fn with_user(etcd: &EtcdServer, id: i32, username: &str, password: &str) -> Node {
    let mut config = config(id, &etcd.address(), "/q");
    config.credentials = Some(Credentials { username: username.to_owned(), password: password.to_owned() });
    start(config, Resume::default()).await
}

pub(super) async fn enable_users(client: &mut Client) {
    client.role_add("quorate").await.unwrap();
    client.role_grant_permission("quorate", Permission::read_write("/q/").with_prefix()).await.unwrap();
    for (user, role) in [("root", "root"), ("broker", "quorate"), ("guest", "guest")] {
        let _ = client.role_add(role).await;
        client.user_add(user, "secret", None).await.unwrap();
        client.user_grant_role(user, role).await.unwrap();
    }
    client.auth_enable().await.unwrap();
}

/// Waits until a new token has expired, and so all earlier ones.
async fn wait_for_token_expiry(etcd: &EtcdServer) {
    let options = ConnectOptions::new().with_user("broker", "secret");
    let mut client = Client::connect([etcd.address()], Some(options)).await.unwrap();
    within("a token to expire", async {
        while client.get("/q/1/tail", None).await.is_ok() {
            Clock::system().sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn wrong_missing_and_insufficient_credentials_are_reported() {
    let authority = Certificates::authority();
    // Several tokens expire during the test. Simple tokens would not, as each keep-alive extends their lifetime.
    let jwt = format!("jwt,priv-key={},sign-method=ES256,ttl=3s", authority.sign("tokens").key.display());
    let etcd = EtcdServer::start_with(Release::Current, &["--auth-token", &jwt, "--bcrypt-cost", "4"]);
    let node = with_user(&etcd, 9, "broker", "secret").await;
    node.leads().await;
    node.running.shutdown().await;
    enable_users(&mut etcd.client().await).await;
    let wrong = with_user(&etcd, 1, "broker", "wrong").await;
    wrong.problem("wrong user or password").await;
    let missing = fresh(2, &etcd.address(), "/q").await;
    missing.problem("requires authentication").await;
    let guest = with_user(&etcd, 3, "guest", "secret").await;
    guest.problem("permission denied").await;
    let mut long_lease = config(4, &etcd.address(), "/q");
    long_lease.lease_ttl = Duration::from_secs(20);
    long_lease.credentials =
        Some(Credentials { username: "broker".to_owned(), password: "secret".to_owned() });
    let right = start(long_lease, Resume::default()).await;
    let (epoch, _) = right.leads().await;
    for round in 0..2 {
        let data = format!("token {round}");
        within("a proposal", right.running.propose(epoch, data.clone().into())).await.unwrap();
        wait_for_token_expiry(&etcd).await;
        assert!(right.propose(epoch, &data).await.is_ok(), "a new token is requested");
    }
    assert_eq!(right.status().peers[0].problem, None);
    for node in [wrong, missing, guest] {
        assert!(node.running.leader_events().last().is_none_or(|event| event.epoch.0 <= epoch.0));
    }
}

#[tokio::test]
async fn a_login_that_takes_longer_than_a_request_is_not_repeated() {
    // A hash takes over a second.
    let etcd = EtcdServer::start_with(Release::Current, &["--bcrypt-cost", "15"]);
    let mut client = etcd.client().await;
    client.role_add("root").await.unwrap();
    client.user_add("root", "secret", None).await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
    with_user(&etcd, 1, "root", "secret").await.leads().await;
    let mut page = tokio::net::TcpStream::connect(etcd.address()).await.unwrap();
    page.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
    let mut metrics = String::new();
    page.read_to_string(&mut metrics).await.unwrap();
    let logins = metrics
        .lines()
        .find(|line| line.starts_with("grpc_server_started_total{grpc_method=\"Authenticate\""));
    assert_eq!(logins.and_then(|line| line.split(' ').next_back()), Some("1"));
}

#[tokio::test]
async fn a_full_etcd_is_reported_rejects_writes_and_serves_reads() {
    // etcd updates its reported size with each batch. With larger batches, the compaction below would not free enough.
    let quota = ["--quota-backend-bytes", "2097152", "--backend-batch-limit", "1"];
    let etcd = EtcdServer::start_with(Release::Current, &quota);
    let mut direct = etcd.client().await;
    direct.put("/other", vec![1; 900_000], None).await.unwrap();
    let node = fresh(1, &etcd.address(), "/q").await;
    let (epoch, _) = node.leads().await;
    let mut index = LogIndex(1);
    let refused = within("the quota to be exceeded", async {
        loop {
            match node.running.propose(epoch, Bytes::from(vec![1; 500_000])).await {
                Ok(next) => index = next,
                Err(error) => return error,
            }
        }
    })
    .await;
    assert_eq!(refused, ProposeError::Busy, "a retriable error");
    node.problem("NOSPACE").await;
    assert_eq!(node.running.read_barrier().await, Ok(index), "rejected entries are not in the log");
    assert_eq!(node.applied(index).await.entries.len() as u64, index.0);
    assert!(node.status().waiting_for().contains("NOSPACE"));
    // The remedy in the warning helps.
    let gone = direct.delete("/other", None).await.unwrap();
    direct.compact(gone.header().unwrap().revision(), None).await.unwrap();
    direct.defragment().await.unwrap();
    let raised = direct.alarm(AlarmAction::Get, AlarmType::Nospace, None).await.unwrap();
    for alarm in raised.alarms() {
        let mut member = AlarmOptions::new();
        member.with_member(alarm.member_id());
        direct.alarm(AlarmAction::Deactivate, AlarmType::Nospace, Some(member)).await.unwrap();
    }
    until("no problem", || node.status().peers.iter().all(|peer| peer.problem.is_none())).await;
    // The lease may have expired during the defragmentation.
    within("a successful proposal", async {
        loop {
            let (epoch, _) = node.leads().await;
            if node.propose(epoch, "within quota").await.is_ok() {
                return;
            }
        }
    })
    .await;
}

#[tokio::test]
async fn errors_of_tls_name_the_missing_or_wrong_certificate() {
    let authority = Certificates::authority();
    let (server, client) = (authority.sign("etcd"), authority.sign("broker"));
    let issuer = authority.authority_file();
    let files = [&server.cert, &server.key, &issuer].map(|file| file.to_str().unwrap().to_owned());
    let [cert, key, ca] = files.each_ref().map(String::as_str);
    let arguments = ["--cert-file", cert, "--key-file", key, "--client-cert-auth", "--trusted-ca-file", ca];
    let etcd = EtcdServer::start_with(Release::Current, &arguments);
    let over_tls = |id: i32, tls: Tls| {
        let mut config = config(id, &etcd.address(), "/q");
        config.tls = Some(tls);
        config
    };
    let with_issuer = Tls { ca_file: Some(issuer.clone()), ..Tls::default() };
    let complete = Tls { cert_file: Some(client.cert), key_file: Some(client.key), ..with_issuer.clone() };
    let right = start(over_tls(1, complete.clone()), Resume::default()).await;
    let (epoch, _) = right.leads().await;
    assert_eq!(right.propose(epoch, "secret").await, Ok(LogIndex(2)));
    for (case, tls) in [
        ("no certificate", with_issuer),
        ("unknown issuer", Tls { ca_file: None, ..complete.clone() }),
        ("another name", Tls { server_name: Some("elsewhere".to_owned()), ..complete.clone() }),
    ] {
        let wrong = start(over_tls(2, tls), Resume::default()).await;
        println!("{case}: {}", wrong.problem("TLS").await);
    }
    let plain = fresh(3, &etcd.address(), "/q").await;
    println!("plain to TLS: {}", plain.problem("https://").await);
    let nowhere = Tls { ca_file: Some("/nowhere/ca.pem".into()), ..complete };
    let missing = Box::new(Etcd::new(over_tls(4, nowhere)).unwrap());
    let refused = missing.start(Resume::default()).await.err();
    assert!(refused.is_some_and(|error| error.to_string().contains("/nowhere/ca.pem")));
}

#[tokio::test]
async fn one_member_of_three_may_fail_and_the_loss_of_the_majority_is_reported() {
    let mut members = EtcdServer::start_cluster(3);
    let mut config = config(1, &members[0].address(), "/q");
    config.endpoints.extend(members[1..].iter().map(EtcdServer::address));
    let node = start(config, Resume::default()).await;
    let (epoch, _) = node.leads().await;
    assert_eq!(node.propose(epoch, "by three").await, Ok(LogIndex(2)));
    members[0].kill();
    // The member may have been etcd's leader: proposals fail until the next election.
    let epoch = within("a successful proposal", async {
        loop {
            let (epoch, _) = node.leads().await;
            if node.propose(epoch, "by two").await.is_ok() {
                return epoch;
            }
        }
    })
    .await;
    until("a problem of the failed member only", || {
        let problems: Vec<bool> = node.status().peers.iter().map(|peer| peer.problem.is_some()).collect();
        problems == [true, false, false]
    })
    .await;
    members[1].kill();
    until("the loss of the leader", || {
        node.running.leader_events().last().is_some_and(|event| event.leader == Leader::Unknown)
    })
    .await;
    until("a problem of each member", || node.status().peers.iter().all(|peer| peer.problem.is_some())).await;
    println!("no majority: {}", node.status().waiting_for());
    members[0].restart();
    let (epoch, opened_at) = node.leads_after(epoch).await;
    assert!(node.propose(epoch, "by two again").await.is_ok());
    assert_eq!(node.applied(opened_at).await.data().first().map(String::as_str), Some("by three"));
}
