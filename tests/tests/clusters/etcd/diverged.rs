//! etcd is restored from an old backup while a node with more recent metadata is stopped. The other nodes continue, so that the
//! logs diverge. With TLS and authentication.

use std::path::Path;

use etcd_client::{Certificate, Client, ConnectOptions, Identity, Permission, TlsOptions};
use quorate_tests::{
    certificates::{Certificates, Signed},
    cluster::{Backend, Cluster, http_get, wait_for},
    etcd::EtcdServer,
};

use super::brokers::{
    SHORT_LEASE, TIMEOUT, accept_restore, consume, new_cluster, produce, stray_dirs, topics, values,
    wait_for_fatal_error, wait_for_strays,
};
use crate::metadata_images::committed_index;

/// A client with all permissions.
async fn root(member: &EtcdServer, issuer: &Path, client: &Signed, password: Option<&str>) -> Client {
    let read = |path: &Path| std::fs::read(path).unwrap();
    let tls = TlsOptions::new()
        .ca_certificate(Certificate::from_pem(read(issuer)))
        .identity(Identity::from_pem(read(&client.cert), read(&client.key)));
    let options = ConnectOptions::new().with_tls(tls);
    let options = match password {
        Some(password) => options.with_user("root", password),
        None => options,
    };
    Client::connect([format!("https://{}", member.address())], Some(options)).await.unwrap()
}

async fn enable_users(client: &mut Client) {
    client.role_add("quorate").await.unwrap();
    client.role_grant_permission("quorate", Permission::read_write("/quorate/").with_prefix()).await.unwrap();
    for (user, role) in [("root", "root"), ("broker", "quorate")] {
        let _ = client.role_add(role).await;
        client.user_add(user, "secret", None).await.unwrap();
        client.user_grant_role(user, role).await.unwrap();
    }
    client.auth_enable().await.unwrap();
}

/// An etcd of three members with TLS and authentication, and the configuration of brokers for it.
struct SecuredEtcd {
    members: Vec<EtcdServer>,
    issuer: std::path::PathBuf,
    client: Signed,
    backend: Backend,
    extra: String,
    _authority: Certificates,
}

impl SecuredEtcd {
    fn new(engine: &tokio::runtime::Runtime) -> Self {
        let authority = Certificates::authority();
        let (server, client) = (authority.sign("etcd"), authority.sign("broker"));
        let issuer = authority.authority_file();
        let files = [&server.cert, &server.key, &issuer].map(|file| file.to_str().unwrap().to_owned());
        let [cert, key, ca] = files.each_ref().map(String::as_str);
        let arguments = [
            "--cert-file",
            cert,
            "--key-file",
            key,
            "--client-cert-auth",
            "--trusted-ca-file",
            ca,
            "--bcrypt-cost",
            "4",
        ];
        let members = EtcdServer::start_cluster_with(3, &arguments);
        engine.block_on(async { enable_users(&mut root(&members[0], &issuer, &client, None).await).await });
        let Backend::Etcd { url, prefix } = new_cluster(&members) else { panic!("another backend") };
        let backend = Backend::Etcd { url: url.replace("http://", "https://"), prefix };
        let extra = format!(
            "{SHORT_LEASE}consensus.etcd.username=broker\nconsensus.etcd.password=secret\n\
             consensus.etcd.tls.ca.file={}\nconsensus.etcd.tls.cert.file={}\nconsensus.etcd.tls.key.file={}\n",
            issuer.display(),
            client.cert.display(),
            client.key.display()
        );
        Self { members, issuer, client, backend, extra, _authority: authority }
    }

    fn start_cluster(&self) -> Cluster {
        let mut cluster = Cluster::start_with(3, &self.backend, &self.extra);
        cluster.wait_ready();
        let (_, metrics) = http_get(cluster.node(1).http_port(), "/metrics").unwrap();
        let expiry = r#"quorate_certificate_expiry_timestamp_seconds{listener="consensus.etcd",store="key"}"#;
        assert!(metrics.contains(expiry), "no alert would precede the expiry of the client certificate");
        cluster
    }
}

