//! Checks the history of a consumer group: every record is delivered, and none again after its offset was committed.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use crate::ProduceResult;

/// An event that a member of the group has recorded.
#[derive(Clone, Debug, Deserialize)]
pub struct GroupEvent {
    /// In nanoseconds since the Unix epoch.
    pub time: i64,
    /// The member's name. A restarted member has another one.
    pub member: String,
    /// The member's generation at the time.
    pub generation: i32,
    pub kind: EventKind,
    pub partition: i32,
    /// The offset of a delivered record, or the committed position.
    pub offset: i64,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum EventKind {
    /// The member owns the partition from now on.
    Assigned,
    Revoked,
    Delivered,
    /// The coordinator has acknowledged the commit.
    Committed,
}

/// A violation of the guarantees for consumer groups.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupAnomaly {
    /// An acknowledged record was delivered to no member.
    Undelivered { partition: i32, offset: i64 },
    /// A member that got the partition after the commit of a position was given a record before it.
    Redelivered { partition: i32, offset: i64, committed: i64 },
    /// Two members got records of a partition in the same generation.
    TwoOwners { partition: i32, generation: i32 },
}

/// Finds all anomalies in the events of a group. The group must have consumed everything in the end.
#[must_use]
pub fn group_anomalies(results: &[ProduceResult], events: &[GroupEvent]) -> BTreeSet<GroupAnomaly> {
    let mut found = BTreeSet::new();
    let delivered = || events.iter().filter(|event| event.kind == EventKind::Delivered);
    let seen: BTreeSet<(i32, i64)> = delivered().map(|event| (event.partition, event.offset)).collect();
    for result in results.iter().filter(|result| result.error.is_none()) {
        let (partition, offset) = (result.partition, result.offset);
        if !seen.contains(&(partition, offset)) {
            found.insert(GroupAnomaly::Undelivered { partition, offset });
        }
    }
    let mut owners: BTreeMap<(i32, i32), &str> = BTreeMap::new();
    for event in delivered() {
        let owner = owners.entry((event.partition, event.generation)).or_insert(&event.member);
        if *owner != event.member {
            let (partition, generation) = (event.partition, event.generation);
            found.insert(GroupAnomaly::TwoOwners { partition, generation });
        }
    }
    found.extend(redelivered(events));
    found
}

/// The highest position that each member has committed in each generation.
type Commits<'a> = BTreeMap<i32, BTreeMap<&'a str, i64>>;

/// The lowest position that the coordinator may have. A member that has rejoined after a pause may commit what it has read
/// before. As in Kafka, that moves the position back, because the coordinator checks only the generation. The events do not
/// tell the order of two members' commits in one generation.
fn position(commits: &Commits) -> i64 {
    commits.values().next_back().and_then(|members| members.values().min()).copied().unwrap_or(0)
}

fn redelivered(events: &[GroupEvent]) -> BTreeSet<GroupAnomaly> {
    let mut by_time: Vec<&GroupEvent> = events.iter().collect();
    by_time.sort_by_key(|event| event.time);
    // The acknowledged commits of each partition, and its position when a member got it.
    let mut committed: BTreeMap<i32, Commits> = BTreeMap::new();
    let mut at_assignment: BTreeMap<(&str, i32), i64> = BTreeMap::new();
    let mut found = BTreeSet::new();
    for event in by_time {
        let partition = event.partition;
        let commits = committed.entry(partition).or_default();
        match event.kind {
            EventKind::Assigned => {
                at_assignment.insert((&event.member, partition), position(commits));
            }
            EventKind::Revoked => {}
            EventKind::Committed => {
                let highest = commits.entry(event.generation).or_default().entry(&event.member).or_default();
                *highest = (*highest).max(event.offset);
                let assigned = at_assignment.iter_mut().filter(|((_, own), _)| *own == partition);
                assigned.for_each(|(_, start)| *start = (*start).min(position(commits)));
            }
            EventKind::Delivered => {
                let committed = at_assignment.get(&(event.member.as_str(), partition)).copied().unwrap_or(0);
                if event.offset < committed {
                    found.insert(GroupAnomaly::Redelivered { partition, offset: event.offset, committed });
                }
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(time: i64, member: &str, generation: i32, kind: EventKind, offset: i64) -> GroupEvent {
        GroupEvent { time, member: member.to_owned(), generation, kind, partition: 0, offset }
    }

    fn produced(offset: i64) -> ProduceResult {
        ProduceResult {
            producer: 0,
            number: 0,
            partition: 0,
            value: offset.to_string(),
            invoked: 0,
            answered: 0,
            offset,
            error: None,
        }
    }

    #[test]
    fn a_correct_history_has_no_anomaly() {
        use EventKind::{Assigned, Committed, Delivered, Revoked};
        let events = [
            event(1, "a", 1, Assigned, -1),
            event(2, "a", 1, Delivered, 0),
            event(3, "a", 1, Committed, 1),
            event(4, "a", 1, Delivered, 1),
            event(5, "b", 2, Assigned, -1),
            // The offset of this record was not committed.
            event(6, "b", 2, Delivered, 1),
            // The former owner was paused, and had the record in its buffer.
            event(7, "a", 1, Delivered, 0),
            event(8, "a", 1, Revoked, -1),
        ];
        assert_eq!(group_anomalies(&[produced(0), produced(1)], &events), BTreeSet::new());
    }

    #[test]
    fn a_commit_moves_the_position_back_unless_its_generation_is_older() {
        use EventKind::{Assigned, Committed, Delivered};
        let is_redelivered = |time, generation, delivered| {
            let events = [
                event(2, "a", 2, Committed, 9),
                event(time, "b", generation, Committed, 5),
                event(4, "c", 4, Assigned, -1),
                event(5, "c", 4, Delivered, delivered),
            ];
            !redelivered(&events).is_empty()
        };
        for time in [1, 3] {
            assert_eq!([1, 2, 3].map(|generation| is_redelivered(time, generation, 5)), [true, false, false]);
            assert_eq!([1, 2, 3].map(|generation| is_redelivered(time, generation, 4)), [true; 3]);
        }
    }

    #[test]
    fn each_anomaly_is_found() {
        use EventKind::{Assigned, Committed, Delivered};
        let events = [
            event(1, "a", 1, Assigned, -1),
            event(2, "a", 1, Delivered, 0),
            event(3, "a", 1, Committed, 1),
            event(4, "b", 1, Assigned, -1),
            event(5, "b", 1, Delivered, 0),
        ];
        let found = group_anomalies(&[produced(0), produced(1)], &events);
        let expected = [
            GroupAnomaly::Undelivered { partition: 0, offset: 1 },
            GroupAnomaly::Redelivered { partition: 0, offset: 0, committed: 1 },
            GroupAnomaly::TwoOwners { partition: 0, generation: 1 },
        ];
        assert_eq!(found, BTreeSet::from(expected));
    }
}
