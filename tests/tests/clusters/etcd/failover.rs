//! The leader's lease as its heartbeat, on real servers. The backend's simulation checks the times.

use std::time::Duration;

use quorate_conformance::proxy::{Proxy, Traffic};
use quorate_consensus::{Leader, Resume, runtime::Clock};
use quorate_consensus_etcd::EtcdConfig;
use quorate_tests::etcd::{EtcdServer, Release};

use super::{
    common::{config, start, until},
    operations::{leader, with_user},
    outside::enable_users,
};

/// Leaves a busy machine 5 s between the suspension of a leadership and the end of its session.
const TTL: Duration = Duration::from_secs(12);

#[tokio::test]
async fn a_leader_that_receives_nothing_is_replaced_while_its_lease_lasts() {
    let replace = async |etcd: EtcdServer| {
        enable_users(&mut etcd.client().await).await;
        let proxy = Proxy::start(etcd.address()).await;
        let secured = EtcdConfig { lease_ttl: TTL, ..with_user(&proxy.address()) };
        let credentials = secured.credentials.clone();
        let (first, epoch) = leader(secured).await;
        let second =
            start(EtcdConfig { credentials, ..config(2, &etcd.address(), "/q") }, Resume::default()).await;
        until("a candidate", || first.status().voters.len() == 2).await;
        proxy.set_traffic(Traffic::Pass, Traffic::Hold);
        second.leads_after(epoch).await;
        assert!(second.status().voters.contains_key(&first.id), "the lease has ended with its candidate key");
        proxy.set_traffic(Traffic::Pass, Traffic::Pass);
        let last = || first.running.leader_events().last().map(|event| event.leader);
        until("the old leader to follow", || last() == Some(Leader::Other(second.id))).await;
    };
    let [oldest, current] = [Release::Oldest, Release::Current]
        .map(|release| EtcdServer::start_with(release, &["--bcrypt-cost", "4"]));
    tokio::join!(replace(oldest), replace(current));
}

#[tokio::test]
async fn a_suspended_leader_resumes_its_epoch_after_a_pause_of_etcd() {
    let etcd = EtcdServer::start();
    let config = |id| EtcdConfig { lease_ttl: TTL, ..config(id, &etcd.address(), "/q") };
    let (first, epoch) = leader(config(1)).await;
    let _second = start(config(2), Resume::default()).await;
    until("a candidate", || first.status().voters.len() == 2).await;
    etcd.pause();
    let last = || first.running.leader_events().last().map(|event| event.leader);
    until("the suspension", || last() == Some(Leader::Unknown)).await;
    // Beyond the time after which a silent leader is replaced.
    Clock::system().sleep(TTL / 12).await;
    etcd.resume();
    assert_eq!(first.leads().await.0, epoch);
    assert!(first.propose(epoch, "resumed").await.is_ok());
}
