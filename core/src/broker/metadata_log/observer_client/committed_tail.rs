//! Reads the committed log from one voter at a time, and stays with one that reaches a quorum.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{
    StreamExt as _, stream,
    stream::{BoxStream, FuturesUnordered},
};
use quorate_consensus::{Committed, Leader, LeaderAnnouncer, LogId, Snapshot, SnapshotError, SnapshotMeta};
use quorate_protocol::{
    client::{Client, ClientError},
    errors::ErrorCode,
    observe::{ObserveContent, ObserveRequest, ObserveResponse},
};

use super::{QUORUM_CONTACT_AGE_MAX, Shared};
use crate::{
    ids::{Epoch, LogIndex, NodeId},
    runtime::NodeListener,
};

/// Time that a voter waits for the next entry before it responds.
const LONG_POLL_WAIT: Duration = Duration::from_millis(500);
/// As [`LONG_POLL_WAIT`], for the first request to a voter: its response may name a new leader without any new entry.
const FIRST_POLL_WAIT: Duration = Duration::from_millis(100);
/// Time after the long poll in which the response must arrive.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1000);
/// Timeout of a request for a chunk of a snapshot.
const CHUNK_TIMEOUT: Duration = Duration::from_millis(5000);
/// Pause before the next voter is tried.
const NEXT_VOTER_DELAY: Duration = Duration::from_millis(100);
/// Time after which a connection attempt is raced by attempts to the other voters (as in RFC 8305). Waiting for a former leader that
/// hangs would use up the broker's session at the new one.
const CONNECTION_ATTEMPT_DELAY: Duration = Duration::from_millis(200);
/// Bytes of entries per response.
const RESPONSE_BYTES: u32 = 1 << 20;

const IF_EMPTIED: &str = "if it has lost its data, run 'quorate consensus recover', see docs/recovery.md";

/// A stream of the committed entries after an index.
pub(super) struct CommittedTail {
    shared: Arc<Shared>,
    announcer: LeaderAnnouncer,
    after: LogIndex,
    ready: VecDeque<Committed>,
    client: Option<(NodeId, Client)>,
}

impl CommittedTail {
    pub(super) fn stream(
        shared: Arc<Shared>,
        announcer: LeaderAnnouncer,
        after: LogIndex,
    ) -> BoxStream<'static, Committed> {
        let tail = Self { shared, announcer, after, ready: VecDeque::new(), client: None };
        stream::unfold(tail, |mut tail| async move { tail.next().await.map(|item| (item, tail)) }).boxed()
    }

    async fn next(&mut self) -> Option<Committed> {
        let mut stopped = self.shared.stopped.subscribe();
        loop {
            if *stopped.borrow() {
                return None;
            }
            if let Some(item) = self.ready.pop_front() {
                return Some(item);
            }
            let fetched = tokio::select! { biased;
                _ = stopped.wait_for(|stopped| *stopped) => return None,
                fetched = self.fetch() => fetched,
            };
            if let Err(problem) = fetched {
                self.client = None;
                tracing::debug!(%problem, "observing another voter");
                if self.ready.is_empty() {
                    self.shared.runtime.clock.sleep(NEXT_VOTER_DELAY).await;
                }
            }
        }
    }

    /// Fetches the next entries from a voter. An error is the reason to try another voter.
    async fn fetch(&mut self) -> Result<(), String> {
        let wait = if self.client.is_some() { LONG_POLL_WAIT } else { FIRST_POLL_WAIT };
        let (node, client) = self.connect().await?;
        let request = ObserveRequest {
            after: self.after,
            max_bytes: RESPONSE_BYTES,
            wait_ms: u32::try_from(wait.as_millis()).unwrap_or_default(),
            chunk: None,
            generation: self.shared.generation,
        };
        let response = self.shared.observe(&client, &request, LONG_POLL_WAIT + RESPONSE_TIMEOUT).await;
        let response = response.map_err(|error| self.shared.failed(node, &error.to_string()))?;
        report_own_cluster(&self.shared, &client, response.log_id).await;
        self.check_log_id(node, response.log_id)?;
        let leader = self.update_state(node, &response);
        match response.content {
            ObserveContent::Entries(entries) => {
                for (epoch, data) in entries {
                    self.after = self.after.next();
                    self.ready.push_back(Committed::Entry { index: self.after, epoch, data });
                }
            }
            ObserveContent::Snapshot(meta, count) if meta.index > self.after => {
                let chunks = fetch_chunks(self.shared.clone(), client, meta, count);
                self.after = meta.index;
                self.ready.push_back(Committed::Snapshot(Snapshot { meta, chunks }));
            }
            ObserveContent::Snapshot(..) | ObserveContent::Chunk(_) => {
                return Err(self.shared.failed(node, "unexpected response"));
            }
        }
        if !self.ready.is_empty() {
            self.shared.record_observed(self.after).await;
        }
        leader
    }

    async fn connect(&mut self) -> Result<(NodeId, Client), String> {
        if let Some((node, client)) = self.client.clone().filter(|(_, client)| !client.is_closed()) {
            return Ok((node, client));
        }
        let Some((first, others)) = self.shared.next_voters() else {
            return Err("no other controller is known".to_owned());
        };
        let shared = &self.shared;
        let later = async {
            shared.runtime.clock.sleep(CONNECTION_ATTEMPT_DELAY).await;
            let attempts: FuturesUnordered<_> = others
                .into_iter()
                .map(|(node, endpoint)| async move { Some((node, connect(shared, &endpoint).await.ok()?)) })
                .collect();
            attempts.filter_map(std::future::ready).next().await
        };
        let connected = tokio::select! { biased;
            client = connect(shared, &first.1) => {
                (first.0, client.map_err(|error| shared.failed(first.0, &describe(&error)))?)
            }
            Some(connected) = later => {
                shared.failed(first.0, &format!("no response within {} ms", CONNECTION_ATTEMPT_DELAY.as_millis()));
                connected
            }
        };
        Ok(self.client.insert(connected).clone())
    }

    /// Rejects a voter whose log belongs to another cluster or generation. That stops an observer that has just started. Any
    /// other continues to serve its image, which may be the only one: an emptied controller has bootstrapped a new cluster.
    fn check_log_id(&self, node: NodeId, log_id: LogId) -> Result<(), String> {
        let mut state = self.shared.state.lock();
        if log_id == LogId::default() {
            return Ok(());
        }
        let own = *state.status.log_id.get_or_insert(log_id);
        if own == log_id {
            return Ok(());
        }
        if state.contact.is_some() || state.has_taken_part {
            drop(state);
            let problem = format!(
                "it has the metadata log {log_id} of another cluster, this node has {own}: {IF_EMPTIED}"
            );
            return Err(self.shared.failed(node, &problem));
        }
        let fatal = format!(
            "the controllers have the metadata log {log_id}, this node has {own}: correct controller.quorum.voters. After a \
             restore of etcd, run 'quorate consensus accept-restore FILE' (FILE is this node's configuration) on this node too. \
             If the controllers have lost their data, start this node with --recovery, and see docs/recovery.md"
        );
        state.status.fatal = Some(fatal.clone());
        drop(state);
        self.shared.stopped.send_replace(true);
        self.announcer.stop();
        Err(fatal)
    }

    /// Updates the state of the log and its leader. A response alone proves no contact to a quorum: a voter that is
    /// partitioned or was emptied responds, too.
    fn update_state(&self, node: NodeId, response: &ObserveResponse) -> Result<(), String> {
        // Earlier releases do not send the age.
        let age = response.quorum_contact_age.or(response.leader.map(|_| Duration::ZERO));
        let Some(age) = age.filter(|age| *age < QUORUM_CONTACT_AGE_MAX) else {
            return Err(self.shared.failed(node, "no contact with a quorum"));
        };
        {
            let mut state = self.shared.state.lock();
            let now = self.shared.runtime.clock.now();
            state.status.epoch = state.status.epoch.max(response.epoch);
            state.status.committed = state.status.committed.max(response.committed);
            state.problems.remove(&node);
            if state.contact_age(now).is_none_or(|known| age < known) {
                state.contact = Some((now, age));
            }
        }
        self.shared.update_voters(&response.voters);
        if response.epoch > Epoch(0) {
            self.announcer.announce(response.epoch, response.leader.map_or(Leader::Unknown, Leader::Other));
        }
        // During an election, another voter may already know the next leader.
        response.leader.map(|_| ()).ok_or_else(|| format!("node {node} knows no leader"))
    }
}

