//! Tasks, the units of assignment in a streams group.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_protocol::bodies::{streams_group_heartbeat_request::TaskIds, text};

/// The partitions with one index of all topics that a subtopology reads, in one role.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::group) struct Task {
    pub role: Role,
    pub subtopology: Arc<str>,
    pub partition: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::group) enum Role {
    /// Processes the input.
    Active,
    /// Keeps a copy of the state.
    Standby,
    /// Catches up before it becomes active. Messages and records have this role, but no assignor uses it.
    Warmup,
}

pub(in crate::group) type Tasks = BTreeSet<Task>;

/// Tasks with the member epochs in which they were assigned. Only active tasks have an epoch other than 0.
pub(in crate::group) type TaskEpochs = BTreeMap<Task, i32>;

/// The sums of the changelog offsets that a member reports, by subtopology and partition.
pub(in crate::group) type TaskOffsets = BTreeMap<(Arc<str>, i32), i64>;

impl Role {
    /// In the order of messages and records.
    pub(in crate::group) const ALL: [Self; 3] = [Self::Active, Self::Standby, Self::Warmup];
}

impl Task {
    pub(in crate::group) fn with_role(&self, role: Role) -> Self {
        Self { role, ..self.clone() }
    }
}

/// Groups the partitions of those sorted tasks that have a role.
pub(in crate::group) fn by_subtopology<'a>(
    tasks: impl IntoIterator<Item = &'a Task>,
    role: Role,
) -> Vec<(&'a Arc<str>, Vec<i32>)> {
    let mut groups: Vec<(&Arc<str>, Vec<i32>)> = Vec::new();
    for task in tasks.into_iter().filter(|task| task.role == role) {
        match groups.last_mut().filter(|(subtopology, _)| **subtopology == task.subtopology) {
            Some((_, partitions)) => partitions.push(task.partition),
            None => groups.push((&task.subtopology, vec![task.partition])),
        }
    }
    groups
}

/// The active, standby and warm-up tasks of a response.
pub(in crate::group) fn task_ids<'a>(tasks: impl Iterator<Item = &'a Task> + Clone) -> [Vec<TaskIds>; 3] {
    let ids = |(subtopology, partitions): (&Arc<str>, Vec<i32>)| {
        TaskIds::default().with_subtopology_id(text(&**subtopology)).with_partitions(partitions)
    };
    Role::ALL.map(|role| by_subtopology(tasks.clone(), role).into_iter().map(ids).collect())
}
