//! The balancer's part of the image: its settings, the demoted brokers, and the marks of its reassignments and of the topics
//! that those have left in fewer racks.
//!
//! Demotions and marks are configs of [`STATE_NODE`], which is no broker. So no request describes or sets them, and every release
//! stores them unchanged.

use std::{collections::BTreeSet, ops::Bound, time::Duration};

use prost::Message;
use quorate_consensus::ids::{NodeId, PartitionId, TopicId};

use super::{
    Command, Image,
    command::{ConfigChange, ConfigOperation, ConfigTarget, SetConfigs},
    configs::{Values, keys},
    image::{DurabilityLevel, Nodes, Topic},
    settings::{durability, is_cleanup_paused},
};

pub const STATE_NODE: NodeId = NodeId::NONE;

/// The marks in one command. A backend may limit an entry to 64 KiB.
pub const ENTRIES_MAX: usize = 400;

/// The cluster config, without a value, of a cluster that was created with a balancer. It is no key.
pub const NEW_CLUSTER: &str = "quorate.balancer.new.cluster";

/// Followed by the id of a broker. The value has the time of its syncs in milliseconds, and its broker epoch.
const DEMOTED: &str = "demoted:";
/// Followed by topic id, partition and target. The value has the reason, the size and the write rate.
const MOVE: &str = "move:";
/// Followed by a topic id. The value is the number of racks that its partitions had.
const RACKS: &str = "racks:";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Mode {
    #[default]
    Off,
    Repair,
    Balance,
}

/// The configs `quorate.balancer.*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    pub mode: Mode,
    pub hold_until_ms: i64,
    pub broker_timeout: Duration,
    pub interval: Duration,
    pub probation: Duration,
    pub throttled_rate: u64,
}

/// The mark of a reassignment that the controller has started. Another target ends it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AutomaticMove {
    pub reason: String,
    /// The size of one copy, and the bytes per second of its producers.
    pub bytes: u64,
    pub write_rate: u64,
}

/// The state of the balancer on the active controller. Field numbers never change.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct BalancerStatus {
    #[prost(string, tag = "1")]
    pub mode: String,
    /// The mode is `off` only because the cluster is older than the balancer.
    #[prost(bool, tag = "2")]
    pub is_mode_unset: bool,
    #[prost(int64, optional, tag = "3")]
    pub held_until_ms: Option<i64>,
    #[prost(message, repeated, tag = "4")]
    pub demoted: Vec<DemotedBroker>,
    #[prost(message, repeated, tag = "5")]
    pub moves: Vec<MoveStatus>,
    /// The planned moves that have not started.
    #[prost(uint64, tag = "6")]
    pub queued_moves: u64,
    #[prost(uint64, tag = "7")]
    pub queued_bytes: u64,
    #[prost(message, repeated, tag = "8")]
    pub blockers: Vec<Blocker>,
    /// Sentences about the conditions that the balancer waits for.
    #[prost(string, repeated, tag = "9")]
    pub waits: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct DemotedBroker {
    #[prost(int32, tag = "1")]
    pub node: i32,
    /// The time of its syncs at the demotion.
    #[prost(uint64, tag = "2")]
    pub sync_ms: u64,
}

/// An automatic move in progress.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct MoveStatus {
    #[prost(string, tag = "1")]
    pub topic: String,
    #[prost(int32, tag = "2")]
    pub index: i32,
    #[prost(string, tag = "3")]
    pub reason: String,
    #[prost(uint64, tag = "4")]
    pub bytes: u64,
    #[prost(int32, repeated, tag = "5")]
    pub from: Vec<i32>,
    #[prost(int32, repeated, tag = "6")]
    pub to: Vec<i32>,
}

/// A repair that needs the operator.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Blocker {
    /// One of [`Blocker::CAUSES`].
    #[prost(string, tag = "1")]
    pub cause: String,
    /// The problem and its remedy.
    #[prost(string, tag = "2")]
    pub text: String,
}

