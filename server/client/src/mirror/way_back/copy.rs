//! Copies the logs of this cluster to the source, at the same offsets.
//!
//! Any failure ends the attempt. The next one reads the ends of the source, and proves what is new there. So a lost
//! response, a new leader and a restart of the command all take the same way.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_consensus::ids::ProducerId;
use quorate_protocol::{
    bodies::{DescribeProducersRequest, describe_producers_request::TopicRequest, topic_name},
    errors::ErrorCode,
};

use super::{
    claim::Claim,
    cursor::{Cursor, ProducerState},
    producer::is_own,
    proof,
    read::{Chunks, Read},
    selection::Selection,
    side::{Offsets, Side},
    validation, write,
};
use crate::{
    Error, FailureCause,
    cluster::{AttemptError, ClusterClient, REQUEST_TIMEOUT, TopicDescription},
    mirror::{Session, promoted_groups::checksums, source, wording::counted},
    offsets::{EARLIEST, Isolation, LATEST, PARTITIONS_PER_REQUEST, TopicPartition},
    topics::try_add_partitions,
};

/// The time after a failed attempt in which its writes can arrive, before the ends are read.
const SETTLE_DELAY: Duration = Duration::from_secs(1);

/// The end of an error that a repetition does not remove.
pub(super) const NO_WAY_BACK: &str =
    "The topic cannot return at the same offsets; --topics selects the others";

pub(super) struct Copier {
    pub(super) source: ClusterClient,
    /// Sorted.
    pub(super) names: Vec<String>,
    pub(super) our_topics: Vec<TopicDescription>,
    pub(super) source_topics: Vec<TopicDescription>,
    /// The time for which attempts are repeated without progress; `None` for no limit.
    pub(super) retry_timeout: Option<Duration>,
    /// Without the partitions that were added since.
    promotion_ends: Offsets,
    /// By topic, the [`Copier::checksums`] of the ends that an earlier run has reached. Only the first proof uses them.
    checkpoints: BTreeMap<String, u32>,
    /// The partitions that both sides have.
    cursors: BTreeMap<TopicPartition, Cursor>,
    /// Every write since the last proof was confirmed.
    is_located: bool,
}

impl Copier {
    pub(super) fn new(source: ClusterClient, selection: &Selection) -> Self {
        let checkpoints = selection
            .topics
            .iter()
            .filter_map(|topic| Some((topic.name.clone(), topic.return_record.as_ref()?.ends_checksum?)));
        Self {
            retry_timeout: Some(source.timeout),
            source,
            names: selection.names(),
            our_topics: Vec::new(),
            source_topics: Vec::new(),
            promotion_ends: selection.promotion_ends(),
            checkpoints: checkpoints.collect(),
            cursors: BTreeMap::new(),
            is_located: false,
        }
    }

