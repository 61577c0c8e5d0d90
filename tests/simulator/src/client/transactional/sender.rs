//! Delivers the requests of a transactional producer: finds their broker, retries them, and adds delayed duplicates.

use std::time::Duration;

use quorate_consensus::ids::{LeaderEpoch, PartitionId};
use quorate_core::protocol::{
    bodies::{FindCoordinatorRequest, text},
    client::Client,
    errors::ErrorCode,
};

use super::request::{Request, Session};
use crate::{
    client::{Cause, ClusterClient, Identity, REQUEST_TIMEOUT, SharedHistory},
    topics::{LEDGER, OFFSETS, TRANSACTIONS, Topic},
};

/// Time in which a request is retried.
const RETRY_TIMEOUT: Duration = Duration::from_millis(1500);

/// Errors after which a client does not repeat the request.
const FINAL_ERRORS: [ErrorCode; 7] = [
    ErrorCode::PRODUCER_FENCED,
    ErrorCode::INVALID_PRODUCER_EPOCH,
    ErrorCode::INVALID_PRODUCER_ID_MAPPING,
    ErrorCode::INVALID_TXN_STATE,
    ErrorCode::TRANSACTION_ABORTABLE,
    ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
    ErrorCode::UNKNOWN_TOPIC_ID,
];

pub(super) struct Sender {
    pub(super) client: ClusterClient,
    pub(super) history: SharedHistory,
}

impl Sender {
    /// Sends a request until it succeeds, fails for good or times out. Returns the identity for the next one.
    pub(super) async fn deliver(&mut self, session: &Session, request: &Request) -> Option<Identity> {
        if self.client.rng.below(100) < duplicate_percentage(session, request) {
            self.send_late(session, request).await;
        }
        let sent = self.client.clock.now();
        while self.client.clock.now() < sent.plus(RETRY_TIMEOUT) {
            let result = self.attempt(session, request).await;
            match result.inspect_err(|_| self.client.invalidate(&request.destination().0)) {
                Ok(identity) => {
                    let mut history = self.history.lock();
                    history.transactions.epochs.insert(identity.0, identity.1);
                    history.transactions.owners.insert(identity.0, session.transactional_id.to_string());
                    history.producers.entry(identity).or_insert(sent);
                    return Some(identity);
                }
                Err(error) if FINAL_ERRORS.contains(&error) => break,
                Err(_) => self.client.pause().await,
            }
        }
        None
    }

    /// Sends a request that the network delays. As after a timeout, the connection is closed behind it, and later requests use
    /// a new one.
    pub(super) async fn send_late(&mut self, session: &Session, request: &Request) {
        let Some((connection, _)) = self.leader(request.destination()).await else { return };
        self.client.disconnect(connection.endpoint());
        let (session, request) = (session.clone(), request.clone());
        let clock = self.client.clock.clone();
        self.client.delay(async move {
            let _ = clock.timeout(Duration::from_millis(1), session.send(&connection, &request)).await;
        });
    }

    /// Connects to the leader of a partition. Returns the leader epoch in the client's metadata too.
    pub(super) async fn leader(
        &mut self,
        (topic, index): (Topic, i32),
    ) -> Option<(Client, (PartitionId, LeaderEpoch))> {
        // FindCoordinator creates the internal topics.
        let key_type = [(OFFSETS, 0), (TRANSACTIONS, 1)].into_iter().find(|(internal, _)| *internal == topic);
        if let Some((_, key_type)) = key_type.filter(|_| !self.client.topics.contains_key(topic.name)) {
            let request = FindCoordinatorRequest::default()
                .with_key_type(key_type)
                .with_coordinator_keys(vec![text("any")]);
            let response = self.client.any_broker().await?.call(&request, REQUEST_TIMEOUT).await.ok()?;
            response.coordinators.first().filter(|found| found.error_code == 0)?;
        }
        let metadata = self.client.metadata(&topic).await?;
        let (endpoint, epoch) = metadata.leaders.get(&index)?;
        Some((
            self.client.connection(endpoint).await?,
            (PartitionId { topic: metadata.topic, index }, *epoch),
        ))
    }

    async fn attempt(&mut self, session: &Session, request: &Request) -> Result<Identity, ErrorCode> {
        let (connection, leader) =
            self.leader(request.destination()).await.ok_or(ErrorCode::LEADER_NOT_AVAILABLE)?;
        session.send(&connection, request).await.inspect_err(|&error| {
            if error == ErrorCode::NETWORK_EXCEPTION {
                self.client.disconnect(connection.endpoint());
            }
            if let Some(invariant) = violated_invariant(request, error) {
                let what = format!("{} returns {error} to {session:?}", request.destination().0.name);
                self.history.lock().suspect(leader, Cause::Of(session.identity), invariant, what);
            }
        })
    }
}

/// Returns the share of requests with a delayed duplicate.
fn duplicate_percentage(session: &Session, request: &Request) -> u64 {
    match request {
        // The older protocol cannot distinguish late offsets from those of the next transaction.
        Request::CommitOffsets(_) if !session.is_v2() => 0,
        Request::End(_) => 75,
        _ => 12,
    }
}

/// Classifies the errors that a current leader never returns to a correct client.
fn violated_invariant(request: &Request, error: ErrorCode) -> Option<u32> {
    match (request, error) {
        (Request::Produce(LEDGER, ..), ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER) => Some(27),
        (Request::End(_), ErrorCode::INVALID_TXN_STATE | ErrorCode::INVALID_PRODUCER_ID_MAPPING) => Some(32),
        _ => None,
    }
}
