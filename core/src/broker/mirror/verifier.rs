//! Drives the [verifications](Verification) of partitions with one leader. Queries of the same kind share a request.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::join_all;
use quorate_protocol::{
    batch::{BatchError, BatchHeader},
    bodies::{
        ListOffsetsRequest, OffsetForLeaderEpochRequest,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic},
        topic_name,
    },
    client::Client,
    errors::ErrorCode,
    fetch::{FetchPartition, FetchRequest},
    fetch_response::{EpochEndOffset, FetchedPartition},
};

use super::{
    fetcher::{Located, MirrorFetcher},
    session::{Member, has_ids, topic_ref},
};
use crate::{
    broker::mirror_source::{REQUEST_TIMEOUT, SourceError},
    ids::{LeaderEpoch, NodeId, Offset},
    metadata::mirror::{HaltReason, OffsetRange, events::MirrorEvent},
    partition::{
        mirror::{
            location,
            verification::{Answer, Facts, Query, Step, Verdict, Verification},
        },
        replica::{MirrorError, MirrorPosition},
    },
};

pub(super) const UNCOMMITTED: &str =
    "the replicas in this cluster lack the last records: check its ISR with 'quorate topic describe'";
/// The batches that one request compares.
const FETCH_BYTES_MAX: usize = 4 << 20;
/// The logs that are restarted at once. Each takes several fsyncs.
const RESTARTS_MAX: usize = 16;
/// Kafka's throttle time is at most its window of quotas, 11 s by default.
const THROTTLE_TIME_MAX: Duration = Duration::from_secs(60);

/// The partitions that the source continues, and the connection on which it has shown that.
pub(super) struct Verified {
    pub(super) client: Option<Client>,
    pub(super) members: Vec<Member>,
}

struct Check {
    located: Located,
    position: MirrorPosition,
    skipped: Option<OffsetRange>,
    verification: Verification,
    query: Query,
}

/// The queries of a request, in the order in which requests are sent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    EpochEnds,
    OwnBatches,
    Offsets,
    Batches,
    OneBatch,
}

/// One for each query; an error is repeated later.
type Answers = Vec<Result<Answer, String>>;

struct Verifier {
    fetcher: Arc<MirrorFetcher>,
    broker: NodeId,
    client: Option<Client>,
    checks: Vec<Check>,
    /// With the offset and the epoch of the first fetch.
    passed: Vec<(Check, Offset, LeaderEpoch)>,
    has_invalid_batch: bool,
}

/// The partitions that it does not return are retried or reported.
pub(super) async fn verify(
    fetcher: Arc<MirrorFetcher>,
    broker: NodeId,
    client: Option<Client>,
    located: Vec<Located>,
) -> Verified {
    let (checks, passed) = Default::default();
    let mut verifier =
        Verifier { fetcher: fetcher.clone(), broker, client, checks, passed, has_invalid_batch: false };
    located
        .into_iter()
        .filter(|located| !located.partition.is_ended())
        .for_each(|located| verifier.begin(located));
    if let Err(error) = verifier.run().await {
        let checks = verifier.checks.into_iter().chain(verifier.passed.into_iter().map(|(check, ..)| check));
        fetcher.retry_all(checks.map(|check| check.located.partition).collect(), &error);
        return Verified { client: None, members: Vec::new() };
    }
    let (mut members, mut restarts) = (Vec::new(), Vec::new());
    for (check, offset, epoch) in verifier.passed {
        restarts.push(start(&fetcher, check, (offset, epoch)));
        if restarts.len() == RESTARTS_MAX {
            members.extend(join_all(std::mem::take(&mut restarts)).await.into_iter().flatten());
        }
    }
    members.extend(join_all(restarts).await.into_iter().flatten());
    let client = verifier.client.filter(|_| !members.is_empty() || !verifier.has_invalid_batch);
    Verified { client, members }
}

pub(super) fn throttle_time(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0)).min(THROTTLE_TIME_MAX)
}

