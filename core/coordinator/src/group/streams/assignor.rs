//! The assignor `sticky`: a task stays where its state is, as long as the members have equal numbers of tasks.
//!
//! The active tasks are placed first, then the standbys. In both rounds the members get the tasks of which they have state,
//! up to their quota, and the least loaded processes get the rest. The cost is that of sorting the tasks and the offsets.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::configured::ConfiguredSubtopology;
use crate::group::topology::tasks::{Role, Task, TaskEpochs, TaskOffsets, Tasks};

pub(super) const STICKY: &str = "sticky";

/// A member, which is a thread of a process.
pub(super) struct Candidate<'a> {
    pub(super) process: &'a str,
    pub(super) assigned: &'a TaskEpochs,
    /// They include the tasks of which only files are left.
    pub(super) offsets: &'a TaskOffsets,
}

type Subtopologies = BTreeMap<Arc<str>, ConfiguredSubtopology>;

/// Returns the tasks of each member. Active tasks differ in number by at most 1. Each stateful task has `standbys` standbys,
/// or one in every other process.
pub(super) fn assign(
    subtopologies: &Subtopologies,
    members: &[Candidate<'_>],
    standbys: usize,
) -> Vec<Tasks> {
    let mut placement = Placement::new(subtopologies, members);
    let claims = claims(subtopologies, members);
    let standbys = standbys.min(placement.processes.len().saturating_sub(1));
    placement.fill(&claims, Role::Active, |_| 1);
    placement.fill(&claims, Role::Standby, |slot| if slot.is_stateful { 1 + standbys } else { 1 });
    placement.members.into_iter().map(|member| member.tasks).collect()
}

/// The state that a member has of a task. Better claims sort first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    kind: ClaimKind,
    /// Before `slot`, so that a member above its quota keeps tasks of every subtopology. 0 for files, so that the
    /// tasks of each subtopology go to the threads in turn.
    partition: i32,
    slot: usize,
    offset: Reverse<i64>,
    member: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ClaimKind {
    Active,
    Standby,
    Files,
}

fn claims(subtopologies: &Subtopologies, members: &[Candidate<'_>]) -> Vec<Claim> {
    let mut slots = BTreeMap::new();
    let mut first = 0;
    for (id, subtopology) in subtopologies {
        let end = first + usize::try_from(subtopology.tasks).unwrap_or_default();
        slots.insert(id, first..end);
        first = end;
    }
    let mut claims = Vec::new();
    for (member, candidate) in members.iter().enumerate() {
        let claim = |kind, subtopology: &Arc<str>, partition: i32, offset: i64| {
            let slot = slots.get(subtopology)?.clone().nth(usize::try_from(partition).ok()?)?;
            let partition = if kind == ClaimKind::Files { 0 } else { partition };
            Some(Claim { kind, partition, slot, offset: Reverse(offset), member })
        };
        claims.extend(candidate.assigned.keys().filter_map(|task| {
            let kind = if task.role == Role::Active { ClaimKind::Active } else { ClaimKind::Standby };
            let offset = candidate.offsets.get(&(task.subtopology.clone(), task.partition));
            claim(kind, &task.subtopology, task.partition, offset.copied().unwrap_or_default())
        }));
        claims.extend(candidate.offsets.iter().filter_map(|((subtopology, partition), offset)| {
            claim(ClaimKind::Files, subtopology, *partition, *offset)
        }));
    }
    claims.sort_unstable();
    claims
}

/// A task with the processes that hold it.
struct Slot {
    task: Task,
    is_stateful: bool,
    processes: Vec<usize>,
}

struct PlacedMember {
    process: usize,
    tasks: Tasks,
}

#[derive(Default)]
struct Process {
    tasks: usize,
    /// The members by their numbers of tasks.
    members: BTreeSet<(usize, usize)>,
}

impl Process {
    /// The tasks for each member, as a fixed-point number.
    fn load(&self) -> usize {
        (self.tasks << 16) / self.members.len().max(1)
    }
}

/// The number of tasks of each member in an even distribution.
#[derive(Default)]
struct Quota {
    base: usize,
    /// The number of further members that may have one task more.
    extras: usize,
}

impl Quota {
    fn permits_more_than(&self, tasks: usize) -> bool {
        tasks < self.base || (tasks == self.base && self.extras > 0)
    }
}

#[derive(Default)]
struct Placement {
    slots: Vec<Slot>,
    members: Vec<PlacedMember>,
    processes: Vec<Process>,
    /// The processes by their loads.
    by_load: BTreeSet<(usize, usize)>,
    quota: Quota,
}

impl Placement {
    fn new(subtopologies: &Subtopologies, members: &[Candidate<'_>]) -> Self {
        let mut placement = Self::default();
        for (id, subtopology) in subtopologies {
            placement.slots.extend((0..subtopology.tasks).map(|partition| Slot {
                task: Task { role: Role::Active, subtopology: id.clone(), partition },
                is_stateful: subtopology.is_stateful,
                processes: Vec::new(),
            }));
        }
        let mut processes: BTreeMap<&str, Process> = BTreeMap::new();
        for (index, member) in members.iter().enumerate() {
            processes.entry(member.process).or_default().members.insert((0, index));
        }
        let ids: Vec<&str> = processes.keys().copied().collect();
        placement.members.extend(members.iter().map(|member| PlacedMember {
            process: ids.partition_point(|id| *id < member.process),
            tasks: Tasks::new(),
        }));
        placement.processes = processes.into_values().collect();
        placement
    }

    /// Places tasks in a role until each is in the number of processes that `copies` returns.
    fn fill(&mut self, claims: &[Claim], role: Role, copies: impl Fn(&Slot) -> usize) {
        let (total, members) = (self.slots.iter().map(&copies).sum::<usize>(), self.members.len().max(1));
        let base = total / members;
        let above = self.members.iter().filter(|member| member.tasks.len() > base).count();
        self.quota = Quota { base, extras: (total % members).saturating_sub(above) };
        self.by_load = self.processes.iter().map(Process::load).zip(0..).collect();
        for rivals in claims.chunk_by(|one, other| (one.kind, one.slot) == (other.kind, other.slot)) {
            while let Some(claim) = self.best_claim(rivals, &copies) {
                self.place(claim.slot, claim.member, role);
            }
        }
        for index in 0..self.slots.len() {
            while self.slots.get(index).is_some_and(|slot| slot.processes.len() < copies(slot))
                && let Some(member) = self.least_loaded(index, role)
            {
                self.place(index, member, role);
            }
        }
    }

    /// The claim to a task with the highest offset, among those that can be met. All threads of a process report its files,
    /// so the least loaded one decides a tie.
    fn best_claim<'a>(&self, rivals: &'a [Claim], copies: impl Fn(&Slot) -> usize) -> Option<&'a Claim> {
        let slot = self.slots.get(rivals.first()?.slot).filter(|slot| slot.processes.len() < copies(slot))?;
        let possible = rivals.iter().filter_map(|claim| {
            let member = self.members.get(claim.member)?;
            let tasks = member.tasks.len();
            (!slot.processes.contains(&member.process) && self.quota.permits_more_than(tasks))
                .then_some((claim, tasks))
        });
        possible.min_by_key(|(claim, tasks)| (claim.offset, *tasks)).map(|(claim, _)| claim)
    }

    /// The least loaded member of the least loaded process that lacks a task. A standby may exceed the quota, because few
    /// processes may be left for it.
    fn least_loaded(&mut self, slot: usize, role: Role) -> Option<usize> {
        let holders = &self.slots.get(slot)?.processes;
        loop {
            let (load, process) = *self.by_load.iter().find(|(_, process)| !holders.contains(process))?;
            let (tasks, member) = *self.processes.get(process)?.members.first()?;
            if role != Role::Active || self.quota.permits_more_than(tasks) {
                return Some(member);
            }
            self.by_load.remove(&(load, process));
        }
    }

    fn place(&mut self, slot: usize, index: usize, role: Role) {
        let (Some(slot), Some(member)) = (self.slots.get_mut(slot), self.members.get_mut(index)) else {
            return;
        };
        slot.processes.push(member.process);
        let before = member.tasks.len();
        member.tasks.insert(slot.task.with_role(role));
        self.quota.extras = self.quota.extras.saturating_sub(usize::from(before == self.quota.base));
        let Some(process) = self.processes.get_mut(member.process) else { return };
        self.by_load.remove(&(process.load(), member.process));
        process.members.remove(&(before, index));
        process.members.insert((before + 1, index));
        process.tasks += 1;
        self.by_load.insert((process.load(), member.process));
    }
}