    pub(super) fn source(&mut self) -> Side<'_> {
        Side::source(&mut self.source, &mut self.source_topics)
    }

    /// The offsets below which the source is known to equal this cluster.
    pub(super) fn ends(&self) -> Offsets {
        self.cursors.iter().map(|(partition, cursor)| (partition.clone(), cursor.end)).collect()
    }

    /// By topic. They cover the leader epochs here, because a new leader may have other records below the same ends.
    fn checksums(&self, ends: &Offsets) -> BTreeMap<String, u32> {
        let epochs =
            self.cursors.iter().map(|(partition, cursor)| (partition.clone(), cursor.read.leader_epoch()));
        let epochs = Offsets::from_iter(epochs);
        checksums(ends.iter().chain(&epochs))
            .into_iter()
            .map(|(topic, sum)| (topic.to_owned(), sum))
            .collect()
    }

    /// Records the result of the proof. With the same ends and leader epochs, the next run compares only the last batches.
    pub(super) async fn checkpoint(&self, session: &mut Session<'_>, claim: &mut Claim) -> Result<(), Error> {
        let checksums = self.checksums(&self.ends());
        let written = self
            .cursors
            .iter()
            .find(|(_, cursor)| cursor.has_foreign_records)
            .map(|((topic, _), _)| topic.as_str());
        let updated = claim.update(session, |topic, record| {
            record.ends_checksum = checksums.get(topic).copied();
            record.has_foreign_records |= written == Some(topic);
        });
        updated.await
    }

    /// The topics in which offsets of the source are filled with markers.
    pub(super) fn filled(&self) -> BTreeSet<&String> {
        self.cursors.iter().filter(|(_, cursor)| cursor.has_markers).map(|((topic, _), _)| topic).collect()
    }

    /// Proves that the source has nothing but our records above the ends of the promotion. Changes nothing.
    pub(super) async fn prove(&mut self, session: &mut Session<'_>) -> Result<(), Error> {
        self.is_located = false;
        self.retry(session, None).await
    }

    /// Copies at least the records that are committed now.
    pub(super) async fn catch_up(
        &mut self,
        session: &mut Session<'_>,
        claim: &mut Claim,
    ) -> Result<(), Error> {
        self.retry(session, Some(claim)).await
    }

    async fn retry(&mut self, session: &mut Session<'_>, mut claim: Option<&mut Claim>) -> Result<(), Error> {
        let mut failing: Option<(_, Offsets)> = None;
        loop {
            let problem = match Box::pin(self.attempt(session, claim.as_deref_mut())).await {
                Err(problem) if problem.kind == FailureCause::Unavailable => problem,
                outcome => return outcome,
            };
            self.is_located = false;
            let (now, ends) = (session.now(), self.ends());
            let since = failing.filter(|(_, before)| *before == ends).map_or(now, |(since, _)| since);
            if self.retry_timeout.is_some_and(|timeout| now.since(since) >= timeout) {
                return Err(problem);
            }
            failing = Some((since, ends));
            session.operator.progress(&format!("retrying: {problem}"), None);
            session.cluster.runtime.clock.sleep(SETTLE_DELAY).await;
            session.check_interrupt()?;
        }
    }

    /// Writes only with a claim.
    async fn attempt(&mut self, session: &mut Session<'_>, claim: Option<&mut Claim>) -> Result<(), Error> {
        Side::ours(session.cluster, &mut self.our_topics).describe(&self.names).await?;
        if !self.is_located || self.lacks_partitions().next().is_some() {
            self.describe_source().await?;
        }
        let mut ours = Side::ours(session.cluster, &mut self.our_topics);
        self.is_located &= validation::follow_leaders(&mut ours, &mut self.cursors).await?;
        let Some(claim) = claim else { return self.locate(session).await };
        claim.check(session).await?;
        self.add_partitions(session).await?;
        if self.is_located {
            let ends = self.ends();
            write::check_ends(&mut self.source(), &ends).await?;
        } else {
            self.locate(session).await?;
        }
        Ok(self.copy(session, claim).await?)
    }

    async fn describe_source(&mut self) -> Result<(), AttemptError> {
        let mut source = Side::source(&mut self.source, &mut self.source_topics);
        source.describe(&self.names).await?;
        for topic in &self.our_topics {
            let count = source.topic(&topic.name).map_or(0, |theirs| theirs.partitions.len());
            for partition in topic.partitions.iter().take(count) {
                let key = (topic.name.clone(), partition.index);
                let promotion_end = self.promotion_ends.get(&key).copied().unwrap_or(0);
                self.cursors.entry(key).or_insert_with(|| Cursor::new(promotion_end));
            }
        }
        self.is_located = false;
        Ok(())
    }

    /// The topics that have fewer partitions in the source, or do not exist there.
    pub(super) fn lacks_partitions(&self) -> impl Iterator<Item = &TopicDescription> {
        let is_known = |name: &String, index| self.cursors.contains_key(&(name.clone(), index));
        let topics = self.our_topics.iter();
        topics.filter(move |topic| {
            topic.partitions.last().is_some_and(|last| !is_known(&topic.name, last.index))
        })
    }

    async fn add_partitions(&mut self, session: &mut Session<'_>) -> Result<(), AttemptError> {
        let lacking =
            Vec::from_iter(self.lacks_partitions().map(|topic| (topic.name.clone(), topic.partitions.len())));
        for (name, count) in &lacking {
            session
                .operator
                .show(&format!("raising the partitions of topic {name} in the source to {count}"));
            // It also fails if the source's metadata has lagged behind an earlier attempt.
            let added = Box::pin(try_add_partitions(
                &mut self.source,
                name,
                i32::try_from(*count).unwrap_or(i32::MAX),
            ));
            added.await.map_err(|problem| AttemptError::Retriable(source::attributed(problem).message))?;
        }
        match lacking.first() {
            Some((name, _)) => {
                Err(AttemptError::Retriable(format!("the source lacks partitions of topic '{name}'")))
            }
            None => Ok(()),
        }
    }

    /// Advances the cursors to the log ends of the source, by a proof.
    async fn locate(&mut self, session: &mut Session<'_>) -> Result<(), Error> {
        let partitions = BTreeSet::from_iter(self.cursors.keys().cloned());
        let mut source = Side::source(&mut self.source, &mut self.source_topics);
        let producers = describe_producers(&mut source, &partitions).await?;
        let ends = source.log_ends(&partitions).await?;
        let mut ours = Side::ours(session.cluster, &mut self.our_topics);
        let starts = ours.offsets(&partitions, EARLIEST, Isolation::ReadUncommitted).await?;
        // After those of the source, which has only committed records of this cluster.
        let our_ends = ours.log_ends(&partitions).await?;
        let mut unchanged = self.checksums(&ends);
        unchanged.retain(|topic, checksum| self.checkpoints.remove(topic) == Some(*checksum));
        let mut source = Side::source(&mut self.source, &mut self.source_topics);
        for (partition, cursor) in &mut self.cursors {
            let (end, promotion_end) = (ends.get(partition).copied().unwrap_or(0), cursor.promotion_end);
            if end < promotion_end {
                let problem =
                    format!("it ends at offset {end}, below the end of the promotion, {promotion_end}");
                return Err(diverged(&source, partition, &problem));
            }
            if end < cursor.end {
                cursor.end = promotion_end;
            }
            if unchanged.contains_key(&partition.0) {
                cursor.end = cursor.end.max(end - 1);
            }
            // The mirror may have begun behind batches of an old format.
            cursor.end = cursor.end.max(starts.get(partition).map_or(0, |start| promotion_end.min(*start)));
        }
        let total = remaining(&self.cursors, &ends);
        while let positions @ [_, ..] = behind(&self.cursors, &ends).as_slice() {
            session.check_interrupt().map_err(AttemptError::Fatal)?;
            show_progress(session, "compare", remaining(&self.cursors, &ends), total);
            let mut ours = Side::ours(session.cluster, &mut self.our_topics);
            prove_next(&mut ours, &mut source, &mut self.cursors, positions, &our_ends).await?;
        }
        for (partition, cursor) in &mut self.cursors {
            cursor.resume(producers.get(partition).map_or(&[], Vec::as_slice));
        }
        self.is_located = true;
        Ok(())
    }

    /// Writes the records of one read while the next one is in flight.
    async fn copy(&mut self, session: &mut Session<'_>, claim: &mut Claim) -> Result<(), AttemptError> {
        let partitions = BTreeSet::from_iter(self.cursors.keys().cloned());
        let mut ours = Side::ours(session.cluster, &mut self.our_topics);
        let targets = ours.offsets(&partitions, LATEST, Isolation::ReadCommitted).await?;
        let total = remaining(&self.cursors, &targets);
        let mut positions = behind(&self.cursors, &targets);
        let mut read = Read::begin(&mut ours, positions.clone()).await?;
        while !positions.is_empty() {
            let mut ours = Side::ours(session.cluster, &mut self.our_topics);
            let mut chunks = read.finish(&mut ours).await?;
            positions.retain_mut(|(partition, position)| {
                if let Some((chunk, cursor)) = chunks.get(partition).zip(self.cursors.get_mut(partition)) {
                    cursor.read.extend(chunk);
                    *position = chunk.end;
                }
                targets.get(partition).is_some_and(|target| *position < *target)
            });
            read = Read::begin(&mut ours, positions.clone()).await?;
            show_progress(session, "return", remaining(&self.cursors, &targets), total);
            let mut shown_at = session.now();
            while !chunks.is_empty() {
                claim.check(session).await?;
                self.write_next(&mut chunks).await?;
                if session.now().since(shown_at) >= SETTLE_DELAY {
                    show_progress(session, "return", remaining(&self.cursors, &targets), total);
                    shown_at = session.now();
                }
            }
        }
        Ok(())
    }

    /// Sends the next write of each chunk, and removes those that have none.
    async fn write_next(&mut self, chunks: &mut Chunks) -> Result<(), AttemptError> {
        let (mut writes, mut ends) = (Vec::new(), Offsets::new());
        chunks.retain(|partition, chunk| {
            let Some(cursor) = self.cursors.get_mut(partition) else { return false };
            let Some(write) = cursor.next_write(chunk) else { return false };
            ends.insert(partition.clone(), cursor.end);
            writes.push((partition.clone(), write));
            true
        });
        let sent = write::send(&mut self.source(), writes, &mut ends).await;
        for (partition, end) in ends {
            self.cursors.entry(partition).and_modify(|cursor| cursor.end = end);
        }
        sent
    }
}