/// Restarts the log if the first fetch is beyond its end.
async fn start(
    fetcher: &MirrorFetcher,
    check: Check,
    (offset, epoch): (Offset, LeaderEpoch),
) -> Option<Member> {
    let Check { located: Located { partition, leader, .. }, position, skipped, .. } = check;
    if offset > position.log_end {
        let (replication, id) = (fetcher.replication.clone(), partition.id);
        let restart = move || {
            replication.replica(id).ok_or(MirrorError::StalePosition)?.mirror().restart_at(&position, offset)
        };
        if let Err(error) = fetcher.tasks.run_blocking(restart).await? {
            fetcher.retry(partition, error.to_string());
            return None;
        }
        if skipped == Some(OffsetRange::new(position.log_end.0, offset.0)) {
            fetcher.counts.lock().skipped_offsets += offset.0.abs_diff(position.log_end.0);
        }
    }
    let mut status = partition.status.lock();
    (status.log_end, status.may_be_oversized) = (offset, false);
    drop(status);
    Some(Member::new(partition, leader, (offset, epoch)))
}

impl Verifier {
    fn begin(&mut self, located: Located) {
        let (fetcher, partition) = (&self.fetcher, located.partition.clone());
        let position = fetcher.replication.mirror_position(partition.id);
        let Some(position) = position.filter(|position| position.leader_epoch == partition.leadership.epoch)
        else {
            return fetcher.retry(partition, "the replica on this broker does not serve the partition yet");
        };
        if position.high_watermark < position.log_end {
            return fetcher.retry(partition, UNCOMMITTED);
        }
        let skipped = fetcher.node.image().mirrors.partition(partition.id).and_then(|state| state.skipped);
        let epochs =
            fetcher.replication.partitions.get(partition.id).map(|replica| replica.mirror().epochs());
        let mut status = partition.status.lock();
        status.log_end = position.log_end;
        let facts = Facts {
            log_start: position.log_start,
            log_end: position.log_end,
            epochs: epochs.unwrap_or_default(),
            source_epoch: located.leader.epoch,
            has_topic_id: partition.leadership.source_id.and(located.leader.topic_id).is_some(),
            is_first_start: *status.is_first_start.get_or_insert(position.log_end == Offset(0)),
            from_ms: fetcher
                .node
                .image()
                .mirror_options(partition.id.topic)
                .map_or(0, |options| options.from_ms),
            followed_ms: partition.leadership.followed_ms,
            skipped,
            may_be_oversized: status.may_be_oversized,
        };
        drop(status);
        let (verification, step) = Verification::begin(facts);
        self.take_step(Check { located, position, skipped, verification, query: Query::Earliest }, step);
    }

    async fn run(&mut self) -> Result<(), SourceError> {
        while let Some(kind) = self.checks.iter().map(|check| kind_of(check.query)).min() {
            let client = self.connect().await?;
            let checks = self.take_checks(kind);
            let answers = match kind {
                Kind::EpochEnds => epoch_ends(&self.fetcher, &client, &checks).await,
                Kind::OwnBatches => Ok(own_batches(&self.fetcher, &checks).await),
                Kind::Offsets => offsets(&self.fetcher, &client, &checks).await,
                Kind::Batches | Kind::OneBatch => source_batches(&self.fetcher, &client, &checks).await,
            };
            let answers = match answers {
                Ok(answers) => answers,
                Err(SourceError::Oversized { bytes, .. }) => {
                    self.client = None;
                    checks
                        .iter()
                        .for_each(|check| check.located.partition.status.lock().may_be_oversized = true);
                    vec![Ok(Answer::Oversized(bytes)); checks.len()]
                }
                Err(error) => {
                    self.checks.extend(checks);
                    return Err(error);
                }
            };
            for (mut check, answer) in checks.into_iter().zip(answers) {
                let retry = |error| Step::Done(Verdict::Retry(error));
                let step = answer.map_or_else(retry, |answer| check.verification.advance(answer));
                self.take_step(check, step);
            }
        }
        if !self.passed.is_empty() {
            self.connect().await?;
        }
        Ok(())
    }

    async fn connect(&mut self) -> Result<Client, SourceError> {
        if let Some(client) = &self.client {
            return Ok(client.clone());
        }
        let client = self.fetcher.source.connect(self.broker).await?;
        Ok(self.client.insert(client).clone())
    }

