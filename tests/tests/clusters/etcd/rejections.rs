//! Rejections that the installed releases of etcd do not give on demand.

use etcd_client::{Client, ConnectOptions};
use quorate_consensus::Resume;
use quorate_consensus_etcd::EtcdConfig;
use quorate_tests::etcd::{EtcdServer, Release};

use super::{
    common::{start, until},
    operations::{leader, steady, with_user},
    outside::enable_users,
    rejecting_proxy::{self, Rejection},
};

#[tokio::test]
async fn a_member_that_rejects_transactions_is_passed_over() {
    let etcd = EtcdServer::start();
    let rejection = Rejection { method: "/Txn", code: 8, message: "etcdserver: too many requests" };
    let mut config = steady(&rejecting_proxy::start(etcd.address(), rejection).await);
    config.endpoints.push(etcd.address());
    let (node, epoch) = leader(config).await;
    assert!(node.propose(epoch, "by the other").await.is_ok());
}

#[tokio::test]
async fn size_and_alarms_are_known_where_status_needs_the_root_role() {
    let etcd =
        EtcdServer::start_with(Release::Current, &["--quota-backend-bytes", "2097152", "--bcrypt-cost", "4"]);
    enable_users(&mut etcd.client().await).await;
    let rejection = Rejection { method: "/Status", code: 7, message: "etcdserver: permission denied" };
    let proxy = rejecting_proxy::start(etcd.address(), rejection).await;
    let node = start(EtcdConfig { campaigns: false, ..with_user(&proxy) }, Resume::default()).await;
    until("the size of the database", || node.status().store.is_some()).await;
    let status = node.status();
    assert_eq!(status.peers[0].problem, None);
    assert!(status.store.is_some_and(|store| store.used_bytes > 0 && store.quota_bytes == 2 << 20));
    let root = Client::connect([etcd.address()], Some(ConnectOptions::new().with_user("root", "secret")));
    let mut root = root.await.unwrap();
    while root.put("/other", vec![1; 900_000], None).await.is_ok() {}
    node.problem("NOSPACE").await;
}
