//! Deletes the oldest records of partitions (KIP-107).

use std::{
    collections::{BTreeMap, BTreeSet},
    slice,
};

use quorate_consensus::ids::TopicId;
use quorate_metadata::{
    configs::{items, keys::topic::CLEANUP_POLICY},
    internal_topics::is_internal,
};
use quorate_protocol::{
    bodies::{
        DeleteRecordsRequest,
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
        topic_name,
    },
    errors::ErrorCode,
};

use super::configs::describe_configs;
use crate::{
    Error,
    cluster::{AttemptError, ClusterClient, error_text, subject},
    offsets::{EARLIEST, LATEST, PARTITIONS_PER_REQUEST, list_offsets},
};

/// The time for which a leader waits for its followers, below the timeout of the request.
const REPLICATION_TIMEOUT_MS: i32 = 5000;

/// The first record that stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Before {
    Offset(i64),
    /// The first record with this timestamp or a later one, in ms since the Unix epoch.
    Time(i64),
    /// The high watermark at the time of the plan.
    End,
}

/// The records of a partition from `start` up to `before` are deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeletedRange {
    /// The log start offset.
    pub start: i64,
    /// The new log start offset.
    pub before: i64,
    /// The high watermark.
    pub end: i64,
}

impl DeletedRange {
    /// The number of offsets. Compaction and the markers of transactions leave fewer records.
    pub fn count(&self) -> i64 {
        self.before - self.start
    }

    /// Returns `None` for an offset beyond the end.
    fn up_to(self, offset: i64) -> Option<Self> {
        (offset <= self.end).then_some(Self { before: offset.max(self.start), ..self })
    }
}

/// The new log start offset of each partition, or the reason why its records may remain.
type Results = BTreeMap<i32, Result<i64, String>>;

/// The offsets up to which partitions of a topic lose their records. Later records are never affected.
#[derive(Clone, Debug)]
pub struct RecordDeletion {
    pub partitions: BTreeMap<i32, DeletedRange>,
    topic: String,
    id: TopicId,
}

impl RecordDeletion {
    /// Looks up the offsets, and changes nothing. No `partitions` stands for all.
    pub async fn plan(
        cluster: &mut ClusterClient,
        topic: &str,
        partitions: &[i32],
        before: Before,
    ) -> Result<Self, AttemptError> {
        let described = cluster.topic(topic, false).await?;
        let selected = described.select_all(partitions)?;
        let selected = BTreeSet::from_iter(selected.iter().map(|one| (topic.to_owned(), one.index)));
        check_policy(cluster, topic).await?;
        let mut offsets =
            async |timestamp| list_offsets(cluster, slice::from_ref(&described), &selected, timestamp).await;
        // The ends come before the search, so that a partition without a match keeps the records that arrive after it.
        let (starts, ends) = (offsets(EARLIEST).await?, offsets(LATEST).await?);
        let at_time = match before {
            // Negative timestamps stand for the ends of the log.
            Before::Time(time_ms) => offsets(time_ms.max(0)).await?,
            _ => BTreeMap::new(),
        };
        let mut ranges = BTreeMap::new();
        for ((partition, &start), &end) in starts.iter().zip(ends.values()) {
            let (index, end) = (partition.1, end.max(start));
            let offset = match before {
                Before::Offset(offset) => offset,
                _ => at_time.get(partition).copied().filter(|found| (0..end).contains(found)).unwrap_or(end),
            };
            let range = DeletedRange { start, before: start, end }.up_to(offset).ok_or_else(|| {
                AttemptError::Fatal(format!(
                    "partition {index} of topic '{topic}' ends at offset {end}, before {offset}: choose a lower offset, or \
                     other partitions"
                ))
            })?;
            ranges.insert(index, range);
        }
        Ok(Self { partitions: ranges, topic: topic.to_owned(), id: described.id })
    }