    /// Removes the checks of the next request.
    fn take_checks(&mut self, kind: Kind) -> Vec<Check> {
        let mut bytes = 0;
        let fits = |check: &mut Check| {
            let fits = kind_of(check.query) == kind && bytes < FETCH_BYTES_MAX;
            bytes += match check.query {
                Query::SourceBatch { is_alone: true, .. } if fits => FETCH_BYTES_MAX,
                Query::SourceBatch { bytes, .. } if fits => bytes,
                _ => 0,
            };
            fits
        };
        let mut checks: Vec<Check> = self.checks.extract_if(.., fits).collect();
        checks.sort_by_key(|check| check.located.partition.id);
        checks
    }

    fn take_step(&mut self, mut check: Check, step: Step) {
        let verdict = match step {
            Step::Ask(query) => {
                check.query = query;
                return self.checks.push(check);
            }
            Step::Done(verdict) => verdict,
        };
        let (fetcher, partition) = (&self.fetcher, check.located.partition.clone());
        match verdict {
            Verdict::Continue { offset, omits_epoch } => {
                let MirrorPosition { log_start, log_end, last_epoch, .. } = check.position;
                let has_epoch = !omits_epoch && offset == log_end && log_start < log_end;
                self.passed.push((check, offset, if has_epoch { last_epoch } else { LeaderEpoch::NONE }));
            }
            Verdict::Skipped(range) => fetcher.report(partition, MirrorEvent::Skipped(range)),
            Verdict::Diverged(halt) => fetcher.suspect(partition, halt, check.located.is_surveyed),
            Verdict::Halt(halt) if halt.reason() == HaltReason::Oversized => {
                fetcher.report(partition, MirrorEvent::Halted(halt));
            }
            Verdict::Halt(halt) => {
                self.has_invalid_batch |= !fetcher.reject(partition, check.position.log_end, halt)
            }
            Verdict::Retry(error) => fetcher.retry(partition, error),
        }
    }
}

fn kind_of(query: Query) -> Kind {
    match query {
        Query::EpochEnd(_) => Kind::EpochEnds,
        Query::OwnBatch(_) => Kind::OwnBatches,
        Query::Earliest | Query::Latest | Query::Time(_) => Kind::Offsets,
        Query::SourceBatch { is_alone: false, .. } => Kind::Batches,
        Query::SourceBatch { is_alone: true, .. } => Kind::OneBatch,
    }
}

fn by_topic(checks: &[Check]) -> impl Iterator<Item = (&str, &[Check])> {
    let topics =
        checks.chunk_by(|one, next| one.located.partition.id.topic == next.located.partition.id.topic);
    topics.filter_map(|checks| Some((&*checks.first()?.located.partition.topic, checks)))
}

/// Orders the results of a response, which are by topic name and index, as the checks.
fn answers(checks: &[Check], results: &BTreeMap<(&str, i32), (ErrorCode, Answer)>) -> Answers {
    let answer = |check: &Check| match results
        .get(&(&*check.located.partition.topic, check.located.partition.id.index))
    {
        Some((ErrorCode::NONE, answer)) => Ok(*answer),
        Some((error, _)) => Err(location::describe(*error)),
        None => {
            Err("the response of the source lacks the partition; a quota may throttle the mirror".to_owned())
        }
    };
    checks.iter().map(answer).collect()
}

async fn epoch_ends(
    fetcher: &MirrorFetcher,
    client: &Client,
    checks: &[Check],
) -> Result<Answers, SourceError> {
    let partition = |check: &Check| {
        OffsetForLeaderPartition::default()
            .with_partition(check.located.partition.id.index)
            .with_current_leader_epoch(check.located.leader.epoch.0)
            .with_leader_epoch(if let Query::EpochEnd(epoch) = check.query { epoch.0 } else { -1 })
    };
    let mut request = OffsetForLeaderEpochRequest::default().with_replica_id(NodeId::NONE.0.into());
    for (name, checks) in by_topic(checks) {
        let partitions = checks.iter().map(partition).collect();
        request
            .topics
            .push(OffsetForLeaderTopic::default().with_topic(topic_name(name)).with_partitions(partitions));
    }
    let (response, mut results) = (fetcher.source.call(client, &request).await?, BTreeMap::new());
    for topic in &response.topics {
        for found in &topic.partitions {
            let end =
                EpochEndOffset { epoch: LeaderEpoch(found.leader_epoch), end: Offset(found.end_offset) };
            let answer = Answer::EpochEnd(Some(end).filter(|end| end.epoch.0 >= 0 && end.end.0 >= 0));
            results.insert((topic.topic.as_str(), found.partition), (ErrorCode(found.error_code), answer));
        }
    }
    Ok(answers(checks, &results))
}