#[test]
fn a_node_with_a_diverged_log_stops_and_accept_restore_continues_with_its_metadata() {
    let engine = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut site = SecuredEtcd::new(&engine);
    let mut cluster = site.start_cluster();
    cluster.create_topic("early", 3, 3);
    produce(&cluster, "early", &values("early", 50));
    for id in [2, 3] {
        assert_eq!(cluster.node(id).terminate(), Some(0), "{}", cluster.logs());
    }
    let backup = engine.block_on(async {
        let mut root = root(&site.members[1], &site.issuer, &site.client, Some("secret")).await;
        site.members[1].back_up_by(&mut root).await
    });
    // Only node 1 has this part of the log, which the backup does not contain.
    cluster.create_topic("lost", 1, 1);
    produce(&cluster, "lost", &values("lost", 20));
    let known = committed_index(&mut cluster, 1);
    assert_eq!(cluster.node(1).terminate(), Some(0), "{}", cluster.logs());
    EtcdServer::restore_cluster(&mut site.members, &backup);
    // The other nodes miss nothing, and write a longer log.
    for id in [2, 3] {
        cluster.node(id).start();
    }
    cluster.wait_ready();
    let mut round = 0;
    wait_for("the new log to be longer than the old one", TIMEOUT, || {
        round += 1;
        cluster.create_topic(&format!("diverged-{round}"), 1, 2);
        produce(&cluster, &format!("diverged-{round}"), &values("diverged", 1));
        (committed_index(&mut cluster, 2) > known + 10).then_some(())
    });
    cluster.node(1).start();
    wait_for_fatal_error(&mut cluster, 1, "diverged");
    // accept-restore needs all nodes to be stopped. The log of node 2 has no loss to accept.
    assert_eq!(cluster.node(2).terminate(), Some(0), "{}", cluster.logs());
    let unchanged = accept_restore(&mut cluster, 2);
    assert!(
        !unchanged.ok
            && unchanged.stderr.contains("nothing to accept")
            && unchanged.stderr.contains("run this command on that node")
    );
    assert_eq!(cluster.node(3).terminate(), Some(0), "{}", cluster.logs());
    // The command uses the broker's credentials and reports the same error.
    cluster.node(1).set("consensus.etcd.password", "wrong");
    let rejected = accept_restore(&mut cluster, 1);
    assert!(!rejected.ok && rejected.stderr.contains("wrong user or password"), "{rejected:?}");
    cluster.node(1).set("consensus.etcd.password", "secret");
    let accepted = accept_restore(&mut cluster, 1);
    assert!(
        accepted.ok && accepted.stdout.contains("diverged") && accepted.stdout.contains("generation 2"),
        "{accepted:?}"
    );
    cluster.node(2).start();
    wait_for_fatal_error(&mut cluster, 2, "generation 2");
    for id in [2, 3] {
        let adopted = accept_restore(&mut cluster, id);
        assert!(adopted.ok && adopted.stdout.contains("was started after the restore"), "{adopted:?}");
        assert!(!adopted.stdout.contains("is in use"), "{adopted:?}");
    }
    for id in cluster.ids() {
        cluster.node(id).start();
    }
    cluster.wait_ready();
    for id in [2, 3] {
        // The partitions of the abandoned log.
        let stray = wait_for_strays(&mut cluster, id);
        assert!(stray.iter().all(|dir| dir.to_string_lossy().contains("/diverged-")), "{stray:?}");
    }
    assert_eq!(stray_dirs(&mut cluster, 1), Vec::<std::path::PathBuf>::new());
    assert_eq!(topics(&cluster), ["early", "lost"]);
    assert_eq!(consume(&cluster, "early"), values("early", 50));
    assert_eq!(consume(&cluster, "lost"), values("lost", 20));
    cluster.create_topic("new", 3, 3);
    produce(&cluster, "new", &values("new", 20));
    assert_eq!(consume(&cluster, "new"), values("new", 20));
}