    /// The sum of [`DeletedRange::count`].
    pub fn count(&self) -> i64 {
        self.partitions.values().map(DeletedRange::count).fold(0, i64::saturating_add)
    }

    /// Returns the offsets as one line, for [`RecordDeletion::restore`].
    pub fn save(&self) -> String {
        let entries = self.partitions.iter().map(|(index, range)| format!(" {index}:{}", range.before));
        format!("{}{}", self.id, String::from_iter(entries))
    }

    /// Replaces the offsets with those of an earlier plan, so that the records since its preview stay. Returns `None` if the
    /// topic was created again, the partitions differ, or a log ends before its saved offset.
    pub fn restore(mut self, saved: &str) -> Option<Self> {
        let mut entries = saved.split(' ');
        entries.next().filter(|id| *id == self.id.to_string())?;
        for (index, range) in &mut self.partitions {
            *range = range.up_to(entries.next()?.strip_prefix(&format!("{index}:"))?.parse().ok()?)?;
        }
        entries.next().is_none().then_some(self)
    }

    /// Deletes the records. Returns the new log start offset or the error of each partition.
    ///
    /// # Errors
    /// No partition has a result, for example after a denial.
    pub async fn try_execute(&self, cluster: &mut ClusterClient) -> Result<Results, Error> {
        let (mut results, mut transient) = (Results::new(), BTreeMap::new());
        let outcome = cluster
            .with_retries(async |cluster| self.attempt(cluster, &mut results, &mut transient).await)
            .await;
        if let Err(problem) = outcome {
            if results.is_empty() {
                return Err(problem);
            }
            for index in self.partitions.keys() {
                let problem = transient.remove(index).unwrap_or_else(|| problem.to_string());
                results.entry(*index).or_insert(Err(problem));
            }
        }
        Ok(results)
    }

    /// Sends the partitions without a result to their leaders. `transient` gets the errors that another attempt may mend.
    async fn attempt(
        &self,
        cluster: &mut ClusterClient,
        results: &mut Results,
        transient: &mut BTreeMap<i32, String>,
    ) -> Result<(), AttemptError> {
        transient.clear();
        let topic = cluster.topic(&self.topic, false).await?;
        if topic.id != self.id {
            return Err(AttemptError::Fatal(format!("topic '{}' was deleted and created again", self.topic)));
        }
        let mut led = BTreeMap::<i32, Vec<i32>>::new();
        for &index in self.partitions.keys().filter(|index| !results.contains_key(index)) {
            match topic.leader(index) {
                Ok(leader) => led.entry(leader).or_default().push(index),
                Err(error) => drop(transient.insert(index, Error::from(error).message)),
            }
        }
        let requests = led
            .iter()
            .flat_map(|(leader, all)| all.chunks(PARTITIONS_PER_REQUEST).map(|some| (*leader, some)));
        for (leader, indexes) in requests {
            let response = match cluster.send_to(leader, &self.request(indexes)).await {
                Err(AttemptError::Retriable(problem)) => {
                    transient.extend(indexes.iter().map(|index| (*index, problem.clone())));
                    continue;
                }
                response => response?,
            };
            for result in response.topics.iter().flat_map(|topic| &topic.partitions) {
                let index = result.partition_index;
                match self.check(index, ErrorCode(result.error_code)) {
                    Ok(()) => drop(results.insert(index, Ok(result.low_watermark))),
                    Err(AttemptError::Fatal(problem)) => drop(results.insert(index, Err(problem))),
                    Err(AttemptError::Retriable(problem)) => drop(transient.insert(index, problem)),
                    Err(denial) => return Err(denial),
                }
            }
        }
        let Some(index) = self.partitions.keys().find(|index| !results.contains_key(index)) else {
            return Ok(());
        };
        let missing = || format!("{}: missing in the response", subject(&self.topic, *index));
        Err(AttemptError::Retriable(transient.get(index).cloned().unwrap_or_else(missing)))
    }

