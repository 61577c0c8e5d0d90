//! ListOffsets: the ends of logs, and the offsets for a time.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, NaiveDateTime};
use quorate_protocol::{
    apis::ApiKey,
    bodies::{
        self, ListOffsetsRequest, ListOffsetsResponse,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        list_offsets_response::ListOffsetsTopicResponse,
        topic_name,
    },
    errors::ErrorCode,
    header::InternalFields,
    schemas,
};

use crate::{
    cluster::{
        AttemptError, ClusterClient, PartitionDescription, REQUEST_TIMEOUT, TopicDescription, subject,
    },
    terminal::units::parse_duration,
};

/// A partition by its topic's name.
pub type TopicPartition = (String, i32);

/// The topics and indexes of partitions by their leader. Those of one topic are adjacent.
pub(crate) type LedPartitions<'a> = BTreeMap<i32, Vec<(&'a str, i32)>>;

/// Far below the limit of elements in a request. A broker serves one on the thread of other connections.
pub(crate) const PARTITIONS_PER_REQUEST: usize = 2000;

/// The timestamps that stand for the ends of a log.
pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;
/// Stands for the tiered end offset (KIP-1023).
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// Kafka's `isolation.level`, with its numbers in requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "snake_case")]
pub(crate) enum Isolation {
    #[value(alias = "read-uncommitted")]
    ReadUncommitted = 0,
    #[value(alias = "read-committed")]
    ReadCommitted = 1,
}

/// Requests the offsets for `timestamp` from the leaders of `partitions`, which `topics` contains. The offset is -1 if no
/// record has the timestamp or a later one.
///
/// # Errors
/// [`AttemptError`], also for the error of a single partition.
pub async fn list_offsets(
    cluster: &mut ClusterClient,
    topics: &[TopicDescription],
    partitions: &BTreeSet<TopicPartition>,
    timestamp: i64,
) -> Result<BTreeMap<TopicPartition, i64>, AttemptError> {
    list_visible_offsets(cluster, topics, partitions, timestamp, Isolation::ReadUncommitted).await
}

/// As [`list_offsets`]. With [`Isolation::ReadCommitted`], a log ends at its last stable offset.
pub(crate) async fn list_visible_offsets(
    cluster: &mut ClusterClient,
    topics: &[TopicDescription],
    partitions: &BTreeSet<TopicPartition>,
    timestamp: i64,
    isolation: Isolation,
) -> Result<BTreeMap<TopicPartition, i64>, AttemptError> {
    let (topics, mut led) = (TopicDescription::by_name(topics), LedPartitions::new());
    for (name, index) in partitions {
        let described = topics.get(name).and_then(|topic| topic.partition(*index));
        let leader =
            described.map_or(Err(ErrorCode::LEADER_NOT_AVAILABLE), PartitionDescription::reachable_leader);
        let leader = leader.map_err(|error| failed(name, *index, error))?;
        led.entry(leader).or_default().push((name.as_str(), *index));
    }
    let offsets = by_partition(request_offsets(cluster, &led, timestamp, isolation).await?);
    if let Some(leader) = led.keys().find(|leader| cluster.is_unresponsive(**leader)) {
        return Err(AttemptError::Retriable(format!("broker {leader} does not respond")));
    }
    match partitions.iter().find(|partition| !offsets.contains_key(*partition)) {
        Some((topic, index)) => Err(AttemptError::Fatal(format!(
            "the response to ListOffsets does not contain partition {index} of topic '{topic}'"
        ))),
        None => Ok(offsets),
    }
}

/// As [`list_offsets`], without the partitions that have no leader, an unresponsive one, or an error.
///
/// # Errors
/// [`AttemptError`], if a request to a broker that responds fails as a whole.
pub async fn list_available_offsets(
    cluster: &mut ClusterClient,
    topics: &[TopicDescription],
    partitions: &BTreeSet<TopicPartition>,
    timestamp: i64,
) -> Result<BTreeMap<TopicPartition, i64>, AttemptError> {
    let (topics, mut led) = (TopicDescription::by_name(topics), LedPartitions::new());
    for (name, index) in partitions {
        if let Some(leader) =
            topics.get(name).and_then(|topic| topic.partition(*index)?.reachable_leader().ok())
        {
            led.entry(leader).or_default().push((name.as_str(), *index));
        }
    }
    Ok(by_partition(send_to_leaders(cluster, &led, timestamp, Isolation::ReadUncommitted).await?))
}