impl Blocker {
    pub const CAUSES: &[&str] =
        &["disk-space", "many-down", "no-broker", "no-leader", "no-report", "no-space", "operator"];

    #[must_use]
    pub fn new(cause: &str, text: String) -> Self {
        debug_assert!(Self::CAUSES.contains(&cause), "{cause}");
        Self { cause: cause.to_owned(), text }
    }
}

impl DemotedBroker {
    /// Describes the demotion for an operator.
    #[must_use]
    pub fn describe(&self) -> String {
        format!(
            "broker {} is demoted, because its syncs took {} ms: it leaves the leaderships and ISRs that can do without it. Check \
             its disks; it returns when they have been healthy for {}",
            self.node,
            self.sync_ms,
            keys::QUORATE_BALANCER_PROBATION_MS.name
        )
    }
}

impl Settings {
    #[must_use]
    pub fn of(image: &Image) -> Self {
        let values = Values::of(&image.cluster_configs);
        let mode = match values.get(keys::QUORATE_BALANCER_MODE).as_str() {
            _ if is_mode_unset(image) => Mode::Off,
            "repair" => Mode::Repair,
            "balance" => Mode::Balance,
            _ => Mode::Off,
        };
        Self {
            mode,
            hold_until_ms: values.get(keys::QUORATE_BALANCER_HOLD_UNTIL_MS),
            broker_timeout: values.get(keys::QUORATE_BALANCER_BROKER_TIMEOUT_MS),
            interval: values.get(keys::QUORATE_BALANCER_INTERVAL_MS),
            probation: values.get(keys::QUORATE_BALANCER_PROBATION_MS),
            throttled_rate: values.get(keys::QUORATE_BALANCER_THROTTLED_RATE),
        }
    }

    /// The time after a move until the deleted files have freed their space, and reports show that.
    #[must_use]
    pub fn settling_time(&self) -> Duration {
        self.interval * 4
    }
}

/// Returns whether the cluster is older than the balancer, and has not chosen a mode.
#[must_use]
pub fn is_mode_unset(image: &Image) -> bool {
    let is_set = |name| image.cluster_configs.contains_key(name);
    image.bootstrap.is_some() && !is_set(NEW_CLUSTER) && !is_set(keys::QUORATE_BALANCER_MODE.name)
}

/// Returns whether automatic steps are permitted. After a loss of metadata the assignments may be outdated.
#[must_use]
pub fn is_enabled(image: &Image, wall_ms: i64) -> bool {
    let settings = Settings::of(image);
    settings.mode != Mode::Off && settings.hold_until_ms <= wall_ms && !is_cleanup_paused(image)
}

/// Iterates over the entries with a prefix, without it.
fn entries<'a>(image: &'a Image, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
    let state = image.broker_configs.get(&STATE_NODE).into_iter();
    let from =
        state.flat_map(move |state| state.range::<str, _>((Bound::Included(prefix), Bound::Unbounded)));
    from.map_while(move |(name, value)| Some((name.strip_prefix(prefix)?, value.as_str())))
}

/// Iterates over the brokers with slow disks. `off` ends all demotions at once.
pub fn demoted(image: &Image) -> impl Iterator<Item = DemotedBroker> {
    stored_demotions(image).filter(|_| Settings::of(image).mode != Mode::Off)
}

/// As [`demoted`], in any mode. A demotion ends with its process, because the next one may have another disk.
pub fn stored_demotions(image: &Image) -> impl Iterator<Item = DemotedBroker> {
    entries(image, DEMOTED).filter_map(|entry| demotion(image, entry))
}

fn demotion(image: &Image, (node, value): (&str, &str)) -> Option<DemotedBroker> {
    let (node, (ms, epoch)) = (node.parse().ok()?, value.split_once(' ')?);
    let is_current = epoch.parse() == Ok(image.brokers.get(&NodeId(node))?.epoch.0);
    is_current.then_some(DemotedBroker { node, sync_ms: ms.parse().ok()? })
}

#[must_use]
pub fn is_demoted(image: &Image, node: NodeId) -> bool {
    demoted(image).any(|broker| broker.node == node.0)
}

