//! The clients of a run with a mirror. An application runs in one cluster at a time, except after a failover.

mod access;
mod groups;
mod writers;

use std::time::Duration;

use quorate_consensus::runtime::TaskScope;
use quorate_core::protocol::{
    bodies::{FindCoordinatorRequest, text},
    transaction::TransactionVersion,
};

use self::{groups::Committer, writers::Writer};
use super::{
    ClusterClient, REQUEST_TIMEOUT, SharedHistory, admin::Admin, producer::Producer, share::Member,
    transactional::TransactionalProducer,
};
use crate::{
    invariants::mirrors::offsets,
    mirrors::{
        Migration, Side, Site,
        network::User,
        topics::{self, ADDED},
    },
    node::Shared,
    share_groups::ShareGroup,
    topics::{BRIEF, ORDERS},
};

/// Kafka's key type of a transactional id in FindCoordinator.
const TRANSACTION: i8 = 1;

/// Starts clients in a cluster.
pub(crate) struct Clients {
    shared: Shared,
    site: Site,
    history: SharedHistory,
    /// Distinguishes the names and values of the clients from those of earlier ones.
    number: u64,
}

impl Clients {
    pub(crate) fn new(shared: &Shared, site: Site, number: u64) -> Self {
        let history = site.sites.lock().clusters.of(site.side).history.clone();
        let shared =
            Shared { site: Some(site.clone()), tasks: TaskScope::single_threaded(), ..shared.clone() };
        Self { shared, site, history, number: 100 * number }
    }

    /// Starts the clients of a super user that run for as long as the cluster does.
    pub(crate) fn administer(&mut self) {
        let (inspector, repairer) = (self.client(), self.client());
        self.shared.tasks.spawn(groups::inspect(inspector, self.site.clone()));
        self.shared.tasks.spawn(Admin::new(Vec::new(), repairer, self.history.clone()).repair());
        super::start_commands(&self.shared, &topics::of_producers(self.site.sites.migration), &self.history);
        if self.site.sites.copies_access && self.site.side == Side::East {
            let client = self.client();
            self.shared.tasks.spawn(access::run(client, self.site.sites.has_share_group));
        }
    }

    /// Starts producers, consumers that commit, and an administrator of their topics.
    pub(crate) fn start_application(&mut self) {
        let (migration, tasks) = (self.site.sites.migration, self.shared.tasks.clone());
        for version in [TransactionVersion::V0, TransactionVersion::V2] {
            let (topics, history) = (topics::of_producers(migration), self.history.clone());
            let client = self.client();
            tasks.spawn(Producer::new(self.number as u32, topics.clone(), client, history.clone()).run());
            let client = self.client();
            tasks.spawn(TransactionalProducer::new(self.number, version, topics, client, history).run());
        }
        for topic in topics::of_writers(migration) {
            tasks.spawn(self.writer().write(topic));
        }
        tasks.spawn(self.writer().reuse_producer_ids());
        tasks.spawn(Admin::new(vec![ORDERS, BRIEF], self.client(), self.history.clone()).run());
        self.commit(groups::MOVING, usize::MAX);
        if self.site.sites.has_share_group {
            self.start_share_group();
        }
    }

    /// The members are super users, and leave their group while a promotion or a return needs that.
    fn start_share_group(&mut self) {
        let (group, history) = (ShareGroup::moving(), self.history.clone());
        let site = Site { user: User::Administrator, ..self.site.clone() };
        let shared = Shared { site: Some(site.clone()), ..self.shared.clone() };
        for _ in 0..group.members {
            self.number += 1;
            let client = ClusterClient::new(&shared, &format!("share{}", self.number), self.number);
            shared
                .tasks
                .spawn(Member::new(group.clone(), client, history.clone(), shared.witness.clone()).run());
        }
        shared.tasks.spawn(async move {
            loop {
                let is_stopped = offsets::are_consumers_stopped(&site.sites.lock(), site.side);
                history.lock().shares.paused = is_stopped.then_some(group.name);
                site.sites.clock.sleep(Duration::from_millis(100)).await;
            }
        });
    }

    /// Starts the consumers that have no successor in the other cluster, or one that begins before the promotion.
    pub(crate) fn start_local_groups(&mut self) {
        self.commit(groups::STAYING, usize::MAX);
        self.commit(groups::EARLY, usize::MAX);
    }

    /// Commits to a topic that is still a copy.
    pub(crate) fn move_group_early(&mut self) {
        self.commit(groups::EARLY, 1);
    }

    /// Makes the cluster create the topic of its transaction coordinators. Without it, no leader looks for hanging transactions.
    pub(crate) fn start_transaction_coordinator(&mut self) {
        let client = self.client();
        self.shared.tasks.spawn(find_transaction_coordinator(client));
    }

    pub(crate) fn add_topic(&mut self) {
        let writer = self.writer();
        self.shared.tasks.spawn(writer.write(ADDED));
    }

    pub(crate) fn write_doomed_key(&mut self) {
        let writer = self.writer();
        self.shared.tasks.spawn(writer.write_doomed_key());
    }

    pub(crate) fn add_partition(&mut self) {
        // A recovery may undo it.
        if self.site.sites.migration != Migration::EpochJump {
            let writer = self.writer();
            self.shared.tasks.spawn(writer.add_partition());
        }
    }

    fn commit(&mut self, group: &'static str, count: usize) {
        let committer = Committer { client: self.client(), site: self.site.clone(), group };
        self.shared.tasks.spawn(committer.run(count));
    }

    fn writer(&mut self) -> Writer {
        let client = self.client();
        Writer::new(self.number, client, self.site.clone(), self.history.clone())
    }

    fn client(&mut self) -> ClusterClient {
        self.number += 1;
        let kind = if self.site.user == User::Application { "application" } else { "admin" };
        ClusterClient::new(&self.shared, &format!("{kind}{}", self.number), self.number)
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.shared.tasks.kill();
    }
}

async fn find_transaction_coordinator(mut client: ClusterClient) {
    let request =
        FindCoordinatorRequest::default().with_key_type(TRANSACTION).with_coordinator_keys(vec![text("any")]);
    loop {
        client.pause().await;
        if let Some(broker) = client.any_broker().await
            && let Ok(response) = broker.call(&request, REQUEST_TIMEOUT).await
            && response.coordinators.iter().any(|found| found.error_code == 0)
        {
            return;
        }
    }
}