/// Omits the partitions with an error.
fn by_partition(topics: Vec<ListOffsetsTopicResponse>) -> BTreeMap<TopicPartition, i64> {
    let offsets = topics.iter().flat_map(|topic| {
        let found = topic.partitions.iter().filter(|found| ErrorCode(found.error_code).is_none());
        found.map(|found| ((topic.name.to_string(), found.partition_index), found.offset))
    });
    offsets.collect()
}

/// Returns the topics of all responses, or the first error of a partition. Omits unresponsive leaders.
pub(crate) async fn request_offsets(
    cluster: &mut ClusterClient,
    led: &LedPartitions<'_>,
    timestamp: i64,
    isolation: Isolation,
) -> Result<Vec<ListOffsetsTopicResponse>, AttemptError> {
    let topics = send_to_leaders(cluster, led, timestamp, isolation).await?;
    for topic in &topics {
        if let Some(found) = topic.partitions.iter().find(|found| found.error_code != ErrorCode::NONE.0) {
            return Err(failed(&topic.name, found.partition_index, ErrorCode(found.error_code)));
        }
    }
    Ok(topics)
}

async fn send_to_leaders(
    cluster: &mut ClusterClient,
    led: &LedPartitions<'_>,
    timestamp: i64,
    isolation: Isolation,
) -> Result<Vec<ListOffsetsTopicResponse>, AttemptError> {
    let mut topics = Vec::new();
    for (leader, partitions) in led {
        for request in requests(partitions, timestamp) {
            let request = request.with_isolation_level(isolation as i8);
            let response = match timestamp {
                EARLIEST_PENDING_UPLOAD => send_version_11(cluster, *leader, &request).await,
                _ => cluster.send_to(*leader, &request).await,
            };
            topics.extend(cluster.unless_unresponsive(*leader, response)?.unwrap_or_default().topics);
        }
    }
    Ok(topics)
}

/// The codec ends at version 10, whose layout version 11 keeps.
async fn send_version_11(
    cluster: &mut ClusterClient,
    leader: i32,
    request: &ListOffsetsRequest,
) -> Result<ListOffsetsResponse, AttemptError> {
    const KEY: ApiKey = ApiKey::LIST_OFFSETS;
    let client = cluster.broker(leader).await?;
    cluster.check_result(&client, client.negotiate(REQUEST_TIMEOUT).await)?;
    let Some(schema) = schemas::find(KEY).filter(|_| client.version(KEY) >= Some(11)) else {
        return Err(AttemptError::new(ErrorCode::UNSUPPORTED_VERSION, &format!("broker {leader}"), None));
    };
    let write = |buffer: &mut _| bodies::encode(buffer, request, KEY, 10);
    let response = client.send(schema, 11, InternalFields::default(), write, REQUEST_TIMEOUT).await;
    let decoded = response.and_then(|(_, body)| Ok(bodies::decode_response::<ListOffsetsRequest>(body, 10)?));
    cluster.check_result(&client, decoded)
}

/// Parses a time of ISO 8601, in UTC unless it has an offset, and returns it in ms since the Unix epoch.
///
/// Also accepts a time as the console shows it, and one without seconds or without the time of day.
pub fn parse_datetime(text: &str) -> Result<i64, String> {
    let text = text.trim().trim_end_matches(" UTC");
    // With a T, spaces are padding, as from `date +%k`.
    let text = if text.contains('T') { text.to_owned() } else { text.replacen(' ', "T", 1) };
    let date_end = text.find('T').unwrap_or(text.len());
    let offset_start = text.rfind(['Z', 'z', '+', '-']).filter(|start| *start > date_end);
    let (local, offset) = text.split_at(offset_start.unwrap_or(text.len()));
    // The second form also completes an offset such as +02.
    let completed =
        [text.clone(), format!("{text}:00"), format!("{local}:00{offset}"), format!("{text}T00:00:00")];
    let parse = |text: String| {
        let time = DateTime::parse_from_rfc3339(&text).map(|time| time.naive_utc());
        time.or_else(|_| text.parse::<NaiveDateTime>()).ok().map(|time| time.and_utc().timestamp_millis())
    };
    completed.into_iter().find_map(parse).ok_or_else(|| {
        "use the format 2026-01-31T12:00:00, with an optional offset such as Z or +02:00".to_owned()
    })
}

