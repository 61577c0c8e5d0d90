//! A transactional producer of either protocol version. Its transactions write to all topics of the run, and some consume
//! records of earlier transactions and commit their offsets.

mod offsets;
mod request;
mod sender;

use std::collections::BTreeMap;

use quorate_checker::{Outcome, Transaction};
use quorate_consensus::ids::PartitionId;
use quorate_core::protocol::{
    bodies::text,
    builder::BatchBuilder,
    compression::Codec,
    transaction::{TransactionResult, TransactionVersion},
};

use self::{
    request::{NO_IDENTITY, Request, Session},
    sender::Sender,
};
use super::{ClusterClient, Identity, SharedHistory};
use crate::topics::{self, AGAIN, LEDGER, OFFSETS, RESTORED, Topic};

pub(super) struct TransactionalProducer {
    /// Names the group, and begins all values and transactional ids.
    name: String,
    topics: Vec<Topic>,
    sender: Sender,
    session: Session,
    sequences: BTreeMap<(Identity, PartitionId), i32>,
    /// The number of unique names so far.
    names: u64,
}

/// The way in which a transaction ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    Commit,
    Abort,
    /// The abort races with a Produce request.
    AbortDuringWrite,
    /// The transactional id is never used again, so that only the timeout ends the transaction.
    Abandon,
    /// A successor takes over the transactional id, and then the producer tries to write and to commit.
    Fence,
}

impl TransactionalProducer {
    pub(super) fn new(
        number: u64,
        version: TransactionVersion,
        mut topics: Vec<Topic>,
        client: ClusterClient,
        history: SharedHistory,
    ) -> Self {
        let name = format!("t{number}");
        let session = Session { transactional_id: text(&name), identity: NO_IDENTITY, version };
        // A request without topic ids could reach the next topic of that name.
        topics.retain(|topic| session.is_v2() || ![AGAIN, RESTORED].contains(topic));
        history.lock().transactions.running.insert(name.clone());
        Self {
            name,
            topics,
            sender: Sender { client, history },
            session,
            sequences: BTreeMap::new(),
            names: 0,
        }
    }

    /// Runs until a transaction with offsets has committed after the end of all faults.
    pub(super) async fn run(mut self) {
        self.initialize().await;
        loop {
            if self.below(2) == 0 {
                self.sender.client.pause().await;
            }
            let is_last = self.sender.history.lock().finishing;
            let (name, outcome) = (self.unique_name(), Outcome::Aborted);
            self.sender
                .history
                .lock()
                .transactions
                .began
                .insert(name.clone(), self.sender.client.clock.now());
            let mut transaction =
                Transaction { name, outcome, reads: Vec::new(), writes: Vec::new(), group: None };
            let may_continue = self.transact(&mut transaction).await.is_some();
            let has_committed_offsets =
                transaction.outcome == Outcome::Committed && transaction.group.is_some();
            self.sender.history.lock().transactions.ended.push(transaction);
            if is_last && has_committed_offsets {
                self.sender.history.lock().transactions.running.remove(&self.name);
                return;
            }
            if !may_continue {
                self.initialize().await;
            }
        }
    }

    /// Bumps the epoch (KIP-360), or else starts as a new instance. Both abort an open transaction.
    async fn initialize(&mut self) {
        while self.send(Request::InitProducerId).await.is_none() {
            self.session.identity = NO_IDENTITY;
        }
    }

    /// Returns `None` if the next transaction needs a new epoch.
    async fn transact(&mut self, transaction: &mut Transaction) -> Option<()> {
        let is_last = self.sender.history.lock().finishing;
        if is_last || self.below(3) == 0 {
            self.consume(transaction).await?;
        }
        for _ in 0..=self.below(3) {
            let request = self.prepare_write(transaction).await?;
            self.send(request).await?;
        }
        let ending = match self.below(40) {
            _ if is_last => Ending::Commit,
            0 => Ending::Abandon,
            1..4 => Ending::Fence,
            4..8 => Ending::AbortDuringWrite,
            8..16 => Ending::Abort,
            _ => Ending::Commit,
        };
        self.end(transaction, ending).await
    }

