//! Writes dead letters (KIP-1191): a record in the group's dead-letter topic for each record that the group gives up.
//!
//! No letter is dropped. One whose copy is too large or gone has only its headers. Every other obstacle fails the attempt, and
//! the leader of the share-partition repeats it.

mod batch;
#[cfg(test)]
mod producer_test;
mod source;
mod target;

use std::{ops::ControlFlow, slice, sync::Arc, task::Poll, time::Duration};

use quorate_protocol::{
    batch::BatchHeader,
    errors::ErrorCode,
    produce::{ProducePartition, ProduceRequest},
    share::SharePartitionId,
    topics::TopicRef,
};
use tokio::sync::Semaphore;

use self::{
    batch::{BATCH_BYTES_MAX, Draft, Format, Remaining},
    source::Source,
    target::Target,
};
pub(crate) use self::{
    batch::{DeadLetter, DeadLetterCause},
    target::DeadLetterError,
};
use crate::{
    broker::{
        inter_broker::connections::Connections,
        remote_reads::{RemoteReads, Waiter},
        replication::Replication,
        topic_creation::create_topic,
    },
    metadata::{
        configs::{Values, group_value, keys},
        share::dead_letter_topic,
    },
    partition::{
        replica::{AckError, Acks},
        work_queue::WorkQueue,
    },
};

/// The time for which a batch waits for the in-sync replicas.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(10);

/// Longer than the receiver waits, so that only a broken connection is replaced.
const REQUEST_TIMEOUT: Duration = REPLICATION_TIMEOUT.saturating_add(Duration::from_secs(5));

/// Limits the batches in memory until their acknowledgement.
const BATCHES_MAX: usize = 64;

/// Limits the threads that build batches, and the source batches that they have decompressed.
const BUILDERS_MAX: usize = 2;

/// Writes the dead letters of the share-partitions that this broker leads.
pub(crate) struct DeadLetterProducer {
    replication: Arc<Replication>,
    remote_reads: Arc<RemoteReads>,
    connections: Connections,
    batches: Semaphore,
    builders: Arc<Semaphore>,
}

impl DeadLetterProducer {
    pub(super) fn new(replication: &Arc<Replication>, remote_reads: &Arc<RemoteReads>) -> Arc<Self> {
        Arc::new(Self {
            replication: replication.clone(),
            remote_reads: remote_reads.clone(),
            connections: Connections::new(replication, "dead-letters"),
            batches: Semaphore::new(BATCHES_MAX),
            builders: Arc::new(Semaphore::new(BUILDERS_MAX)),
        })
    }

    /// Makes one attempt, and returns when the in-sync replicas have all letters. After an error some may be written. Succeeds
    /// without a letter if the group no longer has a dead-letter topic.
    pub(crate) async fn produce(
        &self,
        id: &SharePartitionId,
        letters: &[DeadLetter],
    ) -> Result<(), DeadLetterError> {
        let node = &self.replication.node;
        let Some(name) = dead_letter_topic(&node.image(), &id.group).map(Arc::<str>::from) else {
            return Ok(());
        };
        if let Some(topic) = target::missing_topic(node, &name)? {
            create_topic(&self.replication, topic)
                .await
                .map_err(|error| DeadLetterError::NotCreated(name.clone(), error))?;
        }
        let target = Target::find(node, &name, id.partition.index)?;
        let image = node.image_arc();
        let source_topic = image
            .topics
            .get(&id.partition.topic)
            .ok_or(DeadLetterError::Unreadable(ErrorCode::UNKNOWN_TOPIC_ID))?;
        let mut format = Format {
            id: id.clone(),
            source_topic: source_topic.name.clone(),
            is_compacted: target.is_compacted,
            batch_bytes_max: target.batch_bytes_max.min(BATCH_BYTES_MAX),
            letter_bytes_max: target.batch_bytes_max,
        };
        let copies = group_value(
            &image,
            &id.group,
            keys::group::ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE,
            Values::DEFAULTS,
        );
        drop(image);
        let mut remaining = Remaining::new(letters);
        while !remaining.is_empty() {
            // The semaphore is never closed.
            let _permit = self.batches.acquire().await;
            let (batch, rest) = self.build(&format, &remaining, copies).await?;
            let (bytes, has_several) =
                (batch.len(), BatchHeader::parse(&batch).is_ok_and(|header| header.count > 1));
            match self.send(&target, batch).await {
                Ok(()) => remaining = rest,
                // The leader has a lower limit in its own file, or its compression has enlarged the batch.
                Err(ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE) => {
                    if has_several {
                        format.batch_bytes_max = bytes / 2;
                    } else if bytes <= format.letter_bytes_max {
                        format.letter_bytes_max = bytes - 1;
                    } else {
                        return Err(DeadLetterError::TooLarge(name, bytes));
                    }
                }
                Err(error) => return Err(DeadLetterError::NotWritten(name, target.partition.index, error)),
            }
        }
        Ok(())
    }

