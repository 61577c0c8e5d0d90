//! The task that fetches from one node: maintains the connection, and drives the fetch session over it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::{
    StreamExt as _,
    future::BoxFuture,
    stream::{FuturesOrdered, FuturesUnordered},
};
use quorate_protocol::{
    client::{Client, ClientError},
    fetch_response::FetchResponse,
    internal::ConnectionPurpose,
    topics::TopicRef,
};

use super::{
    fetch_size::FetchSize,
    knows_idle_sessions, may_announce, needs_announcements,
    session::{FetchSessionHandler, SentRequest},
    sync_wait::SyncWait,
    throttle::FollowerThrottle,
    tiered_start, truncation,
};
use crate::{
    broker::{
        node::NodeContext,
        replication::{Replication, quota},
        settings::FetcherSettings,
    },
    ids::{BrokerEpoch, NodeId, PartitionId},
    metadata::configs::keys,
    partition::{
        fetcher_id::FetcherId,
        fetcher_link::{FetchUpdate, FetcherLink},
        replica::{Position, Replica},
        wakeups,
    },
    runtime::{Backoff, Clock, Moment, NodeListener, Runtime, TaskScope, watch},
};

/// One request that waits at the leader, and a newer one that makes it return.
const IN_FLIGHT_MAX: usize = 2;

/// After as many requests and responses without content, a request waits for [`FetcherSettings::idle_wait_ms`].
const EMPTY_ROUNDS_UNTIL_IDLE: u32 = 4;

/// The pause after a first failure. It grows up to `replica.fetch.backoff.ms`.
const FIRST_PAUSE: Duration = Duration::from_millis(20);

/// The interval in which a fetcher checks an overloaded disk.
const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// With the default backoff about 15 s: the controller has fenced a failed leader by then.
const FAILURES_UNTIL_WARNING: u32 = 30;

/// Fetches the replicas of `link` from `leader` until `tasks` stops.
pub(super) async fn run(
    replication: Arc<Replication>,
    tasks: TaskScope,
    id: FetcherId,
    leader: NodeId,
    link: Arc<FetcherLink>,
) {
    let pause_max = replication.node.value(keys::REPLICA_FETCH_BACKOFF_MS);
    let backoff = Backoff::new(FIRST_PAUSE, pause_max).with_jitter(replication.node.runtime.rng.clone());
    let session = FetchSessionHandler::new(leader, backoff.clone());
    let mut fetcher = Fetcher {
        node: replication.node.clone(),
        limits: replication.node.settings(FetcherSettings::read),
        replication,
        tasks: tasks.clone(),
        id,
        leader,
        link,
        session,
        fetch_size: FetchSize::default(),
        backoff,
        throttle: FollowerThrottle::default(),
        fetches: None,
        failures: 0,
        empty_rounds: 0,
        unclean_elections: 0,
    };
    tokio::select! { biased;
        () = tasks.stopping() => {}
        () = fetcher.run() => {}
    }
}

struct Fetcher {
    node: Arc<NodeContext>,
    replication: Arc<Replication>,
    limits: FetcherSettings,
    tasks: TaskScope,
    id: FetcherId,
    leader: NodeId,
    link: Arc<FetcherLink>,
    session: FetchSessionHandler,
    fetch_size: FetchSize,
    backoff: Backoff,
    throttle: FollowerThrottle,
    /// Counts the responses; `None` while the fetcher is unused.
    fetches: Option<Arc<AtomicU64>>,
    /// Connections since the last response.
    failures: u32,
    empty_rounds: u32,
    /// The number of unclean elections in the cluster that are known to be durable on this node.
    unclean_elections: u64,
}

/// The time and the positions of a request, and its response.
type Response = (Moment, Vec<(PartitionId, Position)>, Result<FetchResponse, ClientError>);

impl Fetcher {
    async fn run(&mut self) {
        let mut applied = self.node.applied();
        loop {
            while self.is_unused() {
                self.fetches = None;
                // The leader's next process starts without a backoff.
                self.failures = 0;
                tokio::select! { biased;
                    updates = self.link.updates.take() => self.update(updates),
                    Ok(()) = applied.changed(), if self.id.gets_announcements() => {}
                }
                self.link.record_contact(self.node.runtime.clock.now());
            }
            self.fetches.get_or_insert_with(|| self.node.events.add_fetcher(self.node.runtime.clock.now()));
            let error = match self.connect().await {
                Ok((client, epoch)) => self.fetch(&client, epoch).await,
                Err(reason) => reason,
            };
            if self.is_unused() {
                continue;
            }
            // One failure is normal when a node starts or stops.
            match self.failures {
                0 | 1 => {}
                2..FAILURES_UNTIL_WARNING => {
                    tracing::info!(leader = %self.leader, reason = %error, "replication interrupted");
                }
                _ => tracing::warn!(
                    leader = %self.leader,
                    reason = %error,
                    "cannot replicate from this leader: check that it runs, and that its address of \
                     inter.broker.listener.name is reachable from here"
                ),
            }
            let pause = self.backoff.after(self.failures);
            self.failures = self.failures.saturating_add(1);
            self.node.runtime.clock.sleep(pause).await;
            self.update(self.link.updates.take_now());
        }
    }

