//! The members and the lag of several groups, with a number of requests that depends only on the number of brokers.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::{bodies::text, errors::ErrorCode};

use super::{
    describe::{Description, Group, describe_at},
    lag::{LogEnds, PartitionLag, consumed_topics},
    offsets::{Offsets, fetch_at},
};
use crate::{
    cluster::{AttemptError, ClusterClient, Coordinator, endpoint, look_up_topics},
    offsets::Isolation,
};

/// The parts of a group that the client may describe.
pub struct Report {
    /// `classic` or `consumer`, as in `group.protocol`.
    pub protocol: &'static str,
    /// `None` if the coordinator withholds it, as it does for a group of the consumer protocol with hidden topics.
    pub group: Option<Group>,
    /// Ordered by topic and index.
    pub partitions: Vec<PartitionLag>,
    /// A member is assigned a topic that the client may not describe, which `partitions` lacks.
    pub has_hidden_topics: bool,
}

/// The responses of a group's coordinator.
struct State {
    protocol: &'static str,
    group: Option<Group>,
    committed: Offsets,
}

impl State {
    fn new(Description { protocol, group }: Description, committed: Offsets) -> Result<Self, ErrorCode> {
        match group {
            Ok(_) | Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => {
                Ok(Self { protocol, group: group.ok(), committed })
            }
            Err(error) => Err(error),
        }
    }

    fn topics(&self) -> BTreeSet<&String> {
        consumed_topics(self.group.as_ref().map_or(&[], |group| &group.members), &self.committed)
    }
}

/// Returns the report or the error of each group. The iterator computes them, as each may have every partition.
pub async fn reports(
    cluster: &mut ClusterClient,
    names: &[String],
) -> Result<impl Iterator<Item = (String, Result<Report, ErrorCode>)> + use<>, AttemptError> {
    let states = states(cluster, names).await?;
    let consumed: BTreeSet<_> = states.iter().flat_map(|(_, state)| state).flat_map(State::topics).collect();
    let (topics, hidden) = look_up_topics(cluster, consumed).await?;
    let ends = LogEnds::request(cluster, &topics).await?;
    let report = move |state: State| {
        let topics = state.topics();
        Report {
            partitions: ends.lags(&topics, &state.committed),
            has_hidden_topics: state.group.is_none() || hidden.iter().any(|topic| topics.contains(topic)),
            protocol: state.protocol,
            group: state.group,
        }
    };
    Ok(states.into_iter().map(move |(name, state)| (name, state.map(&report))))
}

async fn states(
    cluster: &mut ClusterClient,
    names: &[String],
) -> Result<Vec<(String, Result<State, ErrorCode>)>, AttemptError> {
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
        let coordinator = Coordinator { node, client: cluster.pool.connect(&endpoint).await? };
        let mut offsets = fetch_at(cluster, &coordinator.client, &names, Isolation::ReadUncommitted).await?;
        for (name, description) in describe_at(cluster, &coordinator, &names).await? {
            let committed = offsets.remove(&name).unwrap_or(Err(ErrorCode::UNKNOWN_SERVER_ERROR));
            states.push((name, committed.and_then(|committed| State::new(description, committed))));
        }
    }
    Ok(states)
}