/// As [`parse_datetime`], and also accepts ms since the Unix epoch, and a duration before `now_ms`: `90s`, `15m`, `2h`, `7d`.
///
/// The result is not negative, as such timestamps have other meanings in ListOffsets.
pub fn parse_time(text: &str, now_ms: i64) -> Result<i64, String> {
    let text = text.trim();
    let ago = match text.strip_suffix('d') {
        Some(days) => days.trim().parse::<u32>().ok().map(|days| u64::from(days) * 86_400),
        None => parse_duration(text).ok().map(|duration| duration.as_secs()),
    };
    let ago = ago.map(|seconds| now_ms.saturating_sub_unsigned(seconds * 1000));
    let time = text.parse().ok().or(ago).map_or_else(|| parse_datetime(text), Ok);
    time.map(|time| time.max(0))
        .map_err(|remedy| format!("{remedy}, ms since 1970, or a time ago such as 90s, 15m, 2h or 7d"))
}

fn requests(partitions: &[(&str, i32)], timestamp: i64) -> impl Iterator<Item = ListOffsetsRequest> {
    let requested = ListOffsetsPartition::default().with_current_leader_epoch(-1).with_timestamp(timestamp);
    partitions.chunks(PARTITIONS_PER_REQUEST).map(move |chunk| {
        let chunk = chunk.iter().map(|(name, index)| (*name, requested.clone().with_partition_index(*index)));
        list_request(&Vec::from_iter(chunk))
    })
}

/// The partitions of a topic must be adjacent.
pub(crate) fn list_request(partitions: &[(&str, ListOffsetsPartition)]) -> ListOffsetsRequest {
    let topics = partitions.chunk_by(|one, next| one.0 == next.0).map(|partitions| {
        ListOffsetsTopic::default()
            .with_name(topic_name(partitions.first().map_or("", |first| first.0)))
            .with_partitions(partitions.iter().map(|(_, requested)| requested.clone()).collect())
    });
    ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(topics.collect())
}

fn failed(topic: &str, index: i32, error: ErrorCode) -> AttemptError {
    AttemptError::new(error, &subject(topic, index), None)
}

#[cfg(test)]
mod tests {
    use quorate_protocol::schema::ELEMENTS_MAX;

    use super::*;

    #[test]
    fn the_partitions_of_a_leader_are_split_into_requests_that_it_accepts() {
        let partitions = Vec::from_iter((0..100_000).map(|index| (if index < 7 { "a" } else { "b" }, index)));
        let requests = Vec::from_iter(requests(&partitions, LATEST));
        let mut expected = partitions.iter().copied();
        for request in &requests {
            assert!(
                request.topics.iter().map(|topic| 1 + topic.partitions.len()).sum::<usize>() <= ELEMENTS_MAX
            );
            for topic in &request.topics {
                let sent = topic.partitions.iter().map(|sent| (topic.name.as_str(), sent.partition_index));
                assert!(sent.eq(expected.by_ref().take(topic.partitions.len())));
            }
        }
        assert_eq!(expected.next(), None);
    }

    #[test]
    fn times_without_an_offset_are_in_utc() {
        assert_eq!(parse_datetime("1970-01-02T00:00:01"), Ok(86_401_000));
        assert_eq!(parse_datetime("1970-01-02T00:00:01.5Z"), Ok(86_401_500));
        assert_eq!(parse_datetime("1970-01-02T02:00:01+02:00"), Ok(86_401_000));
        assert_eq!(parse_datetime("1970-01- 2T 0:00:01"), Ok(86_401_000));
        assert!(parse_datetime("yesterday").is_err());
    }

    #[test]
    fn a_time_without_seconds_may_have_an_offset() {
        for text in [
            "1970-01-02T00:01",
            "1970-01-02T00:01Z",
            "1970-01-02 02:01+02:00",
            "1970-01-01T22:01-02:00",
            "1970-01-02 02:01:00+02",
        ] {
            assert_eq!(parse_datetime(text), Ok(86_460_000), "{text}");
        }
    }

    #[test]
    fn a_time_is_a_date_a_number_of_ms_or_a_duration_ago() {
        let times =
            ["1970-01-02", "90", " 90s", "15m", "1 d", "99999d"].map(|text| parse_time(text, 100_000_000));
        assert_eq!(times, [86_400_000, 90, 99_910_000, 99_100_000, 13_600_000, 0].map(Ok));
        assert!(["", "d", "-5m", "1.5h", "5ms", "ä"].iter().all(|text| parse_time(text, 0).is_err()));
    }
}