    fn update(&mut self, updates: Vec<FetchUpdate>) {
        for update in updates {
            match update {
                FetchUpdate::Replica(replica) => self.session.update(replica),
                FetchUpdate::Synced(partition) => self.session.synced(partition),
            }
        }
    }

    fn is_unused(&self) -> bool {
        self.session.is_empty()
            && !(self.id.gets_announcements() && needs_announcements(&self.node, self.leader))
    }

    /// Returns the next request, and its timeout.
    fn next_request(&mut self, epoch: BrokerEpoch, now: Moment) -> (SentRequest, Duration) {
        let mut sent = self.session.next_request((self.node.id(), epoch), &self.limits, now);
        let request = &mut sent.request;
        if !(request.partitions.is_empty() && request.forgotten.is_empty()) {
            self.empty_rounds = 0;
        }
        if self.empty_rounds >= EMPTY_ROUNDS_UNTIL_IDLE
            && self.session.is_settled()
            && !self.throttle.has_marks()
            && knows_idle_sessions(&self.node.image(), self.leader)
        {
            request.max_wait_ms = self.limits.idle_wait_ms;
        }
        let wait = Duration::from_millis(request.max_wait_ms.unsigned_abs().into());
        (sent, wait + self.limits.timeout)
    }

    /// Connects to the leader's node, and identifies this broker by a Hello request.
    async fn connect(&self) -> Result<(Client, BrokerEpoch), String> {
        let replication = &self.replication;
        let epoch = replication.node.broker_epoch();
        if epoch == BrokerEpoch::NONE {
            return Err("this broker is not registered".to_owned());
        }
        let listener = &replication.node.config.inter_broker_listener;
        let Some(endpoint) = replication.node.inter_broker_endpoint(self.leader) else {
            return Err(format!("the leader is not registered with a listener '{listener}'"));
        };
        let timeout = replication.node.config.timings.connect;
        let runtime = Runtime { tasks: self.tasks.here(), ..replication.node.runtime.clone() };
        let client_id = self.id.client_id();
        let client =
            Client::connect_node(&runtime, NodeListener::InterBroker, &endpoint, &client_id, timeout).await;
        let client = client.map_err(|error| error.to_string())?;
        let hello =
            client.hello(&replication.controller.hello(ConnectionPurpose::Replication), timeout).await;
        let hello = hello.map_err(|error| error.to_string())?;
        if hello.node != self.leader {
            return Err(format!("{endpoint} is node {}", hello.node));
        }
        Ok((client, epoch))
    }

    /// Fetches over a connection until it fails or is unused. Returns the reason.
    async fn fetch(&mut self, client: &Client, epoch: BrokerEpoch) -> String {
        self.session.reset();
        let clock = self.node.runtime.clock.clone();
        self.empty_rounds = 0;
        let mut in_flight: FuturesOrdered<BoxFuture<'static, Response>> = FuturesOrdered::new();
        let mut sync_wait = SyncWait::default();
        // It takes a lock that all fetchers share. The set polls its future only after that is woken.
        let mut images = FuturesUnordered::from_iter([next_image(self.node.applied())]);
        let leader_process = self.node.image().broker_epoch(self.leader);
        loop {
            let now = clock.now();
            // A running leader evicts its empty replicas when a request removes them from the session.
            if self.is_unused()
                && (!may_announce(&self.node, self.leader)
                    || (in_flight.is_empty() && !self.session.has_updates(now)))
            {
                return "no partitions to fetch".to_owned();
            }
            let sync_deadline = sync_wait.deadline(now);
            let may_send = match in_flight.len() {
                _ if sync_deadline.is_some() => false,
                0 => true,
                IN_FLIGHT_MAX.. => false,
                _ => self.session.is_open() && self.session.has_updates(now),
            };
            if may_send {
                let (sent, timeout) = self.next_request(epoch, now);
                let client = client.clone();
                in_flight.push_back(Box::pin(async move {
                    let response = client.fetch(&sent.request, timeout).await;
                    (now, sent.positions, response)
                }));
            }
            // A retry that is due already waits for a response.
            let retry = self.session.next_retry().filter(|moment| *moment > now);
            tokio::select! { biased;
                updates = self.link.updates.take() => self.update(updates),
                Some(response) = in_flight.next() => {
                    let appended = match self.apply(response, &mut sync_wait) {
                        Ok(appended) => appended,
                        Err(reason) => return reason,
                    };
                    self.truncate().await;
                    wait_for_disks(&clock, &appended).await;
                }
                () = sleep_until(&clock, sync_deadline.or(retry)) => {}
                // After a power cut of the leader's machine, the connection would last until the timeout.
                Some(Some(applied)) = images.next() => {
                    if self.node.image().broker_epoch(self.leader) != leader_process {
                        return "the leader has restarted".to_owned();
                    }
                    images.push(next_image(applied));
                }
            }
        }
    }

