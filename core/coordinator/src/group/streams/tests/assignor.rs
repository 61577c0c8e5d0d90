//! The properties of `sticky` on random groups.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::group::{
    streams::{
        assignor::{Candidate, assign},
        configured::ConfiguredSubtopology,
    },
    topology::tasks::{TaskEpochs, TaskOffsets},
};

/// The number of tasks of each subtopology, and whether it is stateful.
type Shape = [(i32, bool)];

/// The process and the tasks of each member.
type Members = Vec<(String, Tasks)>;

fn reassign(shape: &Shape, members: &Members, standbys: usize) -> Members {
    let subtopologies = shape.iter().zip(0..).map(|(&(tasks, is_stateful), id)| {
        (format!("{id}").into(), ConfiguredSubtopology { tasks, is_stateful, inputs: BTreeMap::new() })
    });
    let with_epochs = |tasks: &Tasks| tasks.iter().map(|task| (task.clone(), 0)).collect();
    let (assigned, offsets): (Vec<TaskEpochs>, _) =
        (members.iter().map(|(_, tasks)| with_epochs(tasks)).collect(), TaskOffsets::new());
    let candidates = members.iter().zip(&assigned);
    let candidates =
        candidates.map(|((process, _), assigned)| Candidate { process, assigned, offsets: &offsets });
    let assignments = assign(&subtopologies.collect(), &candidates.collect::<Vec<_>>(), standbys);
    let after = members.iter().map(|(process, _)| process.clone()).zip(assignments).collect();
    check(shape, &after, standbys);
    after
}

fn active(tasks: &Tasks) -> BTreeSet<&Task> {
    tasks.iter().filter(|task| task.role == Role::Active).collect()
}

fn check(shape: &Shape, members: &Members, standbys: usize) {
    let mut copies: BTreeMap<Task, (usize, BTreeSet<&String>)> = BTreeMap::new();
    for (process, tasks) in members {
        for task in tasks {
            let (owners, processes) = copies.entry(task.with_role(Role::Active)).or_default();
            *owners += usize::from(task.role == Role::Active);
            assert!(processes.insert(process), "{process} has {task:?} twice");
        }
    }
    let processes = members.iter().map(|(process, _)| process).collect::<BTreeSet<_>>().len();
    assert_eq!(i32::try_from(copies.len()), Ok(shape.iter().map(|(tasks, _)| tasks).sum()));
    for (task, (owners, holders)) in copies {
        let (tasks, is_stateful) = shape[task.subtopology.parse::<usize>().unwrap()];
        assert!(task.partition < tasks);
        assert_eq!((owners, holders.len()), (1, if is_stateful { processes.min(1 + standbys) } else { 1 }));
    }
    let counts: BTreeSet<usize> = members.iter().map(|(_, tasks)| active(tasks).len()).collect();
    assert!(counts.last().unwrap() - counts.first().unwrap() <= 1, "{counts:?}");
}

fn moved(before: &Members, after: &Members) -> usize {
    before
        .iter()
        .zip(after)
        .map(|((_, before), (_, after))| active(before).difference(&active(after)).count())
        .sum()
}

fn new_members(processes: impl IntoIterator<Item = usize>) -> Members {
    processes.into_iter().map(|process| (process.to_string(), Tasks::new())).collect()
}

fn shapes() -> impl Strategy<Value = Vec<(i32, bool)>> {
    prop::collection::vec((1..12_i32, any::<bool>()), 1..5)
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn changes_move_only_the_active_tasks_that_balance_requires(
        shape in shapes(),
        processes in prop::collection::vec(0..5_usize, 2..10),
        joining in 0..6_usize,
        standbys in 0..4_usize,
    ) {
        let first = reassign(&shape, &new_members(processes), standbys);
        prop_assert_eq!(moved(&first, &reassign(&shape, &first, standbys)), 0);

        let larger = [first.clone(), new_members([joining])].concat();
        let tasks: usize = first.iter().map(|(_, tasks)| active(tasks).len()).sum();
        prop_assert_eq!(moved(&larger, &reassign(&shape, &larger, standbys)), tasks / larger.len());

        let smaller = first[1..].to_vec();
        prop_assert_eq!(moved(&smaller, &reassign(&shape, &smaller, standbys)), 0);
    }

    #[test]
    fn any_earlier_assignment_leads_to_a_valid_one(
        earlier in shapes(),
        shape in shapes(),
        processes in prop::collection::vec((0..4_usize, 0..4_usize), 1..10),
        standbys in (0..3_usize, 0..3_usize),
    ) {
        let before = reassign(&earlier, &new_members(processes.iter().map(|(first, _)| *first)), standbys.0);
        let moved = processes.iter().zip(before).map(|((_, process), (_, tasks))| (process.to_string(), tasks));
        reassign(&shape, &moved.collect(), standbys.1);
    }
}

#[test]
fn the_standby_with_the_highest_offset_becomes_active() {
    let subtopology = ConfiguredSubtopology { tasks: 1, is_stateful: true, inputs: BTreeMap::new() };
    let standby =
        TaskEpochs::from([(Task { role: Role::Standby, subtopology: "0".into(), partition: 0 }, 0)]);
    let (none, offsets) =
        (TaskEpochs::new(), [9, 3, 5].map(|offset| TaskOffsets::from([(("0".into(), 0), offset)])));
    let members = [("files", &none), ("behind", &standby), ("ahead", &standby)].into_iter().zip(&offsets);
    let members: Vec<_> =
        members.map(|((process, assigned), offsets)| Candidate { process, assigned, offsets }).collect();
    let assignments = assign(&[("0".into(), subtopology)].into(), &members, 1);
    assert_eq!(assignments.iter().map(show).collect::<Vec<_>>(), ["", "(0_0)", "0_0"]);
}

#[test]
fn the_threads_of_a_restarted_process_share_each_subtopology() {
    let subtopology = ConfiguredSubtopology { tasks: 2, is_stateful: true, inputs: BTreeMap::new() };
    let subtopologies = ["0", "1", "2"].map(|id| (id.into(), subtopology.clone()));
    let offsets =
        [("1", 0), ("1", 1), ("2", 0), ("2", 1)].map(|(id, partition)| ((id.into(), partition), 9)).into();
    let assigned = TaskEpochs::new();
    let threads = [(); 2].map(|()| Candidate { process: "a", assigned: &assigned, offsets: &offsets });
    let assignments = assign(&subtopologies.into(), &threads, 0);
    assert_eq!(assignments.iter().map(show).collect::<Vec<_>>(), ["0_0 1_0 2_0", "0_1 1_1 2_1"]);
}

/// A quadratic step would not end within the timeout of a test.
#[test]
fn the_largest_topology_is_assigned_to_thousands_of_members() {
    let shape = [(10_000, true); 5];
    let members = reassign(&shape, &new_members((0..4000).map(|member| member / 4)), 2);
    let fewer = members[4..].to_vec();
    assert_eq!(moved(&fewer, &reassign(&shape, &fewer, 2)), 0);
}
