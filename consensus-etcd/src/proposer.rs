//! The proposer of one leadership: takes proposals from the queue, commits them in batches and completes them.

use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::ProposeError;

use crate::{
    log_state::LogCheckError,
    proposal::{AppendResult, AppendTxn, BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, LeaderTerm},
    queue::Proposal,
    shared::Shared,
    storage::{Rejection, StoreError, TxnResponse, records::Damaged},
};

/// Between attempts of a request that etcd has not responded to.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The reason why a proposer has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProposerExit {
    LeadershipLost,
    /// The result of a batch stayed unknown for [`Shared::step_down_timeout`]. A request that is still in flight can
    /// only be fenced by the end of the leadership.
    BatchTimeout,
}

/// Commits the proposals of one leadership, with one batch in flight.
pub(crate) struct Proposer<'a> {
    shared: &'a Shared,
    term: LeaderTerm,
    /// The limits of a batch. They shrink when etcd rejects a transaction as too large.
    batch_entries: usize,
    batch_bytes: usize,
}

impl<'a> Proposer<'a> {
    pub(crate) fn new(shared: &'a Shared, term: LeaderTerm) -> Self {
        Self { shared, term, batch_entries: BATCH_ENTRIES_MAX, batch_bytes: BATCH_BYTES_MAX }
    }

    pub(crate) async fn run(mut self) -> ProposerExit {
        loop {
            let proposals = self.shared.queue.take(self.batch_entries, self.batch_bytes).await;
            let proposals = self.reject_expired(proposals);
            if !proposals.is_empty()
                && let Err(exit) = self.commit(proposals).await
            {
                return exit;
            }
        }
    }

    /// Rejects the proposals that have been queued for too long. They were never sent, so they may be retried.
    fn reject_expired(&self, mut proposals: Vec<Proposal>) -> Vec<Proposal> {
        let (now, timeout) = (self.shared.runtime.clock.now(), self.shared.step_down_timeout());
        let expired = proposals.extract_if(.., |proposal| now.since(proposal.queued_at) > timeout);
        reject(expired.collect(), ProposeError::Busy);
        proposals
    }

    /// Sends one batch until its result is known, for at most [`Shared::step_down_timeout`], whether the lease is kept
    /// alive or not. Proposals that are dropped here complete with `Unknown`.
    async fn commit(&mut self, proposals: Vec<Proposal>) -> Result<(), ProposerExit> {
        let entries: Vec<Bytes> = proposals.iter().map(|proposal| proposal.data.clone()).collect();
        let batch = self.term.append_txn(&entries);
        let clock = &self.shared.runtime.clock;
        let deadline = clock.now().plus(self.shared.step_down_timeout());
        // Requests without a response. Each of them may still be in flight.
        let mut unanswered = 0_u32;
        loop {
            let error = match self.shared.store.txn(&batch.txn).await {
                Ok(response) => {
                    self.shared.note_contact();
                    let result = self.term.result(&batch, &response);
                    if unanswered > 0 {
                        tracing::info!(node = %self.shared.node, first = %batch.first, unanswered, ?result, "batch completed after retries");
                    }
                    return self.complete(proposals, &batch, result);
                }
                Err(error) => error,
            };
            match error {
                // etcd returns NOSPACE also for the request that exceeded the quota and was carried out, and for every
                // later write. Only a read shows whether the batch is in the log.
                StoreError::Rejected(Rejection::NoSpace, why) => {
                    let found = self.read_back(&batch).await;
                    let tail = self.term.tail;
                    let is_absent =
                        matches!(found, Some(Ok(AppendResult::TailMoved(found))) if found == tail);
                    match found {
                        Some(result) if !is_absent => return self.complete(proposals, &batch, result),
                        Some(_) if unanswered == 0 => {
                            self.handle_rejection(proposals, Rejection::NoSpace, &why);
                            return Ok(());
                        }
                        // An earlier request may still arrive, or the read failed.
                        Some(_) | None => {}
                    }
                }
                // No earlier request is in flight, so this response settles the batch.
                StoreError::Rejected(rejection, why) if unanswered == 0 => {
                    self.handle_rejection(proposals, rejection, &why);
                    return Ok(());
                }
                error => {
                    if unanswered == 0 {
                        tracing::warn!(node = %self.shared.node, first = %batch.first, "retrying a batch: {error}");
                    }
                    unanswered += 1;
                }
            }
            if clock.now() >= deadline {
                return Err(ProposerExit::BatchTimeout);
            }
            clock.sleep(RETRY_INTERVAL).await;
        }
    }

    /// Reads whether a batch that was rejected with NOSPACE is in the log; `None` if etcd does not respond.
    async fn read_back(&mut self, batch: &AppendTxn) -> Option<Result<AppendResult, Damaged>> {
        let response = self.shared.store.txn(&batch.read_back()).await.ok()?;
        self.shared.note_contact();
        Some(self.term.result(batch, &TxnResponse { succeeded: false, ..response }))
    }

    fn complete(
        &mut self,
        proposals: Vec<Proposal>,
        batch: &AppendTxn,
        result: Result<AppendResult, Damaged>,
    ) -> Result<(), ProposerExit> {
        let tail = match result {
            Ok(AppendResult::Committed) => {
                self.shared.committed(&self.term);
                let mut index = batch.first;
                for proposal in proposals {
                    let _ = proposal.result.send(Ok(index));
                    index = index.next();
                }
                return Ok(());
            }
            Ok(AppendResult::NotCommitted) => {
                let hint = self.shared.other_leader();
                reject(proposals, ProposeError::NotLeader { hint });
                return Err(ProposerExit::LeadershipLost);
            }
            Ok(AppendResult::Unknown) => return Err(ProposerExit::LeadershipLost),
            Ok(AppendResult::TailMoved(tail)) => tail,
            Err(damaged) => {
                self.shared.fail(&LogCheckError::from(damaged).to_string());
                return Err(ProposerExit::LeadershipLost);
            }
        };
        let (root, known) = (self.term.keys.root(), self.term.tail);
        if tail.index < known.index {
            self.shared
                .fail(&LogCheckError::Rewound { root, known: known.index, tail: tail.index }.to_string());
        } else if tail != known {
            self.shared.fail(&LogCheckError::Diverged { root, index: known.index.next() }.to_string());
        }
        Err(ProposerExit::LeadershipLost)
    }

    /// Splits a batch that is too large for etcd, and rejects its proposals where that is not possible.
    fn handle_rejection(&mut self, proposals: Vec<Proposal>, rejection: Rejection, why: &str) {
        match (rejection, proposals.len()) {
            (Rejection::RequestTooLarge, 1) => reject(proposals, ProposeError::TooLarge),
            (Rejection::RequestTooLarge, _) => {
                self.batch_bytes = (self.batch_bytes / 2).max(1);
                self.shared.queue.put_back(proposals);
            }
            (Rejection::TooManyOperations, 2..) => {
                self.batch_entries = (self.batch_entries / 2).max(1);
                self.shared.queue.put_back(proposals);
            }
            _ => {
                tracing::warn!(node = %self.shared.node, "etcd rejected a batch of proposals: {why}");
                reject(proposals, ProposeError::Busy);
            }
        }
    }
}

fn reject(proposals: Vec<Proposal>, error: ProposeError) {
    for proposal in proposals {
        let _ = proposal.result.send(Err(error));
    }
}
