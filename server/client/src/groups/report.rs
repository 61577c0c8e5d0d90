//! The members and the lag of several groups, with a number of requests that depends only on the number of brokers.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::{bodies::text, errors::ErrorCode};

use super::{
    coordinator::{coordinator, group_error},
    describe::{Description, Group, SHARE, describe_at},
    lag::{LogEnd, LogEnds, PartitionLag, TotalLag},
    offsets::{Offsets, fetch_at},
    share_offsets::{ShareOffset, ShareOffsets, share_offsets_at},
    streams::StreamsDetails,
};
use crate::{
    cluster::{AttemptError, ClusterClient, Coordinator, endpoint, look_up_topics},
    offsets::{Isolation, TopicPartition},
};

/// The parts of a group that the client may describe.
pub struct Report {
    /// The type of the group: `classic`, `consumer`, `share` or `streams`.
    pub protocol: &'static str,
    /// `None` if the coordinator withholds it, as it does for a group of the consumer protocol with hidden topics.
    pub group: Option<Group>,
    /// Ordered by topic and index. In a share group, the start offsets stand for the committed ones.
    pub partitions: Vec<PartitionLag>,
    /// A member is assigned a topic that the client may not describe, which `partitions` lacks.
    pub has_hidden_topics: bool,
}

/// A [`Report`] with the parts that only share groups and streams groups have.
pub struct DetailedReport {
    pub report: Report,
    pub streams: Option<StreamsDetails>,
    share_offsets: ShareOffsets,
    /// The consumed topics that the client may not describe.
    pub(crate) hidden_topics: Vec<String>,
    /// The partitions whose leaders are unresponsive.
    unanswered: BTreeSet<TopicPartition>,
}

impl From<Report> for DetailedReport {
    fn from(report: Report) -> Self {
        let (hidden_topics, unanswered) = Default::default();
        Self { report, streams: None, share_offsets: ShareOffsets::new(), hidden_topics, unanswered }
    }
}

impl DetailedReport {
    pub fn is_share(&self) -> bool {
        self.report.protocol == SHARE
    }

    /// As [`PartitionLag::lag`], without the records that a share group has finished above its start offset.
    pub fn lag(&self, partition: &PartitionLag) -> Option<i64> {
        if self.is_share() { self.share_offset(partition)?.lag } else { partition.lag() }
    }

    /// Returns true if the start offset of a share group could not be read.
    pub fn is_unavailable(&self, partition: &PartitionLag) -> bool {
        self.share_offset(partition).is_some_and(|offset| !offset.error.is_none())
    }

    /// Returns true if the log end is [`LogEnd::NoLeader`] only because the leader is unresponsive.
    pub fn is_leader_unresponsive(&self, partition: &PartitionLag) -> bool {
        !self.unanswered.is_empty() && self.unanswered.contains(&(partition.topic.clone(), partition.index))
    }

    /// As [`TotalLag::of`]. A partition of a share group counts as leaderless if its state is unavailable too.
    pub fn total_lag(&self) -> TotalLag {
        let mut total = TotalLag::default();
        for partition in &self.report.partitions {
            match self.lag(partition) {
                Some(lag) => total.known = Some(total.known.unwrap_or(0).saturating_add(lag)),
                None if self.is_unavailable(partition) => total.leaderless += 1,
                None if partition.committed.is_none() => total.never_committed += 1,
                None => total.leaderless += usize::from(partition.log_end == LogEnd::NoLeader),
            }
        }
        total
    }

    fn share_offset(&self, partition: &PartitionLag) -> Option<&ShareOffset> {
        self.is_share().then(|| self.share_offsets.get(&(partition.topic.clone(), partition.index)))?
    }
}

/// The responses of a group's coordinator.
struct State {
    protocol: &'static str,
    group: Option<Group>,
    streams: Option<StreamsDetails>,
    committed: Offsets,
    share_offsets: ShareOffsets,
}

type States = Vec<(String, Result<State, ErrorCode>)>;

impl State {
    fn new(description: Description, committed: Offsets) -> Result<Self, ErrorCode> {
        let Description { protocol, group, streams } = description;
        let group = match group {
            Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => None,
            group => Some(group?),
        };
        Ok(Self { protocol, group, streams, committed, share_offsets: ShareOffsets::new() })
    }

    fn of_share_group(description: Description, share_offsets: ShareOffsets) -> Result<Self, ErrorCode> {
        let mut starts = Offsets::new();
        for ((topic, index), offset) in &share_offsets {
            starts.entry(topic.clone()).or_default().extend(offset.start.map(|start| (*index, start)));
        }
        Ok(Self { share_offsets, ..Self::new(description, starts)? })
    }

