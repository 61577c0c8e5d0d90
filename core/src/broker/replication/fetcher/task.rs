//! The task that fetches from one node: maintains the connection, and drives the fetch session over it.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt as _, future::BoxFuture, stream::FuturesOrdered};
use quorate_protocol::{
    client::{Client, ClientError},
    fetch_response::FetchResponse,
    internal::ConnectionPurpose,
    topics::TopicRef,
};

use super::{
    Updates, may_announce, session::FetchSessionHandler, sync_wait::SyncWait, throttle::FollowerThrottle,
    truncation,
};
use crate::{
    broker::{node::NodeContext, replication::Replication, settings::FetcherSettings},
    ids::{BrokerEpoch, NodeId, PartitionId},
    metadata::configs::keys,
    partition::{replica::Position, wakeups},
    runtime::{Backoff, Clock, Moment, NodeListener, Runtime},
};

/// One request that waits at the leader, and a newer one that makes it return.
const IN_FLIGHT_MAX: usize = 2;

/// The pause after a first failure. It grows up to `replica.fetch.backoff.ms`.
const FIRST_PAUSE: Duration = Duration::from_millis(20);

/// With the default backoff about 15 s: the controller has fenced a failed leader by then.
const FAILURES_UNTIL_WARNING: u32 = 30;

/// Fetches the replicas in `updates` from `leader` until the node stops.
pub(super) async fn run(replication: Arc<Replication>, leader: NodeId, updates: Updates) {
    let pause_max = replication.node.value(keys::REPLICA_FETCH_BACKOFF_MS);
    let backoff = Backoff::new(FIRST_PAUSE, pause_max).with_jitter(replication.node.runtime.rng.clone());
    let session = FetchSessionHandler::new(leader, backoff.clone());
    let mut fetcher = Fetcher {
        node: replication.node.clone(),
        replication,
        leader,
        updates,
        session,
        backoff,
        throttle: FollowerThrottle::default(),
        failures: 0,
        unclean_elections: 0,
    };
    let stopping = fetcher.replication.node.runtime.tasks.clone();
    tokio::select! { biased;
        () = stopping.stopping() => {}
        () = fetcher.run() => {}
    }
}

struct Fetcher {
    node: Arc<NodeContext>,
    replication: Arc<Replication>,
    leader: NodeId,
    updates: Updates,
    session: FetchSessionHandler,
    backoff: Backoff,
    throttle: FollowerThrottle,
    /// Connections since the last response.
    failures: u32,
    /// The number of unclean elections in the cluster that are known to be durable on this node.
    unclean_elections: u64,
}

/// A response, and the positions in its request.
type Response = (Vec<(PartitionId, Position)>, Result<FetchResponse, ClientError>);

impl Fetcher {
    async fn run(&mut self) {
        let mut applied = self.node.applied();
        loop {
            while self.is_unused() {
                // The leader's next process starts without a backoff.
                self.failures = 0;
                tokio::select! { biased;
                    updated = self.updates.take() => updated.into_iter().for_each(|replica| self.session.update(replica)),
                    Ok(()) = applied.changed() => {}
                }
            }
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
            for replica in self.updates.take_now() {
                self.session.update(replica);
            }
        }
    }

    fn is_unused(&self) -> bool {
        self.session.is_empty() && !may_announce(&self.node, self.leader)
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
        let runtime =
            Runtime { tasks: replication.node.runtime.tasks.here(), ..replication.node.runtime.clone() };
        let client =
            Client::connect_node(&runtime, NodeListener::InterBroker, &endpoint, "replica", timeout).await;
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
        let (own, limits) = ((self.node.id(), epoch), self.node.settings(FetcherSettings::read));
        let timeout = Duration::from_millis(limits.wait_ms.unsigned_abs().into()) + limits.timeout;
        let mut in_flight: FuturesOrdered<BoxFuture<'static, Response>> = FuturesOrdered::new();
        let mut applied = self.node.applied();
        let mut sync_wait = SyncWait::default();
        let leader_process = self.node.image().broker_epoch(self.leader);
        loop {
            if self.is_unused() {
                return "no partitions to fetch".to_owned();
            }
            let now = clock.now();
            let sync_deadline = sync_wait.deadline(now);
            let may_send = match in_flight.len() {
                _ if sync_deadline.is_some() => false,
                0 => true,
                IN_FLIGHT_MAX.. => false,
                _ => self.session.is_open() && self.session.has_updates(now),
            };
            if may_send {
                let sent = self.session.next_request(own, &limits, now);
                let client = client.clone();
                in_flight.push_back(Box::pin(async move {
                    let response = client.fetch(&sent.request, timeout).await;
                    (sent.positions, response)
                }));
            }
            // A retry that is due already waits for a response.
            let retry = self.session.next_retry().filter(|moment| *moment > now);
            tokio::select! { biased;
                updated = self.updates.take() => {
                    for replica in updated {
                        self.session.update(replica);
                    }
                }
                Some(response) = in_flight.next() => {
                    if let Err(reason) = self.apply(response, &mut sync_wait) {
                        return reason;
                    }
                    self.truncate().await;
                }
                () = sleep_until(&clock, sync_deadline.or(retry)) => {}
                // After a power cut of the leader's machine, the connection would last until the timeout.
                Ok(()) = applied.changed() => if self.node.image().broker_epoch(self.leader) != leader_process {
                    return "the leader has restarted".to_owned();
                },
            }
        }
    }

    /// Appends the records of a response. An error is the reason to close the connection.
    fn apply(&mut self, (positions, response): Response, sync_wait: &mut SyncWait) -> Result<(), String> {
        let (response, clock) = (response.map_err(|error| error.to_string())?, &self.node.runtime.clock);
        self.throttle.update(&self.replication, &mut self.session, &response);
        for partition in &response.announced {
            self.replication.activate_announced(*partition);
        }
        let (appended, _wakeups) = (partitions_with_records(&response), wakeups::defer());
        self.session.handle_response(positions, response, clock.now()).map_err(|lost| lost.0.to_string())?;
        sync_wait.appended(appended.into_iter().filter_map(|id| self.session.replica(id)), clock.now());
        self.failures = 0;
        self.replication.partitions.fetch_responses.lock().insert(self.leader, clock.now());
        Ok(())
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
            for (partition, result) in truncation::run_all(&runtime.tasks, truncations).await {
                self.session.complete_truncation(partition, result, runtime.clock.now());
            }
        }
    }
}

fn partitions_with_records(response: &FetchResponse) -> Vec<PartitionId> {
    let ids = response.partitions.iter().filter_map(|fetched| match fetched.topic {
        TopicRef::Id(topic) if !fetched.records.is_empty() => {
            Some(PartitionId { topic, index: fetched.index })
        }
        _ => None,
    });
    ids.collect()
}

async fn sleep_until(clock: &Clock, moment: Option<Moment>) {
    match moment {
        Some(moment) => clock.sleep_until(moment).await,
        None => std::future::pending().await,
    }
}