/// Returns the followers that the leader of a partition keeps out of its ISR if it can. A reassignment needs all replicas, and
/// only the acknowledgements of a synced topic wait for disks. A follower stays if it gives the ISR its second rack.
#[must_use]
pub fn demoted_followers(image: &Image, topic: &Topic, index: i32) -> Nodes {
    let mut demoted = Nodes::from_iter(demoted(image).map(|broker| NodeId(broker.node)));
    let partition = topic.partition(index).filter(|partition| {
        !demoted.is_empty()
            && !demoted.contains(&partition.leader)
            && durability(image, topic) == DurabilityLevel::Synced
            && !image.reassignments.contains_key(&PartitionId { topic: topic.id, index })
    });
    let Some(partition) = partition else { return Nodes::new() };
    let others = Nodes::from_iter(partition.isr.iter().copied().filter(|node| !demoted.contains(node)));
    if rack_count(image, &others) < 2 {
        demoted.retain(|node| rack_count(image, &[partition.leader, *node]) < 2);
    }
    demoted
}

/// Counts the racks of some brokers. Those without a rack share one, and the unregistered ones another.
#[must_use]
pub fn rack_count(image: &Image, nodes: &[NodeId]) -> usize {
    BTreeSet::from_iter(nodes.iter().map(|node| image.brokers.get(node).map(|broker| &broker.rack))).len()
}

/// Returns the command that demotes brokers with the times of their syncs, and ends the demotions of those without one.
#[must_use]
pub fn set_demotions(image: &Image, brokers: &[(NodeId, Option<Duration>)]) -> Command {
    set(brokers.iter().map(|(node, time)| {
        let value = time.map(|time| format!("{} {}", time.as_millis(), image.broker_epoch(*node).0));
        (format!("{DEMOTED}{node}"), value)
    }))
}

/// Iterates over the topics that automatic moves have left in fewer racks, each with its earlier number of racks.
pub fn lost_racks(image: &Image) -> impl Iterator<Item = (&Topic, usize)> {
    entries(image, RACKS).filter_map(|entry| topic_racks(image, entry))
}

fn topic_racks<'a>(image: &'a Image, (id, count): (&str, &str)) -> Option<(&'a Topic, usize)> {
    Some((image.topics.get(&TopicId(id.parse().ok()?))?, count.parse().ok()?))
}

/// Returns the command that adds topics to [`lost_racks`], and removes those without a number.
pub fn set_lost_racks(topics: impl Iterator<Item = (TopicId, Option<usize>)>) -> Option<Command> {
    set_some(
        topics.map(|(id, count)| (format!("{RACKS}{}", id.0.simple()), count.map(|count| count.to_string()))),
    )
}

/// Returns the command that removes the entries of reassignments, processes and topics that have ended.
#[must_use]
pub fn remove_ended(image: &Image) -> Option<Command> {
    let moves = marks(image).filter(|(_, id)| id.is_none()).map(|(key, _)| key);
    let brokers = entries(image, DEMOTED).filter(|entry| demotion(image, *entry).is_none());
    let topics = entries(image, RACKS).filter(|entry| topic_racks(image, *entry).is_none());
    let keys = moves
        .chain(brokers.map(|(node, _)| format!("{DEMOTED}{node}")))
        .chain(topics.map(|(id, _)| format!("{RACKS}{id}")));
    set_some(keys.map(|key| (key, None)))
}

fn move_key(id: PartitionId, target: &[NodeId]) -> String {
    let target = Vec::from_iter(target.iter().map(ToString::to_string));
    format!("{MOVE}{}:{}:{}", id.topic.0.simple(), id.index, target.join(","))
}

impl AutomaticMove {
    #[must_use]
    pub fn new(reason: &str, bytes: u64, write_rate: u64) -> Self {
        Self { reason: reason.to_owned(), bytes, write_rate }
    }

