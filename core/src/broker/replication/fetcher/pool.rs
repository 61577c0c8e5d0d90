//! The threads and tasks of the replica fetchers, and the task of each follower.
//!
//! One fetcher appends to a follower's log. Its choice depends only on the partition and on the number of fetchers, and all
//! fetchers end before that number changes.

use std::{collections::BTreeMap, sync::Arc};

use super::{needs_announcements, task};
use crate::{
    broker::replication::Replication,
    ids::{NodeId, PartitionId},
    partition::{
        fetcher_id::FetcherId,
        fetcher_link::{FetchUpdate, FetcherLink},
        replica::Replica,
        work_queue::WorkQueue,
    },
    runtime::TaskScope,
};

/// The leaders for which a thread has yet to start a task.
type NewLeaders = Arc<WorkQueue<(NodeId, Arc<FetcherLink>)>>;

pub(super) struct FetcherPool {
    replication: Arc<Replication>,
    count: usize,
    /// Ends when the number of fetchers changes.
    tasks: TaskScope,
    threads: BTreeMap<FetcherId, NewLeaders>,
    links: BTreeMap<(FetcherId, NodeId), Arc<FetcherLink>>,
    /// The replicas that fetch, with their leaders.
    followers: BTreeMap<PartitionId, (NodeId, Arc<Replica>)>,
}

impl FetcherPool {
    pub(super) fn new(replication: Arc<Replication>, count: usize) -> Self {
        Self {
            tasks: replication.node.runtime.tasks.child(),
            replication,
            count,
            threads: BTreeMap::new(),
            links: BTreeMap::new(),
            followers: BTreeMap::new(),
        }
    }

    /// Passes an updated replica to the task of its leader, and to the task that had it before.
    pub(super) fn assign(&mut self, replica: Arc<Replica>) {
        let (partition, leader) = (replica.partition, replica.position().map(|position| position.leader));
        let before = match leader {
            Some(leader) => self.followers.insert(partition, (leader, replica.clone())),
            None => self.followers.remove(&partition),
        };
        let id = FetcherId::of(partition, self.count);
        if let Some((before, _)) = before.filter(|(before, _)| Some(*before) != leader) {
            self.link(id, before).updates.push(FetchUpdate::Replica(replica.clone()));
        }
        let link = leader.map(|leader| self.link(id, leader));
        replica.set_fetcher(link.clone());
        if let Some(link) = link {
            link.updates.push(FetchUpdate::Replica(replica));
        }
    }

    pub(super) fn connect_for_announcements(&mut self) {
        let node = self.replication.node.clone();
        for leader in node.image_arc().brokers.keys().filter(|leader| needs_announcements(&node, **leader)) {
            self.link(FetcherId::first(self.count), *leader);
        }
    }

    /// Replaces the fetchers if their number has changed. The old ones end first, so that a log never has two writers.
    pub(super) async fn resize(&mut self, count: usize) {
        if count == self.count {
            return;
        }
        self.stop().await;
        let old = std::mem::replace(self, Self::new(self.replication.clone(), count));
        for link in old.links.values() {
            drop(link.updates.take_now());
        }
        old.followers.into_values().for_each(|(_, replica)| self.assign(replica));
    }

    /// Waits until the threads and their truncations have ended.
    pub(super) async fn stop(&self) {
        self.tasks.stop().await;
    }

    /// Returns the link to a task. The first call starts the task, and its thread if necessary.
    fn link(&mut self, id: FetcherId, leader: NodeId) -> Arc<FetcherLink> {
        let Self { replication, tasks, threads, links, .. } = self;
        let start_thread = || {
            let leaders = NewLeaders::default();
            // Each poll of a stop token takes its lock, so every thread has a scope of its own.
            let thread = run_thread(replication.clone(), tasks.child(), id, leaders.clone());
            tasks.spawn_thread(&format!("replica-fetcher-{}", id.index), thread);
            leaders
        };
        let start_task = || {
            let link = Arc::<FetcherLink>::default();
            link.record_contact(replication.node.runtime.clock.now());
            threads.entry(id).or_insert_with(start_thread).push((leader, link.clone()));
            link
        };
        links.entry((id, leader)).or_insert_with(start_task).clone()
    }
}

async fn run_thread(replication: Arc<Replication>, tasks: TaskScope, id: FetcherId, leaders: NewLeaders) {
    loop {
        let (leader, link) = tokio::select! { biased;
            () = tasks.stopping() => return tasks.stop().await,
            next = leaders.next() => next,
        };
        tasks.here().spawn(task::run(replication.clone(), tasks.clone(), id, leader, link));
    }
}
