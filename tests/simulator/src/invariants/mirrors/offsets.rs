//! Invariant 58: no group skips a record, and no import replaces a local commit. The commits of invariant 56 are checked here too.
//!
//! The metadata of a commit is its number, which an import or a return keeps unless it lowers the offset.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::{ids::TopicId, runtime::Moment};
use quorate_core::{
    metadata::security::{Operation, PermissionType, WILDCARD_PRINCIPAL},
    protocol::offset_fetch::FetchedOffset,
};

use super::epochs;
use crate::{
    Violation,
    invariants::ensure,
    mirrors::{Side, State},
    topics::{OFFSETS, ORDERS},
};

/// A group and a partition of [`ORDERS`].
pub(crate) type Key = (&'static str, i32);

/// State of the check.
#[derive(Default)]
pub(crate) struct Observed {
    commits: Vec<Commit>,
    /// The last commit of each cluster that was acknowledged before its fence.
    acked: BTreeMap<(Side, Key), usize>,
    /// The commit that a cluster must have, or a later one.
    floors: Floors,
    /// The clusters whose commits were checked since the last move.
    pub(crate) inspections: BTreeSet<Side>,
}

pub(crate) type Floors = BTreeMap<(Side, Key), Floor>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Floor {
    /// The number of a commit in a topic of a mirror.
    Local(usize),
    /// The number of the last commit before a promotion or a return.
    Moved(usize),
}

#[derive(Clone, Copy, Debug)]
struct Commit {
    side: Side,
    topic: TopicId,
    offset: i64,
    sent: Moment,
    is_acked: bool,
}

impl Observed {
    /// Returns the number of a new commit.
    pub(crate) fn begin(&mut self, side: Side, topic: TopicId, offset: i64, sent: Moment) -> usize {
        self.commits.push(Commit { side, topic, offset, sent, is_acked: false });
        self.commits.len() - 1
    }

    /// Requires the last commits of the other cluster in `side`, for the groups that have none of their own.
    pub(crate) fn require_moved(&mut self, side: Side) {
        self.inspections.clear();
        for ((_, key), number) in self.acked.iter().filter(|((of, _), _)| *of != side) {
            self.floors.entry((side, *key)).or_insert(Floor::Moved(*number));
        }
    }

    /// Forgets the commits of a cluster whose applications have left it.
    pub(crate) fn forget(&mut self, side: Side) {
        self.floors.retain(|(of, _), _| *of != side);
        self.acked.retain(|(of, _), _| *of != side);
    }

    /// Returns the requirements for an OffsetFetch that begins now.
    pub(crate) fn floors(&self) -> Floors {
        self.floors.clone()
    }
}

/// A later local commit changes no requirement.
pub(crate) fn are_equal(one: &Floors, other: &Floors) -> bool {
    one.keys().eq(other.keys())
        && one
            .values()
            .zip(other.values())
            .all(|pair| pair.0 == pair.1 || matches!(pair, (Floor::Local(_), Floor::Local(_))))
}

pub(crate) fn are_consumers_stopped(state: &State, side: Side) -> bool {
    state.observed.stops_consumers || is_fenced(state, side)
}

/// Returns whether a promotion or a return has fenced the producers of a cluster.
fn is_fenced(state: &State, side: Side) -> bool {
    let image = &state.clusters.of(side).image;
    let fence = (ORDERS.name, WILDCARD_PRINCIPAL, Operation::Write, PermissionType::Deny);
    let mirrored = image.topic(ORDERS.name).and_then(|topic| image.mirrors.state(topic.id));
    image
        .security
        .acls
        .iter()
        .any(|acl| (&*acl.name, &*acl.principal, acl.operation, acl.permission) == fence)
        || mirrored.is_some_and(|state| !state.is_copy() && !state.is_writable())
}

pub(crate) fn acknowledge(state: &mut State, side: Side, key: Key, number: usize) {
    let (image, is_fenced) = (&state.clusters.of(side).image, is_fenced(state, side));
    let observed = &mut state.observed.offsets;
    observed.commits.get_mut(number).into_iter().for_each(|commit| commit.is_acked = true);
    if !is_fenced {
        observed.acked.insert((side, key), number);
    }
    if image.topic(ORDERS.name).is_some_and(|topic| image.mirrors.state(topic.id).is_some()) {
        observed.floors.insert((side, key), Floor::Local(number));
    }
}

/// Checks a response of the current coordinator. `floors` are those from before the request.
pub(crate) fn check(
    state: &State,
    (side, group): (Side, &'static str),
    fetched: &FetchedOffset,
    floors: &Floors,
) -> Result<(), Violation> {
    let (observed, index, offset) = (&state.observed.offsets, fetched.index, fetched.offset);
    let (cluster, name) =
        (state.clusters.of(side), format!("the commit of {group} for orders-{index} in the {side}"));
    let Some(id) = cluster.partition_id(ORDERS.name, index) else { return Ok(()) };
    cluster
        .image
        .partition(id)
        .map_or(Ok(()), |partition| epochs::check_commit(&name, fetched.leader_epoch, partition))?;
    let end = state.observed.history.high_watermarks.get(&(side, id)).copied().unwrap_or_default();
    ensure!(58, offset <= end.0, "{name} is {offset}, beyond the high watermark {end}");
    let number = fetched.metadata.as_deref().and_then(|metadata| metadata.parse::<usize>().ok());
    let commit = number.and_then(|number| observed.commits.get(number));
    ensure!(58, commit.is_none_or(|commit| offset <= commit.offset), "{name} is {fetched:?}: {commit:?}");
    let is_local = commit.is_some_and(|commit| commit.side == side);
    let promotion = cluster.image.mirrors.partition(id).and_then(|partition| partition.promotion);
    let passed = promotion.filter(|promotion| !is_local && offset > promotion.end);
    ensure!(
        58,
        passed.is_none() || is_lost(state, index, number),
        "{name} is the imported offset {offset}, beyond {passed:?}"
    );
    let key = (side, (group, index));
    match (floors.get(&key), observed.floors.get(&key)) {
        (Some(Floor::Local(last)), Some(Floor::Local(_))) => {
            // A resync that replaces the topic deletes its commits.
            let is_deleted = observed.commits.get(*last).is_some_and(|last| last.topic != id.topic);
            ensure!(
                58,
                is_local || is_deleted || is_lost(state, index, Some(*last)),
                "{name} is {fetched:?}, which has replaced a local one"
            );
        }
        (Some(Floor::Moved(last)), Some(Floor::Moved(still))) if last == still => {
            // A commit without a response may arrive after later ones.
            let is_recent =
                commit.is_some_and(|one| one.offset == offset && (number >= Some(*last) || !one.is_acked));
            ensure!(
                56,
                is_recent || is_lost(state, index, Some(*last)),
                "{name} is {fetched:?}, although {:?} was acknowledged as {last}",
                observed.commits.get(*last)
            );
        }
        _ => {}
    }
    Ok(())
}

/// Returns whether one of the clusters may have lost a commit, or the record before its offset.
fn is_lost(state: &State, index: i32, number: Option<usize>) -> bool {
    let commit = number.and_then(|number| state.observed.offsets.commits.get(number));
    Side::BOTH.into_iter().any(|side| {
        let cluster = state.clusters.of(side);
        let lost = |topic, index| cluster.lost.get(&cluster.partition_id(topic, index)?);
        lost(OFFSETS.name, 0).is_some_and(|lost| commit.is_none_or(|commit| lost.may_include(commit.sent)))
            || lost(ORDERS.name, index)
                .is_some_and(|lost| commit.is_none_or(|commit| lost.contains(commit.offset - 1)))
    })
}
