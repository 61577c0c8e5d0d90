//! Topics of a run. Each seed has `orders` and some of the others, so that violations in one kind of topic do not
//! always hide those in another.

use std::time::Duration;

use quorate_consensus::{ids::TopicId, runtime::Rng};

use crate::{Choice, Scenario, World};

/// A topic, which is created again after a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Topic {
    pub(super) name: &'static str,
    pub(super) partitions: i32,
    pub(super) configs: &'static [(&'static str, &'static str)],
}

/// A `synced` topic. The admin client changes its `min.insync.replicas`.
pub(super) const ORDERS: Topic = Topic { name: "orders", partitions: 2, configs: &[] };
/// A `replicated` topic.
pub(super) const FAST: Topic =
    Topic { name: "fast", partitions: 1, configs: &[("flush.messages", "9223372036854775807")] };
/// May lose records by unclean elections. The admin client enables and disables them.
pub(super) const LOOSE: Topic = Topic {
    name: "loose",
    partitions: 1,
    configs: &[("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")],
};
/// Segments of less than a second, which are retained for less than three. The admin client changes the retention.
pub(super) const BRIEF: Topic = Topic {
    name: "brief",
    partitions: 1,
    configs: &[("segment.ms", "600"), ("retention.ms", "2500"), ("min.insync.replicas", "2")],
};
/// Deleted and created again by the admin client.
pub(super) const AGAIN: Topic = Topic { name: "again", partitions: 1, configs: &[] };

/// Its partitions get their first records one after the other, so that faults hit dormant replicas.
pub(super) const SPARSE: Topic = Topic { name: "sparse", partitions: 8, configs: &[] };
/// The time in which producers write to one partition of [`SPARSE`].
pub(super) const SPARSE_INTERVAL: Duration = Duration::from_millis(1500);

/// The topic of the group coordinators, which create it.
pub(super) const OFFSETS: Topic =
    Topic { name: "__consumer_offsets", partitions: 1, configs: &[("cleanup.policy", "compact")] };

/// The topic of the transaction coordinators, which create it.
pub(super) const TRANSACTIONS: Topic = Topic { name: "__transaction_state", ..OFFSETS };

/// The topic of the share coordinators, which create it.
pub(super) const SHARE_STATE: Topic = Topic { name: "__share_group_state", partitions: 2, configs: &[] };

/// The dead-letter topic of the share groups.
pub(super) const DEAD_LETTERS: Topic =
    Topic { name: "dlq.jobs", partitions: 2, configs: &[("errors.deadletterqueue.group.enable", "true")] };

/// Exists in runs with share groups, and grows to [`JOBS_PARTITIONS_MAX`] partitions.
pub(super) const JOBS: Topic = Topic { name: "jobs", partitions: 1, configs: &[] };
pub(super) const JOBS_PARTITIONS_MAX: i32 = 3;

/// Exists in runs with transactions, which span its short segments.
pub(super) const LEDGER: Topic = Topic { name: "ledger", partitions: 2, configs: &[("segment.ms", "700")] };

/// Exists in runs with tiered storage. An operator deletes records of it, and switches its tiering off and on.
pub(super) const TRIMMED: Topic = Topic { name: "trimmed", partitions: 1, configs: &[] };
/// Exists in runs with tiered storage. An operator deletes and restores it, and no other client creates it.
pub(super) const RESTORED: Topic = Topic { name: "restored", partitions: 1, configs: &[] };

/// A compacted topic with few keys and short segments.
pub(super) const LATEST: Topic = Topic {
    name: "latest",
    partitions: 1,
    configs: &[
        ("cleanup.policy", "compact"),
        ("segment.ms", "300"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", "1500"),
    ],
};
/// `delete.retention.ms` of [`LATEST`].
pub(super) const DELETE_RETENTION: Duration = Duration::from_millis(1500);

/// Number of keys in [`LATEST`] that are written again and again.
const KEYS: u64 = 7;
/// Each other key is written once, and deleted so many records later: no newer record hides its return.
const KEY_LIFETIME: u64 = 15;

/// Returns key and value of the record that a producer identifies by `value`. Some records of [`LATEST`] are tombstones.
pub(super) fn record<'a>(topic: &Topic, value: &'a str) -> (Option<String>, Option<&'a str>) {
    if topic.name != LATEST.name {
        return (None, Some(value));
    }
    let number = value.split(['-', '@']).nth(1).and_then(|number| number.parse::<u64>().ok()).unwrap_or(0);
    let key = match number % 8 {
        0 => format!("once{number}"),
        1 => format!("once{}", number + KEY_LIFETIME),
        _ => format!("key{}", number % KEYS),
    };
    (Some(key), (!number.is_multiple_of(4)).then_some(value))
}

pub(super) fn of_run(seed: u64, world: &World) -> Vec<Topic> {
    let (scenario, has_share_groups) = (world.scenario(), world.has(Choice::ShareGroups));
    let rng = Rng::seeded(seed ^ 0x70_91C5);
    let others = [FAST, LOOSE, BRIEF, AGAIN, LATEST, SPARSE];
    let mut topics = vec![ORDERS];
    match scenario {
        // Retention and the log cleaner would release the entries of the WAL.
        Some(Scenario::IsolatedLeader | Scenario::FailedSync) => {}
        Some(Scenario::StalledReplication) => topics.extend([BRIEF, LATEST]),
        Some(Scenario::AbsentFollower) => topics.push(LATEST),
        Some(Scenario::LostHeartbeats) => topics.push(SPARSE),
        Some(Scenario::TiredOperator(_)) => topics.push(BRIEF),
        Some(Scenario::ReplicationCut | Scenario::UncleanElection) => topics.push(LOOSE),
        _ => topics.extend(others.into_iter().filter(|_| rng.below(5) < 2)),
    }
    if world.has(Choice::Tiers) && !world.has_tired_operator() {
        // A restore returns the offsets of a share group to their last backup.
        let has_restores = seed % 5 < 2 && !has_share_groups;
        topics.extend(
            has_restores.then_some(RESTORED).into_iter().chain((rng.below(2) == 0).then_some(TRIMMED)),
        );
    }
    // A recovery may undo a deletion.
    topics
        .retain(|topic| ![AGAIN, RESTORED, TRIMMED].contains(topic) || scenario != Some(Scenario::Recovery));
    topics.extend(world.has(Choice::Transactions).then_some(LEDGER));
    topics.extend(has_share_groups.then_some(JOBS));
    topics
}

/// Returns whether only brokers write to a topic.
pub(super) fn is_internal(name: &str) -> bool {
    [OFFSETS.name, TRANSACTIONS.name, SHARE_STATE.name, DEAD_LETTERS.name].contains(&name)
}

/// Returns the suffix of all values in a topic, which identifies records of another topic.
pub(super) fn value_suffix(topic: TopicId) -> String {
    let text = topic.0.simple().to_string();
    format!("@{}", text.get(..8).unwrap_or_default())
}