    fn topics(&self) -> BTreeSet<&String> {
        let members = self.group.iter().flat_map(|group| &group.members);
        let assigned = members.filter_map(|member| member.assignment.as_ref());
        self.committed.keys().chain(assigned.flat_map(BTreeMap::keys)).collect()
    }

    fn limit_to(&mut self, topic: &str) {
        self.committed.retain(|name, _| name == topic);
        self.streams = None;
        let Some(group) = &mut self.group else { return };
        group.members.retain_mut(|member| {
            let Some(assignment) = &mut member.assignment else { return false };
            assignment.retain(|name, indexes| name == topic && !indexes.is_empty());
            !assignment.is_empty()
        });
    }

    /// The topics whose absence would explain the state of a streams group.
    fn required_topics(&self) -> impl Iterator<Item = &String> {
        let is_waiting = self.group.as_ref().is_some_and(|group| group.state == "NotReady");
        self.streams.iter().filter(move |_| is_waiting).flat_map(StreamsDetails::topics)
    }
}

/// Returns the report or the error of each group. The iterator computes them, as each may have every partition.
pub async fn reports(
    cluster: &mut ClusterClient,
    names: &[String],
) -> Result<impl Iterator<Item = (String, Result<Report, ErrorCode>)> + use<>, AttemptError> {
    let reports = detailed_reports(cluster, names).await?;
    Ok(reports.map(|(name, detailed)| (name, detailed.map(|detailed| detailed.report))))
}

/// As [`reports`], with the exact lag of share groups and the tasks of streams groups.
pub async fn detailed_reports(
    cluster: &mut ClusterClient,
    names: &[String],
) -> Result<impl Iterator<Item = (String, Result<DetailedReport, ErrorCode>)> + use<>, AttemptError> {
    let states = states(cluster, names).await?;
    with_lags(cluster, states).await
}

/// As [`detailed_reports`], limited to one topic: its partitions, and the members that are assigned some. Omits the groups
/// without offsets and assignments in it.
pub async fn topic_reports(
    cluster: &mut ClusterClient,
    names: &[String],
    topic: &str,
) -> Result<impl Iterator<Item = (String, Result<DetailedReport, ErrorCode>)> + use<>, AttemptError> {
    let mut states = states(cluster, names).await?;
    states.iter_mut().flat_map(|(_, state)| state).for_each(|state| state.limit_to(topic));
    states.retain(|(_, state)| !state.as_ref().is_ok_and(|state| state.topics().is_empty()));
    with_lags(cluster, states).await
}

/// Returns the report of one group, or `None` for an unknown one.
pub async fn detailed_report(
    cluster: &mut ClusterClient,
    name: &str,
) -> Result<Option<DetailedReport>, AttemptError> {
    let coordinator = coordinator(cluster, name).await?;
    let states = states_at(cluster, &coordinator, &[name.to_owned()]).await?;
    match with_lags(cluster, states).await?.next().map(|(_, report)| report).transpose() {
        Err(ErrorCode::GROUP_ID_NOT_FOUND) => Ok(None),
        report => report.map_err(|error| group_error(error, name)),
    }
}

async fn with_lags(
    cluster: &mut ClusterClient,
    states: States,
) -> Result<impl Iterator<Item = (String, Result<DetailedReport, ErrorCode>)> + use<>, AttemptError> {
    let mut names = BTreeSet::new();
    for state in states.iter().flat_map(|(_, state)| state) {
        names.extend(state.topics().into_iter().chain(state.required_topics()));
    }
    let (topics, hidden) = look_up_topics(cluster, names).await?;
    let ends = LogEnds::request(cluster, &topics).await?;
    let report = move |state: State| {
        let topics = state.topics();
        let partitions = ends.lags(&topics, &state.committed);
        let hidden_topics = Vec::from_iter(hidden.iter().filter(|topic| topics.contains(topic)).cloned());
        let missing = state.required_topics().filter(|topic| !ends.has(topic) && !hidden.contains(topic));
        let missing_topics = BTreeSet::from_iter(missing.cloned()).into_iter().collect();
        let unanswered = ends.unanswered(&topics);
        let State { protocol, group, streams, share_offsets, .. } = state;
        let has_hidden_topics = group.is_none() || !hidden_topics.is_empty();
        DetailedReport {
            report: Report { protocol, group, partitions, has_hidden_topics },
            streams: streams.map(|streams| StreamsDetails { missing_topics, ..streams }),
            share_offsets,
            hidden_topics,
            unanswered,
        }
    };
    Ok(states.into_iter().map(move |(name, state)| (name, state.map(&report))))
}