async fn connect(shared: &Shared, endpoint: &str) -> Result<Client, ClientError> {
    let client = Client::connect_node(
        &shared.runtime,
        NodeListener::Controller,
        endpoint,
        "quorate",
        RESPONSE_TIMEOUT,
    )
    .await?;
    client.hello(&shared.hello, RESPONSE_TIMEOUT).await?;
    Ok(client)
}

/// Describes a failed connection attempt.
fn describe(error: &ClientError) -> String {
    match error {
        ClientError::Refused { error: ErrorCode::INCONSISTENT_CLUSTER_ID, .. } => format!(
            "it is a controller of another cluster ({error}): correct controller.quorum.voters, or {IF_EMPTIED}"
        ),
        _ => error.to_string(),
    }
}

/// Lets a voter with another log know that a cluster exists already. It refuses this Hello.
async fn report_own_cluster(shared: &Shared, client: &Client, log_id: LogId) {
    let own = shared.state.lock().status.log_id;
    if let Some(own) = own.filter(|own| ![*own, LogId::default()].contains(&log_id)) {
        let mut hello = shared.hello.clone();
        hello.cluster = uuid::Uuid::from_bytes(own.0);
        let _ = client.hello(&hello, RESPONSE_TIMEOUT).await;
    }
}

/// Fetches the chunks of a snapshot from the voter that offered it.
fn fetch_chunks(
    shared: Arc<Shared>,
    client: Client,
    meta: SnapshotMeta,
    count: u32,
) -> BoxStream<'static, Result<Bytes, SnapshotError>> {
    let fetch = move |number: u32| {
        let (shared, client) = (shared.clone(), client.clone());
        async move {
            let chunk = Some((meta.index, number));
            let request = ObserveRequest {
                after: meta.index,
                max_bytes: 0,
                wait_ms: 0,
                chunk,
                generation: shared.generation,
            };
            let response = shared.observe(&client, &request, CHUNK_TIMEOUT).await;
            match response.map_err(|error| SnapshotError(error.to_string()))?.content {
                ObserveContent::Chunk(bytes) if !bytes.is_empty() => Ok(bytes),
                _ => Err(SnapshotError("the voter has dropped the snapshot".to_owned())),
            }
        }
    };
    stream::iter(0..count).then(fetch).boxed()
}