    async fn end(&mut self, transaction: &mut Transaction, ending: Ending) -> Option<()> {
        match ending {
            Ending::Commit => {
                transaction.outcome = Outcome::Unknown;
                self.send(Request::End(TransactionResult::Commit)).await?;
                transaction.outcome = Outcome::Committed;
                Some(())
            }
            Ending::Abort => self.send(Request::End(TransactionResult::Abort)).await,
            Ending::AbortDuringWrite => {
                let request = self.prepare_write(transaction).await?;
                self.sender.send_late(&self.session, &request).await;
                // Without a new epoch, the batches could become part of the next transaction.
                self.send(Request::End(TransactionResult::Abort)).await.filter(|()| self.session.is_v2())
            }
            Ending::Abandon => {
                self.session.transactional_id = text(self.unique_name());
                self.session.identity = NO_IDENTITY;
                None
            }
            Ending::Fence => {
                let (request, zombie) = (self.prepare_write(transaction).await?, self.session.clone());
                self.session.identity = NO_IDENTITY;
                self.initialize().await;
                self.sender.deliver(&zombie, &request).await;
                if self.sender.deliver(&zombie, &Request::End(TransactionResult::Commit)).await.is_some() {
                    self.sender.history.lock().transactions.zombie_commits.push(transaction.name.clone());
                }
                Some(())
            }
        }
    }

    /// Chooses a partition, adds it if the protocol requires that, and returns the request with the next values.
    async fn prepare_write(&mut self, transaction: &mut Transaction) -> Option<Request> {
        let chosen = self.below(self.topics.len() as u64 + 1);
        let topic = self.topics.get(chosen as usize).copied().unwrap_or(LEDGER);
        let index = self.sender.client.any_partition(&topic);
        let id = PartitionId { topic: self.sender.client.metadata(&topic).await?.topic, index };
        if !self.session.is_v2() {
            self.send(Request::AddPartition(topic, index)).await?;
        }
        Some(Request::Produce(topic, id, [(); 2].map(|()| self.next_batch(transaction, topic, id))))
    }

    fn next_batch(&mut self, transaction: &mut Transaction, topic: Topic, id: PartitionId) -> Vec<u8> {
        let name = self.unique_name() + &topics::value_suffix(id.topic);
        let (key, value) = topics::record(&topic, &name);
        // Consumers cannot identify tombstones.
        transaction.writes.extend(value.map(str::to_owned));
        self.sender.history.lock().transactions.sent.insert(name.clone(), (topic, id));
        let identity @ (producer, epoch) = self.session.identity;
        let sequence = *self.sequences.entry((identity, id)).and_modify(|last| *last += 1).or_default();
        BatchBuilder::new(Codec::None.into())
            .producer(producer, epoch, sequence)
            .transactional()
            .simple(
                self.sender.client.clock.wall_ms(),
                key.as_deref().map(str::as_bytes),
                value.map(str::as_bytes),
            )
            .build()
            .unwrap_or_default()
    }

    /// Reads the record at the group's position, and adds the next position to the transaction. The transaction continues
    /// without offsets if the position is not available.
    async fn consume(&mut self, transaction: &mut Transaction) -> Option<()> {
        let id = PartitionId { topic: self.sender.client.metadata(&LEDGER).await?.topic, index: 0 };
        let Some(position) = offsets::fetch(&mut self.sender, &self.name).await else {
            self.sender.client.invalidate(&OFFSETS);
            self.sender.client.pause().await;
            return Some(());
        };
        let record = self.sender.history.lock().transactions.first_observed(id, position);
        let next = record.as_ref().map_or(position.max(0), |(offset, _)| offset + 1);
        transaction.reads.extend(record.map(|(_, value)| value));
        transaction.group = Some(self.name.clone());
        if !self.session.is_v2() {
            self.send(Request::AddOffsets(text(&self.name))).await?;
        }
        let partition = (self.session.topic_ref(&LEDGER, id.topic), id.index);
        self.send(Request::CommitOffsets(offsets::commit(&self.name, partition, next, &transaction.name)))
            .await?;
        if self.below(4) == 0 && offsets::fetch(&mut self.sender, &self.name).await.is_some() {
            self.sender.history.lock().transactions.not_pending.insert(transaction.name.clone());
        }
        Some(())
    }

    async fn send(&mut self, request: Request) -> Option<()> {
        self.session.identity = self.sender.deliver(&self.session, &request).await?;
        Some(())
    }

    fn unique_name(&mut self) -> String {
        self.names += 1;
        format!("{}-{}", self.name, self.names)
    }

    fn below(&self, bound: u64) -> u64 {
        self.sender.client.rng.below(bound)
    }
}