    /// Returns a batch with the first letters, and the other letters.
    async fn build(
        &self,
        format: &Format,
        remaining: &Remaining,
        copies: bool,
    ) -> Result<(Vec<u8>, Remaining), DeadLetterError> {
        let runtime = &self.replication.node.runtime;
        let not_leader = ErrorCode::NOT_LEADER_OR_FOLLOWER;
        let replica = copies.then(|| self.replication.replica(format.id.partition).ok_or(not_leader));
        let (replica, woken) =
            (replica.transpose().map_err(DeadLetterError::Unreadable)?, Arc::new(WorkQueue::default()));
        let source =
            replica.map(|replica| Source::new(replica, self.remote_reads.clone(), Waiter::new(&woken, 0)));
        let mut state = (Draft::default(), remaining.clone(), source);
        loop {
            let permit = self.builders.clone().acquire_owned().await;
            let (format, wall_ms, (draft, mut rest, mut source)) =
                (format.clone(), runtime.clock.wall_ms(), state);
            let built = runtime.tasks.run_blocking(move || {
                let _permit = permit;
                let copy =
                    |offset| source.as_mut().map_or(Poll::Ready(Ok(None)), |source| source.read(offset));
                let built = format.build(draft, &mut rest, wall_ms, copy)?;
                Ok((built, rest, source))
            });
            state = match built.await.unwrap_or(Err(not_leader)).map_err(DeadLetterError::Unreadable)? {
                (ControlFlow::Break(batch), rest, _) => return Ok((batch, rest)),
                (ControlFlow::Continue(draft), rest, source) => (draft, rest, source),
            };
            woken.take().await;
        }
    }

    async fn send(&self, target: &Target, batch: Vec<u8>) -> Result<(), ErrorCode> {
        let node = &self.replication.node;
        if target.leader.broker == node.id() {
            let replica =
                self.replication.replica(target.partition).ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
            let written = replica.append_as_leader(&batch, Acks::All).map_err(|error| error.error_code())?;
            let acknowledged =
                node.runtime.clock.timeout(REPLICATION_TIMEOUT, replica.acknowledged(&written, Acks::All));
            return acknowledged
                .await
                .map_err(|_| ErrorCode::REQUEST_TIMED_OUT)?
                .map_err(AckError::error_code);
        }
        let partition = (target.name.clone(), target.partition.index);
        let sent =
            target.leader.attempt(node, slice::from_ref(&partition), 0, self.send_remote(target, batch));
        sent.await.unwrap_or(Err(ErrorCode::NOT_LEADER_OR_FOLLOWER))
    }

    async fn send_remote(&self, target: &Target, batch: Vec<u8>) -> Result<(), ErrorCode> {
        let partition = ProducePartition {
            topic: TopicRef::Id(target.partition.topic),
            index: target.partition.index,
            records: Some(batch.into()),
        };
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: REPLICATION_TIMEOUT.as_millis() as i32,
            partitions: [partition].into_iter().collect(),
        };
        let sent = self.connections.request(target.leader.broker, REQUEST_TIMEOUT, |client| async move {
            client.produce(&request, REQUEST_TIMEOUT).await
        });
        let response = sent.await.map_err(|error| {
            tracing::debug!(broker = %target.leader.broker, %error, "dead letters were not sent");
            ErrorCode::NETWORK_EXCEPTION
        })?;
        match response.partitions.first().map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |result| result.error) {
            ErrorCode::NONE => Ok(()),
            error => Err(error),
        }
    }
}