    /// Returns `None` if the partition has no reassignment, or an operator's.
    #[must_use]
    pub fn of(image: &Image, id: PartitionId) -> Option<Self> {
        let state = image.broker_configs.get(&STATE_NODE)?;
        let mut fields = state.get(&move_key(id, &image.reassignments.get(&id)?.target))?.split(' ');
        Some(Self::new(fields.next()?, fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
    }

    /// Iterates over the automatic moves in progress.
    pub fn all(image: &Image) -> impl Iterator<Item = (PartitionId, Self)> {
        marks(image).filter_map(|(_, id)| Some((id?, Self::of(image, id?)?)))
    }

    /// Returns the command that marks reassignments with these targets. It precedes them.
    pub fn mark<'a>(moves: impl Iterator<Item = (PartitionId, &'a [NodeId], Self)>) -> Command {
        set(moves.map(|(id, target, Self { reason, bytes, write_rate })| {
            (move_key(id, target), Some(format!("{reason} {bytes} {write_rate}")))
        }))
    }
}

/// Iterates over the keys of the marks, each with its partition if that has this reassignment.
fn marks(image: &Image) -> impl Iterator<Item = (String, Option<PartitionId>)> {
    entries(image, MOVE).map(|(name, _)| {
        let (key, mut parts) = (format!("{MOVE}{name}"), name.split(':'));
        let mut parse = || {
            let topic = TopicId(parts.next()?.parse().ok()?);
            Some(PartitionId { topic, index: parts.next()?.parse().ok()? })
        };
        let id = parse()
            .filter(|id| image.reassignments.get(id).is_some_and(|one| move_key(*id, &one.target) == key));
        (key, id)
    })
}

/// Takes the entries that fit into one command. Returns `None` without any.
fn set_some(entries: impl Iterator<Item = (String, Option<String>)>) -> Option<Command> {
    let mut entries = entries.take(ENTRIES_MAX).peekable();
    entries.peek().is_some().then(|| set(entries))
}

fn set(entries: impl Iterator<Item = (String, Option<String>)>) -> Command {
    let changes = entries.map(|(name, value)| {
        let operation = if value.is_some() { ConfigOperation::Set } else { ConfigOperation::Delete };
        ConfigChange { name, value: value.unwrap_or_default(), operation: operation.into() }
    });
    Command::SetConfigs(SetConfigs {
        target: Some(ConfigTarget::Broker(STATE_NODE.0)),
        changes: changes.collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestMetadata, reassignment};

    #[test]
    fn only_a_new_cluster_repairs_by_default() {
        let mode =
            |configs: &[(&str, &str)]| Settings::of(&TestMetadata::with_brokers(1, configs).image).mode;
        let (new, key) = ((NEW_CLUSTER, ""), keys::QUORATE_BALANCER_MODE.name);
        let modes = [mode(&[]), mode(&[new]), mode(&[new, (key, "off")]), mode(&[(key, "balance")])];
        assert_eq!(modes, [Mode::Off, Mode::Repair, Mode::Off, Mode::Balance]);
    }

    #[test]
    fn a_mark_counts_only_while_its_target_is_that_of_the_reassignment() {
        let mut metadata = TestMetadata::with_brokers(3, &[]);
        let id = PartitionId { topic: metadata.create("a", &[&[1]], &[]), index: 0 };
        let mark = AutomaticMove::new("bytes", 7, 8);
        metadata.accept(AutomaticMove::mark([(id, &[NodeId(2)][..], mark.clone())].into_iter()));
        assert_eq!(AutomaticMove::of(&metadata.image, id), None);
        metadata.accept(Command::ReassignPartitions(reassignment("a", Some(&[2]))));
        assert_eq!(Vec::from_iter(AutomaticMove::all(&metadata.image)), [(id, mark)]);
        assert!(remove_ended(&metadata.image).is_none());
        metadata.accept(Command::ReassignPartitions(reassignment("a", Some(&[3]))));
        assert_eq!(AutomaticMove::of(&metadata.image, id), None);
        metadata.accept(remove_ended(&metadata.image).unwrap());
        assert!(metadata.image.broker_configs.is_empty());
    }
}