/// Compares one read of each side from `positions` on.
async fn prove_next(
    ours: &mut Side<'_>,
    source: &mut Side<'_>,
    cursors: &mut BTreeMap<TopicPartition, Cursor>,
    positions: &[(TopicPartition, i64)],
    our_ends: &Offsets,
) -> Result<(), Error> {
    let theirs = Read::begin(source, positions.to_vec()).await?.finish(source).await?;
    for (partition, chunk) in &theirs {
        if let Some(cursor) = cursors.get_mut(partition)
            && let Err(problem) = proof::check_producers(chunk, cursor.promotion_end)
        {
            cursor.has_foreign_records = true;
            return Err(diverged(source, partition, &problem));
        }
    }
    let positions = positions.iter().filter(|(partition, _)| theirs.contains_key(partition));
    for (partition, from) in positions.clone() {
        if let Some(end) = our_ends.get(partition).filter(|end| *end <= from) {
            let problem =
                format!("it extends beyond the end here, offset {end}, as after an unclean election");
            return Err(diverged(source, partition, &problem));
        }
    }
    for (partition, chunk) in Read::begin(ours, positions.cloned().collect()).await?.finish(ours).await? {
        if let Some((other, cursor)) = theirs.get(&partition).zip(cursors.get_mut(&partition)) {
            proof::compare(&chunk, other).map_err(|problem| diverged(source, &partition, &problem))?;
            cursor.read.extend(&chunk);
            cursor.end = chunk.end.min(other.end);
        }
    }
    Ok(())
}