    fn request(&self, indexes: &[i32]) -> DeleteRecordsRequest {
        let partitions = indexes.iter().filter_map(|index| {
            let partition = DeleteRecordsPartition::default().with_partition_index(*index);
            Some(partition.with_offset(self.partitions.get(index)?.before))
        });
        let topic = DeleteRecordsTopic::default()
            .with_name(topic_name(&self.topic))
            .with_partitions(partitions.collect());
        DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(REPLICATION_TIMEOUT_MS)
    }

    fn check(&self, index: i32, error: ErrorCode) -> Result<(), AttemptError> {
        let subject = subject(&self.topic, index);
        match error {
            ErrorCode::POLICY_VIOLATION => Err(AttemptError::Fatal(format!(
                "{subject}: records cannot be deleted from a mirrored topic, or from one whose cleanup.policy lacks delete"
            ))),
            ErrorCode::REQUEST_TIMED_OUT => Err(AttemptError::Retriable(format!(
                "{subject}: the leader may have deleted the records, but not all running replicas have confirmed it"
            ))),
            // A new leader's high watermark may lag for a moment.
            ErrorCode::OFFSET_OUT_OF_RANGE => Err(AttemptError::Retriable(error_text(error, &subject, None))),
            _ => AttemptError::check(error, &subject, None),
        }
    }
}

/// Fails for a topic whose leaders would reject the deletion. Without DescribeConfigs, only they find that out.
async fn check_policy(cluster: &mut ClusterClient, topic: &str) -> Result<(), AttemptError> {
    if is_internal(topic) {
        return Err(AttemptError::Fatal(format!(
            "topic '{topic}' is internal: only its coordinators delete records"
        )));
    }
    let configs = match describe_configs(cluster, topic).await {
        Err(AttemptError::Denied(_)) => return Ok(()),
        configs => configs?,
    };
    match configs.iter().find(|config| config.key == CLEANUP_POLICY.name) {
        Some(policy) if items(&policy.value) == ["compact"] => Err(AttemptError::Fatal(format!(
            "topic '{topic}' has cleanup.policy=compact: write tombstones, or change it to compact,delete, which also lets \
             retention delete records"
        ))),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;

    use super::*;

    fn of_all(indexes: &[i32], start: i64, end: i64) -> RecordDeletion {
        let partitions =
            indexes.iter().map(|index| (*index, DeletedRange { start, before: end, end })).collect();
        RecordDeletion { partitions, topic: "t".to_owned(), id: TopicId::default() }
    }

    #[test]
    fn a_restored_plan_keeps_newer_records() {
        let saved = of_all(&[0, 1], 0, 10).save();
        assert_eq!(of_all(&[0, 1], 0, 15).restore(&saved).unwrap().count(), 20);
        assert_eq!(of_all(&[0, 1], 12, 15).restore(&saved).unwrap().count(), 0);
        for outdated in [of_all(&[0], 0, 10), of_all(&[0, 1, 2], 0, 10), of_all(&[0, 1], 0, 9)] {
            assert!(outdated.restore(&saved).is_none());
        }
        assert!(of_all(&[0, 1], 0, 10).restore(&saved.replacen('A', "B", 1)).is_none(), "another topic id");
    }

    #[test]
    fn damaged_text_restores_no_offset_outside_of_the_log() {
        let rng = Rng::seeded(1);
        let damage = ["", " ", ":", "-", "0", "7", "ä", "99999999999999999999"];
        for _ in 0..1000 {
            let mut saved = of_all(&[0, 1], 2, 10).save();
            let at = rng.below(saved.len() as u64) as usize;
            saved.replace_range(at..=at, damage[rng.below(damage.len() as u64) as usize]);
            let Some(restored) = of_all(&[0, 1], 2, 10).restore(&saved) else { continue };
            assert!(restored.partitions.values().all(|range| (2..=10).contains(&range.before)), "{saved}");
        }
    }
}
