//! The offsets of many groups and the topics of their members, with a few requests to each coordinator.

use std::collections::{BTreeMap, BTreeSet};

use quorate_metadata::internal_topics::CONSUMER_OFFSETS;
use quorate_protocol::{bodies::text, errors::ErrorCode};

use super::{
    describe::{Group, describe_at},
    group_error, list,
    offsets::{by_partition, fetch_at},
    share_offsets::{ShareOffsets, check_share, share_offsets_at},
};
use crate::{
    cluster::{AttemptError, ClusterClient, Coordinator, REQUEST_TIMEOUT},
    offsets::{Isolation, TopicPartition},
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) is_share_group: bool,
    /// The group has the protocol of KIP-848.
    pub(crate) is_consumer_group: bool,
    pub(crate) has_members: bool,
    /// The topics that are assigned to members.
    pub(crate) assigned: BTreeSet<String>,
    /// The group is stable, and its assignments can be read: the members consume no other topics than `assigned`.
    pub(crate) is_settled: bool,
    /// The committed offsets, or the start offsets of a share group with 0 for a partition that has none yet.
    pub(crate) offsets: BTreeMap<TopicPartition, i64>,
    /// An open transaction may replace an offset.
    pub(crate) is_unstable: bool,
}

impl Position {
    /// Returns whether members may commit offsets of the topics that `selects` accepts. During a rebalance, only its offsets
    /// show what a group consumes.
    pub(crate) fn consumes(&self, selects: &dyn Fn(&String) -> bool) -> bool {
        let has_offsets = || self.offsets.keys().any(|(topic, _)| selects(topic));
        self.has_members && (self.assigned.iter().any(selects) || (!self.is_settled && has_offsets()))
    }

    fn set_assignments(&mut self, group: Group) {
        self.is_settled =
            group.state == "Stable" && group.members.iter().all(|member| member.assignment.is_some());
        let assigned = group.members.into_iter().filter_map(|member| member.assignment).flatten();
        self.assigned = assigned.filter(|(_, indexes)| !indexes.is_empty()).map(|(topic, _)| topic).collect();
    }

    fn add_start_offsets(&mut self, described: Result<ShareOffsets, ErrorCode>) -> Result<(), ErrorCode> {
        if described == Err(ErrorCode::GROUP_ID_NOT_FOUND) {
            return Ok(());
        }
        for (partition, offset) in described? {
            if !offset.error.is_none() {
                return Err(offset.error);
            }
            self.offsets.insert(partition, offset.start.unwrap_or(0));
        }
        Ok(())
    }
}

/// Returns the groups that `selects` accepts. Fails unless all of them have a coordinator.
pub(crate) async fn positions(
    cluster: &mut ClusterClient,
    selects: &dyn Fn(&str) -> bool,
) -> Result<BTreeMap<String, Position>, AttemptError> {
    let listed = list(cluster).await?;
    if !listed.is_complete {
        return Err(AttemptError::Retriable(format!("a partition of {CONSUMER_OFFSETS} has no leader")));
    }
    let mut positions = BTreeMap::new();
    for (name, group) in listed.groups.into_iter().filter(|(name, _)| selects(name)) {
        let has_members = !["Empty", "Dead"].contains(&group.group_state.as_str());
        let is_share_group = group.group_type.eq_ignore_ascii_case("share");
        let is_consumer_group = group.group_type.eq_ignore_ascii_case("consumer");
        positions
            .insert(name, Position { is_share_group, is_consumer_group, has_members, ..Position::default() });
    }
    let Some(node) = cluster.brokers().await?.pop().filter(|_| !positions.is_empty()) else {
        return Ok(positions);
    };
    let client = cluster.broker(node).await?;
    let found = client.find_coordinators(0, positions.keys().map(text).collect(), REQUEST_TIMEOUT).await;
    let mut coordinated = BTreeMap::<i32, Vec<String>>::new();
    for found in cluster.check_result(&client, found)? {
        AttemptError::check(ErrorCode(found.error_code), &format!("group '{}'", found.key), None)?;
        coordinated.entry(found.node_id.0).or_default().push(found.key.to_string());
    }
    for (node, names) in coordinated {
        let coordinator = Coordinator { node, client: cluster.broker(node).await? };
        let is_active = |name: &&String| positions.get(*name).is_some_and(|position| position.has_members);
        let active = Vec::from_iter(names.iter().filter(is_active).cloned());
        if !active.is_empty() {
            for (name, description) in describe_at(cluster, &coordinator, &active).await? {
                // A group of another protocol has no description, and stays unsettled.
                if let (Some(position), Ok(group)) = (positions.get_mut(&name), description.group) {
                    position.set_assignments(group);
                }
            }
        }
        let (shares, others): (Vec<_>, Vec<_>) =
            names.into_iter().partition(|name| positions.get(name).is_some_and(|group| group.is_share_group));
        for (name, described) in share_offsets_at(cluster, &coordinator.client, &shares).await? {
            let Some(position) = positions.get_mut(&name) else { continue };
            position.add_start_offsets(described).or_else(|error| check_share(error, &name, None))?;
        }
        add_offsets(cluster, &coordinator, others, &mut positions).await?;
    }
    Ok(positions)
}

async fn add_offsets(
    cluster: &mut ClusterClient,
    coordinator: &Coordinator,
    mut names: Vec<String>,
    positions: &mut BTreeMap<String, Position>,
) -> Result<(), AttemptError> {
    for isolation in [Isolation::ReadCommitted, Isolation::ReadUncommitted] {
        if names.is_empty() {
            break;
        }
        let requested = std::mem::take(&mut names);
        for (name, fetched) in fetch_at(cluster, &coordinator.client, &requested, isolation).await? {
            let Some(position) = positions.get_mut(&name) else { continue };
            match fetched {
                Ok(topics) => position.offsets.extend(by_partition(&topics)),
                Err(ErrorCode::UNSTABLE_OFFSET_COMMIT) => {
                    position.is_unstable = true;
                    names.push(name);
                }
                Err(ErrorCode::GROUP_ID_NOT_FOUND) => {}
                Err(error) => return Err(group_error(error, &name)),
            }
        }
    }
    Ok(())
}