async fn offsets(fetcher: &MirrorFetcher, client: &Client, checks: &[Check]) -> Result<Answers, SourceError> {
    let partition = |check: &Check| {
        let timestamp = match check.query {
            Query::Time(ms) => ms,
            Query::Latest => -1,
            _ => -2,
        };
        ListOffsetsPartition::default()
            .with_partition_index(check.located.partition.id.index)
            .with_current_leader_epoch(check.located.leader.epoch.0)
            .with_timestamp(timestamp)
    };
    let mut request = ListOffsetsRequest::default().with_replica_id(NodeId::NONE.0.into());
    for (name, checks) in by_topic(checks) {
        let partitions = checks.iter().map(partition).collect();
        request
            .topics
            .push(ListOffsetsTopic::default().with_name(topic_name(name)).with_partitions(partitions));
    }
    let (response, mut results) = (fetcher.source.call(client, &request).await?, BTreeMap::new());
    for topic in &response.topics {
        for found in &topic.partitions {
            let result = (ErrorCode(found.error_code), Answer::Offset(Offset(found.offset)));
            results.insert((topic.name.as_str(), found.partition_index), result);
        }
    }
    Ok(answers(checks, &results))
}

async fn source_batches(
    fetcher: &MirrorFetcher,
    client: &Client,
    checks: &[Check],
) -> Result<Answers, SourceError> {
    let is_by_name = !checks.iter().all(|check| has_ids(client, &check.located.leader));
    let (mut request, mut names) = (FetchRequest::default(), BTreeMap::new());
    for Check { located: Located { partition, leader, .. }, query, .. } in checks {
        let Query::SourceBatch { offset, bytes, .. } = *query else { continue };
        let topic = topic_ref(partition, leader, is_by_name);
        names.insert(topic.clone(), &*partition.topic);
        let wanted = FetchPartition::new(
            topic,
            partition.id.index,
            offset,
            i32::try_from(bytes.max(1)).unwrap_or(i32::MAX),
        );
        request.partitions.push(FetchPartition { leader_epoch: leader.epoch, ..wanted });
    }
    request.max_bytes = 2 * FETCH_BYTES_MAX as i32;
    let response = fetcher.source.check(client, client.fetch(&request, REQUEST_TIMEOUT).await)?;
    if !response.error.is_none() {
        return Err(SourceError::Code(response.error));
    }
    let result = |fetched: &FetchedPartition| {
        Some(((*names.get(&fetched.topic)?, fetched.index), first_batch(fetched)))
    };
    let answers = answers(checks, &response.partitions.iter().filter_map(result).collect());
    if response.throttle_ms > 0 {
        fetcher.node.runtime.clock.sleep(throttle_time(response.throttle_ms)).await;
    }
    Ok(answers)
}

fn first_batch(fetched: &FetchedPartition) -> (ErrorCode, Answer) {
    if fetched.error == ErrorCode::OFFSET_OUT_OF_RANGE {
        return (ErrorCode::NONE, Answer::OutOfRange);
    }
    let first = BatchHeader::parse(&fetched.records.to_bytes().unwrap_or_default());
    let first = Some(first).filter(|first| !matches!(first, Err(BatchError::Incomplete { .. })));
    (fetched.error, Answer::SourceBatch { first, high_watermark: fetched.high_watermark })
}

async fn own_batches(fetcher: &MirrorFetcher, checks: &[Check]) -> Answers {
    let partitions = fetcher.replication.partitions.clone();
    let queries: Vec<_> = checks.iter().map(|check| (check.located.partition.clone(), check.query)).collect();
    let read_all = move || {
        let mut answers = Answers::new();
        for (partition, query) in queries {
            let header = match (partitions.get(partition.id), query) {
                (Some(replica), Query::OwnBatch(end)) => replica.mirror().last_batch_below(end),
                _ => Err(MirrorError::StalePosition),
            };
            if let Ok(header) = &header {
                partition.status.lock().timestamp_ms = header.map(|header| header.last_timestamp());
            }
            answers.push(header.map(Answer::OwnBatch).map_err(|error| error.to_string()));
        }
        answers
    };
    fetcher.tasks.run_blocking(read_all).await.unwrap_or_default()
}