    /// Appends the records of a response, and returns their replicas. An error is the reason to close the connection.
    fn apply(
        &mut self,
        (sent_at, positions, response): Response,
        sync_wait: &mut SyncWait,
    ) -> Result<Vec<Arc<Replica>>, String> {
        let (response, now) = (response.map_err(|error| error.to_string())?, self.node.runtime.clock.now());
        self.throttle.update(&self.replication, &mut self.session, &response);
        let is_empty = response.partitions.is_empty() && response.announced.is_empty();
        self.empty_rounds = if is_empty { self.empty_rounds.saturating_add(1) } else { 0 };
        for partition in &response.announced {
            self.replication.activate_announced(*partition);
        }
        let (appended, _wakeups) = (record_bytes(&response), wakeups::defer());
        self.set_fetch_sizes(&appended, (sent_at, now));
        self.session.handle_response(positions, response, now).map_err(|lost| lost.0.to_string())?;
        for start in self.session.take_tiered_starts() {
            self.tasks.here().spawn(tiered_start::run(self.replication.clone(), self.tasks.clone(), start));
        }
        let now = self.node.runtime.clock.now();
        let replicas: Vec<_> = appended.into_iter().filter_map(|(id, _)| self.session.replica(id)).collect();
        sync_wait.appended(replicas.iter().cloned(), now);
        self.failures = 0;
        self.link.record_contact(now);
        if let Some(fetches) = &self.fetches {
            fetches.fetch_add(1, Relaxed);
        }
        Ok(replicas)
    }

    fn set_fetch_sizes(&mut self, received: &[(PartitionId, usize)], times: (Moment, Moment)) {
        let next_size =
            self.fetch_size.record(&self.limits, received.iter().map(|(_, bytes)| bytes).sum(), times);
        for (partition, bytes) in received {
            let size = next_size(*bytes);
            // A quota is exceeded by up to one fetch.
            let is_raised = size > self.limits.partition_bytes_max
                && !quota::may_apply(&self.node.image(), *partition, self.node.id());
            self.session.set_fetch_size(*partition, if is_raised { size } else { 0 });
        }
    }

    async fn truncate(&mut self) {
        let (truncations, runtime) = (self.session.take_truncations(), &self.node.runtime);
        if !truncations.is_empty() {
            // Only an unclean election truncates committed records.
            let image = self.node.image_arc();
            if image.unclean_elections > self.unclean_elections {
                self.node.durable_metadata.wait_for(image.index).await;
                self.unclean_elections = image.unclean_elections;
            }
            for (partition, result) in truncation::run_all(&self.tasks, truncations).await {
                self.session.complete_truncation(partition, result, runtime.clock.now());
            }
        }
    }
}

/// Returns the partitions with records, and the bytes of each.
fn record_bytes(response: &FetchResponse) -> Vec<(PartitionId, usize)> {
    let ids = response.partitions.iter().filter_map(|fetched| match fetched.topic {
        TopicRef::Id(topic) if !fetched.records.is_empty() => {
            Some((PartitionId { topic, index: fetched.index }, fetched.records.len()))
        }
        _ => None,
    });
    ids.collect()
}

/// Limits the backlogs of followers that fetch faster than their disk writes. Their syncs would look like a hanging disk.
async fn wait_for_disks(clock: &Clock, replicas: &[Arc<Replica>]) {
    for replica in replicas {
        while replica.overloads_disk() {
            clock.sleep(DISK_CHECK_INTERVAL).await;
        }
    }
}

async fn next_image<T>(mut applied: watch::Receiver<T>) -> Option<watch::Receiver<T>> {
    applied.changed().await.ok().map(|()| applied)
}

async fn sleep_until(clock: &Clock, moment: Option<Moment>) {
    match moment {
        Some(moment) => clock.sleep_until(moment).await,
        None => std::future::pending().await,
    }
}
