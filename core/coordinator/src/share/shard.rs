//! The interface of the share coordinator to its driver.

use quorate_consensus::{ids::Offset, runtime::Moment};
use quorate_metadata::Image;
use quorate_protocol::share::{SharePartitionId, UNRESOLVED_OFFSET};

use super::{
    config::ShareStateConfig,
    record,
    request::{Operation, Request, Response, ShardMetrics},
    rules,
    snapshots::Snapshots,
    table::StateTable,
};
use crate::{Context, InvalidRecord, Output, Record, RequestId, Shard};

/// The writes of one batch are checked against the limit of ranges without each other. So only small ones share a batch.
const INDEPENDENT_BATCHES_MAX: usize = 16;

/// The share-partitions of one partition.
#[derive(Debug)]
pub struct ShareShard {
    config: ShareStateConfig,
    pub(super) table: StateTable,
    /// `None` on a follower.
    snapshots: Option<Snapshots>,
    skipped_records: u64,
}

impl ShareShard {
    #[must_use]
    pub fn new(config: ShareStateConfig) -> Self {
        Self { config, table: StateTable::default(), snapshots: None, skipped_records: 0 }
    }

    fn decide(
        &self,
        request: RequestId,
        id: &SharePartitionId,
        operation: Operation,
        context: &Context<'_>,
    ) -> Output<Response> {
        let mut output = Output::default();
        match rules::decide(id, operation, &self.table, context) {
            Ok((change, response)) => {
                match change {
                    Some(change) => output.records.push(record::encode(id, &change)),
                    None if matches!(response, Response::LogEnd(_)) => {}
                    None => output.depends_on = self.table.get(id).map(|entry| entry.end),
                }
                output.respond(request, response);
            }
            Err(error) => output.fail(request, error),
        }
        output
    }

    fn metrics(&self, offsets_max: usize) -> ShardMetrics {
        let summaries = self.table.scan(None).map(|(id, entry)| (id.clone(), entry.state.summary()));
        let resolved = summaries.filter(|(_, summary)| summary.start_offset != UNRESOLVED_OFFSET);
        ShardMetrics {
            share_partitions: self.table.len(),
            skipped_records: self.skipped_records,
            summaries: resolved.take(offsets_max).collect(),
        }
    }
}

impl Shard for ShareShard {
    type Request = Request;
    type Response = Response;

    fn apply(&mut self, offset: Offset, record: &Record) -> Result<(), InvalidRecord> {
        let (id, change) = record::decode(record).map_err(|error| InvalidRecord(error.to_string()))?;
        if let (Some(entry), Some(snapshots)) = (self.table.apply(offset, &id, change), &mut self.snapshots) {
            snapshots.applied(&id, entry);
        }
        Ok(())
    }

    fn count_skipped(&mut self, records: u64) {
        self.skipped_records += records;
    }

    /// The driver holds back responses until their records are committed.
    fn commit(&mut self, _: Offset) {}

    fn become_leader(&mut self, context: &Context<'_>) -> Output<Response> {
        self.snapshots = Some(Snapshots::new(self.config.clone(), &self.table, context.now));
        Output::default()
    }

    fn resign(&mut self) {
        self.snapshots = None;
    }

    fn handle(&mut self, id: RequestId, request: Request, context: &Context<'_>) -> Output<Response> {
        let mut output = Output::default();
        match request {
            Request::Partition(partition, operation) => {
                return self.decide(id, &partition, operation, context);
            }
            Request::ReadPruningOffset => {
                output.respond(id, Response::PruningOffset(self.table.pruning_offset()))
            }
            Request::ReadMetrics { offsets_max } => {
                output.reads.push((id, Ok(Response::Metrics(self.metrics(offsets_max)))));
            }
        }
        output
    }

    fn is_independent(request: &Request) -> bool {
        matches!(request, Request::Partition(_, Operation::Write { update, .. })
            if !update.replaces && update.batches.len() <= INDEPENDENT_BATCHES_MAX)
    }

    fn cancel(&mut self, _: RequestId, _: &Context<'_>) -> Output<Response> {
        Output::default()
    }

    /// The next update or scan repeats a snapshot or a tombstone.
    fn append_failed(&mut self, _: &[Record], _: &Context<'_>) -> Output<Response> {
        Output::default()
    }

    fn image_changed(&mut self, _: &Image, _: &Context<'_>) -> Output<Response> {
        Output::default()
    }

    fn remove_deleted_topics(&mut self, context: &Context<'_>) -> Output<Response> {
        if let Some(snapshots) = &mut self.snapshots {
            snapshots.remove_deleted_topics(&self.table, context);
        }
        Output::default()
    }

    fn next_deadline(&self) -> Option<Moment> {
        self.snapshots.as_ref().map(Snapshots::deadline)
    }

    fn expire(&mut self, context: &Context<'_>) -> Output<Response> {
        let records = self.snapshots.as_mut().map(|snapshots| snapshots.step(&self.table, context));
        Output { records: records.unwrap_or_default(), may_split: true, ..Output::default() }
    }
}