fn diverged(source: &Side<'_>, partition: &TopicPartition, problem: &str) -> Error {
    Error::new(
        FailureCause::Diverged,
        format!(
            "{} does not continue the log of this cluster: {problem}. {NO_WAY_BACK}",
            source.subject(partition)
        ),
    )
}

/// The partitions that are below their targets, with their positions.
fn behind(cursors: &BTreeMap<TopicPartition, Cursor>, targets: &Offsets) -> Vec<(TopicPartition, i64)> {
    let behind = cursors
        .iter()
        .filter(|(partition, cursor)| targets.get(*partition).is_some_and(|end| cursor.end < *end));
    behind.map(|(partition, cursor)| (partition.clone(), cursor.end)).collect()
}

fn remaining(cursors: &BTreeMap<TopicPartition, Cursor>, targets: &Offsets) -> i64 {
    let distances =
        cursors.iter().filter_map(|(partition, cursor)| Some((targets.get(partition)? - cursor.end).max(0)));
    distances.fold(0, i64::saturating_add)
}

fn show_progress(session: &mut Session<'_>, verb: &str, remaining: i64, total: i64) {
    let fraction = 1.0 - remaining as f64 / total.max(1) as f64;
    session.operator.progress(&format!("{} to {verb}", counted(remaining, "offset")), Some(fraction));
}

/// Returns the states of the producers of a return.
async fn describe_producers(
    source: &mut Side<'_>,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<BTreeMap<TopicPartition, Vec<ProducerState>>, AttemptError> {
    let mut states = BTreeMap::new();
    let leaders =
        source.by_leader(partitions.iter().map(|partition| (partition.clone(), ())).collect()).await?;
    for (client, led) in &leaders {
        for led in led.chunks(PARTITIONS_PER_REQUEST) {
            let topics = led.chunk_by(|one, next| one.0.0 == next.0.0).map(|led| {
                TopicRequest::default()
                    .with_name(topic_name(led.first().map_or("", |((name, _), ())| name)))
                    .with_partition_indexes(led.iter().map(|((_, index), ())| *index).collect())
            });
            let request = DescribeProducersRequest::default().with_topics(topics.collect());
            let response =
                source.cluster.check_result(client, client.call(&request, REQUEST_TIMEOUT).await)?;
            for (topic, found) in response
                .topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(move |found| (topic, found)))
            {
                let partition = (topic.name.to_string(), found.partition_index);
                AttemptError::check(ErrorCode(found.error_code), &source.subject(&partition), None)?;
                let producers = found.active_producers.iter().map(|producer| ProducerState {
                    id: ProducerId(producer.producer_id.0),
                    epoch: i16::try_from(producer.producer_epoch).unwrap_or(0),
                    last_sequence: producer.last_sequence,
                    coordinator_epoch: producer.coordinator_epoch,
                });
                states.insert(partition, producers.filter(|state| is_own(state.id)).collect());
            }
        }
    }
    Ok(states)
}