async fn states(cluster: &mut ClusterClient, names: &[String]) -> Result<States, AttemptError> {
    cluster.identify_cluster().await?;
    let mut states = Vec::new();
    let mut coordinators = BTreeMap::<_, Vec<String>>::new();
    for found in cluster.find_coordinators(0, names.iter().map(text).collect()).await? {
        let coordinator = (found.node_id.0, endpoint(&found.host, found.port));
        match ErrorCode(found.error_code) {
            ErrorCode::NONE => coordinators.entry(coordinator).or_default().push(found.key.to_string()),
            error => states.push((found.key.to_string(), Err(error))),
        }
    }
    for ((node, endpoint), names) in coordinators {
        let described = match cluster.connect(node, &endpoint).await {
            Ok(client) => states_at(cluster, &Coordinator { node, client }, &names).await,
            Err(error) => Err(error),
        };
        match cluster.unless_unresponsive(node, described)? {
            Some(described) => states.extend(described),
            None => states.extend(names.into_iter().map(|name| (name, Err(ErrorCode::REQUEST_TIMED_OUT)))),
        }
    }
    Ok(states)
}

async fn states_at(
    cluster: &mut ClusterClient,
    coordinator: &Coordinator,
    names: &[String],
) -> Result<States, AttemptError> {
    const MISSING: ErrorCode = ErrorCode::UNKNOWN_SERVER_ERROR;
    let (node, client) = (coordinator.node, &coordinator.client);
    let described = cluster.watchdog(node).run(describe_at(cluster, coordinator, names)).await?;
    let is_share = |name: &String| described.get(name).is_some_and(|found| found.protocol == SHARE);
    let (share_groups, others): (Vec<String>, Vec<String>) = names.iter().cloned().partition(is_share);
    let mut committed = BTreeMap::new();
    if !others.is_empty() {
        let isolation = Isolation::ReadUncommitted;
        committed = cluster.watchdog(node).run(fetch_at(cluster, client, &others, isolation)).await?;
    }
    let mut starts = start_offsets(cluster, coordinator, &share_groups).await?;
    let states = described.into_iter().map(|(name, description)| {
        let state = match starts.remove(&name) {
            Some(starts) => starts.and_then(|starts| State::of_share_group(description, starts)),
            None => {
                committed.remove(&name).unwrap_or(Err(MISSING)).and_then(|own| State::new(description, own))
            }
        };
        (name, state)
    });
    Ok(states.collect())
}

/// The coordinator of a share group waits for share coordinators and leaders, so any unresponsive broker fails these groups.
async fn start_offsets(
    cluster: &mut ClusterClient,
    coordinator: &Coordinator,
    groups: &[String],
) -> Result<BTreeMap<String, Result<ShareOffsets, ErrorCode>>, AttemptError> {
    if groups.is_empty() {
        return Ok(BTreeMap::new());
    }
    match cluster.watchdog_of_all().run(share_offsets_at(cluster, &coordinator.client, groups)).await {
        Err(AttemptError::Retriable(_)) if !cluster.unresponsive_brokers().is_empty() => {
            cluster.discard(&coordinator.client);
            Ok(groups.iter().map(|group| (group.clone(), Err(ErrorCode::REQUEST_TIMED_OUT))).collect())
        }
        described => described,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_of_a_share_group_omits_finished_records_and_names_unknown_partitions() {
        let offsets = [
            (Some(2), Some(3), ErrorCode::NONE),
            (None, None, ErrorCode::NONE),
            (None, None, ErrorCode::COORDINATOR_NOT_AVAILABLE),
        ];
        let mut report = DetailedReport::from(Report {
            protocol: SHARE,
            group: None,
            partitions: Vec::new(),
            has_hidden_topics: false,
        });
        for (index, (start, lag, error)) in (0..).zip(offsets) {
            let topic = "t".to_owned();
            report.share_offsets.insert((topic.clone(), index), ShareOffset { start, lag, error });
            report.report.partitions.push(PartitionLag {
                topic,
                index,
                committed: start,
                log_end: LogEnd::Offset(9),
            });
        }
        assert_eq!(report.total_lag(), TotalLag { known: Some(3), never_committed: 1, leaderless: 1 });
    }
}
